//! A reference implementation of the check that storage must make on fencing tokens. docs/clients.md explains
//! it under "Storage that checks tokens", and `conf/postgresql/token_gate.sql` implements it in PostgreSQL.

use crate::wire::Token;

/// Admits writes under the greatest token so far, and refuses smaller tokens. One gate guards one resource in
/// one store.
///
/// A holder that was frozen does not know that its lease has ended, but the store has seen its successor's
/// token. These are the sequencers of Chubby (Burrows, OSDI 2006, §2.4), also called fencing tokens
/// (Kleppmann, "How to do distributed locking", 2016).
///
/// A store that uses the gate must do the following:
///
/// 1. At its start, create the gate with [`restored`](Self::restored), or with [`new`](Self::new) if no token
///    is stored.
/// 2. Call [`admit`](Self::admit) before each write.
/// 3. **Store [`Admitted::token`] in the same transaction as each write.**
/// 4. Keep the [`Admitted`] until that transaction is durable or has certainly failed.
///
/// It is not enough to store the token with its first write only, which may fail, nor after the write or less
/// durably: after a crash, the gate would admit a writer that it had refused. An [`Admitted`] borrows the
/// gate, so no write under a smaller token can land after one under a greater token. A refusal needs no
/// transaction.
///
/// ```
/// use sitegate_fence_client::gate::{Refused, TokenGate};
/// use sitegate_fence_client::wire::Token;
///
/// /// All that is on the disk; replaced as a whole, which stands for a transaction.
/// #[derive(Clone, Default)]
/// struct Disk {
///     greatest: Option<Token>,
///     rows: Vec<&'static str>,
/// }
///
/// fn write(gate: &mut TokenGate, disk: &mut Disk, token: Token, row: &'static str) -> Result<(), Refused> {
///     let admitted = gate.admit(token)?;
///     let mut next = disk.clone();
///     next.rows.push(row);
///     next.greatest = Some(admitted.token());
///     *disk = next;
///     Ok(())
/// }
///
/// let mut disk = Disk::default();
/// let mut gate = TokenGate::new();
/// write(&mut gate, &mut disk, Token(257), "by paris")?;
/// write(&mut gate, &mut disk, Token(514), "by lyon")?;
/// // Paris was frozen and does not know of Lyon.
/// let refused = write(&mut gate, &mut disk, Token(257), "by paris, late");
/// assert_eq!(refused, Err(Refused::TooOld { token: Token(257), greatest: Token(514) }));
///
/// // The store crashes, and comes back with what is on its disk.
/// let mut gate = disk.greatest.map_or(TokenGate::new(), TokenGate::restored);
/// assert!(write(&mut gate, &mut disk, Token(257), "by paris, later").is_err());
/// assert_eq!(disk.rows, ["by paris", "by lyon"]);
/// # Ok::<(), Refused>(())
/// ```
#[derive(Debug, Default, PartialEq, Eq)]
pub struct TokenGate {
    greatest: Option<Token>,
}

impl TokenGate {
    /// A gate for a store that has never accepted a write under a token.
    #[must_use]
    pub const fn new() -> Self {
        Self { greatest: None }
    }

    /// The gate as it was when `greatest` was stored.
    #[must_use]
    pub const fn restored(greatest: Token) -> Self {
        Self { greatest: Some(greatest) }
    }

    /// The greatest token that was admitted; `None` before the first write.
    #[must_use]
    pub const fn greatest(&self) -> Option<Token> {
        self.greatest
    }

    /// Admits a write under `token`. From now on smaller tokens are refused even if this write fails, because
    /// a transaction that seems to have failed may be on the disk.
    ///
    /// # Errors
    /// [`Refused`]. The store must then write nothing.
    pub fn admit(&mut self, token: Token) -> Result<Admitted<'_>, Refused> {
        if token == Token(0) {
            return Err(Refused::NoTenure);
        }
        match self.greatest {
            Some(greatest) if token < greatest => Err(Refused::TooOld { token, greatest }),
            _ => {
                self.greatest = Some(token);
                Ok(Admitted { gate: self, token })
            }
        }
    }
}

/// Permission for one write. It borrows the gate, and must be dropped only after the write's transaction.
#[derive(Debug)]
#[must_use = "hold the gate until the write's transaction has ended"]
pub struct Admitted<'gate> {
    #[expect(dead_code, reason = "held, not used")]
    gate: &'gate mut TokenGate,
    token: Token,
}

impl Admitted<'_> {
    /// The token to store in the write's transaction.
    #[must_use]
    pub const fn token(&self) -> Token {
        self.token
    }
}

/// Why a write was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// Another site has taken the resource over, and the writer should have been fenced. A retry cannot
    /// succeed.
    #[error("fencing token {token} is too old: the greatest is {greatest}")]
    TooOld {
        /// The writer's token.
        token: Token,
        /// The greatest token that was admitted.
        greatest: Token,
    },
    /// The writer used the token that hooks get during a test of a plan. No lease has that token.
    #[error("0 is not a valid fencing token")]
    NoTenure,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A store whose transactions hold a write and the greatest token.
    #[derive(Default)]
    struct Store {
        gate: TokenGate,
        stored: Option<Token>,
        /// The token of each committed write, in order.
        written: Vec<Token>,
    }

    /// An event in the life of a store.
    #[derive(Clone, Copy, Debug)]
    enum StoreEvent {
        /// A write that is committed.
        Write(Token),
        /// A write whose transaction fails.
        Fail(Token),
        /// A crash, while no transaction is under way.
        Crash,
        /// A crash after a write is committed, but before it is acknowledged.
        WriteAndCrash(Token),
    }

    impl Store {
        /// Applies `event`. `stores` decides whether a write stores its token, which a correct store always
        /// does.
        fn handle(&mut self, event: StoreEvent, stores: impl Fn(&Self, Token) -> bool) {
            match event {
                StoreEvent::Crash => self.crash(),
                StoreEvent::Write(token) => self.write(token, stores),
                StoreEvent::WriteAndCrash(token) => {
                    self.write(token, stores);
                    self.crash();
                }
                StoreEvent::Fail(token) => {
                    let _ = self.gate.admit(token);
                }
            }
        }

        fn write(&mut self, token: Token, stores: impl Fn(&Self, Token) -> bool) {
            let stored = if stores(self, token) { Some(token) } else { self.stored };
            if let Ok(admitted) = self.gate.admit(token) {
                self.written.push(admitted.token());
                self.stored = stored;
            }
        }

        fn crash(&mut self) {
            self.gate = restored(self.stored);
        }
    }

    fn restored(greatest: Option<Token>) -> TokenGate {
        greatest.map_or(TokenGate::new(), TokenGate::restored)
    }

    const EVENTS: [StoreEvent; 10] = [
        StoreEvent::Write(Token(1)),
        StoreEvent::Write(Token(2)),
        StoreEvent::Write(Token(3)),
        StoreEvent::Fail(Token(1)),
        StoreEvent::Fail(Token(2)),
        StoreEvent::Fail(Token(3)),
        StoreEvent::WriteAndCrash(Token(1)),
        StoreEvent::WriteAndCrash(Token(2)),
        StoreEvent::WriteAndCrash(Token(3)),
        StoreEvent::Crash,
    ];

    /// Searches all sequences of up to `left` more events for one in which a write lands after a write under
    /// a greater token.
    fn disorder(
        store: &Store,
        left: u32,
        stores: impl Fn(&Store, Token) -> bool + Copy,
    ) -> Option<Vec<Token>> {
        if !store.written.is_sorted() {
            return Some(store.written.clone());
        }
        if left == 0 {
            return None;
        }
        EVENTS.into_iter().find_map(|event| {
            let mut next =
                Store { gate: restored(store.gate.greatest()), written: store.written.clone(), ..*store };
            next.handle(event, stores);
            disorder(&next, left - 1, stores)
        })
    }

    #[test]
    fn smaller_tokens_are_refused_and_equal_ones_are_not() {
        let mut gate = TokenGate::new();
        assert_eq!(gate.greatest(), None);
        assert_eq!(gate.admit(Token(257)).map(|admitted| admitted.token()), Ok(Token(257)));
        assert_eq!(gate.admit(Token(257)).map(|admitted| admitted.token()), Ok(Token(257)));
        assert_eq!(gate.admit(Token(514)).map(|admitted| admitted.token()), Ok(Token(514)));
        let refused = gate.admit(Token(513)).map(|admitted| admitted.token());
        assert_eq!(refused, Err(Refused::TooOld { token: Token(513), greatest: Token(514) }));
        assert_eq!(gate.greatest(), Some(Token(514)), "who is refused raises nothing");
    }

    #[test]
    fn token_of_a_test_is_rejected() {
        assert_eq!(TokenGate::new().admit(Token(0)).map(|admitted| admitted.token()), Err(Refused::NoTenure));
        assert_eq!(
            TokenGate::restored(Token(1)).admit(Token(0)).map(|admitted| admitted.token()),
            Err(Refused::NoTenure)
        );
    }

    #[test]
    fn all_of_64_bits_are_compared() {
        let mut gate = TokenGate::restored(Token(1 << 63));
        assert!(gate.admit(Token((1 << 63) - 1)).is_err());
        assert!(gate.admit(Token(u64::MAX)).is_ok());
    }

    #[test]
    fn a_write_that_failed_still_keeps_older_ones_out() {
        let mut gate = TokenGate::restored(Token(257));
        let _ = gate.admit(Token(514));
        assert_eq!(
            gate.admit(Token(257)).map(|admitted| admitted.token()),
            Err(Refused::TooOld { token: Token(257), greatest: Token(514) })
        );
    }

    #[test]
    fn no_write_follows_one_with_a_greater_token() {
        assert_eq!(disorder(&Store::default(), 5, |_, _| true), None);
    }

    /// The search must find each of these violations of the contract.
    #[test]
    fn stores_that_break_the_contract_are_found_out() {
        let never = |_: &Store, _: Token| false;
        assert!(disorder(&Store::default(), 5, never).is_some());
        // This store saves a token only with its first admitted write, which may fail.
        let when_the_gate_rises = |store: &Store, token: Token| store.gate.greatest() < Some(token);
        assert!(disorder(&Store::default(), 5, when_the_gate_rises).is_some());
    }
}

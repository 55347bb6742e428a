//! All that survives a crash, in one struct.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;

use serde::{Deserialize, Serialize};
use sitegate_mutant::planted;

use crate::ids::{Identity, Incarnation, Life, Lsn, MemberId, TicketName};
use crate::key::Key;
use crate::membership::{Identities, Membership};
use crate::register::Register;
use sitegate_types::Table;

/// What a member must not forget.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Durable {
    /// About itself.
    pub own: Own,
    /// Whom it has met before it was born.
    pub met: BTreeMap<MemberId, Identity>,
    /// The newest life of every other member that it has heard from itself.
    pub lives: BTreeMap<MemberId, Life>,
    /// All registers. Only a purge deletes any.
    pub registers: Table<Key, Register>,
    /// Tickets that this site does not want for now, each with the version of the intent at the time.
    pub resting: BTreeMap<TicketName, u64>,
    /// The members of its epoch; `None` while they are those of the bootstrap.
    pub membership: Option<Arc<Membership>>,
}

/// What a member knows about itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Own {
    /// Made up by `init`.
    pub identity: Identity,
    /// Grows with every start.
    pub incarnation: Incarnation,
    /// Added to the store's count of commits: a rolled-back disk counts on from where it is known to have been.
    pub lsn_base: u64,
    /// The formation it votes in; `None` before birth.
    pub formation: Option<Identities>,
    /// What it has to do before it may vote again, whatever the shell says of its start.
    pub duty: Duty,
}

/// What a member must do before it votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Duty {
    /// Nothing.
    None,
    /// Look for witnesses: it may have forgotten. Durable, since a process that dies while it looks is followed by one
    /// whose start looks proven.
    Look,
    /// Look for witnesses, and never trust the own disk: it was seen to be older than what others know.
    Recover,
    /// Look for witnesses, and wait for the longest lease: it was readmitted with an empty disk.
    Settle,
    /// Look for witnesses, and never trust the own disk alone: the machine may have been put back in time, though nobody has seen more of it.
    Doubt,
}

impl Durable {
    /// What `init` writes.
    #[must_use]
    pub const fn new(identity: Identity) -> Self {
        Self {
            own: Own {
                identity,
                incarnation: Incarnation(0),
                lsn_base: 0,
                formation: None,
                duty: Duty::None,
            },
            met: BTreeMap::new(),
            lives: BTreeMap::new(),
            registers: Table::new(),
            resting: BTreeMap::new(),
            membership: None,
        }
    }

    /// Whether the formation was bootstrapped with exactly these members, or is not bootstrapped yet. A member must not start with
    /// any other list: majorities of two lists need not intersect. Any list will do once the store has a membership, which overrides it.
    #[must_use]
    pub fn has_members(&self, members: impl Iterator<Item = MemberId>) -> bool {
        let formation =
            self.own.formation.as_ref().filter(|_| self.membership.is_none() && !planted!(MembersEdited));
        formation.is_none_or(|formation| formation.of.keys().copied().eq(members))
    }

    /// Takes over one record of a commit.
    pub fn apply(&mut self, record: &Record) {
        match record {
            Record::Own(own) => self.own = own.clone(),
            Record::Met(member, identity) => {
                self.met.insert(*member, *identity);
            }
            Record::Life(member, life) => {
                match life {
                    Some(life) => self.lives.insert(*member, *life),
                    None => self.lives.remove(member),
                };
            }
            Record::Register(key, register) => {
                let mut register = register.clone();
                // One command has the same wish for many tickets: they are neighbours, and share it.
                self.registers.neighbours(key).take(2).for_each(|neighbour| register.share(neighbour));
                self.registers.insert(key.clone(), register);
            }
            Record::Resting(ticket, version) => {
                match version {
                    Some(version) => self.resting.insert(ticket.clone(), *version),
                    None => self.resting.remove(ticket),
                };
            }
            Record::Purge(key) => drop(self.registers.remove(key)),
            Record::Touch => {}
            Record::Membership(membership) => self.membership = Some(Arc::clone(membership)),
        }
    }
}

/// One thing to write. Each replaces what was written under its key before.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Record {
    /// About the member itself.
    Own(Own),
    /// It has met this identity.
    Met(MemberId, Identity),
    /// It has heard this life, or knows none any more.
    Life(MemberId, Option<Life>),
    /// A register.
    Register(Key, Register),
    /// A ticket that it does not want for now, or wants again.
    Resting(TicketName, Option<u64>),
    /// Nothing: shows that the disk still works.
    Touch,
    /// The members of its epoch.
    Membership(Arc<Membership>),
    /// A register is deleted. A store keeps nothing in its slot.
    Purge(Key),
}

/// Where a record lies: a later record in the same slot replaces an earlier one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Slot {
    /// Of [`Record::Own`].
    Own,
    /// Of [`Record::Met`].
    Met(MemberId),
    /// Of [`Record::Life`].
    Life(MemberId),
    /// Of [`Record::Register`].
    Register(Key),
    /// Of [`Record::Resting`].
    Resting(TicketName),
    /// Of [`Record::Touch`].
    Touch,
    /// Of [`Record::Membership`].
    Membership,
}

impl Record {
    /// Where it lies.
    #[must_use]
    pub fn slot(&self) -> Slot {
        match self {
            Self::Own(_) => Slot::Own,
            Self::Met(member, _) => Slot::Met(*member),
            Self::Life(member, _) => Slot::Life(*member),
            Self::Register(key, _) | Self::Purge(key) => Slot::Register(key.clone()),
            Self::Resting(ticket, _) => Slot::Resting(ticket.clone()),
            Self::Touch => Slot::Touch,
            Self::Membership(_) => Slot::Membership,
        }
    }

    /// Whether only a version that can change members and configuration can read it.
    #[must_use]
    pub fn is_of_changing_formation(&self) -> bool {
        match self {
            Self::Membership(_) | Self::Purge(_) | Self::Register(Key::Configuration(_), _) => true,
            Self::Register(_, register) => {
                register.accepted().is_some_and(|a| a.value.membership().is_some())
            }
            _ => false,
        }
    }

    /// Whether only format 5 of the store or a later one can hold it.
    #[must_use]
    pub fn needs_format_5(&self) -> bool {
        match self {
            Self::Register(_, register) => register.accepted().is_some_and(|a| a.value.needs_version_5()),
            _ => false,
        }
    }
}

/// What a store must do. One commit at a time; a failure is final.
pub trait Store {
    /// What can go wrong.
    type Error;

    /// Makes all of `records` durable together and returns the new count of commits.
    ///
    /// # Errors
    /// If that is not certain. The member must not go on.
    fn commit<'a>(&mut self, records: impl Iterator<Item = &'a Record>) -> Result<Lsn, Self::Error>;
}

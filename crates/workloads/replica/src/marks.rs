//! The conditional writes that change the attribute `in-sync` of both sites, called their *marks*.

use std::path::Path;

use sitegate_api::RefusalCode;
use sitegate_api::postgres::{InSync, Names};

use crate::error::{Error, Result};
use crate::pair::Pair;
use crate::rules::{claimed, dispensable, given_back};
use crate::store::{Attributes, Note, Side, Store, Versioned, View};

/// How often a mark is read and written again, because another attribute of its site has changed in between.
const ATTEMPTS_MAX: usize = 8;

/// The marks of one pair, as one of its sites changes them.
#[derive(Debug)]
pub struct Marks<S = Attributes> {
    /// Where the marks are kept.
    pub store: S,
    /// The name of this site.
    pub site: String,
    /// The name of the other site.
    pub peer: String,
    /// The names of the agent and its attributes.
    pub names: &'static Names,
}

impl Marks {
    /// The marks of `pair`. No reboot survives the directory `runtime`, and every one the directory `durable`.
    #[must_use]
    pub fn new(pair: &Pair, names: &'static Names, runtime: &Path, durable: &Path) -> Self {
        let store = Attributes::new(pair, names, runtime, durable);
        Self { store, site: pair.site.clone(), peer: pair.peer.clone(), names }
    }

    /// The ticket as the local member knows it, without asking a quorum.
    pub async fn view(&self) -> Result<View> {
        self.store.view().await
    }

    /// Sets or deletes an attribute of this site on which safety does not depend.
    pub async fn report(&self, name: &str, value: Option<String>) -> Result<()> {
        self.store.report(name, value).await
    }
}

impl<S: Store> Marks<S> {
    /// Replaces a mark by the result of `decide`, and returns the new one. `known` saves the first read.
    ///
    /// It writes even if the mark stays the same, because only a write cancels earlier writes that are still
    /// pending. After an error other than a refusal, this write may itself still take effect.
    async fn change(
        &self,
        side: Side,
        token: Option<u64>,
        mut known: Option<Versioned>,
        decide: impl AsyncFn(Option<&InSync>) -> Result<InSync>,
    ) -> Result<InSync> {
        let mut attempts = 1..ATTEMPTS_MAX;
        loop {
            let found = match known.take() {
                Some(found) => found,
                None => {
                    self.store.read().await.map(|(own, peer)| if side == Side::Own { own } else { peer })?
                }
            };
            let mark = decide(found.mark.as_ref()).await?;
            match self.store.write_mark(side, &mark, token, found.version).await {
                Err(Error::Refused { code: RefusalCode::VersionMismatch, .. })
                    if attempts.next().is_some() => {}
                written => return written.map(|()| mark),
            }
        }
    }

    /// Stores this site's mark, whatever it was.
    pub async fn set_own(&self, token: Option<u64>, mark: InSync) -> Result<()> {
        self.change(Side::Own, token, None, async |_| Ok(mark.clone())).await.map(drop)
    }

    /// Stores that this site is not in sync, before its data is overwritten. That also cancels a `yes` that is on
    /// its way. Fails unless the other site has every commit. Returns this site's mark.
    pub async fn withdraw(&self, may_drop_yes: bool) -> Result<InSync> {
        let (own, peer) = self.store.read().await?;
        let given_up = async |mark: Option<&InSync>| {
            dispensable(mark, peer.mark.as_ref(), may_drop_yes).ok_or_else(|| {
                Error::Blocked(format!(
                    "the standby keeps its data, because it may have commits that {} lacks",
                    self.peer
                ))
            })
        };
        self.change(Side::Own, None, Some(own), given_up).await
    }

    /// Records that the other site may lack commits from here on.
    pub(crate) async fn disqualify_peer(&self, token: u64, known: Option<Versioned>) -> Result<InSync> {
        let stale = async |mark: Option<&InSync>| {
            Ok(mark.filter(|mark| **mark == InSync::Diverged).cloned().unwrap_or(InSync::No))
        };
        let mark = self.change(Side::Peer, Some(token), known, stale).await?;
        // Without the note, the quorum is only asked again.
        let _ = self.store.set_note(Note::ProvenNo, Some(token.into()));
        Ok(mark)
    }

    /// Whether the quorum has stored `no` for the other site under this lease, and no `yes` has been sent
    /// since. Needs no quorum.
    pub(crate) fn is_proven_no(&self, token: u64) -> bool {
        self.store.note(Note::ProvenNo) == Some(token.into())
    }

    /// Undoes [`disqualify_peer`](Self::disqualify_peer), and returns whether the other site is in sync now.
    /// The write has no token, because that site may have tried to start under a newer one.
    pub(crate) async fn give_back(&self) -> Result<bool> {
        let (own, peer) = self.store.read().await?;
        self.store.set_note(Note::ProvenNo, None)?;
        let restored = async |mark: Option<&InSync>| Ok(given_back(own.mark.as_ref(), mark));
        Ok(self.change(Side::Peer, None, Some(peer), restored).await? == InSync::Yes)
    }

    /// Records that the other site may take over, if `prove` succeeds.
    ///
    /// A standby that drops writes stores `no` afterwards. So the `yes` is conditional on a version that was
    /// read before the proof.
    pub(crate) async fn qualify_peer(&self, token: u64, prove: impl AsyncFn() -> Result<()>) -> Result<()> {
        let current = async |mark: Option<&InSync>| {
            if mark == Some(&InSync::Diverged) || self.store.is_replaced() {
                return Err(Error::Blocked(format!(
                    "{} has diverged, and needs a new copy of the data",
                    self.peer
                )));
            }
            prove().await?;
            self.store.set_note(Note::ProvenNo, None).map(|()| InSync::Yes)
        };
        self.change(Side::Peer, Some(token), None, current).await.map(drop)
    }

    /// Stores this site's mark for a promotion, and the identifier of its data set. Returns the mark, which
    /// is `yes` or `forced`.
    ///
    /// A move or a grant does not test the prerequisite. And the token makes the quorum refuse a former
    /// primary's writes from here on.
    pub(crate) async fn claim(
        &self,
        token: u64,
        own: Versioned,
        is_first: bool,
        system: u64,
    ) -> Result<InSync> {
        let is_named = own.system == Some(system);
        let confirm = async |mark: Option<&InSync>| self.claimed(mark, is_first);
        let mark = self.change(Side::Own, Some(token), Some(own), confirm).await?;
        if !is_named {
            self.store.write_system(Side::Own, token, system).await?;
        }
        Ok(mark)
    }

    /// The mark under which this site is promoted, or the refusal.
    pub(crate) fn claimed(&self, own: Option<&InSync>, is_first: bool) -> Result<InSync> {
        claimed(own, is_first).ok_or_else(|| {
            Error::Blocked(format!(
                "{} is not in sync, so promoting it could lose acknowledged commits; see `{} force --help`",
                self.site,
                self.names.agent.replace('-', " ")
            ))
        })
    }

    /// Records that the other site may have commits which this site lacks, and that this site's data counts.
    pub(crate) async fn overrule_peer(&self, token: u64, known: Versioned) -> Result<()> {
        self.change(Side::Peer, Some(token), Some(known), async |_| Ok(InSync::Diverged)).await?;
        self.set_own(Some(token), InSync::Yes).await
    }
}

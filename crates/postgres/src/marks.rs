//! The attribute `in-sync` of both sites, called their *marks*, and the agent's other attributes.

use std::time::Duration;

use sitegate_api::postgres::{IN_SYNC, InSync, SYSTEM};
use sitegate_api::{
    AttributeWrite, AttributesQuery, Client, RefusalCode, StatusQuery, TicketStatus, WriteOutcome,
};

use crate::error::{Error, Result};
use crate::instance::Instance;
use crate::rules::given_back;
use crate::state::State;

/// How long a write may wait for a quorum.
const WRITE_WITHIN: Duration = Duration::from_secs(4);
/// How often a mark is read and written again, because another attribute of its site has changed in between.
const ATTEMPTS_MAX: usize = 8;
/// The file with the token under which the quorum has stored `no` for the other site. It is removed before any `yes` is sent.
const PROVEN_NO: &str = "proven-no";

#[derive(Debug)]
pub(crate) struct Marks {
    client: Client,
    ticket: String,
    site: String,
    peer: String,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Own,
    Peer,
}

/// A mark as a quorum has it.
#[derive(Clone, Debug)]
pub(crate) struct Versioned {
    pub(crate) mark: Option<InSync>,
    /// The system identifier of the cluster that the mark is about.
    pub(crate) system: Option<u64>,
    version: u64,
}

/// The ticket as the local member knows it, which may be stale.
#[derive(Debug)]
pub(crate) struct View {
    pub(crate) own: Option<InSync>,
    pub(crate) peer: Option<InSync>,
    /// The system identifiers of the clusters that the marks are about.
    pub(crate) own_system: Option<u64>,
    pub(crate) peer_system: Option<u64>,
    pub(crate) ticket: TicketStatus,
}

impl Marks {
    pub(crate) fn new(instance: &Instance) -> Self {
        let Instance { ticket, site, peer, socket, .. } = instance.clone();
        Self { client: Client::unix(socket), ticket, site, peer, state: State::of(&instance.layout.data_dir) }
    }

    pub(crate) async fn view(&self) -> Result<View> {
        let mut status =
            self.client.status(&StatusQuery::matching(std::slice::from_ref(&self.ticket))).await?;
        let ticket = status
            .tickets
            .pop()
            .ok_or_else(|| Error::Blocked(format!("sitegated knows no ticket {}", self.ticket)))?;
        let mark = |site: &str| value(&ticket, site, IN_SYNC).map(InSync::from);
        let system = |site: &str| value(&ticket, site, SYSTEM)?.parse().ok();
        let (own_system, peer_system) = (system(&self.site), system(&self.peer));
        Ok(View { own: mark(&self.site), peer: mark(&self.peer), own_system, peer_system, ticket })
    }

    /// This site's mark and the other site's, from a quorum.
    pub(crate) async fn read(&self) -> Result<(Versioned, Versioned)> {
        let all = self.client.attributes(&self.ticket, &AttributesQuery { site: None }).await?;
        let versioned = |site: &str| Versioned {
            mark: all.at(site).and_then(|found| found.value(IN_SYNC)).map(InSync::from),
            system: all.at(site).and_then(|found| found.value(SYSTEM)?.parse().ok()),
            version: all.at(site).map_or(0, |found| found.version),
        };
        Ok((versioned(&self.site), versioned(&self.peer)))
    }

    /// Replaces a mark by what `decide` makes of it, and returns the new one. `known` saves the first read.
    ///
    /// It writes even if the mark stays the same: only a write cancels the earlier writes that are still on their way. After an error
    /// other than a refusal, this write may itself still take effect.
    pub(crate) async fn change(
        &self,
        side: Side,
        token: Option<u64>,
        mut known: Option<Versioned>,
        decide: impl Fn(Option<&InSync>) -> Result<InSync>,
    ) -> Result<InSync> {
        let site = self.name(side);
        let mut attempts = 1..ATTEMPTS_MAX;
        loop {
            let found = match known.take() {
                Some(found) => found,
                None => self.read().await.map(|(own, peer)| if side == Side::Own { own } else { peer })?,
            };
            let mark = decide(found.mark.as_ref())?;
            let write = AttributeWrite::set(&self.ticket, site, IN_SYNC, mark.as_str());
            match self.write(AttributeWrite { token, if_version: Some(found.version), ..write }).await {
                Err(Error::Refused { code: RefusalCode::VersionMismatch, .. })
                    if attempts.next().is_some() => {}
                written => return written.map(|()| mark),
            }
        }
    }

    /// Records that the other site may lack commits from here on.
    pub(crate) async fn disqualify_peer(&self, token: u64, known: Option<Versioned>) -> Result<InSync> {
        let stale = |mark: Option<&InSync>| {
            Ok(mark.filter(|mark| **mark == InSync::Diverged).cloned().unwrap_or(InSync::No))
        };
        let mark = self.change(Side::Peer, Some(token), known, stale).await?;
        // Without the file, the quorum is only asked again.
        let _ = self.state.write(PROVEN_NO, &token);
        Ok(mark)
    }

    /// Whether the quorum has stored `no` for the other site under this lease, and no `yes` has been sent since. Needs no quorum.
    pub(crate) fn is_proven_no(&self, token: u64) -> bool {
        self.state.read(PROVEN_NO).is_ok_and(|stored| stored == Some(token))
    }

    /// Undoes [`disqualify_peer`](Self::disqualify_peer), and returns whether the other site is in sync now. The write has no token,
    /// because that site may have tried to start under a newer one.
    pub(crate) async fn give_back(&self) -> Result<bool> {
        let (own, peer) = self.read().await?;
        self.state.remove(PROVEN_NO)?;
        let restored = |mark: Option<&InSync>| Ok(given_back(own.mark.as_ref(), mark));
        Ok(self.change(Side::Peer, None, Some(peer), restored).await? == InSync::Yes)
    }

    /// Records which cluster a mark is about.
    pub(crate) async fn name_cluster(&self, side: Side, token: u64, system: u64) -> Result<()> {
        let write = AttributeWrite::set(&self.ticket, self.name(side), SYSTEM, &system.to_string());
        self.write(AttributeWrite { token: Some(token), ..write }).await
    }

    fn name(&self, side: Side) -> &str {
        if side == Side::Own { &self.site } else { &self.peer }
    }

    /// Records that the other site may take over.
    pub(crate) async fn qualify_peer(&self, token: u64) -> Result<InSync> {
        let current = |mark: Option<&InSync>| match mark {
            Some(InSync::Diverged) => {
                Err(Error::Blocked(format!("{} has diverged, and needs a base backup", self.peer)))
            }
            _ => self.state.remove(PROVEN_NO).map(|()| InSync::Yes),
        };
        self.change(Side::Peer, Some(token), None, current).await
    }

    /// Sets or deletes an attribute of this site on which safety does not depend.
    pub(crate) async fn report(&self, name: &str, value: Option<String>) -> Result<()> {
        self.write(AttributeWrite { value, ..AttributeWrite::set(&self.ticket, &self.site, name, "") }).await
    }

    async fn write(&self, write: AttributeWrite) -> Result<()> {
        match self.client.write_attribute(&AttributeWrite { timeout: WRITE_WITHIN, ..write }).await? {
            WriteOutcome::Written { .. } => Ok(()),
            WriteOutcome::Refused { code, text, .. } => Err(Error::Refused { code, text }),
            WriteOutcome::Unknown { text } => Err(Error::Unconfirmed(text)),
        }
    }
}

pub(crate) fn value<'a>(ticket: &'a TicketStatus, site: &str, name: &str) -> Option<&'a str> {
    let found = ticket.attributes.iter().find(|attribute| attribute.site == site && attribute.name == name);
    found.map(|attribute| &*attribute.value)
}

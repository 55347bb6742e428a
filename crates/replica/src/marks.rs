//! The attribute `in-sync` of both sites, called their *marks*, and the agent's other attributes.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use sitegate_api::postgres::{IN_SYNC, InSync, Names, outcome};
use sitegate_api::{
    AttributeWrite, AttributesQuery, Client, RefusalCode, StatusQuery, TicketStatus, WriteOutcome,
};
use sitegate_host::text::{one_line, shortened};

use crate::error::{Error, Result};
use crate::files;
use crate::pair::Pair;
use crate::rules::{claimed, given_back};

/// The longest problem and the longest reply, in bytes. All attributes of a site share 1000 bytes.
pub const PROBLEM_BYTES_MAX: usize = 255;
/// The longest reply of an agent; see [`PROBLEM_BYTES_MAX`].
pub const REPLY_BYTES_MAX: usize = 200;
/// How long a write may wait for a quorum.
const WRITE_WITHIN: Duration = Duration::from_secs(4);
/// How often a mark is read and written again, because another attribute of its site has changed in between.
const ATTEMPTS_MAX: usize = 8;
/// The file with the token under which the quorum has stored `no` for the other site. It is removed before
/// any `yes` is sent.
const PROVEN_NO: &str = "proven-no";

/// Reads and writes the attributes of one ticket through the local member.
#[derive(Debug)]
pub struct Marks {
    client: Client,
    ticket: String,
    site: String,
    peer: String,
    names: &'static Names,
    proven_no: PathBuf,
}

/// One of the two sites.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// This site.
    Own,
    /// The other site.
    Peer,
}

/// A mark as a quorum has it.
#[derive(Clone, Debug)]
pub struct Versioned {
    /// `None` before the first grant.
    pub mark: Option<InSync>,
    /// The identifier of the data set that the mark is about.
    pub system: Option<u64>,
    version: u64,
}

/// The ticket as the local member knows it, which may be stale.
#[derive(Debug)]
pub struct View {
    /// This site's mark.
    pub own: Option<InSync>,
    /// The other site's mark.
    pub peer: Option<InSync>,
    /// The identifier of the data set that this site's mark is about.
    pub own_system: Option<u64>,
    /// The identifier of the data set that the other site's mark is about.
    pub peer_system: Option<u64>,
    /// The ticket, with all attributes.
    pub ticket: TicketStatus,
    names: &'static Names,
}

impl View {
    /// The operator's request to `site` that has no stored reply.
    #[must_use]
    pub fn unanswered(&self, site: &str) -> Option<&str> {
        let reply = value(&self.ticket, site, self.names.reply);
        value(&self.ticket, site, self.names.request).filter(|request| outcome(request, reply).is_none())
    }
}

impl Marks {
    /// The marks of `pair`. `runtime` is a directory that no reboot survives.
    #[must_use]
    pub fn new(pair: &Pair, names: &'static Names, runtime: &Path) -> Self {
        let Pair { ticket, site, peer, socket, .. } = pair.clone();
        Self { client: Client::unix(socket), ticket, site, peer, names, proven_no: runtime.join(PROVEN_NO) }
    }

    /// The ticket as the local member knows it, without asking a quorum.
    pub async fn view(&self) -> Result<View> {
        let mut status =
            self.client.status(&StatusQuery::matching(std::slice::from_ref(&self.ticket))).await?;
        let ticket = status
            .tickets
            .pop()
            .ok_or_else(|| Error::Blocked(format!("sitegated knows no ticket {}", self.ticket)))?;
        let mark = |site: &str| value(&ticket, site, IN_SYNC).map(InSync::from);
        let system = |site: &str| value(&ticket, site, self.names.system)?.parse().ok();
        Ok(View {
            own: mark(&self.site),
            peer: mark(&self.peer),
            own_system: system(&self.site),
            peer_system: system(&self.peer),
            ticket,
            names: self.names,
        })
    }

    /// This site's mark and the other site's, from a quorum.
    pub async fn read(&self) -> Result<(Versioned, Versioned)> {
        let all = self.client.attributes(&self.ticket, &AttributesQuery { site: None }).await?;
        let versioned = |site: &str| Versioned {
            mark: all.at(site).and_then(|found| found.value(IN_SYNC)).map(InSync::from),
            system: all.at(site).and_then(|found| found.value(self.names.system)?.parse().ok()),
            version: all.at(site).map_or(0, |found| found.version),
        };
        Ok((versioned(&self.site), versioned(&self.peer)))
    }

    /// Replaces a mark by the result of `decide`, and returns the new one. `known` saves the first read.
    ///
    /// It writes even if the mark stays the same, because only a write cancels earlier writes that are still
    /// pending. After an error other than a refusal, this write may itself still take effect.
    pub async fn change(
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
    pub async fn disqualify_peer(&self, token: u64, known: Option<Versioned>) -> Result<InSync> {
        let stale = |mark: Option<&InSync>| {
            Ok(mark.filter(|mark| **mark == InSync::Diverged).cloned().unwrap_or(InSync::No))
        };
        let mark = self.change(Side::Peer, Some(token), known, stale).await?;
        // Without the file, the quorum is only asked again.
        let _ = files::write(&self.proven_no, &token);
        Ok(mark)
    }

    /// Whether the quorum has stored `no` for the other site under this lease, and no `yes` has been sent
    /// since. Needs no quorum.
    #[must_use]
    pub fn is_proven_no(&self, token: u64) -> bool {
        files::read(&self.proven_no).is_ok_and(|stored| stored == Some(token))
    }

    /// Undoes [`disqualify_peer`](Self::disqualify_peer), and returns whether the other site is in sync now.
    /// The write has no token, because that site may have tried to start under a newer one.
    pub async fn give_back(&self) -> Result<bool> {
        let (own, peer) = self.read().await?;
        files::remove(&self.proven_no)?;
        let restored = |mark: Option<&InSync>| Ok(given_back(own.mark.as_ref(), mark));
        Ok(self.change(Side::Peer, None, Some(peer), restored).await? == InSync::Yes)
    }

    /// Records which data set a mark is about.
    pub async fn name_cluster(&self, side: Side, token: u64, system: u64) -> Result<()> {
        let write =
            AttributeWrite::set(&self.ticket, self.name(side), self.names.system, &system.to_string());
        self.write(AttributeWrite { token: Some(token), ..write }).await
    }

    fn name(&self, side: Side) -> &str {
        if side == Side::Own { &self.site } else { &self.peer }
    }

    /// Records that the other site may take over. With `known`, it fails if that site has changed an
    /// attribute since.
    pub async fn qualify_peer(&self, token: u64, known: Option<Versioned>) -> Result<InSync> {
        let may_try = Cell::new(true);
        let may_repeat = known.is_none();
        let current = |mark: Option<&InSync>| match mark {
            Some(InSync::Diverged) => {
                Err(Error::Blocked(format!("{} has diverged, and needs a new copy of the data", self.peer)))
            }
            _ if !may_try.replace(may_repeat) => {
                Err(Error::Blocked(format!("the state of {} has changed meanwhile", self.peer)))
            }
            _ => files::remove(&self.proven_no).map(|_| InSync::Yes),
        };
        self.change(Side::Peer, Some(token), known, current).await
    }

    /// Stores this site's mark for a promotion, and the identifier of its data set. Returns the mark, which
    /// is `yes` or `forced`.
    ///
    /// A move or a grant does not test the prerequisite. And the token makes the quorum refuse a former
    /// primary's writes from here on.
    pub async fn claim(
        &self,
        token: u64,
        (own, peer): &(Versioned, Versioned),
        system: u64,
    ) -> Result<InSync> {
        let is_first = own.mark.is_none() && peer.mark.is_none();
        let confirm = |mark: Option<&InSync>| claimed(mark, is_first).ok_or_else(|| self.not_in_sync());
        let mark = self.change(Side::Own, Some(token), Some(own.clone()), confirm).await?;
        if own.system != Some(system) {
            self.name_cluster(Side::Own, token, system).await?;
        }
        Ok(mark)
    }

    /// The refusal to promote this site.
    #[must_use]
    pub fn not_in_sync(&self) -> Error {
        Error::Blocked(format!(
            "{} is not in sync, so promoting it could lose acknowledged commits; see `{} force --help`",
            self.site,
            self.names.agent.replace('-', " ")
        ))
    }

    /// Records that the other site may have commits which this site lacks, and that this site's data counts.
    pub async fn overrule_peer(&self, token: u64, known: Versioned) -> Result<()> {
        self.change(Side::Peer, Some(token), Some(known), |_| Ok(InSync::Diverged)).await?;
        self.change(Side::Own, Some(token), None, |_| Ok(InSync::Yes)).await.map(drop)
    }

    /// Sets or deletes an attribute of this site on which safety does not depend.
    pub async fn report(&self, name: &str, value: Option<String>) -> Result<()> {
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

/// `text` as the value of an attribute.
#[must_use]
pub fn fitted(text: &str, bytes_max: usize) -> String {
    let line = one_line(text);
    let mut candidates = (0..bytes_max).rev().map(|chars| shortened(&line, chars));
    candidates.find(|text| text.len() <= bytes_max).unwrap_or_default().into_owned()
}

/// The attribute `name` at `site`.
#[must_use]
pub fn value<'a>(ticket: &'a TicketStatus, site: &str, name: &str) -> Option<&'a str> {
    let found = ticket.attributes.iter().find(|attribute| attribute.site == site && attribute.name == name);
    found.map(|attribute| &*attribute.value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_problem_fits_into_an_attribute() {
        sitegate_config::check_value(&fitted(&"é\n\u{1b}".repeat(500), PROBLEM_BYTES_MAX)).unwrap();
        assert_eq!(fitted("the disk is full", PROBLEM_BYTES_MAX), "the disk is full");
    }
}

//! Where the marks are kept: in the quorum, which the local member asks, and in notes on this host.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;
use sitegate_api::postgres::{IN_SYNC, InSync, Names, outcome};
use sitegate_api::{AttributeWrite, AttributesQuery, Client, StatusQuery, TicketStatus, WriteOutcome};
use sitegate_host::durable;
use sitegate_host::text::{one_line, shortened};

use crate::error::{Error, Result};
use crate::files;
use crate::pair::Pair;

/// The longest problem, in bytes. All attributes of a site share 1000 bytes.
pub const PROBLEM_BYTES_MAX: usize = 255;
/// The longest reply of an agent; see [`PROBLEM_BYTES_MAX`].
pub const REPLY_BYTES_MAX: usize = 200;
/// How long a write may wait for a quorum.
const WRITE_WITHIN: Duration = Duration::from_secs(4);

/// The storage behind [`Marks`](crate::marks::Marks). The seeded model has one whose writes are lost and delayed.
#[allow(async_fn_in_trait, reason = "each server has a thread of its own, so no future has to be Send")]
pub trait Store {
    /// This site's mark and the other site's, from a quorum.
    async fn read(&self) -> Result<(Versioned, Versioned)>;
    /// The marks as the local member knows them, which may be stale.
    async fn known(&self) -> Result<Known>;
    /// Replaces the mark that has this `version`. After an error other than a refusal, the write may still land.
    async fn write_mark(&self, side: Side, mark: &InSync, token: Option<u64>, version: u64) -> Result<()>;
    /// Records which data set a mark is about.
    async fn write_system(&self, side: Side, token: u64, system: u64) -> Result<()>;
    /// A note; `None` if it is missing or unreadable.
    fn note(&self, note: Note) -> Option<Value>;
    /// Writes or removes a note.
    fn set_note(&self, note: Note, value: Option<Value>) -> Result<()>;
    /// Whether this site's data was replaced, so that no position proves the standby in sync.
    fn is_replaced(&self) -> bool {
        false
    }
}

/// One of the two sites.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// This site.
    Own,
    /// The other site.
    Peer,
}

/// A fact that this host keeps about the marks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Note {
    /// The token under which the quorum has stored `no` for the other site. It is removed before any `yes` is
    /// sent, and by a reboot.
    ProvenNo,
    /// The server's fingerprint from before a promotion that has taken the other site's `yes` away.
    WayBack,
    /// The last claim since this host has booted.
    Claim,
}

/// A mark as a quorum has it.
#[derive(Clone, Debug, Default)]
pub struct Versioned {
    /// `None` before the first grant.
    pub mark: Option<InSync>,
    /// The identifier of the data set that the mark is about.
    pub system: Option<u64>,
    /// The version of the site's attributes.
    pub version: u64,
    /// The greatest token that has written any of them.
    pub token: Option<u64>,
}

/// The marks as the local member knows them.
#[derive(Debug)]
pub struct Known {
    /// This site's mark.
    pub own: Option<InSync>,
    /// The other site's mark.
    pub peer: Option<InSync>,
    /// The identifier of the data set that this site's mark is about.
    pub own_system: Option<u64>,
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
    /// Whether another site than `site` runs the service without sitegate. The copy here then has to stay as it is.
    #[must_use]
    pub fn is_handed_back_elsewhere(&self, site: &str) -> bool {
        self.ticket.holder.is_none() && self.ticket.handed_back.as_ref().is_some_and(|it| it.site != site)
    }

    /// The operator's request to `site` that has no stored reply.
    #[must_use]
    pub fn unanswered(&self, site: &str) -> Option<&str> {
        let reply = value(&self.ticket, site, self.names.reply);
        value(&self.ticket, site, self.names.request).filter(|request| outcome(request, reply).is_none())
    }
}

/// The attributes of one ticket at the local member, and the notes in files.
#[derive(Debug)]
pub struct Attributes {
    client: Client,
    pub(crate) pair: Pair,
    pub(crate) names: &'static Names,
    proven_no: PathBuf,
    way_back: PathBuf,
    claim: PathBuf,
    /// The two files of [`crate::replaced`], and whether the second should exist.
    pub(crate) promoted: PathBuf,
    pub(crate) replaced: PathBuf,
    pub(crate) is_replaced: Cell<bool>,
}

impl Attributes {
    /// The directory `runtime` is emptied by a reboot, and the directory `durable` is not.
    pub(crate) fn new(pair: &Pair, names: &'static Names, runtime: &Path, durable: &Path) -> Self {
        let replaced = durable.join("replaced");
        Self {
            client: Client::unix(pair.socket.clone()),
            pair: pair.clone(),
            names,
            proven_no: runtime.join("proven-no"),
            way_back: durable.join("way-back.json"),
            claim: runtime.join("claim.json"),
            promoted: durable.join("promoted.json"),
            is_replaced: replaced.exists().into(),
            replaced,
        }
    }

    pub(crate) async fn view(&self) -> Result<View> {
        let Pair { ticket: name, site, peer, .. } = &self.pair;
        let mut status = self.client.status(&StatusQuery::matching(std::slice::from_ref(name))).await?;
        let ticket = status
            .tickets
            .pop()
            .ok_or_else(|| Error::Blocked(format!("sitegated knows no ticket {name}")))?;
        let mark = |site: &str| value(&ticket, site, IN_SYNC).map(InSync::from);
        let system = |site: &str| value(&ticket, site, self.names.system)?.parse().ok();
        Ok(View {
            own: mark(site),
            peer: mark(peer),
            own_system: system(site),
            peer_system: system(peer),
            ticket,
            names: self.names,
        })
    }

    pub(crate) async fn report(&self, name: &str, value: Option<String>) -> Result<()> {
        self.write(AttributeWrite { value, ..self.setting(Side::Own, name, "") }).await
    }

    fn file_of(&self, note: Note) -> &Path {
        match note {
            Note::ProvenNo => &self.proven_no,
            Note::WayBack => &self.way_back,
            Note::Claim => &self.claim,
        }
    }

    fn setting(&self, side: Side, name: &str, value: &str) -> AttributeWrite {
        let site = if side == Side::Own { &self.pair.site } else { &self.pair.peer };
        AttributeWrite::set(&self.pair.ticket, site, name, value)
    }

    async fn write(&self, write: AttributeWrite) -> Result<()> {
        match self.client.write_attribute(&AttributeWrite { timeout: WRITE_WITHIN, ..write }).await? {
            WriteOutcome::Written { .. } => Ok(()),
            WriteOutcome::Refused { code, text, .. } => Err(Error::Refused { code, text }),
            WriteOutcome::Unknown { text } => Err(Error::Unconfirmed(text)),
        }
    }
}

impl Store for Attributes {
    async fn read(&self) -> Result<(Versioned, Versioned)> {
        let all = self.client.attributes(&self.pair.ticket, &AttributesQuery { site: None }).await?;
        let versioned = |site: &str| Versioned {
            mark: all.at(site).and_then(|found| found.value(IN_SYNC)).map(InSync::from),
            system: all.at(site).and_then(|found| found.value(self.names.system)?.parse().ok()),
            version: all.at(site).map_or(0, |found| found.version),
            token: all.at(site).and_then(|found| found.token),
        };
        Ok((versioned(&self.pair.site), versioned(&self.pair.peer)))
    }

    async fn known(&self) -> Result<Known> {
        self.view().await.map(|View { own, peer, own_system, .. }| Known { own, peer, own_system })
    }

    async fn write_mark(&self, side: Side, mark: &InSync, token: Option<u64>, version: u64) -> Result<()> {
        let write = self.setting(side, IN_SYNC, mark.as_str());
        self.write(AttributeWrite { token, if_version: Some(version), ..write }).await
    }

    async fn write_system(&self, side: Side, token: u64, system: u64) -> Result<()> {
        let write = self.setting(side, self.names.system, &system.to_string());
        self.write(AttributeWrite { token: Some(token), ..write }).await
    }

    fn is_replaced(&self) -> bool {
        self.is_replaced.get()
    }

    fn note(&self, note: Note) -> Option<Value> {
        files::read(self.file_of(note)).ok()?
    }

    fn set_note(&self, note: Note, value: Option<Value>) -> Result<()> {
        let file = self.file_of(note);
        match (note, value) {
            (Note::WayBack, Some(value)) => Ok(durable::write(file, value.to_string().as_bytes())?),
            (Note::WayBack, None) => files::set_flag(file, false),
            (_, Some(value)) => files::write(file, &value),
            (_, None) => files::remove(file).map(drop),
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

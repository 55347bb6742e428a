//! One entry: before it is written, and as it is read.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use sitegate_host::clock::unix_ms;
use sitegate_protocol::Now;

use crate::content::{Content, Unread};

/// An entry before it is written.
#[derive(Clone, Debug, PartialEq)]
pub struct Draft {
    /// The ticket that the entry is about.
    pub ticket: Option<String>,
    /// The member that the entry is about, if not this one.
    pub member: Option<String>,
    /// The entry's text, in one sentence.
    pub text: String,
    /// The entry's kind and fields, for programs.
    pub content: Content,
}

impl Draft {
    /// An entry about the member that writes it.
    #[must_use]
    pub const fn new(text: String, content: Content) -> Self {
        Self { ticket: None, member: None, text, content }
    }

    /// An entry about a ticket.
    #[must_use]
    pub fn about(ticket: &str, text: String, content: Content) -> Self {
        Self { ticket: Some(ticket.to_owned()), ..Self::new(text, content) }
    }

    /// The entry's line with the number `seq`. `at` is the moment as a time of day.
    pub(crate) fn line<'e>(&'e self, seq: u64, moment: Moment, at: &'e str) -> Line<'e, Content> {
        Line {
            at,
            boot_ns: moment.now.boot.0,
            detail: &self.content,
            kind: self.content.kind(),
            member: self.member.as_deref(),
            raw_ns: moment.now.raw.0,
            seq,
            text: &self.text,
            ticket: self.ticket.as_deref(),
        }
    }
}

/// A line of the journal, as `history` returns it. Kind and detail are as they were written, by whatever
/// version, so that the chain can be checked; [`Entry::content`] parses them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// Counts all entries of this member from 1.
    pub seq: u64,
    /// The time of day, RFC 3339.
    pub at: String,
    /// `CLOCK_BOOTTIME`, ns.
    pub boot_ns: u64,
    /// `CLOCK_MONOTONIC_RAW`, ns.
    pub raw_ns: u64,
    /// The entry's kind, as one word.
    pub kind: String,
    /// The ticket that the entry is about.
    pub ticket: Option<String>,
    /// The member that the entry is about, if not the journal's owner.
    pub member: Option<String>,
    /// The entry's text, in one sentence.
    pub text: String,
    /// The entry's fields, for programs.
    pub detail: Value,
    /// SHA-256 over the hash before and this line up to here; 64 hexadecimal digits.
    #[serde(default)]
    pub hash: String,
}

/// An entry without its hash, as it is stored, with its fields in alphabetical order.
#[derive(Serialize)]
pub(crate) struct Line<'e, D> {
    pub(crate) at: &'e str,
    pub(crate) boot_ns: u64,
    pub(crate) detail: &'e D,
    pub(crate) kind: &'e str,
    pub(crate) member: Option<&'e str>,
    pub(crate) raw_ns: u64,
    pub(crate) seq: u64,
    pub(crate) text: &'e str,
    pub(crate) ticket: Option<&'e str>,
}

impl Entry {
    /// The entry as it was stored.
    pub(crate) fn line(&self) -> Line<'_, Value> {
        Line {
            at: &self.at,
            boot_ns: self.boot_ns,
            detail: &self.detail,
            kind: &self.kind,
            member: self.member.as_deref(),
            raw_ns: self.raw_ns,
            seq: self.seq,
            text: &self.text,
            ticket: self.ticket.as_deref(),
        }
    }

    /// The kind of a stored line, without the cost of parsing the line.
    #[must_use]
    pub fn kind_in(line: &str) -> Option<&str> {
        // Quotes inside strings are escaped, so this cannot match a user's text.
        line.split_once(r#"},"kind":""#)?.1.split('"').next()
    }

    /// The ticket of a stored line, without the cost of parsing the line. Names of tickets need no escapes.
    #[must_use]
    pub fn ticket_in(line: &str) -> Option<&str> {
        line.rsplit_once(r#","ticket":"#)?.1.strip_prefix('"')?.split('"').next()
    }

    /// The entry's parsed kind and fields.
    ///
    /// # Errors
    /// If this version cannot read it.
    pub fn content(&self) -> Result<Content, Unread> {
        Content::read(&self.kind, &self.detail)
    }
}

/// `GET /v1/history`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct History {
    /// The entries, oldest first.
    pub entries: Vec<Entry>,
}

/// When something happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    now: Now,
    wall: jiff::Timestamp,
}

impl Moment {
    /// The time of day, RFC 3339.
    pub(crate) fn wall(&self) -> String {
        format!("{:.3}", self.wall)
    }

    /// `now`, and the time of day.
    #[must_use]
    pub fn new(now: Now) -> Self {
        Self::at(now, unix_ms())
    }

    /// `now`, and a time of day in milliseconds since 1970.
    #[must_use]
    pub fn at(now: Now, unix_ms: u64) -> Self {
        let ms = i64::try_from(unix_ms).unwrap_or(i64::MAX);
        Self { now, wall: jiff::Timestamp::from_millisecond(ms).unwrap_or(jiff::Timestamp::MAX) }
    }
}

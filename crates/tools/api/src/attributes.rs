//! Attributes: quorum reads, and writes with conditions.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::command::RefusalCode;
#[cfg(feature = "client")]
use crate::command::{Command, CommandRequest};
use crate::status::AttributeStatus;

/// The query of `GET /v1/attributes/TICKET`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct AttributesQuery {
    /// The site whose attributes to read; all sites by default.
    pub site: Option<String>,
}

/// `GET /v1/attributes/TICKET`: a ticket's attributes as a quorum has them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TicketAttributes {
    /// The ticket.
    pub ticket: String,
    /// The attributes at each site, which are read separately.
    pub sites: Vec<SiteAttributes>,
}

impl TicketAttributes {
    /// The attributes at `site`, if that site was read.
    #[must_use]
    pub fn at(&self, site: &str) -> Option<&SiteAttributes> {
        self.sites.iter().find(|read| read.site == site)
    }
}

/// A ticket's attributes at one site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SiteAttributes {
    /// The site.
    pub site: String,
    /// Grows by one with every write of any of these attributes; 0 before the first.
    pub version: u64,
    /// The greatest token that has written any of them.
    pub token: Option<u64>,
    /// The attributes that are set.
    pub attributes: Vec<AttributeStatus>,
}

impl SiteAttributes {
    /// The value of attribute `name`, if it is set.
    #[must_use]
    pub fn value(&self, name: &str) -> Option<&str> {
        self.attributes
            .iter()
            .find(|attribute| attribute.name == name)
            .map(|attribute| attribute.value.as_str())
    }
}

/// The argument of [`Client::write_attribute`](crate::Client::write_attribute).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttributeWrite {
    /// The ticket.
    pub ticket: String,
    /// The site that the attribute is set at.
    pub site: String,
    /// The attribute's name.
    pub name: String,
    /// The new value; `None` deletes the attribute.
    pub value: Option<String>,
    /// Write only if this is the ticket's newest token.
    pub token: Option<u64>,
    /// Write only if the ticket's attributes at the site have this version.
    pub if_version: Option<u64>,
    /// The reason, for the history.
    pub reason: Option<String>,
    /// How long to wait for a quorum.
    pub timeout: Duration,
}

impl AttributeWrite {
    /// An unconditional write that waits for 10 seconds.
    #[must_use]
    pub fn set(ticket: &str, site: &str, name: &str, value: &str) -> Self {
        Self {
            ticket: ticket.to_owned(),
            site: site.to_owned(),
            name: name.to_owned(),
            value: Some(value.to_owned()),
            token: None,
            if_version: None,
            reason: None,
            timeout: Duration::from_secs(10),
        }
    }

    #[cfg(feature = "client")]
    pub(crate) fn request(&self) -> CommandRequest {
        let Self { ticket, site, name, value, token, if_version, reason, timeout } = self.clone();
        let command = if value.is_some() { Command::SetAttribute } else { Command::DeleteAttribute };
        CommandRequest {
            ticket: Some(ticket),
            site: Some(site),
            attribute: Some(name),
            value,
            token,
            if_version,
            reason,
            timeout_ms: Some(u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX)),
            ..CommandRequest::new(command)
        }
    }
}

/// The outcome of an [`AttributeWrite`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "the write may have been refused"]
pub enum WriteOutcome {
    /// A quorum has stored the write.
    Written {
        /// The version that the write has made; only for a conditional write.
        version: Option<u64>,
    },
    /// The write was refused. A conditional write then has not taken effect, and never will.
    Refused {
        /// Why, for programs.
        code: RefusalCode,
        /// The reason, for people.
        text: String,
        /// Advice for the user; may be empty.
        hint: String,
    },
    /// The write may have taken effect, or may still do so.
    Unknown {
        /// Why that is unknown, in a sentence.
        text: String,
    },
}

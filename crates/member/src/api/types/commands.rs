//! What `POST /v1/commands` takes, and what it answers.

use serde::{Deserialize, Serialize};

use super::formation::Outcome;

/// The body of `POST /v1/commands`. Unset fields are not sent, because an older member refuses the fields that it does not know.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CommandRequest {
    /// `grant`, `revoke`, `move`, `pause`, `resume`, `standby`, `online`, `attest-dead`, `readmit`, `set-attribute`, `delete-attribute`.
    pub command: String,
    /// For `grant`, `revoke`, `move`, `pause`, `resume`; for `attest-dead` if only this ticket is meant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ticket: Option<String>,
    /// In place of `ticket`: names, in which `*` and `?` stand for any characters. The command is given for each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tickets: Vec<String>,
    /// For `grant`, `move`, `standby`, `online`, `attest-dead`; for `revoke` of a manual ticket that several sites hold; for attributes if not the site that is asked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// For `readmit`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// For `standby`: keep the tickets that the site holds.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep: bool,
    /// For `grant` of a manual ticket: whoever else holds it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// The name of an attribute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attribute: Option<String>,
    /// What it is to be.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// Why; must be given for `attest-dead`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Chosen by the caller: a command with the number of an earlier one is that command. 0 or null: a new one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<u64>,
    /// How long to wait for the end; null: as long as the connection lasts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
}

impl CommandRequest {
    /// Whether it is nothing without a ticket.
    #[must_use]
    pub fn is_about_tickets(&self) -> bool {
        matches!(self.command.as_str(), "grant" | "revoke" | "move" | "pause" | "resume")
    }
}

/// One line of the answer to `POST /v1/commands`, `POST /v1/members/change` or `POST /v1/config`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Progress {
    /// The member has taken the command.
    Accepted {
        /// The number of the request: a repeated number is the same command.
        request: u64,
    },
    /// The wish is chosen: it takes effect even if nobody waits.
    Recorded,
    /// What it waits for; said again when that changes.
    Waiting {
        /// In a sentence.
        text: String,
    },
    /// Of several tickets this one was refused; the others go on.
    TicketRefused {
        /// Which.
        ticket: String,
        /// One word for why.
        code: String,
        /// In a sentence.
        text: String,
        /// What to do instead; may be empty.
        hint: String,
    },
    /// Advice, or a finished step. Only for changes of the members or the configuration.
    Note {
        /// In a sentence.
        text: String,
    },
    /// What the survivors of a recovery know of one ticket.
    Ticket {
        /// Its name.
        ticket: String,
        /// The last site known to have held it.
        last_holder: Option<String>,
        /// The token of that site; 0 if there is none.
        token: u64,
        /// Whether it is paused.
        paused: bool,
        /// The same in a line.
        text: String,
    },
    /// What was asked for holds. The last line.
    Done {
        /// In a sentence.
        text: String,
        /// Who holds the ticket now, if it is about one.
        holder: Option<String>,
        /// With which token.
        token: Option<u64>,
        /// Only for changes of the members or the configuration.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        formation: Option<Box<Outcome>>,
    },
    /// It was not carried out. The last line.
    Refused {
        /// One word for why.
        code: String,
        /// In a sentence.
        text: String,
        /// What to do instead; may be empty.
        hint: String,
    },
    /// Nobody waits any more; what was recorded may still take effect. The last line.
    Timeout {
        /// In a sentence.
        text: String,
    },
}

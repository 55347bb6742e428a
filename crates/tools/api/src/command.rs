//! Commands: the request of `POST /v1/commands`, and its answer.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::formation::Outcome;
use crate::open_enum::open_enum;
use crate::status::FreeReason;

/// The body of `POST /v1/commands`. Unset fields are not sent, because an older member refuses the fields
/// that it does not know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct CommandRequest {
    /// The command.
    pub command: Command,
    /// For `grant`, `revoke`, `move`, `pause`, `resume`; for `attest-dead` if only this ticket is meant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ticket: Option<String>,
    /// In place of `ticket`: names, in which `*` and `?` stand for any characters. The command is given for
    /// each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tickets: Vec<String>,
    /// For `grant`, `move`, `standby`, `online`, `attest-dead`; for `revoke` of a manual ticket that several
    /// sites hold; for attributes if not the site that is asked. The revoke of a leased ticket ignores it with
    /// `ticket`, and is refused with `tickets`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// For `readmit`: the member's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// For `standby`: keep the tickets that the site holds.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep: bool,
    /// For `grant` of a manual ticket: do not ask the other sites whether they hold the ticket. For `move`:
    /// go ahead even if a ticket would not start again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// For `revoke`: the holder fences without its `stop` hook. An older member refuses the request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_stop: bool,
    /// With `pause`: the holder neither restarts the service nor acts on failed checks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unmanaged: bool,
    /// For `grant`, `move` and `standby`: report what would happen, and change nothing. An older member refuses the
    /// request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// The name of an attribute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attribute: Option<String>,
    /// The value of that attribute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// For attributes, `revoke` and `attest-dead`: only if this is the ticket's newest token. An older member
    /// refuses the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<u64>,
    /// For attributes: write only if the ticket's attributes at the site have this version. An older member
    /// refuses the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_version: Option<u64>,
    /// The reason, for the history: up to 1000 bytes. Required for `attest-dead`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// An id that the caller chooses, so that a repeated request counts as the same command. 0 or null starts
    /// a new command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<u64>,
    /// How long to wait for the end; null: as long as the connection lasts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
}

impl CommandRequest {
    /// A request with no other field set.
    #[must_use]
    pub const fn new(command: Command) -> Self {
        Self {
            command,
            ticket: None,
            tickets: Vec::new(),
            site: None,
            member: None,
            keep: false,
            force: false,
            no_stop: false,
            unmanaged: false,
            dry_run: false,
            attribute: None,
            value: None,
            token: None,
            if_version: None,
            reason: None,
            request: None,
            timeout_ms: None,
        }
    }

    /// Whether this is a write of an attribute with a condition.
    #[must_use]
    pub const fn is_conditional(&self) -> bool {
        (self.token.is_some() && !matches!(self.command, Command::AttestDead | Command::Revoke))
            || self.if_version.is_some()
    }
}

open_enum! {
    /// The commands of an operator.
    Command {
        /// Grant a ticket to a site, with automatic failover.
        Grant = "grant",
        /// Revoke a ticket and stop its resources.
        Revoke = "revoke",
        /// Move a ticket to another site.
        Move = "move",
        /// Disable the acquisition of a ticket.
        Pause = "pause",
        /// Enable the acquisition of a ticket.
        Resume = "resume",
        /// Put a site on standby, so that it takes no tickets.
        Standby = "standby",
        /// End a site's standby.
        Online = "online",
        /// Declare a site dead, so that takeovers need not wait.
        AttestDead = "attest-dead",
        /// Readmit a member that has lost its disk.
        Readmit = "readmit",
        /// Set an attribute of a ticket at a site.
        SetAttribute = "set-attribute",
        /// Delete an attribute of a ticket at a site.
        DeleteAttribute = "delete-attribute",
        /// Revoke a ticket that is no longer configured, and free its registers.
        Forget = "forget",
        /// Part of `ticket hand-back`: end the lease, and reserve the ticket for the site that is asked.
        HandBack = "hand-back",
        /// Part of `ticket adopt`: the site has stopped the service, so another site may run it.
        SuspendHandBack = "suspend-hand-back",
        /// Part of `ticket adopt`: the site gates the service again.
        EndHandBack = "end-hand-back",
    }
}

/// One line of the answer to `POST /v1/commands`, `POST /v1/members/change` or `POST /v1/config`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Progress {
    /// The member has taken the command.
    Accepted {
        /// The number of the request: a repeated number is the same command.
        request: u64,
    },
    /// A quorum has stored the command, so it takes effect even if the client stops waiting.
    Recorded,
    /// The command is waiting. The line is sent again when the reason changes.
    Waiting {
        /// The reason for the wait, for people.
        text: String,
    },
    /// One of several tickets was refused; the command continues for the others.
    TicketRefused {
        /// The ticket.
        ticket: String,
        /// The reason, for programs.
        code: RefusalCode,
        /// The reason, for people.
        text: String,
        /// Advice for the user; may be empty.
        hint: String,
    },
    /// Advice, or a step. Only for dry runs, and for changes of the members or the configuration.
    Note {
        /// The note, for people.
        text: String,
    },
    /// The state of one ticket, as the survivors of a recovery know it.
    Ticket {
        /// The ticket's name.
        ticket: String,
        /// The last site known to have held the ticket.
        last_holder: Option<String>,
        /// The token of that site; 0 if there is none.
        token: u64,
        /// Whether the ticket is paused.
        paused: bool,
        /// The other fields in one line.
        text: String,
    },
    /// The command has taken effect. The last line.
    Done {
        /// The result, for people.
        text: String,
        /// The ticket's holder, if the command is about one ticket.
        holder: Option<String>,
        /// The holder's token.
        token: Option<u64>,
        /// Only for changes of the members or the configuration.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        formation: Option<Box<Outcome>>,
        /// Only for conditional writes of attributes: the version that the write has made.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        version: Option<u64>,
        /// Only for the revoke of one ticket: why it is certain that its resources have stopped.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        proof: Option<FreeReason>,
    },
    /// The command was not carried out. The last line.
    Refused {
        /// The reason, for programs.
        code: RefusalCode,
        /// The reason, for people.
        text: String,
        /// Advice for the user; may be empty.
        hint: String,
    },
    /// The wait has timed out; a recorded request may still take effect. The last line.
    Timeout {
        /// A description of what the command was waiting for.
        text: String,
    },
    /// An event that this release does not know.
    #[serde(other)]
    #[cfg_attr(test, schemars(skip))]
    Unknown,
}

impl Progress {
    /// A [`Done`](Self::Done) with no other field set.
    #[must_use]
    pub const fn done(text: String) -> Self {
        Self::Done { text, holder: None, token: None, formation: None, version: None, proof: None }
    }

    /// Turns [`Refused`](Self::Refused) into the refusal of one `ticket` of several. Other lines stay as they
    /// are.
    #[must_use]
    pub fn of_ticket(self, ticket: &impl ToString) -> Self {
        match self {
            Self::Refused { code, text, hint } => {
                Self::TicketRefused { ticket: ticket.to_string(), code, text, hint }
            }
            other => other,
        }
    }
}

/// The answer to `POST /v1/commands/check`: a site's own part of a dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SiteVerdict {
    /// A [`Progress::TicketRefused`] for each ticket that the site would decline.
    pub refusals: Vec<Progress>,
    /// The number of tickets whose `before-acquire` check was not run, or did not end in time.
    pub unchecked: usize,
    /// The longest fence plan of the tickets that the site holds; null if it holds none of them.
    pub fence_within_ms: Option<u64>,
    /// The conditions under which giving those tickets up would reset the site's host, as clauses.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub resets: BTreeSet<String>,
    /// Whether the site would overlook a copy of one of those services that is started by hand.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sees_only_own_starts: bool,
    /// Why the site refuses even a forced move. Only 0.5.0 sets this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sure_to_fail: Option<String>,
}

/// The query of `GET /v1/starts`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct StartsQuery {
    /// The site that was given the tickets.
    pub site: String,
    /// Comma-separated names, with `*` and `?` as wildcards; all tickets by default.
    pub ticket: Option<String>,
}

/// `GET /v1/starts`: the selected tickets whose services have not started at the site. All counts are 0 once
/// all have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Starts {
    /// How many are still starting.
    pub starting: usize,
    /// How many have failed to start or have died, and are still held by the site.
    pub failed: usize,
    /// How many the site does not hold, or is giving up.
    pub given_up: usize,
    /// The ticket in the worst state.
    pub ticket: Option<String>,
    /// The state of the reported ticket, in a sentence; empty if there is none.
    pub text: String,
    /// Whether `given_up` is certain. A site before 0.5.0 may count a ticket that it is just acquiring.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_given_up_for_sure: bool,
    /// The first 100 followers that are counted too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub followers: Vec<String>,
}

open_enum! {
    /// Why a request was refused.
    RefusalCode {
        /// The member that was asked does not vote.
        NotVoting = "not-voting",
        /// Other commands or a change of members are in the way; try again.
        Busy = "busy",
        /// The formation has no such ticket.
        NoSuchTicket = "no-such-ticket",
        /// The named member is an arbitrator.
        NotASite = "not-a-site",
        /// Another site holds the ticket.
        HeldElsewhere = "held-elsewhere",
        /// No site holds the ticket.
        NotHeld = "not-held",
        /// The ticket is paused.
        Paused = "paused",
        /// The ticket is handed back.
        HandedBack = "handed-back",
        /// The ticket is revoked.
        Revoked = "revoked",
        /// The site is on standby.
        OnStandby = "on-standby",
        /// The site declines the ticket, or cannot confirm that it has stopped.
        Unwilling = "unwilling",
        /// A member that must take part does not answer.
        Unreachable = "unreachable",
        /// A member that was declared dead still answers.
        Heard = "heard",
        /// The site holds nothing that could be attested.
        NothingHeld = "nothing-held",
        /// Another request has changed the same thing meanwhile.
        Overruled = "overruled",
        /// Another site has acquired the ticket.
        WentElsewhere = "went-elsewhere",
        /// The member to readmit is not in quarantine.
        NotQuarantined = "not-quarantined",
        /// The formation has, or would have, too few members.
        TooFewMembers = "too-few-members",
        /// The ticket's `never` excludes the site.
        Excluded = "excluded",
        /// The ticket is held only with another, which another site holds.
        Follows = "follows",
        /// A prerequisite of the ticket is not met at the site.
        Unmet = "unmet",
        /// The attribute is not set, or does not fit.
        NoSuchAttribute = "no-such-attribute",
        /// The command does not apply to a manual ticket.
        Manual = "manual",
        /// The command applies only to a manual ticket.
        NotManual = "not-manual",
        /// The member has no room for another register.
        RegisterLimit = "register-limit",
        /// Some of several tickets were refused, each in a line of its own.
        SomeRefused = "some-refused",
        /// The member that was asked was removed from the formation.
        Retired = "retired",
        /// A member runs a release that lacks what the request needs.
        UpgradeNeeded = "upgrade-needed",
        /// The formation has no such member.
        NoSuchMember = "no-such-member",
        /// Another member has the name.
        NameTaken = "name-taken",
        /// Another member has or had the id.
        IdTaken = "id-taken",
        /// Another member has the address.
        AddressTaken = "address-taken",
        /// The member to replace already has the address.
        SameAddress = "same-address",
        /// The formation has no room for another member.
        TooManyMembers = "too-many-members",
        /// No site would be left, or none for some ticket.
        LastSite = "last-site",
        /// Too few voters answer for the change.
        NoQuorum = "no-quorum",
        /// The survivors are a majority, so no recovery is needed.
        HasQuorum = "has-quorum",
        /// The change would stop tickets that are held.
        HoldsTickets = "holds-tickets",
        /// The member that was asked would be removed before the last step.
        RemovesItself = "removes-itself",
        /// A member cannot run with the text.
        CheckFailed = "check-failed",
        /// The ticket has a newer token than the write's.
        StaleToken = "stale-token",
        /// The ticket has never had the write's token.
        UnknownToken = "unknown-token",
        /// The attributes have another version than the write names.
        VersionMismatch = "version-mismatch",
    }
}

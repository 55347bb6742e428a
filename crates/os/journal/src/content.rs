//! Every kind of entry, with its fields for programs.
//!
//! The table below defines the entries that are written, those that `sitegate verify` reads, and their names
//! on disk. Renaming a kind or reshaping its detail changes `tests/kinds.jsonl`, and affects every reader of
//! journals. A new kind does not compile until `verify` defines its meaning for a proof.

use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;
use sitegate_types::recovery::DrillRecord;

mod detail;
mod formation;
mod groups;
mod vote;

pub use detail::{
    Acquiring, Armed, Ballot, Changes, Command, Count, Drilled, EpochDetail, Failed, Fence, FenceLevel, Gap,
    GivingUp, Holders, Intent, Leap, Life, Mode, Nothing, Offset, Parked, ParseError, Problem, Process,
    Receipt, RecoveryPeers, Serving, Silence, Stop, TokenDetail, Until, Wanted,
};
pub use formation::{Configured, ListedMember, MemberList, MemberState};
pub use groups::{Groups, Plans};
pub use vote::{Proposal, Register, Renewal, Value as ChosenValue, Vote};

/// Why an entry cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unread {
    /// The kind is of another version.
    #[error("unknown kind")]
    Kind,
    /// The kind is known, but its detail has another shape.
    #[error("invalid detail: {0}")]
    Shape(String),
}

macro_rules! contents {
    ($($(#[$doc:meta])* $kind:literal $name:ident($detail:ty),)*) => {
        /// The content of an entry, for programs.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Content {
            $($(#[$doc])* $name($detail),)*
        }

        impl Content {
            /// The names of all kinds on disk.
            pub const KINDS: &'static [&'static str] = &[$($kind),*];

            /// The name of the entry's kind, for filters.
            #[must_use]
            pub const fn kind(&self) -> &'static str {
                match self {
                    $(Self::$name(_) => $kind,)*
                }
            }

            /// The entry's fields beside its kind.
            ///
            /// # Panics
            /// Never: nothing in here is beyond JSON.
            #[must_use]
            pub fn detail(&self) -> Value {
                serde_json::to_value(self).expect("details have nothing that JSON cannot hold")
            }

            /// Parses a kind and a detail that this version or another has written. Unknown fields are
            /// ignored, and those that older versions did not write may be missing.
            ///
            /// # Errors
            /// If the kind is unknown, or the detail does not fit it.
            pub fn read(kind: &str, detail: &Value) -> Result<Self, Unread> {
                match kind {
                    $($kind => <$detail>::deserialize(detail)
                        .map(Self::$name)
                        .map_err(|error| Unread::Shape(error.to_string())),)*
                    _ => Err(Unread::Kind),
                }
            }
        }

        /// Serializes only the detail.
        impl Serialize for Content {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                match self {
                    $(Self::$name(detail) => detail.serialize(serializer),)*
                }
            }
        }
    };
}

contents! {
    // Entries about a process.
    /// The first entry of a process, with the context that `verify` needs for the rest.
    "started" Started(Process),
    /// The last entry of a process that has exited by itself.
    "stopped" Stopped(Stop),
    /// Another configuration is in force.
    "reloaded" Reloaded(Changes),
    /// This machine was paused, or put back in time.
    "clock-leap" ClockLeap(Leap),
    /// Entries are missing before this one: the disk did not keep up. The chain alone does not show it.
    "entries-lost" EntriesLost(Count),

    // Entries about votes and commands.
    /// A register of this member's acceptor, as it was committed.
    "vote" Vote(Vote),
    /// A command was given to this member.
    "command" Command(Command),
    /// A command about a ticket was refused.
    "command-refused" CommandRefused(Command),

    // Entries about a ticket and its leases.
    /// The check before acquiring failed.
    "check-failed" CheckFailed(Nothing),
    /// This site tries to acquire the ticket.
    "candidate" Candidate(Acquiring),
    /// A quorum has agreed that this site holds the ticket.
    "acquired" Acquired(TokenDetail),
    /// This site holds the ticket, and its fence daemon is armed.
    "held" Held(Armed),
    /// This site holds the ticket again after a restart of the daemon.
    "resumed" Resumed(TokenDetail),
    /// The ticket's desired state has changed.
    "intent" Intent(Intent),
    /// Too many takeovers: the next start is delayed, or an earlier release has paused it.
    "flapping" Flapping(Nothing),
    /// This member makes a candidate wait for another site's lease to expire.
    "parked" Parked(Parked),
    /// Several sites hold a manual ticket at once.
    "granted-twice" GrantedTwice(Holders),
    /// The lease ran out.
    "lost" Lost(TokenDetail),
    /// This site gives the ticket up.
    "relinquishing" Relinquishing(GivingUp),
    /// The ticket's resources no longer run here: the member has a receipt.
    "fenced" Fenced(TokenDetail),
    /// All levels of the fence plan failed.
    "fence-failing" FenceFailing(TokenDetail),
    /// The release is chosen.
    "released" Released(TokenDetail),
    /// The start hook failed.
    "start-failed" StartFailed(TokenDetail),
    /// The health check failed too often.
    "unhealthy" Unhealthy(TokenDetail),
    /// The last output of the health check that has failed too often.
    "check-failed-too-often" CheckFailedTooOften(Failed),
    /// No other site takes the ticket, so this site restarts its resources.
    "restarts-here" RestartsHere(TokenDetail),
    /// This site stops renewing, to rehearse a failover.
    "drill-began" DrillBegan(TokenDetail),
    /// A drill is cancelled: this site keeps the ticket, or takes it back.
    "drill-cancelled" DrillCancelled(TokenDetail),
    /// The result of `sitegate drill`.
    "drilled" Drilled(Drilled),
    /// A step of a drill at any site.
    "drill" Drill(Box<DrillRecord>),

    // Entries about this site's fence daemon.
    /// The fence daemon answers.
    "fence-up" FenceUp(Nothing),
    /// The fence daemon has reloaded fenced.toml.
    "fence-reloaded" FenceReloaded(Nothing),
    /// The fence plans have changed. Each process repeats them.
    "plans" Plans(Plans),
    /// The fence daemon has reset the host to fence a ticket. Each start of the member may repeat this entry.
    "host-reset" HostReset(TokenDetail),
    /// The replicas of a ticket's group have caught up, or their time is over. The ticket's stop begins only now.
    "caught-up" CaughtUp(TokenDetail),
    /// The ticket's `stop-delay` is over.
    "drained" Drained(TokenDetail),
    /// The ticket's resources have started.
    "running" Running(Serving),
    /// The fence daemon no longer answers.
    "fence-down" FenceDown(Nothing),
    /// The fence daemon has begun to fence.
    "fencing" Fencing(Fence),
    /// A level of a fence plan failed.
    "fence-level-failed" FenceLevelFailed(FenceLevel),
    /// The fence daemon's receipt.
    "receipt" Receipt(Receipt),

    // Entries about members.
    /// All members have connected, and the formation is bootstrapped.
    "born" Bootstrapped(Nothing),
    /// This member recovers its state from peers before it votes.
    "recovering" Recovering(Nothing),
    /// This member has recovered its state from enough peers.
    "recovered" Recovered(Nothing),
    /// Too few peers answered in time, so this member trusts its disk.
    "trusts-disk" TrustsDisk(RecoveryPeers),
    /// This member votes.
    "voting" Voting(Nothing),
    /// The other members know this member by another identity.
    "quarantined" Quarantined(Nothing),
    /// The identities of the formation have changed.
    "epoch" Epoch(EpochDetail),
    /// The peers know of later actions of this member than its store does.
    "rolled-back" RolledBack(Nothing),
    /// A member has an unknown identity.
    "stranger" UnknownIdentity(Nothing),
    /// A member has started.
    "peer-started" PeerStarted(Life),
    /// A member's state is older than its earlier messages.
    "peer-rolled-back" PeerRolledBack(Nothing),
    /// A member's clock drifts too much.
    "clock-off" ClockOff(Offset),
    /// A site goes on standby, or comes back.
    "standby" Standby(Mode),
    /// This site suspends its renewals.
    "barred" RenewalsSuspended(Silence),
    /// This site resumes its renewals.
    "unbarred" Unbarred(Nothing),
    /// A quorum answers again, after more than one unanswered heartbeat.
    "renewal-gap" RenewalGap(Gap),

    // Entries about the formation.
    /// The members of a new epoch. A process that starts with a membership repeats it.
    "membership" Membership(MemberList),
    /// This member was removed from the formation.
    "retired" Retired(Nothing),
    /// A version of the configuration is committed. Each process repeats the newest.
    "configured" Configured(Configured),

    // Entries about problems.
    /// The state of a group has changed, or an hour has passed.
    "groups" Groups(Groups),
    /// A problem began.
    "problem-began" ProblemBegan(Problem),
    /// A problem ended.
    "problem-ended" ProblemEnded(Problem),
}

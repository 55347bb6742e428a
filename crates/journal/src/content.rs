//! Every kind of entry, with what it says for programs.
//!
//! The table below is all there is: what is written, what `sitegate verify` reads, and the words on the disk. A kind that is
//! renamed, or a detail of another shape, changes `tests/kinds.jsonl` and affects everybody who reads journals;
//! a kind that is new does not compile before `verify` says what it means for a proof.

use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;

mod detail;
mod formation;
mod vote;

pub use detail::{
    Acquiring, Armed, Ballot, Changes, Command, Count, Drilled, EpochDetail, Failed, Fence, FenceLevel, Gap,
    GivingUp, Holders, Intent, Leap, Life, Mode, Nothing, Offset, Parked, ParseError, Problem, Process,
    Receipt, Silence, TokenDetail, Until, Wanted, Witnesses,
};
pub use formation::{Configured, ListedMember, MemberList, MemberState};
pub use vote::{Proposal, Register, Renewal, Value as ChosenValue, Vote};

/// Why an entry cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unread {
    /// A kind of another version.
    #[error("unknown kind")]
    Kind,
    /// A known kind with a detail that is not its own.
    #[error("invalid detail: {0}")]
    Shape(String),
}

macro_rules! contents {
    ($($(#[$doc:meta])* $kind:literal $name:ident($detail:ty),)*) => {
        /// What an entry says, for programs.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Content {
            $($(#[$doc])* $name($detail),)*
        }

        impl Content {
            /// All kinds, as they stand on the disk.
            pub const KINDS: &'static [&'static str] = &[$($kind),*];

            /// The word for what it is, for filters.
            #[must_use]
            pub const fn kind(&self) -> &'static str {
                match self {
                    $(Self::$name(_) => $kind,)*
                }
            }

            /// What it says beside that.
            ///
            /// # Panics
            /// Never: nothing in here is beyond JSON.
            #[must_use]
            pub fn detail(&self) -> Value {
                serde_json::to_value(self).expect("details have nothing that JSON cannot hold")
            }

            /// Reads what [`Content::kind`] and [`Content::detail`] gave, in this version or another: fields that are not
            /// known are left alone, and those that older versions did not write may be missing.
            ///
            /// # Errors
            /// Why it cannot be read.
            pub fn read(kind: &str, detail: &Value) -> Result<Self, Unread> {
                match kind {
                    $($kind => <$detail>::deserialize(detail)
                        .map(Self::$name)
                        .map_err(|error| Unread::Shape(error.to_string())),)*
                    _ => Err(Unread::Kind),
                }
            }
        }

        /// Its detail alone.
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
    // A process.
    /// The first entry of a process, with what a verifier needs to know about all that follow.
    "started" Started(Process),
    /// The last entry of a process that could still say so.
    "stopped" Stopped(Nothing),
    /// Another configuration is in force.
    "reloaded" Reloaded(Changes),
    /// This machine was paused, or put back in time.
    "clock-leap" ClockLeap(Leap),
    /// Entries are missing before this one: the disk did not keep up. The chain alone does not show it.
    "entries-lost" EntriesLost(Count),

    // What a member committed, and what it was told.
    /// A register of this member's acceptor, as it was committed.
    "vote" Vote(Vote),
    /// Somebody gave a command to this member.
    "command" Command(Command),

    // A ticket and its tenures.
    /// The check before acquiring failed.
    "check-failed" CheckFailed(Nothing),
    /// Tries to acquire.
    "candidate" Candidate(Acquiring),
    /// A majority agreed.
    "acquired" Acquired(TokenDetail),
    /// Holds it; the fence daemon is armed.
    "held" Held(Armed),
    /// Holds it again after a restart of the daemon.
    "resumed" Resumed(TokenDetail),
    /// What is wanted for it has changed.
    "intent" Intent(Intent),
    /// Too many takeovers: the next start is delayed, or an earlier release has paused it.
    "flapping" Flapping(Nothing),
    /// Guards another's lease, and lets a candidate wait.
    "parked" Parked(Parked),
    /// Several sites hold a manual ticket at once.
    "granted-twice" GrantedTwice(Holders),
    /// The lease ran out.
    "lost" Lost(TokenDetail),
    /// Gives it up.
    "relinquishing" Relinquishing(GivingUp),
    /// Nothing of it runs here any more: the member knows of a receipt.
    "fenced" Fenced(TokenDetail),
    /// All levels of the fence plan failed.
    "fence-failing" FenceFailing(TokenDetail),
    /// The release is chosen.
    "released" Released(TokenDetail),
    /// The start hook failed.
    "start-failed" StartFailed(TokenDetail),
    /// The health check failed too often.
    "unhealthy" Unhealthy(TokenDetail),
    /// What the health check said last, before that.
    "check-failed-too-often" CheckFailedTooOften(Failed),
    /// No other site takes it: restarts it here.
    "restarts-here" RestartsHere(TokenDetail),
    /// Stops renewing, to rehearse a failover.
    "drill-began" DrillBegan(TokenDetail),
    /// Keeps the ticket, or takes it back.
    "drill-cancelled" DrillCancelled(TokenDetail),
    /// What `sitegate drill` has measured.
    "drilled" Drilled(Drilled),

    // The fence daemon of this site.
    /// It answers.
    "fence-up" FenceUp(Nothing),
    /// It works with another fenced.toml.
    "fence-reloaded" FenceReloaded(Nothing),
    /// It has reset the host to fence a ticket. Each start of the member may repeat this.
    "host-reset" HostReset(TokenDetail),
    /// It does not answer any more.
    "fence-down" FenceDown(Nothing),
    /// It has begun to fence.
    "fencing" Fencing(Fence),
    /// A level of a fence plan failed.
    "fence-level-failed" FenceLevelFailed(FenceLevel),
    /// Its receipt.
    "receipt" Receipt(Receipt),

    // Members.
    /// All members have met.
    "born" Born(Nothing),
    /// Looks for witnesses before it votes.
    "recovering" Recovering(Nothing),
    /// Has found enough witnesses.
    "recovered" Recovered(Nothing),
    /// Found too few witnesses in time, and trusts its disk.
    "trusts-disk" TrustsDisk(Witnesses),
    /// Votes.
    "voting" Voting(Nothing),
    /// The others know another identity for this member.
    "quarantined" Quarantined(Nothing),
    /// The identities of the formation have changed.
    "epoch" Epoch(EpochDetail),
    /// The others remember more of this member than it does itself.
    "rolled-back" RolledBack(Nothing),
    /// A member speaks with another identity.
    "stranger" Stranger(Nothing),
    /// A member has started.
    "peer-started" PeerStarted(Life),
    /// A member has forgotten what it had told.
    "peer-rolled-back" PeerRolledBack(Nothing),
    /// A member's clock runs off.
    "clock-off" ClockOff(Offset),
    /// A site goes on standby, or comes back.
    "standby" Standby(Mode),
    /// Stops its heartbeats.
    "barred" Barred(Silence),
    /// Sends heartbeats again.
    "unbarred" Unbarred(Nothing),
    /// A majority answers again, after more than one heartbeat that it has not.
    "renewal-gap" RenewalGap(Gap),

    // The formation.
    /// The members of a new epoch. A process that starts with a membership repeats it.
    "membership" Membership(MemberList),
    /// This member was removed from the formation.
    "retired" Retired(Nothing),
    /// A version of the configuration is committed. Each process repeats the newest.
    "configured" Configured(Configured),

    // Problems.
    /// A problem began.
    "problem-began" ProblemBegan(Problem),
    /// A problem ended.
    "problem-ended" ProblemEnded(Problem),
}

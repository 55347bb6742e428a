//! A member's inputs and outputs. The *shell* is the code around the protocol that does the I/O.

use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::attributes::Date;
use crate::command::{Caller, Command, CommandId, Reply};
use crate::frame::{Frame, ValidFrame};
use crate::ids::{MemberId, TicketName, Token};
use crate::membership::Membership;
use crate::note::Note;
use crate::order::{FenceEvent, Order};
use crate::review::Reviews;
use crate::settings::Settings;

/// An input to the member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// A frame has arrived from a peer.
    Frame(ValidFrame),
    /// The time returned by `next_timeout` has come. An early tick is harmless.
    Tick,
    /// An administrator has given a command.
    Command(CommandId, Command, Caller),
    /// The command's client has stopped waiting. Anything that the command has written stays.
    Abandon(CommandId),
    /// The `before-acquire` check has ended.
    Checked(TicketName, CheckId, CheckResult),
    /// The health check of a held ticket failed too often.
    Unhealthy(TicketName, Token),
    /// The service of a held ticket has crashed, and is restarted here first: a failover would lose data, or the
    /// ticket is a follower.
    Crashed(TicketName, Token),
    /// An event from the fence daemon.
    Fence(FenceEvent),
    /// The results of this site's self-tests have changed.
    Reviewed(Arc<Reviews>),
    /// The wall-clock time at which the boot clock was zero. Sent again whenever the wall clock is set.
    Dated(Date),
    /// The configuration was reloaded.
    Reload(Arc<Settings>),
    /// Whether this site is about to shut down cleanly. Meanwhile it releases its leased tickets and acquires
    /// none, as on standby. This is neither stored nor sent: the next process starts as a candidate, and only
    /// administrators write the standby register.
    Departing(bool),
    /// Begins or cancels a drill, which simulates the loss of this lease. Drills are not stored.
    Drill(TicketName, Token, bool),
    /// The ticket's `before-acquire` check has passed in a trial. An earlier failure no longer stands, so the next
    /// question runs the check again.
    CheckRecovered(TicketName),
    /// The shell has detected that this machine was resumed from a snapshot. No state in memory can be
    /// trusted.
    Suspect,
    /// A peer presented this membership when it connected. Frames cannot deliver it if the peer is unknown
    /// here, or if this member is retired.
    Membership(Arc<Membership>),
    /// The time returned by `Member::next_pulse` has come, while a commit keeps the timers from running.
    Pulse,
}

impl Event {
    /// Whether the event writes nothing, and so may be handled during a commit.
    #[must_use]
    pub fn is_prompt(&self) -> bool {
        *self == Self::Pulse || matches!(self, Self::Frame(frame) if frame.is_prompt())
    }
}

/// Numbers the checks of one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CheckId(pub u64);

/// The result of a `before-acquire` check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CheckResult {
    /// The site could run the ticket's service.
    Passed,
    /// The site could not run the ticket's service.
    Failed,
}

/// The actions for the shell to carry out. The state that they depend on is already committed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Effects {
    /// The frames to send: one per peer and slice of messages.
    pub frames: Vec<(MemberId, Frame)>,
    /// The orders for the fence daemon, in sequence.
    pub orders: Vec<Order>,
    /// The `before-acquire` checks to run.
    pub checks: Vec<(TicketName, CheckId)>,
    /// The replies to commands.
    pub replies: Vec<(CommandId, Reply)>,
    /// The entries for the journal.
    pub notes: Vec<Note>,
    /// Set if the process must exit.
    pub fatal: Option<Fatal>,
}
/// A reason to exit. The shell commits the accompanying records, logs the reason, and exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Fatal {
    /// The member must restart and recover from its peers.
    StartAgain,
}

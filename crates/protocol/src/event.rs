//! What happens to a member, and what it wants done: the whole traffic across the seam.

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

/// What happened.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// A peer said something.
    Frame(ValidFrame),
    /// A time that `next_timeout` named has come, or any other: early is harmless.
    Tick,
    /// An administrator wants something.
    Command(CommandId, Command, Caller),
    /// Whoever gave the command no longer waits. What it wrote stays.
    Abandon(CommandId),
    /// The check before acquiring has ended.
    Checked(TicketName, CheckId, CheckResult),
    /// The health check of a held ticket failed too often.
    Unhealthy(TicketName, Token),
    /// The fence daemon said something.
    Fence(FenceEvent),
    /// This site's tests of itself have other results.
    Reviewed(Arc<Reviews>),
    /// What time of day it was when the boot clock began, as this machine's clock has it; said again when somebody sets that.
    Dated(Date),
    /// The configuration was read again.
    Reload(Arc<Settings>),
    /// Whether this site is about to go down in order. While it is, it gives up its leased tickets and takes none, as on standby.
    /// Nothing of that is stored or sent: the next process starts as a candidate, and the standby register is left to administrators.
    Departing(bool),
    /// Begins or cancels a rehearsal of the loss of this tenure. Nothing of that is stored.
    Drill(TicketName, Token, bool),
    /// The shell has seen that this machine was put back in time (a resumed snapshot): nothing in memory counts.
    Suspect,
    /// A member has presented these members when it connected. Frames cannot bring them if it is unknown here, or this member is retired.
    Membership(Arc<Membership>),
    /// The time that `Member::next_pulse` has named has come, and a commit keeps the timers from running.
    Pulse,
}

impl Event {
    /// Whether it may be handled while a commit is running: it writes nothing.
    #[must_use]
    pub fn is_prompt(&self) -> bool {
        *self == Self::Pulse || matches!(self, Self::Frame(frame) if frame.is_prompt())
    }
}

/// Numbers the checks of one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CheckId(pub u64);

/// How a check before acquiring ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CheckResult {
    /// The site could run it.
    Passed,
    /// It could not.
    Failed,
}

/// What the shell must do. All of it stands on a finished commit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Effects {
    /// One frame per peer and slice.
    pub frames: Vec<(MemberId, Frame)>,
    /// For the fence daemon, in this order.
    pub orders: Vec<Order>,
    /// Checks to run before acquiring.
    pub checks: Vec<(TicketName, CheckId)>,
    /// For those who gave commands.
    pub replies: Vec<(CommandId, Reply)>,
    /// For the journal.
    pub notes: Vec<Note>,
    /// The process ends here.
    pub fatal: Option<Fatal>,
}
/// Ends the process: the shell commits what came with it, says why, and exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Fatal {
    /// It must start again and look for witnesses.
    StartAgain,
}

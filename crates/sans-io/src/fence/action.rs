//! What the pump wants done, and how what it wanted has ended.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use sitegate_deadman::{Changes, Directive, RunId, Save};
use sitegate_types::{CohortId, Deadline, Name, Notice, Proof, Receipt, Refusal, Token};

/// Something that the pump wants done, in this order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FenceAction<A> {
    /// Kill the control groups at these deadlines, or at once where there is none any more.
    Aim(Changes),
    /// Write records, in this order, however long that takes. Answer: [`FencePump::written`](crate::FencePump::written).
    Write(Vec<Save>),
    /// Publish the leases with these changes, all at once or not at all; those of publications that failed are still to be
    /// published. However long it takes. Answer: [`FencePump::published`](crate::FencePump::published).
    Publish(Changes),
    /// Withdraw all leases, in a way that may work where publishing does not. Answer: [`FencePump::withdrawn`](crate::FencePump::withdrawn).
    WithdrawAll,
    /// Begin this. Answer: [`FencePump::ended`](crate::FencePump::ended), with its run.
    Begin(Directive),
    /// End what was begun: its outcome no longer matters.
    Cancel(RunId),
    /// Answer a request.
    Reply(A, FenceReply),
    /// Tell those who watch.
    Tell(Notice),
    /// Tell those who watch a resource of these cohorts that it has a new deadline.
    TellExtended(Vec<CohortId>),
    /// Tell the site to hand its other tickets over: this resource did not stop, for this reason, and the host is about to be reset.
    /// That holds until the resource has a receipt, or its whole plan has failed.
    ResetDue(Name, String),
}

/// The answer to a request; each gets one, unless its client has gone.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FenceReply {
    /// To [`FencePump::arm`](crate::FencePump::arm): durable and published, with the deadline in force.
    Armed(Deadline),
    /// To [`FencePump::extend`](crate::FencePump::extend).
    Extended(Extended),
    /// To [`FencePump::start`](crate::FencePump::start): it has ended, and why it failed if so.
    Started(Option<String>),
    /// To [`FencePump::stop`](crate::FencePump::stop): it has ended, and why it failed if so.
    Stopped(Option<String>),
    /// To [`FencePump::fence`](crate::FencePump::fence): it is durable that nothing runs.
    Receipt(Receipt),
    /// It was not done.
    Refused(Refusal),
    /// It was not done, or not as asked for.
    Failed(String),
}

/// What became of deadlines: all are in force but for these.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Extended {
    /// Resources by themselves, and why they were refused.
    pub refused: Vec<(Name, Token, Refusal)>,
    /// The cohorts that were to be, in their order.
    pub cohorts: Vec<CohortId>,
    /// Cohorts that there are no more: their resources have to be named.
    pub unknown: Vec<CohortId>,
}

/// How something that was begun has ended.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum End {
    /// Nothing of what was started is left, or why that is not certain.
    Kill(Result<Proof, String>),
    /// A level of a plan.
    Level(Result<Proof, String>),
    /// `start`.
    Start(Result<(), String>),
    /// `stop`.
    Stop(Result<(), String>),
}

/// What an order to fence is answered while no receipt can be given.
pub(super) fn no_receipt(why: &str) -> FenceReply {
    FenceReply::Failed(format!(
        "the resource is being fenced, but no receipt can be issued: the state cannot be written: {why}"
    ))
}

//! The actions that the fence pump requests, and their results.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use sitegate_deadman::ActionError;
use sitegate_deadman::{Changes, Directive, RunId, Save};
use sitegate_types::{CohortId, Deadline, Name, Notice, Proof, Receipt, Refusal, Token};

/// An action for the caller to start, in the order given.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FenceAction<A> {
    /// Kill the control groups at these deadlines, or at once where a deadline was removed.
    Aim(Changes),
    /// Write these records in order, without a timeout. Answer:
    /// [`FencePump::written`](crate::FencePump::written).
    Write(Vec<Save>),
    /// Publish the leases with these changes, atomically and without a timeout. Include the changes of
    /// earlier publications that failed. Answer: [`FencePump::published`](crate::FencePump::published).
    Publish(Changes),
    /// Withdraw all leases, by a method that may work when publishing does not. Answer:
    /// [`FencePump::withdrawn`](crate::FencePump::withdrawn).
    WithdrawAll,
    /// Start a kill, level or hook. Answer: [`FencePump::ended`](crate::FencePump::ended), with its run.
    Begin(Directive),
    /// Cancel a run whose outcome no longer matters.
    Cancel(RunId),
    /// Answer a request.
    Reply(A, FenceReply),
    /// Send a notice to the subscribed clients.
    Tell(Notice),
    /// Notify the subscribers of these cohorts' resources of the new deadline.
    TellExtended(Vec<CohortId>),
    /// Ask the site to hand its other tickets over: this resource failed to stop for this reason, and the
    /// host is about to be reset. The request stands until the resource has a receipt, or its whole plan has
    /// failed.
    ResetDue(Name, String),
}

/// The reply to a request. Each request gets one, unless its client has disconnected.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FenceReply {
    /// Reply to [`FencePump::arm`](crate::FencePump::arm): the lease is durable and published, with this
    /// deadline.
    Armed(Deadline),
    /// Reply to [`FencePump::extend`](crate::FencePump::extend).
    Extended(Extended),
    /// Reply to [`FencePump::start`](crate::FencePump::start): the hook has ended, with its error if it
    /// failed.
    Started(Option<String>),
    /// Reply to [`FencePump::stop`](crate::FencePump::stop): the hook has ended, with its error if it failed.
    Stopped(Option<String>),
    /// Reply to [`FencePump::fence`](crate::FencePump::fence): the resource is stopped, and that is recorded
    /// on disk.
    Receipt(Receipt),
    /// The request was refused, and had no effect.
    Refused(Refusal),
    /// The request failed, possibly after a partial effect.
    Failed(String),
}

/// The result of setting deadlines. Every deadline that is not listed as refused or unknown is in force.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Extended {
    /// The resources that were refused, each with the reason.
    pub refused: Vec<(Name, Token, Refusal)>,
    /// The ids of the newly formed cohorts, in the order of the request.
    pub cohorts: Vec<CohortId>,
    /// Cohorts that no longer exist. The client must list their resources again.
    pub unknown: Vec<CohortId>,
}

/// The result of a run.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum End {
    /// Proof that no started process is left, or the reason why that is uncertain.
    Kill(Result<Proof, ActionError>),
    /// The result of a fence level.
    Level(Result<Proof, ActionError>),
    /// The result of the `start` hook.
    Start(Result<(), ActionError>),
    /// The result of the `stop` hook.
    Stop(Result<(), ActionError>),
}

/// The reply to a fence request while the store is unwritable.
pub(super) fn no_receipt(why: &str) -> FenceReply {
    FenceReply::Failed(format!(
        "the resource is being fenced, but no receipt can be issued: the state cannot be written: {why}"
    ))
}

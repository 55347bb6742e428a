//! The engine's operations on a host. Any call may fail half way, and can be repeated.

use std::collections::BTreeSet;

use sitegate_terminal::failure::Failure;

use super::standing::Standing;
use crate::changes::message::{LiveStep, Reply, Request};
use crate::changes::record::Entry;
use crate::workload::adoptable::{Expected, LastLease};

pub(super) type Names = BTreeSet<String>;
pub(super) type Done<T = ()> = Result<T, Failure>;

/// A host.
pub(super) trait Machine: Quorum + Services + Ledger + Systemd {
    /// Prints a line for the operator.
    fn say(&self, text: &str);
}

/// The formation, through this host's member.
pub(super) trait Quorum {
    /// The name of this site.
    fn site(&self) -> Done<String>;
    /// The tickets as this member knows them.
    async fn standings(&self, tickets: &Names) -> Done<Vec<Standing>>;
    /// Whether this member knows that it was removed from the formation.
    async fn is_removed(&self) -> Done<bool>;
    /// The newest state of the tickets at any member that answers within a few seconds.
    async fn ask_members(&self, tickets: &Names) -> Done<News>;
    /// Asks the quorum, and waits for the effect. A refusal has a code.
    async fn vote(&self, tickets: &Names, vote: Vote<'_>) -> Done;
    /// Fails unless the formation would grant the tickets here, and stores which site has their data.
    async fn reserve(&self, tickets: &Names, request: &Request) -> Done;
    /// Records that this site's data is authoritative. If `is_forgotten`, the agents give the data a new identifier.
    async fn prefer_own_data(&self, tickets: &Names, is_forgotten: bool) -> Done;
    /// Grants the tickets to this site, and waits until their services have started and pass their checks.
    async fn grant(&self, tickets: &Names) -> Done;
}

/// What a host knows of the formation.
#[derive(Default)]
pub(super) struct News {
    /// Whether its member was removed.
    pub(super) is_removed: bool,
    pub(super) standings: Vec<Standing>,
}

/// A change of the tickets' desired state.
#[derive(Clone, Copy, Debug)]
pub(super) enum Vote<'a> {
    Revoke,
    /// Ends the leases, however long their hooks take, and reserves the tickets for this site. The text is the reason.
    HandBack(&'a str),
    /// Like `HandBack`, but with a short time limit, because no hook should be left to run.
    KeepHandBack,
    /// This site has stopped the services that were handed back to it.
    Suspend,
    EndHandBack,
}

/// The mechanism that keeps a service from running without its ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Gate {
    /// The plan is in force.
    InForce,
    /// The plan is withheld, so the site cannot get the ticket, and the service cannot start.
    Closed,
    /// The plan is withheld, and the service runs under its own units.
    Open,
}

/// The workloads and their plans.
pub(super) trait Services {
    /// The tickets whose plans are in force.
    fn in_force(&self) -> Names;
    async fn set_gate(&self, tickets: &Names, gate: Gate) -> Done;
    /// Opens the gates once no lease is left. Unless the quorum has `confirmed` that, it fences the leases here.
    async fn withdraw(&self, tickets: &Names, is_confirmed: bool) -> Done;
    async fn survey(&self, request: &Request) -> Done<Reply>;
    fn locate(&self, request: &Request) -> Done<Reply>;
    /// Makes the changes that affect neither the running services nor the next boot.
    fn configure(&self, request: &Request) -> Done;
    fn try_keys(&self, request: &Request) -> Done;
    /// Takes the services from their own units, and stops them. Returns the tickets whose plans are due.
    fn stop_own(&self, request: &Request) -> Done<Names>;
    /// Makes the agents forget the tickets' data.
    fn forget(&self, tickets: &Names) -> Done;
    /// Undoes the recorded changes of `attempt`, and starts what they have stopped. The entry of a change whose undo fails stays.
    fn restore(&self, attempt: &str) -> Done;
    /// The tickets in the order of their start, each with the changes of a hand-back. Fails if one is not fit for that.
    fn survey_hand_back(&self, tickets: &Names) -> Done<Vec<(String, Vec<String>)>>;
    /// Gives a service whose gate is open to its own units for a while.
    fn lend(&self, ticket: &str, lease: LastLease<'_>) -> Done;
    fn tend_lent(&self, tickets: &Names);
    /// Stops as many of the lent services as it can, through their fence plans. Succeeds only with the proof.
    fn stop_lent(&self, tickets: &Names) -> Done;
    /// Takes one step for the live services of the request that this host has a plan for.
    async fn live_step(&self, step: LiveStep, request: &Request) -> Done;
    /// The test that ends every command. `entries` tell what ran before.
    fn prove(&self, tickets: &Names, entries: &[Entry], expected: Expected) -> Done;
}

/// How far a hand-back to this host has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// The service is being started or stopped.
    Pending,
    Started,
}

/// The record of changes, and the notes of hand-backs.
pub(super) trait Ledger {
    /// Waits for other set-up commands, and keeps them waiting from then on.
    fn entries(&self) -> Done<Vec<Entry>>;
    fn reassign(&self, attempt: &str, selected: &dyn Fn(&Entry) -> bool) -> Done;
    /// Records that the plans are put in force next.
    fn record_plans(&self, tickets: &Names, attempt: &str) -> Done;
    /// The tickets that have a note.
    fn noted(&self) -> Names;
    fn note(&self, ticket: &str) -> Option<Progress>;
    fn set_note(&self, ticket: &str, note: Option<Progress>) -> Done;
}

/// The units that go on without the workstation, and after a reboot.
pub(super) trait Systemd {
    /// Whether a take-over may still undo itself.
    fn is_taking_over(&self) -> bool;
    /// Starts the take-over's unit, and waits for its outcome.
    async fn launch_take_over(&self, request: &Request) -> Done;
    /// Called in the take-over's unit: reports the outcome.
    fn report(&self, failure: Option<&Failure>) -> Done;
    /// Tells the take-over's unit that the workstation has received the outcome.
    fn acknowledge(&self) -> Done;
    /// Called in the take-over's unit: waits for [`acknowledge`](Self::acknowledge).
    async fn await_acknowledgement(&self) -> Done;
    fn end_take_over(&self) -> Done;
    /// Starts the unit that watches the notes.
    fn start_watch(&self) -> Done;
    /// Makes the services wait for that unit at the next boot.
    fn order_boot(&self, tickets: &Names) -> Done;
    /// Called in that unit at boot: lets the waiting services start, or keeps them from it.
    fn decide_boot(&self, ticket: &str, may_start: bool) -> Done;
}

//! Decides whether the services of a set-up command that has failed may go back to their own units.

use sitegate_api::RefusalCode;
use sitegate_terminal::failure::Failure;

use super::machine::{Done, Gate, Machine, Names, Vote};
use crate::changes::change::Change;
use crate::changes::message::Request;
use crate::changes::record::{Entry, Phase};
use crate::workload::adoptable::Expected;

/// The known state of the other sites' plans.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Others {
    /// They are withheld, so no other site can have been given the tickets without an attestation.
    Withheld,
    /// Only the quorum can tell that no other site runs the services.
    Unknown,
}

/// Undoes the changes of `attempt`. A change whose undo fails stays in the record, so that the undo can be repeated.
pub(super) async fn undo(machine: &impl Machine, attempt: &str, others: Others) -> Done {
    let mut entries = machine.entries()?;
    entries.retain(|it| it.attempt == attempt);
    let gated = planned(&entries);
    let handed_back = tickets(&entries, |it| matches!(it.change, Change::Removed { .. }));
    let asked = &gated | &handed_back;
    if !asked.is_empty() {
        let vote = if handed_back.is_empty() { Vote::Revoke } else { Vote::KeepHandBack };
        let voted = machine.vote(&asked, vote).await;
        match &voted {
            Err(refusal) if is_refusal(refusal) => return give_up(machine, attempt, &asked, refusal).await,
            Err(failure) if others == Others::Withheld => {
                machine.say(&format!(
                    "cannot revoke the tickets, so they are only fenced here: {}",
                    failure.text()
                ));
            }
            voted => voted.clone()?,
        }
        machine.withdraw(&gated, voted.is_ok()).await?;
    }
    machine.restore(attempt)?;
    machine.prove(&tickets(&entries, |it| it.phase == Phase::Stop), &entries, Expected::AsBefore)
}

/// Whether the quorum has answered, and does not let this site have the tickets.
pub(super) fn is_refusal(failure: &Failure) -> bool {
    use RefusalCode::{Busy, NoQuorum, NoSuchTicket, NotVoting, Unreachable};
    failure
        .code
        .as_ref()
        .is_some_and(|code| !matches!(code, NotVoting | Busy | NoQuorum | Unreachable | NoSuchTicket))
}

/// Leaves the services stopped and gated, because another site has them.
async fn give_up(machine: &impl Machine, attempt: &str, tickets: &Names, refusal: &Failure) -> Done {
    machine.say(&format!("the services stay stopped here: {}", refusal.text()));
    let ungated = tickets - &machine.in_force();
    if !ungated.is_empty() {
        machine.set_gate(&ungated, Gate::Closed).await.and(machine.stop_lent(&ungated))?;
    }
    machine.reassign("", &|it| it.attempt == attempt)
}

/// The tickets whose recorded changes this run's undo has to cover too, because they have never been in service.
///
/// A recorded plan cannot tell that: a new member's host gets its plans when it joins, and records none.
pub(super) fn left_by_interrupted_run(entries: &[Entry], request: &Request) -> Names {
    let has_served = |it: &Entry| request.is_again() || it.phase > Phase::Configure;
    &tickets(entries, |_| true) - &tickets(entries, has_served)
}

/// The tickets whose plans a set-up command has put in force.
pub(super) fn planned(entries: &[Entry]) -> Names {
    tickets(entries, |it| it.change == Change::Plan)
}

fn tickets(entries: &[Entry], selected: impl Fn(&Entry) -> bool) -> Names {
    entries.iter().filter(|it| selected(it)).map(|it| it.ticket.clone()).collect()
}

//! A host's part in a temporary hand-back, and in the return to its own data (docs/backups.md).
//!
//! The host writes its notes and installs its unit before it asks the quorum. The unit then finishes an interrupted start,
//! and stops the services as soon as the local member knows that they are wanted elsewhere. Both take one lock.
//! At boot, the services wait until that unit has asked the other members.

use serde::{Deserialize, Serialize};
use sitegate_host::few::few;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

use super::machine::{Done, Gate, Machine, Names, News, Progress, Vote};
use super::standing::Standing;
use super::take_over::refuse_unfinished;
use crate::workload::adoptable::{Expected, LastLease};

/// The input of `sitegate on-host hand-back`.
#[derive(Debug, Serialize, Deserialize)]
pub struct Order {
    pub(super) action: Action,
    /// The group.
    pub(super) tickets: Names,
    /// The reason for the history.
    pub(super) reason: Option<String>,
}

/// The operations of a host on a group. Each can be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Action {
    /// List the changes of a hand-back, and fail unless the host could run the services without sitegate.
    Check,
    /// Run the services without sitegate, if the host's data is in sync.
    Start,
    /// Run the services without sitegate, because the user has chosen the host's data.
    Insist,
    /// Stop the services, so that another site may run them.
    Stop,
    /// Fail unless `Serve` would be allowed. `stops_others` is whether the command can stop the services at all other
    /// sites.
    Offer { stops_others: bool },
    /// Run the services under their tickets, with the host's data.
    Serve,
}

impl Order {
    pub(super) async fn carry_out(&self, machine: &impl Machine) -> Done {
        refuse_unfinished(machine)?;
        let Self { action, tickets, reason } = self;
        let reason = reason.as_deref().unwrap_or("hand-back");
        match *action {
            Action::Check => {
                let changes = machine.survey_hand_back(tickets)?.into_iter().flat_map(|(_, changes)| changes);
                changes.for_each(|change| machine.say(&format!("a hand-back will {change}")));
                Ok(())
            }
            Action::Start | Action::Insist => {
                let ordered = machine.survey_hand_back(tickets)?;
                for ticket in tickets.iter().filter(|it| machine.note(it).is_none()) {
                    machine.set_note(ticket, Some(Progress::Pending))?;
                }
                machine.order_boot(tickets)?;
                machine.start_watch()?;
                start(
                    machine,
                    ordered.into_iter().map(|(ticket, _)| ticket).collect(),
                    reason,
                    *action == Action::Insist,
                )
                .await
            }
            Action::Stop => {
                // This ends any lease here. It comes first, because without a quorum the stop would be pointless.
                machine.vote(tickets, Vote::HandBack(reason)).await?;
                stop(machine, tickets).await?;
                machine.vote(tickets, Vote::Suspend).await
            }
            Action::Offer { stops_others } => refuse_to_serve(machine, tickets, stops_others).await.map(drop),
            Action::Serve => serve(machine, tickets).await,
        }
    }
}

/// Starts the tickets, which are in the order of their start. A service that fails is handed back all the same, since it
/// may be the one to restore.
async fn start(machine: &impl Machine, ordered: Vec<String>, reason: &str, insists: bool) -> Done {
    let tickets = Names::from_iter(ordered.iter().cloned());
    let pending = Vec::from_iter(ordered.iter().filter(|it| machine.note(it) == Some(Progress::Pending)));
    let forget =
        |failure| pending.iter().try_for_each(|it| machine.set_note(it, None)).err().unwrap_or(failure);
    let handed = machine.vote(&tickets, Vote::HandBack(reason)).await;
    let (site, standings) = (machine.site()?, machine.standings(&tickets).await?);
    // After a timeout, the command may still take effect.
    let is_begun = standings.iter().any(|it| it.handed_back.as_ref().is_some_and(|it| it.site == site));
    handed.map_err(
        |failure| if failure.exit == Exit::Refused && !is_begun { forget(failure) } else { failure },
    )?;
    if pending.is_empty() {
        return Ok(());
    }
    if let Some(Standing { ticket, .. }) = standings.iter().find(|it| it.is_stale_at(&site) && !insists) {
        let text = format!(
            "{ticket} is STOPPED, and {site} is not in sync; run `sitegate ticket adopt {ticket} --data-from SITE`"
        );
        return Err(forget(Failure::new(Exit::Failed, text)));
    }
    machine.set_gate(&tickets, Gate::Open).await?;
    let mut first_failure = None;
    for ticket in pending {
        let token = standings.iter().find(|it| it.ticket == *ticket).map_or(0, |it| it.token);
        first_failure = first_failure.or(machine.lend(ticket, LastLease { site: &site, token }).err());
        machine.set_note(ticket, Some(Progress::Started))?;
    }
    let proven =
        first_failure.map_or_else(|| machine.prove(&tickets, &machine.entries()?, Expected::Serving), Err);
    proven.map_err(|failure| {
        Failure::new(
            Exit::Failed,
            format!("the group is handed back, but does not serve: {}", failure.text()),
        )
    })
}

/// Stops as many services as possible, even on a full disk. The fence daemon stops those whose plans are in force.
pub(super) async fn stop(machine: &impl Machine, tickets: &Names) -> Done {
    let lent = tickets - &machine.in_force();
    let mut started = lent.iter().filter(|it| machine.note(it) == Some(Progress::Started));
    let noted = started.try_for_each(|it| machine.set_note(it, Some(Progress::Pending)));
    if !lent.is_empty() {
        noted.and(machine.set_gate(&lent, Gate::Closed).await).and(machine.stop_lent(&lent))?;
    }
    tickets.iter().try_for_each(|it| machine.set_note(it, None))
}

/// Makes an ordinary grant to this site, whatever another site has written since this one has followed it.
async fn serve(machine: &impl Machine, tickets: &Names) -> Done {
    let is_handed_back = refuse_to_serve(machine, tickets, false).await?;
    if is_handed_back {
        machine.vote(tickets, Vote::KeepHandBack).await?;
    }
    // Otherwise the watching unit would start a service that still has its note.
    stop(machine, &(tickets & &machine.noted())).await?;
    let released = tickets - &machine.in_force();
    machine.prefer_own_data(tickets, !released.is_empty()).await?;
    if !released.is_empty() {
        machine.set_gate(&released, Gate::InForce).await?;
    }
    if is_handed_back {
        machine.vote(tickets, Vote::EndHandBack).await?;
    }
    machine.grant(tickets).await?;
    machine.prove(tickets, &[], Expected::Serving)
}

/// Fails while another site may run the services. Returns whether they are handed back.
async fn refuse_to_serve(machine: &impl Machine, tickets: &Names, stops_others: bool) -> Done<bool> {
    let (site, in_force, standings) =
        (machine.site()?, machine.in_force(), machine.standings(tickets).await?);
    // A host may die while it acquires the group, and the attestation then covers only some of its tickets.
    let dead = standings.iter().find(|it| it.is_attested).map(|it| &it.holder);
    let why_not = |it: &Standing| {
        let is_attested =
            it.is_attested || dead.is_some_and(|dead| it.holder.is_none() || it.holder == *dead);
        why_not_to_serve(
            &Standing { is_attested, ..it.clone() },
            &site,
            in_force.contains(&it.ticket),
            stops_others,
        )
    };
    match standings.iter().find_map(why_not) {
        Some(why) => Err(Failure::new(Exit::Refused, why)),
        None => Ok(standings.iter().any(|it| it.handed_back.is_some())),
    }
}

/// A site whose plan is withheld has promised not to take the ticket. So an adoption at the other site may undo itself
/// without a quorum, and the end of its lease proves nothing.
fn why_not_to_serve(
    standing: &Standing,
    site: &str,
    is_in_force: bool,
    stops_others: bool,
) -> Option<String> {
    let ticket = &standing.ticket;
    let attest = |other| {
        format!("{other} may still run {ticket}; if it is dead, run `sitegate attest-dead {other}` first")
    };
    match (&standing.handed_back, &standing.holder) {
        (Some(state), _) => {
            (state.site != site && !state.stopped && !stops_others).then(|| attest(&state.site))
        }
        (None, Some(holder)) if holder == site => None,
        (None, Some(holder)) if !standing.is_attested && !stops_others => Some(attest(holder)),
        (None, Some(_)) if !standing.is_attested => Some(format!(
            "{ticket} is not handed back; leave --data-from out, or run `sitegate move {ticket} --to {site}`"
        )),
        _ if is_in_force => standing.is_stale_at(site).then(|| {
            format!("{ticket} is not handed back, and {site} is not in sync; see `sitegate explain {ticket}`")
        }),
        _ if standing.is_attested || stops_others => None,
        _ => Some(format!(
            "an adoption of {ticket} has been interrupted at the other site; if that host is dead, run `sitegate member replace` first"
        )),
    }
}

/// The action that `site` has to take for a ticket for which it has a `note`.
fn duty(ticket: &Standing, site: &str, note: Option<Progress>) -> Option<Action> {
    match &ticket.handed_back {
        _ if !ticket.is_listed => None,
        Some(state) if state.site != site || state.stopped => Some(Action::Stop),
        Some(_) => (note == Some(Progress::Pending) && ticket.holder.is_none()).then_some(Action::Start),
        // An undo without a quorum leaves the ticket revoked, or granted to this site.
        None if ticket.is_attested && ticket.holder.as_deref() == Some(site) => Some(Action::Stop),
        None => ticket
            .holder
            .as_ref()
            .or(ticket.preferred.as_ref())
            .filter(|it| *it != site)
            .map(|_| Action::Stop),
    }
}

/// The noted tickets for which this site has to take `action`.
fn due(machine: &impl Machine, news: &News, action: Action) -> Done<Names> {
    // A member that was removed learns nothing more about the tickets.
    if news.is_removed && action == Action::Stop {
        return Ok(machine.noted());
    }
    let site = machine.site()?;
    let is_due = |it: &&Standing| duty(it, &site, machine.note(&it.ticket)) == Some(action);
    Ok(news.standings.iter().filter(is_due).map(|it| it.ticket.clone()).collect())
}

/// The watching unit's first step at boot. Returns the tickets that another site may run by now. Their starts are
/// cancelled, and they have to be [stopped](stop) once the boot goes on. Without any answer, all services start.
pub(super) async fn boot(machine: &impl Machine) -> Names {
    let noted = machine.noted();
    let lost = machine.ask_members(&noted).await.and_then(|news| due(machine, &news, Action::Stop));
    let lost = lost.unwrap_or_else(|failure| {
        machine.say(&format!("cannot ask the other members: {}", failure.text()));
        Names::new()
    });
    for ticket in &noted {
        let may_start = !lost.contains(ticket);
        let decided = machine.decide_boot(ticket, may_start);
        if !may_start {
            machine.say(&format!("not starting {ticket}: another site may run it"));
        }
        let noted = if may_start { Ok(()) } else { machine.set_note(ticket, Some(Progress::Pending)) };
        // One failure must not keep the other services waiting.
        decided.and(noted).unwrap_or_else(|failure| machine.say(failure.text()));
    }
    lost
}

/// One iteration of the unit that watches the notes. Returns whether the unit has to continue.
pub(super) async fn watch(machine: &impl Machine) -> Done<bool> {
    // A take-over removes the notes, and its undo brings them back.
    if machine.is_taking_over() {
        return Ok(true);
    }
    let noted = machine.noted();
    if noted.is_empty() {
        return Ok(false);
    }
    machine.tend_lent(&noted);
    let (Ok(is_removed), Ok(standings)) = (machine.is_removed().await, machine.standings(&noted).await)
    else {
        return Ok(true);
    };
    let news = News { is_removed, standings };
    let (lost, unfinished) = (due(machine, &news, Action::Stop)?, due(machine, &news, Action::Start)?);
    if !lost.is_empty() {
        machine.say(&format!("stopping {}: another site may take over", few(lost.iter())));
        stop(machine, &lost).await?;
    } else if !unfinished.is_empty() && news.standings.iter().all(|it| it.holder.is_none()) {
        let ordered = machine.survey_hand_back(&unfinished)?.into_iter().map(|(ticket, _)| ticket).collect();
        start(machine, ordered, "hand-back", false).await?;
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_orders_of_0_5_0() {
        for action in ["Check", "Start", "Insist", "Stop"] {
            let line = format!(r#"{{"action":"{action}","tickets":["db"],"reason":null}}"#);
            assert_eq!(serde_json::to_string(&serde_json::from_str::<Order>(&line).unwrap()).unwrap(), line);
        }
    }
}

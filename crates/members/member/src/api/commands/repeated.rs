//! Commands that the protocol refuses because there is nothing left to do. To the caller they have succeeded,
//! so that a script can repeat any command whose answer it missed.

use sitegate_api::Standing;
use sitegate_protocol::{Ballot, Change, Command, CommandRefusal, MemberId, TicketName};
use tokio::time::{Instant, sleep};

use super::messages::LOOK_EVERY;
use crate::api::state::Api;

/// How many heartbeats a member has to show that it is alive under its current identity.
const HEARD_WITHIN_HEARTBEATS: u32 = 3;

/// The final line of `command`, if `refusal` only means that its goal has been reached before.
pub(super) async fn already_holds(api: &Api, command: &Command, refusal: &CommandRefusal) -> Option<String> {
    let name = |id: &MemberId| api.shared.names.name(*id);
    match (command, refusal) {
        (
            Command::Attribute(ticket, site, Change { name: attribute, value: None, .. }),
            CommandRefusal::NoSuchAttribute,
        ) => Some(format!("`{attribute}` of {ticket} is not set at {}", name(site))),
        (Command::RevokeAt(ticket, site), CommandRefusal::NotHeld) => {
            Some(format!("{} does not hold {ticket}", name(site)))
        }
        (Command::AttestDead(site, ticket, _), CommandRefusal::NothingHeld(_)) => {
            let held = ticket.as_ref().map_or("any ticket", TicketName::as_str);
            let text = format!("{} was already attested dead, and no longer holds {held}", name(site));
            was_attested(api, *site, ticket.as_ref()).await.then_some(text)
        }
        // A purged ticket cannot be distinguished from one that never existed.
        (Command::Forget(ticket), CommandRefusal::NoSuchTicket) => {
            let purges = api.shared.configuration.get().committed().is_changed();
            purges.then(|| format!("nothing is left of {ticket}"))
        }
        (Command::Readmit(member), CommandRefusal::NotQuarantined(_)) => {
            is_readmitted(api, *member).await.then(|| format!("{} was already readmitted", name(member)))
        }
        _ => None,
    }
}

/// Whether the latest attestation of `ticket`, or of any ticket, is about `site`.
async fn was_attested(api: &Api, site: MemberId, ticket: Option<&TicketName>) -> bool {
    let Ok(observed) = api.look().await else { return false };
    let tickets = (&observed.snapshot.tickets).into_iter();
    tickets
        .filter(|(name, _)| ticket.is_none_or(|wanted| wanted == *name))
        .filter_map(|(_, ticket)| ticket.view.intent.as_ref()?.attested)
        .any(|token| Ballot::of(token).is_of(site))
}

/// Waits for a new message from a readmitted `member`. An older one may be from the installation that is
/// being replaced, and then the command came too early.
async fn is_readmitted(api: &Api, member: MemberId) -> bool {
    let until = Instant::now() + api.shared.configuration.get().formation.heartbeat * HEARD_WITHIN_HEARTBEATS;
    let mut asked = None;
    while let Ok(observed) = api.look().await {
        let asked = *asked.get_or_insert(observed.now.boot);
        let Some(peer) = observed.snapshot.view.peers.get(&member) else { break };
        // A readmitted member sends nothing while it waits for old leases to expire, and no other member is
        // in that state.
        let standing = api.members(&observed).into_iter().find(|it| it.id == member.get());
        let standing = standing.and_then(|it| it.report?.standing);
        let is_waiting = standing == Some(Standing::Settling)
            || (peer.readmitted && standing.is_some_and(|it| it != Standing::Voting));
        if !peer.readmitted && !is_waiting {
            break;
        }
        let answers = api.outlook(&observed).is_ok_and(|it| it.prospects.is_reachable(member));
        if !peer.unknown_identity
            && ((is_waiting && answers) || peer.heard.is_some_and(|heard| heard > asked))
        {
            return true;
        }
        if Instant::now() >= until {
            break;
        }
        sleep(LOOK_EVERY).await;
    }
    false
}

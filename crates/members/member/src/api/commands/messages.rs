//! The sentences for a command's progress and result.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use sitegate_api::{MemberStatus, Progress, RefusalCode, Role};
use sitegate_assess::{Ticket, Tickets};
use sitegate_host::few::few;
use sitegate_protocol::{Change, Command, Done, MemberId, StandbyMode, TicketName};

use crate::api::explain;
use crate::api::state::{Api, Observed};
use crate::api::ticket::proof;
use crate::state::settings::Names;

/// The interval between checks of what a command waits for.
pub(in crate::api) const LOOK_EVERY: Duration = Duration::from_millis(250);
/// The interval between checks of whether a change that is chosen is in force.
pub(in crate::api) const APPLIED_POLL: Duration = Duration::from_millis(20);

/// The hint that follows the refusal of some of several tickets.
pub(super) const SEE_EACH_REFUSAL: &str = "the lines above give the reason for each ticket";
const WAITING_FOR_QUORUM: &str = "waiting for a quorum to agree";

/// The step that `command` waits for. `recorded` is true once a quorum has stored the request.
pub(super) fn waits_for(api: &Api, command: &Command, recorded: bool, observed: &Observed) -> String {
    if let Command::Grant(ticket, _) | Command::Move(ticket, _) | Command::Revoke(ticket) = command
        && api.shared.settings.get().is_manual(ticket)
    {
        let sites = api.members(observed).into_iter().filter(|member| member.role == Role::Site);
        let silent: Vec<String> = sites.filter(|site| !site.reachable).map(|site| site.name).collect();
        return match &silent[..] {
            [] => manual_step(command, ticket, &observed.snapshot.tickets, &api.shared.names),
            silent => format!("{} does not answer", silent.join(", ")),
        };
    }
    let names = &api.shared.names;
    let members = api.members(observed);
    let majority = api.lacks_majority(observed).map(|who| format!("waiting for a quorum: {who}"));
    // Only the holder itself knows how far it has come.
    let leaving = command.ticket().and_then(|ticket| holder(ticket, &observed.snapshot.tickets));
    let leaving =
        leaving.filter(|site| recorded && *site != names.me() && !is_silent(&names.name(*site), &members));
    let stops = |ticket| leaving.map(|site| waiting_for_fence(site, ticket, names));
    let obstacle = majority.or_else(|| match command {
        Command::Move(ticket, site) if leaving.is_some_and(|holder| holder != *site) => stops(ticket),
        Command::Revoke(ticket) | Command::RevokeWith(ticket, _) if leaving.is_some() => stops(ticket),
        Command::Move(ticket, site) if !recorded => {
            Some(format!("asking {} whether it can take {ticket}", names.name(*site)))
        }
        Command::Grant(ticket, site) | Command::Move(ticket, site)
            if is_silent(&names.name(*site), &members)
                && holder(ticket, &observed.snapshot.tickets) == Some(*site) =>
        {
            let site = names.name(*site);
            let has_no_deadline =
                observed.snapshot.tickets.get(ticket).is_some_and(|it| it.has_no_deadline());
            let or = if has_no_deadline { "" } else { " or for its lease to expire" };
            Some(format!("{site} holds {ticket}, but does not answer; waiting for {site} to return{or}"))
        }
        Command::Grant(ticket, _)
        | Command::Move(ticket, _)
        | Command::Revoke(ticket)
        | Command::RevokeWith(ticket, _)
        | Command::Forget(ticket)
        | Command::HandBack(ticket, _)
        | Command::Pause(ticket)
        | Command::Resume(ticket)
        | Command::Inspect(ticket) => explain::obstacle(api, ticket, observed),
        Command::GrantUnasked(..) | Command::RevokeAt(..) => Some("waiting for the fence daemon".into()),
        Command::Standby(site, StandbyMode::Vacate) => gives_up(*site, &observed.snapshot.tickets, names),
        Command::AttestDead(..) => Some("asking the other members whether the site still responds".into()),
        Command::Standby(..)
        | Command::Readmit(_)
        | Command::Attribute(..)
        | Command::ReadAttributes(..)
        | Command::Members(_)
        | Command::Configure(_) => None,
    });
    obstacle.unwrap_or_else(|| WAITING_FOR_QUORUM.into())
}

/// The step that a command on a manual ticket waits for while all sites answer.
fn manual_step(command: &Command, ticket: &TicketName, tickets: &Tickets, names: &Names) -> String {
    match (command, holder(ticket, tickets)) {
        (Command::Move(_, to), Some(from)) if from != *to => waiting_for_fence(from, ticket, names),
        (Command::Revoke(_), Some(from)) => waiting_for_fence(from, ticket, names),
        _ => format!("asking the sites whether they hold {ticket}"),
    }
}

fn waiting_for_fence(site: MemberId, ticket: &TicketName, names: &Names) -> String {
    format!("waiting for {} to stop and fence {ticket}", names.name(site))
}

fn is_silent(name: &str, members: &[MemberStatus]) -> bool {
    members.iter().any(|member| member.name == name && !member.reachable)
}

fn holder(ticket: &TicketName, tickets: &Tickets) -> Option<MemberId> {
    tickets.get(ticket)?.view.ownership.held().map(|tenancy| tenancy.site)
}

/// The tickets that `site` still has to give up; `None` if there are none.
fn gives_up(site: MemberId, tickets: &Tickets, names: &Names) -> Option<String> {
    let held = tickets
        .into_iter()
        .filter(|(_, ticket)| ticket.view.ownership.held().is_some_and(|t| t.site == site));
    let held: Vec<&str> = held.map(|(ticket, _)| ticket.as_str()).collect();
    (!held.is_empty()).then(|| format!("{} is still giving up {}", names.name(site), few(held.iter())))
}

/// The last line of `command` if it times out while waiting for `what`.
pub(super) fn out_of_time(command: &Command, recorded: bool, what: &str) -> Progress {
    let what = if what.is_empty() { WAITING_FOR_QUORUM } else { what.trim_end_matches('.') };
    let noun = match command {
        Command::Grant(..) | Command::GrantUnasked(..) => "grant",
        Command::Move(..) => "move",
        Command::Revoke(_) | Command::RevokeWith(..) | Command::RevokeAt(..) => "revoke",
        _ => "request",
    };
    let outlook = if recorded {
        "is recorded and still pending"
    } else {
        "is not recorded yet, but may still take effect"
    };
    Progress::Timeout { text: format!("{what}. The {noun} {outlook}") }
}

/// `1 ticket`, or `2 tickets`.
pub(super) fn tickets(count: usize) -> String {
    if count == 1 { "1 ticket".into() } else { format!("{count} tickets") }
}

/// The last line of a command like this one for many tickets.
pub(super) fn many(
    command: &Command,
    done: usize,
    refused: usize,
    silent: &BTreeSet<MemberId>,
    names: &Names,
) -> Progress {
    let holder = match command {
        Command::Grant(_, site) | Command::GrantUnasked(_, site) | Command::Move(_, site) => {
            Some(names.name(*site))
        }
        _ => None,
    };
    let tickets = tickets(done);
    let are = if done == 1 { "is" } else { "are" };
    let holds = match (command, &holder) {
        (_, Some(site)) => format!("{site} holds {tickets}"),
        _ if !silent.is_empty() => format!(
            "{tickets} {are} revoked at the sites that answered; no confirmation from {}",
            names.list(silent).join(", ")
        ),
        (Command::RevokeAt(_, site), _) => format!("{} has given up {tickets}", names.name(*site)),
        (Command::Forget(_), _) => format!("{tickets} {are} forgotten"),
        (Command::Revoke(_) | Command::RevokeWith(..), _) => format!("{tickets} {are} revoked and stopped"),
        (Command::Pause(_), _) => format!("{tickets} {are} paused"),
        (Command::Resume(_), _) => format!("{tickets} {are} resumed"),
        (Command::Attribute(_, site, Change { name, value, .. }), _) => {
            let state = value.as_ref().map_or_else(|| "not set".into(), |value| format!("`{value}`"));
            format!("`{name}` of {tickets} is {state} at {}", names.name(*site))
        }
        (Command::AttestDead(site, _, _), _) => {
            format!("{} is attested dead for {tickets}", names.name(*site))
        }
        _ => format!("the command is done for {tickets}"),
    };
    if refused == 0 {
        return Progress::Done {
            text: holds,
            holder,
            token: None,
            formation: None,
            version: None,
            proof: None,
        };
    }
    let all = done + refused;
    let text = match done {
        0 => format!("all {all} tickets were refused"),
        _ if refused == 1 => format!("1 of {all} tickets was refused; {holds}"),
        _ => format!("{refused} of {all} tickets were refused; {holds}"),
    };
    Progress::Refused { code: RefusalCode::SomeRefused, text, hint: SEE_EACH_REFUSAL.into() }
}

/// The last line of a command that has succeeded. `tickets` are this member's view, if available, and
/// `request` is the command's number.
pub(super) fn done(
    command: &Command,
    request: u64,
    done: &Done,
    tickets: Option<&Tickets>,
    names: &Names,
) -> Progress {
    let ticket = command.ticket().map_or("it", TicketName::as_str);
    let (text, holder, token) = match done {
        Done::Held(site, token) => {
            let site = names.name(*site);
            (format!("{site} holds {ticket}, with token {token}"), Some(site), Some(token.0))
        }
        Done::Unconfirmed(silent) => {
            let silent = names.list(silent).join(", ");
            (
                format!(
                    "{ticket} is revoked at the sites that answered; no confirmation from {silent} (not a known holder)"
                ),
                None,
                None,
            )
        }
        Done::Free(ownership) => {
            let text = match command {
                Command::RevokeAt(_, site) => format!("{} no longer holds {ticket}", names.name(*site)),
                Command::Forget(_) => {
                    format!("{ticket} is forgotten: it is revoked, not paused, and has no attributes")
                }
                _ => format!("{ticket} is revoked and stopped"),
            };
            (text, None, Some(ownership.token().0))
        }
        Done::DesiredState | Done::Members(_) | Done::Configured(_) | Done::Attributes(..) => {
            (desired_state(command, request, tickets, names), None, None)
        }
        Done::Written(version) => {
            (format!("{} (version {version})", desired_state(command, request, tickets, names)), None, None)
        }
        Done::Readmitted(epoch) => {
            let text = match command {
                Command::Readmit(member) => format!("{} is a member again", names.name(*member)),
                _ => "the member is readmitted".into(),
            };
            (format!("{text}, in epoch {}; it votes once it has recovered its state", epoch.0), None, None)
        }
        Done::Inspected { ownership, .. } => {
            let holder = ownership.held().map(|tenancy| names.name(tenancy.site));
            ("a quorum has answered".into(), holder, Some(ownership.token().0))
        }
    };
    let version = if let Done::Written(version) = done { Some(*version) } else { None };
    let proof = match (command, done) {
        (Command::Revoke(_) | Command::RevokeWith(..), Done::Free(ownership)) => proof(ownership),
        _ => None,
    };
    Progress::Done { text, holder, token, formation: None, version, proof }
}

fn desired_state(command: &Command, request: u64, tickets: Option<&Tickets>, names: &Names) -> String {
    match command {
        Command::Pause(ticket) => match tickets.map(|tickets| holder(ticket, tickets)) {
            Some(Some(site))
                if tickets.and_then(|all| all.get(ticket)).is_some_and(|it| it.is_unmanaged()) =>
            {
                format!(
                    "{ticket} is paused; {} keeps the ticket, and leaves the service to you",
                    names.name(site)
                )
            }
            Some(Some(site)) => format!("{ticket} is paused; {} keeps the ticket", names.name(site)),
            Some(None) => format!("{ticket} is paused, and no site holds it"),
            None => format!("{ticket} is paused"),
        },
        Command::Resume(ticket) => format!("{ticket} is resumed"),
        Command::Standby(site, mode) => {
            let claims =
                |(_, ticket): &(_, &Arc<Ticket>)| ticket.view.claims.iter().any(|(by, _)| by == site);
            let kept = few(tickets.into_iter().flatten().filter(claims).map(|(name, _)| name.to_string()));
            let is_lent = |(_, ticket): &(_, &Arc<Ticket>)| {
                ticket.handed_back().is_some_and(|it| it.to == *site && !it.is_stopped)
            };
            let lent = few(tickets.into_iter().flatten().filter(is_lent).map(|(name, _)| name.to_string()));
            let site = names.name(*site);
            match mode {
                StandbyMode::Vacate if !lent.is_empty() => {
                    format!("{site} is on standby, but STILL RUNS what is handed back to it: {lent}")
                }
                StandbyMode::Online => format!("{site} is online"),
                StandbyMode::Keep => {
                    format!("{site} is on standby: it keeps its tickets, and takes no new ones")
                }
                StandbyMode::Vacate if kept.is_empty() => format!("{site} is on standby and holds nothing"),
                StandbyMode::Vacate => format!("{site} is on standby, and keeps its manual tickets: {kept}"),
            }
        }
        Command::Attribute(ticket, site, Change { name, value, .. }) => {
            let site = names.name(*site);
            match value {
                Some(value) => format!("`{name}` of {ticket} is `{value}` at {site}"),
                None => format!("`{name}` of {ticket} is no longer set at {site}"),
            }
        }
        Command::AttestDead(site, _, _) => attested(*site, request, tickets, names),
        Command::Grant(..)
        | Command::GrantUnasked(..)
        | Command::RevokeAt(..)
        | Command::Revoke(_)
        | Command::RevokeWith(..)
        | Command::Forget(_)
        | Command::HandBack(..)
        | Command::Move(..)
        | Command::Readmit(_)
        | Command::Members(_)
        | Command::Configure(_)
        | Command::ReadAttributes(..)
        | Command::Inspect(_) => "the request has taken effect".into(),
    }
}

/// Describes the leases that the command `request` has attested.
fn attested(site: MemberId, request: u64, tickets: Option<&Tickets>, names: &Names) -> String {
    let wrote = |name: &TicketName, ticket: &Ticket| {
        let intent = ticket.view.intent.as_ref().filter(|intent| intent.request == request)?;
        Some(format!("{name} (token {})", intent.attested?))
    };
    let what: Vec<String> =
        tickets.into_iter().flatten().filter_map(|(name, ticket)| wrote(name, ticket)).collect();
    let is_claimed =
        |(_, ticket): (_, &std::sync::Arc<Ticket>)| ticket.view.claims.iter().any(|(by, _)| *by == site);
    let has_claims = tickets.into_iter().flatten().any(is_claimed);
    let manual = if has_claims {
        "; until it is readmitted or removed, its manual tickets need `sitegate grant --force`"
    } else {
        ""
    };
    let what = if what.is_empty() { String::new() } else { format!(" for {}", few(what.iter())) };
    let boots = if tickets
        .into_iter()
        .flatten()
        .any(|(_, it)| it.handed_back().is_some_and(|it| it.to == site))
    {
        "; KEEP IT AWAY FROM CLIENTS while it can reach no member, because it then starts its handed-back services at boot"
    } else {
        ""
    };
    format!("{} is attested dead{what}{manual}{boots}", names.name(site))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use sitegate_protocol::{FreeReason, Intent, Ownership, Takeovers, Tenancy, TicketView, Token};

    use super::*;
    use crate::example;
    use sitegate_assess::nothing_known;

    const REQUEST: u64 = 7;

    fn db() -> TicketName {
        TicketName::new("db").unwrap()
    }

    fn id(number: u8) -> MemberId {
        MemberId::new(number).unwrap()
    }

    /// A view of db with its holder, and an attestation that command `REQUEST` wrote.
    fn tickets(holder: Option<MemberId>, attested: Option<Token>) -> Tickets {
        let ownership = match holder {
            Some(site) => Ownership::Held(Tenancy { site, ..example::tenancy() }),
            None => Ownership::Free {
                last_token: Token(257),
                proof: FreeReason::Receipt,
                takeovers: Takeovers::NONE,
            },
        };
        let intent = Intent { attested, request: REQUEST, ..Intent::initial() };
        let mut snapshot = example::snapshot(&[]);
        let view = TicketView { ownership, intent: Some(std::sync::Arc::new(intent)), ..nothing_known() };
        snapshot.put(&db(), view, false);
        snapshot.tickets
    }

    fn described(command: &Command, result: &Done, tickets: &Tickets) -> String {
        let names = Names::of(&example::configuration("tiebreak", ""));
        match done(command, REQUEST, result, Some(tickets), &names) {
            Progress::Done { text, .. } => text,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn results_name_the_site_and_the_ticket() {
        let held = tickets(Some(id(1)), Some(Token(257)));
        let free = tickets(None, None);
        let standby = |mode| Command::Standby(id(2), mode);
        for (command, tickets, expected) in [
            (Command::Pause(db()), &held, "db is paused; paris keeps the ticket"),
            (Command::Pause(db()), &free, "db is paused, and no site holds it"),
            (Command::Resume(db()), &held, "db is resumed"),
            (standby(StandbyMode::Vacate), &held, "lyon is on standby and holds nothing"),
            (
                standby(StandbyMode::Keep),
                &held,
                "lyon is on standby: it keeps its tickets, and takes no new ones",
            ),
            (standby(StandbyMode::Online), &held, "lyon is online"),
            (Command::AttestDead(id(1), None, None), &held, "paris is attested dead for db (token 257)"),
        ] {
            assert_eq!(described(&command, &Done::DesiredState, tickets), expected);
        }
        let grant = Command::Grant(db(), id(1));
        assert_eq!(
            described(&grant, &Done::Held(id(1), Token(257)), &held),
            "paris holds db, with token 257"
        );
    }

    #[test]
    fn a_manual_move_or_revoke_waits_for_the_holders_fence() {
        let names = Names::of(&example::configuration("tiebreak", ""));
        let step = |command, holder| manual_step(&command, &db(), &tickets(holder, None), &names);
        for command in [Command::Move(db(), id(2)), Command::Revoke(db())] {
            assert_eq!(step(command.clone(), Some(id(1))), "waiting for paris to stop and fence db");
            assert_eq!(step(command, None), "asking the sites whether they hold db");
        }
        assert_eq!(step(Command::Move(db(), id(2)), Some(id(2))), "asking the sites whether they hold db");
    }

    #[test]
    fn the_last_line_about_many_tickets_names_the_command() {
        let names = Names::of(&example::configuration("tiebreak", ""));
        let lag = Change {
            name: "lag".into(),
            value: Some("3".into()),
            at: sitegate_protocol::Date(0),
            only_if: sitegate_protocol::OnlyIf::NONE,
        };
        for (command, expected) in [
            (Command::Attribute(db(), id(2), lag), "`lag` of 2 tickets is `3` at lyon"),
            (Command::AttestDead(id(1), Some(db()), None), "paris is attested dead for 2 tickets"),
            (Command::Resume(db()), "2 tickets are resumed"),
        ] {
            let last = many(&command, 2, 0, &BTreeSet::new(), &names);
            assert_matches!(&last, Progress::Done { text, .. } if text == expected);
        }
    }

    #[test]
    fn site_that_is_giving_a_ticket_up_is_named() {
        let names = Names::of(&example::configuration("tiebreak", ""));
        let held = tickets(Some(id(1)), None);
        assert_eq!(gives_up(id(1), &held, &names).as_deref(), Some("paris is still giving up db"));
        assert_eq!(gives_up(id(2), &held, &names), None);
    }

    #[test]
    fn timeout_names_the_pending_step() {
        let Progress::Timeout { text } =
            out_of_time(&Command::Move(db(), id(2)), true, "paris is still fencing db.")
        else {
            panic!("the time is up")
        };
        assert_eq!(text, "paris is still fencing db. The move is recorded and still pending");
    }
}

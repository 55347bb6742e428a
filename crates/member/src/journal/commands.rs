//! Commands, in words.

use sitegate_host::few::few;
use sitegate_host::text::one_line;
use sitegate_journal::content::Command as CommandDetail;
use sitegate_journal::{Content, Draft};
use sitegate_protocol::{Caller, Change, Command, MemberChange, StandbyMode};

use crate::settings::Names;

/// That `caller` gave `command` to this member.
#[must_use]
pub fn describe_command(command: &Command, caller: &Caller, names: &Names) -> Draft {
    let (name, ticket, member, what) = parts(command, names);
    let because = if caller.reason.is_empty() { String::new() } else { format!(": {}", caller.reason) };
    Draft {
        ticket,
        member,
        text: one_line(&format!("{} wants {what}{because}", caller.who)).into_owned(),
        content: Content::Command(CommandDetail {
            command: name.to_owned(),
            by: caller.who.clone(),
            reason: caller.reason.clone(),
            request: caller.request,
        }),
    }
}

/// Its name, its ticket, its member, and what it asks for.
fn parts(command: &Command, names: &Names) -> (&'static str, Option<String>, Option<String>, String) {
    let ticket = |ticket: &sitegate_protocol::TicketName| Some(ticket.to_string());
    let member = |id: &sitegate_protocol::MemberId| Some(names.name(*id));
    match command {
        Command::Grant(t, site) => {
            ("grant", ticket(t), member(site), format!("{} to hold {t}", names.name(*site)))
        }
        Command::GrantUnasked(t, site) => (
            "grant",
            ticket(t),
            member(site),
            format!("{} to hold {t}, whoever else does", names.name(*site)),
        ),
        Command::RevokeAt(t, site) => {
            ("revoke", ticket(t), member(site), format!("{} to give {t} up", names.name(*site)))
        }
        Command::Revoke(t) => ("revoke", ticket(t), None, format!("nobody to hold {t}")),
        Command::Forget(t) => ("revoke", ticket(t), None, format!("{t} revoked and forgotten")),
        Command::Move(t, site) => {
            ("move", ticket(t), member(site), format!("{t} to go to {}", names.name(*site)))
        }
        Command::Pause(t) => ("pause", ticket(t), None, format!("no new tenure of {t}")),
        Command::Resume(t) => ("resume", ticket(t), None, format!("new tenures of {t} again")),
        Command::Standby(site, StandbyMode::Online) => {
            ("online", None, member(site), format!("{} to take tickets again", names.name(*site)))
        }
        Command::Standby(site, StandbyMode::Keep) => {
            ("standby", None, member(site), format!("{} to take no new tickets", names.name(*site)))
        }
        Command::Standby(site, StandbyMode::Vacate) => (
            "standby",
            None,
            member(site),
            format!("{} to take no tickets and give up its own", names.name(*site)),
        ),
        Command::AttestDead(site, t) => {
            let what = t.as_ref().map_or_else(|| "all its tickets".to_owned(), ToString::to_string);
            let text = format!("{} to count as dead for {what}, and vouches for it", names.name(*site));
            ("attest-dead", t.as_ref().map(ToString::to_string), member(site), text)
        }
        Command::Readmit(id) => {
            ("readmit", None, member(id), format!("{} back with its new identity", names.name(*id)))
        }
        Command::Attribute(t, site, Change { name, value, .. }) => {
            let site_name = names.name(*site);
            match value {
                Some(value) => (
                    "set-attribute",
                    ticket(t),
                    member(site),
                    format!("{name} of {t} at {site_name} to be `{value}`"),
                ),
                None => (
                    "delete-attribute",
                    ticket(t),
                    member(site),
                    format!("{name} of {t} at {site_name} deleted"),
                ),
            }
        }
        Command::Members(request) => {
            let (name, member, what) = member_change(&request.change, names);
            (name, None, member, what)
        }
        Command::Configure(draft) => (
            "config-apply",
            None,
            None,
            format!("version {} of the configuration", draft.replaces.saturating_add(1)),
        ),
        Command::Inspect(t) => ("inspect", ticket(t), None, format!("to know what a majority knows of {t}")),
    }
}

/// Its name, its member, and what it asks for.
fn member_change(change: &MemberChange, names: &Names) -> (&'static str, Option<String>, String) {
    match change {
        MemberChange::Add(profile, _) => {
            let what = format!("{} to join, at {}", profile.name, profile.addresses.join(", "));
            ("member-add", Some(profile.name.clone()), what)
        }
        MemberChange::Remove(id) => {
            ("member-remove", Some(names.name(*id)), format!("{} removed", names.name(*id)))
        }
        MemberChange::Readdress(id, addresses) => {
            let what = format!("{} to be reached at {}", names.name(*id), addresses.join(", "));
            ("member-readdress", Some(names.name(*id)), what)
        }
        MemberChange::Purge(tickets) => {
            ("purge", None, format!("the registers of {} deleted", few(tickets.iter())))
        }
        MemberChange::Recover(dead) => {
            let dead = names.list(dead).join(", ");
            ("recover", None, format!("to continue without {dead}, and vouches that they are gone for good"))
        }
    }
}

//! Commands, in words.

use sitegate_host::few::few;
use sitegate_host::text::one_line;
use sitegate_journal::content::Command as CommandDetail;
use sitegate_journal::{Content, Draft};
use sitegate_protocol::{Caller, Change, Command, MemberChange, StandbyMode};

use crate::state::settings::Names;

/// The entry for a `command` that `caller` gave to this member.
#[must_use]
pub fn describe_command(command: &Command, caller: &Caller, names: &Names) -> Draft {
    let (name, ticket, member, what) = parts(command, names);
    let because = if caller.reason.is_empty() { String::new() } else { format!(": {}", caller.reason) };
    Draft {
        ticket,
        member,
        text: one_line(&format!("{} asked to {what}{because}", caller.who)).into_owned(),
        content: Content::Command(CommandDetail {
            command: name.to_owned(),
            by: caller.who.clone(),
            reason: caller.reason.clone(),
            request: caller.request,
        }),
    }
}

/// The entry for a command that was refused.
#[must_use]
pub fn describe_refusal(command: &Command, caller: &Caller, names: &Names) -> Draft {
    let Draft { ticket, member, text, content } = describe_command(command, caller, names);
    let content = if let Content::Command(it) = content { Content::CommandRefused(it) } else { content };
    Draft { ticket, member, text: format!("refused: {text}"), content }
}

/// A command's name, ticket and member, and its request in words.
fn parts(command: &Command, names: &Names) -> (&'static str, Option<String>, Option<String>, String) {
    let ticket = |ticket: &sitegate_protocol::TicketName| Some(ticket.to_string());
    let member = |id: &sitegate_protocol::MemberId| Some(names.name(*id));
    match command {
        Command::Grant(t, site) => {
            ("grant", ticket(t), member(site), format!("grant {t} to {}", names.name(*site)))
        }
        Command::GrantUnasked(t, site) => {
            ("grant", ticket(t), member(site), format!("grant {t} to {} by force", names.name(*site)))
        }
        Command::RevokeAt(t, site) => {
            ("revoke", ticket(t), member(site), format!("revoke {t} at {}", names.name(*site)))
        }
        Command::Revoke(t) => ("revoke", ticket(t), None, format!("revoke {t}")),
        Command::RevokeWith(t, revocation) => {
            let token = revocation.token.map(|token| format!(" (token {token})")).unwrap_or_default();
            let how = if revocation.skips_stop { " without its stop hook" } else { "" };
            ("revoke", ticket(t), None, format!("revoke {t}{token}{how}"))
        }
        Command::HandBack(t, step) => (
            "hand-back",
            ticket(t),
            None,
            format!("{} the hand-back of {t}", format!("{step:?}").to_lowercase()),
        ),
        Command::Forget(t) => ("revoke", ticket(t), None, format!("revoke and forget {t}")),
        Command::Move(t, site) => {
            ("move", ticket(t), member(site), format!("move {t} to {}", names.name(*site)))
        }
        Command::Pause(t) => ("pause", ticket(t), None, format!("pause {t}")),
        Command::Resume(t) => ("resume", ticket(t), None, format!("resume {t}")),
        Command::Standby(site, StandbyMode::Online) => {
            ("online", None, member(site), format!("put {} online", names.name(*site)))
        }
        Command::Standby(site, StandbyMode::Keep) => (
            "standby",
            None,
            member(site),
            format!("put {} on standby, keeping its tickets", names.name(*site)),
        ),
        Command::Standby(site, StandbyMode::Vacate) => {
            ("standby", None, member(site), format!("put {} on standby", names.name(*site)))
        }
        Command::AttestDead(site, t, _) => {
            let what = t.as_ref().map_or_else(|| "all its tickets".to_owned(), ToString::to_string);
            let text = format!("attest {} dead for {what}", names.name(*site));
            ("attest-dead", t.as_ref().map(ToString::to_string), member(site), text)
        }
        Command::Readmit(id) => ("readmit", None, member(id), format!("readmit {}", names.name(*id))),
        Command::Attribute(t, site, Change { name, value, only_if, .. }) => {
            let site_name = names.name(*site);
            let token = only_if.token.map(|token| format!(", with token {token}")).unwrap_or_default();
            let version =
                only_if.version.map(|version| format!(", if the version is {version}")).unwrap_or_default();
            match value {
                Some(value) => (
                    "set-attribute",
                    ticket(t),
                    member(site),
                    format!("set {name} of {t} at {site_name} to `{value}`{token}{version}"),
                ),
                None => (
                    "delete-attribute",
                    ticket(t),
                    member(site),
                    format!("delete {name} of {t} at {site_name}{token}{version}"),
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
            format!("apply configuration version {}", draft.replaces.saturating_add(1)),
        ),
        Command::Inspect(t) => ("inspect", ticket(t), None, format!("read {t} from a quorum")),
        Command::ReadAttributes(t, site) => {
            ("inspect", ticket(t), member(site), format!("read the attributes of {t} from a quorum"))
        }
    }
}

/// A change's name and member, and its request in words.
fn member_change(change: &MemberChange, names: &Names) -> (&'static str, Option<String>, String) {
    match change {
        MemberChange::Add(profile, _) => {
            let what = format!("add {} at {}", profile.name, profile.addresses.join(", "));
            ("member-add", Some(profile.name.clone()), what)
        }
        MemberChange::Remove(id) => {
            ("member-remove", Some(names.name(*id)), format!("remove {}", names.name(*id)))
        }
        MemberChange::Readdress(id, addresses) => {
            let what = format!("change the address of {} to {}", names.name(*id), addresses.join(", "));
            ("member-readdress", Some(names.name(*id)), what)
        }
        MemberChange::Purge(tickets) => ("purge", None, format!("purge {}", few(tickets.iter()))),
        MemberChange::Recover(dead) => {
            let dead = names.list(dead).join(", ");
            ("recover", None, format!("recover the formation without {dead}, attested as gone for good"))
        }
    }
}

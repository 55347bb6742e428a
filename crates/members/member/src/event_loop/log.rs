//! Logs journal entries. The same entry for many tickets takes one line, while the journal keeps them all.

use std::fmt::Display;
use std::mem::discriminant;

use sitegate_host::few::{ONE_BY_ONE_MAX, same_for};
use sitegate_protocol::{Note, Now};
use tracing::{debug, error, info, warn};

use crate::journal::content::Command;
use crate::journal::{Content, Draft, describe, notes};
use crate::state::settings::Names;

/// Logs the notes of one turn. Only those that get a line are put into words.
pub(super) fn log_notes(noted: &[Note], names: &Names, now: Now) {
    for (note, others) in lines(noted, notes::ticket, is_same_note) {
        let draft = describe(note, names, now);
        say(&draft, &format!("{}{others}", draft.text));
    }
}

/// Logs the commands of one turn.
pub(super) fn log_commands(commands: &[Draft]) {
    for (draft, others) in lines(commands, |draft| draft.ticket.as_ref(), is_same_command) {
        say(draft, &format!("{}{others}", draft.text));
    }
}

fn is_same_note(one: &Note, other: &Note) -> bool {
    discriminant(one) == discriminant(other) && notes::member(one) == notes::member(other)
}

fn is_same_command(one: &Draft, other: &Draft) -> bool {
    let (Content::Command(Command { by, command, reason, .. }), Content::Command(theirs)) =
        (&one.content, &other.content)
    else {
        return false;
    };
    (by, command, reason, &one.member) == (&theirs.by, &theirs.command, &theirs.reason, &other.member)
}

/// The entries of `all` that get a line, each with a remark on the others that it stands for.
fn lines<T, N: Display>(
    all: &[T],
    ticket: fn(&T) -> Option<&N>,
    is_same: fn(&T, &T) -> bool,
) -> Vec<(&T, String)> {
    let mut kinds: Vec<(&T, Vec<&N>)> = Vec::new();
    for one in all {
        match (ticket(one), kinds.iter_mut().find(|(first, _)| is_same(first, one))) {
            (None, _) => {}
            (Some(ticket), Some((_, others))) => others.push(ticket),
            (Some(_), None) => kinds.push((one, Vec::new())),
        }
    }
    kinds.retain(|(_, others)| others.len() >= ONE_BY_ONE_MAX);
    let line = |one| match kinds.iter().find(|(first, _)| ticket(one).is_some() && is_same(first, one)) {
        Some((first, others)) => std::ptr::eq(*first, one).then(|| (one, same_for(others))),
        None => Some((one, String::new())),
    };
    all.iter().filter_map(line).collect()
}

/// Logs an entry at the level that its kind deserves.
fn say(draft: &Draft, text: &str) {
    let ticket = draft.ticket.as_deref();
    let kind = draft.content.kind();
    match draft.content {
        Content::Quarantined(_)
        | Content::RolledBack(_)
        | Content::TrustsDisk(_)
        | Content::GrantedTwice(_)
        | Content::FenceFailing(_) => error!(ticket, kind, "{}", text),
        Content::Lost(_)
        | Content::Retired(_)
        | Content::UnknownIdentity(_)
        | Content::PeerRolledBack(_)
        | Content::ClockOff(_)
        | Content::Flapping(_)
        | Content::RenewalsSuspended(_)
        | Content::StartFailed(_)
        | Content::Unhealthy(_)
        | Content::Recovering(_)
        | Content::CheckFailed(_) => warn!(ticket, kind, "{}", text),
        Content::Candidate(_) | Content::Parked(_) | Content::PeerStarted(_) => {
            debug!(ticket, kind, "{}", text);
        }
        // A read, which monitoring may repeat all day.
        Content::Command(Command { ref command, .. }) if command == "inspect" => {
            debug!(ticket, kind, "{}", text);
        }
        _ => info!(ticket, kind, "{}", text),
    }
}

#[cfg(test)]
mod tests {
    use sitegate_protocol::{TicketName, Token};

    use super::*;

    #[test]
    fn the_same_about_many_tickets_is_one_line() {
        let lost = |ticket| Note::Lost(TicketName::new(ticket).unwrap(), Token(257));
        let mut noted: Vec<Note> = ["a", "b", "c"].map(lost).into();
        assert_eq!(lines(&noted, notes::ticket, is_same_note).len(), 3);
        noted.extend([lost("d"), Note::Voting, lost("e")]);
        let others = "; the same for 4 others: b, c, d and 1 more".to_owned();
        assert_eq!(
            lines(&noted, notes::ticket, is_same_note),
            [(&lost("a"), others), (&Note::Voting, String::new())]
        );
    }

    #[test]
    fn identical_commands_share_one_log_line() {
        let command = |name: &str, by: &str, ticket: &str| {
            let by = by.to_owned();
            let command = name.to_owned();
            let reason = String::new();
            let content = Content::Command(Command { by, command, reason, request: 0 });
            Draft::about(ticket, format!("{name} {ticket}"), content)
        };
        let granted = ["a", "b", "c", "d"].map(|ticket| command("grant", "ann", ticket));
        let others = [command("revoke", "ann", "e"), command("grant", "bob", "f")];
        let phrases: Vec<String> =
            lines(&[&granted[..], &others].concat(), |draft| draft.ticket.as_ref(), is_same_command)
                .into_iter()
                .map(|(draft, others)| format!("{}{others}", draft.text))
                .collect();
        assert_eq!(phrases, ["grant a; the same for 3 others: b, c, d", "revoke e", "grant f"]);
    }
}

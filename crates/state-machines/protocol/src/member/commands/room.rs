//! Checks that the registers which a command needs can be created.

use alloc::vec::Vec;

use sitegate_mutant::planted;

use crate::command::{Command, CommandRefusal};
use crate::key::Key;
use crate::member::context::Context;
use crate::revision::Revision;

/// Refuses a command that needs a register for which there is no room: acceptors would never answer it.
pub(crate) fn check(cx: &Context, command: &Command) -> Result<(), CommandRefusal> {
    let keys = match command {
        Command::Grant(ticket, site) | Command::GrantUnasked(ticket, site) | Command::Move(ticket, site)
            if cx.settings.is_manual(ticket) =>
        {
            Vec::from([Key::Claim(ticket.clone(), *site)])
        }
        Command::Revoke(ticket) if cx.settings.is_manual(ticket) => Vec::new(),
        Command::Grant(ticket, _)
        | Command::Move(ticket, _)
        | Command::Revoke(ticket)
        | Command::RevokeWith(ticket, _)
        | Command::Forget(ticket)
        | Command::Pause(ticket)
        | Command::HandBack(ticket, _)
        | Command::Resume(ticket)
        | Command::Inspect(ticket) => {
            Vec::from([Key::Intent(ticket.clone()), Key::Ownership(ticket.clone())])
        }
        Command::Attribute(ticket, site, _) | Command::ReadAttributes(ticket, site) => {
            Vec::from([Key::Attributes(ticket.clone(), *site)])
        }
        Command::Standby(site, _) => Vec::from([Key::Standby(*site)]),
        Command::Readmit(_) | Command::Members(_) => Vec::from([Key::Identities]),
        Command::Configure(_) => Vec::from([Revision::CURRENT]),
        Command::GrantUnasked(..) | Command::RevokeAt(..) | Command::AttestDead(..) => Vec::new(),
    };
    let limit = keys.iter().find_map(|key| cx.limit_against(key)).filter(|_| !planted!(FullInSilence));
    limit.map_or(Ok(()), |limit| Err(CommandRefusal::Full(limit)))
}

//! Why a command was refused, and what to do instead.

use sitegate_api::{Progress, RefusalCode};
use sitegate_protocol::{Attributes, Command, CommandRefusal, MemberId, Refusal, TicketName};

use super::conditions::lack;
use crate::settings::Names;

/// The last line of a refused command.
pub(super) fn refused(command: &Command, refusal: &CommandRefusal, names: &Names) -> Progress {
    let refused = RefusedCommand { command, names };
    Progress::Refused { code: code(refusal), text: refused.text(refusal), hint: refused.hint(refusal) }
}

const fn code(refusal: &CommandRefusal) -> RefusalCode {
    match refusal {
        CommandRefusal::NotVoting => RefusalCode::NotVoting,
        CommandRefusal::Busy => RefusalCode::Busy,
        CommandRefusal::NoSuchTicket => RefusalCode::NoSuchTicket,
        CommandRefusal::NotASite(_) => RefusalCode::NotASite,
        CommandRefusal::HeldElsewhere(_) => RefusalCode::HeldElsewhere,
        CommandRefusal::NotHeld => RefusalCode::NotHeld,
        CommandRefusal::Paused => RefusalCode::Paused,
        CommandRefusal::Revoked => RefusalCode::Revoked,
        CommandRefusal::OnStandby(_) => RefusalCode::OnStandby,
        CommandRefusal::Unwilling(..) => RefusalCode::Unwilling,
        CommandRefusal::Unreachable(_) => RefusalCode::Unreachable,
        CommandRefusal::Heard(_) => RefusalCode::Heard,
        CommandRefusal::NothingHeld(_) => RefusalCode::NothingHeld,
        CommandRefusal::Overruled => RefusalCode::Overruled,
        CommandRefusal::WentTo(_) => RefusalCode::WentElsewhere,
        CommandRefusal::NotQuarantined(_) => RefusalCode::NotQuarantined,
        CommandRefusal::TooFewMembers => RefusalCode::TooFewMembers,
        CommandRefusal::Excluded(_) => RefusalCode::Excluded,
        CommandRefusal::Unmet(..) => RefusalCode::Unmet,
        CommandRefusal::NoSuchAttribute => RefusalCode::NoSuchAttribute,
        CommandRefusal::ClaimedBy(_) => RefusalCode::HeldElsewhere,
        CommandRefusal::Unanswered(_) => RefusalCode::Unreachable,
        CommandRefusal::Manual => RefusalCode::Manual,
        CommandRefusal::NotManual => RefusalCode::NotManual,
        CommandRefusal::Full(_) => RefusalCode::RegisterLimit,
        CommandRefusal::Members(_) => RefusalCode::Busy,
    }
}

/// The command that was refused: an explanation names its ticket and site.
struct RefusedCommand<'t> {
    command: &'t Command,
    names: &'t Names,
}

impl RefusedCommand<'_> {
    fn text(&self, refusal: &CommandRefusal) -> String {
        let name = |id: &MemberId| self.names.name(*id);
        let (ticket, site) = (self.ticket(), self.site());
        match refusal {
            CommandRefusal::NotVoting => format!("{} does not vote now", name(&self.names.me())),
            CommandRefusal::Busy => {
                "too many commands are waiting, or a site is still stopping the ticket".into()
            }
            CommandRefusal::NoSuchTicket => format!("the formation has no ticket {ticket}"),
            CommandRefusal::NotASite(id) => format!("{} is not a site", name(id)),
            CommandRefusal::HeldElsewhere(id) | CommandRefusal::ClaimedBy(id) => {
                format!("{} holds {ticket}", name(id))
            }
            CommandRefusal::NotHeld => format!("nobody holds {ticket}"),
            CommandRefusal::Paused => format!("{ticket} is paused"),
            CommandRefusal::Revoked => format!("{ticket} is revoked"),
            CommandRefusal::OnStandby(id) => format!("{} is on standby", name(id)),
            CommandRefusal::Unwilling(id, why)
                if matches!(self.command, Command::Revoke(_) | Command::RevokeAt(..)) =>
            {
                format!("{} cannot confirm that {ticket} has stopped: {}", name(id), unwilling(*why))
            }
            CommandRefusal::Unwilling(id, why) => {
                format!("{} does not want {ticket}: {}", name(id), unwilling(*why))
            }
            CommandRefusal::Unreachable(id) if matches!(self.command, Command::Revoke(_)) => {
                format!("{} does not answer, and may still run {ticket}", name(id))
            }
            CommandRefusal::Full(limit) => {
                format!("the command needs a new register, and this member has reached the limit of {limit}")
            }
            CommandRefusal::Unreachable(id) => format!("{} does not answer", name(id)),
            CommandRefusal::Heard(id) if matches!(self.command, Command::Readmit(_)) => {
                format!("the previous installation of {} is still running", name(id))
            }
            CommandRefusal::Heard(id) => format!("{} was heard since: it is not dead", name(id)),
            CommandRefusal::NothingHeld(id) => format!("{} holds nothing that could be attested", name(id)),
            CommandRefusal::Overruled => "another command has changed the wish since".into(),
            CommandRefusal::WentTo(id) => {
                format!("{} holds {ticket} now; {site} stays the preferred site", name(id))
            }
            CommandRefusal::NotQuarantined(id) => {
                format!("{} is not in quarantine, or was not heard with its new identity", name(id))
            }
            CommandRefusal::Members(_) => "a change of the members is in the way".into(),
            CommandRefusal::TooFewMembers => "with two members, one cannot be readmitted".into(),
            CommandRefusal::Excluded(id) => format!("{} never holds {ticket}", name(id)),
            CommandRefusal::Unmet(id, unmet, said) => {
                format!("{} may not have {ticket}: {}", name(id), lack(unmet, said.as_ref()))
            }
            CommandRefusal::Unanswered(id) => format!("{} does not say whether it holds {ticket}", name(id)),
            CommandRefusal::Manual => {
                format!("{ticket} is a manual ticket: it is granted, moved and revoked, and nothing else")
            }
            CommandRefusal::NotManual if self.needs_manual() => format!("{ticket} is not a manual ticket"),
            CommandRefusal::NotManual => format!("{ticket} is a manual ticket here, but not at every site"),
            CommandRefusal::NoSuchAttribute => format!(
                "the attributes of {ticket} at {site} would take more than {} bytes",
                Attributes::BYTES_MAX
            ),
        }
    }

    /// Whether the command exists for manual tickets only.
    const fn needs_manual(&self) -> bool {
        matches!(self.command, Command::GrantUnasked(..) | Command::RevokeAt(..))
    }

    fn hint(&self, refusal: &CommandRefusal) -> String {
        let (ticket, site) = (self.ticket(), self.site());
        match refusal {
            CommandRefusal::NotVoting => "`sitegate status` says why; ask another member, or wait".into(),
            CommandRefusal::Members(_) => "`sitegate status` shows its progress".into(),
            CommandRefusal::Busy => "ask again in a moment, or another member".into(),
            CommandRefusal::NoSuchTicket => format!(
                "`sitegate status` lists them; a new one needs [ticket.{ticket}] in formation.toml and `sitegate config apply`"
            ),
            CommandRefusal::NotASite(_) => "name a site: arbitrators never hold tickets".into(),
            CommandRefusal::ClaimedBy(_) if matches!(self.command, Command::RevokeAt(..)) => {
                format!("{site} does not hold it; `sitegate revoke {ticket}` revokes it at every site")
            }
            CommandRefusal::ClaimedBy(holder)
                if matches!(self.command, Command::Revoke(_) | Command::Forget(_)) =>
            {
                format!(
                    "{} has it as a manual ticket: revoke it there; `sitegate config apply` gives all members the same formation.toml",
                    self.names.name(*holder)
                )
            }
            CommandRefusal::ClaimedBy(holder) => format!(
                "revoke it first: `sitegate revoke {ticket}`; if {} is dead, `--force` takes the ticket without asking",
                self.names.name(*holder)
            ),
            CommandRefusal::Unanswered(id) => format!(
                "once you have seen that nothing of {} runs, `--force` takes it without asking",
                self.names.name(*id)
            ),
            CommandRefusal::Manual => format!("`sitegate explain {ticket}` says how it stands"),
            CommandRefusal::NotManual if self.needs_manual() => {
                "leave out `--force` and, of a revoke, `--site`: a majority decides who holds it".into()
            }
            CommandRefusal::NotManual => {
                "`sitegate config apply` gives all members the same formation.toml".into()
            }
            CommandRefusal::HeldElsewhere(_) => {
                format!("move it instead: `sitegate move {ticket} --to {site}`")
            }
            CommandRefusal::NotHeld | CommandRefusal::Revoked => {
                format!("grant it instead: `sitegate grant {ticket} --site {site}`")
            }
            CommandRefusal::Paused => format!("resume it first: `sitegate resume {ticket}`"),
            CommandRefusal::OnStandby(id) => {
                format!("take it online first: `sitegate online {}`", self.names.name(*id))
            }
            CommandRefusal::Unwilling(id, why) => unwilling_hint(*why, &self.names.name(*id), ticket),
            CommandRefusal::Unreachable(id) if matches!(self.command, Command::Revoke(_)) => format!(
                "the sites that answered have given {ticket} up; revoke it again once {} is back",
                self.names.name(*id)
            ),
            CommandRefusal::Full(_) => {
                "free the registers of removed tickets with `sitegate ticket forget`".into()
            }
            CommandRefusal::Unreachable(_) => {
                "nothing was changed; `sitegate status` says whether it is up, or in quarantine".into()
            }
            CommandRefusal::Heard(_) => "cut it off or switch it off first, then ask again".into(),
            CommandRefusal::NothingHeld(_) => "`sitegate status` says who holds what".into(),
            CommandRefusal::Overruled => "`sitegate history` says which".into(),
            CommandRefusal::WentTo(_) => {
                format!("`sitegate explain {ticket}` says why; `sitegate move {ticket} --to {site}` moves it")
            }
            CommandRefusal::NotQuarantined(_) => {
                "start it after `init`, and see that it reaches this member".into()
            }
            CommandRefusal::Excluded(_) => "`never` of the ticket in formation.toml excludes it".into(),
            CommandRefusal::Unmet(id, unmet, _) => format!(
                "once that is so, say it: `sitegate attr set {ticket} {} VALUE --site {}`",
                unmet.name,
                self.names.name(*id)
            ),
            CommandRefusal::NoSuchAttribute => format!("`sitegate attr list {ticket}` shows what is set"),
            CommandRefusal::TooFewMembers => {
                "continue without it and add it again: read \"Lost disks\" in docs/operations.md".into()
            }
        }
    }

    fn ticket(&self) -> &str {
        self.command.ticket().map_or("TICKET", TicketName::as_str)
    }

    fn site(&self) -> String {
        match self.command {
            Command::Grant(_, site)
            | Command::GrantUnasked(_, site)
            | Command::RevokeAt(_, site)
            | Command::Move(_, site)
            | Command::Standby(site, _)
            | Command::Attribute(_, site, _)
            | Command::AttestDead(site, _) => self.names.name(*site),
            _ => "SITE".into(),
        }
    }
}

/// Why a site does not take a ticket.
pub(super) const fn unwilling(why: Refusal) -> &'static str {
    match why {
        Refusal::NotConfigured => "the ticket is not configured there, or its fence daemon does not know it",
        Refusal::Standby => "the site is on standby",
        Refusal::Resting => "its health check failed there recently",
        Refusal::CheckFailed => "its check before acquiring fails there",
        Refusal::NoFence => "its fence daemon does not answer",
        Refusal::NotVoting => "it does not vote now",
        Refusal::Unmet => "what is said about the ticket there keeps it from that",
    }
}

fn unwilling_hint(why: Refusal, site: &str, ticket: &str) -> String {
    match why {
        Refusal::NotConfigured => {
            format!("add [resource.{ticket}] to fenced.toml there, and reload sitegate-fenced")
        }
        Refusal::Standby => format!("take it online first: `sitegate online {site}`"),
        Refusal::Resting => "a grant to that site overrides it".into(),
        Refusal::CheckFailed => format!("look into the log of {site} for what the check said"),
        Refusal::NoFence => format!("start sitegate-fenced at {site}"),
        Refusal::NotVoting => format!("`sitegate status` at {site} says why"),
        Refusal::Unmet => format!("`sitegate explain {ticket}` says what {site} lacks"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::example;

    #[test]
    fn a_refusal_names_the_command_that_works() {
        let names = Names::of(&example::configuration("tiebreak", ""));
        let id = |number| MemberId::new(number).unwrap();
        let db = TicketName::new("db").unwrap();
        let told = |command: &Command, refusal: &CommandRefusal| match refused(command, refusal, &names) {
            Progress::Refused { code, text, hint } => [code.to_string(), text, hint],
            other => panic!("{other:?}"),
        };
        assert_eq!(
            told(&Command::Grant(db.clone(), id(1)), &CommandRefusal::HeldElsewhere(id(2))),
            ["held-elsewhere", "lyon holds db", "move it instead: `sitegate move db --to paris`"]
        );
        assert_eq!(
            told(&Command::Move(db.clone(), id(2)), &CommandRefusal::Unwilling(id(2), Refusal::NoFence)),
            [
                "unwilling",
                "lyon does not want db: its fence daemon does not answer",
                "start sitegate-fenced at lyon"
            ]
        );
        assert_eq!(
            told(&Command::Pause(db), &CommandRefusal::NoSuchTicket)[1],
            "the formation has no ticket db"
        );
    }
}

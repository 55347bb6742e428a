//! Why a command was refused, and what to do instead.

use sitegate_api::replication::force_command;
use sitegate_api::{Progress, RefusalCode};
use sitegate_assess::Facts;
use sitegate_protocol::{
    Attributes, Command, CommandRefusal, MemberId, OnlyIf, Prerequisite, Revocation, TicketName,
    TicketRefusal,
};

use super::conditions::lack;
use super::state::Api;
use crate::state::settings::Names;

/// The last line of a refused command.
pub(super) fn refused(command: &Command, refusal: &CommandRefusal, names: &Names) -> Progress {
    let refused = RefusedCommand { command, names };
    let text = refused.text(refusal);
    let hint = refused.hint(refusal);
    match refusal {
        // To callers, a refusal means that nothing was written.
        CommandRefusal::OutcomeUnknown => Progress::Timeout { text: format!("{text}; {hint}") },
        _ => Progress::Refused { code: code(refusal), text, hint },
    }
}

/// Like [`refused`], but names the cause if a move is refused because a reachable site does not answer.
pub(super) fn refused_with_cause(
    command: &Command,
    refusal: &CommandRefusal,
    names: &Names,
    facts: &Facts<'_>,
) -> Progress {
    if let (Command::Move(ticket, _), CommandRefusal::Unreachable(site)) = (command, refusal)
        && let Some(text) = facts.why_silent(ticket, *site)
    {
        let hint =
            format!("nothing was changed; `sitegate status` shows the problems of {}", names.name(*site));
        return Progress::Refused { code: RefusalCode::Unwilling, text, hint };
    }
    refused(command, refusal, names)
}

impl Api {
    /// The last line of a command that the protocol has refused.
    pub(super) async fn refusal(&self, command: &Command, refusal: &CommandRefusal) -> Progress {
        let names = &self.shared.names;
        if matches!(refusal, CommandRefusal::Unreachable(_))
            && let Ok(observed) = self.look().await
            && let Ok(outlook) = self.outlook(&observed)
        {
            return refused_with_cause(command, refusal, names, &outlook.facts(&observed.snapshot));
        }
        refused(command, refusal, names)
    }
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
        CommandRefusal::HandedBack(_) => RefusalCode::HandedBack,
        CommandRefusal::Revoked => RefusalCode::Revoked,
        CommandRefusal::OnStandby(_) => RefusalCode::OnStandby,
        CommandRefusal::Unwilling(..) => RefusalCode::Unwilling,
        CommandRefusal::Unreachable(_) => RefusalCode::Unreachable,
        CommandRefusal::Heard(_) | CommandRefusal::RunsAlone(..) => RefusalCode::Heard,
        CommandRefusal::NothingHeld(_) => RefusalCode::NothingHeld,
        CommandRefusal::Overruled | CommandRefusal::OutcomeUnknown => RefusalCode::Overruled,
        CommandRefusal::StaleToken(_) => RefusalCode::StaleToken,
        CommandRefusal::UnknownToken => RefusalCode::UnknownToken,
        CommandRefusal::VersionMismatch(_) => RefusalCode::VersionMismatch,
        CommandRefusal::WentTo(_) => RefusalCode::WentElsewhere,
        CommandRefusal::NotQuarantined(_) => RefusalCode::NotQuarantined,
        CommandRefusal::TooFewMembers => RefusalCode::TooFewMembers,
        CommandRefusal::Excluded(_) => RefusalCode::Excluded,
        CommandRefusal::Unmet(..) => RefusalCode::Unmet,
        CommandRefusal::Follows(..) => RefusalCode::Follows,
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
        let ticket = self.ticket();
        let site = self.site();
        match refusal {
            CommandRefusal::NotVoting => format!("{} is not voting", name(&self.names.me())),
            CommandRefusal::Busy => {
                "too many commands are waiting, or a site is still stopping the ticket".into()
            }
            CommandRefusal::NoSuchTicket => format!("the formation has no ticket {ticket}"),
            CommandRefusal::NotASite(id) => format!("{} is not a site", name(id)),
            CommandRefusal::HeldElsewhere(id) | CommandRefusal::ClaimedBy(id) => {
                format!("{} holds {ticket}", name(id))
            }
            CommandRefusal::NotHeld => format!("no site holds {ticket}"),
            CommandRefusal::HandedBack(id) => format!("{ticket} is handed back to {}", name(id)),
            CommandRefusal::Paused => format!("{ticket} is paused"),
            CommandRefusal::Revoked => format!("{ticket} is revoked"),
            CommandRefusal::OnStandby(id) => format!("{} is on standby", name(id)),
            CommandRefusal::Unwilling(id, why)
                if matches!(self.command, Command::Revoke(_) | Command::RevokeAt(..)) =>
            {
                format!("{} cannot confirm that {ticket} has stopped: {}", name(id), unwilling(*why))
            }
            CommandRefusal::Unwilling(id, why) => {
                format!("{} cannot take {ticket}: {}", name(id), unwilling(*why))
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
            CommandRefusal::Heard(id) => format!("{} still responds, so it is not dead", name(id)),
            CommandRefusal::RunsAlone(ticket, id) => {
                format!(
                    "the previous installation of {} may still run {ticket}, which needs no quorum there",
                    name(id)
                )
            }
            CommandRefusal::NothingHeld(id) => format!("{} holds no ticket that could be attested", name(id)),
            CommandRefusal::Overruled => "another command has changed the desired state meanwhile".into(),
            CommandRefusal::WentTo(id) => {
                format!("{} holds {ticket} now; {site} stays the preferred site", name(id))
            }
            CommandRefusal::NotQuarantined(id) => {
                format!("{} is not in quarantine, or has not connected with its new identity", name(id))
            }
            CommandRefusal::Members(_) => "a change of the members is in progress".into(),
            CommandRefusal::TooFewMembers => "a formation of two members cannot readmit a member".into(),
            CommandRefusal::Follows(leader, id) => {
                format!("{ticket} is held only with {leader}, and {} holds {leader}", name(id))
            }
            CommandRefusal::Excluded(id) => format!("{} never holds {ticket}", name(id)),
            CommandRefusal::Unmet(id, unmet, _) if *unmet == sitegate_config::not_out_of_sync() => {
                format!("the copy of {ticket} at {} is out of sync", name(id))
            }
            CommandRefusal::Unmet(id, unmet, attribute) => {
                format!("{} may not hold {ticket}: {}", name(id), lack(unmet, attribute.as_ref()))
            }
            CommandRefusal::Unanswered(id) => {
                format!("{} has not confirmed that it does not hold {ticket}", name(id))
            }
            CommandRefusal::Manual if matches!(self.command, Command::RevokeWith(..)) => {
                format!("{ticket} is a manual ticket, for which `--token` and `--no-stop` do not apply")
            }
            CommandRefusal::Manual => {
                format!("{ticket} is a manual ticket: it can only be granted, moved and revoked")
            }
            CommandRefusal::NotManual if self.needs_manual() => format!("{ticket} is not a manual ticket"),
            CommandRefusal::NotManual => format!("{ticket} is a manual ticket here, but not at every site"),
            CommandRefusal::NoSuchAttribute => format!(
                "the attributes of {ticket} at {site} would take more than {} bytes",
                Attributes::BYTES_MAX
            ),
            CommandRefusal::StaleToken(newest) => {
                format!(
                    "token {} of {ticket} is stale: the newest is {newest}. Nothing was written",
                    self.only_if().token.map_or(0, |token| token.0)
                )
            }
            CommandRefusal::UnknownToken => {
                format!(
                    "token {} was not issued for {ticket}. Nothing was written",
                    self.only_if().token.map_or(0, |token| token.0)
                )
            }
            CommandRefusal::VersionMismatch(version) => format!(
                "the attributes of {ticket} at {site} have version {version}, not {}. Nothing was written",
                self.only_if().version.unwrap_or_default()
            ),
            CommandRefusal::OutcomeUnknown => "it is unknown whether the write took effect".into(),
        }
    }

    /// Whether the command exists for manual tickets only.
    const fn needs_manual(&self) -> bool {
        matches!(self.command, Command::GrantUnasked(..) | Command::RevokeAt(..))
    }

    fn hint_when_claimed(&self, holder: MemberId) -> String {
        let ticket = self.ticket();
        let site = self.site();
        let holder = self.names.name(holder);
        match self.command {
            Command::RevokeAt(..) => {
                format!("{site} does not hold {ticket}; `sitegate revoke {ticket}` revokes it at every site")
            }
            Command::Revoke(_) | Command::Forget(_) => format!(
                "{holder} holds {ticket} as a manual ticket: revoke it there; if it is not manual here, `sitegate config apply` gives all members the same formation.toml"
            ),
            _ => format!(
                "revoke it first: `sitegate revoke {ticket}`; if {holder} is dead, `--force` takes the ticket without asking"
            ),
        }
    }

    fn hint(&self, refusal: &CommandRefusal) -> String {
        let ticket = self.ticket();
        let site = self.site();
        match refusal {
            CommandRefusal::NotVoting => "`sitegate status` shows why; use another member, or wait".into(),
            CommandRefusal::Members(_) => "`sitegate status` shows its progress".into(),
            CommandRefusal::Busy => "try again in a moment, or on another member".into(),
            CommandRefusal::NoSuchTicket => format!(
                "`sitegate status --all` lists the tickets; a new ticket needs [ticket.{ticket}] in formation.toml and `sitegate config apply`"
            ),
            CommandRefusal::NotASite(_) => "name a site: arbitrators never hold tickets".into(),
            CommandRefusal::ClaimedBy(holder) => self.hint_when_claimed(*holder),
            // The new site asks the others only after the old one has stopped.
            CommandRefusal::Unanswered(id) if matches!(self.command, Command::Move(..)) => format!(
                "{ticket} may be stopped at every site; run `sitegate grant {ticket} --site {site}` once {} answers",
                self.names.name(*id)
            ),
            CommandRefusal::Unanswered(id) => format!(
                "if you have verified that {ticket} is not running at {}, `--force` takes the ticket without asking",
                self.names.name(*id)
            ),
            CommandRefusal::Manual => format!("`sitegate explain {ticket}` shows the ticket's state"),
            CommandRefusal::NotManual if self.needs_manual() => {
                "`grant --force` and `revoke --site` are only for manual tickets; leave the option out".into()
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
            CommandRefusal::HandedBack(_) => format!("run `sitegate ticket adopt {ticket}` first"),
            CommandRefusal::Paused => format!("resume it first: `sitegate resume {ticket}`"),
            CommandRefusal::OnStandby(id) => {
                format!("bring the site online first: `sitegate online {}`", self.names.name(*id))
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
                "nothing was changed; `sitegate status` shows whether the site is down or in quarantine"
                    .into()
            }
            CommandRefusal::Heard(_) => "power it off or disconnect it first, then repeat the command".into(),
            CommandRefusal::RunsAlone(_, id) => {
                format!("{}, and repeat the command", attest_advice(&self.names.name(*id)))
            }
            CommandRefusal::NothingHeld(_) => "`sitegate status` shows the holders".into(),
            CommandRefusal::Overruled => "`sitegate history` shows the other command".into(),
            CommandRefusal::WentTo(_) => {
                format!(
                    "`sitegate explain {ticket}` shows why; to move the ticket, run `sitegate move {ticket} --to {site}`"
                )
            }
            CommandRefusal::NotQuarantined(_) => {
                "run `init` on its host, start its daemon, and check that it can connect to this member"
                    .into()
            }
            CommandRefusal::Follows(leader, id) if matches!(self.command, Command::Grant(..)) => format!(
                "run `sitegate grant {ticket} --site {}`, or first `sitegate move {leader} --to {site}`",
                self.names.name(*id)
            ),
            CommandRefusal::Follows(leader, _) => {
                format!("run `sitegate move {leader} --to {site}`, and {ticket} follows")
            }
            CommandRefusal::Excluded(_) => {
                "the ticket's `never` or `only` in formation.toml excludes the site".into()
            }
            CommandRefusal::Unmet(id, unmet, _) => unmet_hint(unmet, &self.names.name(*id), ticket),
            CommandRefusal::NoSuchAttribute => format!("`sitegate attr list {ticket}` lists the attributes"),
            CommandRefusal::StaleToken(_)
                if matches!(self.command, Command::AttestDead(..) | Command::RevokeWith(..)) =>
            {
                format!("{ticket} has been acquired again since, so its holder may be alive")
            }
            CommandRefusal::StaleToken(_) => {
                format!("the lease with that token has ended, so stop acting as the holder of {ticket}")
            }
            CommandRefusal::UnknownToken => {
                format!("`sitegate status {ticket}` at the holder shows its token")
            }
            CommandRefusal::VersionMismatch(_) | CommandRefusal::OutcomeUnknown => {
                format!("read the attributes again: `sitegate attr list {ticket} --site {site} --consistent`")
            }
            CommandRefusal::TooFewMembers => {
                "continue without the member and add it again: see \"Lost disks\" in docs/operations.md"
                    .into()
            }
        }
    }

    const fn only_if(&self) -> OnlyIf {
        match self.command {
            Command::Attribute(_, _, change) => change.only_if,
            Command::AttestDead(_, _, token) | Command::RevokeWith(_, Revocation { token, .. }) => {
                OnlyIf { token: *token, ..OnlyIf::NONE }
            }
            _ => OnlyIf::NONE,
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
            | Command::AttestDead(site, _, _) => self.names.name(*site),
            _ => "SITE".into(),
        }
    }
}

/// Why a site does not take a ticket.
pub(super) const fn unwilling(why: TicketRefusal) -> &'static str {
    match why {
        TicketRefusal::NotConfigured => {
            "the ticket is not configured there, or its fence daemon does not know it"
        }
        TicketRefusal::Standby => "the site is on standby",
        TicketRefusal::Resting => "the ticket's health check failed there recently",
        TicketRefusal::CheckFailed => "its before-acquire check fails",
        TicketRefusal::NoFence => "its fence daemon does not answer",
        TicketRefusal::NotVoting => "the site is not voting",
        TicketRefusal::Unmet => "a prerequisite of the ticket is not met there",
        TicketRefusal::Dependency => "a ticket that it depends on has not started",
    }
}

fn unmet_hint(unmet: &Prerequisite, site: &str, ticket: &str) -> String {
    if *unmet == sitegate_config::not_out_of_sync() {
        format!(
            "repair the replication; if the holder is lost for good, `{}` accepts the loss",
            force_command(ticket, site)
        )
    } else {
        format!(
            "once the prerequisite is met, set the attribute: `sitegate attr set {ticket} {} VALUE --site {site}`",
            unmet.name
        )
    }
}

fn unwilling_hint(why: TicketRefusal, site: &str, ticket: &str) -> String {
    match why {
        TicketRefusal::NotConfigured => {
            format!("add [resource.{ticket}] to fenced.toml at {site}, and run `sitegate reload` there")
        }
        TicketRefusal::Standby => format!("bring the site online first: `sitegate online {site}`"),
        TicketRefusal::Resting => {
            format!("wait until `check-hold` has passed, or end the hold with `sitegate resume {ticket}`")
        }
        TicketRefusal::Dependency => {
            format!("`sitegate explain {ticket}` names the tickets that it depends on")
        }
        TicketRefusal::CheckFailed => format!("the log of sitegated at {site} has the check's output"),
        TicketRefusal::NoFence => format!("start sitegate-fenced at {site}"),
        TicketRefusal::NotVoting => format!("`sitegate status` at {site} shows why"),
        TicketRefusal::Unmet => {
            format!("`sitegate explain {ticket}` shows which prerequisite {site} does not meet")
        }
    }
}

/// How to attest `site` dead, as a clause.
pub(super) fn attest_advice(site: &str) -> String {
    format!("make sure that the lost host is off, run `sitegate attest-dead {site}`")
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
            told(
                &Command::Move(db.clone(), id(2)),
                &CommandRefusal::Unwilling(id(2), TicketRefusal::NoFence)
            ),
            [
                "unwilling",
                "lyon cannot take db: its fence daemon does not answer",
                "start sitegate-fenced at lyon"
            ]
        );
        assert_eq!(
            told(&Command::Move(db.clone(), id(2)), &CommandRefusal::Unanswered(id(1)))[2],
            "db may be stopped at every site; run `sitegate grant db --site lyon` once paris answers"
        );
        assert_eq!(
            told(&Command::Pause(db), &CommandRefusal::NoSuchTicket)[1],
            "the formation has no ticket db"
        );
    }
}

//! The rules that decide where a ticket runs (docs/dev/protocol.md, "Who acquires" and "Desired state").
//!
//! A member acts on them with its own registers. Forecasts, dry runs and problems call the same functions
//! with a snapshot of those.

use sitegate_mutant::planted;

use crate::attributes::{Attribute, Attributes, Date, Occasion, Prerequisite};
use crate::command::{Command, CommandRefusal};
use crate::ids::{Ballot, MemberId, TicketName, Token};
use crate::membership::MemberStatus;
use crate::note::GiveUp;
use crate::ownership::Ownership;
use crate::refusal::TicketRefusal;
use crate::review::{NoReceipt, Reviews};
use crate::settings::Settings;
use crate::value::{Intent, StandbyMode, Wanted};

mod group;

/// The configuration and the replicated registers, as one member knows them.
pub trait Registers {
    /// The configuration.
    fn settings(&self) -> &Settings;
    /// The holder of `ticket`.
    fn ownership(&self, ticket: &TicketName) -> &Ownership;
    /// The desired state of `ticket`.
    fn intent(&self, ticket: &TicketName) -> Option<&Intent>;
    /// The attributes of `ticket` at `site`.
    fn attributes_at(&self, ticket: &TicketName, site: MemberId) -> Option<&Attributes>;
    /// Whether `site` is on standby.
    fn standby_mode(&self, site: MemberId) -> StandbyMode;
}

/// The rules, applied to one member's registers.
#[derive(Clone, Copy)]
pub struct Rules<'r> {
    /// The registers.
    pub registers: &'r dyn Registers,
    /// The current time, for the ages of attributes. Without it, every `max-age` fails.
    pub today: Option<Date>,
}

/// The facts about a site and one ticket that are not in the registers. The default is a healthy site.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SiteState {
    /// The site does not answer.
    pub is_unreachable: bool,
    /// The site is recovering its state, or is in quarantine.
    pub lacks_vote: bool,
    /// A commit hangs or has failed.
    pub cannot_commit: bool,
    /// The site is shutting down, or has been asked to leave.
    pub has_departed: bool,
    /// The site's fence daemon does not answer.
    pub lacks_fence: bool,
    /// The site's fence daemon does not know the ticket.
    pub lacks_plan: bool,
    /// The site's self-test has failed.
    pub is_unready: bool,
    /// The site's last start of the ticket has failed, and no fence test has passed there since.
    pub has_failed_start: bool,
    /// The site has recently handed the ticket over after a failure.
    pub is_resting: bool,
    /// The result of [`Rules::splits_group`].
    pub splits_group: bool,
    /// A failed stop of the ticket has reset the site's host, and no fence test has passed there since.
    pub was_reset: bool,
    /// The site is fencing an earlier lease of the ticket, and its plan cannot finish.
    pub has_stuck_fence: bool,
    /// The site's `before-acquire` check fails.
    pub fails_check: bool,
    /// Why the site's fence plan would give no valid receipt.
    pub plan_fault: Option<NoReceipt>,
}

/// Why a site could not start a ticket. A new reason needs a variant here, a line in [`Rules::hindrance`],
/// and its sentence in the package `assess`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hindrance {
    /// The member is an arbitrator, or is still joining.
    NotASite,
    /// The ticket's `never` lists the site.
    Excluded,
    /// An operator has put the site on standby.
    Standby,
    /// The site does not answer.
    Unreachable,
    /// The site is being removed, or the formation is being recovered.
    Membership,
    /// The site does not vote.
    NotVoting,
    /// The site cannot write its state.
    Disk,
    /// The site has handed its tickets over.
    Departed,
    /// The fence daemon does not answer.
    NoFence,
    /// A failed stop of the ticket has reset the site's host.
    WasReset,
    /// The site cannot finish fencing an earlier lease, and answers nothing about the ticket.
    StuckFence,
    /// The formation or the fence daemon does not know the ticket.
    NotConfigured,
    /// The site does not meet this prerequisite, which tests this attribute.
    Unmet(Prerequisite, Option<Attribute>),
    /// The site's self-test has failed.
    NotReady,
    /// The `before-acquire` check fails.
    CheckFailed,
}

impl SiteState {
    /// This state, with what the site's `attributes` report.
    #[must_use]
    pub fn with_attributes(self, attributes: Option<&Attributes>) -> Self {
        let is_reported = attributes.is_some_and(|it| it.of.contains_key(crate::attributes::UNREADY));
        Self { is_unready: self.is_unready || is_reported, ..self }
    }

    /// A site's own state for `ticket`, from its `settings` and the results of its self-tests.
    #[must_use]
    pub fn reviewed(settings: &Settings, reviews: &Reviews, ticket: &TicketName) -> Self {
        let review = reviews.of(ticket);
        let is_void = settings.plans(ticket).is_void;
        Self {
            lacks_plan: !settings.local.contains_key(ticket),
            is_unready: reviews.cannot_arm || review.is_unready || is_void,
            has_failed_start: review.has_failed_start,
            was_reset: review.has_reset_host,
            plan_fault: (is_void.then_some(NoReceipt::VoidPlan).or(review.no_receipt))
                .or(review.is_in_maintenance.then_some(NoReceipt::Unstated)),
            ..Self::default()
        }
    }

    /// Why this holder could not give a receipt now; `None` if it could.
    #[must_use]
    pub fn no_receipt(self) -> Option<NoReceipt> {
        let disk = self.cannot_commit.then_some(NoReceipt::Disk);
        disk.or(self.lacks_fence.then_some(NoReceipt::NoFence)).or(self.plan_fault)
    }
}

impl Hindrance {
    /// Whether this keeps the site from trying at all. Not being ready only refuses planned stops, and ranks
    /// the site last.
    #[must_use]
    pub const fn is_firm(&self) -> bool {
        !matches!(self, Self::NotReady)
    }

    /// The reason as a site sends it to another member.
    #[must_use]
    pub const fn refusal(&self) -> TicketRefusal {
        match self {
            Self::NotASite | Self::Excluded | Self::NotConfigured | Self::WasReset => {
                TicketRefusal::NotConfigured
            }
            Self::Standby | Self::Membership | Self::Departed => TicketRefusal::Standby,
            Self::Unreachable | Self::NotVoting | Self::Disk | Self::StuckFence => TicketRefusal::NotVoting,
            Self::NoFence => TicketRefusal::NoFence,
            Self::Unmet(..) => TicketRefusal::Unmet,
            _ => TicketRefusal::CheckFailed,
        }
    }

    /// The refusal with which `site` answers a command about a manual ticket.
    #[must_use]
    pub fn of_manual(self, site: MemberId) -> CommandRefusal {
        match self {
            Self::Unmet(..) | Self::Unreachable => self.of_command(site),
            other => CommandRefusal::Unwilling(site, other.refusal()),
        }
    }

    /// The refusal of a command that would give a leased ticket to `site`.
    #[must_use]
    pub fn of_command(self, site: MemberId) -> CommandRefusal {
        match self {
            Self::NotASite => CommandRefusal::NotASite(site),
            Self::Excluded => CommandRefusal::Excluded(site),
            Self::Standby | Self::Membership => CommandRefusal::OnStandby(site),
            Self::Unreachable | Self::StuckFence => CommandRefusal::Unreachable(site),
            Self::Unmet(prerequisite, attribute) => CommandRefusal::Unmet(site, prerequisite, attribute),
            other => CommandRefusal::Unwilling(site, other.refusal()),
        }
    }
}

impl Occasion {
    /// The occasion on which `site` would acquire a ticket whose last lease had the token `last`.
    /// `has_yielded` means that the site lost that lease in a drill or an outage, or gave it up for a
    /// healthier site.
    ///
    /// The return of such a holder is no takeover, because no other site has run the ticket since.
    #[must_use]
    pub fn of(intent: &Intent, site: MemberId, last: Token, has_yielded: bool) -> Self {
        let returns = intent.displaces(site, last) || (has_yielded && Ballot::of(last).is_of(site));
        match () {
            () if intent.gives(site, last) => Self::Granted,
            () if returns && !planted!(ReturnIsTakeover) => Self::Held,
            () => Self::Takeover,
        }
    }
}

impl<'r> Rules<'r> {
    fn settings(self) -> &'r Settings {
        self.registers.settings()
    }

    /// Why `site` could not start the ticket now; `None` if it could, once the ticket is free.
    #[must_use]
    pub fn hindrance(
        self,
        ticket: &TicketName,
        site: MemberId,
        state: SiteState,
        occasion: Occasion,
    ) -> Option<Hindrance> {
        let when = |holds: bool, why| holds.then_some(why);
        when(self.settings().excludes(ticket, site), Hindrance::Excluded)
            .or_else(|| self.site_hindrance(site, SiteState { is_unready: false, ..state }))
            .or_else(|| when(state.was_reset, Hindrance::WasReset))
            .or_else(|| when(state.has_stuck_fence, Hindrance::StuckFence))
            .or_else(|| when(state.lacks_plan, Hindrance::NotConfigured))
            .or_else(|| self.unmet(ticket, site, occasion))
            .or_else(|| when(state.fails_check, Hindrance::CheckFailed))
            .or_else(|| when(state.is_unready, Hindrance::NotReady))
    }

    /// The rank of `site` among the candidates for `ticket`, from 0. A site whose start is in doubt comes after
    /// all others, unless a command has just given it the ticket. Any other site comes first if it `returns`:
    /// it has released the ticket for a site that now refuses it.
    #[must_use]
    pub fn rank(
        self,
        ticket: &TicketName,
        preferred: Option<MemberId>,
        site: MemberId,
        state: SiteState,
        returns: bool,
    ) -> u8 {
        let last = self.registers.ownership(ticket).token();
        let is_given = self.registers.intent(ticket).is_some_and(|it| it.gives(site, last));
        let may_fail = state.is_unready || state.has_failed_start || state.splits_group;
        let is_in_doubt = state.is_resting || (may_fail && !is_given);
        let usual = self.settings().rank(ticket, preferred, site);
        match () {
            () if is_in_doubt => {
                usual.saturating_add(u8::try_from(self.settings().sites().count()).unwrap_or(u8::MAX))
            }
            () if returns => 0,
            () => usual,
        }
    }

    /// Why `site` could start no ticket at all.
    #[must_use]
    pub fn site_hindrance(self, site: MemberId, state: SiteState) -> Option<Hindrance> {
        Some(match () {
            () if !self.settings().is_site(site) => Hindrance::NotASite,
            () if self.registers.standby_mode(site) != StandbyMode::Online => Hindrance::Standby,
            () if state.is_unreachable => Hindrance::Unreachable,
            () if !self.settings().lets_acquire(site) => Hindrance::Membership,
            () if state.lacks_vote => Hindrance::NotVoting,
            () if state.cannot_commit => Hindrance::Disk,
            () if state.has_departed => Hindrance::Departed,
            () if state.lacks_fence => Hindrance::NoFence,
            () if state.is_unready => Hindrance::NotReady,
            () => return None,
        })
    }

    /// The first prerequisite of `ticket` that `site` does not meet.
    pub(crate) fn unmet(self, ticket: &TicketName, site: MemberId, occasion: Occasion) -> Option<Hindrance> {
        // A shortcut: most tickets have no prerequisites, and this runs often.
        let conditions =
            Some(self.settings().conditions(ticket)).filter(|it| !it.prerequisites.is_empty())?;
        let (prerequisite, attribute) =
            conditions.unmet(occasion, self.registers.attributes_at(ticket, site), self.today)?;
        Some(Hindrance::Unmet(prerequisite.clone(), attribute.cloned()))
    }

    /// Why `site`, which holds `ticket` under `token`, must give it up. Without such a reason it keeps the
    /// lease, unless the ticket's leader stops.
    #[must_use]
    pub fn reason_to_leave(
        self,
        ticket: &TicketName,
        site: MemberId,
        token: Token,
        state: SiteState,
    ) -> Option<GiveUp> {
        let settings = self.settings();
        let intent = self.registers.intent(ticket);
        let is_leased = settings.tickets.get(ticket).is_some_and(|terms| terms.manual.is_none());
        Some(match () {
            () if intent.is_some_and(|intent| intent.wanted.forbids_leases()) => GiveUp::Revoked,
            () if intent.is_some_and(|intent| intent.vacate >= Some(token)) => GiveUp::Vacate,
            () if state.has_departed || settings.status(site) == MemberStatus::Leaving => GiveUp::Standby,
            () if self.registers.standby_mode(site) == StandbyMode::Vacate => GiveUp::Standby,
            () if self.unmet(ticket, site, Occasion::Held).is_some() => GiveUp::Unmet,
            () if !is_leased || state.lacks_plan || settings.excludes(ticket, site) => GiveUp::Unconfigured,
            () => return None,
        })
    }

    /// Why `site` must give up its claim to a manual ticket. Standby does not move a manual ticket.
    #[must_use]
    pub fn reason_to_disclaim(self, ticket: &TicketName, site: MemberId, state: SiteState) -> Option<GiveUp> {
        if !self.settings().is_manual(ticket) || state.lacks_plan || self.settings().excludes(ticket, site) {
            return Some(GiveUp::Unconfigured);
        }
        self.unmet(ticket, site, Occasion::Held).map(|_| GiveUp::Unmet)
    }

    /// Whether a passed check would end the rest of `site`. The check may test something other than what has
    /// failed, so it counts only where the ticket cannot bounce: once another site has taken it, not for a
    /// failback, and while one takeover remains for the loss of a site.
    #[must_use]
    pub fn may_end_rest(self, ticket: &TicketName, site: MemberId) -> bool {
        let (Some(terms), Some(intent)) =
            (self.settings().tickets.get(ticket), self.registers.intent(ticket))
        else {
            return false;
        };
        let ownership = self.registers.ownership(ticket);
        let fails_back = terms.failback && intent.wanted.preferred() == Some(Some(site));
        let takeovers = ownership.takeovers().under(intent.version).count;
        let may_bounce = fails_back || takeovers.saturating_add(1) >= terms.takeover_limit;
        !Ballot::of(ownership.token()).is_of(site) && (!may_bounce || planted!(RestBounces))
    }

    /// Whether the ticket that decides where `ticket` is held allows `site`.
    ///
    /// # Errors
    /// Another site keeps that ticket.
    pub fn check_leader(self, ticket: &TicketName, site: MemberId) -> Result<(), CommandRefusal> {
        let Some(leader) = self.settings().dependencies.leaders(ticket).last() else { return Ok(()) };
        let Some(tenancy) = self.registers.ownership(leader).held().filter(|it| it.site != site) else {
            return Ok(());
        };
        let is_under_way = self.registers.intent(leader).is_some_and(|intent| {
            let is_ending = intent.vacate >= Some(tenancy.token) || intent.attests(tenancy.token);
            is_ending && intent.wanted.preferred() == Some(Some(site))
        });
        if is_under_way { Ok(()) } else { Err(CommandRefusal::Follows(leader.clone(), tenancy.site)) }
    }

    /// The desired state after `command`, a grant or move of a leased ticket, given the quorum's `current`
    /// intent and `ownership`. Any other command changes nothing.
    ///
    /// # Errors
    /// Why the command is refused.
    pub fn give(
        self,
        command: &Command,
        current: &Intent,
        ownership: &Ownership,
    ) -> Result<Intent, CommandRefusal> {
        let (Command::Grant(ticket, site) | Command::Move(ticket, site)) = command else {
            return Ok(current.clone());
        };
        let site = *site;
        let is_move = matches!(command, Command::Move(..));
        let is_revoked = current.wanted.forbids_leases();
        if let Some(state) = current.handed_back() {
            return Err(CommandRefusal::HandedBack(state.to));
        }
        if current.paused {
            return Err(CommandRefusal::Paused);
        }
        if is_move && is_revoked {
            return Err(CommandRefusal::Revoked);
        }
        if let Some(why) = self.hindrance(ticket, site, SiteState::default(), Occasion::Granted) {
            return Err(why.of_command(site));
        }
        let held = ownership.held();
        let is_ending = held.is_some_and(|it| is_revoked || current.vacate >= Some(it.token));
        // A site that has the ticket already needs no head start when that lease ends, unless the command
        // overrides a prerequisite.
        let has_it = held.is_some_and(|it| it.site == site) && !is_ending && !planted!(HolderGetsHeadStart);
        let wanted = if has_it && self.unmet(ticket, site, Occasion::Takeover).is_none() {
            Wanted::Managed { preferred: Some(site) }
        } else {
            Wanted::Given { to: site, after: ownership.token() }
        };
        let given = Intent { wanted, vacate: current.vacated(), ..current.clone() };
        // A follower moves with its leader, so its own lease need not be vacated.
        let follows = self.settings().dependencies.leader(ticket).is_some();
        match held {
            _ if is_move && follows => Ok(given),
            // A move that is repeated between the release and the acquisition waits for the same outcome.
            None if is_move && current.wanted.preferred() == Some(Some(site)) => Ok(current.clone()),
            None if is_move => Err(CommandRefusal::NotHeld),
            None => Ok(given),
            Some(lease) if is_move && lease.site == site => Ok(given),
            // A lease that is ending may not continue, and its holder may be stopping already. So a grant to
            // that site takes a new token too.
            Some(lease)
                if is_move || (is_ending && (lease.site != site || !planted!(StoppingLeaseReported))) =>
            {
                Ok(Intent { vacate: Some(lease.token), ..given })
            }
            Some(lease) if lease.site != site && !current.attests(lease.token) && !follows => {
                Err(CommandRefusal::HeldElsewhere(lease.site))
            }
            Some(_) => Ok(given),
        }
    }
}

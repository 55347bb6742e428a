//! The effect of a grant or a move, and the running tickets that a change would stop.

use sitegate_mutant::planted;
use sitegate_protocol::{
    Command, CommandRefusal, Hindrance, Intent, LocalState, MemberId, Occasion, Registers, StandingView,
    TicketName, TicketRefusal,
};

use crate::facts::Facts;
use crate::settle::{Obstacle, Outcome, Route, Start};

/// Why a grant or a move would not bring its ticket to its site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Objection {
    /// The protocol would refuse the command.
    Refused(CommandRefusal),
    /// The command would have no effect for this reason.
    Blocked(Obstacle),
}

/// A running ticket that a change would stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stop {
    /// The ticket.
    pub ticket: TicketName,
    /// The site that runs it now.
    pub holder: MemberId,
    /// Where the ticket would run after the change.
    pub then: Outcome,
}

impl From<CommandRefusal> for Objection {
    fn from(refusal: CommandRefusal) -> Self {
        Self::Refused(refusal)
    }
}

impl Stop {
    /// The gate before every voluntary stop: whether the holder can give a receipt, and a site can start the
    /// ticket.
    #[must_use]
    pub const fn is_safe(&self) -> bool {
        matches!(
            self.then,
            Outcome::Starts(Start { route: Route::Receipt(_) | Route::Lease(_), is_unready: false, .. })
        )
    }
}

impl Facts<'_> {
    /// The `tickets` that run by these facts, but not by the facts `after` a change.
    pub fn stops<'t>(&self, after: &Facts<'_>, tickets: impl Iterator<Item = &'t TicketName>) -> Vec<Stop> {
        let stop = |ticket: &TicketName| {
            let Outcome::Runs(holder) = self.settle(ticket) else { return None };
            let then = Some(after.settle(ticket)).filter(|then| *then != Outcome::Runs(holder))?;
            Some(Stop { ticket: ticket.clone(), holder, then })
        };
        tickets.filter_map(stop).collect()
    }

    /// Tries a grant or a move, and on success adds it to these facts. `is_starting` selects the tickets
    /// whose services have not started yet.
    ///
    /// # Errors
    /// Why the site would not get the ticket.
    pub fn give(
        &mut self,
        command: &Command,
        is_starting: impl Fn(&TicketName) -> bool,
    ) -> Result<Route, Objection> {
        let (Command::Grant(ticket, site)
        | Command::GrantUnasked(ticket, site)
        | Command::Move(ticket, site)) = command
        else {
            return Ok(Route::Stays);
        };
        if self.snapshot.view.standing != StandingView::Voting {
            return Err(CommandRefusal::NotVoting.into());
        }
        let is_manual = self.settings.is_manual(ticket);
        if matches!(command, Command::GrantUnasked(..)) && !is_manual {
            return Err(CommandRefusal::NotManual.into());
        }
        if !self.settings.is_site(*site) {
            return Err(CommandRefusal::NotASite(*site).into());
        }
        self.rules().check_leader(ticket, *site)?;
        self.ticket(ticket).ok_or(CommandRefusal::NoSuchTicket)?;
        if is_manual {
            let route = self.give_manual(command, ticket, *site)?;
            self.claims.insert(ticket.clone(), *site);
            return Ok(route);
        }
        if matches!(command, Command::Move(..)) {
            self.ask(ticket, *site, is_starting)?;
        }
        let mut current = self.intent(ticket).cloned().unwrap_or_else(Intent::initial);
        current.paused &= !planted!(DryRunOverlooksPause);
        let intent = self.rules().give(command, &current, self.ownership(ticket))?;
        self.intents.insert(ticket.clone(), Intent { version: current.version + 1, ..intent });
        self.route_to(ticket, *site).inspect_err(|_| drop(self.intents.remove(ticket)))
    }

    /// Whether this member is fencing a lease of `ticket` that it has lost. Unlike a planned stop, that does
    /// not show in the registers.
    #[must_use]
    pub fn fences_lost_lease(&self, ticket: &TicketName) -> bool {
        let local = self.ticket(ticket).and_then(|it| it.view.local.as_ref());
        local.is_some_and(|it| it.state == LocalState::Fencing)
            && !self.settings.is_manual(ticket)
            && self.release_by(ticket, self.settings.me).is_none()
    }

    /// Why `site` does not answer about `ticket` although it is reachable, as a clause that names the site. The
    /// protocol sees only the silence, and refuses with [`CommandRefusal::Unreachable`].
    #[must_use]
    pub fn why_silent(&self, ticket: &TicketName, site: MemberId) -> Option<String> {
        let state = self.state(site, ticket);
        let hindered = |why| Some(self.prospects.describe_hindrance(site, &why));
        match self.release_by(ticket, site) {
            _ if state.lacks_vote => hindered(Hindrance::NotVoting),
            _ if state.cannot_commit => hindered(Hindrance::Disk),
            _ if self.settings.is_manual(ticket)
                && !state.is_unreachable
                && let Some(other) = self.settings.sites().find(|other| self.is_cut(*other, site)) =>
            {
                Some(format!(
                    "{} receives nothing from {}",
                    self.prospects.name(other),
                    self.prospects.name(site)
                ))
            }
            Some(Err(obstacle)) => Some(self.prospects.describe(&obstacle)),
            Some(Ok(_)) => Some(format!("{} is still stopping {ticket}", self.prospects.name(site))),
            None => self.prospects.member(site)?.why_fencing(ticket),
        }
    }

    /// The answer of `site` to the question with which a move begins.
    fn ask(
        &self,
        ticket: &TicketName,
        site: MemberId,
        is_starting: impl Fn(&TicketName) -> bool,
    ) -> Result<(), Objection> {
        let state = self.state(site, ticket);
        // A site answers once it has stopped the ticket, which takes a receipt.
        let is_stuck = state.has_stuck_fence || matches!(self.release_by(ticket, site), Some(Err(_)));
        if state.is_unreachable || state.lacks_vote || state.cannot_commit || is_stuck {
            return Err(CommandRefusal::Unreachable(site).into());
        }
        if self.settle(ticket) == Outcome::Runs(site) {
            return Ok(());
        }
        // A request for several tickets waits for those that it has moved before.
        let has_started = |needed: &TicketName| {
            self.intents.contains_key(needed)
                || (matches!(self.settle(needed), Outcome::Runs(_)) && !is_starting(needed))
        };
        let hindrance = self.hindrance(ticket, site, Occasion::Held);
        let depends = || !self.settings.dependencies.needs(ticket).after.iter().all(has_started);
        let refusal = match hindrance.filter(|why| why.is_firm() || !self.is_forced) {
            Some(why @ (Hindrance::NotReady | Hindrance::WasReset)) => return Err(hindered(site, why)),
            // A site runs its check last.
            Some(Hindrance::CheckFailed) if !state.is_unready && depends() => TicketRefusal::Dependency,
            Some(why) => why.refusal(),
            None if depends() => TicketRefusal::Dependency,
            None => return Ok(()),
        };
        Err(CommandRefusal::Unwilling(site, refusal).into())
    }

    /// How `site` gets a ticket whose desired state gives it there. Whether the holder can give a receipt is
    /// left to [`Self::stops`].
    fn route_to(&self, ticket: &TicketName, site: MemberId) -> Result<Route, Objection> {
        let outcome = self.settle(ticket);
        if outcome == Outcome::Runs(site) {
            return Ok(Route::Stays);
        }
        match (self.hindrance(ticket, site, Occasion::Granted).filter(Hindrance::is_firm), outcome) {
            (Some(why @ Hindrance::WasReset), _) => Err(hindered(site, why)),
            (Some(why), _) => Err(why.of_command(site).into()),
            (None, Outcome::Starts(start)) if start.site == site => Ok(start.route),
            (None, Outcome::Runs(other) | Outcome::Starts(Start { site: other, .. })) => {
                Err(CommandRefusal::WentTo(other).into())
            }
            (None, Outcome::Nowhere(obstacle)) => match *obstacle.root() {
                Obstacle::NoReceipt(holder, _) => Ok(Route::Receipt(holder)),
                Obstacle::Unconfirmed { holder, .. } => Ok(Route::Attestation(holder)),
                _ if matches!(obstacle, Obstacle::Waits(..)) => {
                    Err(CommandRefusal::Unwilling(site, TicketRefusal::Dependency).into())
                }
                _ => Err(Objection::Blocked(obstacle)),
            },
        }
    }

    /// The sites settle a command about a manual ticket among themselves, so this follows the order of their
    /// messages.
    fn give_manual(
        &self,
        command: &Command,
        ticket: &TicketName,
        site: MemberId,
    ) -> Result<Route, Objection> {
        let claims = self.ticket(ticket).into_iter().flat_map(|it| &it.view.claims);
        let others: Vec<_> = claims.map(|(holder, _)| *holder).filter(|holder| *holder != site).collect();
        let holder = self.ownership(ticket).held().map(|tenancy| tenancy.site);
        let silent = self.settings.sites().find(|other| {
            let state = self.state(*other, ticket);
            state.is_unreachable || state.lacks_vote || state.cannot_commit || self.is_cut(site, *other)
        });
        let unfenced =
            self.settings.sites().find(|it| Some(*it) != holder && self.state(*it, ticket).lacks_fence);
        // The holder acquires nothing, so it runs no check.
        let counts = |why: &Hindrance| {
            why.is_firm() && (holder != Some(site) || why.refusal() != TicketRefusal::CheckFailed)
        };
        let hindrance = self.hindrance(ticket, site, Occasion::Granted).filter(counts);
        Ok(match (command, others.first().copied(), silent) {
            (Command::Move(..), ..) if holder.is_none() => Err(CommandRefusal::NotHeld),
            _ if self.state(site, ticket).is_unreachable => Err(CommandRefusal::Unreachable(site)),
            _ if let Some(why) = hindrance => Err(why.of_manual(site)),
            (_, None, _) if holder == Some(site) => Ok(Route::Stays),
            (Command::GrantUnasked(..), other, _) => Ok(other.map_or(Route::Free, Route::Forced)),
            (Command::Move(..), _, Some(silent)) => Err(CommandRefusal::Unreachable(silent)),
            (Command::Move(..), ..) if let Some(other) = unfenced => Err(Hindrance::NoFence.of_manual(other)),
            (Command::Move(..), Some(other), None) if holder != Some(site) => {
                // A move stops only one of two holders.
                let second = others.iter().find(|it| Some(**it) != holder);
                second.map_or(Ok(Route::Receipt(other)), |it| Err(CommandRefusal::ClaimedBy(*it)))
            }
            (_, Some(other), _) => Err(CommandRefusal::ClaimedBy(other)),
            (_, None, Some(silent)) => Err(CommandRefusal::Unanswered(silent)),
            (_, None, None) => unfenced.map_or(Ok(Route::Free), |it| Err(CommandRefusal::Unanswered(it))),
        }?)
    }

    /// Whether `site` reports that it receives nothing from `other`.
    fn is_cut(&self, site: MemberId, other: MemberId) -> bool {
        self.prospects.member(site).is_some_and(|it| it.unheard.contains(&other))
    }
}

fn hindered(site: MemberId, why: Hindrance) -> Objection {
    Objection::Blocked(Obstacle::Hindered(vec![(site, why)]))
}

//! The values that a site proposes, given a quorum of promises.

use sitegate_mutant::planted;
use sitegate_types::{Now, Span};

use super::Site;
use crate::ids::{Ballot, TicketName, Token};
use crate::key::Key;
use crate::member::consensus::round::{Aim, Found, Knowledge, Round};
use crate::member::leases::alone;
use crate::member::leases::deadlines;
use crate::member::leases::flapping;
use crate::member::leases::tenure::FORGIVEN_AFTER;
use crate::member::leases::ticket::{Local, State};
use crate::member::lost_hosts;
use crate::note::Note;
use crate::ownership::{FreeReason, Ownership, Takeover, Takeovers, Tenancy};
use crate::revision::Revision;
use crate::value::{Intent, Standby, StandbyMode};

impl Site<'_> {
    /// Completes any desired state that may not be chosen yet, so that this site never acts on a value that
    /// is then lost. Returns whether the round must wait for that. A renewal does not wait.
    pub(crate) fn completes_desired(
        &mut self,
        now: Now,
        ticket: &TicketName,
        round: &Round,
        known: &Knowledge,
    ) -> bool {
        let goes_on = matches!(round.aim, Aim::Renew | Aim::Resume) && !planted!(DesiredStateOverlooked);
        let waits = matches!(round.aim, Aim::Acquire | Aim::Settle);
        if !(goes_on || waits) || planted!(ActsOnUnchosenDesiredState) {
            return false;
        }
        let is_open = |(desired, key): &(&Found, Key)| {
            !desired.chosen && (known.desired.is_none() || !matches!(key, Key::Intent(_)))
        };
        let open = known.desired_states(ticket, self.cx.me()).into_iter().find(is_open);
        if let Some((desired, key)) = &open {
            desired.accepted.iter().for_each(|accepted| self.proposer.saw(key, accepted.ballot));
            self.begin_round(now, key, 0, Aim::Complete);
        }
        open.is_some() && waits
    }

    /// The ownership to propose; `None` if there is nothing to propose.
    pub(crate) fn claim(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        round: &Round,
        known: &Knowledge,
    ) -> Option<Ownership> {
        let found = known.ownership.accepted.as_ref().and_then(|a| a.value.ownership()).cloned();
        let found = found.unwrap_or(Ownership::NEVER);
        let desired = known.intent.accepted.as_ref().and_then(|a| a.value.intent()).cloned();
        let desired = desired.unwrap_or_else(Intent::initial);
        let mode = known.standby.accepted.as_ref().and_then(|a| a.value.standby()).map(|s: &Standby| s.mode);
        let mode = mode.filter(|_| !planted!(StandbyIgnored));
        match round.aim {
            // Choose the lease again, so that this site learns of it and waits.
            _ if found.held().is_some_and(|t| lost_hosts::is_predecessors_lease(self.cx, ticket, t)) => {
                Some(found)
            }
            Aim::Acquire if self.catches_up(now, &known.configuration) => None,
            Aim::Acquire if mode.unwrap_or(StandbyMode::Online) == StandbyMode::Online => {
                let printed = known.attributes.accepted.as_ref().and_then(|a| a.value.attributes());
                let last = local
                    .last_tenure(found.token())
                    .filter(|_| !planted!(GrantUsedUp))
                    .unwrap_or(found.token());
                let occasion = self.occasion(ticket, local, Some(&desired), last);
                let today = self.cx.rules(now).today;
                if self
                    .cx
                    .settings
                    .conditions(ticket)
                    .unmet(occasion, printed.map(|printed| &**printed), today)
                    .is_some()
                {
                    // This site may not know these attributes yet. It must learn them, or it would keep
                    // trying.
                    self.begin_round(now, &Key::Attributes(ticket.clone(), self.cx.me()), 0, Aim::Complete);
                    return None;
                }
                local.preceding = (!self.cx.settings.prerequisites(ticket).is_empty()).then_some(last);
                self.acquisition(now, ticket, local, round.ballot, &found, &desired)
            }
            Aim::Renew | Aim::Resume => self.continuation(ticket, local, &found),
            Aim::Release(token) => self.release(ticket, local, &found, token, &desired),
            Aim::Settle => Some(self.settlement(ticket, local, found, &desired)),
            _ => None,
        }
    }

    /// Whether the quorum knows a newer configuration, which may keep this site from the ticket. A round then
    /// fetches its text.
    fn catches_up(&mut self, now: Now, configuration: &Found) -> bool {
        let Some(newest) = &configuration.accepted else { return false };
        let is_behind = newest.value.revision().is_some_and(|revision| self.cx.is_older_than(revision));
        if is_behind && !self.cx.awaits_settings() {
            self.proposer.saw(&Revision::CURRENT, newest.ballot);
            self.begin_round(now, &Revision::CURRENT, 0, Aim::Complete);
        }
        is_behind
    }

    fn acquisition(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        ballot: Ballot,
        found: &Ownership,
        intent: &Intent,
    ) -> Option<Ownership> {
        if intent.paused || intent.wanted.forbids_leases() || !self.fence_up || !self.cx.takes_tickets() {
            return None;
        }
        let me = self.cx.me();
        if found.held().is_some_and(|t| self.waits_for_confirmation(t, intent)) {
            return Some(found.clone()); // commit it again, so that this site learns it and waits
        }
        if matches!(found, Ownership::Free { last_token, .. } if intent.vacate == Some(*last_token))
            && intent.wanted.preferred() != Some(Some(me))
        {
            local.failback_at = Some(now.boot.plus(FORGIVEN_AFTER)); // the preferred site has not taken the ticket
        }
        let Some(takeovers) = self.takeovers_after(ticket, local, found, intent.version) else {
            local.reported_token =
                found.held().filter(|t| t.site == me).map(|t| t.token).or(local.reported_token);
            return None;
        };
        let settings = self.cx.settings.tickets.get(ticket)?;
        let is_suspended = found.held().map_or_else(|| found != self.cx.ownership(ticket), |t| t.site != me);
        if is_suspended && self.cx.settings.takeover_delay(ticket, takeovers).is_some() {
            return Some(found.clone()); // commit it again, so that this site learns it and waits
        }
        if local.receipt >= Some(ballot.token()) && !planted!(ReceiptsIgnored) {
            return None; // the fence daemon would refuse this token
        }
        if intent.attests(ballot.token()) {
            // The ticket was manual, and this site has missed the attested claim.
            self.proposer.saw(&Key::Ownership(ticket.clone()), Ballot::of(intent.attested?));
            return None;
        }
        let (acquire_after, takeover, has_deadline) = self.next_terms(ticket, None, false)?;
        let again = planted!(TokenUsedAgain);
        let token = if again { found.token().max(Ballot::ZERO.token()) } else { ballot.token() };
        let expire = settings.expire;
        let proof = match found {
            Ownership::Free { proof, .. } => *proof,
            Ownership::Held(tenancy) if tenancy.site == me => FreeReason::Receipt,
            Ownership::Held(tenancy) if intent.attests(tenancy.token) => FreeReason::Attested,
            Ownership::Held(_) => FreeReason::Waited,
        };
        // A proposal of this site that never became a lease has the same predecessor as this one.
        if found.held().is_none_or(|tenancy| local.never_armed != Some(tenancy.token)) {
            self.cx.note(Note::Follows(ticket.clone(), found.token(), proof));
        }
        Some(Ownership::Held(Tenancy {
            site: me,
            incarnation: self.cx.life.incarnation,
            token,
            expire,
            acquire_after,
            takeover,
            has_deadline,
            takeovers,
        }))
    }

    /// Whether `tenancy` of another site may not be taken over before a receipt or an attestation.
    fn waits_for_confirmation(&self, tenancy: &Tenancy, intent: &Intent) -> bool {
        tenancy.site != self.cx.me()
            && tenancy.needs_confirmation(Some(intent))
            && !planted!(ConfirmedNotAwaited)
    }

    /// The count of takeovers under intent `version` if this site takes over from `found`; `None` if it must
    /// not.
    fn takeovers_after(
        &self,
        ticket: &TicketName,
        local: &Local,
        found: &Ownership,
        version: u64,
    ) -> Option<Takeovers> {
        let me = self.cx.me();
        let before = found.takeovers();
        let takeovers = match found.held() {
            Some(tenancy) if tenancy.site != me => before.another(version),
            Some(tenancy) if local.never_armed != Some(tenancy.token) => {
                let has_receipt = local.receipt >= Some(tenancy.token) || planted!(TakesOwnUnfenced);
                has_receipt.then(|| {
                    flapping::after(
                        self.cx,
                        ticket,
                        before,
                        version,
                        !local.lapsed && !flapping::is_return_free(self.cx, ticket, local.has_failed()),
                    )
                })?
            }
            None if local.counted_loss == Some(found.token()) => {
                Takeovers { count: before.under(version).count.saturating_sub(1), under: version }
            }
            _ => before.under(version),
        };
        // A follower changes sites only with its leader, whose own count ends any loop.
        let has_followed =
            self.cx.settings.dependencies.leader(ticket).is_some() && !Ballot::of(found.token()).is_of(me);
        Some(if has_followed { Takeovers::NONE.under(version) } else { takeovers })
    }

    /// The delay that `takeover-limit` imposes on this site, by its own registers.
    pub(super) fn flap_delay(&self, ticket: &TicketName, local: &Local) -> Option<Span> {
        let version = self.cx.intent(ticket).map_or(0, |intent| intent.version);
        self.cx
            .settings
            .takeover_delay(ticket, self.takeovers_after(ticket, local, self.cx.ownership(ticket), version)?)
    }

    /// This site's lease with the current terms, for a renewal or resumption.
    fn continuation(&self, ticket: &TicketName, local: &Local, found: &Ownership) -> Option<Ownership> {
        let (token, forgiven) = match &local.state {
            State::Resuming { token, .. } => (*token, false),
            _ if local.failed_drill == Some(found.token()) && local.state.tenure().is_none() => {
                let tenancy = found.held().filter(|tenancy| tenancy.site == self.cx.me())?;
                return Some(Ownership::Held(Tenancy { takeover: Takeover::Confirmed, ..tenancy.clone() }));
            }
            state => {
                let tenure = state.tenure()?;
                (tenure.terms.token, tenure.forgiven_at() <= self.heartbeats.last_beat().boot)
            }
        };
        let tenancy = found.held().filter(|t| t.site == self.cx.me() && t.token == token)?;
        let settings = self.cx.settings.tickets.get(ticket);
        let takeovers =
            if forgiven { Takeovers::NONE.under(tenancy.takeovers.under) } else { tenancy.takeovers };
        let expire = settings.map(|terms| terms.expire).filter(|expire| match &local.state {
            State::Held(tenure) => deadlines::may_propose(self.cx, ticket, tenure, *expire),
            _ => false,
        });
        let (acquire_after, takeover, has_deadline) = self
            .next_terms(ticket, Some(tenancy), local.state.tenure().is_some_and(|tenure| tenure.is_alone))
            .unwrap_or((tenancy.acquire_after, tenancy.takeover, tenancy.has_deadline));
        Some(Ownership::Held(Tenancy {
            incarnation: self.cx.life.incarnation,
            expire: expire.unwrap_or(tenancy.expire),
            acquire_after,
            takeover,
            has_deadline,
            takeovers,
            ..tenancy.clone()
        }))
    }

    /// The `acquire_after`, `takeover` and `has_deadline` for a new lease, or for the continuation of a
    /// `running` one.
    pub(super) fn next_terms(
        &self,
        ticket: &TicketName,
        running: Option<&Tenancy>,
        is_alone: bool,
    ) -> Option<(Span, Takeover, bool)> {
        let (acquire_after, takeover) = self.cx.settings.takeover_terms(ticket, running)?;
        let has_deadline = alone::needs_deadline(self.cx, ticket, is_alone);
        Some((acquire_after, if has_deadline { takeover } else { Takeover::Confirmed }, has_deadline))
    }

    fn release(
        &self,
        ticket: &TicketName,
        local: &Local,
        found: &Ownership,
        token: Token,
        intent: &Intent,
    ) -> Option<Ownership> {
        let Some(tenancy) = found.held().filter(|t| t.site == self.cx.me() && t.token == token) else {
            return Some(found.clone()); // others have moved on: commit it again, so that this site learns it
        };
        let State::Stopped { lost, .. } = local.state else { return None };
        if !self.trusts_receipt(ticket, local) {
            return None;
        }
        let takeovers = tenancy.takeovers;
        let is_retreat = local.retreat.as_ref().is_some_and(|it| it.token == token);
        let version = intent.version.max(self.cx.intent(ticket).map_or(0, |i| i.version));
        Some(Ownership::Free {
            last_token: token,
            proof: FreeReason::Receipt,
            takeovers: flapping::after(
                self.cx,
                ticket,
                takeovers,
                version,
                (lost && !local.lapsed && !is_retreat) || local.counted_loss == Some(token),
            ),
        })
    }
}

//! What a site proposes about who holds the ticket, by what a quorum of promises knows (docs/dev/protocol.md, "Who acquires").

use sitegate_mutant::planted;

use super::Site;
use crate::ids::{Ballot, TicketName, Token};
use crate::key::Key;
use crate::member::round::{Aim, Found, Knowledge, Round};
use crate::member::tenure::FORGIVEN_AFTER;
use crate::member::ticket::{Local, State};
use crate::note::Note;
use crate::ownership::{FreeReason, Ownership, Takeover, Takeovers, Tenancy};
use crate::value::{Intent, Standby, StandbyMode, Wanted};
use sitegate_types::Now;

impl Site<'_> {
    /// Wishes that may not be chosen yet are completed before this site acts on them, so that it acts on none that gets lost.
    /// True if there is one that the round must wait for: a tenure goes on meanwhile.
    pub(in crate::member) fn completes_wish(
        &mut self,
        now: Now,
        ticket: &TicketName,
        round: &Round,
        known: &Knowledge,
    ) -> bool {
        let goes_on = matches!(round.aim, Aim::Renew | Aim::Resume) && !planted!(WishOverlooked);
        let waits = matches!(round.aim, Aim::Acquire | Aim::Settle);
        if !(goes_on || waits) || planted!(ActsOnUnchosenWish) {
            return false;
        }
        let is_open = |(wish, key): &(&Found, Key)| {
            !wish.chosen && (known.wish.is_none() || !matches!(key, Key::Intent(_)))
        };
        let open = known.wishes(ticket, self.cx.me()).into_iter().find(is_open);
        if let Some((wish, key)) = &open {
            wish.accepted.iter().for_each(|accepted| self.proposer.saw(key, accepted.ballot));
            self.begin_round(now, key, 0, Aim::Complete);
        }
        open.is_some() && waits
    }

    /// What to propose; `None` if there is nothing, for now or for good.
    pub(in crate::member) fn claim(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        round: &Round,
        known: &Knowledge,
    ) -> Option<Ownership> {
        let found = known.ownership.accepted.as_ref().and_then(|a| a.value.ownership()).cloned();
        let found = found.unwrap_or(Ownership::NEVER);
        let wish = known.intent.accepted.as_ref().and_then(|a| a.value.intent()).cloned();
        let wish = wish.unwrap_or_else(Intent::initial);
        let mode = known.standby.accepted.as_ref().and_then(|a| a.value.standby()).map(|s: &Standby| s.mode);
        let mode = mode.filter(|_| !planted!(StandbyIgnored));
        match round.aim {
            Aim::Acquire if mode.unwrap_or(StandbyMode::Online) == StandbyMode::Online => {
                let said = known.attributes.accepted.as_ref().and_then(|a| a.value.attributes());
                let last = local
                    .last_tenure(found.token())
                    .filter(|_| !planted!(GrantUsedUp))
                    .unwrap_or(found.token());
                if self.is_kept_away(now, ticket, &wish, last, said.map(|said| &**said)) {
                    // By what this site may not know yet: then it has to, or it would go on trying.
                    self.begin_round(now, &Key::Attributes(ticket.clone(), self.cx.me()), 0, Aim::Complete);
                    return None;
                }
                local.preceding = (!self.cx.settings.prerequisites(ticket).is_empty()).then_some(last);
                self.acquisition(now, ticket, local, round.ballot, &found, &wish)
            }
            Aim::Renew | Aim::Resume => self.continuation(ticket, local, &found),
            Aim::Release(token) => self.release(ticket, local, &found, token, &wish),
            Aim::Settle => Some(self.settlement(local, found, &wish)),
            _ => None,
        }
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
        if intent.paused || intent.wanted == Wanted::Revoked || !self.fence_up || !self.cx.takes_tickets() {
            return None;
        }
        let me = self.cx.me();
        if found.held().is_some_and(|t| self.waits_for_confirmation(t, intent)) {
            return Some(found.clone()); // committed again, so that this site knows it too and waits
        }
        if matches!(found, Ownership::Free { last_token, .. } if intent.vacate == Some(*last_token))
            && intent.wanted.preferred() != Some(Some(me))
        {
            local.failback_at = Some(now.boot.plus(FORGIVEN_AFTER)); // whom it was given up for has not taken it
        }
        let Some(takeovers) = self.takeovers_after(local, found, intent) else {
            local.hearsay = found.held().filter(|t| t.site == me).map(|t| t.token).or(local.hearsay);
            return None;
        };
        let settings = self.cx.settings.tickets.get(ticket)?;
        if takeovers.count > settings.takeover_limit && !planted!(FlapsForEver) {
            self.cx.note(Note::Flapping(ticket.clone()));
            self.begin_round(now, &Key::Intent(ticket.clone()), 0, Aim::Flap);
            return None;
        }
        if local.receipt >= Some(ballot.token()) && !planted!(ReceiptsIgnored) {
            return None; // the fence daemon would refuse this token
        }
        let (acquire_after, takeover) = self.cx.settings.takeover_terms(ticket, None)?;
        let again = planted!(TokenUsedAgain);
        let token = if again { found.token().max(Ballot::ZERO.token()) } else { ballot.token() };
        Some(Ownership::Held(Tenancy {
            site: me,
            incarnation: self.cx.life.incarnation,
            token,
            expire: settings.expire,
            acquire_after,
            takeover,
            takeovers,
        }))
    }

    /// Whether `tenancy` of another site may not be taken over before a receipt or an attestation.
    fn waits_for_confirmation(&self, tenancy: &Tenancy, intent: &Intent) -> bool {
        tenancy.site != self.cx.me()
            && tenancy.takeover == Takeover::Confirmed
            && !intent.attests(tenancy.token)
            && !planted!(ConfirmedNotAwaited)
    }

    /// The count of takeovers if this site takes over from `found`; `None` if it must not.
    fn takeovers_after(&self, local: &Local, found: &Ownership, intent: &Intent) -> Option<Takeovers> {
        let Some(tenancy) = found.held() else { return Some(found.takeovers().under(intent.version)) };
        if tenancy.site == self.cx.me() {
            if local.never_armed == Some(tenancy.token) {
                return Some(tenancy.takeovers.under(intent.version));
            }
            let receipt = local.receipt >= Some(tenancy.token) || planted!(TakesOwnUnfenced);
            return receipt.then(|| tenancy.takeovers.another(intent.version));
        }
        Some(tenancy.takeovers.another(intent.version))
    }

    /// The tenure of this site that is renewed or resumed, under today's terms.
    fn continuation(&self, ticket: &TicketName, local: &Local, found: &Ownership) -> Option<Ownership> {
        let (token, forgiven) = match &local.state {
            State::Resuming { token, .. } => (*token, false),
            state => {
                let tenure = state.tenure()?;
                (tenure.terms.token, tenure.forgiven_at() <= self.pulse.last_beat().boot)
            }
        };
        let tenancy = found.held().filter(|t| t.site == self.cx.me() && t.token == token)?;
        let settings = self.cx.settings.tickets.get(ticket);
        let takeovers =
            if forgiven { Takeovers::NONE.under(tenancy.takeovers.under) } else { tenancy.takeovers };
        let expire = settings.map(|terms| terms.expire).filter(|expire| match &local.state {
            State::Held(tenure) => self.cx.may_propose(ticket, tenure, *expire),
            _ => false,
        });
        let (acquire_after, takeover) = self
            .cx
            .settings
            .takeover_terms(ticket, Some(tenancy))
            .unwrap_or((tenancy.acquire_after, tenancy.takeover));
        Some(Ownership::Held(Tenancy {
            incarnation: self.cx.life.incarnation,
            expire: expire.unwrap_or(tenancy.expire),
            acquire_after,
            takeover,
            takeovers,
            ..tenancy.clone()
        }))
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
            return Some(found.clone()); // others have moved on: committed again, so that this site learns of it
        };
        let State::Stopped { lost, .. } = local.state else { return None };
        let takeovers = tenancy.takeovers;
        let version = intent.version.max(self.cx.intent(ticket).map_or(0, |i| i.version));
        Some(Ownership::Free {
            last_token: token,
            proof: FreeReason::Receipt,
            takeovers: if lost { takeovers.another(version) } else { takeovers },
        })
    }
}

//! What the rounds about wishes propose: each changes its own fields and no other (docs/dev/protocol.md, "Desired state").

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_mutant::planted;

use super::{Commands, Pending, Question, Stage};
use crate::attributes::{Attributes, Occasion};
use crate::author::Author;
use crate::command::{Command, CommandId, CommandRefusal, Done, Reply};
use crate::ids::{Epoch, MemberId, TicketName};
use crate::key::Key;
use crate::member::context::Context;
use crate::member::round::{Aim, Found};
use crate::membership::Membership;
use crate::ownership::Ownership;
use crate::revision::Revision;
use crate::value::{Intent, Standby, StandbyMode, Value, Wanted};
use sitegate_types::Now;

impl Commands {
    /// The intent that a round with this aim proposes; `None` if there is nothing to propose.
    pub(in crate::member) fn intent(
        &mut self,
        cx: &mut Context,
        aim: Aim,
        found: &Found,
        ownership: &Found,
    ) -> Option<Intent> {
        let current = found.accepted.as_ref().and_then(|a| a.value.intent()).cloned();
        let held = ownership.accepted.as_ref().and_then(|a| a.value.ownership()).cloned();
        let held = held.unwrap_or(Ownership::NEVER);
        let by_sitegate = |current: Intent, reason: &str| Intent {
            version: current.version + 1,
            author: Author { who: "sitegate".into(), via: Some(cx.settings.me) },
            reason: reason.into(),
            request: 0,
            ..current
        };
        match (aim, current) {
            (Aim::Complete, current) => current,
            (Aim::Flap, Some(current)) if !current.paused => {
                Some(Intent { paused: true, ..by_sitegate(current, "too many takeovers") })
            }
            (Aim::PauseAfterRecovery, current) => {
                let current = current.unwrap_or_else(Intent::initial);
                let dead = held.held().filter(|tenancy| !cx.settings.members.contains_key(&tenancy.site));
                let attested = current.attested.max(dead.map(|tenancy| tenancy.token));
                Some(Intent { paused: true, attested, ..by_sitegate(current, "the majority was lost") })
            }
            (Aim::Failback(site, token), Some(current)) => {
                let wanted = current.wanted.preferred() == Some(Some(site)) && !current.paused;
                (wanted && held.token() == token).then(|| Intent {
                    vacate: Some(token),
                    ..by_sitegate(current, "fails back to the preferred site")
                })
            }
            (Aim::Command(id) | Aim::Grant(id), current) => self.command_intent(cx, id, current, held),
            _ => None,
        }
    }

    fn command_intent(
        &mut self,
        cx: &mut Context,
        id: CommandId,
        current: Option<Intent>,
        held: Ownership,
    ) -> Option<Intent> {
        let current = current.unwrap_or_else(Intent::initial);
        let pending = self.pending.get_mut(&id)?;
        let caller = &pending.caller;
        let written = caller.request != 0 && current.request == caller.request;
        // Of many tickets of a dead site one may have become free meanwhile: there is nothing left to vouch for.
        let over = pending.vouched.len() > 1 && !held.held().is_some_and(|t| pending.vouches_for(t));
        let next = if written || over || matches!(pending.command, Command::Inspect(_)) {
            Ok(current)
        } else {
            next_intent(cx, pending, &current, &held).map(|changed| Intent {
                version: current.version + 1,
                author: Author { who: Author::shorten(&caller.who), via: Some(cx.me()) },
                reason: Author::shorten(&caller.reason),
                request: caller.request,
                ..changed
            })
        };
        match next {
            Ok(intent) => {
                pending.seen = held;
                pending.wrote = Some(intent.clone());
                Some(intent)
            }
            Err(refusal) => {
                self.answer(cx, id, Reply::Refused(refusal));
                None
            }
        }
    }

    /// What a round with this aim proposes that a site should do about tickets.
    pub(in crate::member) fn standby(&self, cx: &Context, aim: Aim, found: &Found) -> Option<Standby> {
        let current = found.accepted.as_ref().and_then(|a| a.value.standby()).cloned();
        let Aim::Command(id) = aim else { return current.filter(|_| aim == Aim::Complete) };
        let pending = self.pending.get(&id)?;
        let Command::Standby(_, mode) = pending.command else { return None };
        let current = current.unwrap_or_else(Standby::initial);
        let request = pending.caller.request;
        if request != 0 && current.request == request {
            return Some(current);
        }
        let author = Author { who: Author::shorten(&pending.caller.who), via: Some(cx.me()) };
        Some(Standby { version: current.version + 1, mode, author, request })
    }

    /// What a round with this aim proposes to be said about a ticket at a site.
    pub(in crate::member) fn attributes(
        &mut self,
        cx: &mut Context,
        aim: Aim,
        found: &Found,
    ) -> Option<Arc<Attributes>> {
        let current = found.accepted.as_ref().and_then(|a| a.value.attributes()).cloned();
        let Aim::Command(id) = aim else { return current.filter(|_| aim == Aim::Complete) };
        let pending = self.pending.get(&id)?;
        let current = current.unwrap_or_default();
        let request = pending.caller.request;
        let change = match &pending.command {
            Command::Attribute(_, _, change) => change,
            Command::Forget(_) => {
                return Some(Arc::new(Attributes {
                    version: current.version + 1,
                    of: BTreeMap::new(),
                    request,
                }));
            }
            _ => return None,
        };
        if request != 0 && current.request == request {
            return Some(current);
        }
        let next = Arc::unwrap_or_clone(current).changed(change, request);
        if next.is_none() {
            self.answer(cx, id, Reply::Refused(CommandRefusal::NoSuchAttribute));
        }
        next.map(Arc::new)
    }

    /// What command `id` proposes: today's members in the next epoch, one of them with another identity.
    pub(in crate::member) fn readmission(&mut self, cx: &mut Context, id: CommandId) -> Option<Value> {
        let mut next = cx.memory.own().formation.clone()?;
        let readmission = self.pending.get(&id).and_then(|pending| pending.readmission)?;
        if next.of.get(&readmission.member) != Some(&readmission.replaces) {
            let done = cx.is_readmitted(&readmission).then_some(Done::Readmitted(next.epoch));
            self.answer(cx, id, done.map_or(Reply::Refused(CommandRefusal::Overruled), Reply::Done));
            return None;
        }
        next.epoch = Epoch(next.epoch.0 + 1);
        next.of.insert(readmission.member, readmission.identity);
        let Some(current) = &cx.settings.membership else { return Some(Value::Identities(next)) };
        let mut next = Membership { identities: next, ..(**current).clone() };
        next.members.entry(readmission.member).and_modify(|entry| entry.readmitted = true);
        Some(Value::Membership(Arc::new(next)))
    }

    /// A wish of a command is chosen: what remains is to see it come true.
    pub(in crate::member) fn written(&mut self, cx: &mut Context, now: Now, id: CommandId, key: &Key) {
        if let Some(Pending { readmission: Some(readmission), .. }) = self.pending.get(&id)
            && !cx.is_readmitted(readmission)
        {
            return self.soon(cx, now); // somebody else's readmission had to be finished first
        }
        let Some(pending) = self.pending.get_mut(&id) else { return };
        let Stage::Writing(open) = &mut pending.stage else { return };
        open.remove(key);
        if !open.is_empty() {
            return;
        }
        let tickets = match &pending.command {
            Command::Configure(draft) if *key == Revision::CURRENT => {
                let reply = Self::reply_to_draft(cx, draft);
                return self.answer(cx, id, reply);
            }
            Command::Configure(_) => {
                open.insert(Revision::CURRENT);
                return self.soon(cx, now);
            }
            Command::Revoke(ticket) | Command::Forget(ticket) | Command::Pause(ticket) => {
                Vec::from([ticket.clone()])
            }
            Command::Standby(_, StandbyMode::Keep | StandbyMode::Vacate) => {
                // Manual ones stay where they are.
                let leased = |ticket: &TicketName| !cx.settings.is_manual(ticket);
                cx.known_tickets().into_iter().filter(leased).collect()
            }
            _ => Vec::new(),
        };
        let done = match pending.command {
            // Every site has given the manual ticket up; this only withdraws a grant from before it was manual.
            Command::Revoke(ref ticket) if pending.follows_errands => {
                Some(Done::Free(Ownership::released(cx.ownership(ticket).token())))
            }
            Command::Revoke(_) | Command::Pause(_) if planted!(RevokeConfirmedByRead) => {
                Some(Done::Free(pending.seen.clone()))
            }
            Command::Readmit(_) => Some(Done::Readmitted(cx.epoch())),
            Command::Inspect(_) => {
                let intent = pending.wrote.clone().unwrap_or_else(Intent::initial);
                Some(Done::Inspected { ownership: pending.seen.clone(), intent })
            }
            Command::Grant(..) | Command::Move(..) => None,
            _ => tickets.is_empty().then_some(Done::Wish),
        };
        if let Some(done) = done {
            return self.answer(cx, id, Reply::Done(done));
        }
        pending.stage = if tickets.is_empty() {
            Stage::Awaiting
        } else {
            let question = |cx: &mut Context| Question { id: cx.request_id(), asked: None, turn: 0 };
            let open: BTreeMap<_, _> = tickets.into_iter().map(|ticket| (ticket, question(cx))).collect();
            Stage::Settling(open)
        };
        self.answer(cx, id, Reply::Recorded);
        self.soon(cx, now);
    }
}

/// The intent that a command asks for: it changes its own fields and no other.
fn next_intent(
    cx: &Context,
    pending: &Pending,
    current: &Intent,
    ownership: &Ownership,
) -> Result<Intent, CommandRefusal> {
    let held = ownership.held();
    let given = |to: MemberId| Wanted::Given { to, after: ownership.token() };
    let attested = held.is_some_and(|t| current.attests(t.token));
    match &pending.command {
        Command::Grant(ticket, site) => {
            if current.paused {
                return Err(CommandRefusal::Paused);
            }
            check_site(cx, pending, ticket, *site)?;
            let given = Intent { wanted: given(*site), ..current.clone() };
            match held {
                // It was given up, or never chosen: nobody may go on there, and nobody else would find that out.
                // Its holder may be stopping already, so a grant to the same site takes a new token, too.
                Some(t)
                    if (t.site != *site || !planted!(StoppingLeaseReported))
                        && (current.wanted == Wanted::Revoked || current.vacate >= Some(t.token)) =>
                {
                    Ok(Intent { vacate: Some(t.token), ..given })
                }
                Some(t) if t.site != *site && !attested => Err(CommandRefusal::HeldElsewhere(t.site)),
                _ => Ok(given),
            }
        }
        Command::Revoke(_) => Ok(Intent { wanted: Wanted::Revoked, ..current.clone() }),
        Command::Forget(_) => {
            let paused = current.paused && planted!(ForgetOnlyRevokes);
            Ok(Intent { wanted: Wanted::Revoked, paused, ..current.clone() })
        }
        Command::Move(ticket, site) => {
            if current.paused {
                return Err(CommandRefusal::Paused);
            }
            if current.wanted == Wanted::Revoked {
                return Err(CommandRefusal::Revoked);
            }
            check_site(cx, pending, ticket, *site)?;
            let Some(t) = held else {
                // A move that is repeated between the release and the acquisition waits for the same outcome.
                let is_under_way = current.wanted.preferred() == Some(Some(*site));
                return if is_under_way { Ok(current.clone()) } else { Err(CommandRefusal::NotHeld) };
            };
            let vacate = if t.site == *site { current.vacate } else { Some(t.token) };
            Ok(Intent { wanted: given(*site), vacate, ..current.clone() })
        }
        Command::Pause(_) => Ok(Intent { paused: true, ..current.clone() }),
        Command::Resume(_) => Ok(Intent { paused: false, ..current.clone() }),
        Command::AttestDead(site, _) => {
            if cx.is_heard_since(*site, pending.given) {
                return Err(CommandRefusal::Heard(*site));
            }
            let dead = held.filter(|t| t.site == *site && pending.vouches_for(t)).map(|t| t.token);
            if dead.is_none() {
                return Err(CommandRefusal::NothingHeld(*site));
            }
            Ok(Intent { attested: current.attested.max(dead), ..current.clone() })
        }
        Command::Standby(..)
        | Command::Readmit(_)
        | Command::Attribute(..)
        | Command::GrantUnasked(..)
        | Command::RevokeAt(..)
        | Command::Members(_)
        | Command::Configure(_)
        | Command::Inspect(_) => Ok(current.clone()),
    }
}

/// Whether an administrator may give `ticket` to `site`.
fn check_site(
    cx: &Context,
    pending: &Pending,
    ticket: &TicketName,
    site: MemberId,
) -> Result<(), CommandRefusal> {
    if cx.settings.excludes(ticket, site) {
        return Err(CommandRefusal::Excluded(site));
    }
    if cx.standby_mode(site) != StandbyMode::Online || !cx.lets_acquire(site) {
        return Err(CommandRefusal::OnStandby(site));
    }
    match cx.unmet(pending.given, ticket, site, Occasion::Granted) {
        None => Ok(()),
        Some((unmet, said)) => Err(CommandRefusal::Unmet(site, unmet.clone(), said.cloned())),
    }
}

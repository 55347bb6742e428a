//! An operator vouches that a site is dead: whoever still hears it objects (docs/dev/protocol.md, "Desired state").

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use sitegate_mutant::planted;

use super::{Commands, Pending, Stage, Vouched};
use crate::command::{Command, CommandId, CommandRefusal, Reply};
use crate::ids::{MemberId, Nonce};
use crate::key::Key;
use crate::member::context::Context;
use crate::message::{Body, RequestId};
use crate::ownership::Tenancy;
use sitegate_types::{Now, Span};

/// Questions of others that are kept; the oldest give way.
const VOUCHED_MAX: usize = 64;

impl Pending {
    /// Whether an operator vouches that nothing runs under this tenure.
    pub(super) fn vouches_for(&self, tenancy: &Tenancy) -> bool {
        self.vouched.values().any(|token| *token == tenancy.token)
    }
}

impl Commands {
    /// Asks, again and again, until nobody can have missed the question.
    pub(super) fn drive_vouching(
        &mut self,
        cx: &mut Context,
        now: Now,
        id: CommandId,
        request: RequestId,
        since: Now,
    ) {
        let timing = cx.settings.timing;
        let wait = timing.heartbeat.times(3).plus(timing.retry());
        let wait = if planted!(AttestedUnheard) { Span::ZERO } else { wait };
        let Some(pending) = self.pending.get_mut(&id) else { return };
        let Command::AttestDead(site, _) = pending.command else { return };
        if cx.is_heard_since(site, since) {
            return self.answer(cx, id, Reply::Refused(CommandRefusal::Heard(site)));
        }
        if now.since_at_most(since) < wait {
            return cx.send_to_others(&Body::HeardAsk { site, id: request });
        }
        let keys: BTreeSet<Key> = pending.vouched.keys().cloned().map(Key::Intent).collect();
        if keys.is_empty() {
            return self.answer(cx, id, Reply::Refused(CommandRefusal::NothingHeld(site)));
        }
        pending.stage = Stage::Writing(keys);
    }

    /// Somebody vouches that `site` is dead: it is told if this member hears from it.
    pub(in crate::member) fn on_heard_ask(
        &mut self,
        cx: &mut Context,
        from: MemberId,
        nonce: Nonce,
        site: MemberId,
        id: RequestId,
    ) {
        if site == cx.me() {
            return cx.reply(from, nonce, Body::Heard { id });
        }
        self.vouched.retain(|v| v.id != id);
        if self.vouched.len() == VOUCHED_MAX {
            self.vouched.remove(0);
        }
        self.vouched.push(Vouched { site, to: from, nonce, id });
    }

    /// `site` was just heard: whoever vouches for its death learns of it.
    pub(in crate::member) fn heard(&mut self, cx: &mut Context, site: MemberId) {
        if self.vouched.iter().all(|v| v.site != site) {
            return;
        }
        let (heard, rest): (Vec<Vouched>, _) =
            core::mem::take(&mut self.vouched).into_iter().partition(|v| v.site == site);
        self.vouched = rest;
        for v in heard {
            cx.reply(v.to, v.nonce, Body::Heard { id: v.id });
        }
    }

    /// Somebody hears the site that an operator vouches to be dead.
    pub(in crate::member) fn on_heard(&mut self, cx: &mut Context, request: RequestId) {
        let found = self.pending.iter().find_map(|(id, pending)| match (&pending.command, &pending.stage) {
            (Command::AttestDead(site, _), Stage::Vouching { id: asked, .. }) if *asked == request => {
                Some((*id, *site))
            }
            _ => None,
        });
        if let Some((id, site)) = found {
            self.answer(cx, id, Reply::Refused(CommandRefusal::Heard(site)));
        }
    }
}

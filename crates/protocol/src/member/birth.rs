//! Birth: a member votes only when all have met (docs/dev/protocol.md, "Bootstrap").

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;

use sitegate_mutant::planted;

use super::Member;
use super::context::Context;
use super::standing::{Birth, Standing};
use crate::durable::{Duty, Record};
use crate::frame::Header;
use crate::ids::{Ballot, Epoch, Identity, MemberId, Nonce, TicketName};
use crate::membership::Identities;
use crate::message::{Body, RequestId};
use crate::note::Note;
use crate::timer::Timer;
use crate::value::Value;
use sitegate_types::{Now, Span};

/// How long a new site waits for its fence daemon's first report. After that it assumes that none has been started yet.
const REPORT_WITHIN: Span = Span::from_secs(2);

impl Context {
    pub(super) fn begin_birth(&mut self, now: Now) {
        let ask = self.request_id();
        self.standing = Standing::Unborn(Birth { ask, confirmed: BTreeSet::new() });
        self.timers.set_boot(Timer::Standing, now.boot);
    }

    pub(super) fn ask_birth(&mut self, now: Now) {
        let Standing::Unborn(birth) = &self.standing else { return };
        let Birth { ask, confirmed } = birth.clone();
        // Who has confirmed the list may have been born since, and somebody else have gone for good.
        for other in Arc::clone(&self.settings).others() {
            if planted!(ConfirmedNotAskedAgain) && confirmed.contains(&other) {
                continue;
            }
            self.send(other, Body::Meet { ask });
        }
        self.timers.set_boot(Timer::Standing, now.boot.plus(self.settings.timing.retry()));
    }

    /// Another identity under a name replaces the one before, if its process is certain to run now.
    pub(super) fn meet(&mut self, now: Now, header: &Header) {
        let fresh = header.to == Some(self.life.nonce);
        let known = self.memory.durable().met.get(&header.from);
        let unborn = matches!(self.standing, Standing::Unborn(_));
        if known == Some(&header.identity) || (known.is_some() && !fresh) || !unborn {
            return;
        }
        self.write(Record::Met(header.from, header.identity));
        // Another identity, another life: incarnations count from 1 again.
        if let Some(peer) = self.peers.get_mut(header.from) {
            (peer.life, peer.told) = (None, None);
        }
        self.begin_birth(now);
    }

    fn everybody(&self) -> BTreeMap<MemberId, Identity> {
        let mut all = self.memory.durable().met.clone();
        // The member list may be corrected until the formation is bootstrapped.
        all.retain(|member, _| self.settings.members.contains_key(member));
        all.insert(self.me(), self.memory.own().identity);
        all
    }
}

impl Member {
    pub(super) fn on_meet(&mut self, now: Now, from: MemberId, nonce: Nonce, ask: RequestId) {
        if !self.delays_birth(now) {
            let (identities, born) = (self.cx.everybody(), self.cx.memory.own().formation.clone());
            self.cx.reply(from, nonce, Body::Met { ask, identities, born });
        }
    }

    /// A new formation knows nothing of the leases of the one that it replaces, so it must not begin while those run.
    fn delays_birth(&self, now: Now) -> bool {
        if !self.cx.is_site() || self.cx.memory.own().formation.is_some() || planted!(BornBesideLease) {
            return false;
        }
        let may_report = !self.fence.is_up() && now.since_at_most(self.pulse.started()) < REPORT_WITHIN;
        may_report || self.left_over().next().is_some()
    }

    /// The leased tickets that the fence daemon has reported as armed or being fenced, and has given no receipt for.
    pub(super) fn left_over(&self) -> impl Iterator<Item = &TicketName> {
        self.cx.settings.tickets.keys().filter(|ticket| {
            let Some(local) = self.tickets.get(ticket) else { return false };
            let open = local.report.as_ref().and_then(|r| r.armed.map(|(token, _)| token).or(r.fencing));
            open > local.receipt && !self.cx.settings.is_manual(ticket)
        })
    }

    pub(super) fn on_met(
        &mut self,
        now: Now,
        from: MemberId,
        ask: RequestId,
        identities: &BTreeMap<MemberId, Identity>,
        born: Option<Identities>,
    ) {
        if let Some(formation) = born {
            return self.on_epoch(now, Ballot::ZERO, &Value::Identities(formation));
        }
        if self.delays_birth(now) {
            return;
        }
        let all = self.cx.everybody();
        let (n, majority) = (self.cx.settings.n(), self.cx.settings.majority());
        let Standing::Unborn(birth) = &mut self.cx.standing else { return };
        let met = all.len();
        let met = if planted!(BirthByMajority) && met >= majority { n } else { met };
        if ask != birth.ask || *identities != all || met != n {
            return;
        }
        birth.confirmed.insert(from);
        let needed = match n - 1 {
            _ if planted!(BirthByMajority) => majority - 1,
            _ if planted!(BirthByOne) => 1,
            others => others,
        };
        if birth.confirmed.len() == needed {
            self.be_born(now, Identities { epoch: Epoch(0), of: all });
        }
    }

    fn be_born(&mut self, now: Now, formation: Identities) {
        self.cx.write_own(|own| own.formation = Some(formation));
        self.cx.note(Note::Born);
        if self.cx.memory.own().duty == Duty::None {
            self.begin_voting(now);
        } else {
            self.begin_recovery(now); // it was put back in time, maybe to before an earlier birth
        }
    }
}

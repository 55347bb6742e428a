//! Birth: a member votes only when all have met (docs/dev/protocol.md, "Bootstrap").

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;

use sitegate_mutant::planted;

use super::Member;
use super::context::Context;
use super::standing::{Birth, Standing};
use crate::durable::{Duty, Record};
use crate::frame::Header;
use crate::ids::{Ballot, Epoch, Identity, MemberId, Nonce};
use crate::message::{Body, RequestId};
use crate::note::Note;
use crate::timer::Timer;
use crate::value::Identities;
use sitegate_types::Now;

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
        all.insert(self.me(), self.memory.own().identity);
        all
    }

    pub(super) fn on_meet(&mut self, from: MemberId, nonce: Nonce, ask: RequestId) {
        let born = self.memory.own().formation.clone();
        self.reply(from, nonce, Body::Met { ask, identities: self.everybody(), born });
    }
}

impl Member {
    pub(super) fn on_met(
        &mut self,
        now: Now,
        from: MemberId,
        ask: RequestId,
        identities: &BTreeMap<MemberId, Identity>,
        born: Option<Identities>,
    ) {
        if let Some(formation) = born {
            return self.on_epoch(now, Ballot::ZERO, &formation);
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

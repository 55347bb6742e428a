//! After a change of voters, each voter copies the registers of a majority
//! (docs/dev/membership.md, "Carrying over").

use alloc::boxed::Box;

use sitegate_mutant::planted;
use sitegate_types::Now;

use super::recovery_peers::Recovery;
use crate::key::Key;
use crate::member::consensus::acceptor::Acceptor;
use crate::member::context::Context;
use crate::membership::{MemberStatus, MembershipPhase};
use crate::message::{Body, Sureness};
use crate::timer::Timer;

/// This process's progress with the current epoch's carry-over.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum CarryOver {
    /// There is nothing to carry over, or this member does not vote.
    #[default]
    Idle,
    /// The other voters are sending their registers, as for a recovery.
    Copying(Box<Recovery>),
    Done,
}

impl CarryOver {
    /// Begins a carry-over if this member needs one.
    pub(crate) fn begin(cx: &mut Context, now: Now) -> Self {
        let is_due = cx.settings.membership.as_ref().is_some_and(|membership| !membership.is_settled());
        if !is_due || !cx.votes() || cx.settings.status(cx.me()) != MemberStatus::Voter {
            return Self::Idle;
        }
        cx.timers.set_boot(Timer::CarryOver, now.boot);
        Self::Copying(Box::new(Recovery::new(now)))
    }

    /// Asks the voters that have not sent all of their registers.
    pub(crate) fn ask(&mut self, cx: &mut Context, now: Now) {
        let Self::Copying(copies) = self else { return };
        copies.forget_outlived(&cx.peers);
        for (id, after) in copies.questions(cx.settings.voters().filter(|id| *id != cx.me())) {
            cx.send(id, Body::RecoverAsk { after });
        }
        cx.timers.set_boot(Timer::CarryOver, now.boot.plus(cx.settings.timing.retry()));
    }

    /// Adopts the newest values once enough voters have sent theirs, and guards every lease in full. Returns
    /// whether it did so in this call.
    pub(crate) fn try_finish(&mut self, cx: &mut Context, acceptor: &mut Acceptor, now: Now) -> bool {
        let Self::Copying(copies) = self else { return false };
        let needed = match cx.settings.membership.as_ref().map(|membership| &membership.phase) {
            _ if planted!(CarriedFromFewer) => cx.settings.majority() - 1,
            // No majority of the survivors is known to have every chosen value.
            Some(MembershipPhase::AfterRecovery) => cx.settings.n(),
            _ => cx.settings.majority(),
        };
        let sure = copies.ended(&cx.peers).into_values().filter(|end| *end == Sureness::Sure);
        if 1 + sure.count() < needed {
            return false;
        }
        for (key, theirs) in copies.registers() {
            let Some(theirs) = theirs.accepted().filter(|_| cx.may_open(key)) else { continue };
            let is_free = matches!(key, Key::Ownership(_))
                && theirs.value.ownership().is_some_and(|o| o.held().is_none());
            let mut register = cx.memory.register(key).cloned().unwrap_or_default();
            if !(is_free && planted!(OnlyLeasesCarried)) && register.adopt(theirs) {
                acceptor.register_changed(cx, key, register, None);
            }
        }
        if !planted!(CarriedLeaseUnguarded) {
            acceptor.guard_all(cx, now);
        }
        cx.timers.cancel(&Timer::CarryOver);
        *self = Self::Done;
        true
    }
}

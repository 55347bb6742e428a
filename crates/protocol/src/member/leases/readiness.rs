//! The check before acquiring: when it runs, and how long its result counts (docs/dev/protocol.md, "Who acquires").

use sitegate_mutant::planted;
use sitegate_types::{Now, Span};

use super::ticket::{Local, Readiness};
use crate::event::CheckId;
use crate::ids::TicketName;
use crate::member::context::Context;
use crate::timer::Soonest;

/// How long a failed check before acquiring is left alone.
pub(crate) const CHECK_AGAIN: Span = Span::from_secs(2);

/// How long a passed check is believed, on top of the time that it may take.
const CHECK_BELIEVED: Span = Span::from_secs(10);

/// Whether the check before acquiring has passed lately, or there is none; has it run if not.
pub(crate) fn is_ready(
    cx: &mut Context,
    now: Now,
    ticket: &TicketName,
    local: &mut Local,
    soonest: &mut Soonest,
) -> bool {
    let Some(within) = cx.check(ticket) else { return true };
    let believed = CHECK_BELIEVED.plus(within);
    match local.readiness {
        Readiness::Passed(at) if now.since_at_most(at) < believed => {
            soonest.boot(at.boot.plus(believed));
            return true;
        }
        Readiness::Failed(at) if now.since_at_most(at) < CHECK_AGAIN => {
            soonest.boot(at.boot.plus(CHECK_AGAIN));
        }
        Readiness::Checking(_) => {}
        Readiness::Unknown | Readiness::Passed(_) | Readiness::Failed(_) => {
            let check = CheckId(cx.rng.next());
            local.readiness = Readiness::Checking(check);
            cx.out.check(ticket.clone(), check);
        }
    }
    false
}

/// A holder stops on the strength of this site's answer, so only a check that has just passed is good enough for it.
pub(crate) fn forget_old_pass(now: Now, local: &mut Local) {
    let is_old = matches!(local.readiness, Readiness::Passed(at) if now.since_at_most(at) >= CHECK_AGAIN);
    if is_old && !planted!(WillingByOldCheck) {
        local.readiness = Readiness::Unknown;
    }
}

//! The `before-acquire` check: when it runs, and how long its result is valid
//! (docs/dev/protocol.md, "Who acquires").

use sitegate_mutant::planted;
use sitegate_types::{Now, Span};

use super::ticket::{Local, Readiness};
use crate::event::CheckId;
use crate::ids::TicketName;
use crate::member::context::Context;
use crate::timer::Soonest;

/// How long a failed `before-acquire` check stands before it is run again.
pub const CHECK_AGAIN: Span = Span::from_secs(2);

/// How long a passed check is valid, in addition to its time limit.
const CHECK_BELIEVED: Span = Span::from_secs(10);

/// Whether the check has passed recently, or there is none. Starts it if its last result is too old.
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

/// Discards a pass that is not fresh. A holder stops its service because of this site's answer, so the check
/// must have just passed.
pub(crate) fn forget_old_pass(now: Now, local: &mut Local) {
    let is_old = matches!(local.readiness, Readiness::Passed(at) if now.since_at_most(at) >= CHECK_AGAIN);
    if is_old && !planted!(WillingByOldCheck) {
        local.readiness = Readiness::Unknown;
    }
}

/// Discards a failure that a later trial has overtaken.
pub(crate) fn forget_failure(local: &mut Local) {
    if matches!(local.readiness, Readiness::Failed(_)) {
        local.readiness = Readiness::Unknown;
    }
}

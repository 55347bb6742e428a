//! A holder that no other site could take over from, and that then needs no quorum
//! (docs/dev/protocol.md, "Running alone").

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Boot, Now};

use super::absences::Absence;
use super::deadlines;
use super::tenure::Tenure;
use crate::attributes::Occasion;
use crate::ids::{MemberId, TicketName};
use crate::member::conditions;
use crate::member::context::Context;
use crate::message::{Body, RequestId};
use crate::ownership::{Takeover, Tenancy};
use crate::rules::SiteState;
use crate::settings::WithoutQuorum;
use crate::timer::Soonest;

/// Runs with each heartbeat, and asks the other members about the sites that have been silent here. Without a
/// quorum, a lack of objections proves nothing.
pub(crate) fn watch_sites(cx: &mut Context, now: Now, has_quorum: bool) {
    let patience = cx.settings.timing.heartbeat.times(3).plus(cx.settings.timing.retry());
    let is_unheard = |site: &MemberId| cx.is_unheard(now, *site, patience);
    let unheard: Vec<_> = cx.settings.sites().filter(is_unheard).collect();
    let before = core::mem::take(&mut cx.absences.0);
    for site in unheard {
        let mut absence = before.get(&site).copied().unwrap_or_else(|| Absence {
            id: cx.request_id(),
            since: now.boot,
            is_silent: false,
        });
        if has_quorum {
            absence.is_silent |= now.boot.since(absence.since) > patience;
            cx.send_to_others(&Body::HeardAsk { site, id: absence.id });
        } else {
            absence.since = now.boot;
        }
        cx.absences.0.insert(site, absence);
    }
    let silent = |all: &BTreeMap<MemberId, Absence>| {
        all.iter().filter(|(_, it)| it.is_silent).map(|(site, _)| *site).collect::<Vec<_>>()
    };
    if silent(&before) != silent(&cx.absences.0) {
        cx.drive_all_soon(now);
    }
}

/// Notes that another member still gets messages from a site that is silent here.
pub(crate) fn on_heard(cx: &mut Context, now: Now, id: RequestId) {
    let Some(absence) = cx.absences.0.values_mut().find(|absence| absence.id == id) else { return };
    absence.since = now.boot;
    if core::mem::take(&mut absence.is_silent) {
        cx.drive_all_soon(now);
    }
}

/// Determines whether the holder is alone, and lets it renew without a quorum exactly while that is allowed.
pub(crate) fn step(
    cx: &mut Context,
    now: Now,
    ticket: &TicketName,
    tenure: &mut Tenure,
    soonest: &mut Soonest,
) {
    let policy = cx.settings.without_quorum(ticket);
    let since =
        (policy == WithoutQuorum::RunIfAlone).then(|| alone_from(cx, now, ticket, tenure, soonest)).flatten();
    if core::mem::replace(&mut tenure.alone_from, since) != since {
        for follower in cx.settings.dependencies.followers(ticket).to_vec() {
            cx.drive_soon(now, &follower);
        }
    }
    since.filter(|at| now.boot < *at).into_iter().for_each(|at| soonest.boot(at));
    tenure.is_alone = since.is_some_and(|at| now.boot >= at);
    // Until the holder can propose a deadline, no site takes over, however many are back.
    let is_agreed = tenure.has_waived_deadline
        || (tenure.is_alone && planted!(SelfRenewsUnchosen))
        || (tenure.terms.takeover == Takeover::Confirmed && planted!(SelfRenewsUnrecorded));
    renew_itself(cx, ticket, tenure, policy != WithoutQuorum::Stop && is_agreed);
}

/// Whether this site proposes its lease of `ticket` with a deadline.
pub(crate) fn needs_deadline(cx: &Context, ticket: &TicketName, is_alone: bool) -> bool {
    !is_alone && cx.settings.without_quorum(ticket) != WithoutQuorum::Run
}

/// When the holder will count as alone if nothing changes. A follower is judged by its topmost leader.
fn alone_from(
    cx: &Context,
    now: Now,
    ticket: &TicketName,
    tenure: &Tenure,
    soonest: &mut Soonest,
) -> Option<Boot> {
    let ticket = cx.settings.dependencies.head(ticket);
    if cx.intent(ticket).is_some_and(|intent| intent.paused) {
        return Some(Boot(0));
    }
    let mut is_alone = true;
    for site in cx.settings.sites().filter(|site| *site != cx.me()) {
        let is_silent = cx.absences.0.get(&site).is_some_and(|absence| absence.is_silent);
        let state = SiteState { is_unreachable: is_silent, ..SiteState::default() };
        is_alone &= cx.rules(now).hindrance(ticket, site, state, Occasion::Takeover).is_some();
        conditions::ages_at(cx, now, ticket, site, Occasion::Takeover)
            .into_iter()
            .for_each(|at| soonest.boot(at));
    }
    is_alone.then(|| tenure.alone_from.unwrap_or(now.boot.plus(tenure.expire)))
}

/// Call before the holder proposes `tenancy`. Any site that finds a deadline in it relies on that, even if
/// the value is never chosen.
pub(crate) fn before_proposal(cx: &mut Context, ticket: &TicketName, tenure: &mut Tenure, tenancy: &Tenancy) {
    if tenancy.has_deadline && !planted!(SelfRenewsAfterTimedAccept) {
        tenure.has_waived_deadline = false;
        renew_itself(cx, ticket, tenure, false);
    }
}

fn renew_itself(cx: &mut Context, ticket: &TicketName, tenure: &mut Tenure, does: bool) {
    if tenure.renews_itself != does {
        deadlines::leave_cohort(cx, ticket, tenure);
        tenure.renews_itself = does;
    }
    if does {
        cx.pulse.get_or_insert(tenure.since);
    }
}

//! The members as an assessment sees them. One late heartbeat does not make a member absent, and the report
//! of a member that has just returned is not believed yet, because it still describes the outage.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use sitegate_api::{MemberStatus, Standing};
use sitegate_assess::{PeerReport, Seen};
use sitegate_protocol::MemberId;

use super::tracker::Moment;
use crate::peers::LinkState;
use crate::tls::Validity;

/// How long a member is unreachable until it counts as absent. By then the other members have reported
/// whether they reach it.
const ABSENT_AFTER: Duration = Duration::from_millis(1500);
/// How long it takes to count as absent for a member that has not been reachable since this process started.
const NEVER_SEEN_AFTER: Duration = Duration::from_secs(5);
/// How long a member must be back until its report is believed.
const SETTLED_AFTER: Duration = Duration::from_millis(2500);

/// This member's view of one member at one moment.
#[derive(Clone, Debug)]
pub(crate) struct Sighting {
    pub(crate) id: MemberId,
    pub(crate) status: MemberStatus,
    /// The link to the member; empty for this member itself.
    pub(crate) link: LinkState,
    pub(crate) certificate: Option<Validity>,
}

impl Sighting {
    /// When the member's certificate expires, if it is due for renewal.
    pub(super) fn certificate_due(&self, now: Moment) -> Option<SystemTime> {
        let now = UNIX_EPOCH + Duration::from_millis(now.unix_ms);
        self.certificate.filter(|validity| validity.is_due(now)).map(|validity| validity.not_after)
    }
}

/// When each member came and went.
#[derive(Debug, Default)]
pub(super) struct Attendance {
    members: BTreeMap<MemberId, Attending>,
    /// How often a member has become reachable.
    pub(super) returns: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Attending {
    /// Since when it is unreachable, and the Unix time in ms of the last contact.
    unreachable: Option<(Instant, u64)>,
    /// When the member ended its last absence; `None` if it was never reachable.
    back_since: Option<Instant>,
    is_absent: bool,
}

impl Attendance {
    /// All members but this one, which `votes` or does not.
    pub(super) fn see<'s>(&mut self, others: &[&'s Sighting], votes: bool, now: Moment) -> Vec<Seen<'s>> {
        self.members.retain(|id, _| others.iter().any(|other| other.id == *id));
        let mut seen: Vec<Seen<'s>> = others.iter().map(|other| self.see_one(other, votes, now)).collect();
        let reports: Vec<Arc<PeerReport>> = seen.iter().filter_map(|member| member.report.clone()).collect();
        for member in seen.iter_mut().filter(|member| member.presence.is_none()) {
            member.presence = reports.iter().find_map(|report| report.link(member.id)?.presence);
        }
        seen
    }

    fn see_one<'s>(&mut self, sighting: &'s Sighting, votes: bool, now: Moment) -> Seen<'s> {
        let Sighting { id, status, link, .. } = sighting;
        // A site that does not vote or cannot commit sends no heartbeats, so only its connections show that it is up.
        let is_quiet = !votes
            || status.quarantined
            || link
                .report
                .as_ref()
                .is_some_and(|it| it.standing != Standing::Voting || it.readiness.cannot_commit);
        let is_reachable = status.reachable || (is_quiet && link.is_connected());
        let member = self.members.entry(*id).or_default();
        if is_reachable {
            self.returns += u64::from(member.unreachable.take().is_some());
            if std::mem::take(&mut member.is_absent) || member.back_since.is_none() {
                member.back_since = Some(now.at);
            }
        } else {
            let last_contact_ms = now.unix_ms.saturating_sub(status.heard_ago_ms.unwrap_or(0));
            let (since, _) = *member.unreachable.get_or_insert((now.at, last_contact_ms));
            let grace = if member.back_since.is_some() { ABSENT_AFTER } else { NEVER_SEEN_AFTER };
            member.is_absent = now.at - since >= grace;
        }
        let is_settled =
            !member.is_absent && member.back_since.is_some_and(|since| now.at - since >= SETTLED_AFTER);
        Seen {
            id: *id,
            status,
            certificate_due: sighting.certificate_due(now),
            is_reachable,
            absent_since_ms: member.unreachable.filter(|_| member.is_absent).map(|(_, ms)| ms),
            report: link.report.clone().filter(|_| is_settled),
            last_report: link.report.clone(),
            presence: link.report.as_ref().map(|report| report.presence),
        }
    }
}

//! A member as an assessment sees it.

use std::sync::Arc;
use std::time::SystemTime;

use sitegate_api::{MemberStatus, Vote};
use sitegate_protocol::MemberId;

use crate::quorum::Voter;
use crate::report::{PeerReport, Readiness};

/// One member, with its recent past taken into account.
#[derive(Clone, Debug)]
pub struct Seen<'s> {
    /// The member's number.
    pub id: MemberId,
    /// The member's status.
    pub status: &'s MemberStatus,
    /// When the member's certificate expires, if it is due for renewal.
    pub certificate_due: Option<SystemTime>,
    /// Whether the assessing member reaches this member.
    pub is_reachable: bool,
    /// The Unix time in ms of the last contact, if the member has been unreachable for longer than the grace.
    pub absent_since_ms: Option<u64>,
    /// The member's report, if that is current.
    pub report: Option<Arc<PeerReport>>,
    /// The member's last report, also if it has only just returned.
    pub last_report: Option<Arc<PeerReport>>,
    /// See [`PeerReport::presence`].
    pub presence: Option<u64>,
}

impl Seen<'_> {
    /// The member's name.
    pub fn name(&self) -> &str {
        &self.status.name
    }

    /// Whether the member has been unreachable for longer than the grace period.
    pub const fn is_absent(&self) -> bool {
        self.absent_since_ms.is_some()
    }

    /// The member's tests of itself. They need no time to settle, because a network outage does not change
    /// them.
    pub(crate) fn readiness(&self) -> Option<&Readiness> {
        self.last_report.as_ref().filter(|_| self.is_reachable).map(|report| &report.readiness)
    }

    pub(crate) fn is_voter(&self) -> bool {
        self.status.membership == Vote::Voter
    }

    /// Whether the member votes, as far as is known.
    pub(crate) fn votes(&self) -> bool {
        Voter { is_reachable: true, ..self.voter() }.lack().is_none()
    }

    pub(crate) fn voter(&self) -> Voter<'_> {
        let standing = self.report.as_ref().map(|report| &report.standing);
        Voter { status: self.status, is_reachable: self.is_reachable, standing }
    }

    /// Whether this member reports that it has `member` in quarantine. No votes pass between the two, in
    /// either direction.
    pub(crate) fn quarantines(&self, member: MemberId) -> bool {
        self.report.as_ref().is_some_and(|it| it.readiness.quarantined.contains(&member))
    }

    /// Whether this member reports that it reaches `member`; `None` without a current report.
    pub(crate) fn reaches(&self, member: MemberId) -> Option<bool> {
        Some(self.report.as_ref()?.link(member)?.reachable)
    }
}

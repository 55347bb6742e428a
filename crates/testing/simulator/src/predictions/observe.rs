//! The inputs of the model, gathered from the simulated members as a daemon gathers them.

use std::collections::BTreeSet;
use std::sync::Arc;

use sitegate_api::{Bar, MemberStatus, ProblemId, Severity, Standby};
use sitegate_assess::{
    OwnServices, PeerReport, Prospects, Readiness, ReportedLink, ReportedProblem, Seen, Snapshot, Surveyor,
    example,
};
use sitegate_protocol::{Date, MemberId, StandbyMode, View};

use crate::world::World;

impl World {
    /// The model's inputs at member `i`, with the reports of the running members. All must have been stable
    /// for a while.
    pub fn observe(&self, i: usize) -> Option<(Prospects, Snapshot)> {
        self.with_members(i, |_, prospects, snapshot| (prospects, snapshot))
    }

    /// Calls `judge` with the members as `i` sees them, and with the result of [`Self::observe`].
    pub(crate) fn with_members<T>(
        &self,
        i: usize,
        judge: impl FnOnce(&[Seen<'_>], Prospects, Snapshot) -> T,
    ) -> Option<T> {
        let snapshot = self.snapshot(i)?;
        let status = |j: usize| MemberStatus {
            id: self.nodes[j].id.get(),
            reachable: self.reaches(i, &snapshot.view, self.nodes[j].id),
            standby: snapshot.view.standby.get(&self.nodes[j].id).map(|mode| match mode {
                StandbyMode::Online => Standby::Online,
                StandbyMode::Keep => Standby::Keep,
                StandbyMode::Vacate => Standby::Vacate,
            }),
            ..example::member_status(&format!("{:?}", self.nodes[j].id))
        };
        let statuses: Vec<MemberStatus> = (0..self.nodes.len()).map(status).collect();
        let members = statuses.iter().enumerate().map(|(j, status)| {
            let report = self.report(j).filter(|_| status.reachable).map(Arc::new);
            Seen {
                id: self.nodes[j].id,
                status,
                certificate_due: None,
                is_reachable: status.reachable,
                absent_since_ms: (!status.reachable).then_some(0),
                last_report: report.clone(),
                report,
                presence: None,
            }
        });
        let members = Vec::from_iter(members);
        Some(judge(&members, self.prospects(i, &members)?, snapshot))
    }

    fn prospects(&self, i: usize, members: &[Seen<'_>]) -> Option<Prospects> {
        let settings = self.nodes[i].process.as_ref()?.member().settings();
        Some(Prospects::new(Arc::clone(settings), members, Date(0)))
    }

    fn snapshot(&self, i: usize) -> Option<Snapshot> {
        let member = self.nodes[i].process.as_ref()?.member();
        let mut snapshot = Snapshot::new(member.view(), self.nodes[i].now(self.time));
        for ticket in member.tickets() {
            snapshot.put(&ticket, member.ticket_view(&ticket), false);
        }
        Some(snapshot)
    }

    /// Whether `i` can reach `other`. Two arbitrators exchange no heartbeats, so their connection decides.
    fn reaches(&self, i: usize, view: &View, other: MemberId) -> bool {
        let patience = self.plan.settings.timing.heartbeat.times(3);
        let heard = view.peers.get(&other).and_then(|peer| peer.heard);
        let is_connected = |it: &crate::node::Node| it.id == other && it.process.is_some() && !it.is_site();
        other == view.me
            || heard.is_some_and(|at| self.nodes[i].now(self.time).boot.since(at) <= patience)
            || (!self.nodes[i].is_site() && self.nodes.iter().any(is_connected))
    }

    fn report(&self, i: usize) -> Option<PeerReport> {
        let snapshot = self.snapshot(i)?;
        let prospects = self.prospects(i, &[])?;
        let checked = prospects.settings.local.iter().filter(|(_, local)| local.check.is_some());
        let fails = self.nodes[i].unready_until > self.time;
        let failed_checks: BTreeSet<_> = checked.filter(|_| fails).map(|(name, _)| name.clone()).collect();
        let survey = Surveyor {
            snapshot: &snapshot,
            now: snapshot.at,
            prospects: &prospects,
            services: &OwnServices::default(),
            failed_checks: &failed_checks,
        }
        .run();
        let view = &snapshot.view;
        let link = |member: &MemberId| ReportedLink {
            member: *member,
            reachable: self.reaches(i, view, *member),
            round_trip_us: None,
            presence: None,
        };
        let failed = prospects.settings.tickets.keys().filter(|it| view.reviews.of(it).has_failed_start);
        let failed = failed.map(|ticket| (ProblemId::StartFailed, Some(ticket.clone())));
        let cannot_arm = view.reviews.cannot_arm.then_some((ProblemId::CannotAcquire, None));
        let problems = failed.chain(cannot_arm).map(|(id, ticket)| ReportedProblem {
            id,
            severity: Severity::Warning,
            ticket,
            member: Some(view.me),
            started_ms: 0,
            occurrence: 0,
            is_summary: false,
            handover_after_ms: None,
            text: String::new(),
        });
        Some(PeerReport {
            problems: problems.collect(),
            fence_up: view.fence_up,
            suspension: view.suspension.map(|_| Bar::Unheard),
            departing: view.departing,
            links: view.peers.keys().map(link).collect(),
            holdings: survey.held.get(&view.me).map_or(0, |held| held.digest),
            services: survey.services,
            refusals: survey.refusals,
            readiness: Readiness {
                unready: survey.unready,
                resets: survey.resets,
                plan_faults: survey.plan_faults,
                ..Readiness::default()
            },
            ..example::report()
        })
    }
}

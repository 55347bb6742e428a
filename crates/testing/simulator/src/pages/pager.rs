//! One member's way from symptoms to messages, as a daemon goes it. The symptoms of its host are left out.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use sitegate_api::{Problem, Severity};
use sitegate_assess::{
    Formation, Incidents, Ledger, Notice, Outlook, OwnServices, ReportedServices, Scope, Seen, Snapshot,
    Surveyor, Symptom,
};

use crate::clock::{MS, Time};
use crate::world::World;

#[derive(Default)]
pub(super) struct Pager {
    incidents: Incidents,
    /// The member's process, and since when it has been assessed.
    generation: u64,
    pub(super) up_since: Option<Time>,
    /// When each symptom was first seen, and until when it counts as the same.
    seen: BTreeMap<String, (Time, Time)>,
    /// Its problems, each with whether it reports that to the others.
    problems: Vec<(Problem, bool)>,
}

impl Pager {
    pub(super) const fn is_content(&self) -> bool {
        self.problems.is_empty()
    }

    /// Keeps the symptoms that have outlasted their grace.
    fn track(&mut self, symptoms: Vec<Symptom>, now: Time) {
        let nanos = |it: Duration| Time::try_from(it.as_nanos()).unwrap_or(Time::MAX);
        self.problems.clear();
        for Symptom { id, severity, ticket, member, detail, text, grace, gap, scope, .. } in symptoms {
            let occurrence = format!("{id} {ticket:?} {member:?} {detail} {gap:?}");
            let (since, until) = self.seen.entry(occurrence.clone()).or_insert((now, now));
            *until = now + nanos(gap);
            if now - *since >= nanos(grace) {
                let problem = Problem {
                    id,
                    severity,
                    ticket: ticket.map(|it| it.to_string()),
                    member: member.map(|it| format!("{it:?}")),
                    started_at: String::new(),
                    text,
                    runbook: String::new(),
                    occurrence,
                    handover_at: None,
                    caused_by: None,
                };
                self.problems.push((problem, scope == Scope::Reported));
            }
        }
        self.seen.retain(|_, (_, until)| *until >= now);
    }
}

impl World {
    /// The messages that member `i` sends now.
    pub(super) fn assess(&self, i: usize, pagers: &mut [Pager]) -> Vec<Notice> {
        let (node, pager) = (&self.nodes[i], &mut pagers[i]);
        if pager.generation != node.generation || node.process.is_none() {
            let saved = serde_json::to_value(&pager.incidents).and_then(serde_json::from_value);
            let incidents = saved.expect("incidents can be saved");
            *pager = Pager { incidents, generation: node.generation, ..Pager::default() };
        }
        let assess = |members: &[Seen<'_>], prospects, snapshot: Snapshot| {
            let (prospects, here) = (Arc::new(prospects), Arc::new(OwnServices::default()));
            let (snapshot, failed_checks) = (&snapshot, &BTreeSet::new());
            let survey = Surveyor {
                snapshot,
                now: snapshot.at,
                prospects: &prospects,
                services: &here,
                failed_checks,
            }
            .run();
            let services = |member: &Seen<'_>| {
                let known = survey.held.get(&member.id).map_or(0, |held| held.digest);
                let states = member.report.as_ref().filter(|it| it.holdings == known)?.services.clone();
                Some((member.id, ReportedServices { states, reasons: BTreeMap::new(), agreed_at: u64::MAX }))
            };
            let elsewhere = members.iter().filter_map(services).collect();
            let formation = Formation {
                members,
                me: &members[i],
                view: &snapshot.view,
                prospects: &prospects,
                survey: &survey,
                change_waits_for: None,
                wire_newest: 0,
                now: UNIX_EPOCH,
            };
            let symptoms = formation.symptoms();
            let outlook = Outlook { generation: 0, prospects, here, elsewhere, expired: survey.expired };
            pagers[i].up_since.get_or_insert(self.time);
            pagers[i].track([symptoms, survey.symptoms, outlook.outages(snapshot)].concat(), self.time);

            let (mut problems, mut shared) = (Vec::new(), Ledger::default());
            for (j, pager) in pagers.iter().enumerate().filter(|(j, _)| members[*j].is_reachable) {
                let known = pager.problems.iter().filter(|(_, is_reported)| j == i || *is_reported);
                problems.extend(known.map(|(problem, _)| problem.clone()));
                shared.merge(pager.incidents.ledger());
            }
            problems.sort_by_key(|it| it.severity == Severity::Warning);
            let findings = outlook.findings(&outlook.unhealthy_groups(snapshot), &problems);
            pagers[i].incidents.update(&findings, &shared, self.time / MS)
        };
        self.with_members(i, assess).unwrap_or_default()
    }
}

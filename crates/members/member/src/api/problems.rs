//! Feeds the monitor with this member's state, and publishes the problems that it finds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use sitegate_api::{Impact, Problem, ProblemId};
use sitegate_assess::{Outlook, Ticket, lost_primary, timestamp};
use sitegate_host::clock::unix_ms;
use sitegate_protocol::{StandingView, TicketName};
use tokio::time::sleep;

use super::error::ApiError;
use super::standing::{standing, suspension};
use super::state::{Api, Observed};
use crate::event_loop::now;
use crate::problems::impact::Situation;
use crate::problems::{ASSESS_EVERY, Host, Inputs, Sighting};

/// How old an assessment may be when a request shows it.
const AGE_MAX: Duration = Duration::from_millis(20);
/// How long a failed `before-acquire` check counts against this site. The hook runs only when the site is
/// asked to take the ticket.
const CHECK_COUNTS_FOR: Duration = Duration::from_secs(60);

/// How many tickets of unreachable holders the impact is made from. Replicas come first.
const FORECASTS_MAX: usize = 20;

/// Assesses the formation until the process ends.
pub(crate) async fn keep_assessing(api: Arc<Api>) {
    while let Ok(snapshot) = api.handle.look().await {
        api.assess(&Observed { snapshot, now: now() });
        sleep(ASSESS_EVERY).await;
    }
}

impl Api {
    /// The current problems. Services and forecasts are current afterwards, too.
    pub(super) fn problems(&self, observed: &Observed) -> Arc<[Problem]> {
        if !self.monitor.is_current(&observed.snapshot, AGE_MAX) {
            self.assess(observed);
        }
        self.shared.problems.borrow().clone().unwrap_or_default()
    }

    /// The current outlook, from which the place of every ticket follows.
    pub(super) fn outlook(&self, observed: &Observed) -> Result<Arc<Outlook>, ApiError> {
        self.problems(observed);
        let unknown = || ApiError::unavailable("this member is starting".into(), "try again in a moment");
        self.monitor.outlook().ok_or_else(unknown)
    }

    /// What `problems` mean for the services. `None` if there are none, or if this member's state may be stale.
    pub(crate) fn impact(&self, observed: &Observed, problems: &[Problem]) -> Option<Impact> {
        let snapshot = &observed.snapshot;
        if problems.is_empty() || snapshot.view.standing != StandingView::Voting {
            return None;
        }
        let outlook = self.monitor.outlook()?;
        let running = self.monitor.running(snapshot)?;
        let databases = self.monitor.databases();
        let named = |name: &String| {
            let name = TicketName::new(name).ok()?;
            snapshot.tickets.get(&name).map(|ticket| (name, ticket))
        };
        let down =
            problems.iter().filter(|it| it.handover_at.is_some()).filter_map(|it| named(it.ticket.as_ref()?));
        let is_stranded = |(_, ticket): &(_, &Arc<Ticket>)| outlook.is_holder_unreachable(ticket);
        let replicas = databases.iter().filter_map(|it| named(&it.ticket));
        let searched =
            if problems.iter().any(|it| it.id == ProblemId::HolderUnreachable) { usize::MAX } else { 0 };
        let stranded = snapshot.tickets.into_iter().take(searched).map(|(name, it)| (name.clone(), it));
        let stranded = replicas.clone().chain(stranded).filter(is_stranded).take(FORECASTS_MAX);
        let tickets: BTreeMap<_, _> = down.chain(stranded).collect();
        let tickets =
            Vec::from_iter(tickets.iter().map(|(name, ticket)| self.ticket(name, ticket, observed)));
        let behind = Vec::from_iter(replicas.filter_map(|(name, ticket)| {
            Some((name.to_string(), self.shared.names.name(lost_primary(ticket, &outlook.prospects)?)))
        }));
        let situation =
            Situation { problems, not_running: &running.others, tickets: &tickets, behind: &behind };
        Some(situation.impact(timestamp(unix_ms())))
    }

    fn assess(&self, observed: &Observed) {
        let view = &observed.snapshot.view;
        let mut links = self.peers.states();
        // A retired member is not among the members, but must still report its own state.
        let ids: BTreeSet<_> = self.shared.names.all().map(|(id, _)| id).chain([view.me]).collect();
        let sighting = |id| {
            let link = links.remove(&id);
            let status = self.member(id, link.as_ref(), observed);
            let certificate = self.certificate(id, link.as_ref());
            Sighting { id, status, certificate, link: link.unwrap_or_default() }
        };
        let inputs = Inputs {
            snapshot: &observed.snapshot,
            now: now(),
            at: Instant::now(),
            unix_ms: unix_ms(),
            settings: self.shared.settings.get(),
            members: ids.into_iter().map(sighting).collect(),
            standing: standing(&view.standing),
            suspension: view.suspension.map(suspension),
            change_waits_for: self.change_waits_for(observed),
            site: self.shared.site(),
            failed_checks: self.shared.failed_checks(CHECK_COUNTS_FOR),
            open_starts: self.shared.open_starts(),
            objectives: (self.shared.configuration.get().formation.tickets.iter())
                .filter(|(_, it)| !it.objectives.is_empty() && it.needs.with.is_none())
                .map(|(name, it)| (name.clone(), it.objectives))
                .collect(),
            host: self.host(observed),
        };
        let Some(assessment) = self.monitor.assess(&inputs) else { return };
        if assessment.doubts_dns {
            self.peers.look_up();
        }
        self.peers.report(assessment.report);
        self.shared.problems.send_if_modified(|shown| {
            let has_changed = shown.as_deref() != Some(&assessment.problems);
            if has_changed {
                *shown = Some(assessment.problems.into());
            }
            has_changed
        });
    }

    fn host(&self, observed: &Observed) -> Host {
        let shared = &self.shared;
        let now = SystemTime::now();
        let configuration = shared.configuration.get();
        let tls = shared.tls.get();
        let certificates = tls.credentials.reports();
        let authorities = certificates.iter().skip(1).map(|authority| authority.validity);
        let mut node_findings = Vec::new();
        if let Some(nodes) = shared.nodes.get() {
            nodes.status(&shared.site(), &mut node_findings);
        }
        let own_refusal =
            Option::clone(&shared.reload_refusal.get()).map(|error| ("the member's daemon", error));
        let fence_refusal = Option::clone(&shared.fence_reload_refusal.get())
            .filter(|(losses, _)| *losses == shared.metrics.fence_losses.get())
            .map(|(_, error)| ("sitegate-fenced", error));
        Host {
            standing_detail: self.standing_detail(observed),
            is_commit_stuck: observed.stuck_for().is_some(),
            is_log_blocked: sitegate_host::log::is_blocked(),
            notify_failure: Option::clone(&shared.notify_failure.get()),
            unused: self.monitor.unused_settings(&configuration),
            health_listen_failures: (configuration.local.health_listen.iter())
                .filter_map(|address| shared.health_listen_failures.get().get(address).cloned())
                .collect(),
            node_certificates: shared.node_certificates.due(std::time::Instant::now(), now),
            reload_refusals: own_refusal.into_iter().chain(fence_refusal).collect(),
            missing_addresses: configuration.local.listen.missing(),
            authority_expires: authorities.filter(|it| it.is_due(now)).map(|it| it.not_after).min(),
            has_shared_key: certificates.iter().any(|certificate| certificate.by_authfile),
            dns: self.peers.resolver().troubles(),
            node_findings,
            rejected: shared.metrics.turned_away.get(),
            fence_losses: shared.metrics.fence_losses.get(),
        }
    }
}

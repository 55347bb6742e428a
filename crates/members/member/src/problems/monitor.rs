//! Runs the assessments, and keeps the state between them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::{Duration, Instant, UNIX_EPOCH};

use sitegate_api::postgres::Database;
use sitegate_api::recovery::Objectives;
use sitegate_api::{Bar, Problem, ProblemId, Severity, Standing};
use sitegate_assess::{
    Facts, Formation, Ledger, Outlook, OwnServices, PeerReport, Prospects, REPORTED_MAX, Readiness,
    ReportedLink, ReportedProblem, ReportedServices, Scope, Seen, Snapshot, Survey, Surveyor, Symptom,
    TicketSample, digest, timestamp,
};
use sitegate_config::Configuration;
use sitegate_protocol::{Date, MemberId, Now, Registers, Reviews, Settings, StandingView, TicketName};
use tokio::sync::watch;

use super::disk_probe::DiskProbe;
use super::members::{Attendance, Sighting};
use super::own::{Host, Lately, Own, fence_daemon_down, of_findings};
use super::tracker::{Moment, Tracker};
use crate::site::facts::SiteFacts;
use crate::wire::VERSION_NEWEST;

/// The pause between two assessments that no request has asked for.
pub(crate) const ASSESS_EVERY: Duration = Duration::from_millis(500);
/// A longer pause between two assessments means that the process stood still.
const STOOD_STILL: Duration = Duration::from_secs(2);
/// The pause after a survey is so many times its duration, which bounds the cost of many tickets that keep
/// changing.
const SURVEY_PAUSE_FACTOR: u32 = 50;
/// The longest pause after a survey.
const SURVEY_PAUSE_MAX: Duration = Duration::from_secs(2);
/// A survey that is faster needs no pause.
const SURVEY_FREE: Duration = Duration::from_micros(500);
/// How long `member-restarted` is shown.
const RESTART_SHOWN_FOR: Duration = Duration::from_secs(15);
/// How long lookups must succeed until `dns-fails` ends.
const DNS_LINGER: Duration = Duration::from_secs(5);
/// The rate of rejected connections per second that is no flood yet. Health checks of load balancers count
/// too.
const REJECTED_PER_S: f64 = 10.0;
/// So many rejected connections beyond that rate are a flood.
const FLOOD_EXCESS: f64 = 50.0;
/// A change of the wall clock against the boot clock that is reported, in ms.
const CLOCK_STEP_MS: u64 = 500;
/// A change of a round trip that is reported: more than this, in microseconds, and more than a third.
const ROUND_TRIP_STEP_US: u32 = 5000;
/// How many earlier outlooks are kept for watches that resume, and for how long.
const OUTLOOKS_KEPT: (usize, Duration) = (16, Duration::from_secs(30));

/// Which tickets run.
#[derive(Clone, Debug)]
pub(crate) struct Running {
    pub(crate) count: usize,
    /// See [`Outlook::not_running`].
    pub(crate) others: TicketSample,
    /// See [`Outlook::why_unsettled`].
    pub(crate) unsettled: Option<String>,
}

/// Assesses the formation. See the module `problems`.
#[derive(Debug, Default)]
pub struct Monitor {
    memory: Mutex<Memory>,
    /// `None` until the first assessment.
    pub(crate) outlook: watch::Sender<Option<Arc<Outlook>>>,
    /// The disk probe, which the daemon sets as it starts.
    pub(crate) disk: OnceLock<Arc<DiskProbe>>,
}

/// The inputs of one assessment.
pub(crate) struct Inputs<'i> {
    pub(crate) snapshot: &'i Snapshot,
    pub(crate) now: Now,
    pub(crate) at: Instant,
    pub(crate) unix_ms: u64,
    pub(crate) settings: Arc<Settings>,
    /// All members by number, this one included.
    pub(crate) members: Vec<Sighting>,
    pub(crate) standing: Standing,
    pub(crate) suspension: Option<Bar>,
    pub(crate) change_waits_for: Option<String>,
    pub(crate) site: Arc<SiteFacts>,
    pub(crate) failed_checks: BTreeSet<TicketName>,
    pub(crate) open_starts: BTreeSet<TicketName>,
    pub(crate) objectives: GroupObjectives,
    pub(crate) host: Host,
}

/// The groups that have objectives.
type GroupObjectives = Vec<(TicketName, Objectives)>;

/// The result of one assessment.
pub(crate) struct Assessment {
    pub(crate) problems: Vec<Problem>,
    pub(crate) report: Arc<PeerReport>,
    /// Whether names should be looked up again, to find out when DNS has recovered.
    pub(crate) doubts_dns: bool,
}

#[derive(Debug, Default)]
struct Memory {
    /// The times of the first and the last assessment.
    assessed: Option<(Instant, Instant)>,
    attendance: Attendance,
    tracker: Tracker,
    /// The groups that are down, with the snapshot position and the outlook's generation for which that holds.
    outages: (Option<(u64, u64)>, Vec<Symptom>, Tracker),
    /// The same for the groups whose objectives are at risk.
    at_risk: (Option<(u64, u64)>, GroupObjectives, Vec<Symptom>),
    ledger: Ledger,
    /// How often this process has stood still.
    stalls: u64,
    report: Option<Arc<PeerReport>>,
    /// The site's facts, and what follows from them.
    site: (Arc<SiteFacts>, Arc<OwnServices>, Vec<Symptom>),
    prospects: Option<Arc<Prospects>>,
    survey: Survey,
    surveyed: Option<Surveyed>,
    /// For each site, the holdings on which it last agreed with this member, and the snapshot position of
    /// that moment.
    agreed: BTreeMap<MemberId, (u64, u64)>,
    /// Earlier outlooks, each with the time at which it was replaced.
    outlooks: VecDeque<(Instant, Arc<Outlook>)>,
    /// The rejected connections so far, and how many of them exceed the tolerated rate.
    rejected: (u64, f64),
    /// The losses of the fence daemon so far, and when it was last down after one.
    fence_lost: (u64, Option<Instant>),
    dns: Option<(Instant, (String, String))>,
    unused: (Weak<Configuration>, Vec<String>),
    /// A snapshot position and an outlook's generation, and how many tickets ran then.
    running: Option<((u64, u64), Running)>,
}

/// The inputs of the last survey.
#[derive(Debug)]
struct Surveyed {
    position: u64,
    prospects: Arc<Prospects>,
    services: Arc<OwnServices>,
    reviews: Arc<Reviews>,
    failed_checks: BTreeSet<TicketName>,
    not_before: Instant,
    repeat_at: Option<Instant>,
}

impl Monitor {
    /// The last outlook.
    pub(crate) fn outlook(&self) -> Option<Arc<Outlook>> {
        self.outlook.borrow().clone()
    }

    /// The outlook of this `generation`, if it is still kept.
    pub(crate) fn outlook_of(&self, generation: u64) -> Option<Arc<Outlook>> {
        let earlier: Vec<Arc<Outlook>> =
            self.memory().outlooks.iter().map(|(_, it)| Arc::clone(it)).collect();
        earlier.into_iter().chain(self.outlook()).find(|outlook| outlook.generation == generation)
    }

    /// Counting visits all tickets, so the result is kept until something changes.
    pub(crate) fn running(&self, snapshot: &Snapshot) -> Option<Running> {
        let outlook = self.outlook()?;
        let key = (snapshot.position, outlook.generation);
        let kept = self.memory().running.take();
        let count = || {
            let running = snapshot.tickets.into_iter().filter(|(name, ticket)| outlook.runs(name, ticket));
            Running {
                count: running.count(),
                others: outlook.not_running(snapshot),
                unsettled: outlook.why_unsettled(snapshot),
            }
        };
        let running = kept.filter(|(of, _)| *of == key).map_or_else(count, |(_, running)| running);
        self.memory().running = Some((key, running.clone()));
        Some(running)
    }

    /// The PostgreSQL pairs of the last survey.
    pub(crate) fn databases(&self) -> Vec<Database> {
        self.memory().survey.databases.clone()
    }

    /// Adds this member's pages to its report, and returns those of all members.
    pub(crate) fn share(&self, own: &Ledger) -> Ledger {
        let ledger = &mut self.memory().ledger;
        ledger.merge(own);
        ledger.clone()
    }

    /// This member's last report.
    pub(crate) fn report(&self) -> Option<Arc<PeerReport>> {
        self.memory().report.clone()
    }

    /// The warnings about member.toml. Finding them visits every ticket that has hooks, so they are kept for
    /// each configuration.
    pub(crate) fn unused_settings(&self, configuration: &Arc<Configuration>) -> Vec<String> {
        let (of, warnings) = &mut self.memory().unused;
        if !Weak::ptr_eq(of, &Arc::downgrade(configuration)) {
            let outdated = usize::from(configuration.outdated().is_some());
            *warnings = configuration.warnings().into_iter().skip(outdated).take(REPORTED_MAX).collect();
            *of = Arc::downgrade(configuration);
        }
        warnings.clone()
    }

    /// Whether the last assessment is at most `age` old, and has seen the tickets of `snapshot` or cannot do
    /// so yet.
    pub(crate) fn is_current(&self, snapshot: &Snapshot, age: Duration) -> bool {
        let memory = self.memory();
        let is_surveyed = |it: &Surveyed| it.position >= snapshot.position || Instant::now() < it.not_before;
        memory.assessed.is_some_and(|(_, last)| last.elapsed() <= age)
            && memory.surveyed.as_ref().is_some_and(is_surveyed)
    }

    /// Makes an assessment, and publishes its outlook. `None` if the inputs lack this member.
    pub(crate) fn assess(&self, inputs: &Inputs<'_>) -> Option<Assessment> {
        let memory = &mut *self.memory();
        let view = &inputs.snapshot.view;
        let now = Moment { at: inputs.at, unix_ms: inputs.unix_ms };
        let lately = memory.lately(inputs, self.disk.get().map(Arc::as_ref));
        let (own, others): (Vec<&Sighting>, Vec<&Sighting>) =
            inputs.members.iter().partition(|it| it.id == view.me);
        let mut members = memory.attendance.see(&others, view.standing == StandingView::Voting, now);
        let sighting = *own.first()?;
        let reports = others.iter().filter_map(|it| it.link.report.as_ref());
        reports.for_each(|report| memory.ledger.merge(&report.ledger));
        let report = memory.report_of_member(inputs, sighting, &members);
        let own_report = Arc::new(report.clone());
        let me = Seen {
            id: view.me,
            status: &sighting.status,
            certificate_due: sighting.certificate_due(now),
            is_reachable: true,
            absent_since_ms: None,
            presence: Some(report.presence),
            report: Some(Arc::clone(&own_report)),
            last_report: Some(own_report),
        };
        members.push(me.clone());
        members.sort_by_key(|member| member.id);

        let prospects = memory.survey_if_due(inputs, &members);
        let reachable =
            members.iter().zip(&inputs.members).filter(|(seen, _)| seen.id != view.me && seen.is_reachable);
        let elsewhere =
            reachable.filter_map(|(_, site)| Some((site.id, memory.services_at(site)?))).collect();
        self.publish(memory, Arc::clone(&prospects), elsewhere, now.at);
        let mut symptoms = memory.symptoms(inputs, &prospects, &members, &me, &lately);
        symptoms.extend_from_slice(memory.objectives_at_risk(inputs, &*self.outlook()?));
        let mut tracked = memory.tracker.update(symptoms.into_iter(), now, view.life.nonce.0);
        tracked.sort_by_key(|(problem, _)| urgency(problem));

        let reported = tracked.iter().filter(|(_, scope)| *scope == Scope::Reported);
        let report = Arc::new(PeerReport {
            holdings: memory.survey.held.get(&view.me).map_or(0, |held| held.digest),
            services: memory.survey.services.clone(),
            refusals: memory.survey.refusals.clone(),
            problems: reported.map(|(problem, _)| problem.clone()).take(REPORTED_MAX).collect(),
            readiness: Readiness {
                unready: memory.survey.unready.clone(),
                plan_faults: memory.survey.plan_faults.clone(),
                resets: memory.survey.resets.clone(),
                ..report.readiness
            },
            ..report
        });
        memory.report = Some(Arc::clone(&report));
        let facts = Facts::new(&prospects, inputs.snapshot);
        let outages = memory.outages(inputs.snapshot, &*self.outlook()?, now);
        let problems =
            merged(tracked.iter().map(|(problem, _)| problem), &outages, &members, view.me, &facts);
        Some(Assessment { problems, report, doubts_dns: lately.dns.is_some() })
    }

    /// Replaces the outlook if it has changed.
    fn publish(
        &self,
        memory: &mut Memory,
        prospects: Arc<Prospects>,
        elsewhere: BTreeMap<MemberId, ReportedServices>,
        now: Instant,
    ) {
        let before = self.outlook();
        let generation = before.as_ref().map_or(0, |before| before.generation);
        let (here, expired) = (Arc::clone(&memory.site.1), memory.survey.expired.clone());
        let outlook = Outlook { generation, prospects, here, elsewhere, expired };
        if before.as_deref() != Some(&outlook) {
            memory.outlooks.extend(before.map(|before| (now, before)));
            self.outlook.send_replace(Some(Arc::new(Outlook { generation: generation + 1, ..outlook })));
        }
        let (most, longest) = OUTLOOKS_KEPT;
        let outlooks = &mut memory.outlooks;
        while outlooks.len() > most || outlooks.front().is_some_and(|(at, _)| now - *at > longest) {
            outlooks.pop_front();
        }
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Memory {
    fn lately(&mut self, inputs: &Inputs<'_>, disk: Option<&DiskProbe>) -> Lately {
        let now = inputs.at;
        let host = &inputs.host;
        let (started, last) = self.assessed.unwrap_or((now, now));
        self.assessed = Some((started, now));
        self.stalls += u64::from(now - last > STOOD_STILL);

        let rejected = u32::try_from(host.rejected.saturating_sub(self.rejected.0)).unwrap_or(u32::MAX);
        let excess = self.rejected.1 + f64::from(rejected) - (now - last).as_secs_f64() * REJECTED_PER_S;
        self.rejected = (host.rejected, excess.clamp(0.0, 2.0 * FLOOD_EXCESS));

        let fence_up = inputs.snapshot.view.fence_up;
        if host.fence_losses > self.fence_lost.0 || (host.fence_losses > 0 && !fence_up) {
            self.fence_lost = (host.fence_losses, Some(now));
        }
        let earlier = self.dns.take().filter(|(at, _)| now - *at < DNS_LINGER);
        self.dns = host.dns.first().map(|trouble| (now, trouble.clone())).or(earlier);
        Lately {
            has_crashed: disk.is_some_and(|disk| disk.follows_crash) && now - started < RESTART_SHOWN_FOR,
            has_lost_fence: fence_up && self.fence_lost.1.is_some_and(|at| now - at < RESTART_SHOWN_FOR),
            is_flooded: self.rejected.1 >= FLOOD_EXCESS,
            disk_failure: disk.and_then(DiskProbe::failure),
            dns: self.dns.as_ref().map(|(_, trouble)| trouble.clone()),
        }
    }

    /// This member's report, with the tickets and problems of the last one. Noise in measurements does not
    /// change it.
    fn report_of_member(&self, inputs: &Inputs<'_>, me: &Sighting, others: &[Seen<'_>]) -> PeerReport {
        let view = &inputs.snapshot.view;
        let before = self.report.as_deref();
        let boot_began_ms = inputs.unix_ms.saturating_sub(inputs.now.boot.0 / 1_000_000);
        let link = |(other, sighting): (&Seen<'_>, &Sighting)| {
            let earlier = before.and_then(|before| before.link(other.id)?.round_trip_us);
            let measured =
                sighting.link.round_trip.map(|it| u32::try_from(it.as_micros()).unwrap_or(u32::MAX));
            let is_close = |earlier: &u32| {
                measured
                    .is_some_and(|us| us.abs_diff(*earlier) <= ROUND_TRIP_STEP_US.max(us.min(*earlier) / 3))
            };
            ReportedLink {
                member: other.id,
                reachable: other.is_reachable,
                round_trip_us: earlier.filter(is_close).or(measured).filter(|_| other.is_reachable),
                presence: other.presence.filter(|_| !other.is_reachable),
            }
        };
        let configuration = me.status.config_digest.as_deref().unwrap_or_default();
        let life = view.life.nonce.0;
        let returns = self.attendance.returns;
        PeerReport {
            presence: digest(format_args!("{life} {returns} {} {configuration}", self.stalls)),
            boot_began_ms: before
                .map(|before| before.boot_began_ms)
                .filter(|earlier| earlier.abs_diff(boot_began_ms) < CLOCK_STEP_MS)
                .unwrap_or(boot_began_ms),
            standing: inputs.standing.clone(),
            fence_up: view.fence_up,
            suspension: inputs.suspension.clone(),
            departing: view.departing,
            fence_failing: inputs.snapshot.counts.failing,
            links: others.iter().zip(inputs.members.iter().filter(|it| it.id != me.id)).map(link).collect(),
            holdings: before.map_or(0, |before| before.holdings),
            services: before.map(|before| before.services.clone()).unwrap_or_default(),
            refusals: before.map(|before| before.refusals.clone()).unwrap_or_default(),
            problems: before.map(|before| before.problems.clone()).unwrap_or_default(),
            readiness: Readiness {
                cannot_commit: inputs.host.is_commit_stuck,
                quarantined: others.iter().filter(|it| it.status.quarantined).map(|it| it.id).collect(),
                ..before.map(|before| before.readiness.clone()).unwrap_or_default()
            },
            ledger: self.ledger.clone(),
        }
    }

    /// Visits all tickets if anything that matters to them has changed. Returns the current prospects.
    fn survey_if_due(&mut self, inputs: &Inputs<'_>, members: &[Seen<'_>]) -> Arc<Prospects> {
        if !Arc::ptr_eq(&self.site.0, &inputs.site) || self.site.1.open_starts != inputs.open_starts {
            let findings = &inputs.site.findings;
            let symptoms = of_findings(findings, inputs.snapshot.view.me);
            let mut services = OwnServices::of(findings, inputs.open_starts.clone());
            services.awaiting_stop.clone_from(&inputs.site.awaiting_stop);
            self.site = (Arc::clone(&inputs.site), Arc::new(services), symptoms);
        }
        let has_expired = self.survey.next_expiry.is_some_and(|expiry| expiry.0 <= inputs.unix_ms);
        let today = self
            .prospects
            .as_ref()
            .map(|before| before.today)
            .filter(|it| !has_expired && it.0 <= inputs.unix_ms);
        let prospects =
            Prospects::new(Arc::clone(&inputs.settings), members, today.unwrap_or(Date(inputs.unix_ms)));
        // Equal settings at another address would be compared ticket by ticket, each time.
        let is_same =
            |it: &Arc<Prospects>| Arc::ptr_eq(&it.settings, &prospects.settings) && **it == prospects;
        let prospects = self.prospects.take().filter(is_same).unwrap_or_else(|| Arc::new(prospects));
        self.prospects = Some(Arc::clone(&prospects));

        let is_due = self.surveyed.as_ref().is_none_or(|last| {
            let is_same = last.position == inputs.snapshot.position
                && Arc::ptr_eq(&last.prospects, &prospects)
                && Arc::ptr_eq(&last.services, &self.site.1)
                && Arc::ptr_eq(&last.reviews, &inputs.snapshot.view.reviews)
                && last.failed_checks == inputs.failed_checks;
            inputs.at >= last.not_before && (!is_same || last.repeat_at.is_some_and(|at| inputs.at >= at))
        });
        if is_due {
            self.survey_now(inputs, Arc::clone(&prospects));
        }
        prospects
    }

    fn survey_now(&mut self, inputs: &Inputs<'_>, prospects: Arc<Prospects>) {
        let began = Instant::now();
        let services = Arc::clone(&self.site.1);
        let Inputs { snapshot, now, failed_checks, .. } = inputs;
        self.survey =
            Surveyor { snapshot, now: *now, prospects: &prospects, services: &services, failed_checks }.run();
        let took = began.elapsed();
        let is_free = took < SURVEY_FREE || snapshot.tickets.len() <= REPORTED_MAX;
        self.surveyed = Some(Surveyed {
            position: snapshot.position,
            prospects,
            services,
            reviews: Arc::clone(&snapshot.view.reviews),
            failed_checks: failed_checks.clone(),
            not_before: inputs.at
                + if is_free { Duration::ZERO } else { SURVEY_PAUSE_MAX.min(took * SURVEY_PAUSE_FACTOR) },
            repeat_at: self.survey.repeat_in.map(|span| inputs.at + Duration::from_nanos(span.as_nanos())),
        });
    }

    /// The services that another site reports. They need no time to settle: an outage does not change them.
    fn services_at(&mut self, site: &Sighting) -> Option<ReportedServices> {
        let report = site.link.report.as_ref()?;
        let known = self.survey.held.get(&site.id).map_or(0, |held| held.digest);
        if known == report.holdings && self.agreed.get(&site.id).is_none_or(|(agreed, _)| *agreed != known) {
            self.agreed.insert(site.id, (known, self.surveyed.as_ref()?.position));
        }
        let down = report.problems.iter().filter(|problem| problem.id == ProblemId::ServiceDown);
        Some(ReportedServices {
            states: report.services.clone(),
            reasons: down
                .filter_map(|problem| Some((problem.ticket.clone()?, problem.text.clone())))
                .collect(),
            agreed_at: self.agreed.get(&site.id)?.1,
        })
    }

    /// The groups that have been down for longer than a move may take.
    fn outages(&mut self, snapshot: &Snapshot, outlook: &Outlook, now: Moment) -> Vec<ReportedProblem> {
        let (found_at, symptoms, tracker) = &mut self.outages;
        let key = self.surveyed.as_ref().map(|it| (it.position, outlook.generation));
        if std::mem::replace(found_at, key) != key {
            *symptoms = outlook.outages(snapshot);
        }
        let is_judge = snapshot.view.standing == StandingView::Voting;
        let problems = tracker.update(symptoms.iter().filter(|_| is_judge).cloned(), now, 0);
        problems.into_iter().map(|(problem, _)| problem).collect()
    }

    fn objectives_at_risk(&mut self, inputs: &Inputs<'_>, outlook: &Outlook) -> &[Symptom] {
        let (found_at, objectives, symptoms) = &mut self.at_risk;
        let key = self.surveyed.as_ref().map(|it| (it.position, outlook.generation));
        if std::mem::replace(found_at, key) != key || *objectives != inputs.objectives {
            objectives.clone_from(&inputs.objectives);
            *symptoms = outlook.objectives_at_risk(inputs.snapshot, objectives, inputs.now);
        }
        symptoms
    }

    fn symptoms(
        &self,
        inputs: &Inputs<'_>,
        prospects: &Prospects,
        members: &[Seen<'_>],
        me: &Seen<'_>,
        lately: &Lately,
    ) -> Vec<Symptom> {
        let view = &inputs.snapshot.view;
        let survey = &self.survey;
        let now = UNIX_EPOCH + Duration::from_millis(inputs.unix_ms);
        let own = Own {
            me,
            members,
            sightings: &inputs.members,
            view,
            host: &inputs.host,
            lately,
            here: &survey.here,
            leased: &survey.leased,
            needs_quorum: &survey.needs_quorum,
            now,
        };
        if view.standing == StandingView::Retired {
            return own.standing().into_iter().collect();
        }
        let change_waits_for = inputs.change_waits_for.as_deref();
        let formation = Formation {
            members,
            me,
            view,
            prospects,
            survey,
            change_waits_for,
            wire_newest: VERSION_NEWEST,
            now,
        };
        // The site notices a fence daemon that hangs before the protocol does. Both are one problem.
        let is_intended = |symptom: &Symptom| {
            symptom.id == ProblemId::CannotAcquire
                && symptom
                    .ticket
                    .as_ref()
                    .and_then(|it| inputs.snapshot.tickets.get(it)?.handed_back())
                    .is_some()
        };
        let of_site = self.site.2.iter().filter(|it| !is_intended(it)).map(|symptom| match symptom.id {
            ProblemId::FenceDaemonDown => fence_daemon_down(me, &survey.here),
            ProblemId::ServiceDown if let Some(ticket) = &symptom.ticket => {
                let cure = Facts::new(prospects, inputs.snapshot).cure(ticket);
                Symptom { text: symptom.text.clone() + &cure, ..symptom.clone() }
            }
            _ => symptom.clone(),
        });
        of_site
            .chain(own.symptoms())
            .chain(formation.symptoms())
            .chain(survey.symptoms.iter().cloned())
            .collect()
    }
}

/// This member's problems and those that the others report, the most urgent first. One of the `outages` is added only if
/// no other problem tells of it.
fn merged<'p>(
    own: impl Iterator<Item = &'p ReportedProblem>,
    outages: &'p [ReportedProblem],
    members: &'p [Seen<'_>],
    me: MemberId,
    facts: &Facts<'_>,
) -> Vec<Problem> {
    let reports =
        members.iter().filter(|member| member.id != me).filter_map(|member| member.report.as_deref());
    let mut all: Vec<&ReportedProblem> = own.chain(reports.flat_map(|report| &report.problems)).collect();
    let head =
        |it: &'p ReportedProblem| Some(facts.settings().dependencies.head(it.ticket.as_ref()?).clone());
    let tells = |it: &&&ReportedProblem| {
        it.severity == Severity::Critical && (it.id.is_outage() || it.id.is_degradation())
    };
    let told: Vec<_> = all.iter().filter(tells).map(|it| head(it)).collect();
    all.extend(outages.iter().filter(|it| !told.contains(&head(it)) && !told.contains(&None)));
    all.sort_by_key(|problem| {
        (urgency(problem), problem.ticket.is_none(), &problem.ticket, problem.member, &problem.text)
    });
    let name = |id| members.iter().find(|member| member.id == id).map(|member| member.name().to_owned());
    let occurrence = |problem: &ReportedProblem| format!("{:016x}", problem.occurrence);
    let problem = |(problem, cause): (&&ReportedProblem, Option<usize>)| Problem {
        id: problem.id.clone(),
        severity: problem.severity.clone(),
        ticket: problem.ticket.as_ref().map(ToString::to_string),
        member: problem.member.and_then(name),
        started_at: timestamp(problem.started_ms).to_string(),
        text: problem.text.clone(),
        runbook: format!("docs/runbooks.md#{}", problem.id),
        occurrence: occurrence(problem),
        caused_by: cause.map(|index| occurrence(all[index])),
        handover_at: problem
            .handover_after_ms
            .map(|after| timestamp(problem.started_ms.saturating_add(after)).to_string()),
    };
    all.iter().zip(facts.causes(&all)).map(problem).collect()
}

/// The sort key of a problem. Lower is more urgent.
fn urgency(problem: &ReportedProblem) -> (bool, usize) {
    let rank = ProblemId::KNOWN.iter().position(|id| *id == problem.id.as_str());
    (problem.severity != Severity::Critical, rank.unwrap_or(usize::MAX))
}

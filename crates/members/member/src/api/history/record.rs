//! Turns changes of holders and problems into live events.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use sitegate_api::{Event, EventKind, Severity, StoryQuery};
use sitegate_host::clock::unix_ms;
use sitegate_host::few::ONE_BY_ONE_MAX;
use sitegate_host::text::one_line;
use sitegate_protocol::{Ballot, MemberId};
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, info, warn};

use super::groups::record_groups;
use super::paging::follow_incidents;
use super::story::tell;
use crate::api::state::Api;
use crate::event_loop::now;
use crate::events::{Change, Failovers, Holders, Log, Saved, example, fold, inherit, problems, retell};
use crate::journal::Moment;
use crate::notify;
use crate::problems::ASSESS_EVERY;

/// More alike events than this are folded into one.
const SINGLE_MAX: usize = 20;
/// Changes of holders are gathered until none has come for this long, so that all members fold a burst alike.
const QUIET: Duration = Duration::from_millis(300);
/// The quiet period once more than [`SINGLE_MAX`] changes have come.
const BURST_QUIET: Duration = Duration::from_secs(1);
/// The longest that a change of holder waits for the end of a burst.
const GATHER_MAX: Duration = Duration::from_secs(5);
/// The pause after comparing two snapshots, for each ticket, so that comparing takes a small share of a
/// processor.
const PAUSE_PER_TICKET: Duration = Duration::from_micros(25);
/// How long an event waits for its cause from the other members' journals.
const CAUSE_WITHIN: Duration = Duration::from_secs(3);
/// How long a new process waits for the other members' reports. Older releases send none.
const MEMBERS_KNOWN_WITHIN: Duration = Duration::from_secs(8);

/// Records events and sends notifications until the daemon ends.
pub(crate) async fn record_events(api: Arc<Api>) {
    let Ok(first) = api.handle.look().await else { return };
    let holders = Holders::new(&first);
    drop(first);
    let saved = Saved::new(&api.shared.configuration.get().local.state_dir, "log");
    let mut log: Log = saved.load().await.unwrap_or_default();
    let inherited = inherit(std::mem::take(&mut log.alarms));
    let has_open_problems = !log.open.is_empty();
    api.shared.events.open(log);
    tokio::join!(
        // This branch comes first, so that it starts before the first event.
        biased;
        notify::run(&api.shared),
        api.shared.events.keep_saved(&saved),
        follow_problems(&api, has_open_problems),
        follow_incidents(&api, inherited),
        follow_holders(&api, holders),
        record_groups(&api),
        keep_drills_saved(&api),
    );
}

/// Lets the dates of the last drills outlive the process.
async fn keep_drills_saved(api: &Api) {
    let saved = Saved::new(&api.shared.configuration.get().local.state_dir, "drills");
    let (drills, earlier) = (&api.shared.events.passed_drills, saved.load::<BTreeMap<String, u64>>().await);
    drills.send_modify(|new| *new = earlier.into_iter().flatten().chain(std::mem::take(new)).collect());
    let mut changes = drills.subscribe();
    while changes.changed().await.is_ok() {
        let all = changes.borrow_and_update().clone();
        saved.sync(all).await;
    }
}

async fn follow_problems(api: &Api, has_open_problems: bool) {
    if has_open_problems {
        // A new process that has not found a problem again yet must not call it resolved.
        let mut outlook = api.monitor.outlook.subscribe();
        let known = outlook.wait_for(|it| it.as_ref().is_some_and(|it| it.prospects.knows_all_members()));
        drop(timeout(MEMBERS_KNOWN_WITHIN, known).await);
        sleep(2 * ASSESS_EVERY).await;
    }
    let shared = &api.shared;
    let mut current = api.shared.problems.subscribe();
    loop {
        let assessed = current.borrow_and_update().clone();
        if let Some(assessed) = assessed {
            let events = shared.events.set_problems(&assessed);
            let drafts: Vec<_> = events.iter().filter_map(problems::draft).collect();
            shared.metrics.journal_lost.add(api.journal.write(drafts, Moment::new(now())));
            fold(events.clone(), ONE_BY_ONE_MAX).iter().for_each(log_problem);
            shared.events.publish(fold(events, SINGLE_MAX));
        }
        if current.changed().await.is_err() {
            return;
        }
    }
}

fn log_problem(event: &Event) {
    let Some(about) = &event.problem else { return };
    let problem = about.id.as_str();
    let ticket = event.ticket.as_deref();
    let runbook = about.runbook.as_str();
    // The level of the line gives the severity.
    let text = one_line(event.text.trim_prefix(&format!("{}: ", about.severity)));
    match (&event.kind, &about.severity) {
        (EventKind::ProblemEnded, _) => info!(problem, ticket, "{text}"),
        (_, Severity::Critical) => error!(problem, ticket, runbook, "{text}"),
        _ => warn!(problem, ticket, runbook, "{text}"),
    }
}

async fn follow_holders(api: &Arc<Api>, mut holders: Holders) {
    let names = &api.shared.names;
    let site_of =
        |token| MemberId::new(Ballot::of(token).member()).map(|id| names.name(id)).unwrap_or_default();
    let mut handle = api.handle.clone();
    let mut gathered = Vec::new();
    let mut failovers = Failovers::default();
    let mut first_at = Instant::now();
    let mut last_at = Instant::now();
    loop {
        let next = match gathered.is_empty() && !holders.is_waiting() {
            true => Some(handle.next().await),
            false => timeout(QUIET / 3, handle.next()).await.ok(),
        };
        let mut changes = Vec::new();
        let mut pause = Duration::ZERO;
        match next {
            Some(Err(_gone)) => return,
            Some(Ok(snapshot)) if holders.is_behind(&snapshot) => {
                changes = holders.follow(&snapshot, unix_ms(), &site_of);
                pause = PAUSE_PER_TICKET * u32::try_from(snapshot.tickets.len()).unwrap_or(u32::MAX);
            }
            _ => {}
        }
        changes.extend(holders.due(unix_ms(), &site_of));
        if !changes.is_empty() {
            last_at = Instant::now();
            first_at = if gathered.is_empty() { last_at } else { first_at };
            gathered.append(&mut changes);
        }
        let quiet = if gathered.len() > SINGLE_MAX { BURST_QUIET } else { QUIET };
        if !gathered.is_empty() && (last_at.elapsed() >= quiet || first_at.elapsed() >= GATHER_MAX) {
            let outage = api.shared.events.outage.borrow().clone();
            let mut events = explained(api, std::mem::take(&mut gathered)).await;
            let dependencies = &api.shared.settings.get().dependencies;
            for event in &mut events {
                event.part_of.clone_from(&outage);
                failovers.tie(event, dependencies, |ticket| holders.lease_of(ticket));
            }
            api.shared.events.publish(events);
        }
        if pause >= Duration::from_millis(1) {
            sleep(pause).await;
        }
    }
}

/// Folds `changes`, and takes the cause and downtime of unplanned ones from the story: often only the
/// previous holder knows them.
async fn explained(api: &Arc<Api>, changes: Vec<Change>) -> Vec<Event> {
    let unplanned = changes.iter().filter(|change| !change.is_planned);
    let unplanned: BTreeSet<String> = unplanned.filter_map(|change| change.event.ticket.clone()).collect();
    let mut events = fold(changes.into_iter().map(|change| change.event).collect(), SINGLE_MAX);
    // Right after thousands of tickets have failed over, the members are too busy to read their journals.
    let is_explained = |event: &Event| {
        event.folded.is_some() && event.transfer.as_ref().is_some_and(|it| it.silent_since.is_some())
    };
    let examples = events.iter().filter(|event| !is_explained(event)).filter_map(example);
    let tickets: Vec<&str> =
        examples.filter(|ticket| unplanned.contains(*ticket)).take(5 * SINGLE_MAX).collect();
    if tickets.is_empty() {
        return events;
    }
    let query =
        StoryQuery { ticket: Some(tickets.join(",")), transfers: Some(true), ..StoryQuery::default() };
    if let Ok(Ok(story)) = timeout(CAUSE_WITHIN, tell(api, query)).await {
        events.iter_mut().for_each(|event| retell(event, &story.events));
    }
    events
}

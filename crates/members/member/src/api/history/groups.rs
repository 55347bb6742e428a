//! Records the states of the groups in the journal, for the report of `sitegate history`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use sitegate_api::recovery::{Availability, GroupState, RECORDED_MAX};
use sitegate_protocol::StandingView;
use tokio::time::sleep;

use crate::api::state::Api;
use crate::event_loop::now;
use crate::journal::content::Groups;
use crate::journal::{Content, Draft, Moment};
use crate::problems::ASSESS_EVERY;

/// The journal's oldest entries go, and with them the names.
const NAMES_EVERY: Duration = Duration::from_hours(24);

type States = BTreeMap<String, GroupState>;

/// Runs until the daemon ends.
pub(super) async fn record_groups(api: &Api) {
    let (mut judged, mut states, mut recorded) = (None, States::new(), None::<Recorded>);
    loop {
        sleep(ASSESS_EVERY).await;
        let (Some(snapshot), Some(outlook)) = (api.handle.latest(), api.monitor.outlook()) else { continue };
        let key =
            Some((snapshot.position, snapshot.view.standing == StandingView::Voting, outlook.generation));
        if std::mem::replace(&mut judged, key) != key {
            let settings = &outlook.prospects.settings;
            let heads = || settings.tickets.keys().filter(|it| settings.dependencies.leader(it).is_none());
            let fitting = heads().take(if heads().nth(RECORDED_MAX).is_none() { RECORDED_MAX } else { 0 });
            states = fitting.map(|head| (head.to_string(), outlook.group_state(&snapshot, head))).collect();
        }
        if let Some((entry, next)) = due(recorded.as_ref(), &states, Instant::now()) {
            let up = states.values().filter(|it| it.availability.is_up()).count();
            let protected = states.values().filter(|it| it.availability == Availability::Protected).count();
            let text =
                format!("groups: {} in all, {up} known to be up, {protected} could fail over", states.len());
            let lost = api.journal.write([Draft::new(text, Content::Groups(entry))], Moment::new(now()));
            api.shared.metrics.journal_lost.add(lost);
            recorded = Some(next);
        }
    }
}

struct Recorded {
    states: States,
    at: Instant,
    named_at: Instant,
}

fn due(last: Option<&Recorded>, states: &States, now: Instant) -> Option<(Groups, Recorded)> {
    if last.is_some_and(|it| it.states == *states && now - it.at < Groups::EVERY) {
        return None;
    }
    let named = last.filter(|it| it.states.keys().eq(states.keys()) && now - it.named_at < NAMES_EVERY);
    let next = Recorded { states: states.clone(), at: now, named_at: named.map_or(now, |it| it.named_at) };
    Some((Groups::of(states, named.is_none()), next))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_are_recorded_when_they_change_and_every_hour_and_names_every_day() {
        let (began, states) = (Instant::now(), States::from([("db".to_owned(), GroupState::default())]));
        let (first, last) = due(None, &states, began).unwrap();
        let has_names = |states: &States, minutes| {
            due(Some(&last), states, began + Duration::from_mins(minutes))
                .map(|(entry, _)| entry.names.is_some())
        };
        assert_eq!(first.names, Some(vec!["db".to_owned()]));
        assert_eq!(
            [59, 60, 24 * 60].map(|minutes| has_names(&states, minutes)),
            [None, Some(false), Some(true)]
        );
        let down = GroupState { availability: Availability::Down, ..GroupState::default() };
        assert_eq!(
            ["db", "web"].map(|name| has_names(&[(name.to_owned(), down)].into(), 0)),
            [Some(false), Some(true)]
        );
    }
}

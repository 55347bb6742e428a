//! The newest live events of this member, which streams and notifications read at their own pace.

use std::collections::VecDeque;
use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sitegate_api::{Event, Problem};
use sitegate_host::durable::{self, DurableError};
use sitegate_host::modes::{PRIVATE_DIRECTORY, PRIVATE_FILE, ensure_directory};
use tokio::task::spawn_blocking;
use tracing::warn;

use super::alarms::SavedAlarm;

/// How many events are kept. This also bounds the queue of each receiver of notifications.
pub const EVENTS_MAX: usize = 1000;

/// A position between two events of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cursor {
    seq: u64,
    /// Random, so that a cursor from another member, or from before a power failure that lost events, is not
    /// mistaken for a known one.
    tag: u32,
}

impl Cursor {
    fn new(seq: u64) -> Self {
        Self { seq, tag: getrandom::u32().unwrap_or_default() }
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:08x}", self.seq, self.tag)
    }
}

impl FromStr for Cursor {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (seq, tag) = text.split_once('-').unwrap_or((text, ""));
        Ok(Self { seq: seq.parse()?, tag: u32::from_str_radix(tag, 16)? })
    }
}

/// The result of reading at a cursor.
#[derive(Debug, PartialEq)]
pub(crate) enum Next {
    Event(Cursor, Arc<Event>),
    /// The cursor is unknown. The fields are the cursor before the oldest event, and how many events were
    /// dropped, if the cursor was ever ours.
    Missed(Cursor, u64),
}

type Queue = VecDeque<(Cursor, Arc<Event>)>;

/// The events, and the problems that they have left open.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Log {
    /// The cursor before the oldest event.
    origin: Cursor,
    #[serde(serialize_with = "write_events", deserialize_with = "read_events")]
    events: Queue,
    /// The problems whose beginning was announced, and whose end was not.
    pub(crate) open: Vec<Problem>,
    #[serde(default, skip_serializing)]
    pub(crate) alarms: Vec<SavedAlarm>,
}

impl Default for Log {
    fn default() -> Self {
        Self { origin: Cursor::new(0), events: VecDeque::new(), open: Vec::new(), alarms: Vec::new() }
    }
}

impl Log {
    /// The cursor after the newest event.
    pub(crate) fn end(&self) -> Cursor {
        self.events.back().map_or(self.origin, |(cursor, _)| *cursor)
    }

    pub(crate) fn push(&mut self, event: Event) {
        self.events.push_back((Cursor::new(self.end().seq + 1), Arc::new(event)));
        if self.events.len() > EVENTS_MAX
            && let Some((oldest, _)) = self.events.pop_front()
        {
            self.origin = oldest;
        }
    }

    /// The event after `cursor`; `None` at the end.
    pub(crate) fn after(&self, cursor: Cursor) -> Option<Next> {
        let index = cursor.seq.checked_sub(self.origin.seq).and_then(|index| usize::try_from(index).ok());
        let is_known = |index: &usize| match index.checked_sub(1) {
            Some(before) => self.events.get(before).is_some_and(|(known, _)| *known == cursor),
            None => cursor == self.origin,
        };
        match index.filter(is_known) {
            Some(index) => {
                self.events.get(index).map(|(cursor, event)| Next::Event(*cursor, Arc::clone(event)))
            }
            None => Some(Next::Missed(self.origin, self.origin.seq.saturating_sub(cursor.seq))),
        }
    }
}

/// Serialises the events by hand, because serde supports `Arc` only with a feature that every package would
/// be built with.
fn write_events<S: Serializer>(events: &Queue, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(events.iter().map(|(cursor, event)| (cursor, &**event)))
}

fn read_events<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Queue, D::Error> {
    let events = Vec::<(Cursor, Event)>::deserialize(deserializer)?;
    Ok(events.into_iter().map(|(cursor, event)| (cursor, Arc::new(event))).collect())
}

/// A JSON file in `events/` of the state directory. A file that is lost or damaged only makes readers miss events.
#[derive(Clone, Debug)]
pub(crate) struct Saved(PathBuf);

impl Saved {
    pub(crate) fn new(state_dir: &Path, name: &str) -> Self {
        Self(state_dir.join("events").join(format!("{name}-1.json")))
    }

    pub(crate) async fn load<T: DeserializeOwned + Send + 'static>(&self) -> Option<T> {
        let path = self.0.clone();
        let load = move || {
            let bytes = durable::read(&path).inspect_err(complain).ok()??;
            let damaged = |error: &_| warn!(%error, "ignoring {}, which is damaged", path.display());
            serde_json::from_slice(&bytes).inspect_err(damaged).ok()
        };
        spawn_blocking(load).await.ok()?
    }

    /// Saves `value` without syncing it, so that it cannot slow down the store's commits.
    pub(crate) async fn save(&self, value: impl Serialize + Send + 'static) {
        self.write(value, durable::replace_with_mode).await;
    }

    /// Saves a `value` that changes seldom, and must survive a power failure.
    pub(crate) async fn sync(&self, value: impl Serialize + Send + 'static) {
        self.write(value, durable::write_with_mode).await;
    }

    async fn write(
        &self,
        value: impl Serialize + Send + 'static,
        write: fn(&Path, &[u8], u32) -> Result<(), DurableError>,
    ) {
        let path = self.0.clone();
        let save = move || {
            let directory = path.parent().unwrap_or(&path);
            ensure_directory(directory, PRIVATE_DIRECTORY).map_err(DurableError::on("create", directory))?;
            let bytes = serde_json::to_vec(&value).expect("events have nothing that JSON cannot hold");
            write(&path, &bytes, PRIVATE_FILE)
        };
        if let Ok(Err(error)) = spawn_blocking(save).await {
            complain(&error);
        }
    }

    pub(crate) async fn remove(&self) {
        // Mostly there is no file.
        let _ = tokio::fs::remove_file(&self.0).await;
    }
}

fn complain(error: &DurableError) {
    warn!(%error, source = %error.source, "events may be missed or repeated after a restart");
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use sitegate_api::EventKind;

    use super::*;

    fn event(number: usize) -> Event {
        Event::new(number.to_string(), String::new(), EventKind::Test, String::new())
    }

    #[test]
    fn a_reader_that_falls_behind_learns_how_many_events_it_missed() {
        let mut log = Log::default();
        let start = log.end();
        assert_eq!(log.after(start), None);
        (0..EVENTS_MAX + 7).for_each(|number| log.push(event(number)));
        let log: Log = serde_json::from_str(&serde_json::to_string(&log).unwrap()).unwrap();
        let Some(Next::Missed(oldest, 7)) = log.after(start) else { panic!("{:?}", log.after(start)) };
        assert_matches!(log.after(oldest), Some(Next::Event(_, event)) if event.id == "7");
        assert_eq!(log.after(log.end().to_string().parse().unwrap()), None);
    }

    #[test]
    fn a_cursor_of_another_log_is_unknown() {
        let mut log = Log::default();
        log.push(event(1));
        let end = log.end();
        for foreign in [Cursor { tag: !end.tag, ..end }, Cursor { seq: u64::MAX, ..end }] {
            assert_eq!(log.after(foreign), Some(Next::Missed(log.origin, 0)));
        }
    }
}

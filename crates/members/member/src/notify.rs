//! Notifications: this member's live events, sent to a command and a webhook.
//!
//! Each receiver has a task that reads the events at its own pace, so one that hangs holds up nothing else.
//! The queue of a receiver is the part of the member's [`EVENTS_MAX`](crate::events::EVENTS_MAX) events that
//! follows its cursor.

use std::sync::PoisonError;
use std::time::Duration;

use serde::Serialize;
use sitegate_api::{Delivery, Event, EventKind, ProblemId};
use sitegate_config::{Notified, Notify, Webhook};
use sitegate_host::clock::unix_ms;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use crate::events::{Cursor, Next, Saved, time};
use crate::state::shared::Shared;

mod chat;
mod command;
mod webhook;

/// The pause after the first failed attempt. It doubles with each further one.
const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// After this many failed attempts, a receiver counts as failing, and a command is not run again for the event.
const ATTEMPTS_QUIET: u32 = 3;
/// An event that has waited longer than this, in ms, is dropped, since it would mislead the person on call.
const AGE_MS_MAX: u64 = 3_600_000;

/// The kinds of receivers, in the order of `Events::failures`.
#[derive(Clone, Copy, Debug)]
enum Slot {
    Command,
    Webhook,
}

#[derive(Clone, Debug, PartialEq)]
enum Receiver {
    Command(Vec<String>),
    Webhook(Webhook),
}

/// Why an attempt failed, without secrets.
#[derive(Debug, thiserror::Error)]
enum SendError {
    #[error(transparent)]
    Command(#[from] command::CommandError),
    #[error(transparent)]
    Webhook(#[from] webhook::WebhookError),
}

/// The JSON body that a receiver gets.
#[derive(Serialize)]
struct Body<'e> {
    #[serde(flatten)]
    event: &'e Event,
    formation: &'e str,
    sender: &'e str,
}

/// Warnings about the programs and files of `notify` on this host. Blocks while it reads them.
#[must_use]
pub fn warnings(notify: &Notify) -> Vec<String> {
    let command =
        notify.command.as_ref().and_then(|command| sitegate_host::spawn::inspect(command[0].as_ref()).err());
    let webhook = notify.webhook.as_ref().and_then(|webhook| webhook::Prepared::of(webhook).err());
    let all =
        command.map(|error| error.to_string()).into_iter().chain(webhook.map(|error| error.to_string()));
    all.map(|error| format!("[notify]: {error}")).collect()
}

/// Sends the events to the receivers until the daemon ends. A new receiver begins with the next event.
pub async fn run(shared: &Shared) {
    let (start, _) = shared.events.resume(None).await;
    let notify = shared.configuration.get().local.notify.clone();
    if notify.command.is_some() || notify.webhook.is_some() {
        tokio::task::spawn_blocking(move || warnings(&notify).iter().for_each(|warning| warn!("{warning}")));
    }
    tokio::join!(Slot::Command.serve(shared, start), Slot::Webhook.serve(shared, start));
}

/// Sends a test event to each receiver, once and ahead of its queue. `None` while another test runs.
pub(crate) async fn test(shared: &Shared, who: &str) -> Option<Vec<Delivery>> {
    let _alone = shared.events.testing.try_lock().ok()?;
    let now_ms = unix_ms();
    let me = shared.names.name(shared.names.me());
    let text = format!("test notification from {me}, requested by {who}");
    let event = Event::new(format!("test:{me}:{now_ms}"), time::format(now_ms), EventKind::Test, text);
    let event = Event { member: Some(me), ..event };
    let test = async |slot: Slot| {
        let receiver = slot.receiver(shared)?;
        let began = Instant::now();
        let error = receiver.send(shared, &event).await.err().map(|error| error.to_string());
        if error.is_none() {
            shared.metrics.notifications_sent.add(1);
            slot.set_failure(shared, None);
            shared.events.retry.notify_waiters();
        }
        let took_ms = began.elapsed().as_millis().try_into().unwrap_or(u64::MAX);
        Some(Delivery { receiver: receiver.name(), error, took_ms })
    };
    let (command, webhook) = tokio::join!(test(Slot::Command), test(Slot::Webhook));
    Some(command.into_iter().chain(webhook).collect())
}

/// The configuration was reloaded. Forgets the failures of receivers that have changed since `old`, and
/// retries at once.
pub(crate) fn reloaded(shared: &Shared, old: &Notify) {
    for slot in
        [Slot::Command, Slot::Webhook].into_iter().filter(|slot| slot.of(old) != slot.receiver(shared))
    {
        slot.set_failure(shared, None);
    }
    shared.events.retry.notify_waiters();
}

fn is_wanted(notified: Notified, event: &Event, me: &str) -> bool {
    let is_incident = matches!(event.kind, EventKind::IncidentBegan | EventKind::IncidentEnded);
    match notified {
        Notified::All => !is_incident,
        // A failover can be over before it has become an incident. The former holder cannot know that.
        Notified::Incidents => {
            is_incident
                || (event.kind == EventKind::FailedOver
                    && event.part_of.is_none()
                    && event.transfer.as_ref().is_none_or(|it| it.from.as_deref() != Some(me)))
        }
    }
}

impl Slot {
    fn of(self, notify: &Notify) -> Option<Receiver> {
        match self {
            Self::Command => notify.command.clone().map(Receiver::Command),
            Self::Webhook => notify.webhook.clone().map(Receiver::Webhook),
        }
    }

    fn receiver(self, shared: &Shared) -> Option<Receiver> {
        self.of(&shared.configuration.get().local.notify)
    }

    async fn serve(self, shared: &Shared, start: Cursor) {
        let name = match self {
            Self::Command => "command",
            Self::Webhook => "webhook",
        };
        let saved = Saved::new(&shared.configuration.get().local.state_dir, name);
        let loaded = saved.load().await;
        let mut cursor = loaded.unwrap_or(start);
        let mut is_saved = loaded.is_some();
        loop {
            // Without a receiver there is no file, so that one that is added later gets no old events.
            let has_receiver = self.receiver(shared).is_some();
            if has_receiver {
                saved.save(cursor).await;
            } else if is_saved {
                saved.remove().await;
            }
            is_saved = has_receiver;
            cursor = match shared.events.after(cursor).await {
                Next::Event(next, event) => {
                    if !is_saved && self.receiver(shared).is_some() {
                        saved.save(cursor).await;
                        is_saved = true;
                    }
                    let me = shared.names.name(shared.names.me());
                    if is_wanted(shared.configuration.get().local.notify.events, &event, &me) {
                        self.deliver(shared, &event).await;
                    }
                    next
                }
                Next::Missed(oldest, _) if self.receiver(shared).is_none() => oldest,
                Next::Missed(oldest, count) if count > 0 => {
                    shared.metrics.notifications_lost.add(count);
                    warn!("dropped the {count} oldest notifications for the {name}: its queue is full");
                    oldest
                }
                // The events of the last process are lost, so it is not known which of the remaining ones
                // were sent.
                Next::Missed(..) => start,
            };
        }
    }

    /// Tries until the event is delivered or given up.
    async fn deliver(self, shared: &Shared, event: &Event) {
        // If a receiver refuses the event about its own recovery, that must not raise the problem again in an endless
        // loop.
        let is_about_itself =
            event.problem.as_ref().is_some_and(|problem| problem.id == ProblemId::NotificationsFail);
        let began = Instant::now();
        let mut pause = PAUSE_FIRST;
        let waited_ms = unix_ms().saturating_sub(time::parse(&event.at).unwrap_or_default());
        for attempt in 1.. {
            let retry = shared.events.retry.notified();
            let Some(receiver) = self.receiver(shared) else { return };
            let name = receiver.name();
            if began.elapsed() >= Duration::from_millis(AGE_MS_MAX.saturating_sub(waited_ms)) {
                warn!(event = event.id, "dropped a notification for the {name}: it is more than an hour old");
                break;
            }
            let Err(error) = receiver.send(shared, event).await else {
                if attempt > 1 {
                    info!(event = event.id, "notified the {name} at attempt {attempt}");
                }
                shared.metrics.notifications_sent.add(1);
                return self.set_failure(shared, None);
            };
            let is_final = match &error {
                SendError::Command(_) => attempt >= ATTEMPTS_QUIET,
                SendError::Webhook(error) => error.is_final(),
            };
            if (is_final || attempt >= ATTEMPTS_QUIET)
                && !is_about_itself
                && self.receiver(shared) == Some(receiver)
            {
                self.set_failure(shared, Some(format!("{name}: {error}")));
            }
            if is_final {
                warn!(event = event.id, "dropped a notification for the {name}: {error}");
                break;
            }
            if attempt == 1 {
                warn!(event = event.id, "cannot notify the {name}, will retry: {error}");
            }
            let asked = if let SendError::Webhook(error) = &error { error.retry_after() } else { None };
            let wait = pause.max(asked.unwrap_or_default().min(Duration::from_millis(AGE_MS_MAX)));
            tokio::select! {
                () = sleep(wait) => pause = (pause * 2).min(PAUSE_MAX),
                () = retry => {}
            }
        }
        shared.metrics.notifications_lost.add(1);
    }

    fn set_failure(self, shared: &Shared, failure: Option<String>) {
        let mut failures = shared.events.failures.lock().unwrap_or_else(PoisonError::into_inner);
        failures[self as usize] = failure;
        let all: Vec<&str> = failures.iter().flatten().map(String::as_str).collect();
        shared.notify_failure.swap((!all.is_empty()).then(|| all.join("; ")));
    }
}

impl Receiver {
    /// The receiver's name, without arguments, paths of URLs and other secrets.
    fn name(&self) -> String {
        match self {
            Self::Command(command) => format!("command {}", command[0]),
            Self::Webhook(webhook) => format!("webhook {}", webhook.target),
        }
    }

    async fn send(&self, shared: &Shared, event: &Event) -> Result<(), SendError> {
        let configuration = shared.configuration.get();
        let formation = configuration.formation.name.to_string();
        let sender = configuration.local.name.to_string();
        let within = configuration.local.notify.within;
        drop(configuration);
        let body = Body { event, formation: &formation, sender: &sender };
        let mut json = serde_json::to_vec(&body).expect("events have nothing that JSON cannot hold");
        json.push(b'\n');
        match self {
            Self::Command(command) => {
                let variables = command::variables(event, &formation, &sender);
                Ok(command::run(command, variables, json, within).await?)
            }
            Self::Webhook(webhook) => {
                let message = chat::message(webhook.format, &format!("{formation}: {}", event.text));
                let json = message.map_or(json, |message| message.to_string().into_bytes());
                Ok(webhook::post(webhook, json, within).await?)
            }
        }
    }
}

//! A request that takes several commands of the protocol, reported as one stream of progress.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::http::HeaderMap;
use axum::response::Response;
use sitegate_api::{Progress, RefusalCode};
use sitegate_protocol::{Caller, Command, CommandId, Reply, StandingView};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::commands::{APPLIED_POLL, LOOK_EVERY, deadline};
use super::error::ApiError;
use super::state::{Api, Observed};
use super::stream::{Lines, lines};

/// How long this member may take to act on what it has just committed.
const APPLIED_WITHIN: Duration = Duration::from_secs(5);

/// The text for a wait whose cause is not known.
const WAITING: &str = "waiting for the other members";

/// Why a series ends early.
#[derive(Debug)]
pub(super) enum Stop {
    /// A step was refused.
    Refused { code: RefusalCode, text: String, hint: String },
    /// This member is shutting down, or its disk hangs.
    Unavailable,
}

impl Stop {
    pub(super) fn refused(code: RefusalCode, text: impl Into<String>, hint: impl Into<String>) -> Self {
        Self::Refused { code, text: text.into(), hint: hint.into() }
    }
}

impl From<ApiError> for Stop {
    fn from(_: ApiError) -> Self {
        Self::Unavailable
    }
}

/// One request under way.
pub(super) struct Series {
    pub(super) api: Arc<Api>,
    pub(super) caller: Caller,
    /// Whether the client writes a bundle for each new host.
    pub(super) has_bundle: bool,
    lines: Lines,
    reported: Mutex<Reported>,
}

/// The progress that the client has been sent.
#[derive(Default)]
struct Reported {
    accepted: bool,
    recorded: bool,
    waiting: String,
}

impl Series {
    /// Runs `work` until it ends, the time is up, or the client disconnects. Steps that are recorded by then
    /// still finish.
    pub(super) fn start<F>(
        api: Arc<Api>,
        headers: &HeaderMap,
        caller: Caller,
        timeout_ms: Option<u64>,
        work: impl FnOnce(Arc<Self>) -> F,
    ) -> Response
    where
        F: Future<Output = Result<Progress, Stop>> + Send + 'static,
    {
        let (lines, response) = lines();
        lines.keep_alive_if_asked(headers);
        let series = Arc::new(Self {
            api,
            caller,
            has_bundle: headers.contains_key(sitegate_api::BUNDLE_HEADER),
            lines,
            reported: Mutex::default(),
        });
        let work = work(Arc::clone(&series));
        let until = deadline(timeout_ms);
        tokio::spawn(async move {
            let last = tokio::select! {
                ended = work => match ended {
                    Ok(last) => last,
                    Err(Stop::Refused { code, text, hint }) => Progress::Refused { code, text, hint },
                    Err(Stop::Unavailable) => series.cut_off("this member is unavailable"),
                },
                () = series.lines.closed() => return,
                () = sleep_until(until) => {
                    let waiting = series.reported().waiting.clone();
                    series.cut_off(if waiting.is_empty() { WAITING } else { &waiting })
                }
            };
            series.report(&last).await;
        });
        response
    }

    /// Writes a line. A client that has gone ends the series by itself.
    pub(super) async fn report(&self, progress: &Progress) {
        let is_first = !std::mem::replace(&mut self.reported().accepted, true);
        if is_first && !matches!(progress, Progress::Refused { .. }) {
            self.lines.write(&Progress::Accepted { request: self.caller.request }).await;
        }
        self.lines.write(progress).await;
    }

    /// Sends the operator a note.
    pub(super) async fn note(&self, text: impl Into<String>) {
        self.report(&Progress::Note { text: text.into() }).await;
    }

    /// Reports what the series waits for, if that has changed.
    pub(super) async fn waits_for(&self, text: String) {
        let before = std::mem::replace(&mut self.reported().waiting, text.clone());
        if before != text {
            self.report(&Progress::Waiting { text }).await;
        }
    }

    /// Reports that the formation finishes the rest by itself.
    pub(super) async fn recorded(&self) {
        if !std::mem::replace(&mut self.reported().recorded, true) {
            // The client shows another line now, so the next wait must be reported again.
            self.reported().waiting.clear();
            self.report(&Progress::Recorded).await;
        }
    }

    /// The state of this member, if it votes.
    pub(super) async fn voting(&self) -> Result<Observed, Stop> {
        let observed = self.api.look().await?;
        if observed.snapshot.view.standing == StandingView::Voting {
            return Ok(observed);
        }
        Err(self.not_voting(&observed))
    }

    /// Waits until this member has quorum. Without it, its members and its configuration may be outdated.
    pub(super) async fn with_quorum(&self) -> Result<Observed, Stop> {
        loop {
            let observed = self.voting().await?;
            let Some(why) = self.lacks_quorum(&observed) else { return Ok(observed) };
            self.waits_for(why).await;
            sleep(LOOK_EVERY).await;
        }
    }

    /// The progress text while this member has no quorum.
    pub(super) fn lacks_quorum(&self, observed: &Observed) -> Option<String> {
        self.api.lacks_majority(observed).map(|who| format!("waiting for the quorum: {who}"))
    }

    pub(super) fn not_voting(&self, observed: &Observed) -> Stop {
        let names = &self.api.shared.names;
        let text =
            format!("{} does not vote: {}", names.name(names.me()), self.api.standing_detail(observed));
        let code = if observed.snapshot.view.standing == StandingView::Retired {
            RefusalCode::Retired
        } else {
            RefusalCode::NotVoting
        };
        Stop::refused(code, text, "run the command on a member that votes")
    }

    /// Waits briefly until this member shows a change that it has committed, so that the client's next
    /// request sees it.
    pub(super) async fn until_applied(
        &self,
        is_applied: impl Fn(&Observed) -> bool,
    ) -> Result<Observed, Stop> {
        let until = Instant::now() + APPLIED_WITHIN;
        loop {
            let has_caught_up = self.api.shared.following.has_caught_up();
            let observed = self.api.look().await?;
            if has_caught_up && is_applied(&observed) || Instant::now() >= until {
                return Ok(observed);
            }
            sleep(APPLIED_POLL).await;
        }
    }

    /// Submits one command to the protocol.
    pub(super) async fn give(&self, command: Command, caller: Caller) -> Result<Given, Stop> {
        self.reported().waiting.clear();
        let (id, replies) = self.api.begin(command, caller).await?;
        Ok(Given { api: Arc::clone(&self.api), id, replies })
    }

    /// The next reply to a command. Meanwhile the results of `obstacle` are reported, and the last one stays
    /// until there is another.
    pub(super) async fn reply(
        &self,
        given: &mut Given,
        obstacle: impl Fn(&Observed) -> Option<String>,
    ) -> Result<Reply, Stop> {
        loop {
            match timeout(LOOK_EVERY, given.replies.recv()).await {
                Ok(reply) => return reply.ok_or(Stop::Unavailable),
                Err(_elapsed) => {
                    let first = self.reported().waiting.is_empty().then(|| WAITING.to_owned());
                    if let Some(text) = obstacle(&self.api.look().await?).or(first) {
                        self.waits_for(text).await;
                    }
                }
            }
        }
    }

    fn cut_off(&self, why: &str) -> Progress {
        let outlook = if self.reported().recorded {
            "the change is recorded, and the formation finishes it by itself"
        } else {
            "the change is incomplete"
        };
        Progress::Timeout { text: format!("{why}; {outlook}") }
    }

    fn reported(&self) -> MutexGuard<'_, Reported> {
        self.reported.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A command that the protocol works on. Dropping it abandons the command.
pub(super) struct Given {
    api: Arc<Api>,
    id: CommandId,
    replies: mpsc::Receiver<Reply>,
}

impl Drop for Given {
    fn drop(&mut self) {
        let api = Arc::clone(&self.api);
        let id = self.id;
        tokio::spawn(async move { api.abandon(id).await });
    }
}

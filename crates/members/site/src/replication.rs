//! Watches replication that other software runs, and keeps the standby's mark `in-sync` (docs/drbd.md).
//!
//! Only the holder writes, with its token. So a holder that dies leaves the mark as it was, and a standby that is down
//! loses it all the same. `cluster.rs` asks, `mark.rs` decides, and `store.rs` writes. Each lease has one task.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use sitegate_api::replication::{Source, Watch};
use sitegate_config::Hook;
use sitegate_fence_client::replication::{Replication, Standby};
use sitegate_member::event_loop::Handle;
use sitegate_member::site::PeerClients;
use sitegate_member::state::shared::Shared;
use sitegate_protocol::{TicketName, Token};
use sitegate_sans_io::site::CatchUp;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::hooks::{Launchers, Run};
use crate::started::Started;

mod cluster;
mod mark;
mod store;

pub(super) use cluster::router;
use mark::{Judge, Mark};
use store::Store;

/// How often the holder of a ticket without `max-lag` asks whether it has replicated data.
const LOOK_EVERY: Duration = Duration::from_secs(60);
/// How soon a change of the configuration counts.
const WAKE_EVERY: Duration = Duration::from_secs(2);
/// How long a move, and the end of its stop, wait for the standby to be current.
const CURRENT_WITHIN: Duration = Duration::from_secs(6);
const RETRY_EVERY: Duration = Duration::from_millis(200);

/// What the tasks need of the site.
#[derive(Clone, Debug)]
pub(super) struct Context {
    pub(super) shared: Arc<Shared>,
    pub(super) handle: Handle,
    pub(super) clients: PeerClients,
    pub(super) launchers: Launchers,
    pub(super) started: Started,
}

/// The tasks, by ticket.
#[derive(Debug, Default)]
pub(super) struct Watchers(BTreeMap<TicketName, Watching>);

#[derive(Debug)]
struct Watching {
    token: Token,
    questions: mpsc::Sender<Question>,
    /// Set once the lease is being fenced.
    has_ended: watch::Sender<bool>,
    /// Whether the next stop is planned, and so must lose no write.
    is_leaving: bool,
    _task: JoinSet<()>,
}

#[derive(Debug)]
enum Question {
    /// Is the standby current, before a planned stop?
    BeforeStop(oneshot::Sender<CatchUp>),
    /// The sender is dropped once the mark tells whether the standby has the last write.
    AfterStop(oneshot::Sender<()>),
}

impl Watchers {
    /// Watches `ticket` under `token`, unless that is under way.
    pub(super) fn begin(&mut self, ticket: &TicketName, token: Token, context: impl FnOnce() -> Context) {
        if self.0.get(ticket).is_some_and(|it| it.token == token) {
            return;
        }
        let ((questions, asked), (has_ended, ended)) = (mpsc::channel(1), watch::channel(false));
        let context = context();
        let store = Store::new(&context.shared, &context.handle, ticket, token);
        let mut task = JoinSet::new();
        task.spawn(
            Watcher { context, ticket: ticket.clone(), token, store, judge: Judge::default(), ended }
                .run(asked),
        );
        self.0
            .insert(ticket.clone(), Watching { token, questions, has_ended, is_leaving: false, _task: task });
    }

    /// The site gives `ticket` up by plan.
    pub(super) fn leave(&mut self, ticket: &TicketName) {
        self.0.entry(ticket.clone()).and_modify(|it| it.is_leaving = true);
    }

    /// The fence of `ticket` has begun.
    pub(super) fn end(&self, ticket: &TicketName) {
        self.0.get(ticket).inspect(|it| _ = it.has_ended.send_replace(true));
    }

    /// Whether the standby is current enough for a move.
    pub(super) fn before_stop(&self, ticket: &TicketName) -> impl Future<Output = CatchUp> + use<> {
        let questions = self.0.get(ticket).map(|it| it.questions.clone());
        let asked = async {
            let (reply, answer) = oneshot::channel();
            questions?.send(Question::BeforeStop(reply)).await.ok()?;
            answer.await.ok()
        };
        async { asked.await.unwrap_or(CatchUp::Skipped) }
    }

    /// The wait between a planned stop of `ticket` and the news of its end.
    pub(super) fn after_stop(&self, ticket: &TicketName) -> Option<impl Future<Output = ()> + use<>> {
        let questions = self.0.get(ticket).filter(|it| it.is_leaving)?.questions.clone();
        Some(async move {
            let (done, is_done) = oneshot::channel();
            drop(questions.send(Question::AfterStop(done)).await);
            let _ = is_done.await;
        })
    }
}

struct Watcher {
    context: Context,
    ticket: TicketName,
    token: Token,
    store: Store,
    judge: Judge,
    ended: watch::Receiver<bool>,
}

/// The ticket's `max-lag`, and its hook `in-sync`.
type Terms = (Option<Duration>, Option<Hook>);

impl Watcher {
    /// Outlasts the lease while the standby is out of sync and no other lease has begun: the data may still arrive.
    async fn run(mut self, mut questions: mpsc::Receiver<Question>) {
        let (mut terms, mut look_at) = (self.terms(), Instant::now());
        while !self.has_ended() || (terms.0.is_some() && self.store.owes_yes()) {
            let question = tokio::select! {
                question = questions.recv() => question,
                () = sleep_until(look_at.min(Instant::now() + WAKE_EVERY)) => None,
            };
            if std::mem::replace(&mut terms, self.terms()) != terms {
                look_at = Instant::now();
            }
            match (question, terms.0) {
                (Some(Question::BeforeStop(reply)), Some(_)) => {
                    let behind = self.await_current(|_| true).await;
                    drop(reply.send(behind.map_or(CatchUp::Done, CatchUp::Failed)));
                }
                (Some(Question::AfterStop(_done)), Some(_)) if terms.1.is_none() => {
                    self.check_last_writes().await;
                }
                _ if Instant::now() < look_at => {}
                (_, Some(max_lag)) => look_at = self.watch(max_lag).await,
                (_, None) => look_at = self.look().await,
            }
        }
    }

    fn has_ended(&self) -> bool {
        *self.ended.borrow()
    }

    fn terms(&self) -> Terms {
        let configuration = self.context.shared.configuration.get();
        let max_lag = configuration.formation.tickets.get(&self.ticket).and_then(|it| it.max_lag);
        (max_lag, configuration.local.tickets.get(&self.ticket).and_then(|it| it.in_sync.clone()))
    }

    async fn ask_cluster(&self) -> Replication {
        cluster::here(&self.context.shared, self.ticket.clone()).await
    }

    /// Who answers, if that is known, and the answer. There is none while the service is not there to ask.
    async fn ask(&self) -> (Option<Source>, Option<Standby>) {
        if let Some(hook) = self.terms().1 {
            if self.context.started.get(&self.ticket).is_none() && self.judge.is_new() || self.has_ended() {
                return (Some(Source::Command), None);
            }
            let site = self.context.shared.configuration.get().local.name.to_string();
            let run =
                Run { ticket: self.ticket.clone(), token: Some(self.token), site, reason: "in-sync", hook };
            let behind = run.run(&self.context.launchers).await.map(|why| format!("`in-sync` fails: {why}"));
            return (Some(Source::Command), Some(Standby { behind, is_written: true, age_ms: 0 }));
        }
        match self.ask_cluster().await {
            Replication::Drbd(answer) => {
                let (clients, site) = (&self.context.clients, self.store.standbys().pop());
                (Some(Source::Drbd), Some(cluster::confirmed(answer, clients, site, &self.ticket).await))
            }
            Replication::Shielded => (None, None),
            Replication::Unanswered { why } => (None, Some(Standby::unknown(why))),
            Replication::None | Replication::Opaque => {
                let why = "the ticket has `max-lag`, but neither DRBD alone nor the command `in-sync`";
                (Some(Source::Unknown), Some(Standby::unknown(why.to_owned())))
            }
        }
    }

    /// Publishes whether a ticket without `max-lag` has replicated data. Returns the time of the next look.
    async fn look(&mut self) -> Instant {
        self.judge = Judge::default();
        let source = match if self.terms().1.is_some() { None } else { Some(self.ask_cluster().await) } {
            None => Some(Source::Command),
            Some(Replication::Drbd(_)) => Some(Source::Drbd),
            Some(Replication::Opaque) => Some(Source::Unknown),
            Some(Replication::None) => None,
            Some(Replication::Shielded | Replication::Unanswered { .. }) => {
                return Instant::now() + WAKE_EVERY;
            }
        };
        let is_stored = self.store.publish(source.map(|source| Watch { source, limit_ms: None })).await;
        Instant::now() + if is_stored { LOOK_EVERY } else { WAKE_EVERY * 5 }
    }

    /// Asks once, and stores the result. Returns the time of the next question.
    async fn watch(&mut self, max_lag: Duration) -> Instant {
        let asked_at = Instant::now();
        let asked = match self.judge.answer_by(max_lag, asked_at) {
            Some(limit) => timeout_at(limit, self.ask()).await,
            None => Ok(self.ask().await),
        };
        let (source, answer) = asked.unwrap_or_else(|_| (None, Some(self.judge.unanswered())));
        if let Some(answer) = answer {
            self.judge.take(answer, asked_at, max_lag, Instant::now());
        }
        let watch = source.map(|source| Watch { source, limit_ms: Some(self.judge.limit_ms(max_lag)) });
        // A bound is stored before the mark that it is about, and a `no` before anything else.
        if matches!(self.judge.mark(), Some(Mark::No { .. })) && !self.has_ended() {
            self.store.mark(self.judge.mark()).await;
        }
        if (watch.is_none() || self.store.publish(watch).await) && self.judge.mark() == Some(&Mark::Yes) {
            self.store.mark(self.judge.mark()).await;
        }
        self.store.claim().await;
        self.judge.ask_at(max_lag, Instant::now())
    }

    /// Asks until the standby is current in an answer that `counts`. Otherwise returns why it is not.
    async fn await_current(&self, counts: fn(&Standby) -> bool) -> Option<String> {
        let until = Instant::now() + CURRENT_WITHIN;
        loop {
            let answer = self.ask().await.1.filter(|it| it.behind.is_some() || !counts(it))?;
            if Instant::now() >= until {
                return Some(
                    answer.behind.unwrap_or_else(|| "it is still written to after the stop".to_owned()),
                );
            }
            sleep(RETRY_EVERY).await;
        }
    }

    /// After a planned stop, a standby that may lack one write is out of sync. The lease ends if no quorum stores that.
    async fn check_last_writes(&mut self) {
        if self.judge.mark() == Some(&Mark::Yes) {
            let Some(why) = self.await_current(|it| !it.is_written).await else { return };
            self.judge.disqualify(why);
        }
        while !self.has_ended() && !self.store.mark(self.judge.mark()).await {
            sleep(RETRY_EVERY).await;
        }
    }
}

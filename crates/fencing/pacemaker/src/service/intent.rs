//! What the cluster would run if nothing had failed, so that a stop on purpose can be told from a failure.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tracing::warn;

use super::Scheduler;
use crate::cib::Cib;
use crate::simulation::Simulation;
use crate::tools::Tools;

/// A changed setting is noticed at once. This is for rules with dates.
const VALID_FOR: Duration = Duration::from_secs(30);

/// The scheduler's last answer, which is renewed in the background.
#[derive(Clone, Debug)]
pub(crate) struct Intent {
    answers: watch::Receiver<Option<Answer>>,
    wanted: mpsc::Sender<u64>,
}

#[derive(Debug)]
struct Answer {
    settings: u64,
    at: Instant,
    /// `None` if the simulation has failed.
    outcome: Option<Arc<Simulation>>,
}

impl Intent {
    pub(crate) fn start(tools: Tools) -> Self {
        let (wanted, mut waiting) = mpsc::channel(1);
        let (publish, answers) = watch::channel(None);
        tokio::spawn(async move {
            while let Some(settings) = waiting.recv().await {
                if is_current(publish.borrow().as_ref(), settings) {
                    continue;
                }
                let ask =
                    async { Scheduler::as_intended(&tools, tools.stdout("cibadmin", &["-Q"]).await?).await };
                let outcome = ask
                    .await
                    .inspect_err(|why| warn!("cannot tell which resources are stopped on purpose: {why}"));
                publish.send_replace(Some(Answer {
                    settings,
                    at: Instant::now(),
                    outcome: outcome.ok().map(Arc::new),
                }));
            }
        });
        Self { answers, wanted }
    }

    /// The last answer. Asks for a new one if the settings have changed, or if it is old and `is_needed`.
    pub(crate) fn latest(&self, cib: &Cib, is_needed: bool) -> Option<Arc<Simulation>> {
        let (answer, settings) = (self.answers.borrow(), settings(cib));
        if is_needed || answer.as_ref().is_none_or(|it| it.settings != settings) {
            // If the queue is full, the next call asks again.
            let _ = self.wanted.try_send(settings);
        }
        answer.as_ref()?.outcome.clone()
    }

    /// Waits for a recent answer for the settings of `cib`.
    pub(crate) async fn renew(&self, cib: &Cib) {
        let (mut answers, settings) = (self.answers.clone(), settings(cib));
        if self.wanted.send(settings).await.is_ok() {
            drop(answers.wait_for(|it| is_current(it.as_ref(), settings)).await);
        }
    }

    /// Waits for the next answer.
    pub(crate) async fn changed(&mut self) -> Result<(), watch::error::RecvError> {
        self.answers.changed().await
    }
}

fn is_current(answer: Option<&Answer>, settings: u64) -> bool {
    answer.is_some_and(|it| it.settings == settings && it.at.elapsed() < VALID_FOR)
}

/// A hash of all that an answer depends on.
fn settings(cib: &Cib) -> u64 {
    let nodes = Vec::from_iter(cib.nodes.iter().map(|it| (it.standby, it.has_locks)));
    BuildHasherDefault::<DefaultHasher>::new().hash_one((cib.digest, nodes))
}

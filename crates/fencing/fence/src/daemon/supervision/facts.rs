//! Collects a resource's facts when the site daemon asks for them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use sitegate_backend::config::{Config, Resource};
use sitegate_backend::program::Role;
use sitegate_backend::{BackendError, Fact, Facts, Verb};
use sitegate_fence_client::facts::Report;
use sitegate_fence_client::request::Reply;
use sitegate_fence_client::wire::Name;
use sitegate_host::clock::boot_ns;
use tokio::sync::{Mutex, mpsc};

use crate::daemon::socket::requester::Requester;
use crate::daemon::work::completion::{Completion, tell};
use crate::daemon::work::launcher::Launcher;
use crate::facts::Question;

/// The time limit of each back end.
const WITHIN: Duration = Duration::from_secs(15);
/// How many requests may run or wait. Each site sends one at a time.
const PENDING_MAX: usize = 16;

/// Each pending request has a reference to the lock, which lets them take turns.
#[derive(Debug, Default)]
pub(crate) struct Collector(Arc<Mutex<()>>);

/// The answer to `list-facts`.
pub(crate) fn list(config: &Config) -> String {
    let has_facts =
        |it: &Resource| !it.same_files.is_empty() || it.steps().any(|step| step.descriptor().has_facts);
    line(&Vec::from_iter(config.resources.iter().filter(|(_, it)| has_facts(it)).map(|(name, _)| name)))
}

fn line(answer: &impl serde::Serialize) -> String {
    serde_json::to_string(answer).expect("its keys are strings") + "\n"
}

impl Collector {
    /// Returns the reply, unless it follows later.
    pub(crate) fn begin(
        &self,
        requester: Requester,
        (name, ports): (Name, BTreeSet<u16>),
        config: &Config,
        launcher: Launcher,
        done: &mpsc::Sender<Completion>,
    ) -> Option<Reply> {
        let Some(resource) =
            config.resources.get(&name).filter(|_| Arc::strong_count(&self.0) <= PENDING_MAX).cloned()
        else {
            return Some(Reply::Error {
                why: "the resource is unknown, or too many requests are pending".to_owned(),
            });
        };
        let (turns, done) = (Arc::clone(&self.0), done.clone());
        let replicated = if resource.steps().any(|it| it.descriptor().has_facts) {
            config.replicated()
        } else {
            [].into()
        };
        tokio::spawn(async move {
            let _turn = turns.lock().await;
            tell(
                &done,
                Completion::Line(
                    requester,
                    line(&collect(&name, &resource, ports, replicated, &launcher).await),
                ),
            )
            .await;
        });
        None
    }
}

async fn collect(
    name: &Name,
    resource: &Resource,
    ports: BTreeSet<u16>,
    replicated: BTreeSet<std::path::PathBuf>,
    launcher: &Launcher,
) -> Report {
    let attempt = || launcher.attempt(Verb::Test, name.clone(), boot_ns(), Role::FACTS, WITHIN);
    let mut report = Report::default();
    report.accepted.extend(resource.accepted.iter().cloned());
    for (index, step) in
        Vec::from_iter(resource.steps().enumerate().filter(|(_, it)| it.descriptor().has_facts))
    {
        let (attempt, _never_cancelled) = attempt();
        let driver = step.with_levels(&mut resource.plan.drivers());
        for (name, mut fact) in driver.facts(attempt).await.unwrap_or_else(|why| failure(&why)) {
            // An earlier hook may provide what a later one needs.
            if let Fact::Need { is_vital, .. } = &mut fact {
                *is_vital &= index == 0;
            }
            report.facts.entry(name).or_insert(fact);
        }
    }
    let is_data = |_: &String, fact: &mut Fact| {
        !replicated.is_empty()
            && matches!(fact, Fact::Hazard { path: Some(_), .. } | Fact::Used { lack: Some(_), .. })
    };
    let facts = Facts::from_iter(report.facts.extract_if(.., is_data));
    if !facts.is_empty() {
        let (attempt, _never_cancelled) = attempt();
        report.facts.extend(
            Question::Unreplicated { facts, replicated }
                .ask(attempt)
                .await
                .unwrap_or_else(|why| failure(&why)),
        );
    }
    let paths = BTreeSet::from_iter(resource.same_files.iter().cloned());
    let values = [("same-files".to_owned(), format!("{:?}", Vec::from_iter(&paths)))].into();
    report.facts.insert(
        "same-files".to_owned(),
        Fact::Values { values, cure: "list the same paths in fenced.toml".to_owned() },
    );
    if !paths.is_empty() || !ports.is_empty() {
        let (attempt, _never_cancelled) = attempt();
        let question = Question::Host { paths, accepted: report.accepted.clone(), ports };
        report.facts.extend(question.ask(attempt).await.unwrap_or_else(|why| failure(&why)));
    }
    report
}

/// A comparison that fails must not look like one that has found no differences.
fn failure(why: &BackendError) -> Facts {
    let text = format!("the facts for the comparison cannot be read: {why}");
    Fact::unanswered().into_iter().chain([("facts".to_owned(), Fact::Defect { text })]).collect()
}

//! The fence plans that failed their last test. They have a file of their own, which earlier releases ignore.

use std::collections::BTreeMap;
use std::mem::take;
use std::path::Path;

use serde::{Deserialize, Serialize};
use sitegate_backend::config::{Config, Plan};
use sitegate_fence_client::findings::Kind;
use sitegate_fence_client::status::{Found, TestedResource};
use sitegate_fence_client::wire::Name;
use tokio::sync::watch;

use super::saved;
use crate::daemon::socket::findings::Findings;

/// The file's name in the state directory.
const FILE_NAME: &str = "failed-tests.json";

type Failures = BTreeMap<Name, Failure>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Failure {
    /// The [`checksum`] of the plan that was tested.
    plan: u32,
    why: String,
}

#[derive(Debug)]
pub(crate) struct FailedTests {
    /// The receiver writes the file.
    failures: watch::Sender<Failures>,
    /// The plans of the running test whose results still count.
    testing: BTreeMap<Name, Plan>,
}

impl FailedTests {
    /// Reads the file, and keeps it up to date from then on.
    pub(crate) fn load(state_dir: &Path, findings: &mut Findings) -> Self {
        let failures =
            saved::load::<Failures>(state_dir.join(FILE_NAME), "the results of earlier fence tests");
        for (name, failure) in &*failures.borrow() {
            findings.begin(Kind::TestFailed, Some(name), None, &failure.why);
        }
        Self { failures, testing: BTreeMap::new() }
    }

    /// Forgets the failures of plans that have changed or are gone.
    pub(crate) fn reconcile(&mut self, config: &Config, findings: &mut Findings) {
        let plan = |name: &Name| config.resources.get(name).map(|resource| &resource.plan);
        self.testing.retain(|name, tested| plan(name) == Some(tested));
        self.failures.send_if_modified(|failures| {
            let before = failures.len();
            failures.retain(|name, failure| plan(name).map(checksum) == Some(failure.plan));
            findings.end_where(|kind, name| kind == Kind::TestFailed && !failures.contains_key(name));
            failures.len() < before
        });
    }

    /// A test begins, of one plan or of all.
    pub(crate) fn begin(&mut self, config: &Config, only: Option<&Name>) {
        let tested = config.resources.iter().filter(|(name, _)| only.is_none_or(|only| only == *name));
        self.testing = tested.map(|(name, resource)| (name.clone(), resource.plan.clone())).collect();
    }

    /// Voids the running test of a resource that is fenced: the fence kills the test's programs.
    pub(crate) fn void(&mut self, resource: &Name) {
        self.testing.remove(resource);
    }

    pub(crate) fn has_failed(&self, resource: &Name) -> bool {
        self.failures.borrow().contains_key(resource)
    }

    /// Records the results of the test.
    pub(crate) fn end(&mut self, tested: &[TestedResource], findings: &mut Findings) {
        let plans = take(&mut self.testing);
        self.failures.send_if_modified(|failures| {
            let mut has_changed = false;
            for (resource, plan) in
                tested.iter().filter_map(|tested| Some((tested, plans.get(&tested.name)?)))
            {
                let name = &resource.name;
                let failure = first_failure(resource).map(|why| Failure { plan: checksum(plan), why });
                if failures.get(name) == failure.as_ref() {
                    continue;
                }
                has_changed = true;
                findings.end(&[Kind::TestFailed], Some(name));
                failures.remove(name);
                if let Some(failure) = failure {
                    findings.begin(Kind::TestFailed, Some(name), None, &failure.why);
                    failures.insert(name.clone(), failure);
                }
            }
            has_changed
        });
    }
}

fn first_failure(tested: &TestedResource) -> Option<String> {
    (1..).zip(&tested.levels).find_map(|(number, level)| match &level.found {
        Found::Failed { why } => Some(format!("level {number} ({}): {why}", level.driver)),
        Found::Ready { .. } | Found::Untested { .. } => None,
    })
}

/// Covers every key of every level. Another release may compute another value, and then forgets the failure.
fn checksum(plan: &Plan) -> u32 {
    crc32fast::hash(format!("{plan:?}").as_bytes())
}

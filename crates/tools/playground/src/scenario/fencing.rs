//! Scenarios in which hooks and fence levels misbehave.

use std::fs;
use std::time::Duration;

use rustix::process::Signal;

use super::commands::A_WHILE;
use crate::daemon::Program;
use crate::harness::{Harness, ScenarioError, ScenarioResult};
use crate::writer::HOOKS_FILE;

/// How long paris's start hook hangs before it would start the writer: longer than a failover takes.
pub(super) const HANG: Duration = Duration::from_millis(8500);
/// The limit for a hook to start after it was ordered.
const HOOK_MAX: Duration = Duration::from_secs(5);

/// The first level of the fence plan fails, and the writer is outside the containment. The second level must
/// kill it in time.
pub(super) async fn fence_fails(harness: &mut Harness) -> ScenarioResult {
    harness.grant("paris").await?;
    harness.steady("paris", A_WHILE).await?;
    let failed = harness.signal("paris", Program::Sitegated, Signal::KILL)?;
    harness.failover("lyon", failed).await?;
    harness.steady("lyon", A_WHILE).await?;

    let first_level = hook_line(harness, "paris", "fail", "begin")?;
    let its_failure = hook_line(harness, "paris", "fail", "failed")?;
    let second_level = hook_line(harness, "paris", "kill", "begin")?;
    let its_success = hook_line(harness, "paris", "kill", "ok")?;
    let tenures = harness.tenures();
    let [paris, lyon] = &tenures[..] else {
        return Err(ScenarioError(format!("expected writes with two tokens, but found {}", tenures.len())));
    };
    if paris.last_ns < first_level {
        return Err(ScenarioError(
            "the writer was gone before the first level failed, so the scenario proves nothing".to_owned(),
        ));
    }
    let in_order = its_failure <= second_level && second_level < its_success && its_success < lyon.first_ns;
    if !in_order || paris.last_ns > its_success {
        return Err(ScenarioError("lyon did not wait for the level that works".to_owned()));
    }
    let ms = lyon.first_ns.saturating_sub(its_success) / 1_000_000;
    harness.timeline.note(&format!("the second level finished {ms} ms before lyon wrote"));
    Ok(())
}

/// The start hook of paris hangs, and sitegated is killed. The fence must end the hook before it starts
/// anything.
pub(super) async fn start_hangs(harness: &mut Harness) -> ScenarioResult {
    let root = harness.root.path().to_owned();
    harness.command("paris", &["grant", "db", "--site", "paris", "--no-wait"]).await?;
    let began = || hook_lines(&root).into_iter().find(|line| line.is("paris", "start", "begin"));
    let began = harness.until("the start hook", HOOK_MAX, began).await?;
    harness.timeline.note_at(began.boot_ns, "paris: the start hook hangs");
    tokio::time::sleep(A_WHILE).await;
    let failed = harness.signal("paris", Program::Sitegated, Signal::KILL)?;
    harness.failover("lyon", failed).await?;

    // Past the moment at which the hook would have started the writer, had it lived.
    harness.steady("lyon", HANG).await?;
    if harness.tenures().iter().any(|tenure| tenure.site == "paris") {
        return Err(ScenarioError("the hanging hook started a writer".to_owned()));
    }
    let ended = |line: &HookLine| line.site == "paris" && line.hook == "start" && line.outcome != "begin";
    match hook_lines(&root).into_iter().find(ended) {
        None => Ok(()),
        Some(line) => Err(ScenarioError(format!(
            "the hanging hook ended with {}, but should have been killed",
            line.outcome
        ))),
    }
}

/// One line in the hooks' log.
#[derive(Clone, Debug, PartialEq, Eq)]
struct HookLine {
    boot_ns: u64,
    site: String,
    hook: String,
    outcome: String,
}

impl HookLine {
    fn is(&self, site: &str, hook: &str, outcome: &str) -> bool {
        self.site == site && self.hook == hook && self.outcome == outcome
    }
}

fn hook_lines(root: &std::path::Path) -> Vec<HookLine> {
    let text = fs::read_to_string(root.join(HOOKS_FILE)).unwrap_or_default();
    let parse = |line: &str| {
        let [boot_ns, site, hook, _token, outcome] = line.split(' ').collect::<Vec<_>>()[..] else {
            return None;
        };
        let [site, hook, outcome] = [site, hook, outcome].map(str::to_owned);
        Some(HookLine { boot_ns: boot_ns.parse().ok()?, site, hook, outcome })
    };
    text.lines().filter_map(parse).collect()
}

/// The time at which a hook last logged this outcome.
fn hook_line(harness: &Harness, site: &str, hook: &str, outcome: &str) -> Result<u64, ScenarioError> {
    let lines = hook_lines(harness.root.path());
    let found = lines.iter().rev().find(|line| line.is(site, hook, outcome)).map(|line| line.boot_ns);
    found.ok_or_else(|| ScenarioError(format!("{site}: the hook `{hook}` did not log `{outcome}`")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hook_records_are_parsed() {
        let root = tempfile::tempdir().unwrap();
        assert!(hook_lines(root.path()).is_empty());
        fs::write(root.path().join(HOOKS_FILE), "12 paris start 257 begin\n15 paris start 257 ok\n17 par")
            .unwrap();
        let lines = hook_lines(root.path());
        assert_eq!(lines.len(), 2);
        assert!(lines[1].is("paris", "start", "ok") && lines[1].boot_ns == 15);
    }
}

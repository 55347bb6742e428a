//! The driver `agent`: a fence agent of ClusterLabs switches something off, and its status says so.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use sitegate_fence_client::status::Found;
use sitegate_host::diagnostic::{Diagnostic, Period, Source, Spanned};

use super::configured::Configured;
use super::driver::{Attempt, BoxFuture, Driver, Host, failed};
use super::keys::keys;
pub use crate::agent::Agent;
use crate::agent::{PLUGS_MAX, check, off, secret, trial, usable_name, usable_value};
use crate::config::check::Check;
use crate::config::findings::Findings;
use crate::config::spans::LevelSpans;

mod option;

use option::WrittenOptions;

/// How long to wait after a failure: long enough for a management controller that is busy, short enough for several tries.
const DEFAULT_RETRY_AFTER: Duration = Duration::from_secs(1);
/// The shortest such pause. Without one, an agent that fails at once would be run thousands of times.
const RETRY_AFTER_MIN: Duration = Duration::from_millis(100);
/// Into how many attempts a level's limit is cut, unless it says itself how long one may take: two more after one that hangs.
const ATTEMPTS: u32 = 3;
const DEFAULT_PLUG_OPTION: &str = "plug";

keys! {
    "agent" => agent: String,
    "options" => options: WrittenOptions,
    "options-file" => options_file: PathBuf,
    "environment-file" => environment_file: PathBuf,
    "plugs" => plugs: Vec<Spanned<String>>,
    "plug-option" => plug_option: String,
    "retry-after" => retry_after: Period,
    "attempt-within" => attempt_within: Period,
}

impl Configured for Agent {
    type Keys = Keys;

    fn configure(
        keys: Keys,
        within: Option<Duration>,
        level: &mut LevelSpans,
        check: &mut Check<'_>,
    ) -> Option<(Self, Duration)> {
        let (Some(name), Some(within)) = (keys.agent, within) else {
            let hint =
                "write { driver = \"agent\", agent = \"fence_ipmilan\", options = { … }, within = \"20s\" }";
            check.problem(level.whole.clone(), "driver \"agent\" needs `agent` and `within`", hint);
            return None;
        };
        let plug_option = plug_option(keys.plug_option, keys.plugs.is_some(), check);
        let options = options(keys.options, level, check);
        let plugs = plugs(keys.plugs, check);
        if let Some(at) = level.key(&format!("options.{plug_option}")).filter(|_| !plugs.is_empty()) {
            check.problem(at, format!("`{plug_option}` beside `plugs`"), "remove one of the two");
        }
        let base = check.source.file().parent().unwrap_or(Path::new(""));
        let agent = Self {
            options_file: keys.options_file.map(|path| base.join(path.into_inner())),
            environment_file: keys.environment_file.map(|path| base.join(path.into_inner())),
            name: agent_name(name, check),
            options,
            plugs,
            plug_option,
            retry_after: retry_after(keys.retry_after, check),
            attempt_within: attempt_within(keys.attempt_within, within, check),
        };
        Some((agent, within))
    }

    fn findings(levels: &[(&LevelSpans, &Self)], source: &Source) -> Findings {
        check::check(levels, source)
    }
}

impl Driver for Agent {
    fn programs(&self) -> Vec<PathBuf> {
        vec![self.program()]
    }

    fn programs_at_once(&self) -> usize {
        self.plugs.len().max(1)
    }

    fn test(&self, attempt: Attempt, _armed: bool) -> BoxFuture<'_, Found> {
        let (agent, case) = (Arc::new(self.clone()), case(&attempt));
        Box::pin(async move {
            let Attempt { is_armed, within, programs, cancel, .. } = attempt;
            trial::try_out(agent, case, is_armed, within, programs, cancel)
                .await
                .map_or_else(failed, trial::worst)
        })
    }

    fn fence(&self, attempt: Attempt, _host: Host<'_>) -> BoxFuture<'static, Result<String, String>> {
        let (agent, case) = (Arc::new(self.clone()), case(&attempt));
        let Attempt { within, programs, cancel, .. } = attempt;
        Box::pin(off::switch_off(agent, case, within, programs, cancel))
    }
}

fn case(attempt: &Attempt) -> off::Case {
    let Attempt { resource, token, run, environment, .. } = attempt;
    off::Case { resource: resource.clone(), token: *token, run: *run, environment: environment.clone() }
}

fn agent_name(name: Spanned<String>, check: &mut Check<'_>) -> String {
    let text = name.get_ref();
    let bare = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.');
    if !text.starts_with('/') && (text.is_empty() || !text.chars().all(bare)) || text.contains('\0') {
        let cause =
            format!("\"{}\" is neither the name of an agent nor an absolute path", text.escape_debug());
        let hint = "write a bare name, as in \"fence_ipmilan\", or the path from / on";
        check.problem(name.span(), cause, hint);
    }
    name.into_inner()
}

fn options(
    written: Option<Spanned<WrittenOptions>>,
    level: &mut LevelSpans,
    check: &mut Check<'_>,
) -> BTreeMap<String, String> {
    let mut values = BTreeMap::new();
    for (name, value) in written.map(Spanned::into_inner).into_iter().flatten() {
        let (at, name) = (name.span(), name.into_inner());
        if secret(&name) {
            let cause = format!("`{name}` is a secret, and fenced.toml is shown by diagnostics and copied");
            let hint = "put the line `key=value` into a file that only its owner can read, and name that as options-file";
            check.problems.add(Diagnostic::at(check.source, at.clone(), cause).hint(hint).without_text());
        }
        if let Err(why) = usable_name(&name) {
            check.problem(at.clone(), why, "remove it");
        }
        if let Err(why) = usable_value(&value.get_ref().0) {
            check.problem(value.span(), why, "write it without");
        }
        level.keys.insert(format!("options.{name}"), at);
        values.insert(name, value.into_inner().0);
    }
    values
}

fn plugs(written: Option<Spanned<Vec<Spanned<String>>>>, check: &mut Check<'_>) -> Vec<String> {
    let Some(plugs) = written else { return Vec::new() };
    let at = plugs.span();
    let plugs = plugs.into_inner();
    if plugs.is_empty() || plugs.len() > PLUGS_MAX {
        let cause = format!("{} plugs: there are 1 to {PLUGS_MAX}", plugs.len());
        check.problem(at, cause, "leave `plugs` out where the options name what is to be switched off");
    }
    let mut seen: Vec<String> = Vec::new();
    for plug in plugs {
        let (at, plug) = (plug.span(), plug.into_inner());
        if plug.is_empty() || seen.contains(&plug) {
            let cause = format!("a plug \"{plug}\" that is empty or a repetition");
            check.problem(at.clone(), cause, "remove it");
        }
        if let Err(why) = usable_value(&plug) {
            check.problem(at, why, "write it without");
        }
        seen.push(plug);
    }
    seen
}

fn plug_option(written: Option<Spanned<String>>, has_plugs: bool, check: &mut Check<'_>) -> String {
    let Some(name) = written else { return DEFAULT_PLUG_OPTION.to_owned() };
    if !has_plugs {
        check.problem(name.span(), "`plug-option` without `plugs`", "write plugs = [\"…\"], or remove it");
    }
    if let Err(why) = usable_name(name.get_ref()) {
        check.problem(name.span(), why, "write \"plug\", \"port\" or \"nodename\"");
    }
    name.into_inner()
}

fn retry_after(written: Option<Spanned<Period>>, check: &mut Check<'_>) -> Duration {
    let Some(written) = written else { return DEFAULT_RETRY_AFTER };
    let pause = written.get_ref().get();
    if pause < RETRY_AFTER_MIN {
        let cause = format!("a pause of {} ms between attempts", pause.as_millis());
        let hint = format!("write at least \"{}ms\"", RETRY_AFTER_MIN.as_millis());
        check.problem(written.span(), cause, hint);
    }
    pause
}

fn attempt_within(written: Option<Spanned<Period>>, within: Duration, check: &mut Check<'_>) -> Duration {
    let Some(written) = written else { return within / ATTEMPTS };
    let attempt = check.limit(&written);
    if attempt > within {
        let cause = format!("one attempt may take longer than its level, {} ms", within.as_millis());
        check.problem(written.span(), cause, "make it so short that `within` has room for another one");
    }
    attempt
}

//! The keys of the back end `agent`, which `sitegate_fence::backends::agent` implements.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use sitegate_host::diagnostic::{Period, Spanned};

use crate::{Descriptor, Keys, Reported, Settings};

mod option;

use option::WrittenOption;
pub use option::{OptionError, credential, secret, usable_name, usable_value};

/// How long to wait after a failure: long enough for a management controller that is busy, short enough for
/// several tries.
const DEFAULT_RETRY_AFTER: Duration = Duration::from_secs(1);
/// The shortest such pause. Without one, an agent that fails at once would be run thousands of times.
const RETRY_AFTER_MIN: Duration = Duration::from_millis(100);
/// By default, one attempt gets a level's limit divided by this number, so that two more can follow one that
/// hangs.
const ATTEMPTS: u32 = 3;
const DEFAULT_PLUG_OPTION: &str = "plug";

/// Where agents with a bare name are looked for, in this order.
pub const DIRECTORIES: [&str; 2] = ["/usr/sbin", "/usr/local/sbin"];
/// The most plugs of a level: enough for the redundant power supplies of several machines. Each costs
/// programs and files while it is fenced.
pub const PLUGS_MAX: usize = 16;

/// A fence agent, with its options and targets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Agent {
    /// A bare name, or an absolute path.
    pub name: String,
    /// The agent's options, without action, plug and secrets.
    pub options: BTreeMap<String, String>,
    /// A file with further options, mostly secrets.
    pub options_file: Option<PathBuf>,
    /// A file of variables for the agent's environment, such as `https_proxy`.
    pub environment_file: Option<PathBuf>,
    /// The plugs to switch off in parallel. Without any, the agent runs once, and its options name the
    /// target.
    pub plugs: Vec<String>,
    /// The option that names the plug.
    pub plug_option: String,
    /// How long to wait after a failure.
    pub retry_after: Duration,
    /// How long one run of the agent may take.
    pub attempt_within: Duration,
}

impl Agent {
    /// The agent's path. A bare name is looked up in the usual directories.
    #[must_use]
    pub fn program(&self) -> PathBuf {
        if self.name.starts_with('/') {
            return PathBuf::from(&self.name);
        }
        let candidates = DIRECTORIES.map(|directory| Path::new(directory).join(&self.name));
        candidates.iter().find(|path| path.exists()).unwrap_or(&candidates[0]).clone()
    }
}

impl Settings for Agent {
    const DESCRIPTOR: Descriptor = Descriptor::new(
        "agent",
        &[
            "agent",
            "options",
            "options-file",
            "environment-file",
            "plugs",
            "plug-option",
            "retry-after",
            "attempt-within",
        ],
    );

    fn level(keys: &mut Keys<'_>, within: Option<Duration>) -> Result<(Self, Duration), Reported> {
        let (Some(name), Some(within)) = (keys.get("agent")?, within) else {
            let hint =
                "write { driver = \"agent\", agent = \"fence_ipmilan\", options = { … }, within = \"20s\" }";
            return Err(keys.refuse("driver \"agent\" needs `agent` and `within`", hint));
        };
        let has_plugs = keys.get::<Vec<String>>("plugs")?.is_some();
        let plug_option = plug_option(keys.get("plug-option")?, has_plugs, keys);
        let written = keys.table("options")?;
        let plug_among_options =
            written.iter().find(|(name, _)| *name.get_ref() == plug_option).map(|(name, _)| name.span());
        let options = options(written, keys);
        let plugs = plugs(keys.list("plugs")?, keys);
        if let Some(at) = plug_among_options.filter(|_| !plugs.is_empty()) {
            keys.problem(
                at,
                format!("the option `{plug_option}` conflicts with `plugs`"),
                "remove one of the two",
            );
        }
        let agent = Self {
            options_file: keys.path("options-file")?,
            environment_file: keys.path("environment-file")?,
            name: agent_name(name, keys),
            options,
            plugs,
            plug_option,
            retry_after: retry_after(keys.get("retry-after")?, keys),
            attempt_within: attempt_within(keys.get("attempt-within")?, within, keys),
        };
        Ok((agent, within))
    }

    fn subject(&self) -> String {
        self.name.clone()
    }

    fn programs(&self) -> Vec<PathBuf> {
        vec![self.program()]
    }

    fn programs_at_once(&self) -> usize {
        self.plugs.len().max(1)
    }
}

fn agent_name(name: Spanned<String>, keys: &mut Keys<'_>) -> String {
    let text = name.get_ref();
    let bare = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.');
    if !text.starts_with('/') && (text.is_empty() || !text.chars().all(bare)) || text.contains('\0') {
        let cause =
            format!("\"{}\" is neither the name of an agent nor an absolute path", text.escape_debug());
        let hint = "use a name such as \"fence_ipmilan\", or an absolute path";
        keys.problem(name.span(), cause, hint);
    }
    name.into_inner()
}

fn options(
    written: Vec<(Spanned<String>, Spanned<WrittenOption>)>,
    keys: &mut Keys<'_>,
) -> BTreeMap<String, String> {
    let mut values = BTreeMap::new();
    for (name, value) in written {
        let at = name.span();
        let name = name.into_inner();
        if secret(&name) {
            let cause =
                format!("`{name}` is a secret, but fenced.toml is often copied and quoted in error messages");
            let hint = "put `key=value` in a file with mode 600, and set options-file to its path";
            keys.secret_problem(at.clone(), cause, hint);
        }
        if let Err(why) = usable_name(&name) {
            keys.problem(at.clone(), why.to_string(), "remove it");
        }
        if let Err(why) = usable_value(&value.get_ref().0) {
            keys.problem(value.span(), why.to_string(), "remove the character");
        }

        values.insert(name, value.into_inner().0);
    }
    values
}

fn plugs(written: Option<Spanned<Vec<Spanned<String>>>>, keys: &mut Keys<'_>) -> Vec<String> {
    let Some(plugs) = written else { return Vec::new() };
    let at = plugs.span();
    let plugs = plugs.into_inner();
    if plugs.is_empty() || plugs.len() > PLUGS_MAX {
        let cause = format!("`plugs` has {} entries, but must have 1 to {PLUGS_MAX}", plugs.len());
        keys.problem(at, cause, "omit `plugs` if the options already name the target");
    }
    let mut seen: Vec<String> = Vec::new();
    for plug in plugs {
        let at = plug.span();
        let plug = plug.into_inner();
        if plug.is_empty() || seen.contains(&plug) {
            let cause = format!("plug \"{plug}\" is empty or listed twice");
            keys.problem(at.clone(), cause, "remove it");
        }
        if let Err(why) = usable_value(&plug) {
            keys.problem(at, why.to_string(), "remove the character");
        }
        seen.push(plug);
    }
    seen
}

fn plug_option(written: Option<Spanned<String>>, has_plugs: bool, keys: &mut Keys<'_>) -> String {
    let Some(name) = written else { return DEFAULT_PLUG_OPTION.to_owned() };
    if !has_plugs {
        keys.problem(name.span(), "`plug-option` needs `plugs`", "write plugs = [\"…\"], or remove it");
    }
    if let Err(why) = usable_name(name.get_ref()) {
        keys.problem(name.span(), why.to_string(), "write \"plug\", \"port\" or \"nodename\"");
    }
    name.into_inner()
}

fn retry_after(written: Option<Spanned<Period>>, keys: &mut Keys<'_>) -> Duration {
    let Some(written) = written else { return DEFAULT_RETRY_AFTER };
    let pause = written.get_ref().get();
    if pause < RETRY_AFTER_MIN {
        let cause = format!("a pause of {} ms between attempts is too short", pause.as_millis());
        let hint = format!("write at least \"{}ms\"", RETRY_AFTER_MIN.as_millis());
        keys.problem(written.span(), cause, hint);
    }
    pause
}

fn attempt_within(written: Option<Spanned<Period>>, within: Duration, keys: &mut Keys<'_>) -> Duration {
    let Some(written) = written else { return within / ATTEMPTS };
    let attempt = keys.limit(&written);
    if attempt > within {
        let cause = format!("`attempt-within` exceeds the level's limit of {} ms", within.as_millis());
        keys.problem(
            written.span(),
            cause,
            "lower `attempt-within`, so that `within` leaves time for a retry",
        );
    }
    attempt
}

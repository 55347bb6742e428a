//! Runs a recipe's verbs, and reads their answers.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::{Pid, Signal, kill_process_group};
use sitegate_backend::drivers::replica::Options;
use sitegate_host::spawn;
use sitegate_host::text::one_line;
use tokio::process::Command;
use tokio::sync::OnceCell;
use tokio::time::timeout;

use crate::error::{Error, Result};

/// The exit code with which a verb asks for the next remedy: `follow` for `rejoin`, and `rejoin` for `copy`.
/// From `empty`, it means no.
const CANNOT: i32 = 3;
/// How much of the end of a verb's output is read, in bytes.
const OUTPUT_BYTES_MAX: u64 = 4 << 20;
/// Runs the script on standard input, whose own commands then read nothing.
const RUN_INPUT: &str = r#"eval "exec </dev/null; $(</dev/stdin)""#;

/// The text of a recipe that the program contains.
fn built_in(name: &str) -> Option<&'static str> {
    match name {
        "files" => Some(include_str!("../../../../conf/recipes/files")),
        "mariadb" => Some(include_str!("../../../../conf/recipes/mariadb")),
        _ => None,
    }
}

/// The answer of the verb `role`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Primary,
    Standby,
    /// The server refuses writes, and may lack some that it has confirmed to the primary.
    Detached,
    Stopped,
}

/// A recipe with the environment of its verbs.
#[derive(Clone, Debug)]
pub struct Recipe {
    program: String,
    variables: BTreeMap<String, String>,
    /// The output of the verb `verbs`.
    listed: OnceCell<String>,
    /// The words in front of each command line, with which `recipe test` enters a site's network.
    pub prefix: Vec<String>,
}

impl Recipe {
    pub(super) fn new(options: &Options) -> Self {
        let variable = |name: &str| format!("RECIPE_{}", name.to_ascii_uppercase().replace('-', "_"));
        let variables =
            options.settings.iter().map(|(name, value)| (variable(name), value.clone())).collect();
        Self { program: options.recipe.clone(), variables, listed: OnceCell::new(), prefix: Vec::new() }
    }

    /// Adds a variable to the environment of the verbs.
    pub fn set(&mut self, variable: &str, value: &impl ToString) {
        self.variables.insert(variable.to_owned(), value.to_string());
    }

    /// The recipe's name in messages.
    pub(super) fn name(&self) -> String {
        Path::new(&self.program).file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Runs a verb, and returns its standard output. If the time is over or the future is dropped, its
    /// process group is killed.
    pub async fn run(&self, verb: &'static str, arguments: &[&str], within: Duration) -> Result<String> {
        let failed = |code, why| Error::Verb { verb, code, why };
        let ran = timeout(within, self.exit(verb, arguments)).await;
        let (code, output, complaint) = ran
            .map_err(|_| failed(None, format!("it took longer than {:.1} s", within.as_secs_f64())))?
            .map_err(|error| failed(None, format!("cannot run {}: {error}", self.program)))?;
        if code == Some(0) {
            return Ok(output.trim().to_owned());
        }
        let last_line = complaint.lines().rfind(|line| !line.trim().is_empty());
        let unexplained =
            || code.map_or_else(|| "it was killed".to_owned(), |code| format!("exit code {code}"));
        Err(failed(code, last_line.map_or_else(unexplained, |line| one_line(line).into_owned())))
    }

    /// The exit code and both outputs. They go to files in memory, so that a server which inherits them holds
    /// nothing up.
    async fn exit(&self, verb: &str, arguments: &[&str]) -> io::Result<(Option<i32>, String, String)> {
        let (program, input) = match built_in(&self.program) {
            Some(script) => {
                (vec!["/bin/bash", "-c", RUN_INPUT, &self.program], spawn::input(script.as_bytes())?)
            }
            None => (vec![self.program.as_str()], Stdio::null()),
        };
        let line = Vec::from_iter(self.prefix.iter().map(String::as_str).chain(program));
        let in_memory = || memfd_create("output", MemfdFlags::CLOEXEC).map(File::from);
        let output = in_memory()?;
        let complaint = in_memory()?;
        let mut command = Command::new(line[0]);
        command.args(&line[1..]).arg(verb).args(arguments).current_dir("/").process_group(0);
        command.env_clear().envs(spawn::base_environment()).envs(&self.variables);
        // The fence daemon finds the processes of a hook by this variable.
        command.envs(std::env::vars_os().filter(|(name, _)| name == sitegate_host::sweep::MARK_VARIABLE));
        let mut child =
            command.stdin(input).stdout(output.try_clone()?).stderr(complaint.try_clone()?).spawn()?;
        let mut group = Group(child.id().and_then(|pid| Pid::from_raw(pid.cast_signed())));
        let code = child.wait().await?.code();
        group.0 = None;
        Ok((code, tail(output)?, tail(complaint)?))
    }

    /// Runs a verb, and returns false if it exits with [`CANNOT`].
    pub(super) async fn can(&self, verb: &'static str, within: Duration) -> Result<bool> {
        match self.run(verb, &[], within).await {
            Err(Error::Verb { code: Some(CANNOT), .. }) => Ok(false),
            ran => ran.map(|_| true),
        }
    }

    /// Runs an optional verb; `None` unless the recipe lists it. One that fails `verbs` lists none.
    pub(super) async fn optional(&self, verb: &'static str, within: Duration) -> Result<Option<String>> {
        let list = async || match self.run("verbs", &[], within).await {
            Err(Error::Verb { code: Some(_), .. }) => Ok(String::new()),
            listed => listed,
        };
        if !self.listed.get_or_try_init(list).await?.split_whitespace().any(|listed| listed == verb) {
            return Ok(None);
        }
        self.run(verb, &[], within).await.map(Some)
    }

    /// The position that the standby has applied, and the distance to what it has received, if the recipe knows.
    pub(super) async fn backlog(&self, within: Duration) -> Result<Option<(u64, u64)>> {
        let Some(output) = self.optional("backlog", within).await? else { return Ok(None) };
        match output.split_whitespace().map(str::parse::<u64>).collect::<Vec<_>>()[..] {
            [Ok(applied), Ok(received)] => Ok(Some((applied, received.saturating_sub(applied)))),
            _ => Err(unexpected("backlog", &output, "two whole numbers")),
        }
    }

    /// Runs a verb that prints one of `answers`. Any other output is an error.
    async fn choose<T: Copy>(
        &self,
        verb: &'static str,
        answers: &[(&str, T)],
        within: Duration,
    ) -> Result<T> {
        let output = self.run(verb, &[], within).await?;
        let answer = answers.iter().find(|(word, _)| *word == output).map(|(_, answer)| *answer);
        answer.ok_or_else(|| {
            unexpected(verb, &output, &Vec::from_iter(answers.iter().map(|it| it.0)).join(" or "))
        })
    }

    pub(super) async fn role(&self, within: Duration) -> Result<Role> {
        let answers = [
            ("primary", Role::Primary),
            ("standby", Role::Standby),
            ("detached", Role::Detached),
            ("stopped", Role::Stopped),
        ];
        self.choose("role", &answers, within).await
    }

    /// Whether writes wait for the standby; `None` if the product cannot wait.
    pub(super) async fn is_guarded(&self, within: Duration) -> Result<Option<bool>> {
        self.choose("guard", &[("on", Some(true)), ("off", Some(false)), ("none", None)], within).await
    }

    /// Runs `position` or `peer`.
    pub(super) async fn number(&self, verb: &'static str, within: Duration) -> Result<u64> {
        let output = self.run(verb, &[], within).await?;
        output.parse().map_err(|_| unexpected(verb, &output, "a whole number"))
    }
}

fn unexpected(verb: &'static str, output: &str, expected: &str) -> Error {
    let why = format!("it printed {:?} instead of {expected}", sitegate_host::text::shortened(output, 40));
    Error::Verb { verb, code: Some(0), why }
}

fn tail(mut file: File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(OUTPUT_BYTES_MAX)))?;
    file.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Kills a process group when it is dropped.
struct Group(Option<Pid>);

impl Drop for Group {
    fn drop(&mut self) {
        // This fails only if the group has just ended.
        let _ = self.0.map(|group| kill_process_group(group, Signal::KILL));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use sitegate_backend::drivers::replica::BUILT_IN;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    /// A recipe whose every verb runs `script`.
    fn recipe(script: &str) -> Recipe {
        let prefix = ["/bin/sh", "-c", script].map(str::to_owned).to_vec();
        Recipe { program: "/own".to_owned(), variables: BTreeMap::new(), listed: OnceCell::new(), prefix }
    }

    #[test]
    fn every_named_recipe_is_built_in() {
        assert!(BUILT_IN.into_iter().all(|name| built_in(name).is_some()));
    }

    #[tokio::test]
    async fn an_answer_that_is_not_understood_is_no_role() {
        assert_eq!(recipe("echo stopped").role(LONG).await.unwrap(), Role::Stopped);
        for (script, why) in [
            ("echo down", "printed \"down\" instead of primary or standby"),
            ("echo stopped; echo no socket >&2; exit 1", "`role` failed: no socket"),
            ("true", "printed \"\""),
        ] {
            let error = recipe(script).role(LONG).await.unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
        }
    }

    #[tokio::test]
    async fn an_optional_verb_runs_only_if_the_recipe_lists_it() {
        for (script, backlog) in [
            ("exit 1", None),
            ("echo 3 5", None),
            ("if [ $1 = verbs ]; then echo progress backlog; else echo 3 5; fi", Some((3, 2))),
        ] {
            assert_eq!(recipe(script).backlog(LONG).await.unwrap(), backlog, "{script}");
        }
    }

    #[tokio::test]
    async fn only_exit_code_3_asks_for_the_next_remedy() {
        assert!(recipe("true").can("rejoin", LONG).await.unwrap());
        assert!(!recipe("exit 3").can("rejoin", LONG).await.unwrap());
        assert!(recipe("exit 1").can("rejoin", LONG).await.is_err());
        assert!(recipe("sleep 60").can("rejoin", Duration::from_millis(10)).await.is_err());
    }
}

//! Runs a recipe's verbs, and reads their answers.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use sitegate_backend::drivers::replica::{BuiltIn, FILES, Options, program};
use sitegate_host::spawn;
use sitegate_host::text::one_line;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;
use tokio::sync::{Mutex, OnceCell};
use tokio::time::timeout;

use super::built_in;
use super::process::{Exit, Group, in_memory, tail};
use super::shell::{SERVE, Shell};
use crate::error::{Error, Result};

/// The exit code with which a verb asks for the next remedy: `follow` for `rejoin`, and `rejoin` for `copy`.
/// From `empty`, it means no.
pub(super) const CANNOT: u8 = 3;
/// How much of a stream is passed on at once, in bytes.
const CHUNK_BYTES: usize = 64 << 10;
/// Runs the script on standard input, whose own commands then read nothing.
const RUN_INPUT: &str = r#"eval "exec </dev/null; $(</dev/stdin)""#;

/// The answers of the verb `guard`.
const GUARDS: [(&str, Option<bool>); 3] = [("on", Some(true)), ("off", Some(false)), ("none", None)];

/// The answer of the verb `role`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Primary,
    Standby,
    /// The server refuses writes, and may lack some that it has confirmed to the primary.
    Detached,
    /// The server does not run, and must not start before it is known whether it is promoted or rejoins.
    Held,
    Stopped,
}

/// A recipe with the environment of its verbs.
#[derive(Clone, Debug)]
pub struct Recipe {
    program: String,
    variables: BTreeMap<String, String>,
    /// The output of the verb `verbs`.
    listed: OnceCell<String>,
    /// The shell for frequent verbs, if this process keeps one.
    shell: Option<Arc<Mutex<Option<Shell>>>>,
    /// The words in front of each command line, with which `recipe test` enters a site's network.
    pub prefix: Vec<String>,
}

impl Recipe {
    pub(super) fn new(options: &Options) -> Self {
        let variable = |name: &str| format!("RECIPE_{}", name.to_ascii_uppercase().replace('-', "_"));
        let variables =
            options.settings.iter().map(|(name, value)| (variable(name), value.clone())).collect();
        Self {
            program: options.recipe.clone(),
            variables,
            listed: OnceCell::new(),
            shell: None,
            prefix: Vec::new(),
        }
    }

    /// Adds a variable to the environment of the verbs.
    pub fn set(&mut self, variable: &str, value: &impl ToString) {
        self.variables.insert(variable.to_owned(), value.to_string());
        self.shell = None;
    }

    /// Runs the frequent verbs of a built-in recipe in a [`Shell`], until a variable changes.
    pub(super) fn keep_shell(&mut self) {
        self.shell = Some(Arc::default());
    }

    /// This recipe with one more variable.
    pub(super) fn with(&self, variable: &str, value: &impl ToString) -> Self {
        let mut recipe = self.clone();
        recipe.set(variable, value);
        recipe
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

    async fn exit(&self, verb: &str, arguments: &[&str]) -> io::Result<Exit> {
        if self.program == FILES
            && self.prefix.is_empty()
            && let Some(answer) = sitegate_files::at_once(verb, arguments, &self.variables)
        {
            return Ok((Some(0), answer.to_owned(), String::new()));
        }
        let is_frequent = BuiltIn::named(&self.program).is_some_and(|it| it.frequent_verbs.contains(&verb));
        if let Some((script, _)) =
            built_in::find(&self.program).filter(|_| is_frequent && arguments.is_empty())
            && let Some(Ok(mut place)) = self.shell.as_deref().map(Mutex::try_lock)
        {
            if let Some(old) = place.take_if(|shell| shell.is_old()) {
                old.close().await;
            }
            // Take the shell out while it works, so that cancelling the verb drops and kills it.
            let mut shell = match place.take() {
                Some(shell) => shell,
                None => {
                    Shell::start(self.command_of(&["/bin/bash", "-c", SERVE, &self.program]), script).await?
                }
            };
            let exit = shell.run(verb).await?;
            *place = Some(shell);
            return Ok(exit);
        }
        let (output, complaint) = (in_memory()?, in_memory()?);
        let mut command = self.command(verb)?;
        command.args(arguments).stdout(output.try_clone()?).stderr(complaint.try_clone()?);
        let code = Group::of(command.spawn()?).wait().await?;
        Ok((code, tail(&output)?, tail(&complaint)?))
    }

    fn command(&self, verb: &str) -> io::Result<Command> {
        let own = program().to_string_lossy().into_owned();
        let (program, input) = match built_in::find(&self.program) {
            // Its script would only pass the verb on.
            Some(_) if self.program == FILES && verb != "up" && !verb.starts_with("test-") => {
                (vec![&*own, FILES], Stdio::null())
            }
            Some((script, _)) => {
                (vec!["/bin/bash", "-c", RUN_INPUT, &self.program], spawn::input(script.as_bytes())?)
            }
            None => (vec![self.program.as_str()], Stdio::null()),
        };
        let mut command = self.command_of(&program);
        command.arg(verb).stdin(input);
        Ok(command)
    }

    /// A command with the environment of the verbs, in a process group of its own.
    fn command_of(&self, program: &[&str]) -> Command {
        let line = Vec::from_iter(self.prefix.iter().map(String::as_str).chain(program.iter().copied()));
        let mut command = Command::new(line[0]);
        command.args(&line[1..]).current_dir("/").process_group(0);
        command.env_clear().envs(spawn::base_environment()).envs(&self.variables);
        // The fence daemon finds the processes of a hook by this variable.
        command.envs(std::env::vars_os().filter(|(name, _)| name == sitegate_host::sweep::MARK_VARIABLE));
        command
    }

    /// Runs a verb, and passes its output on. A backup holds locks while it writes, so the verb is killed once
    /// the reader has taken nothing for `stall_max`.
    pub(super) async fn stream(&self, verb: &'static str, stall_max: Duration) -> Result<()> {
        let relay = async {
            let reader = File::from(io::stdout().as_fd().try_clone_to_owned()?);
            self.relay(verb, reader.into(), stall_max).await
        };
        match relay.await {
            Ok(Some(0)) => Ok(()),
            Ok(code) => Err(Error::Verb { verb, code, why: "see above".to_owned() }),
            Err(error) => Err(Error::Verb { verb, code: None, why: error.to_string() }),
        }
    }

    async fn relay(
        &self,
        verb: &str,
        mut to: tokio::fs::File,
        stall_max: Duration,
    ) -> io::Result<Option<i32>> {
        let mut group = Group::of(self.command(verb)?.stdout(Stdio::piped()).spawn()?);
        let mut from = group.child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let mut chunk = vec![0; CHUNK_BYTES];
        while let length @ 1.. = from.read(&mut chunk).await? {
            let write = async {
                to.write_all(&chunk[..length]).await?;
                to.flush().await
            };
            let stalled = |_| io::Error::other(format!("the other site has read nothing for {stall_max:?}"));
            timeout(stall_max, write).await.map_err(stalled)??;
        }
        group.wait().await
    }

    /// Runs a verb, and returns false if it exits with [`CANNOT`].
    pub(super) async fn can(&self, verb: &'static str, within: Duration) -> Result<bool> {
        match self.run(verb, &[], within).await {
            Err(Error::Verb { code: Some(code), .. }) if code == i32::from(CANNOT) => Ok(false),
            ran => ran.map(|_| true),
        }
    }

    /// Runs `follow`, and returns whether the standby owes nothing; `None` if it needs `rejoin`. Only after such an answer may
    /// it be `quiet`.
    pub(super) async fn follow(&self, is_quiet: bool, within: Duration) -> Result<Option<bool>> {
        match self.run("follow", if is_quiet { &[sitegate_files::QUIET] } else { &[] }, within).await {
            Err(Error::Verb { code: Some(code), .. }) if code == i32::from(CANNOT) => Ok(None),
            ran => ran.map(|output| Some(self.program == FILES && output == sitegate_files::RESTS)),
        }
    }

    /// Whether the recipe has an optional verb. One that fails `verbs` has none.
    pub async fn has(&self, verb: &str, within: Duration) -> Result<bool> {
        let list = async || match self.run("verbs", &[], within).await {
            Err(Error::Verb { code: Some(_), .. }) => Ok(String::new()),
            listed => listed,
        };
        Ok(self.listed.get_or_try_init(list).await?.split_whitespace().any(|listed| listed == verb))
    }

    /// Runs an optional verb; `None` unless the recipe has it.
    pub(super) async fn optional(&self, verb: &'static str, within: Duration) -> Result<Option<String>> {
        if self.has(verb, within).await? { self.run(verb, &[], within).await.map(Some) } else { Ok(None) }
    }

    /// The answers of `guard` and `position` from one verb, which succeeds only at a primary, and whether writes
    /// wait for a standby that has disconnected.
    pub(super) async fn observe(&self, within: Duration) -> Result<(Option<bool>, u64, bool)> {
        let output = self.run("observe", &[], within).await?;
        let rest = output.strip_suffix(" disconnected");
        let read = |(guard, position): (&str, &str)| {
            Some((GUARDS.iter().find(|(word, _)| *word == guard)?.1, position.parse().ok()?, rest.is_some()))
        };
        rest.unwrap_or(&output)
            .split_once(' ')
            .and_then(read)
            .ok_or_else(|| unexpected("observe", &output, "a guard and a position"))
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
            ("held", Role::Held),
            ("stopped", Role::Stopped),
        ];
        self.choose("role", &answers, within).await
    }

    /// Whether writes wait for the standby; `None` if the product cannot wait.
    pub(super) async fn is_guarded(&self, within: Duration) -> Result<Option<bool>> {
        self.choose("guard", &GUARDS, within).await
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    /// A recipe whose every verb runs `script`.
    fn recipe(script: &str) -> Recipe {
        let prefix = ["/bin/sh", "-c", script].map(str::to_owned).to_vec();
        Recipe {
            program: "/own".to_owned(),
            variables: BTreeMap::new(),
            listed: OnceCell::new(),
            shell: None,
            prefix,
        }
    }

    #[tokio::test]
    async fn an_observation_needs_both_answers() {
        assert_eq!(recipe("echo on 7").observe(LONG).await.unwrap(), (Some(true), 7, false));
        assert_eq!(recipe("echo on 7 disconnected").observe(LONG).await.unwrap(), (Some(true), 7, true));
        for script in ["echo on", "echo 7", "echo yes 7"] {
            assert!(recipe(script).observe(LONG).await.is_err(), "{script}");
        }
    }

    #[tokio::test]
    async fn a_stream_ends_when_its_reader_stalls() {
        let relay = async |script, stall_max| {
            let (reader, writer) = io::pipe().unwrap();
            let to = File::from(std::os::fd::OwnedFd::from(writer));
            (recipe(script).relay("send", to.into(), stall_max).await, reader)
        };
        let (code, reader) = relay("printf backup", LONG).await;
        assert_eq!((code.unwrap(), &*io::read_to_string(reader).unwrap()), (Some(0), "backup"));
        let (stalled, _reader) = relay("cat /dev/zero", Duration::from_millis(50)).await;
        assert!(stalled.unwrap_err().to_string().contains("has read nothing"));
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

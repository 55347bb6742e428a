//! Runs `sitegate` as root on members' hosts, through the user's own `ssh`.
//!
//! The remote shell only ever gets constant words. Whatever a user has written travels on standard input, or as an argument of ssh itself.

use std::collections::BTreeMap;
use std::io::Write;
use std::process::{Command, Output, Stdio};

use sitegate_config::{Address, MemberName};
use sitegate_host::errln;
use sitegate_host::text::printable;

use crate::terminal::ask::{is_interactive, secret};
use crate::terminal::exit::Exit;
use crate::terminal::failure::Failure;

pub(crate) mod args;
pub(crate) mod bundles;

use args::SshArgs;

/// Where the units expect it. An ordinary user's `PATH` lacks that directory.
const PROGRAM: &str = "/usr/sbin/sitegate";
/// The exit code of ssh itself.
const SSH_FAILED: i32 = 255;

/// One address of a member, at which root can run sitegate.
pub(crate) struct Host {
    pub(crate) member: MemberName,
    /// Whether it is not the first of its member. It may be the same host again, or another node.
    is_further: bool,
    destination: String,
    user: Option<String>,
    root: Root,
}

enum Root {
    LoggedIn,
    Sudo,
    SudoWith { password: String },
}

/// What a command on a host has printed.
pub(crate) struct Said {
    pub(crate) out: String,
    pub(crate) messages: String,
}

/// The hosts of `members`, and why those that have none cannot be used.
pub(crate) fn reach<'m>(
    args: &SshArgs,
    members: impl IntoIterator<Item = (&'m MemberName, &'m [Address])>,
) -> (Vec<Host>, Vec<Failure>) {
    let (mut hosts, mut failures, mut owners) = (Vec::<Host>::new(), Vec::new(), BTreeMap::new());
    for (member, addresses) in members {
        let (before, mut missed) = (hosts.len(), Vec::new());
        for destination in addresses.iter().map(|address| address.host.to_string()) {
            match owners.insert(destination.clone(), member) {
                Some(owner) if owner == member => continue,
                Some(owner) => {
                    missed.push(Failure::new(
                        Exit::Refused,
                        format!("{member}: {destination} is also the host of {owner}"),
                    ));
                    continue;
                }
                None => errln!("{member}: connecting to {destination}"),
            }
            let (is_further, user) = (hosts.len() > before, args.user().map(str::to_owned));
            let mut host =
                Host { member: member.clone(), is_further, destination, user, root: Root::LoggedIn };
            match host.become_root() {
                Ok(()) => hosts.push(host),
                Err(failure) => missed.push(failure),
            }
        }
        if hosts.len() == before {
            failures.extend(missed);
        } else {
            missed.iter().for_each(|failure| errln!("warning: skipped {}", failure.text()));
        }
    }
    (hosts, failures)
}

/// The hosts of `members`, once all of them have passed `check`.
///
/// # Errors
/// It names every host that cannot be reached, or fails.
pub(crate) fn checked<'m>(
    args: &SshArgs,
    members: impl IntoIterator<Item = (&'m MemberName, &'m [Address])>,
    mut check: impl FnMut(&Host) -> Result<(), Failure>,
) -> Result<Vec<Host>, Failure> {
    let (hosts, mut failures) = reach(args, members);
    failures.extend(hosts.iter().filter_map(|host| check(host).err()));
    together("no host was changed", &failures).map(|()| hosts)
}

/// One failure for all, if there is any.
pub(crate) fn together(result: &str, failures: &[Failure]) -> Result<(), Failure> {
    if failures.is_empty() {
        return Ok(());
    }
    let causes: String =
        failures.iter().map(|failure| format!("\n  {}", failure.text().replace('\n', "\n    "))).collect();
    Err(Failure::new(Exit::Refused, format!("{result}:{causes}"))
        .hint("correct this, and repeat the command"))
}

impl Host {
    /// Runs `sitegate` with `words`, and with `input` on its standard input.
    ///
    /// # Errors
    /// The connection or the command fails.
    pub(crate) fn run(&self, words: &'static str, input: &[u8]) -> Result<Said, Failure> {
        let (sudo, password) = match &self.root {
            Root::LoggedIn => ("", String::new()),
            Root::Sudo => ("sudo -n ", String::new()),
            // With -k it always reads the password, and with -S no further than its end.
            Root::SudoWith { password } => ("sudo -k -S -p '' ", format!("{password}\n")),
        };
        let output = self.ssh(&format!("{sudo}{PROGRAM} {words}"), &[password.as_bytes(), input].concat())?;
        let text = |bytes| printable(String::from_utf8_lossy(bytes).trim()).into_owned();
        let said = Said { out: text(&output.stdout), messages: text(&output.stderr) };
        if output.status.success() {
            return Ok(said);
        }
        let exit = Exit::ALL.into_iter().find(|exit| Some(exit.code().into()) == output.status.code());
        let is_old = exit == Some(Exit::Usage);
        let cause = if is_old { "its sitegate is too old for this; upgrade it" } else { &said.messages };
        Err(self.failure(exit.unwrap_or(Exit::Failed), cause.trim_start_matches("error: ")))
    }

    /// Shows `lines` as this host's.
    pub(crate) fn tell(&self, lines: &str) {
        lines.lines().for_each(|line| errln!("{}: {line}", self.member));
    }

    fn become_root(&mut self) -> Result<(), Failure> {
        let probe = self.ssh(&format!("id -u && test -x {PROGRAM}"), &[])?;
        if !probe.status.success() {
            return Err(self.failure(Exit::Refused, "sitegate is not installed there (docs/install.md)"));
        }
        // A login script may have printed something before.
        if String::from_utf8_lossy(&probe.stdout).lines().last() == Some("0") {
            return Ok(());
        }
        self.root = Root::Sudo;
        let mut tried = self.run("--version", &[]);
        if tried.as_ref().is_err_and(|failure| failure.exit == Exit::Refused) && is_interactive() {
            self.root =
                Root::SudoWith { password: secret(&format!("Password for sudo on {}: ", self.destination))? };
            tried = self.run("--version", &[]);
        }
        tried.map(drop).map_err(|failure| {
            Failure::new(
                failure.exit,
                format!("{}\nallow sudo, or log in as root with --ssh=root", failure.text()),
            )
        })
    }

    fn ssh(&self, line: &str, input: &[u8]) -> Result<Output, Failure> {
        let mut ssh = Command::new("ssh");
        // A terminal would garble the input.
        ssh.arg("-T").args(self.user.iter().flat_map(|user| ["-l", user])).args([
            "--",
            &self.destination,
            line,
        ]);
        let child = ssh.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let output = child.and_then(|mut child| {
            let mut stdin = child.stdin.take().expect("it is piped");
            std::thread::scope(|scope| {
                // A command that ends early says why itself.
                scope.spawn(move || stdin.write_all(input));
                child.wait_with_output()
            })
        });
        let output = output.map_err(|error| Failure::machine("run ssh", &error))?;
        if output.status.code().is_none_or(|code| code == SSH_FAILED) {
            let said = String::from_utf8_lossy(&output.stderr);
            let cause = said
                .lines()
                .last()
                .map_or_else(|| "ssh was interrupted".into(), |line| printable(line.trim()));
            return Err(self.failure(Exit::Unfinished, &cause));
        }
        Ok(output)
    }

    fn failure(&self, exit: Exit, cause: &str) -> Failure {
        let cause = cause.trim_end_matches("\nhint: correct this, and repeat the command");
        Failure::new(exit, format!("{}: {cause}", self.member)).hint("repeat the command to continue")
    }
}

//! Runs `sitegate` as root on one host.

use std::io::{self, BufRead, BufReader, Write};
use std::process::{Child, ExitStatus};
use std::sync::{Mutex, PoisonError};

use serde::de::DeserializeOwned;
use sitegate_config::MemberName;
use sitegate_host::errln;
use sitegate_host::message::{has_hint, is_printed, unprefixed};
use sitegate_host::text::printable;

use super::login::{Login, MARK, Messages, PROGRAM, after_mark, quoted_refusal};
use sitegate_terminal::ask::{is_interactive, secret};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print;

/// The exit code of ssh itself.
const SSH_FAILED: i32 = 255;
/// How often the user is asked for one host's password.
const PASSWORD_TRIES: usize = 2;
const CONNECT_TRIES: u32 = 10;
const CONNECT_AGAIN_AFTER: std::time::Duration = std::time::Duration::from_millis(300);
/// The password that sudo has accepted last. It is tried first at the next host.
static LAST_PASSWORD: Mutex<Option<String>> = Mutex::new(None);

/// One address of a member, at which root can run sitegate.
pub struct Host {
    pub(crate) member: MemberName,
    /// Whether this is a further address of its member. It may be the same host again, or another node.
    pub(crate) is_further: bool,
    pub(crate) login: Login,
    root: Root,
}

enum Root {
    LoggedIn,
    Sudo,
    SudoWith { password: String },
}

/// The two streams of a command on a host.
pub struct RemoteOutput {
    pub out: String,
    pub messages: String,
}

impl Host {
    /// Logs in, and finds out how to become root.
    pub(super) fn open(member: MemberName, is_further: bool, login: Login) -> Result<Self, Failure> {
        let mut host = Self { member, is_further, login, root: Root::LoggedIn };
        let found = host.shell(&format!("if test -x {PROGRAM}; then id -u; fi"), &[])?;
        match found.out.trim() {
            "" => Err(host.failure(Exit::Refused, "sitegate is not installed there (docs/install.md)")),
            "0" => Ok(host),
            _ => host.find_sudo().map(|()| host),
        }
    }

    pub(crate) fn destination(&self) -> &str {
        &self.login.destination
    }

    /// Whether the login has used this address.
    #[must_use]
    pub fn is_at(&self, address: &sitegate_config::Address) -> bool {
        address.host.to_string() == self.destination()
    }

    /// The member that this is a host of.
    #[must_use]
    pub fn member(&self) -> &MemberName {
        &self.member
    }

    /// Runs `sitegate` with `words`, and with `input` on its standard input.
    ///
    /// # Errors
    /// The connection or the command fails.
    pub fn run(&self, words: &'static str, input: &[u8]) -> Result<RemoteOutput, Failure> {
        let (line, input) = self.as_root(words, input);
        // sshd does not listen while it reloads, which a step of this command may have caused. Nothing has run then.
        let is_early = |text: &str| {
            let cause = text.split_once(": ").map_or("", |(_, cause)| cause);
            cause.starts_with("kex_exchange_identification")
                || (cause.starts_with("ssh: connect to") && cause.contains("refused"))
        };
        let mut attempts = 1..CONNECT_TRIES;
        loop {
            match self.shell(&line, &input) {
                Err(failure) if is_early(failure.text()) && attempts.next().is_some() => {
                    std::thread::sleep(CONNECT_AGAIN_AFTER);
                }
                result => return result,
            }
        }
    }

    /// Like [`run`](Self::run), for a command that prints JSON. `None` if the host's release lacks the
    /// command.
    pub(crate) fn ask<T: DeserializeOwned>(
        &self,
        words: &'static str,
        input: &[u8],
    ) -> Result<Option<T>, Failure> {
        match self.run(words, input) {
            Err(failure) if failure.exit == Exit::Usage => Ok(None),
            result => self.read(&result?),
        }
    }

    /// The JSON in this host's `output`.
    pub(crate) fn read<T: DeserializeOwned>(&self, output: &RemoteOutput) -> Result<T, Failure> {
        serde_json::from_str(&output.out)
            .map_err(|error| self.failure(Exit::Failed, &format!("cannot read its reply: {error}")))
    }

    /// Like [`run`](Self::run), but prints the output as it comes. The command's standard input stays open
    /// until this process ends.
    pub fn stream(&self, words: &'static str, input: &[u8]) -> Result<(), Failure> {
        let (line, input) = self.as_root(words, input);
        let (mut child, messages) = self.spawn(&line)?;
        let mut stdin = child.stdin.take().expect("it is piped");
        // A command that ends early reports its own cause.
        let _ = stdin.write_all(&input);
        let mut lines =
            BufReader::new(child.stdout.take().expect("it is piped")).split(b'\n').map_while(Result::ok);
        let has_run = lines.any(|line| line.ends_with(MARK.as_bytes()));
        lines.try_for_each(|line| print(&format!("{}\n", printable(&String::from_utf8_lossy(&line)))))?;
        let status = child.wait().map_err(|error| cannot_run(&error))?;
        let messages = messages.read();
        let (progress, rest) = split_at_error(&messages);
        self.tell(progress);
        let output = self.judge(status, if has_run { MARK } else { "" }, rest.to_owned())?;
        self.tell(&output.messages);
        Ok(())
    }

    /// Prints `lines`, each prefixed with this host's member.
    pub fn tell(&self, lines: &str) {
        printable(lines).lines().for_each(|line| errln!("{}: {line}", self.member));
    }

    pub(crate) fn failure(&self, exit: Exit, cause: &str) -> Failure {
        let failure = Failure::new(exit, format!("{}: {cause}", self.member));
        // A hint in `cause` is the host's own, and more specific.
        if has_hint(cause) { failure } else { failure.hint("repeat the command to continue") }
    }

    fn find_sudo(&mut self) -> Result<(), Failure> {
        let mut last = LAST_PASSWORD.lock().unwrap_or_else(PoisonError::into_inner);
        let mut known = last.clone();
        let mut tries = 0..if is_interactive() { PASSWORD_TRIES } else { 0 };
        self.root = Root::Sudo;
        while let Err(failure) = self.run("--version", &[]) {
            // sudo exits with 1 whenever it refuses.
            if failure.exit != Exit::Refused {
                return Err(failure);
            }
            let password = match known.take().ok_or_else(|| tries.next()) {
                Ok(password) => password,
                Err(Some(earlier)) => {
                    let again = if earlier > 0 { "sudo has refused. " } else { "" };
                    secret(&format!("{again}Password for sudo on {}: ", self.destination()))?
                }
                Err(None) => {
                    let text = format!("{}\nallow sudo, or log in as root with --ssh=root", failure.text());
                    return Err(Failure::new(Exit::Refused, text));
                }
            };
            self.root = Root::SudoWith { password };
        }
        if let Root::SudoWith { password } = &self.root {
            *last = Some(password.clone());
        }
        Ok(())
    }

    /// The shell line and the input that run `sitegate` as root.
    fn as_root(&self, words: &str, input: &[u8]) -> (String, Vec<u8>) {
        let (sudo, password) = match &self.root {
            Root::LoggedIn => ("", String::new()),
            Root::Sudo => ("sudo -n ", String::new()),
            // With -k, sudo always reads the password, and with -S no further than its end.
            Root::SudoWith { password } => ("sudo -k -S -p \"\" ", format!("{password}\n")),
        };
        (format!("exec {sudo}{PROGRAM} {words}"), [password.as_bytes(), input].concat())
    }

    fn spawn(&self, line: &str) -> Result<(Child, Messages), Failure> {
        let spawned = self.login.command(line).and_then(|(mut ssh, messages)| Ok((ssh.spawn()?, messages)));
        spawned.map_err(|error| cannot_run(&error))
    }

    fn shell(&self, line: &str, input: &[u8]) -> Result<RemoteOutput, Failure> {
        let (mut child, messages) = self.spawn(line)?;
        let mut stdin = child.stdin.take().expect("it is piped");
        let output = std::thread::scope(|scope| {
            // A command that ends early reports its own cause.
            scope.spawn(move || stdin.write_all(input));
            child.wait_with_output()
        });
        let output = output.map_err(|error| cannot_run(&error))?;
        self.judge(output.status, &String::from_utf8_lossy(&output.stdout), messages.read())
    }

    fn judge(&self, status: ExitStatus, stdout: &str, messages: String) -> Result<RemoteOutput, Failure> {
        let Some(code) = status.code() else {
            return Err(self.failure(Exit::Interrupted, "ssh was interrupted"));
        };
        match after_mark(stdout) {
            _ if code == SSH_FAILED => Err(self.failure(Exit::Unfinished, &quoted_refusal(&messages, ""))),
            None => Err(self.failure(Exit::Refused, &quoted_refusal(&messages, stdout))),
            Some(out) if code == 0 => Ok(RemoteOutput { out: out.trim_end().to_owned(), messages }),
            Some(_) => {
                let exit =
                    Exit::ALL.into_iter().find(|exit| i32::from(exit.code()) == code).unwrap_or(Exit::Failed);
                let cause = unprefixed(&messages);
                if exit != Exit::Usage {
                    return Err(self.failure(exit, cause));
                }
                // Only the first line: the usage after it is for a command that the user has not typed.
                let first = cause.lines().next().unwrap_or_default();
                Err(self.failure(exit, &format!("{first}; check that it has this release of sitegate")))
            }
        }
    }
}

/// The lines before a command's error, and the rest.
fn split_at_error(messages: &str) -> (&str, &str) {
    let mut starts = messages.match_indices('\n').map(|(at, _)| at + 1);
    messages.split_at(
        starts.find(|at| is_printed(&messages[*at..])).filter(|_| !is_printed(messages)).unwrap_or(0),
    )
}

fn cannot_run(error: &io::Error) -> Failure {
    Failure::machine("run ssh", error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_no_part_of_an_error() {
        assert_eq!(
            split_at_error("starting\nerror: failed\nhint: repeat\n"),
            ("starting\n", "error: failed\nhint: repeat\n")
        );
        for whole in ["starting\n", "error: one\nerror: two\n"] {
            assert_eq!(split_at_error(whole), ("", whole));
        }
    }
}

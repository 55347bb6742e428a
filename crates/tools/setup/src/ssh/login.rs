//! Calls of the user's `ssh`.
//!
//! The remote shell only ever gets constant words. Whatever a user has written travels on standard input, or
//! as an argument of ssh itself.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::process::{Command, Stdio};

use sitegate_host::text::printable;

/// Where the units expect the program. An ordinary user's `PATH` may lack that directory.
pub(super) const PROGRAM: &str = "/usr/sbin/sitegate";
/// The line that the host prints on both streams before it runs a command. Anything earlier comes from ssh or
/// a login script.
pub(super) const MARK: &str = "sitegate-logged-in";
/// ssh's defaults as `ssh -G` prints them, each with the option that replaces it. By default ssh waits
/// minutes for a dead host, and prints the host's banner.
const BETTER_DEFAULTS: [(&str, &str); 3] = [
    ("connecttimeout none", "ConnectTimeout=8"),
    ("serveraliveinterval 0", "ServerAliveInterval=5"),
    ("loglevel INFO", "LogLevel=ERROR"),
];
/// How much of a failed login is quoted. Behind a jump host, the cause is not in the last line.
const QUOTED_LINES_MAX: usize = 4;

/// How to log in at one host.
#[derive(Debug)]
pub(crate) struct Login {
    pub(super) destination: String,
    user: Option<String>,
    /// The output of `ssh -G`: the user's configuration for this host.
    settings: String,
}

/// The standard error of one ssh process. It is a file, because the ssh to a jump host can keep a pipe open
/// for minutes.
pub(super) struct Messages(File);

impl Login {
    pub(super) fn new(destination: &str, user: Option<String>) -> Self {
        let mut login = Self { destination: destination.to_owned(), user, settings: String::new() };
        // If ssh cannot be run, the first login reports that.
        if let Ok(output) = login.ssh(&["-G"]).stdin(Stdio::null()).output() {
            login.settings = String::from_utf8_lossy(&output.stdout).into_owned();
        }
        login
    }

    /// The real host name, if the destination is an alias in ssh's configuration.
    pub(crate) fn alias_of(&self) -> Option<&str> {
        let name = self.settings.lines().find_map(|line| line.strip_prefix("hostname "));
        name.filter(|name| !name.eq_ignore_ascii_case(&self.destination))
    }

    /// The port of the host's sshd.
    pub(crate) fn port(&self) -> Option<u16> {
        self.settings.lines().find_map(|line| line.strip_prefix("port ")?.parse().ok())
    }

    /// The command that runs the shell `line` on the host, with pipes for its input and output. `line` has no
    /// single quote.
    pub(super) fn command(&self, line: &str) -> io::Result<(Command, Messages)> {
        let is_default = |setting: &str| self.settings.lines().any(|line| line == setting);
        let better = BETTER_DEFAULTS.into_iter().filter(|(setting, _)| is_default(setting));
        // A terminal would garble the input.
        let options = Vec::from_iter(["-T"].into_iter().chain(better.flat_map(|(_, option)| ["-o", option])));
        let messages = tempfile::tempfile()?;
        let mut ssh = self.ssh(&options);
        // The login shell may be csh or fish.
        ssh.arg(format!("sh -c 'echo {MARK}; echo {MARK} >&2; {line}'"));
        ssh.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(messages.try_clone()?);
        Ok((ssh, Messages(messages)))
    }

    fn ssh(&self, options: &[&str]) -> Command {
        let mut ssh = Command::new("ssh");
        ssh.args(options).args(self.user.iter().flat_map(|user| ["-l", user]));
        ssh.args(["--", &self.destination]);
        ssh
    }
}

impl Messages {
    /// The messages of the remote command, or all messages if it was not run.
    pub(super) fn read(mut self) -> String {
        let mut bytes = Vec::new();
        // Without the messages, the exit code still reports a failure.
        let _ = self.0.rewind().and_then(|()| self.0.read_to_end(&mut bytes));
        let text = String::from_utf8_lossy(&bytes).replace("\r\n", "\n");
        printable(after_mark(&text).unwrap_or(&text).trim()).into_owned()
    }
}

/// The output of the remote command; `None` if it was not run.
pub(super) fn after_mark(text: &str) -> Option<&str> {
    text.split_once(MARK).map(|(_, rest)| rest.trim_start_matches(['\r', '\n']))
}

/// Why a command was not run, quoted from ssh and the host.
pub(super) fn quoted_refusal(messages: &str, output: &str) -> String {
    let lines = messages.lines().chain(output.lines()).map(str::trim).filter(|line| !line.is_empty());
    let lines: Vec<&str> = lines.collect();
    if lines.is_empty() {
        return "the login has ended without a message".to_owned();
    }
    printable(&lines[lines.len().saturating_sub(QUOTED_LINES_MAX)..].join("\n")).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_settings(settings: &str) -> Login {
        Login { destination: "web1".to_owned(), user: Some("ann".to_owned()), settings: settings.to_owned() }
    }

    #[test]
    fn only_settings_that_the_user_has_left_alone_are_replaced() {
        let login = with_settings("connecttimeout 60\nserveraliveinterval 0\nloglevel DEBUG\n");
        let (ssh, _) = login.command("true").unwrap();
        let words = Vec::from_iter(ssh.get_args().take(7));
        assert_eq!(words, ["-T", "-o", "ServerAliveInterval=5", "-l", "ann", "--", "web1"]);
    }

    #[test]
    fn an_alias_is_recognised() {
        assert_eq!(with_settings("user ann\nhostname paris\n").alias_of(), Some("paris"));
        assert_eq!(with_settings("hostname web1\n").alias_of(), None);
    }

    #[test]
    fn a_login_script_is_no_part_of_the_output() {
        assert_eq!(after_mark(&format!("Welcome {{ann}}{MARK}\n{{}}\n")), Some("{}\n"));
        assert_eq!(after_mark("Log in as admin.\n"), None);
        assert_eq!(quoted_refusal("a\nb\n\nc\nd", "Log in as admin.\n"), "b\nc\nd\nLog in as admin.");
    }
}

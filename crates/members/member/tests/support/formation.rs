//! A formation of real processes on loopback: this very test program, started again as a daemon.

use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};

use rustix::thread::{CapabilitySet, CapabilitySets, set_capabilities};
use sitegate_config::{Configuration, Role, TlsFiles};
use sitegate_member::daemon::{Program, nothing_to_check, start};
use sitegate_test_support::port::free_port;
use sitegate_test_support::process::{Process, wait_for_line};
use tempfile::TempDir;

use super::authority::Authority;
use super::http::{HttpReply, Unix};
use super::{comes_true, fence};

/// The variable that makes the re-executed test program a daemon, with these arguments.
const WORDS: &str = "SITEGATE_TEST_WORDS";
/// The variable with the daemon's role.
const ROLE: &str = "SITEGATE_TEST_ROLE";

/// The body of the ignored test `daemon`, through which the daemons enter.
pub fn enter() {
    let Ok(words) = std::env::var(WORDS) else { return };
    // So that the modes of files also bind a daemon that root has started.
    let none = CapabilitySet::empty();
    set_capabilities(None, CapabilitySets { effective: none, permitted: none, inheritable: none }).unwrap();
    let role = if std::env::var(ROLE).unwrap() == "site" { Role::Site } else { Role::Arbitrator };
    let program = Program {
        name: "test-daemon",
        version: env!("CARGO_PKG_VERSION"),
        what: "a daemon in a test",
        role,
        check: nothing_to_check,
        refusal: |_, _| None,
        attach: (role == Role::Site).then_some(fence::attach),
    };
    std::process::exit(start(&program, words.split('\n').map(Into::into)).code().into());
}

/// The test program as a daemon of `role` with these words.
pub fn command(role: &str, words: &[&str]) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["daemon", "--exact", "--ignored", "--nocapture", "--quiet"]);
    command.env(WORDS, words.join("\n")).env(ROLE, role).stdin(Stdio::null());
    command
}

/// Three members with one ticket and short times.
pub struct Formation {
    pub directory: TempDir,
    pub authority: Authority,
    pub members: Vec<MemberFiles>,
}

/// Where one member's files lie.
#[derive(Clone)]
pub struct MemberFiles {
    pub name: &'static str,
    pub role: &'static str,
    pub directory: PathBuf,
    pub port: u16,
}

/// A running daemon; killed when dropped.
pub struct Daemon {
    pub files: MemberFiles,
    process: Process,
}

pub const MEMBERS: [(&str, &str); 3] = [("paris", "site"), ("lyon", "site"), ("tiebreak", "arbitrator")];

impl Formation {
    /// A formation with files for all members, and no stores yet.
    pub fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut authority = Authority::new(&directory.path().join("pki"));
        let members: Vec<MemberFiles> = MEMBERS
            .iter()
            .map(|&(name, role)| MemberFiles {
                name,
                role,
                directory: directory.path().join(name),
                port: free_port(),
            })
            .collect();
        let formation = formation_toml(&members, "100ms");
        for member in &members {
            let tls = authority.issue(&format!("sitegate://acme/member/{}", member.name), -1..1000);
            member.write(&formation, &tls);
        }
        Self { directory, authority, members }
    }

    /// With leases that outlive the restart of a daemon, however busy the machine is.
    pub fn with_long_leases(self) -> Self {
        for member in &self.members {
            let file = member.directory.join("formation.toml");
            let text = std::fs::read_to_string(&file).unwrap();
            std::fs::write(&file, text.replace("expire = \"2s\"", "expire = \"10s\"")).unwrap();
        }
        self
    }

    /// Adds lines to the ticket `db`.
    pub fn with_terms(self, lines: &str) -> Self {
        for member in &self.members {
            let file = member.directory.join("formation.toml");
            let text = std::fs::read_to_string(&file).unwrap();
            std::fs::write(&file, text.replace("[ticket.db]\n", &format!("[ticket.db]\n{lines}\n"))).unwrap();
        }
        self
    }

    /// Adds more tickets, with the terms of the existing one.
    pub fn with_tickets(self, names: &[&str]) -> Self {
        let tickets: String = names.iter().map(|name| format!("[ticket.{name}]\n")).collect();
        for member in &self.members {
            let file = member.directory.join("formation.toml");
            let text = std::fs::read_to_string(&file).unwrap();
            std::fs::write(&file, text + &tickets).unwrap();
        }
        self
    }

    /// Initialises and starts everybody, until all vote.
    pub fn launch(self) -> (Self, Vec<Daemon>) {
        for member in &self.members {
            assert!(member.run(&["init"]).0.success());
        }
        let daemons: Vec<Daemon> = self.members.iter().map(MemberFiles::start).collect();
        for daemon in &daemons {
            daemon.wait_until_voting();
        }
        (self, daemons)
    }

    /// The default formation, launched.
    pub fn started() -> (Self, Vec<Daemon>) {
        Self::new().launch()
    }
}

/// A formation file for these members.
pub fn formation_toml(members: &[MemberFiles], heartbeat: &str) -> String {
    let members = members.iter().map(|it| (it.name, it.role, format!("127.0.0.1:{}", it.port)));
    let mut text = sitegate_test_support::formation::formation_toml(heartbeat, "50ms", members);
    text.push_str("[ticket-defaults]\nexpire = \"2s\"\nacquire-after = \"1s\"\n[ticket.db]\norder = [\"paris\", \"lyon\"]\n");
    text
}

impl MemberFiles {
    /// Writes both configuration files.
    pub fn write(&self, formation: &str, tls: &TlsFiles) {
        std::fs::create_dir_all(&self.directory).unwrap();
        std::fs::write(self.directory.join("formation.toml"), formation).unwrap();
        let member = format!(
            "name = \"{}\"\nstate-dir = \"state\"\nruntime-dir = \"run\"\nlisten = [\"127.0.0.1:{}\"]\n\
             [tls]\nca = {:?}\ncert = {:?}\nkey = {:?}\n",
            self.name, self.port, tls.ca, tls.cert, tls.key
        );
        std::fs::write(self.directory.join("member.toml"), member).unwrap();
    }

    pub fn configuration(&self) -> Configuration {
        Configuration::load(&self.directory).unwrap()
    }

    pub fn state_dir(&self) -> PathBuf {
        self.directory.join("state")
    }

    fn words<'w>(&'w self, words: &[&'w str]) -> Vec<&'w str> {
        let mut all = vec!["--config", self.directory.to_str().unwrap()];
        all.extend(words);
        all
    }

    /// Runs the daemon's program with these arguments to its end. Returns its status and standard error.
    pub fn run(&self, words: &[&str]) -> (ExitStatus, String) {
        let output = command(self.role, &self.words(words)).output().unwrap();
        (output.status, String::from_utf8_lossy(&output.stderr).into_owned())
    }

    /// Starts the daemon; its log is appended to a file.
    pub fn start(&self) -> Daemon {
        self.start_with(&[])
    }

    /// Starts the daemon with more in its environment.
    pub fn start_with(&self, environment: &[(&str, &str)]) -> Daemon {
        let mut command = command(self.role, &self.words(&[]));
        let process = Process::logging(command.envs(environment.iter().copied()), &self.log_file());
        Daemon { files: self.clone(), process }
    }

    fn log_file(&self) -> PathBuf {
        self.directory.join("log")
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.log_file()).unwrap_or_default()
    }

    pub fn api(&self) -> Unix {
        Unix::new(&self.directory.join("run/sitegate.sock"))
    }

    /// Waits until the log has a line with all of `parts`.
    pub fn wait_for_log(&self, parts: &[&str]) -> String {
        wait_for_line(&self.log_file(), parts)
    }
}

impl Daemon {
    /// The daemon's reply to `GET path`.
    pub fn get(&self, path: &str) -> HttpReply {
        self.files.api().get(path)
    }

    pub fn wait_until_voting(&self) {
        let mut last = None;
        let votes = || {
            last = self.files.api().try_get("/v1/status").map(|answer| answer.body);
            let status: serde_json::Value = serde_json::from_str(last.as_ref()?).ok()?;
            (status["standing"] == "voting").then_some(())
        };
        if !comes_true(votes) {
            panic!("{} does not vote: {last:?}\n{}", self.files.name, self.files.log());
        }
    }

    /// Sends a command, waits for its end, and returns all lines of the reply.
    pub fn give(&self, command: &serde_json::Value) -> Vec<serde_json::Value> {
        let answer = self.files.api().post("/v1/commands", command);
        assert_eq!(answer.status, 200, "{}", answer.body);
        answer.lines()
    }

    /// Asks for a change of the formation at `path` until it is done. It is refused while members are still
    /// connecting.
    pub fn change(&self, path: &str, request: &serde_json::Value) {
        let mut last = String::new();
        let is_done = comes_true(|| {
            let answer = self.files.api().post(path, request);
            last.clone_from(&answer.body);
            (answer.lines().last()?["event"] == "done").then_some(())
        });
        assert!(is_done, "{request}: {last}\n{}", self.files.log());
    }

    /// The ticket's status as this member has it.
    pub fn ticket(&self, name: &str) -> serde_json::Value {
        let status = self.get("/v1/status").json();
        let tickets = status["tickets"].as_array().unwrap();
        tickets.iter().find(|ticket| ticket["ticket"] == name).unwrap().clone()
    }

    pub fn pid(&self) -> u32 {
        self.process.0.id()
    }

    pub fn signal(&self, signal: rustix::process::Signal) {
        self.process.signal(signal);
    }

    /// The exit status, if the daemon has ended.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.process.0.try_wait().unwrap()
    }

    /// Waits for the daemon to exit.
    pub fn end(self) -> ExitStatus {
        self.process.wait()
    }

    /// Sends SIGTERM, and waits for the exit.
    pub fn stop(self) -> ExitStatus {
        self.process.stop()
    }

    /// Kills the daemon with SIGKILL.
    pub fn kill(self) {
        self.process.kill();
    }
}

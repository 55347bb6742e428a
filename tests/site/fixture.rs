//! Three sites on loopback, the first two with fence daemons of their own.

use std::fs;
use std::io::{PipeReader, PipeWriter, Write as _};
use std::path::PathBuf;
use std::process::{Command, ExitStatus};

use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};
use serde_json::{Value, json};
use sitegate_test_support::formation::{Formation, formation_toml, free_address, installed, member_toml};
use sitegate_test_support::http::{HttpReply, Unix};
pub(crate) use sitegate_test_support::process::Process;
use sitegate_test_support::process::wait_for_line;
use sitegate_test_support::programs;
use sitegate_test_support::wait::wait_for;

/// A full pipe, on which every write blocks until it is read.
pub(crate) fn full_pipe() -> (PipeReader, PipeWriter) {
    let (reader, mut writer) = std::io::pipe().unwrap();
    let flags = fcntl_getfl(&writer).unwrap();
    fcntl_setfl(&writer, flags | OFlags::NONBLOCK).unwrap();
    while writer.write(&[b'x'; 512]).is_ok() {}
    fcntl_setfl(&writer, flags).unwrap();
    (reader, writer)
}

pub(crate) fn sitegate() -> Command {
    installed("sitegate")
}

pub(crate) const SITES: [&str; 3] = ["paris", "lyon", "nice"];

/// The files of a test formation. The test starts and owns its daemons.
pub(crate) struct Fixture {
    formation: Formation,
    members: [(&'static str, &'static str, String); 3],
}

impl Fixture {
    /// Writes all files, and initialises every member.
    pub(crate) fn new() -> Self {
        let fixture =
            Self { formation: Formation::empty(), members: SITES.map(|site| (site, "site", free_address())) };
        SITES.iter().for_each(|site| fs::create_dir(fixture.path(site)).unwrap());
        fixture.write_acquire_after("1500ms");
        fixture.formation.ok("", "pki init --formation paris/formation.toml --out pki");
        for site in SITES {
            fixture.write_member(site, "");
            fixture.write_fenced(site, "500ms");
            assert!(fixture.run(site, &["init"]).0.success());
        }
        fixture
    }

    fn path(&self, name: &str) -> PathBuf {
        self.formation.path(name)
    }

    /// A file of a site.
    pub(crate) fn of(&self, site: &str, name: &str) -> PathBuf {
        self.path(site).join(name)
    }

    /// Writes member.toml, with these hooks of ticket `db`.
    pub(crate) fn write_member(&self, site: &str, hooks: &str) {
        let (.., address) = self.members.iter().find(|(name, ..)| *name == site).unwrap();
        let text = member_toml(site, address, "fence-socket = \"frun/fenced.sock\"");
        fs::write(self.of(site, "member.toml"), format!("{text}[ticket.db]\n{hooks}\n")).unwrap();
    }

    /// Replaces the tickets in every site's formation.toml.
    pub(crate) fn write_tickets(&self, tickets: &str) {
        self.write_formation("50ms", tickets);
    }

    /// Like [`Self::write_tickets`], for commands on manual tickets. These are refused if a site needs more than
    /// eight round trips to answer, including its commit, which a busy disk can delay for seconds.
    pub(crate) fn write_manual_tickets(&self, tickets: &str) {
        self.write_formation("500ms", tickets);
    }

    fn write_formation(&self, rtt_max: &str, tickets: &str) {
        let text = formation_toml("100ms", rtt_max, self.members.clone()) + tickets;
        SITES.iter().for_each(|site| fs::write(self.of(site, "formation.toml"), &text).unwrap());
    }

    /// Writes fenced.toml with one level, whose limit is `within`.
    pub(crate) fn write_fenced(&self, site: &str, within: &str) {
        self.write_fenced_with_limits(site, within, "200ms");
    }

    /// Without control groups, each kill reads all of /proc, and must do so in `kill_within`.
    pub(crate) fn write_fenced_with_limits(&self, site: &str, within: &str, kill_within: &str) {
        let text = format!(
            "state-dir = \"fstate\"\nruntime-dir = \"frun\"\ncontainment = \"tree\"\nkill-within = \"{kill_within}\"\n[resource.db]\n\
             last-level-may-fail = true\nstart = {{ command = [\"/bin/true\"], within = \"2s\" }}\n\
             stop = {{ command = [\"/bin/true\"], within = \"2s\" }}\n\
             fence = [ {{ driver = \"command\", command = [\"/bin/true\"], within = \"{within}\" }} ]\n"
        );
        fs::write(self.of(site, "fenced.toml"), text).unwrap();
    }

    /// Writes an executable script, and returns its path.
    pub(crate) fn script(&self, site: &str, name: &str, text: &str) -> String {
        programs::script(&self.of(site, name), text)
    }

    /// Runs sitegated with these arguments until it exits, and returns its status and messages.
    pub(crate) fn run(&self, site: &str, words: &[&str]) -> (ExitStatus, String) {
        let output = self.formation.daemon(site, "sitegated").args(words).output().unwrap();
        let printed = [output.stdout, output.stderr].concat();
        (output.status, String::from_utf8_lossy(&printed).into_owned())
    }

    /// The output of a `sitegate` command at `site`.
    pub(crate) fn shown(&self, site: &str, words: &[&str]) -> String {
        let output =
            sitegate().args(words).arg("--socket").arg(self.of(site, "run/sitegate.sock")).output().unwrap();
        assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    pub(crate) fn start(&self, site: &str) -> Process {
        Process::logging(&mut self.formation.daemon(site, "sitegated"), &self.of(site, "log"))
    }

    /// Starts both daemons of `site`, logging into a full pipe that is never read.
    pub(crate) fn start_unread(&self, site: &str, pipe: &PipeWriter) -> [Process; 2] {
        self.make_fenced_directories(site);
        ["sitegate-fenced", "sitegated"].map(|name| {
            Process::logging_to(&mut self.formation.daemon(site, name), pipe.try_clone().unwrap())
        })
    }

    fn make_fenced_directories(&self, site: &str) {
        for directory in ["fstate", "frun"] {
            fs::create_dir_all(self.of(site, directory)).unwrap();
        }
    }

    pub(crate) fn start_fenced(&self, site: &str) -> Process {
        self.make_fenced_directories(site);
        Process::logging(&mut self.formation.daemon(site, "sitegate-fenced"), &self.of(site, "fenced.log"))
    }

    /// Runs `sitegate reload` on the host of `site`, and returns its exit code and output.
    pub(crate) fn reload_host(&self, site: &str) -> (Option<i32>, String) {
        let ended = self.formation.run(site, "reload");
        (ended.code, ended.out + &ended.err)
    }

    /// Starts a program of `site` under `umask`.
    pub(crate) fn start_under(&self, umask: &str, site: &str, name: &str, words: &[&str]) -> Process {
        let daemon = self.formation.daemon(site, name);
        let mut shell = Command::new("/bin/sh");
        shell.arg("-c").arg(format!("umask {umask}; exec \"$0\" \"$@\""));
        Process::logging(
            shell.arg(daemon.get_program()).args(daemon.get_args()).args(words),
            &self.of(site, "log"),
        )
    }

    pub(crate) fn start_deputy(&self, site: &str) -> Process {
        Process::logging(&mut self.formation.daemon(site, "sitegate-deputy"), &self.of(site, "log"))
    }

    pub(crate) fn log(&self, site: &str) -> String {
        fs::read_to_string(self.of(site, "log")).unwrap_or_default()
    }

    /// Waits until the log of `site` has a line with all `parts`.
    pub(crate) fn wait_for_log(&self, site: &str, parts: &[&str]) {
        wait_for_line(&self.of(site, "log"), parts);
    }

    pub(crate) fn api(&self, site: &str) -> Unix {
        self.formation.api(site)
    }

    pub(crate) fn get(&self, site: &str, path: &str) -> HttpReply {
        self.api(site).get(path)
    }

    pub(crate) fn wait_until_voting(&self, site: &str) {
        wait_for(&format!("{site} to vote"), || {
            (self.api(site).try_get("/v1/status")?.json()["standing"] == "voting").then_some(())
        });
    }

    pub(crate) fn ticket(&self, site: &str) -> Value {
        self.get(site, "/v1/status").json()["tickets"][0].clone()
    }

    /// Waits until `site` holds the ticket and has armed it. Returns the token.
    pub(crate) fn wait_until_held(&self, site: &str) -> u64 {
        wait_for(&format!("{site} to hold the ticket"), || {
            let ticket = self.ticket(site);
            (ticket["local"]["state"] == "held").then(|| ticket["local"]["token"].as_u64()).flatten()
        })
    }

    /// Waits until the service has served at `site`.
    pub(crate) fn wait_until_running(&self, site: &str) {
        wait_for(&format!("the service at {site}"), || {
            self.get(site, "/v1/history?ticket=db")
                .json()
                .to_string()
                .contains("\"kind\":\"running\"")
                .then_some(())
        });
    }

    /// Sends a command, and returns the last line of the reply. A test that fails shows the whole reply.
    pub(crate) fn give(&self, site: &str, command: &Value) -> Value {
        let answer = self.api(site).post("/v1/commands", command);
        println!("{site}: {command}\n{}", answer.body);
        assert_eq!(answer.status, 200);
        answer.lines().pop().unwrap()
    }

    pub(crate) fn grant(&self, site: &str) -> Value {
        self.give(site, &json!({ "command": "grant", "ticket": "db", "site": site, "timeout_ms": 10_000 }))
    }

    pub(crate) fn reload(&self, site: &str) -> HttpReply {
        self.api(site).post("/v1/reload", &json!({}))
    }

    pub(crate) fn write_acquire_after(&self, after: &str) {
        self.write_tickets(&format!(
            "[ticket.db]\nexpire = \"5s\"\nacquire-after = \"{after}\"\norder = [\"paris\", \"lyon\"]\n"
        ));
    }
}

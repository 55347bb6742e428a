//! A formation of real daemons, set up and driven through the command line.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use sitegate_test_support::port::free_port;
use sitegate_test_support::programs::program;
use sitegate_test_support::wait::wait_for;
use tempfile::TempDir;

const SITEGATE: &str = env!("CARGO_BIN_EXE_sitegate");

/// The ticket `db`, which paris prefers. More terms of `db`, or more tickets, can be appended.
pub(super) const TICKETS: &str = "
[ticket-defaults]
expire = \"8s\" # long enough for a busy machine
acquire-after = \"2s\"

[ticket.db]
order = [\"paris\", \"lyon\"]
";

const FENCED: &str = "state-dir = \"fence-state\"\nruntime-dir = \"fence-run\"\ncontainment = \"tree\"\n";

/// Every site can run `db` and `web`, with a plan that fits the default `acquire-after`.
const RESOURCES: &str =
    "[resource.db]\nfence = []\nunfenced = true\n[resource.web]\nfence = []\nunfenced = true\n";

/// The parts of the configuration that a test may choose. In all but `tickets`, `{host}` stands for the host's directory and
/// `{name}` for its member's name.
#[derive(Clone, Debug)]
pub(super) struct Setup {
    /// The end of formation.toml. It must define `db`.
    pub(super) tickets: String,
    /// Tables that are appended to every member.toml.
    pub(super) member: String,
    /// Tables that are appended to the member.toml of every site.
    pub(super) hooks: String,
    /// The end of every fenced.toml.
    pub(super) resources: String,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            tickets: TICKETS.to_owned(),
            member: String::new(),
            hooks: String::new(),
            resources: RESOURCES.to_owned(),
        }
    }
}

/// A process that ends with the test.
pub(super) struct Process(pub(super) Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The sites paris and lyon and the arbitrator tiebreak. paris holds `db`.
pub(super) struct Formation {
    /// By host, which is the name of its directory.
    daemons: BTreeMap<String, Vec<Process>>,
    directory: TempDir,
    setup: Setup,
}

/// How a command ended.
#[derive(Debug)]
pub(super) struct Ended {
    pub(super) code: Option<i32>,
    pub(super) out: String,
    pub(super) err: String,
}

pub(super) fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

impl Formation {
    pub(super) fn start() -> Self {
        Self::start_with(Setup::default())
    }

    /// Only the directory, for a test that sets the members up itself.
    pub(super) fn empty() -> Self {
        Self { daemons: BTreeMap::new(), directory: tempfile::tempdir().unwrap(), setup: Setup::default() }
    }

    pub(super) fn start_with(setup: Setup) -> Self {
        let mut formation = Self::empty();
        formation.setup = setup;
        let members = [("paris", "site"), ("lyon", "site"), ("tiebreak", "arbitrator")]
            .map(|(name, role)| (name, role, free_address()));
        let mut text =
            "# the test's formation\nformation = \"acme\"\nheartbeat = \"200ms\"\nrtt-max = \"200ms\"\n"
                .to_owned();
        for (id, (name, role, address)) in (1..).zip(&members) {
            text += &format!(
                "\n[[member]]\nid = {id}\nname = \"{name}\"\nrole = \"{role}\"\naddress = [\"{address}\"]\n"
            );
        }
        text += &formation.setup.tickets;
        formation.write("formation.toml", &text);
        formation.ok("", "pki init --formation formation.toml");
        for (name, role, address) in &members {
            formation.set_up(name, name, role, address, &text);
        }
        for (name, ..) in &members {
            formation.wait_until_voting(name);
        }
        wait_for("the first grant", || {
            (formation.run("paris", "grant db --site paris").code == Some(0)).then_some(())
        });
        formation
    }

    /// Does on a new `host` what `member add` asks for.
    pub(super) fn set_up(&mut self, host: &str, name: &str, role: &str, address: &str, text: &str) {
        self.ok("", &format!("pki issue --member {name}"));
        fs::create_dir(self.path(host)).unwrap();
        self.write(&format!("{host}/formation.toml"), text);
        let fence = if role == "site" { "fence-socket = \"fence-run/fenced.sock\"" } else { "" };
        let member = format!(
            "name = \"{name}\"\nstate-dir = \"state\"\nruntime-dir = \"run\"\nlisten = \"{address}\"\n{fence}
[tls]\nca = \"../pki/{name}/ca.pem\"\ncert = \"../pki/{name}/{name}.pem\"\nkey = \"../pki/{name}/{name}.key\"\n"
        );
        let fill =
            |text: &str| text.replace("{host}", self.path(host).to_str().unwrap()).replace("{name}", name);
        let hooks = if role == "site" { self.setup.hooks.as_str() } else { "" };
        self.write(&format!("{host}/member.toml"), &(member + &fill(&self.setup.member) + &fill(hooks)));
        if role == "site" {
            self.write(&format!("{host}/fenced.toml"), &(FENCED.to_owned() + &fill(&self.setup.resources)));
        }
        self.ok(host, "init");
        self.boot(host);
    }

    /// Starts the daemons of `host`, and waits until its member answers.
    pub(super) fn boot(&mut self, host: &str) {
        let fenced = self.path(&format!("{host}/fenced.toml"));
        let daemons = if fenced.exists() {
            vec![("sitegate-fenced", fenced), ("sitegated", self.path(host))]
        } else {
            vec![("sitegate-arbitrator", self.path(host))]
        };
        let spawn = |(name, config): (&str, PathBuf)| {
            let log =
                File::options().create(true).append(true).open(self.path(&format!("{host}/log"))).unwrap();
            let mut command = Command::new(program(Path::new(SITEGATE).parent().unwrap(), name));
            command.arg("--config").arg(config).env_remove("NOTIFY_SOCKET");
            Process(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn().unwrap())
        };
        let daemons = daemons.into_iter().map(spawn).collect();
        self.daemons.insert(host.to_owned(), daemons);
        wait_for(host, || (self.run(host, "status").code == Some(0)).then_some(()));
    }

    pub(super) fn kill(&mut self, host: &str) {
        self.daemons.remove(host).expect("it runs");
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    /// `sitegate` on `host` with the words of `line`, for a test that handles the output itself.
    pub(super) fn command(&self, host: &str, line: &str) -> Command {
        let mut command = Command::new(SITEGATE);
        command.args(line.split(' ')).current_dir(self.directory.path()).stdin(Stdio::null());
        command.env("SITEGATE_CONFIG", self.path(host)).env_remove("SITEGATE_SOCKET");
        command
    }

    /// Runs `sitegate` on `host`, with the words of `line`.
    pub(super) fn run(&self, host: &str, line: &str) -> Ended {
        let output = self.command(host, line).output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        let ended = Ended { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) };
        if !line.starts_with("status") {
            println!("{host}$ sitegate {line}\n{}{}", ended.err, ended.out);
        }
        ended
    }

    /// Starts a command that the test does not wait for.
    pub(super) fn spawn(&self, host: &str, line: &str) -> Process {
        Process(self.command(host, line).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    }

    /// The output of a command that must succeed.
    #[track_caller]
    pub(super) fn ok(&self, host: &str, line: &str) -> String {
        let ended = self.run(host, line);
        assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
        ended.out
    }

    /// Runs a command that must fail with `code`, and with all of `words` in its message.
    #[track_caller]
    pub(super) fn fails(&self, host: &str, line: &str, code: i32, words: &[&str]) {
        let ended = self.run(host, line);
        assert!(
            ended.code == Some(code) && words.iter().all(|word| ended.err.contains(word)),
            "{line}: {ended:?}"
        );
    }

    pub(super) fn status(&self, host: &str) -> Value {
        serde_json::from_str(&self.ok(host, "status --json")).unwrap()
    }

    pub(super) fn socket(&self, host: &str) -> PathBuf {
        self.path(&format!("{host}/run/sitegate.sock"))
    }

    pub(super) fn metrics(&self, host: &str) -> String {
        let mut stream = UnixStream::connect(self.socket(host)).unwrap();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        io::read_to_string(stream).unwrap()
    }

    pub(super) fn wait_until(&self, host: &str, what: &str, holds: impl Fn(&Value) -> bool) {
        wait_for(what, || holds(&self.status(host)).then_some(()));
    }

    /// Waits until `host` votes and reaches all members.
    pub(super) fn wait_until_voting(&self, host: &str) {
        self.wait_until(host, "a vote", |status| {
            status["standing"] == "voting"
                && status["members"].as_array().unwrap().iter().all(|member| member["reachable"] == true)
        });
    }

    pub(super) fn wait_until_lost(&self, host: &str, lost: &str) {
        self.wait_until(host, "a loss", |status| member(status, lost)["reachable"] == false);
    }

    pub(super) fn wait_for_warning(&self, host: &str, words: &str) {
        self.wait_until(host, words, |status| status["warnings"].to_string().contains(words));
    }

    /// The holder and token of `db`.
    pub(super) fn db(&self, host: &str) -> (Value, u64) {
        let ticket = &self.status(host)["tickets"][0];
        (ticket["holder"].clone(), ticket["token"].as_u64().unwrap())
    }
}

impl Drop for Formation {
    fn drop(&mut self) {
        for host in self.daemons.keys().filter(|_| std::thread::panicking()) {
            println!(
                "log of {host}:\n{}",
                fs::read_to_string(self.path(&format!("{host}/log"))).unwrap_or_default()
            );
        }
    }
}

/// The member of that name in a status; null if there is none.
pub(super) fn member<'s>(status: &'s Value, name: &str) -> &'s Value {
    status["members"].as_array().unwrap().iter().find(|member| member["name"] == name).unwrap_or(&Value::Null)
}

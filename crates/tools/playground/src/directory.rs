//! The playground's directory: CA, certificates, and the configuration of three members on loopback.
//!
//! ```text
//! sitegate-XXXXXX/
//!   pki/                     the CA, and a pack for every member and the operator `you`
//!   paris/ lyon/ tiebreak/   formation.toml, member.toml, fenced.toml, state, sockets, logs
//!   writes                   the shared file
//!   hooks                    when hooks ran
//! ```

use std::fmt::Write as _;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use sitegate_config::{Address, TlsFiles};
use tempfile::TempDir;

use crate::processes::mark_of;
use crate::writers::SUBCOMMAND;
use sitegate_setup::pki::{FormationCertificates, Hosts};
use sitegate_terminal::failure::Failure;

/// The sites, in the order in which they take the ticket.
pub(crate) const SITES: [&str; 2] = ["paris", "lyon"];
/// All members, by ascending id.
pub(crate) const MEMBERS: [&str; 3] = ["paris", "lyon", "tiebreak"];

/// The heartbeat period, P.
pub(crate) const HEARTBEAT: Duration = Duration::from_millis(300);
/// The lease, E.
pub(crate) const EXPIRE: Duration = Duration::from_secs(3);
/// `acquire-after`, A, for a plan with one working level.
pub(crate) const ACQUIRE_AFTER: Duration = Duration::from_secs(2);

/// The behaviour of the hooks in a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hooks {
    /// All hooks work.
    Plain,
    /// The `start` hook of paris hangs for this long before it starts anything.
    StartHangs(Duration),
    /// The writer is started outside the containment, and the first level of the fence plan fails.
    FenceFails,
}

impl Hooks {
    /// The `acquire-after` that covers the plan, also on a busy machine.
    fn acquire_after(self) -> Duration {
        if self == Self::FenceFails { 2 * ACQUIRE_AFTER } else { ACQUIRE_AFTER }
    }
}

/// A directory with everything that a formation needs.
#[derive(Debug)]
pub(crate) struct RootDirectory {
    directory: TempDir,
    program: PathBuf,
    /// The members' ports on loopback; `None` if each member has a network namespace, for a test of a recipe.
    ports: Option<[u16; 3]>,
}

impl RootDirectory {
    /// Creates the directory, without starting anything.
    pub(crate) fn make(hooks: Hooks) -> Result<Self, Failure> {
        Self::with_ports(hooks, Some(free_ports().map_err(|error| Failure::machine("find ports", &error))?))
    }

    /// Creates the directory for members that each run in a network namespace of their name.
    pub(crate) fn make_apart() -> Result<Self, Failure> {
        Self::with_ports(Hooks::Plain, None)
    }

    fn with_ports(hooks: Hooks, ports: Option<[u16; 3]>) -> Result<Self, Failure> {
        let failed = |error: io::Error| Failure::machine("create the playground's directory", &error);
        let directory = tempfile::Builder::new().prefix("sitegate-").tempdir().map_err(failed)?;
        let program = std::env::current_exe().map_err(failed)?;
        let root = Self { directory, program, ports };
        root.make_certificates()?;
        for member in MEMBERS {
            root.write_configuration(member, hooks).map_err(failed)?;
        }
        Ok(root)
    }

    /// The directory.
    pub(crate) fn path(&self) -> &Path {
        self.directory.path()
    }

    /// A member's directory.
    pub(crate) fn of(&self, member: &str) -> PathBuf {
        self.path().join(member)
    }

    /// Every member's journal, as `sitegate verify` takes it.
    pub(crate) fn journals(&self) -> Vec<String> {
        let journal = |member: &&str| format!("{member}={}", self.of(member).join("state/journal").display());
        MEMBERS.iter().map(journal).collect()
    }

    /// The socket of a member's API.
    pub(crate) fn socket(&self, member: &str) -> PathBuf {
        self.of(member).join("member.sock")
    }

    /// Where a member listens.
    pub(crate) fn address(&self, member: &str) -> String {
        let index = MEMBERS.iter().position(|name| *name == member).unwrap_or_default();
        self.ports.map_or_else(
            || format!("{}:9929", host_of(member)),
            |ports| format!("127.0.0.1:{}", ports[index]),
        )
    }

    /// Whether each member has a network namespace.
    pub(crate) fn is_apart(&self) -> bool {
        self.ports.is_none()
    }

    /// The command prefix that enters a member's network namespace.
    pub(crate) fn enter(&self, member: &str) -> Vec<String> {
        if self.is_apart() {
            vec!["nsenter".to_owned(), format!("--net=/run/netns/{member}")]
        } else {
            Vec::new()
        }
    }

    /// The certificate directory of the operator `you`.
    pub(crate) fn operator(&self) -> TlsFiles {
        let file = |name| self.path().join("pki/operator-you").join(name);
        TlsFiles {
            ca: file("ca.pem"),
            cert: file("you.pem"),
            key: file("you.key"),
            crl: None,
            strict_expiry: false,
        }
    }

    /// The path of the `sitegate` executable.
    pub(crate) fn program(&self) -> &Path {
        &self.program
    }

    /// Simulates a reboot by removing the member's runtime directories.
    pub(crate) fn forget_boot(&self, member: &str) -> io::Result<()> {
        remove_all(&self.of(member), &["run", "fenced-run"])
    }

    /// Simulates a new disk by removing all of the member's state.
    pub(crate) fn wipe(&self, member: &str) -> io::Result<()> {
        remove_all(&self.of(member), &["state", "fenced-state", "run", "fenced-run"])
    }

    /// Adds tickets without resources and with the timers of `db`, before anything runs. All of them can be
    /// fenced at once.
    pub(crate) fn add_tickets(&self, names: &[String]) -> io::Result<()> {
        let expire = EXPIRE.as_secs();
        let acquire_after = ACQUIRE_AFTER.as_secs();
        let ticket = |name| {
            format!("\n[ticket.{name}]\nexpire = \"{expire}s\"\nacquire-after = \"{acquire_after}s\"\n")
        };
        let resource = |name| format!("\n[resource.{name}]\nfence = []\nunfenced = true\n");
        let tickets: String = names.iter().map(ticket).collect();
        let resources: String = names.iter().map(resource).collect();
        for member in MEMBERS {
            add(&self.of(member).join("formation.toml"), "", &tickets)?;
        }
        let at_once = format!("concurrency = {}\n", names.len() + 1);
        SITES.iter().try_for_each(|site| add(&self.of(site).join("fenced.toml"), &at_once, &resources))
    }

    /// Keeps the directory after the playground ends.
    pub(crate) fn keep(&mut self) -> PathBuf {
        self.directory.disable_cleanup(true);
        self.path().to_owned()
    }

    fn make_certificates(&self) -> Result<(), Failure> {
        let name = |text: &str| text.parse().map_err(Failure::from);
        let members = MEMBERS.iter().map(|member| member.parse().map_err(Failure::from));
        let members = members.collect::<Result<Vec<_>, _>>()?;
        let operators = vec!["you".parse().map_err(Failure::from)?];
        let mut certificates = FormationCertificates::new(name("playground")?, members, operators);
        for member in &certificates.members {
            let address: Address = self.address(member.as_str()).parse().expect("a port on loopback");
            certificates.hosts.insert(member.clone(), Hosts::of([&address]));
        }
        certificates.make(&self.path().join("pki"))?;
        Ok(())
    }

    fn write_configuration(&self, member: &str, hooks: Hooks) -> io::Result<()> {
        let directory = self.of(member);
        fs::create_dir(&directory)?;
        fs::create_dir(mark_of(self.path(), member))?;
        fs::write(directory.join("formation.toml"), self.formation_file(hooks))?;
        fs::write(directory.join("member.toml"), self.member_file(member))?;
        if SITES.contains(&member) {
            fs::write(directory.join("fenced.toml"), self.fenced_file(member, hooks))?;
        }
        Ok(())
    }

    fn formation_file(&self, hooks: Hooks) -> String {
        let mut text = format!(
            "formation = \"playground\"\nheartbeat = \"{}ms\"\nrtt-max = \"100ms\"\n",
            HEARTBEAT.as_millis()
        );
        for (id, member) in (1..).zip(MEMBERS) {
            let role = if SITES.contains(&member) { "site" } else { "arbitrator" };
            let address = self.address(member);
            write!(
                text,
                "\n[[member]]\nid = {id}\nname = \"{member}\"\nrole = \"{role}\"\naddress = [\"{address}\"]\n"
            )
            .expect("writing to a String cannot fail");
        }
        let expire = EXPIRE.as_secs();
        let acquire_after = hooks.acquire_after().as_secs();
        write!(
            text,
            "\n[ticket.db]\nexpire = \"{expire}s\"\nacquire-after = \"{acquire_after}s\"\norder = [\"paris\", \"lyon\"]\n"
        )
        .expect("writing to a String cannot fail");
        text
    }

    fn member_file(&self, member: &str) -> String {
        let fence = if SITES.contains(&member) { "fence-socket = \"fenced-run/fenced.sock\"\n" } else { "" };
        let address = self.address(member);
        format!(
            "name = \"{member}\"\nstate-dir = \"state\"\nruntime-dir = \"run\"\nsocket = \"member.sock\"\n{fence}\
             listen = [\"{address}\"]\n\n[tls]\nca = \"../pki/{member}/ca.pem\"\ncert = \"../pki/{member}/{member}.pem\"\n\
             key = \"../pki/{member}/{member}.key\"\n"
        )
    }

    /// A site's fenced.toml. The last level may fail, because a playground must not reboot the machine. It
    /// uses no control groups, so that none is left behind.
    fn fenced_file(&self, site: &str, hooks: Hooks) -> String {
        let directory = self.of(site);
        let hook = |step: &str, options: &[&str]| {
            let dir = self.path().to_string_lossy();
            let program = self.program.to_string_lossy();
            let line = [&program, SUBCOMMAND, step, "--dir", &dir, "--site", site]
                .into_iter()
                .chain(options.iter().copied());
            toml::Value::from(line.map(str::to_owned).collect::<Vec<_>>()).to_string()
        };
        let hang = match hooks {
            Hooks::StartHangs(hang) if site == SITES[0] => format!("{}ms", hang.as_millis()),
            _ => String::new(),
        };
        let start = match hooks {
            Hooks::FenceFails => hook("start", &["--delegate"]),
            _ if hang.is_empty() => hook("start", &[]),
            _ => hook("start", &["--hang", &hang]),
        };
        let level = |step: &str, within: &str| {
            format!("  {{ driver = \"command\", command = {}, within = \"{within}\" }},\n", hook(step, &[]))
        };
        let levels = match hooks {
            Hooks::FenceFails => level("fail", "1s") + &level("kill", "2s"),
            _ => level("kill", "1s"),
        };
        format!(
            "site = \"{site}\"\nstate-dir = \"{0}/fenced-state\"\nruntime-dir = \"{0}/fenced-run\"\nkill-within = \"200ms\"\n\
             containment = \"tree\"\n\n[resource.db]\nstart = {{ command = {start}, within = \"30s\" }}\n\
             stop = {{ command = {1}, within = \"5s\" }}\nstatus = {{ command = {2}, within = \"5s\" }}\n\
             failover-after = \"5s\"\nfence = [\n{levels}]\nlast-level-may-fail = true\n",
            directory.display(),
            hook("stop", &[]),
            hook("status", &[]),
        )
    }
}

/// The address of a member that has a network namespace.
pub(crate) fn host_of(member: &str) -> String {
    format!("192.0.2.{}", MEMBERS.iter().position(|name| *name == member).unwrap_or_default() + 1)
}

/// Adds text before and after a file's contents.
pub(crate) fn add(file: &Path, before: &str, after: &str) -> io::Result<()> {
    let text = fs::read_to_string(file)?;
    fs::write(file, format!("{before}{text}{after}"))
}

fn remove_all(directory: &Path, names: &[&str]) -> io::Result<()> {
    for name in names {
        match fs::remove_dir_all(directory.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// The range to search for ports. It lies below Linux's ephemeral ports, so that no outgoing connection takes
/// the port of a restarting daemon.
const PORTS: std::ops::Range<u16> = 20_000..32_000;
/// The distance between the starting ports of playgrounds with neighbouring process IDs.
const APART: u32 = 97;

/// Three distinct free ports.
fn free_ports() -> io::Result<[u16; 3]> {
    let mut held = Vec::new();
    let start = std::process::id() * APART % u32::from(PORTS.end - PORTS.start);
    let start = PORTS.start + u16::try_from(start).unwrap_or(0);
    for port in (start..PORTS.end).chain(PORTS.start..start) {
        if let Ok(listener) = TcpListener::bind(("127.0.0.1", port)) {
            held.push((port, listener));
        }
        if let [(a, _), (b, _), (c, _)] = held[..] {
            return Ok([a, b, c]);
        }
    }
    Err(io::Error::other("no free ports on 127.0.0.1"))
}

#[cfg(test)]
mod tests {
    use sitegate_check::check;
    use sitegate_config::Configuration;

    use super::*;

    #[test]
    fn every_configuration_keeps_its_promises() {
        for hooks in [Hooks::Plain, Hooks::StartHangs(Duration::from_millis(8500)), Hooks::FenceFails] {
            let root = RootDirectory::make(hooks).unwrap();
            for member in MEMBERS {
                Configuration::load(&root.of(member)).unwrap();
                let checked = check(&root.of(member)).unwrap();
                assert!(checked.is_good(), "{member} with {hooks:?}: {:?}", checked.problems);
            }
        }
    }
}

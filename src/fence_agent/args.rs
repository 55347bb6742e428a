//! The agent's options: on the command line, or as lines of `name=value` on standard input.

use std::ffi::OsString;
use std::io::{IsTerminal, Read};
use std::path::PathBuf;
use std::time::Duration;

use clap::{CommandFactory, FromArgMatches, Parser, ValueEnum};
use sitegate_host::diagnostic::{Period, Rejected};
use sitegate_host::errln;
use sitegate_host::text::one_line;

use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print;
use sitegate_terminal::timeout::parse_timeout;

pub(super) const NAME: &str = "fence_sitegate";
const INPUT_BYTES_MAX: u64 = 64 * 1024;
/// Other names of options, as callers send them.
const ALIASES: [(&str, &str); 2] = [("port", "plug"), ("option", "action")];
/// The options that callers send to every agent, and that this one ignores.
const IGNORED: [&str; 4] = ["agent", "fail_time", "nodeid", "nodename"];

const AFTER_HELP: &str = "\
Without arguments, the agent reads the same options from standard input, one NAME=VALUE on each line.

Examples:
  pcs stonith create gate fence_sitegate pcmk_reboot_timeout=200s
  fence_sitegate --action status --plug b

Exit codes: 0 success, 1 failure, 2 only for `status`: the node is off.";

/// Fence a cluster node by revoking its sitegate ticket
///
/// Each node is a site, and runs its cluster software only while it holds the ticket node/NAME. A node whose
/// ticket is revoked, or which cannot renew it, resets itself. The agent succeeds once that is certain. Of
/// two nodes that fence each other, one survives.
#[derive(Debug, Parser)]
#[command(name = NAME, args_override_self = true, after_long_help = AFTER_HELP)]
pub(super) struct Args {
    /// What to do
    #[arg(long, short = 'o', default_value = "reboot", ignore_case = true)]
    pub(super) action: Action,
    /// The node, by the name or address of its site
    #[arg(long, short = 'n', value_name = "NODE")]
    pub(super) plug: Option<String>,
    /// The node, by its id in corosync, as `dlm_controld` names it
    #[arg(long, value_name = "ID")]
    pub(super) node: Option<u32>,
    /// Seconds to wait before fencing, which lets the other node win a duel
    #[arg(long, value_name = "SECONDS", default_value = "0", value_parser = parse_delay)]
    pub(super) delay: Duration,
    /// Seconds to wait for the fence; by default twice the lease and the time for fencing, and 30 more
    #[arg(long, value_name = "SECONDS", value_parser = parse_timeout)]
    pub(super) timeout: Option<Period>,
    /// The socket of this node's sitegated, if it is not the usual one
    #[arg(long, value_name = "PATH")]
    pub(super) socket: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Action {
    /// Grant the node its ticket, without waiting for it
    On,
    /// Revoke the node's ticket, and wait until the node is fenced
    Off,
    /// The same as off, and then on
    Reboot,
    /// Tell whether the node is fenced
    Status,
    /// List the nodes
    List,
    /// Check that this node could fence another
    Monitor,
    /// Describe the agent in XML
    #[value(alias = "meta-data")]
    Metadata,
    /// Check the options
    ValidateAll,
}

fn parse_delay(text: &str) -> Result<Duration, Rejected> {
    if text == "0" { Ok(Duration::ZERO) } else { parse_timeout(text).map(Period::get) }
}

impl Args {
    /// Reads the options. `None` if only the help or the version was requested, which is then printed.
    pub(super) fn read(version: &'static str, mut arguments: Vec<OsString>) -> Result<Option<Self>, Failure> {
        if arguments.len() == 1 && std::io::stdin().is_terminal() {
            arguments.push("-h".into());
        } else if arguments.len() == 1 {
            let mut input = String::new();
            let read = std::io::stdin().take(INPUT_BYTES_MAX).read_to_string(&mut input);
            read.map_err(|error| Failure::machine("read standard input", &error))?;
            arguments.extend(options_in(&input).into_iter().map(OsString::from));
        }
        let matches = Self::command().version(version).try_get_matches_from(arguments);
        match matches.and_then(|matches| Self::from_arg_matches(&matches)) {
            Ok(args) => Ok(Some(args)),
            Err(error) if error.use_stderr() => Err(Failure::rendered(Exit::Usage, error.to_string())),
            Err(shown) => print(&shown.to_string()).map(|()| None),
        }
    }
}

/// The command line that `input` stands for. As with other agents, an unknown option is only a warning.
fn options_in(input: &str) -> Vec<String> {
    let command = Args::command();
    let lines = input.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let pairs = lines.map(|line| line.split_once('=').unwrap_or((line, "")));
    let mut options = Vec::new();
    for (name, value) in pairs.map(|(name, value)| (name.trim(), value.trim().trim_matches('"'))) {
        let name = ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, name)| name);
        if command.get_arguments().any(|it| it.get_long() == Some(name)) {
            options.extend((!value.is_empty()).then(|| format!("--{name}={value}")));
        } else if name == "nodename" && !value.is_empty() {
            // Pacemaker's name for the node. It goes first, so that a `plug` from `pcmk_host_map` overrides
            // it.
            options.insert(0, format!("--plug={value}"));
        } else if !IGNORED.contains(&name) {
            errln!("warning: ignoring the unknown option `{}`", one_line(name));
        }
    }
    options
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(input: &str) -> Args {
        Args::parse_from([NAME.to_owned()].into_iter().chain(options_in(input)))
    }

    #[test]
    fn input_is_read_as_pacemaker_and_dlm_write_it() {
        let pacemaker =
            parsed("# a comment\r\nport = \"b\"\naction=OFF\nnodename=b.example.net\ndelay=\nfoo=1");
        assert_eq!((pacemaker.action, pacemaker.plug.as_deref()), (Action::Off, Some("b")));
        let dlm = parsed("node=2\nfail_time=1700000000\n");
        assert_eq!((dlm.action, dlm.node, dlm.plug), (Action::Reboot, Some(2), None));
    }
}

//! The command line of `sitegate create`.

use std::path::PathBuf;
use std::str::FromStr;

use clap::Args;
use sitegate_config::{Address, FormationName, MemberName, parse_ticket};
use sitegate_host::diagnostic::Rejected;
use sitegate_protocol::TicketName;

use crate::gate::{BalancerArgs, PerTicket, TimingArgs, Workloads};
use crate::ssh::args::SshArgs;
use crate::workload::{node, patroni};

/// `sitegate create`.
#[derive(Clone, Debug, Args)]
pub struct CreateArgs {
    /// The formation's name
    pub(super) name: Option<FormationName>,
    /// A site and its addresses, as in paris=paris.example.net; repeat it, preferred site first
    #[arg(long = "site", value_name = "NAME=HOST[:PORT]")]
    pub(super) sites: Vec<NewMember>,
    /// An arbitrator and its addresses; can be repeated
    #[arg(long = "arbitrator", value_name = "NAME=HOST[:PORT]")]
    pub(super) arbitrators: Vec<NewMember>,
    #[command(flatten)]
    pub(super) options: PerTicket,
    /// A ticket; for several, repeat it, each followed by what it gates and by its options
    #[arg(long = "ticket", value_name = "TICKET", value_parser = parse_ticket)]
    pub(super) tickets: Vec<TicketName>,
    #[command(flatten)]
    pub(super) workloads: Workloads,
    /// Make each site a node of one cluster, which runs this unit only under its own ticket, for
    /// `fence_sitegate`
    #[arg(long, value_name = "UNIT", value_parser = node::KIND.parse, conflicts_with_all = ["tickets", "observe"])]
    pub(super) node_tickets: Option<String>,
    /// Gate a Patroni cluster at each site, by its configuration file; the sites' addresses are those of
    /// their seats
    #[arg(long, value_name = "FILE", value_parser = patroni::KIND.parse, conflicts_with_all = ["node_tickets", "observe"])]
    pub(super) patroni: Option<String>,
    #[command(flatten)]
    pub(super) timing: TimingArgs,
    #[command(flatten)]
    pub(super) balancer: BalancerArgs,
    #[command(flatten)]
    pub(super) reset: crate::risk::RiskArgs,
    /// Start and stop nothing: only record the failovers that would have happened, under the ticket
    /// TICKET.shadow
    #[arg(long, conflicts_with = "kubernetes")]
    pub(super) observe: bool,
    /// The directory for the configuration, the CA and the bundles
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub(super) dir: PathBuf,
    #[command(flatten)]
    pub(super) ssh: SshArgs,
    #[command(flatten)]
    pub(super) preparation: crate::adopt::AdoptArgs,
    /// Show the result and, with --ssh, check the hosts, but change nothing
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Print the result as JSON
    #[arg(long)]
    pub(super) json: bool,
}

/// `NAME=HOST[:PORT]`, with commas between several addresses.
#[derive(Clone, Debug)]
pub(super) struct NewMember {
    pub(super) name: MemberName,
    pub(super) addresses: Vec<Address>,
    /// The addresses as the user typed them.
    written: String,
    /// The table `[pacemaker]` of a site that has several nodes.
    pub(super) roster: String,
}

impl FromStr for NewMember {
    type Err = Rejected;

    fn from_str(text: &str) -> Result<Self, Rejected> {
        let (name, addresses) = text.split_once('=').ok_or_else(|| {
            Rejected::new(
                "a member needs a name and an address",
                "write NAME=HOST, as in paris=paris.example.net",
            )
        })?;
        let written = addresses.to_owned();
        let addresses = addresses.split(',').map(str::parse).collect::<Result<_, _>>()?;
        Ok(Self { name: name.trim().parse()?, addresses, written, roster: String::new() })
    }
}

impl NewMember {
    /// Gives `port` to the addresses that name none.
    pub(super) fn default_to(&mut self, port: u16) {
        for (address, written) in self.addresses.iter_mut().zip(self.written.split(',')) {
            if !written.trim().ends_with(&format!(":{}", address.port)) {
                address.port = port;
            }
        }
    }
}

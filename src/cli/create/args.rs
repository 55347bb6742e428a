//! The command line of `sitegate create`.

use std::path::PathBuf;
use std::str::FromStr;

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use sitegate_config::{Address, FormationName, MemberName, parse_ticket};
use sitegate_host::diagnostic::{Period, Rejected};
use sitegate_protocol::TicketName;

use crate::workload::{KINDS, Workload};

/// `sitegate create`.
#[derive(Clone, Debug, Args)]
pub(crate) struct CreateArgs {
    /// The formation's name
    pub(super) name: Option<FormationName>,
    /// A site and its addresses, as in paris=paris.example.net; repeat it, preferred site first
    #[arg(long = "site", value_name = "NAME=HOST[:PORT]")]
    pub(super) sites: Vec<NewMember>,
    /// An arbitrator and its addresses; can be repeated
    #[arg(long = "arbitrator", value_name = "NAME=HOST[:PORT]")]
    pub(super) arbitrators: Vec<NewMember>,
    /// A ticket; for several, repeat it, each followed by what it gates
    #[arg(long = "ticket", value_name = "TICKET", value_parser = parse_ticket)]
    pub(super) tickets: Vec<TicketName>,
    #[command(flatten)]
    pub(super) workloads: Workloads,
    /// The longest failover, from which the timers follow [default: 30s, except with --pacemaker or --kubernetes]
    #[arg(long, value_name = "TIME")]
    pub(super) failover_within: Option<Period>,
    /// Set the lease instead: how long the holder keeps a ticket without quorum
    #[arg(long, value_name = "TIME", conflicts_with = "failover_within")]
    pub(super) expire: Option<Period>,
    /// How long fencing may take before the host is reset [default: depends on what is gated]
    #[arg(long, value_name = "TIME")]
    pub(super) fence_within: Option<Period>,
    /// Start and stop nothing: only record the failovers that would have happened, under the ticket TICKET.shadow
    #[arg(long, conflicts_with = "kubernetes")]
    pub(super) observe: bool,
    /// The directory for the configuration, the CA and the bundles
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub(super) dir: PathBuf,
    /// Print the result as JSON
    #[arg(long)]
    pub(super) json: bool,
}

/// `NAME=HOST[:PORT]`, with commas between several addresses.
#[derive(Clone, Debug)]
pub(super) struct NewMember {
    pub(super) name: MemberName,
    pub(super) addresses: Vec<Address>,
    /// The addresses as they were given.
    written: String,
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
        let (written, addresses) =
            (addresses.to_owned(), addresses.split(',').map(str::parse).collect::<Result<_, _>>()?);
        Ok(Self { name: name.trim().parse()?, addresses, written })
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

/// The flags of all [`KINDS`], in the order in which they were given.
#[derive(Clone, Debug)]
pub(super) struct Workloads(pub(super) Vec<Workload>);

impl Args for Workloads {
    fn augment_args(command: Command) -> Command {
        command.args(KINDS.map(|kind| {
            let flag = Arg::new(kind.flag).long(kind.flag).value_name(kind.value_name);
            let flag = flag.action(ArgAction::Append).value_parser(kind.parse);
            match kind.usual_subject {
                Some(usual) => {
                    let help = format!("Gate {} [default: {usual}]", kind.what);
                    flag.num_args(0..=1).default_missing_value(usual).help(help)
                }
                None => flag.help(format!("Gate {}", kind.what)),
            }
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Workloads {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut given = Vec::new();
        for kind in KINDS {
            let subjects = matches.get_many::<String>(kind.flag).into_iter().flatten().cloned();
            let positions = matches.indices_of(kind.flag).into_iter().flatten();
            given.extend(positions.zip(subjects.map(|subject| Workload { kind, subject })));
        }
        given.sort_by_key(|(position, _)| *position);
        Ok(Self(given.into_iter().map(|(_, workload)| workload).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

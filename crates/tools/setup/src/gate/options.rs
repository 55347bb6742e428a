//! The options that tie a ticket to others, check its service, and open the health check for load balancers.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use sitegate_config::{checked_max_lag, parse_ticket};
use sitegate_host::diagnostic::{Period, Rejected};
use sitegate_host::text::is_control;
use sitegate_protocol::TicketName;

use crate::workload::{TicketOptions, Workload};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The id of `--ticket` in `create`.
const TICKETS: &str = "tickets";
const WITH: &str = "with";
const NOT_CRITICAL: &str = "not-critical";
const AFTER: &str = "after";
const HTTP_CHECK: &str = "http-check";
const ACCEPT: &str = "accept";
const MAX_LAG: &str = "max-lag";
const RTO: &str = "rto";
const RPO: &str = "rpo";

/// The option that opens the health check for load balancers.
#[derive(Clone, Copy, Debug, Args)]
#[allow(rustdoc::broken_intra_doc_links, reason = "the help text has an IPv6 address in brackets")]
pub struct BalancerArgs {
    /// Answer the health checks of load balancers at this address of each site [default: [::]:9930]
    #[arg(long, value_name = "IP:PORT", num_args = 0..=1, default_missing_value = "[::]:9930")]
    pub health_listen: Option<SocketAddr>,
}

impl BalancerArgs {
    /// Gives a stop delay to the tickets that clients reach: those that are no replicas, and that only replicas
    /// follow.
    pub fn assign_stop_delays(self, tickets: &[TicketName], workloads: &mut [Workload]) {
        let services = workloads.iter().filter(|workload| !workload.kind.replicates);
        let leaders = Vec::from_iter(services.filter_map(|workload| workload.options.with.clone()));
        for (ticket, workload) in tickets.iter().zip(workloads) {
            workload.options.has_stop_delay =
                self.health_listen.is_some() && !workload.kind.replicates && !leaders.contains(ticket);
        }
    }

    /// The summary's line about the health check.
    pub fn described(self) -> String {
        let line = |address: SocketAddr| {
            format!(
                "Load balancers find the holder with GET /tickets/NAME at port {} of each site.\n",
                address.port()
            )
        };
        self.health_listen.map(line).unwrap_or_default()
    }
}

/// The options of each ticket, by its position. An option belongs to the `--ticket` before it.
///
/// In `create`, this field must precede that of `--ticket`, which takes its values out of the matches.
#[derive(Clone, Debug)]
pub struct PerTicket(BTreeMap<usize, TicketOptions>);

impl PerTicket {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Gives each ticket's options to its workload.
    ///
    /// # Errors
    /// A site's seat would run the HTTP check, although its nodes run the service, or a ticket without copies has a
    /// lag limit.
    pub fn assign(&self, workloads: &mut [Workload]) -> Result<(), Failure> {
        for (position, workload) in workloads.iter_mut().enumerate() {
            workload.options = self.0.get(&position).cloned().unwrap_or_default();
            let Workload { kind, options, subject, .. } = workload;
            // A timer's job serves no clients.
            options.is_critical &= !(kind.flag == "unit" && subject.rsplit('.').next() == Some("timer"));
            if let Some(leader) = options.with.as_ref().filter(|_| options.rto.or(options.rpo).is_some()) {
                return Err(Failure::new(
                    Exit::Usage,
                    "--rto and --rpo belong to the first ticket of a group",
                )
                .hint(format!("give them to {leader}")));
            }
            let misplaced = [
                (HTTP_CHECK, options.http_check.is_some() && kind.on_nodes.is_some()),
                (MAX_LAG, options.max_lag.is_some() && !kind.lags() && kind.flag != "pacemaker"),
            ];
            if let Some((flag, _)) = misplaced.into_iter().find(|(_, is_misplaced)| *is_misplaced) {
                return Err(Failure::new(Exit::Usage, format!("--{flag} does not apply to --{}", kind.flag)));
            }
        }
        Ok(())
    }
}

impl Args for PerTicket {
    fn augment_args(command: Command) -> Command {
        let flag = |name: &'static str, value: &'static str, help: &'static str| {
            Arg::new(name)
                .long(name)
                .value_name(value)
                .action(ArgAction::Append)
                .help(help)
                .help_heading("Options of a ticket")
        };
        command.args([
            flag(WITH, "TICKET", "Run it only at the site of that ticket, once that has started")
                .value_parser(parse_ticket),
            flag(NOT_CRITICAL, "", "With --with: never move the group because this ticket stays down")
                .num_args(0)
                .default_missing_value("true"),
            flag(AFTER, "TICKET", "Start it only once that ticket has started at any site; can be repeated")
                .value_parser(parse_ticket),
            flag(
                HTTP_CHECK,
                "URL",
                "Count its service as down when this URL keeps failing at the holder; needs curl there",
            )
            .value_parser(parse_url),
            flag(
                MAX_LAG,
                "TIME",
                "With --files, --snapshots or DRBD: let the standby take over only with a copy younger than this [default: 30s]",
            )
            .value_parser(parse_max_lag),
            flag(RTO, "TIME", "Warn if a failover of it and its followers may take longer")
                .value_parser(clap::value_parser!(Period)),
            flag(RPO, "TIME", "Warn if a failover of it and its followers may lose the writes of a longer time")
                .value_parser(clap::value_parser!(Period)),
            flag(ACCEPT, "NAME", "Accept a finding, such as a cache that is not replicated; can be repeated"),
        ])
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for PerTicket {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let has_tickets = matches.try_contains_id(TICKETS).unwrap_or(false);
        let tickets: Vec<usize> =
            has_tickets.then(|| matches.indices_of(TICKETS)).flatten().into_iter().flatten().collect();
        let owners = |flag| {
            let indices = matches.indices_of(flag).into_iter().flatten();
            indices.map(|index| tickets.partition_point(|ticket| *ticket < index).saturating_sub(1))
        };
        let twice = |flag| {
            clap::Error::raw(ErrorKind::ArgumentConflict, format!("a ticket takes only one --{flag}\n"))
        };
        let names = |flag| matches.get_many::<TicketName>(flag).into_iter().flatten().cloned();
        let mut all: BTreeMap<usize, TicketOptions> = BTreeMap::new();
        for (owner, leader) in owners(WITH).zip(names(WITH)) {
            all.entry(owner).or_default().with.replace(leader).map_or(Ok(()), |_| Err(twice(WITH)))?;
        }
        all.values_mut().for_each(|options| options.is_critical = true);
        for owner in owners(NOT_CRITICAL) {
            let misplaced =
                || clap::Error::raw(ErrorKind::MissingRequiredArgument, "--not-critical needs --with\n");
            all.get_mut(&owner).ok_or_else(misplaced)?.is_critical = false;
        }
        for (owner, name) in owners(ACCEPT).zip(matches.get_many::<String>(ACCEPT).into_iter().flatten()) {
            all.entry(owner).or_default().accepted.insert(name.clone());
        }
        for (owner, earlier) in owners(AFTER).zip(names(AFTER)) {
            all.entry(owner).or_default().after.insert(earlier);
        }
        for (owner, url) in
            owners(HTTP_CHECK).zip(matches.get_many::<String>(HTTP_CHECK).into_iter().flatten())
        {
            all.entry(owner)
                .or_default()
                .http_check
                .replace(url.clone())
                .map_or(Ok(()), |_| Err(twice(HTTP_CHECK)))?;
        }
        for flag in [MAX_LAG, RTO, RPO] {
            for (owner, time) in owners(flag).zip(matches.get_many::<Period>(flag).into_iter().flatten()) {
                let options = all.entry(owner).or_default();
                let field = match flag {
                    RTO => &mut options.rto,
                    RPO => &mut options.rpo,
                    _ => &mut options.max_lag,
                };
                field.replace(*time).map_or(Ok(()), |_| Err(twice(flag)))?;
            }
        }
        Ok(Self(all))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// The value of `--http-check`.
pub fn parse_url(text: &str) -> Result<String, Rejected> {
    let rest = text.strip_prefix("http://").or_else(|| text.strip_prefix("https://"));
    if rest.is_none_or(|rest| rest.is_empty() || rest.contains(|c: char| c.is_whitespace() || is_control(c)))
    {
        return Err(Rejected::new("this is not an HTTP URL", "write it as in http://localhost:8080/health"));
    }
    Ok(text.to_owned())
}

/// The value of `--max-lag`.
pub fn parse_max_lag(text: &str) -> Result<Period, Rejected> {
    checked_max_lag(text.parse()?)
}

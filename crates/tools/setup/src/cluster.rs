//! Asks a Pacemaker cluster for its nodes, and for the timeouts from which its timers follow.

use std::collections::BTreeMap;
use std::net::ToSocketAddrs;

use sitegate_backend::cluster::node_of;
use sitegate_config::{Address, Formation, Host as HostName, MemberName};
use sitegate_host::diagnostic::Period;
use sitegate_pacemaker::adoption::Description;
pub use sitegate_pacemaker::adoption::Subject;
use sitegate_protocol::TicketName;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

use crate::gate::TimingArgs;
use crate::ssh::args::SshArgs;
use crate::ssh::{Host, Reached};
use crate::workload::{StopTime, Workload};

pub mod nodes;

use nodes::Roster;

/// The lease, which outlasts a move of the active node.
const EXPIRE: Period = Period::from_secs(20);
/// Pacemaker's timeout for an operation that has none, and its own time for a transition, in seconds.
const DEFAULT_TIMEOUT_S: u64 = 20;
const TRANSITION_S: u64 = 5;

/// A site's cluster.
#[derive(Debug)]
pub struct Cluster {
    description: Description,
    /// The nodes that are not named like their hosts, by the hosts' names.
    hosts: BTreeMap<String, String>,
    /// The addresses that were given, and one for each node that had none.
    pub addresses: Vec<Address>,
}

/// The host's part.
///
/// # Errors
/// Pacemaker does not answer, or lacks a resource.
pub fn describe(subjects: &[Subject]) -> Result<Description, Failure> {
    sitegate_pacemaker::adoption::describe(subjects)
        .map_err(|error| Failure::new(Exit::Refused, format!("cannot survey the cluster: {error}")))
}

/// The nodes among those `seen` that their hosts' names do not lead to, by those names.
fn renamed(seen: &[Description]) -> Result<BTreeMap<String, String>, String> {
    let mut hosts = BTreeMap::new();
    for Description { here, host, nodes, .. } in seen.iter().filter(|it| !it.host.is_empty()) {
        if let Some(twin) = seen.iter().find(|it| it.host == *host && it.here != *here) {
            return Err(format!("the nodes {here} and {} have the same host name, {host}", twin.here));
        }
        if node_of(&Vec::from_iter(nodes.keys().cloned()), host) != Some(here) {
            hosts.insert(host.clone(), here.clone());
        }
    }
    Ok(hosts)
}

fn ask(host: &Host, subjects: &[Subject]) -> Result<Description, Failure> {
    let found = host.ask("on-host cluster", &serde_json::to_vec(subjects).expect("it has only strings"))?;
    found.ok_or_else(|| host.failure(Exit::Refused, "upgrade sitegate there to the workstation's release"))
}

/// What the addresses stand for that a site is given by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Given {
    /// They only lead to the nodes.
    Floating,
    /// Some of the nodes. All must answer.
    Nodes,
    /// All nodes, as an earlier command has found them. One that Pacemaker knows to be down may be away.
    Known,
}

impl Cluster {
    /// Logs in at the `given` addresses of `site`, and then at every other node. Adds the nodes that are away to `ssh`.
    ///
    /// # Errors
    /// A node cannot be reached, lacks sitegate, or belongs to another cluster.
    pub fn find(
        ssh: &mut SshArgs,
        site: &MemberName,
        given: &[Address],
        kind: Given,
        subjects: &[Subject],
    ) -> Result<Self, Failure> {
        let visit = |addresses: &[Address]| {
            let mut reached = Reached::default();
            reached.is_quiet = true;
            reached.reach(ssh, site, addresses)?;
            reached.ready()?.iter().map(|host| ask(host, subjects)).collect::<Result<Vec<_>, _>>()
        };
        let (mut seen, mut silent) = (Vec::new(), Vec::new());
        // A fenced node may have booted without Pacemaker.
        for addresses in given.chunks(if kind == Given::Known { 1 } else { given.len() }) {
            match visit(addresses) {
                Ok(found) => seen.extend(found),
                Err(failure) if failure.exit == Exit::Interrupted => return Err(failure),
                Err(failure) => silent.push((addresses[0].clone(), failure)),
            }
        }
        let Some(description) = seen.first().cloned() else { return Err(silent.remove(0).1) };
        let mut addresses = given.to_vec();
        if kind == Given::Floating {
            (seen, addresses) = Default::default();
        }
        let refused = |text: String| {
            let hint = format!("list the addresses of all nodes of {site}, with commas between them");
            let failure = Failure::new(Exit::Refused, format!("{site}: {text}; nothing was changed"));
            failure.maybe_hint((kind == Given::Nodes).then_some(hint))
        };
        if let Some(node) = description.down.first().filter(|_| kind != Given::Known) {
            let text = format!("{site}: node {node} is offline; nothing was changed");
            return Err(Failure::new(Exit::Refused, text).hint("start the cluster there"));
        }
        for (node, ring) in description.nodes.iter().filter(|(node, _)| !description.down.contains(*node)) {
            if seen.iter().all(|it| it.here != *node) {
                let resolves = |it: &Address| (it.host.to_string(), it.port).to_socket_addrs().is_ok();
                let address =
                    candidates(&given[0], node, [resolved(node).as_deref(), ring.as_deref()]).find(resolves);
                let address = address
                    .ok_or_else(|| refused(format!("the name of the node {node} does not resolve here")))?;
                let found = visit(std::slice::from_ref(&address))?.remove(0);
                if found.here != *node {
                    return Err(refused(format!(
                        "{} is the node {}, and not {node}",
                        address.host, found.here
                    )));
                }
                seen.push(found);
                addresses.push(address);
            }
        }
        if let Some(stranger) = seen.iter().find(|it| !it.nodes.keys().eq(description.nodes.keys())) {
            return Err(refused(format!(
                "{} and {} are in different clusters",
                stranger.here, description.here
            )));
        }
        let hosts = renamed(&seen)
            .map_err(|why| Failure::new(Exit::Refused, format!("{site}: {why}; nothing was changed")))?;
        ssh.away.nodes.extend(description.down.iter().map(|node| (site.clone(), node.clone())));
        ssh.away.addresses.extend(silent.into_iter().map(|(address, _)| address));
        Ok(Self { description, hosts, addresses })
    }

    /// The names of the nodes and their hosts.
    #[must_use]
    pub fn roster(&self) -> Roster {
        Roster { nodes: self.description.nodes.keys().cloned().collect(), hosts: self.hosts.clone() }
    }

    /// Whether a constraint names `ticket`.
    #[must_use]
    pub fn gates(&self, ticket: &str) -> bool {
        !self.description.ungated.contains(ticket)
    }
}

/// The address that the name of `node` has here. On that node itself, it may be a loopback address.
fn resolved(node: &str) -> Option<String> {
    let found = (node, 0).to_socket_addrs().ok()?.map(|it| it.ip()).filter(|it| !it.is_loopback()).min()?;
    Some(found.to_string())
}

/// The possible addresses of `node`. Those that resemble the `known` address of another node come first. Its `ring` address
/// comes last, because Corosync often has a network of its own.
fn candidates(
    known: &Address,
    node: &str,
    [resolved, ring]: [Option<&str>; 2],
) -> impl Iterator<Item = Address> + use<> {
    let names = match &known.host {
        HostName::Ip(_) => [resolved, ring, Some(node)].map(|it| it.map(str::to_owned)),
        HostName::Name(name) => {
            let domain = name.split_once('.').filter(|_| !node.contains('.'));
            [
                domain.map(|(_, domain)| format!("{node}.{domain}")),
                Some(node.to_owned()),
                ring.map(str::to_owned),
            ]
        }
    };
    let port = known.port;
    names.into_iter().flatten().filter_map(move |name| Some(Address { port, ..name.parse().ok()? }))
}

/// The time that the slowest of `clusters` needs. Tickets that are lost together wait for each other, so all get the same.
pub fn stop_time<'c>(clusters: impl IntoIterator<Item = &'c Cluster>) -> StopTime {
    let of_one = |Cluster { description, .. }: &Cluster| {
        let (mut seconds, mut cause) = match &description.slowest_stop {
            Some((seconds, id)) => (*seconds, format!("{id} may take {seconds} s to stop")),
            None => (DEFAULT_TIMEOUT_S, format!("a stop may take {DEFAULT_TIMEOUT_S} s")),
        };
        if let Some((start, id)) = &description.slow_start {
            (seconds, cause) =
                (seconds + start, format!("{cause}, after waiting {start} s for a start of {id}"));
        }
        (seconds, cause)
    };
    let (seconds, cause) = clusters.into_iter().map(of_one).max().unwrap_or_default();
    StopTime {
        time: Period::from_secs(seconds),
        without_reset: Period::from_secs(seconds + TRANSITION_S),
        cause,
    }
}

/// Whether DRBD replicates the data of `ticket` between these `clusters`, which are two.
pub fn has_drbd<'c>(clusters: impl IntoIterator<Item = &'c Cluster>, ticket: &TicketName) -> bool {
    Vec::from_iter(clusters.into_iter().map(|it| it.description.with_drbd.contains(ticket.as_str())))
        == [true; 2]
}

/// Gives the Pacemaker resources among `gates` the timers that `clusters` need, unless `timing` has others.
pub fn fit<'g>(
    gates: impl Iterator<Item = (&'g TicketName, &'g mut Workload)>,
    timing: &mut TimingArgs,
    clusters: &[Cluster],
) {
    for (ticket, workload) in gates.filter(|(_, it)| it.cluster_resource().is_some()) {
        workload.options.has_drbd = has_drbd(clusters, ticket);
        workload.options.stop_time = Some(stop_time(clusters));
        if workload.options.with.is_none() && timing.failover_within.is_none() {
            timing.expire = timing.expire.or(Some(EXPIRE));
        }
    }
}

/// Finds the clusters of all sites of `formation`.
///
/// # Errors
/// As [`Cluster::find`].
pub fn of_sites(
    ssh: &mut SshArgs,
    formation: &Formation,
    kind: Given,
    subjects: &[Subject],
) -> Result<Vec<Cluster>, Failure> {
    formation.sites().map(|site| Cluster::find(ssh, &site.name, &site.addresses, kind, subjects)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_addressed_like_its_peer() {
        let first = |known: &str| {
            candidates(&known.parse().unwrap(), "b", [Some("10.0.0.2"), Some("192.168.0.2")])
                .next()
                .unwrap()
                .to_string()
        };
        assert_eq!(
            ["a.example.net:1", "a:2", "10.0.0.1:3"].map(first),
            ["b.example.net:1", "b:2", "10.0.0.2:3"]
        );
    }

    #[test]
    fn the_slowest_cluster_decides_and_a_slow_start_delays_its_stop() {
        let cluster = |stop, start: Option<u64>| Cluster {
            description: Description {
                slowest_stop: Some((stop, "db".to_owned())),
                slow_start: start.map(|it| (it, "report".to_owned())),
                ..Description::default()
            },
            hosts: [].into(),
            addresses: Vec::new(),
        };
        let slow = stop_time(&[cluster(60, None), cluster(20, Some(90))]);
        assert_eq!([slow.without_reset, slow.within()], [115, 60].map(Period::from_secs));
        assert_eq!(
            slow.described(slow.within(), "--fence-within", Some(91_200)),
            "db may take 20 s to stop, after waiting 90 s for a start of report. A planned stop gets all of that time, and a lost \
             ticket 60 s. `--fence-within 115s` avoids any reset, but a failover then takes about 147 s"
        );
        let quick = stop_time(&[cluster(20, None)]);
        assert_eq!(quick.described(quick.within(), "", None), "db may take 20 s to stop");
        assert_eq!(quick.within(), Period::from_secs(25));
    }

    #[test]
    fn only_hosts_with_other_names_are_listed_and_twins_are_refused() {
        let seen = |hosts: [&str; 2]| {
            let nodes = BTreeMap::from(["a", "b"].map(|it| (it.to_owned(), None)));
            let of = |(here, host): (&String, &str)| Description {
                here: here.clone(),
                host: host.to_owned(),
                nodes: nodes.clone(),
                ..Description::default()
            };
            renamed(&Vec::from_iter(nodes.keys().zip(hosts).map(of)))
        };
        assert_eq!(seen(["a.example.net", "vm7"]), Ok([("vm7".to_owned(), "b".to_owned())].into()));
        assert_eq!(seen(["b", "a"]).unwrap().len(), 2);
        assert!(seen(["localhost"; 2]).unwrap_err().contains("same host name"));
    }
}

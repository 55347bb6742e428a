//! `sitegate create`: the configuration, the CA and the bundles of a new formation.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;

use serde_json::json;
use sitegate_backend::config::load;
use sitegate_backend::drivers::registry;
use sitegate_check::Checked;
use sitegate_config::{FENCED_FILE, parse_ticket};
use sitegate_host::errln;
use sitegate_host::text::one_line;

use crate::cluster::{self, Cluster, Given, Subject};
use crate::fence_needs::{self, FenceNeeds};
use crate::gate::tables::{MEMBERS_FOR_FAILOVER, check_label, described};
use crate::gate::{HEARTBEAT_QUICK, fitted};
use crate::pki::SetupDirectory;
use crate::repack::{bundles_json, bundles_text};
use crate::ssh::Reached;
use crate::workload::Workload;
use sitegate_terminal::ask::is_interactive;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json};

mod args;
pub(crate) mod deploy;
mod draft;
mod interview;
mod node_tickets;
mod patroni;

pub use args::CreateArgs;
use deploy::{Deployed, Deployment};
use draft::Draft;
use interview::{Interview, missing};

/// How many tickets the summary describes.
const TICKETS_SHOWN_MAX: usize = 10;
/// The default port with `--observe`, since booth uses sitegate's usual one.
const PORT_BESIDE_BOOTH: u16 = 9930;

/// The work that continues after `--adopt`, for the caller to watch.
#[derive(Debug)]
pub struct Adopted {
    /// The formation's directory.
    pub directory: PathBuf,
    /// The tickets whose data is being copied.
    pub replicas: Vec<String>,
    /// Whether standard output is for JSON.
    pub json: bool,
}

/// Writes the missing files of the formation that `args` describe.
///
/// # Errors
/// The arguments are incomplete or contradict each other, the directory holds other files, or it cannot be
/// written.
pub fn run(args: &CreateArgs) -> Result<Option<Adopted>, Failure> {
    let args = &with_needs(with_clusters(completed(args.clone())?)?)?;
    let new = args.tickets.iter().zip(&args.workloads.0).collect();
    let ((draft, formation), checked) = fitted(&args.timing, &new, HEARTBEAT_QUICK, |timers| {
        let draft = Draft::new(args, timers);
        draft.formation().map(|(text, checked)| ((draft, text), checked))
    })?;
    if let Some(problem) = checked.problems.first() {
        return Err(Failure::new(Exit::Usage, problem));
    }
    let directory = SetupDirectory::new(&args.dir);
    if args.preparation.adopt && (!draft.gates_own_hosts() || draft.has_node_tickets()) {
        return Err(Failure::new(
            Exit::Usage,
            "--adopt does not apply to --kubernetes, --patroni, --node-tickets or --observe",
        ));
    }
    let deployed = Deployment {
        formation: &formation,
        files: &|directory| draft.files(directory),
        directory: &directory,
        ssh: &args.ssh,
        preparation: Some(&args.preparation).filter(|it| it.prepares() && draft.gates_own_hosts()),
        live: live(args),
        predecessor: None,
        reset: args.reset,
        dry_run: args.dry_run,
        // A script that asks for JSON selects its own member.
        is_remembered: !args.json,
    }
    .run()?;
    let changed = deployed.is_changed;
    let name = draft.name;

    let mut warnings = checked.warnings.clone();
    if draft.is_manual() {
        warnings = checked.clone().without(sitegate_check::Topic::TwoMembers).warnings;
        warnings.push(
            "two members cannot fail over automatically, so the tickets are manual; add --arbitrator"
                .to_owned(),
        );
    }
    if args.patroni.is_some() {
        warnings.push("replication between the clusters is asynchronous, so a failover loses the commits that the standby lacks".to_owned());
    }
    if args.json {
        let tickets = checked.tickets.iter().map(|ticket| {
            json!({
                "name": ticket.name, "expire_ms": ticket.expire_ms, "acquire_after_ms": ticket.acquire_after_ms,
                "failover_ms": ticket.failover_last_ms, "site": deployed.sources.get(&ticket.name),
            })
        });
        print_json(&json!({
            "formation": name.as_str(), "changed": changed, "bundles": bundles_json(&deployed.bundles),
            "tickets": tickets.collect::<Vec<_>>(), "warnings": warnings,
        }))?;
    } else {
        let result = match (changed, args.dry_run) {
            (true, true) => "Dry run: would create",
            (true, false) => "Created",
            (false, _) => "Nothing was changed: this directory already holds",
        };
        let next = if args.dry_run { String::new() } else { next_steps(args, &draft, &directory, &deployed) };
        let summary = summary(&draft, &checked) + &args.balancer.described();
        print(&format!("{result} formation {name}.\n\n{summary}{next}"))?;
    }
    warnings.iter().for_each(|warning| errln!("warning: {}", one_line(warning)));
    let replicas = draft
        .gates
        .iter()
        .filter(|(kind, _)| kind.replicates)
        .map(|(_, gate)| gate.ticket.to_owned())
        .collect();
    Ok((args.preparation.adopt && !args.dry_run).then(|| Adopted {
        directory: args.dir.clone(),
        replicas,
        json: args.json,
    }))
}

/// The tickets that `--adopt` takes over in a Pacemaker cluster.
fn live(args: &CreateArgs) -> Vec<Subject> {
    let gates =
        args.tickets.iter().zip(&args.workloads.0).filter(|_| args.preparation.adopt && !args.observe);
    let subject = |(ticket, workload): (_, &Workload)| {
        Some(Subject {
            ticket: ToString::to_string(ticket),
            resource: Some(workload.cluster_resource()?.to_owned()),
        })
    };
    gates.filter_map(subject).collect()
}

/// `args`, with the nodes and the timers of the clusters that `--adopt` takes over.
fn with_clusters(mut args: CreateArgs) -> Result<CreateArgs, Failure> {
    let (subjects, mut clusters) = (live(&args), Vec::new());
    for site in args.sites.iter_mut().filter(|_| !subjects.is_empty()) {
        let known = SetupDirectory::new(&args.dir)
            .addresses_of(&site.name)
            .filter(|it| it.starts_with(&site.addresses));
        let (given, kind) =
            known.map_or_else(|| (site.addresses.clone(), Given::Nodes), |it| (it, Given::Known));
        let cluster = Cluster::find(&mut args.ssh, &site.name, &given, kind, &subjects)?;
        (site.addresses, site.roster) = (cluster.addresses.clone(), cluster.roster().table());
        clusters.push(cluster);
    }
    if !clusters.is_empty() {
        cluster::fit(args.tickets.iter().zip(&mut args.workloads.0), &mut args.timing, &clusters);
    }
    Ok(args)
}

/// `args`, with what fencing needs at the sites. That matters only for timers without time to spare.
fn with_needs(mut args: CreateArgs) -> Result<CreateArgs, Failure> {
    let directory = SetupDirectory::new(&args.dir);
    let written = args.sites.first().and_then(|site| directory.host(&site.name).ok());
    let written = written.and_then(|host| load(&host.join(FENCED_FILE), &registry()).ok());
    let has_hosts =
        args.ssh.is_on() && !args.observe && args.workloads.0.iter().all(|it| !it.kind.spans_nodes);
    let needs = match written.filter(|_| !args.observe) {
        Some(fenced) => FenceNeeds::behind(&fenced),
        None if has_hosts && args.timing.expire.is_none() => {
            let mut reached = Reached::default();
            reached.is_quiet = true;
            args.sites.iter().try_for_each(|site| reached.reach(&args.ssh, &site.name, &site.addresses))?;
            FenceNeeds::of(&reached.hosts, &fence_needs::units(args.tickets.iter().zip(&args.workloads.0)))
        }
        None => FenceNeeds::default(),
    };
    args.tickets.iter().zip(&mut args.workloads.0).for_each(|(ticket, workload)| needs.fit(ticket, workload));
    Ok(args)
}

/// `args`, completed by asking the user.
fn completed(mut args: CreateArgs) -> Result<CreateArgs, Failure> {
    args.ssh.imply(args.preparation.adopt);
    if !args.options.is_empty() && (args.observe || args.node_tickets.is_some()) {
        return Err(Failure::new(
            Exit::Usage,
            "the options of a ticket, such as --with, do not apply to --observe or --node-tickets",
        ));
    }
    if let Some(unit) = args.node_tickets.clone() {
        return node_tickets::completed(args, &unit);
    }
    if let Some(file) = args.patroni.clone() {
        patroni::complete(&mut args, file)?;
    }
    if is_interactive() {
        Interview { from: io::stdin().lock(), to: io::stderr() }.complete(&mut args)?;
    }
    let missing = missing(&args);
    if !missing.is_empty() {
        return Err(Failure::new(Exit::Usage, format!("missing: {}", missing.join(", "))).hint(
            "`sitegate create --help` has examples; on a terminal, the command asks for what is missing",
        ));
    }
    if args.observe {
        if args.sites.len() + args.arbitrators.len() < MEMBERS_FOR_FAILOVER {
            return Err(Failure::new(
                Exit::Usage,
                "two members never fail over, so there is nothing to observe",
            )
            .hint("add --arbitrator"));
        }
        args.sites
            .iter_mut()
            .chain(&mut args.arbitrators)
            .for_each(|member| member.default_to(PORT_BESIDE_BOOTH));
        args.tickets = args
            .tickets
            .iter()
            .map(|ticket| parse_ticket(&format!("{ticket}.shadow")))
            .collect::<Result<_, _>>()?;
    }
    if args.workloads.0.len() > args.tickets.len() {
        return Err(Failure::new(Exit::Usage, "each ticket gates one unit, resource or command")
            .hint("repeat --ticket, or gate a systemd target or a Pacemaker group"));
    }
    args.options.assign(&mut args.workloads.0)?;
    args.balancer.assign_stop_delays(&args.tickets, &mut args.workloads.0);
    let tickets = args.tickets.iter().map(|ticket| format!("ticket {ticket}"));
    check_kubernetes(&args)?;
    let exclusive = args.workloads.0.iter().filter(|workload| workload.kind.usual_subject.is_none());
    let gated = exclusive.map(|workload| format!("--{} {}", workload.kind.flag, workload.subject));
    let mut seen = BTreeSet::new();
    match tickets.chain(gated).find(|given| !seen.insert(given.clone())) {
        Some(twice) => Err(Failure::new(Exit::Usage, format!("{twice} is given twice"))),
        None => Ok(args),
    }
}

fn check_kubernetes(args: &CreateArgs) -> Result<(), Failure> {
    let in_pods = args.workloads.0.iter().filter(|workload| workload.kind.is_in_pods()).count();
    if in_pods == 0 {
        return Ok(());
    }
    if in_pods < args.workloads.0.len() {
        return Err(Failure::new(
            Exit::Usage,
            "a site that is a Kubernetes cluster can gate nothing but pods",
        )
        .hint("give every ticket --kubernetes; for sites of different kinds, see docs/kubernetes.md"));
    }
    args.tickets.iter().try_for_each(|ticket| check_label(ticket.as_str()))
}

fn summary(draft: &Draft<'_>, checked: &Checked) -> String {
    if draft.has_node_tickets() {
        return node_tickets::summary(&draft.gates[0].1, checked);
    }
    let mut text = String::new();
    for (kind, gate) in draft.gates.iter().take(TICKETS_SHOWN_MAX) {
        let ticket = checked.tickets.iter().find(|ticket| ticket.name == gate.ticket);
        text += &match ticket.and_then(|ticket| ticket.failover_last_ms).filter(|_| draft.observes()) {
            Some(ms) => format!(
                "Ticket {} gates nothing, and has the timers for {}.\n  \
                 Failover  would be within {} s of losing a site; see `sitegate history` and `sitegate tune`\n",
                gate.ticket,
                gate.subject,
                ms.div_ceil(1000)
            ),
            None => described(kind, gate, ticket, checked.heartbeat_ms, draft.runs_alone()),
        };
    }
    if let Some(more) = draft.gates.len().checked_sub(TICKETS_SHOWN_MAX).filter(|more| *more > 0) {
        text += &format!("`sitegate check` shows the other {more} tickets.\n");
    }
    text
}

fn next_steps(
    args: &CreateArgs,
    draft: &Draft<'_>,
    directory: &SetupDirectory,
    Deployed { bundles, sources, .. }: &Deployed,
) -> String {
    let is_done = args.ssh.is_on() && !draft.is_in_pods() && args.patroni.is_none();
    let mut text = format!(
        "\n{}{} holds the CA's key. No member needs it: keep it off them, and back it up.\n\n",
        if is_done { String::new() } else { bundles_text(bundles) },
        one_line(&directory.pki().join("ca").to_string_lossy())
    );
    if args.preparation.adopt {
        return text;
    }
    text += "Next:\n";
    let shown = if draft.has_node_tickets() { 1 } else { TICKETS_SHOWN_MAX };
    for (kind, gate) in draft.gates.iter().take(shown).filter(|_| !draft.observes() && !is_done) {
        text += &format!("  at each site   {}\n", (kind.preparation)(gate));
    }
    if draft.is_in_pods() {
        text += "  at each site   helm install sitegate ./charts/sitegate -f NAME.values.yaml\n";
    }
    if !args.ssh.is_on() {
        let hosts = if draft.is_in_pods() { "arbitrators " } else { "on each host" };
        text += &format!("  {hosts}   sitegate join NAME.bundle\n");
    }
    let has_replica = draft.gates.iter().any(|(kind, _)| kind.replicates) && draft.gates_own_hosts();
    let mut grants: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (index, (_, gate)) in draft.gates.iter().enumerate() {
        // Each node has its own ticket. Other tickets start together at the preferred site, unless the data decides.
        let usual = if draft.has_node_tickets() { Some(index) } else { (!has_replica).then_some(0) };
        let source = sources
            .get(gate.ticket)
            .and_then(|name| args.sites.iter().position(|site| site.name.as_str() == name));
        grants.entry(source.or(usual)).or_default().push(gate.ticket);
    }
    for (site, tickets) in &grants {
        let named = if tickets.len() > TICKETS_SHOWN_MAX && grants.len() == 1 {
            "'*'".to_owned()
        } else {
            tickets.join(" ")
        };
        let site =
            site.map_or("SITE   # the site that has the data", |index| args.sites[index].name.as_str());
        text += &format!("  on any host    sitegate grant {named} --site {site}\n");
    }
    text
}

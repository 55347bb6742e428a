//! The configuration files of a new formation, and the timers that follow from its fence plans.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use sitegate_check::{Checked, check_sources};
use sitegate_config::{
    Address, DEPUTY_FILE, FENCED_FILE, FORMATION_FILE, FormationName, MEMBER_FILE, PORT_DEFAULT, Role,
    node_ticket,
};
use sitegate_host::diagnostic::{ConfigError, Period, Source};
use sitegate_terminal::failure::Failure;

use super::args::{CreateArgs, NewMember};
use crate::gate::tables::{self, MEMBERS_FOR_FAILOVER, RUN_IF_ALONE};
use crate::gate::{ACQUIRE_AFTER_MAX, Timers, kill_within};
use crate::pki::{NODES_DIRECTORY, PATRONI_DIRECTORY, SetupDirectory, member_toml};
use crate::workload::{Gate, Kind, Pace, kubernetes, node, patroni, quoted};

/// A formation that is not written yet.
pub(super) struct Draft<'a> {
    pub(super) name: &'a FormationName,
    args: &'a CreateArgs,
    pub(super) timers: Timers,
    pub(super) gates: Vec<(&'static Kind, Gate<'a>)>,
}

impl<'a> Draft<'a> {
    /// A draft for `args`, which must be complete.
    pub(super) fn new(args: &'a CreateArgs, timers: Timers) -> Self {
        let name = args.name.as_ref().expect("the arguments are complete");
        let is_manual = args.sites.len() + args.arbitrators.len() < MEMBERS_FOR_FAILOVER;
        let pairs = args.tickets.iter().zip(&args.workloads.0);
        let gates = pairs.map(|(ticket, workload)| {
            (workload.kind, workload.gate(ticket.as_str(), args.timing.fence_within, timers.pace, is_manual))
        });
        Self { name, args, timers, gates: gates.collect() }
    }

    /// The members, in the order of their IDs.
    pub(super) fn members(&self) -> impl Iterator<Item = (&'a NewMember, Role)> {
        let sites = self.args.sites.iter().map(|site| (site, Role::Site));
        sites.chain(self.args.arbitrators.iter().map(|arbitrator| (arbitrator, Role::Arbitrator)))
    }

    /// Whether the tickets are manual. With two members they are, since a lease would end whenever either
    /// fails.
    pub(super) fn is_manual(&self) -> bool {
        self.gates.iter().any(|(_, gate)| gate.is_manual)
    }

    /// The text of formation.toml, and the result of checking its timers.
    pub(super) fn formation(&self) -> Result<(String, Checked), ConfigError> {
        let check = |text: &str, fenced: String| {
            check_sources(&Source::new(FORMATION_FILE, text), None, Some(&Source::new(FENCED_FILE, fenced)))
        };
        let measured = check(&self.formation_toml(&BTreeMap::new()), self.plans(None))?;
        let leaders: BTreeMap<&str, &str> = self
            .gates
            .iter()
            .filter_map(|(_, gate)| Some((gate.ticket, gate.options.with.as_ref()?.as_str())))
            .collect();
        // A follower has the `acquire-after` of its first leader, which must cover both plans. The check has
        // ruled out cycles.
        let mut acquire_after = BTreeMap::new();
        for ticket in &measured.tickets {
            let Some(fencing) = &ticket.fencing else { continue };
            let chain = std::iter::successors(Some(&*ticket.name), |name| leaders.get(name).copied());
            let needed = self.timers.acquire_after(fencing.acquire_after_min_ms);
            let shared = acquire_after.entry(chain.last().unwrap_or(&ticket.name)).or_insert(needed);
            *shared = needed.max(*shared);
        }
        let text = self.formation_toml(&acquire_after);
        check(&text, self.fenced_toml(None)).map(|checked| (text, checked))
    }

    fn formation_toml(&self, acquire_after: &BTreeMap<&str, Period>) -> String {
        let heartbeat = self.timers.heartbeat().map_or_default(|it| {
            format!(
                "# A network outage may last for the lease, less three heartbeats.\nheartbeat = \"{}ms\"\n",
                it.as_millis()
            )
        });
        let mut text = format!(
            r#"# /etc/sitegate/formation.toml: settings shared by all members. Once the formation runs, change them with
# `sitegate config apply`. `sitegate check` shows the resulting failover times, and docs/configuration.md lists every key.

# Certificates carry this name.
formation = "{}"
{heartbeat}
# Each member has one vote. A site may hold tickets, and an arbitrator only votes. Never change or reuse an id.
# Addresses are tried in order, and the default port is {PORT_DEFAULT}.
"#,
            self.name
        );
        for (id, (NewMember { name, addresses, .. }, role)) in (1..).zip(self.members()) {
            let addresses = listed(addresses);
            text += &format!(
                "[[member]]\nid = {id}\nname = \"{name}\"\nrole = \"{role}\"\naddress = [{addresses}]\n\n"
            );
        }
        text += "[ticket-defaults]\n";
        if self.is_manual() {
            text += "# Two members cannot tell a dead peer from a broken link, so only operators move tickets\n\
                     # (docs/operations.md, \"Run without an arbitrator\").\nmanual = true\n";
            return text + &self.tables("ticket", |_, gate| tables::dependencies(gate.options));
        }
        let order =
            self.args.sites.iter().map(|site| quoted(site.name.as_str())).collect::<Vec<_>>().join(", ");
        text += &format!(
            "# The lease: a site that has no quorum for this long loses its tickets and fences their resources.\n\
             expire = \"{}\"\n",
            self.timers.expire
        );
        text += &if self.has_node_tickets() {
            node::TERMS.to_owned()
        } else {
            format!("# The takeover order, preferred site first.\norder = [{order}]\n")
        };
        if self.runs_alone() {
            text += RUN_IF_ALONE;
        }
        text + &self.tables("ticket", |kind, gate| {
            let own = acquire_after.get(gate.ticket).copied().unwrap_or(ACQUIRE_AFTER_MAX);
            (if gate.options.with.is_none() { tables::acquire_after(own) } else { String::new() })
                + &tables::dependencies(gate.options)
                + &tables::max_lag(kind, gate)
                + &tables::objectives(gate)
                + &if self.observes() {
                    "# Back to the preferred site, so that each of its outages counts.\nfailback = true\n"
                        .to_owned()
                } else if let Some(site) = self.only_site(gate) {
                    format!("only = \"{}\"\n", site.name)
                } else {
                    (kind.terms)()
                }
        })
    }

    /// Whether a holder needs no quorum while no other site could take over.
    pub(super) fn runs_alone(&self) -> bool {
        !self.is_manual() && self.gates.iter().any(|(kind, _)| !kind.spans_nodes)
    }

    pub(super) fn has_node_tickets(&self) -> bool {
        self.args.node_tickets.is_some()
    }

    /// The node that a node ticket is for.
    fn only_site(&self, gate: &Gate<'_>) -> Option<&NewMember> {
        let mut nodes = self.args.sites.iter().filter(|_| self.has_node_tickets());
        nodes.find(|site| node_ticket(site.name.as_str()) == gate.ticket)
    }

    /// Whether the sites are Kubernetes clusters.
    pub(super) fn is_in_pods(&self) -> bool {
        self.gates.iter().any(|(kind, _)| kind.is_in_pods())
    }

    /// Whether the members' own hosts run the services, so that there is something to prepare.
    pub(super) fn gates_own_hosts(&self) -> bool {
        !self.is_in_pods() && self.args.patroni.is_none() && !self.observes()
    }

    /// The files of a site's nodes, if it has any, by their paths in the site's directory.
    fn node_files(&self, site: &NewMember) -> Vec<(PathBuf, String)> {
        let resources =
            self.tables("resource", |kind, gate| kind.on_nodes.map(|keys| keys(gate)).unwrap_or_default());
        let name = &site.name;
        let seat = listed(&site.addresses);
        let (directory, fenced, deputy) = if self.is_in_pods() {
            (NODES_DIRECTORY, kubernetes::nodes_fenced_toml(&resources), kubernetes::deputy_toml(name, &seat))
        } else if self.args.patroni.is_some() {
            (PATRONI_DIRECTORY, patroni::nodes_fenced_toml(&resources), patroni::deputy_toml(name, &seat))
        } else {
            return Vec::new();
        };
        [(FENCED_FILE, fenced), (DEPUTY_FILE, deputy)]
            .map(|(file, text)| (Path::new(directory).join(file), text))
            .into()
    }

    /// The name and the text of the settings of `sitegate-patroni`.
    pub(super) fn patroni_conf(&self) -> Option<(&'static str, String)> {
        let members = self
            .members()
            .map(|(member, role)| (&member.name, member.addresses[0].to_string(), role == Role::Site));
        self.args
            .patroni
            .as_ref()
            .map(|_| (patroni::SETTINGS_FILE, patroni::settings(&self.gates[0].1, members)))
    }

    /// Whether the tickets only observe, and gate nothing.
    pub(super) fn observes(&self) -> bool {
        self.args.observe
    }

    /// The files for `directory`, apart from formation.toml.
    pub(super) fn files(&self, directory: &SetupDirectory) -> Result<Vec<(PathBuf, String)>, Failure> {
        let mut files = Vec::new();
        for (member, role) in self.members() {
            let host = directory.host(&member.name)?;
            files.push((host.join(MEMBER_FILE), self.member_toml(member, role)));
            files.extend(
                (role == Role::Site).then(|| (host.join(FENCED_FILE), self.fenced_toml(Some(member)))),
            );
            let on_nodes = self.node_files(member).into_iter().filter(|_| role == Role::Site);
            files.extend(on_nodes.map(|(name, text)| (host.join(name), text)));
        }
        // The user completes this file, so it may differ.
        let settings =
            self.patroni_conf().map(|(name, text)| (directory.formation_file().with_file_name(name), text));
        files.extend(settings.filter(|(path, _)| !path.exists()));
        Ok(files)
    }

    /// The fenced.toml of `site`, or one with the plans of all sites.
    pub(super) fn fenced_toml(&self, site: Option<&NewMember>) -> String {
        if !self.observes() {
            return self.plans(site) + site.map_or("", |it| &it.roster);
        }
        // A `status` hook would find the service that another arbiter runs, and fence it.
        let head = "# /etc/sitegate/fenced.toml: these tickets only observe, so nothing is started, checked or fenced.\n";
        head.to_owned() + &self.tables("resource", |_, _| "fence = []\nunfenced = true\n".to_owned())
    }

    /// The fenced.toml that gates the workloads.
    fn plans(&self, site: Option<&NewMember>) -> String {
        let head = "# /etc/sitegate/fenced.toml: how this site starts, monitors, stops and fences each ticket's resources\n\
                    # (docs/fencing.md). After a change, run `sitegate check` and `sitegate reload`.\n";
        let kill = kill_within(self.gates.len()).filter(|_| self.timers.pace == Pace::Quick);
        let kill = kill.map_or_default(|it| format!("kill-within = \"{it}\"\n"));
        let containment = if self.is_in_pods() { "containment = \"tree\"\n" } else { "" };
        let watchdog = if self.has_node_tickets() { node::WATCHDOG } else { "" };
        let is_here = |gate: &Gate<'_>| {
            self.only_site(gate).zip(site).is_none_or(|(only, site)| only.name == site.name)
        };
        format!(
            "{head}{containment}{kill}{watchdog}{}",
            self.tables_of(is_here, "resource", tables::resource)
        )
    }

    fn member_toml(&self, member: &NewMember, role: Role) -> String {
        let has_checks = role == Role::Site
            && !self.observes()
            && self.gates.iter().any(|(kind, gate)| !tables::checks(kind, gate).is_empty());
        let checks = has_checks.then(|| self.tables("ticket", tables::checks));
        let address = self.args.balancer.health_listen.filter(|_| role == Role::Site);
        let listen =
            address.map(|address| format!("\n{}health-listen = \"{address}\"\n", tables::HEALTH_LISTEN));
        member_toml(&member.name, &listen.unwrap_or_default()) + &checks.unwrap_or_default()
    }

    /// A table `[parent.TICKET]` for each ticket. Only the first of each kind keeps its comments.
    fn tables(&self, parent: &str, keys: impl Fn(&Kind, &Gate<'_>) -> String) -> String {
        self.tables_of(|_| true, parent, keys)
    }

    fn tables_of(
        &self,
        is_meant: impl Fn(&Gate<'_>) -> bool,
        parent: &str,
        keys: impl Fn(&Kind, &Gate<'_>) -> String,
    ) -> String {
        let mut text = String::new();
        let mut commented = BTreeSet::new();
        for (kind, gate) in self.gates.iter().filter(|(_, gate)| is_meant(gate)) {
            text += &tables::header(parent, gate.ticket);
            let is_first = commented.insert(kind.flag);
            text.extend(
                keys(kind, gate)
                    .split_inclusive('\n')
                    .filter(|line| is_first || !line.trim_start().starts_with('#')),
            );
        }
        text
    }
}

/// The items of a TOML list, without the default port.
fn listed(addresses: &[Address]) -> String {
    let items = addresses.iter().map(|address| quoted(&crate::drafts::without_default_port(address)));
    items.collect::<Vec<_>>().join(", ")
}

//! `sitegate import booth --adopt`: replaces a running booth (docs/from-booth.md).
//!
//! Booth's grants stay in the CIB when its daemons stop. So booth is stopped first, and the adoption then finds each
//! ticket where it was.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;

use sitegate_booth::{Additions, Choices, Conf, Imported, import, import_with};
use sitegate_config::{
    Address, FENCED_FILE, FORMATION_FILE, Formation, MAX_LAG_DEFAULT, MEMBER_FILE, MemberName, Role,
};
use sitegate_host::diagnostic::{ConfigError, Period, Source};
use sitegate_protocol::TicketName;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

use crate::adopt::AdoptArgs;
use crate::cluster::nodes::with_addresses;
use crate::cluster::{Cluster, Given, Subject, has_drbd, stop_time};
use crate::create::deploy::{Deployment, Predecessor};
use crate::gate::tables;
use crate::pki::SetupDirectory;
use crate::risk::RiskArgs;
use crate::ssh::Host;
use crate::ssh::args::SshArgs;
use crate::workload::{Pace, Workload, pacemaker};

pub mod on_host;

use on_host::{Action, Found, Order};

/// Converts booth.conf, with the plans that `create` writes. Without a site's entry in `clusters`, it is not known which
/// tickets gate nothing there.
///
/// # Errors
/// The settings that sitegate cannot reproduce.
pub fn convert(
    source: &Source,
    conf: &Conf,
    choices: &Choices,
    clusters: &BTreeMap<MemberName, Cluster>,
) -> Result<Imported, ConfigError> {
    let plan = |site: &MemberName, ticket: &TicketName, is_manual| {
        let mut workload = Workload::new(&pacemaker::KIND, String::new());
        workload.options.stop_time = (!clusters.is_empty()).then(|| stop_time(clusters.values()));
        workload.options.may_be_empty = clusters.get(site).is_none_or(|it| !it.gates(ticket.as_str()));
        tables::resource(
            workload.kind,
            &workload.gate(ticket.as_str(), Some(choices.stop_within), Pace::Relaxed, is_manual),
        )
    };
    import_with(source, conf, choices, &Additions { plan: &plan, replaces_addresses: !clusters.is_empty() })
}

/// One run of the command.
#[derive(Debug)]
pub struct Migration<'a> {
    /// booth.conf.
    pub source: &'a Source,
    /// Its contents.
    pub conf: &'a Conf,
    /// The members' names.
    pub choices: Choices,
    /// The limit of the first fence level, if it is not to follow from the clusters' timeouts.
    pub stop_within: Option<Period>,
    /// The directory for the formation's files.
    pub directory: &'a Path,
    /// The login at the hosts.
    pub ssh: SshArgs,
    /// Whether to change nothing.
    pub dry_run: bool,
}

impl Migration<'_> {
    /// Returns the result, for people. `show` gets the conversion before anything changes.
    ///
    /// # Errors
    /// A host is not ready, or a step fails. The error says who has the tickets then.
    pub fn run(mut self, show: impl FnOnce(&Imported)) -> Result<String, Failure> {
        let live = Vec::from_iter(
            self.conf.tickets.iter().map(|it| Subject { ticket: it.name.to_string(), resource: None }),
        );
        let members = import(self.source, self.conf, &self.choices)?.members;
        let (directory, mut clusters) = (SetupDirectory::new(self.directory), BTreeMap::new());
        for (peer, member) in self.conf.peers.iter().zip(members).filter(|(peer, _)| peer.is_site) {
            let floating = Address { host: peer.host.clone(), port: self.conf.port, is_absolute: false };
            let known = directory.addresses_of(&member.name);
            let (given, kind) =
                known.map_or_else(|| (vec![floating], Given::Floating), |it| (it, Given::Known));
            clusters.insert(
                member.name.clone(),
                Cluster::find(&mut self.ssh, &member.name, &given, kind, &live)?,
            );
        }
        let needed = stop_time(clusters.values());
        self.choices.stop_within = self.stop_within.unwrap_or(needed.within());
        let imported = convert(self.source, self.conf, &self.choices, &clusters)?;
        show(&imported);
        let mut file = Source::new(FORMATION_FILE, &*imported.formation);
        for (site, cluster) in &clusters {
            file = Source::new(FORMATION_FILE, with_addresses(&file, site, &cluster.addresses)?);
        }
        let mut watched = String::new();
        for ticket in
            self.conf.tickets.iter().filter(|it| !it.manual && has_drbd(clusters.values(), &it.name))
        {
            file = Source::new(
                FORMATION_FILE,
                tables::with_max_lag(&file, ticket.name.as_str(), MAX_LAG_DEFAULT)?,
            );
            watched +=
                &format!("  {} is on DRBD: {}\n", ticket.name, tables::watched_within(MAX_LAG_DEFAULT));
        }
        let formation = Formation::parse(&file)?;
        let files = |directory: &SetupDirectory| {
            let mut files = Vec::new();
            for member in &imported.members {
                let (host, roster) =
                    (directory.host(&member.name)?, clusters.get(&member.name).map(|it| it.roster().table()));
                files.push((host.join(MEMBER_FILE), member.member.clone()));
                files.extend(
                    member
                        .fenced
                        .clone()
                        .zip(roster)
                        .map(|(plans, roster)| (host.join(FENCED_FILE), plans + &roster)),
                );
            }
            Ok(files)
        };
        let instance = self.source.file().file_stem().unwrap_or_default().to_string_lossy().into_owned();
        let booth =
            Booth { formation: &formation, instance, port: self.conf.port, found: RefCell::default() };
        let deployed = Deployment {
            formation: file.text(),
            files: &files,
            directory: &directory,
            ssh: &self.ssh,
            preparation: Some(&AdoptArgs::adopting()),
            live,
            predecessor: Some(&booth),
            reset: RiskArgs::default(),
            dry_run: self.dry_run,
            is_remembered: true,
        }
        .run()?;
        let head = match (deployed.is_changed, self.dry_run) {
            (false, _) => "Nothing was changed: sitegate has replaced booth already.",
            (true, true) => "Dry run: sitegate would replace booth.",
            (true, false) => "Sitegate has replaced booth.",
        };
        let checked = sitegate_check::check_sources(&file, None, None)?;
        let tickets = checked.tickets.iter().map(|it| {
            let holder =
                deployed.sources.get(&it.name).map_or("revoked".to_owned(), |site| format!("at {site}"));
            let failover = it.failover_last_ms.map(|ms| format!("fails over within {} s", ms.div_ceil(1000)));
            format!("  {} is {holder}, and {}\n", it.name, failover.as_deref().unwrap_or("is moved by hand"))
        });
        Ok(format!(
            "{head}\n{}{watched}Fencing has {} s before it RESETS THE HOST; {}.\n\
             Keep TCP port {} open between the own addresses of all nodes and the arbitrator; the floating addresses are not used.\n\
             Scripts that call `booth` or `geostore` now need the package sitegate-booth.\n{} holds the CA's key. No member needs it: keep it off them, and back it up.\n",
            tickets.collect::<String>(),
            self.choices.stop_within.get().as_secs(),
            needed.described(
                self.choices.stop_within,
                "--stop-within",
                checked.tickets.iter().filter_map(|it| it.failover_last_ms).max()
            ),
            self.conf.port,
            self.directory.join("pki/ca").display()
        ))
    }
}

struct Booth<'a> {
    formation: &'a Formation,
    /// The name of booth's configuration.
    instance: String,
    port: u16,
    /// The survey's results for each host.
    found: RefCell<Vec<Found>>,
}

impl Booth<'_> {
    fn is_site(&self, host: &Host) -> bool {
        self.formation.member(host.member()).is_some_and(|it| it.role == Role::Site)
    }

    fn order(&self, host: &Host, action: Action) -> Result<Found, Failure> {
        let order = Order {
            action,
            instance: self.instance.clone(),
            port: self.port,
            tickets: self
                .formation
                .tickets
                .iter()
                .map(|(name, terms)| (name.to_string(), terms.expire))
                .collect(),
            edits_cluster: self.is_site(host) && !host.is_further,
        };
        host.read(&host.run("on-host booth", &serde_json::to_vec(&order).expect("its keys are strings"))?)
    }
}

/// Whether the members that still run after the first holder has stopped are too few to take its tickets.
const fn can_stop(holders: usize, members: usize) -> bool {
    holders.saturating_sub(1) <= members / 2
}

impl Predecessor for Booth<'_> {
    fn survey(&self, hosts: &[Host], dry_run: bool) -> Result<(), Failure> {
        let found =
            hosts.iter().map(|host| self.order(host, Action::Survey)).collect::<Result<Vec<_>, _>>()?;
        if !can_stop(found.iter().filter(|it| it.is_holder).count(), self.formation.members.len()) {
            let text = "so many sites hold tickets that booth could fail over while it is stopped; nothing was changed";
            return Err(Failure::new(Exit::Refused, text).hint("grant the tickets to fewer sites first"));
        }
        for (host, Found { resources, units, constraints, .. }) in hosts.iter().zip(&found) {
            let will = if dry_run { "would" } else { "will" };
            constraints
                .iter()
                .for_each(|id| host.tell(&format!("{will} remove booth from the constraint {id}")));
            for name in resources.iter().chain(units) {
                host.tell(&format!("{will} stop and disable {name}"));
            }
        }
        *self.found.borrow_mut() = found;
        Ok(())
    }

    /// The holders go last, so that an interruption leaves no majority that could take a ticket from them.
    fn stop(&self, hosts: &[Host]) -> Result<(), Failure> {
        let found = self.found.borrow();
        let holds =
            |name: &_| hosts.iter().zip(&*found).any(|(host, it)| host.member() == name && it.is_holder);
        let mut members = Vec::from_iter(self.formation.members.iter().map(|it| &it.name));
        members.sort_by_key(|name| holds(name));
        let ordered = members.into_iter().flat_map(|name| hosts.iter().filter(move |it| it.member() == name));
        ordered.into_iter().try_for_each(|host| self.order(host, Action::Stop).map(drop))
    }

    /// The holders go before the other sites, so that their leases are renewed before anybody could claim them.
    fn restart(&self, hosts: &[Host]) -> Result<(), Failure> {
        hosts.iter().try_for_each(|host| self.order(host, Action::MakeWay).map(drop))?;
        let found = self.found.borrow();
        let mut ordered = Vec::from_iter(hosts.iter().zip(&*found));
        ordered.sort_by_key(|(host, it)| (self.is_site(host), !it.is_holder));
        ordered.into_iter().try_for_each(|(host, it)| {
            // An interrupted run has stopped the arbitrator's unit before this one could see it.
            let earlier = it.units.first().filter(|_| it.active.is_empty() && !self.is_site(host));
            self.order(host, Action::Start { units: it.active.iter().chain(earlier).cloned().collect() })
                .map(drop)
        })?;
        // This waits, and must not hold back a site whose lease is running.
        hosts.iter().try_for_each(|host| self.order(host, Action::RestoreOrders).map(drop))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn booth_is_stopped_only_if_the_other_holders_are_no_majority() {
        assert!(can_stop(0, 3) && can_stop(2, 3) && can_stop(3, 5));
        assert!(!can_stop(3, 3) && !can_stop(4, 5));
    }
}

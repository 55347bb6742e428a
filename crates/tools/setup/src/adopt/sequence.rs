//! The workstation's part: it leads the sites through the stages.

use std::collections::{BTreeMap, BTreeSet};
use std::{fmt, io};

use sitegate_config::{Address, FENCED_FILE, Formation, MemberName};
use sitegate_host::diagnostic;
use sitegate_host::few::few;
use sitegate_host::text::{one_line, printable};

use super::args::AdoptArgs;
use super::choice::{Doubt, Group};
use super::remote::{Call, Remote};
use crate::changes::message::{FirstGrant, Occasion, Product, Reply, Request, Site, Source, Stage, VERSION};
use crate::changes::programs::password;
use crate::fenced_file::with_keys;
use crate::join::{Write, failed};
use crate::pki::SetupDirectory;
use crate::ssh::Host;
use crate::ssh::away::Away;
use sitegate_terminal::ask::{answer, is_interactive};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

mod live;

/// One run of a set-up command.
///
/// After [`plan`](Self::plan), call [`configure`](Self::configure), give the formation the tickets with their plans
/// withheld, and call [`take_over`](Self::take_over). If any of that fails, call [`undo`](Self::undo).
pub struct Preparation<'h, R = Host> {
    hosts: Vec<Planned<'h, R>>,
    request: Request,
    /// The tickets that the run is for, if not all that the hosts are offered.
    scope: Option<BTreeSet<String>>,
    /// Whether plans may be in force at other sites than their source.
    is_shared: bool,
    /// The tickets that may be running under sitegate. No undo starts another copy of them.
    served: BTreeSet<String>,
    /// Whether the user has already agreed to the whole command.
    is_confirmed: bool,
    /// The live tickets that this run has begun to take over, by their source.
    begun: BTreeMap<String, BTreeSet<String>>,
    /// The hosts of live services that are not among `hosts`.
    away: Away,
}

struct Planned<'h, R> {
    host: &'h R,
    fenced: Option<String>,
    plan: Reply,
}

/// How far an undo has got.
pub enum Undone {
    /// Every service is as it was.
    All,
    /// The parts that were not undone.
    Partly(Vec<Left>),
}

/// Something that an undo has left.
pub enum Left {
    /// The changes at a host, whose undo has failed with this error.
    Changes(Failure),
    /// These tickets have served, and stay with sitegate.
    Served(BTreeSet<String>),
    /// The services are as they were, but their ticket could not be removed, for this reason.
    Ticket(Failure),
    /// The services are as they were, but the new formation remains. Without a cause, that is intended.
    Formation(Option<Failure>),
}

impl fmt::Display for Left {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stays = "the services are as they were, but the formation stays";
        match self {
            Self::Changes(failure) => write!(f, "not undone at {}", failure.text()),
            Self::Served(tickets) => {
                write!(f, "sitegate keeps {}, but a failover may not work yet", few(tickets.iter()))
            }
            Self::Ticket(cause) => {
                write!(f, "the service is as it was, but its ticket is not removed: {}", cause.text())
            }
            Self::Formation(None) => f.write_str(stays),
            Self::Formation(Some(cause)) => {
                write!(f, "{stays} in part; uninstall it from each host (docs/install.md): {}", cause.text())
            }
        }
    }
}

impl Undone {
    /// The command's `failure`, with the state in which it leaves the hosts.
    #[must_use]
    pub fn explain(&self, failure: &Failure) -> Failure {
        let (state, hint) = match self {
            Self::All => (
                "all changes are undone, and the services are as they were".to_owned(),
                "correct this, and repeat the command",
            ),
            Self::Partly(left) => (
                Vec::from_iter(left.iter().map(ToString::to_string)).join("\n"),
                "correct this, and repeat the command; it resumes",
            ),
        };
        // Drop the host's own hint, which does not take the undo into account.
        let cause =
            Vec::from_iter(failure.text().lines().filter(|line| !line.starts_with("hint: "))).join("\n");
        Failure::new(failure.exit, format!("{cause}\n{state}")).hint(hint)
    }
}

impl<'h, R: Remote> Preparation<'h, R> {
    /// A run for those of `hosts` that belong to `sites`. `fenced` gives the resources that are new to a host, if any are.
    ///
    /// # Errors
    /// The system has no random numbers.
    pub fn new(
        hosts: impl IntoIterator<Item = &'h R>,
        sites: &[(&MemberName, &[Address])],
        fenced: impl Fn(&R) -> Option<String>,
    ) -> Result<Self, Failure> {
        let hosts = hosts.into_iter().filter(|host| sites.iter().any(|(name, _)| *name == host.member()));
        let hosts =
            Vec::from_iter(hosts.map(|host| Planned { host, fenced: fenced(host), plan: Reply::default() }));
        let site = |(name, addresses): &(&MemberName, &[Address])| Site {
            name: name.to_string(),
            hosts: addresses.iter().map(|address| address.host.to_string()).collect(),
            ssh_port: hosts.iter().find(|it| it.host.member() == *name).and_then(|it| it.host.ssh_port()),
            ..Site::default()
        };
        let attempt = password().map_err(failed)?.trim().to_owned();
        let request = Request {
            version: VERSION,
            attempt,
            sites: sites.iter().map(site).collect(),
            ..Request::default()
        };
        Ok(Self {
            hosts,
            request,
            scope: None,
            is_shared: false,
            served: BTreeSet::new(),
            is_confirmed: false,
            begun: BTreeMap::new(),
            away: Away::default(),
        })
    }

    /// Keeps [`plan`](Self::plan) from asking, because the command has asked before its first change.
    pub fn set_confirmed(&mut self) {
        self.is_confirmed = true;
    }

    /// Tells the sites which tickets follow which in `formation`. Call it before [`plan`](Self::plan).
    pub fn set_leaders(&mut self, formation: &Formation) {
        let leader =
            |name| Some((ToString::to_string(name), formation.dependencies.leader(name)?.to_string()));
        self.request.leaders = formation.tickets.keys().filter_map(leader).collect();
    }

    /// Asks the sites, chooses the source of each group, and lists the changes. It changes nothing.
    ///
    /// # Errors
    /// A site needs something that only the user can provide, or the user declines.
    pub fn plan(&mut self, groups: &[Group], args: &AdoptArgs, dry_run: bool) -> Result<(), Failure> {
        self.request.adopts = args.adopt;
        self.gather()?;
        let mut services = self.request.sites.iter().flat_map(|site| site.facts.services.values());
        if groups.is_empty() && services.any(|it| it.gated.is_none()) {
            self.request.occasion = Occasion::NewHost;
            self.request.secrets.clear();
            self.gather()?;
        }
        let mut obstacles = Vec::new();
        for group in groups {
            obstacles.extend(self.choose(group, args.data_from.as_ref().map(MemberName::as_str), dry_run)?);
        }
        self.keep_idle_tickets_revoked();
        obstacles.extend(self.unreached_hosts());
        for index in 0..self.hosts.len() {
            self.hosts[index].plan = self.ask(index, Stage::Survey, None)?;
            let Planned { host, plan, .. } = &self.hosts[index];
            obstacles.extend(plan.obstacles.iter().map(|text| format!("{}: {text}", host.member())));
        }
        obstacles.dedup();
        if !obstacles.is_empty() {
            let text = format!("no host was changed:\n  {}", printable(&obstacles.join("\n  ")));
            return Err(Failure::new(Exit::Refused, text).hint("correct this, and repeat the command"));
        }
        self.confirm(dry_run)
    }

    /// Collects the sites' facts and secrets.
    fn gather(&mut self) -> Result<(), Failure> {
        let mut offered = BTreeMap::new();
        for index in 0..self.hosts.len() {
            let (host, reply) = (self.hosts[index].host, self.ask(index, Stage::Survey, None)?);
            offered.extend(reply.offered);
            self.request.secrets.extend(reply.present);
            if let Some(site) = self
                .request
                .sites
                .iter_mut()
                .find(|site| site.name == host.member().as_str() && !host.is_further())
            {
                site.facts = reply.facts;
            }
        }
        offered.append(&mut self.request.secrets);
        self.request.secrets = offered;
        Ok(())
    }

    /// The sites' facts about `tickets`, whose data at `site` counts. It changes nothing.
    pub(super) fn survey(
        mut self,
        tickets: &BTreeSet<String>,
        site: &MemberName,
    ) -> Result<Vec<Site>, Failure> {
        self.request.occasion = Occasion::Repair;
        self.locate(tickets, site)?;
        self.gather().map(|()| self.request.sites)
    }

    /// The stages of `ticket adopt`, for `tickets` whose data at `site` counts. A step that fails is undone.
    pub(super) fn adopt_again(
        &mut self,
        tickets: &BTreeSet<String>,
        site: &MemberName,
        is_handed_back: bool,
        dry_run: bool,
    ) -> Result<(), Failure> {
        self.request.occasion = if is_handed_back { Occasion::HandedBack } else { Occasion::Repair };
        let others = self.locate(tickets, site)?;
        let args = AdoptArgs { adopt: true, data_from: Some(site.clone()), ..AdoptArgs::default() };
        let group = Group { tickets: tickets.iter().cloned().collect(), site: Some(site.to_string()) };
        self.plan(&[group], &args, dry_run)?;
        if dry_run {
            return Ok(());
        }
        for index in others.into_iter().filter(|_| is_handed_back) {
            self.ask(index, Stage::Release, None)?;
        }
        self.configure().and_then(|()| self.take_over()).map_err(|failure| self.undo().explain(&failure))
    }

    /// Limits the run to `tickets`, and finds the directories in which `site` has their data. Returns the other sites' hosts.
    fn locate(&mut self, tickets: &BTreeSet<String>, site: &MemberName) -> Result<Vec<usize>, Failure> {
        self.scope = Some(tickets.clone());
        let (own, others): (Vec<_>, Vec<_>) =
            (0..self.hosts.len()).partition(|index| self.hosts[*index].host.member() == site);
        let mut locate = |indices: &[usize]| {
            indices
                .iter()
                .map(|index| Ok(self.ask(*index, Stage::Locate, None)?.locations))
                .collect::<Result<Vec<_>, Failure>>()
        };
        let elsewhere = locate(&others)?;
        for (ticket, here) in locate(&own)?.into_iter().flatten() {
            // An interrupted run may have changed the plan at the source alone.
            let mut versions = elsewhere.iter().filter_map(|it| it.get(&ticket)?.version.as_ref());
            if here.is_new || versions.any(|it| Some(it) != here.version.as_ref()) {
                self.request.directories.insert(ticket, here.directory);
            }
        }
        Ok(others)
    }

    /// Sets the source of the group's tickets, or returns the obstacle.
    fn choose(
        &mut self,
        group: &Group,
        wanted: Option<&str>,
        dry_run: bool,
    ) -> Result<Option<String>, Failure> {
        let Request { sites, sources, adopts, .. } = &mut self.request;
        if let Some(unknown) = wanted.filter(|name| sites.iter().all(|site| site.name != *name)) {
            return Err(Failure::new(
                Exit::Usage,
                format!("there is no site `{}`; nothing was changed", one_line(unknown)),
            ));
        }
        let (site, is_chosen) = match group.choose(sites, wanted) {
            Ok(site) => (site, true),
            Err(Doubt::Obstacle(text)) => return Ok(Some(text)),
            Err(Doubt::Rivals(rivals)) => {
                let doubt = format!(
                    "{} have data for {}, and neither follows the other",
                    rivals.join(" and "),
                    group.tickets[0]
                );
                if is_interactive() && !dry_run {
                    let question = format!(
                        "{doubt}. The other site's data will be kept aside.\nWhich site's data counts? "
                    );
                    let site = answer(&question, &mut io::stdin().lock(), &mut io::stderr())?;
                    return self.choose(group, Some(&site), dry_run);
                }
                // Scripts for 0.4.0 choose the site with their grant. That has never worked for PostgreSQL.
                if *adopts || group.has(Product::Postgres, sites) {
                    return Ok(Some(format!(
                        "{doubt}: name the site whose data counts with --data-from SITE. The data at the other site is then moved aside"
                    )));
                }
                R::say(&format!(
                    "warning: {doubt}. The first grant decides whose data counts. The data at the other site is then moved aside"
                ));
                (rivals[0].clone(), false)
            }
        };
        sources.extend(
            group.tickets.iter().map(|ticket| (ticket.clone(), Source::new(ticket, sites, &site, is_chosen))),
        );
        Ok(None)
    }

    fn confirm(&self, dry_run: bool) -> Result<(), Failure> {
        for Planned { host, plan, .. } in &self.hosts {
            plan.steps.iter().for_each(|step| {
                R::say(&format!("{}: {} {step}", host.member(), if dry_run { "would" } else { "will" }));
            });
        }
        for note in BTreeSet::from_iter(self.hosts.iter().flat_map(|it| &it.plan.notes)) {
            R::say(&format!("note: {}", one_line(note)));
        }
        for (site, tickets) in self.by_source(|it| it.is_new && it.grant == FirstGrant::OnlySource) {
            R::say(&format!("note: the data at {site} counts for {}", few(tickets.iter())));
        }
        for (site, tickets) in
            self.unfinished_live().iter().filter(|(site, tickets)| self.runs_at(site, tickets))
        {
            R::say(&format!("note: {site} keeps running {}", few(tickets.iter())));
        }
        if dry_run && self.has_work() {
            R::say(
                "note: only the real run can try the members' vote and the ssh keys; it does so before it stops anything",
            );
        }
        if dry_run || !self.has_work() || self.is_confirmed {
            return Ok(());
        }
        let statement = if self.request.is_again() && self.by_source(|it| it.is_new).is_empty() {
            "The services keep running."
        } else if self.request.sources.keys().all(|it| self.request.live.contains_key(it))
            && !self.request.live.is_empty()
        {
            "The resources keep running. If a step fails, all changes are undone."
        } else if self.request.adopts {
            "The services restart under sitegate. If that fails, all changes are undone."
        } else {
            "A service that is stopped stays down until you grant its ticket."
        };
        R::confirm(statement)
    }

    /// Whether a site lacks anything.
    #[must_use]
    pub fn has_work(&self) -> bool {
        self.hosts.iter().any(|it| {
            !it.plan.steps.is_empty()
                || it.plan.facts.services.values().any(|service| service.gated.is_none())
        })
    }

    /// The site to which each ticket can be granted without a loss. A ticket is missing if only the user knows.
    #[must_use]
    pub fn sources(&self) -> BTreeMap<String, String> {
        let known = self.request.sources.iter().filter(|(_, it)| it.grant != FirstGrant::Decides);
        known.map(|(ticket, it)| (ticket.clone(), it.site.clone())).collect()
    }

    /// Makes the changes that affect no service, and tries the keys.
    ///
    /// # Errors
    /// A step fails, or a key does not work.
    pub fn configure(&mut self) -> Result<(), Failure> {
        if !self.has_work() {
            return Ok(());
        }
        for stage in [Stage::Configure, Stage::TryKeys] {
            let failures =
                Vec::from_iter((0..self.hosts.len()).filter_map(|index| self.ask(index, stage, None).err()));
            if let Some(first) = failures.first() {
                return Err(Failure::new(
                    first.exit,
                    Vec::from_iter(failures.iter().map(Failure::text)).join("\n"),
                ));
            }
        }
        Ok(())
    }

    /// Puts the services under their tickets: first at their sources, and then at the other sites.
    ///
    /// # Errors
    /// A step fails, or with `--adopt` a service does not serve.
    pub fn take_over(&mut self) -> Result<(), Failure> {
        let adopts = self.request.adopts;
        let earlier = self.by_source(|it| !it.is_new);
        let live = BTreeSet::from_iter(self.unfinished_live().into_values().flatten());
        self.served.extend(earlier.values().flatten().filter(|it| !live.contains(*it)).cloned());
        self.begin_live()?;
        for (site, tickets) in self.by_source(|it| it.is_new) {
            let Some(index) = self.host_of(&site).filter(|_| !tickets.is_subset(&live)) else { continue };
            let names = few(tickets.iter());
            R::say(&format!(
                "{site}: {} {names}",
                if adopts { "restarting under sitegate:" } else { "stopping" }
            ));
            self.ask(index, Stage::TakeOver, Some(&tickets))?;
            if adopts {
                R::say(&format!("{site}: serves {names}"));
                self.served.extend(&tickets - &live);
            }
            self.ask(index, Stage::Commit, Some(&tickets))?;
        }
        self.finish_live()?;
        self.is_shared = true;
        self.gate_standbys()?;
        (0..self.hosts.len()).try_for_each(|index| self.ask(index, Stage::Follow, None).map(drop))?;
        let grants = adopts && !self.request.is_again();
        for (site, tickets) in earlier.iter().filter(|_| grants) {
            self.host_of(site).map(|index| self.ask(index, Stage::Grant, Some(tickets))).transpose()?;
        }
        self.away.advice("").iter().for_each(|advice| R::say(&format!("warning: {advice}")));
        Ok(())
    }

    /// Prepares a new member's hosts, and adds the keys that they need to its files in `directory`.
    ///
    /// # Errors
    /// A step fails. A service that the new host has stopped stays stopped, because it runs at another site.
    pub fn for_new_member(&mut self, directory: &SetupDirectory) -> Result<(), Failure> {
        self.configure().map_err(|failure| self.undo().explain(&failure))?;
        for Planned { host, plan, .. } in self.hosts.iter().filter(|it| !it.plan.keys.is_empty()) {
            let file = diagnostic::Source::read(&directory.host(host.member())?.join(FENCED_FILE))?;
            Write::over(&file, with_keys(&file, &plan.keys)?.text().to_owned())
                .carry_out()
                .map_err(failed)?;
        }
        self.take_over()
    }

    /// Undoes this run's changes, apart from those for tickets that have served.
    pub fn undo(&mut self) -> Undone {
        let mut sources = self.by_source(|it| it.is_new);
        sources.values_mut().for_each(|tickets| tickets.retain(|it| !self.served.contains(it)));
        let is_shared = self.is_shared;
        let (at_sources, elsewhere): (Vec<_>, Vec<_>) = (0..self.hosts.len())
            .partition(|index| sources.contains_key(self.hosts[*index].host.member().as_str()));
        // A source starts its services only once no other site can get their tickets. If none can anyway, it is undone
        // first.
        let order = if is_shared { [elsewhere, at_sources] } else { [at_sources, elsewhere] }.concat();
        let mut left = Vec::from_iter(self.undo_live().err().map(Left::Changes));
        for index in order {
            let Planned { host, plan, .. } = &self.hosts[index];
            let (site, known) = (host.member().to_string(), plan.facts.services.keys());
            let unserved = BTreeSet::from_iter(known.filter(|it| !self.served.contains(*it)).cloned());
            let chosen = self.sources();
            let result =
                match sources.get(&site).filter(|own| is_shared && !left.is_empty() && !own.is_empty()) {
                    Some(own) if own.iter().all(|it| chosen.contains_key(it)) => {
                        self.ask(index, Stage::Grant, Some(own)).map(|_| own.iter().cloned().collect())
                    }
                    Some(own) => Err(Failure::new(
                        Exit::Failed,
                        format!("{} stays down until you grant it", few(own.iter())),
                    )),
                    None if unserved.is_empty() => continue,
                    None => self.ask(index, Stage::Undo, Some(&unserved)).map(|reply| reply.kept),
                };
            match result {
                Ok(kept) => self.served.extend(kept),
                Err(failure) => left.push(Left::Changes(failure)),
            }
        }
        let live = BTreeSet::from_iter(self.unfinished_live().into_values().flatten());
        let is_undone = |it: &String| live.contains(it) && !self.begun.is_empty();
        let earlier = Vec::from_iter(
            self.by_source(|it| !it.is_new).into_values().flatten().filter(|it| !is_undone(it)),
        );
        self.served.extend(earlier);
        if !self.served.is_empty() {
            left.push(Left::Served(self.served.clone()));
        }
        if left.is_empty() { Undone::All } else { Undone::Partly(left) }
    }

    /// The `selected` tickets, by their source.
    fn by_source(&self, selected: impl Fn(&Source) -> bool) -> BTreeMap<String, BTreeSet<String>> {
        let mut found: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for (ticket, source) in self.request.sources.iter().filter(|(_, it)| selected(it)) {
            found.entry(source.site.clone()).or_default().insert(ticket.clone());
        }
        found
    }

    fn host_of(&self, site: &str) -> Option<usize> {
        self.hosts.iter().position(|it| it.host.member().as_str() == site)
    }

    fn ask(
        &mut self,
        index: usize,
        stage: Stage,
        tickets: Option<&BTreeSet<String>>,
    ) -> Result<Reply, Failure> {
        let (Planned { host, fenced, .. }, request) = (&self.hosts[index], &mut self.request);
        (request.stage, request.site) = (stage, host.member().to_string());
        request.is_further = host.is_further() && !request.live.is_empty();
        (request.fenced, request.tickets) = (fenced.clone(), tickets.or(self.scope.as_ref()).cloned());
        let output =
            host.call(Call::Prepare, &serde_json::to_string(request).expect("its keys are strings"))?;
        serde_json::from_str(&output).map_err(|error| {
            Failure::new(Exit::Failed, format!("{}: cannot read its reply: {error}", host.member()))
        })
    }
}

//! The places at which one command can edit a site's files: this host, the directory from `create`, and hosts
//! over ssh.

use std::path::PathBuf;

use sitegate_config::{Address, FENCED_FILE, Formation, Member, MemberName};
use sitegate_host::diagnostic::Source;
use sitegate_host::errln;
use sitegate_member::tls::Credentials;

use crate::api::client::client_of;
use crate::api::place::{Place, PlaceArgs};
use sitegate_setup::adopt::Preparation;
use sitegate_setup::fence_needs::{FenceNeeds, Units};
use sitegate_setup::pki::{HELM_UPGRADE, SetupDirectory};
use sitegate_setup::risk::Risk;
use sitegate_setup::rollout::follow::{follow_host, record};
use sitegate_setup::rollout::installed::Installed;
use sitegate_setup::ssh::away::Away;
use sitegate_setup::ssh::{Host, Reached};
use sitegate_setup::tentative::Tentative;
use sitegate_setup::ticket::edit::SiteEdit;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The result that `ticket edit-site` prints if it has nothing to do.
pub(super) const UNCHANGED: &str = "up to date";

pub(super) struct Sites<'a> {
    formation: &'a Formation,
    /// The configuration of this host, if it is a site.
    here: Option<PathBuf>,
    setup: Option<SetupDirectory>,
    /// The hosts' edits in `setup`. They are final once the command edits a site.
    merged: Tentative,
    reached: Reached,
    /// The hosts that have passed [`check`](Self::check).
    pub(super) hosts: Vec<Host>,
    /// The risks that checking an edit has found.
    pub(super) risks: Vec<Risk>,
    pub(super) away: Away,
}

impl<'a> Sites<'a> {
    /// With `--ssh`, logs in at the sites. Unless `dry_run`, their edits are merged into the directory.
    pub(super) fn find(formation: &'a Formation, place: &PlaceArgs, dry_run: bool) -> Result<Self, Failure> {
        let here = match place.resolve()? {
            Place::Here(_, directory) => {
                Some(directory).filter(|directory| directory.join(FENCED_FILE).exists())
            }
            Place::Socket(_) | Place::Member(..) => None,
        };
        let setup = place.own_setup_directory();
        if let Some(given) = place.setup.as_ref().filter(|_| setup.is_none()) {
            let text = format!("{} is not the directory of formation {}", given.display(), formation.name);
            return Err(
                Failure::new(Exit::Usage, text).hint("pass the directory that `sitegate create` wrote")
            );
        }
        let is_host =
            |site: &&Member| place.ssh.is_on() && !setup.as_ref().is_some_and(|it| it.is_cluster(&site.name));
        let mut reached = Reached::default();
        for site in formation.sites().filter(is_host) {
            reached.reach(&place.ssh, &site.name, &site.addresses)?;
        }
        let merged = Tentative::default();
        if let Some(setup) = setup.as_ref().filter(|_| !dry_run) {
            let follow =
                || Vec::from_iter(reached.hosts.iter().filter_map(|host| follow_host(setup, host).err()));
            // The host's files are edited in place, so a conflict with the directory's does not matter yet.
            merged.change(setup, follow).iter().for_each(|failure| errln!("warning: {}", failure.text()));
        }
        Ok(Self {
            formation,
            here,
            setup,
            merged,
            reached,
            hosts: Vec::new(),
            risks: Vec::new(),
            away: Away::default(),
        })
    }

    /// Goes on without the nodes that are `away`, although they may answer.
    pub(super) fn leave_out(&mut self, away: &Away) {
        self.reached.leave_out(away);
        self.away = away.clone();
    }

    /// Turns the failed logins at the `dispensable` sites into warnings that end with the `consequence`.
    pub(super) fn go_on_without(&mut self, dispensable: impl Fn(&str) -> bool, consequence: &str) {
        let needed = self.reached.failures.extract_if(.., |(site, _)| !dispensable(site.as_str())).collect();
        self.reached.tolerate(consequence);
        self.reached.failures = needed;
    }

    /// Fills `hosts`, unless a site has failed.
    pub(super) fn require_all(&mut self) -> Result<(), Failure> {
        std::mem::take(&mut self.reached).ready().map(|hosts| self.hosts = hosts)
    }

    /// Merges the hosts' files into the directory.
    pub(super) fn record(&self) {
        self.setup.iter().for_each(|setup| record(setup, &self.hosts));
    }

    /// What fencing needs at the sites that ssh has reached.
    pub(super) fn needs(&self, units: &Units) -> FenceNeeds {
        FenceNeeds::of(&self.reached.hosts, units)
    }

    /// The fenced.toml of some site, or an empty one.
    pub(super) fn any_fenced(&self) -> Result<Source, Failure> {
        let installed = self.reached.hosts.first().map(Installed::on).transpose()?.flatten();
        if let Some(text) = installed.and_then(|mut installed| installed.files.remove(FENCED_FILE)) {
            return Ok(Source::new(FENCED_FILE, text));
        }
        let file = self.here.clone().into_iter().chain(self.in_setup().map(|(_, host)| host)).next();
        Ok(file.map_or_else(|| Ok(Source::new(FENCED_FILE, "")), |it| Source::read(&it.join(FENCED_FILE)))?)
    }

    /// Returns whether `edit` would change a file.
    ///
    /// # Errors
    /// One of the places would refuse it.
    pub(super) async fn check(&mut self, edit: &SiteEdit) -> Result<bool, Failure> {
        let (mut is_changed, mut risks) = self.edit_locally(edit, true).await?;
        self.reached.on_each(|host| {
            let out = host.run("ticket edit-site --dry-run", &json(edit))?.out;
            risks.extend(out.lines().filter_map(|line| serde_json::from_str::<Risk>(line).ok()));
            let is_done = out.ends_with(UNCHANGED);
            host.tell(if is_done { UNCHANGED } else { "ready" });
            is_changed |= !is_done;
            Ok(())
        });
        self.require_all()?;
        self.risks = risks;
        Ok(is_changed)
    }

    /// The preparation for the ticket that `edit` adds. Call it after [`check`](Self::check).
    pub(super) fn preparation(&self, edit: &SiteEdit) -> Result<Preparation<'_>, Failure> {
        let mut preparation = Preparation::new(&self.hosts, &self.addresses(), |_| edit.resource())?;
        preparation.set_away(&self.away);
        Ok(preparation)
    }

    /// All sites, each with its addresses.
    pub(super) fn addresses(&self) -> Vec<(&'a MemberName, &'a [Address])> {
        self.formation.sites().map(|site| (&site.name, &site.addresses[..])).collect()
    }

    pub(super) async fn edit(&self, edit: &SiteEdit) -> Result<(), Failure> {
        self.edit_hosts(edit, |_| true)?;
        self.edit_files(edit).await
    }

    /// Edits the hosts of the `selected` sites, over ssh.
    pub(super) fn edit_hosts(&self, edit: &SiteEdit, selected: impl Fn(&str) -> bool) -> Result<(), Failure> {
        for host in self.hosts.iter().filter(|it| selected(it.member().as_str())) {
            let printed = host.run("ticket edit-site", &json(edit))?;
            host.tell(&printed.messages);
            host.tell(printed.out.lines().last().unwrap_or_default());
        }
        Ok(())
    }

    /// Edits the files of this host, and those in the directory from `create`.
    pub(super) async fn edit_files(&self, edit: &SiteEdit) -> Result<(), Failure> {
        // The directory gets the files as they are once the plan is in force.
        if edit.withholds {
            return Ok(());
        }
        self.merged.keep();
        self.edit_locally(edit, false).await?;
        self.record();
        Ok(())
    }

    /// Packs the directory's files again, with `formation` if that is not in force yet.
    pub(super) fn write_bundles(&self, formation: &str) {
        let Some(setup) = &self.setup else { return };
        let sites: Vec<MemberName> = self.in_setup().map(|(site, _)| site.name.clone()).collect();
        match setup.write_bundles_with(&Source::new(setup.formation_file(), formation), &sites) {
            Ok(bundles) if bundles.iter().any(|it| it.changed && it.is_for_helm()) => {
                errln!("hint: {HELM_UPGRADE}");
            }
            Ok(_) => {}
            Err(error) => errln!("warning: the bundles are out of date: {error}"),
        }
    }

    /// Each site, with whether its fence daemon has a plan for `ticket`; `None` if it does not answer.
    pub(super) async fn plans(&self, place: &PlaceArgs, ticket: &str) -> Vec<(&'a Member, Option<bool>)> {
        let mut found = Vec::new();
        for site in self.formation.sites() {
            let credentials = place.identity().and_then(|files| Credentials::load(&files).ok());
            let status = match credentials {
                Some(it) => client_of(Place::Member(site.addresses.clone(), Box::new(it), place.ssh.clone()))
                    .fence_status()
                    .await
                    .ok(),
                None => None,
            };
            found.push((
                site,
                status.map(|it| it.resources.iter().any(|resource| resource.name.as_str() == ticket)),
            ));
        }
        found
    }

    async fn edit_locally(&self, edit: &SiteEdit, dry_run: bool) -> Result<(bool, Vec<Risk>), Failure> {
        let (mut is_changed, risks) = match &self.here {
            Some(directory) => edit.on_host(directory, dry_run).await?,
            None => (false, Vec::new()),
        };
        for (_, host) in self.in_setup() {
            is_changed |= edit.in_setup(&host, dry_run)?;
        }
        Ok((is_changed, risks))
    }

    /// The sites that have files in the directory from `create`.
    fn in_setup(&self) -> impl Iterator<Item = (&'a Member, PathBuf)> {
        let host = |site: &'a Member| Some((site, self.setup.as_ref()?.host(&site.name).ok()?));
        self.formation.sites().filter_map(host).filter(|(_, host)| host.join(FENCED_FILE).exists())
    }
}

fn json(edit: &SiteEdit) -> Vec<u8> {
    serde_json::to_vec(edit).expect("it has only strings")
}

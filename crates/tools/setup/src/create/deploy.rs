//! Writes a new formation's directory, and with `--ssh` sets its hosts up.

use std::collections::BTreeMap;
use std::path::PathBuf;

use sitegate_config::{FORMATION_FILE, Formation};
use sitegate_host::diagnostic::{FILE_BYTES_MAX, Source};
use sitegate_host::errln;
use sitegate_host::few::few;

use crate::adopt::{AdoptArgs, Group, Left, Preparation, Undone};
use crate::cluster::Subject;
use crate::environment::is_workstation;
use crate::pki::{SetupDirectory, Written};
use crate::risk::RiskArgs;
use crate::rollout::bundles::{Purpose, Rehearsal};
use crate::rollout::survey::Survey;
use crate::ssh::Host;
use crate::ssh::args::SshArgs;
use crate::tentative::Tentative;
use crate::workstation;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The texts of files, by their paths.
pub(crate) type Files = Vec<(PathBuf, String)>;

/// A formation to write and to set up.
pub(crate) struct Deployment<'a> {
    /// The text of formation.toml.
    pub(crate) formation: &'a str,
    /// The members' files for a directory.
    pub(crate) files: &'a dyn Fn(&SetupDirectory) -> Result<Files, Failure>,
    pub(crate) directory: &'a SetupDirectory,
    pub(crate) ssh: &'a SshArgs,
    /// `None` unless the hosts' services are prepared.
    pub(crate) preparation: Option<&'a AdoptArgs>,
    /// The tickets whose services never stop.
    pub(crate) live: Vec<Subject>,
    pub(crate) predecessor: Option<&'a dyn Predecessor>,
    pub(crate) reset: RiskArgs,
    pub(crate) dry_run: bool,
    /// Whether a workstation uses the formation from now on.
    pub(crate) is_remembered: bool,
}

/// Another arbiter, which has to make way for the members.
pub(crate) trait Predecessor {
    /// Lists the changes, and makes none.
    fn survey(&self, hosts: &[Host], dry_run: bool) -> Result<(), Failure>;
    /// Stops the other arbiter on all hosts. The services keep running.
    fn stop(&self, hosts: &[Host]) -> Result<(), Failure>;
    /// Gives the tickets back to the other arbiter, once no plan is in force.
    fn restart(&self, hosts: &[Host]) -> Result<(), Failure>;
}

/// The result of a real or a dry run.
#[derive(Default)]
pub(crate) struct Deployed {
    pub(crate) is_changed: bool,
    pub(crate) bundles: Vec<Written>,
    /// The site at which each ticket starts, as far as `--prepare` has found that.
    pub(crate) sources: BTreeMap<String, String>,
}

impl Deployment<'_> {
    pub(crate) fn run(&self) -> Result<Deployed, Failure> {
        let (directory, prepares) = (self.directory, self.preparation.is_some());
        // A mistyped address should leave no files that the corrected command refuses.
        if self.dry_run || prepares || self.ssh.is_on() && !directory.is_in_use() {
            let is_complete = self.missing_files(directory)?.is_empty()
                && self.parsed()?.members.iter().all(|member| directory.bundle_file(&member.name).exists());
            let scratch = tempfile::tempdir()
                .map_err(|error| Failure::machine("create a temporary directory", &error))?;
            let tried = if is_complete { directory.clone() } else { SetupDirectory::new(scratch.path()) };
            let mut is_changed = !is_complete && self.write(&tried)?.0;
            if self.ssh.is_on() {
                let survey = Survey::of_listed(self.ssh, &tried)?;
                prepares.then(|| AdoptArgs::refuse_old_releases(&survey.reached.hosts)).transpose()?;
                let purpose = if prepares { Purpose::Withheld } else { Purpose::Join };
                let mut rehearsal = Rehearsal::new(survey, &tried, purpose, self.reset)?;
                rehearsal.is_changed |= is_changed;
                if let Some(args) = self.preparation {
                    return self.prepare(args, &tried, &rehearsal);
                }
                is_changed = rehearsal.is_changed;
            }
            if self.dry_run {
                return Ok(Deployed { is_changed, ..Deployed::default() });
            }
        }
        let tentative = Tentative::default();
        let (mut is_changed, bundles) = tentative.change(directory, || self.write(directory))?;
        let rehearse =
            || Rehearsal::new(Survey::of_listed(self.ssh, directory)?, directory, Purpose::Join, self.reset);
        let rehearsal = self.ssh.is_on().then(rehearse).transpose()?;
        tentative.keep();
        self.remember();
        if let Some(rehearsal) = rehearsal {
            is_changed |= rehearsal.is_changed;
            rehearsal.install(directory)?;
        }
        Ok(Deployed { is_changed, bundles, ..Deployed::default() })
    }

    /// Sets the hosts up around their running services. The files in `tried` have passed the `rehearsal`.
    fn prepare(
        &self,
        args: &AdoptArgs,
        tried: &SetupDirectory,
        rehearsal: &Rehearsal,
    ) -> Result<Deployed, Failure> {
        let (directory, formation, hosts) = (self.directory, tried.formation()?, &rehearsal.hosts[..]);
        let mut groups: BTreeMap<_, Group> = BTreeMap::new();
        for ticket in formation.tickets.keys() {
            groups.entry(formation.dependencies.head(ticket)).or_default().tickets.push(ticket.to_string());
        }
        for (head, group) in &mut groups {
            group.tickets.sort_by_key(|it| it != head.as_str());
        }
        let sites = Vec::from_iter(formation.sites().map(|site| (&site.name, &site.addresses[..])));
        let mut preparation = Preparation::new(hosts, &sites, |host| tried.fenced_text(&host.member))?;
        preparation.set_leaders(&formation);
        preparation.set_away(&self.ssh.away);
        rehearsal.refuse_second_identity(&self.ssh.away)?;
        preparation.set_live(self.live.iter().map(|it| (it.ticket.clone(), it.resource.clone())));
        self.predecessor.iter().try_for_each(|it| it.survey(hosts, self.dry_run))?;
        preparation.plan(&Vec::from_iter(groups.into_values()), args, self.dry_run)?;
        let deployed = Deployed {
            is_changed: rehearsal.is_changed || preparation.has_work(),
            bundles: Vec::new(),
            sources: preparation.sources(),
        };
        if self.dry_run {
            return Ok(deployed);
        }
        let tentative = Tentative::default();
        let (_, bundles) = tentative.change(directory, || self.write(directory))?;
        let Err(failure) = preparation
            .configure()
            .and_then(|()| self.predecessor.iter().try_for_each(|it| it.stop(hosts)))
            .and_then(|()| rehearsal.install(directory))
            .and_then(|()| preparation.take_over())
        else {
            tentative.keep();
            self.remember();
            return Ok(Deployed { bundles, ..deployed });
        };
        let mut left = match preparation.undo() {
            Undone::All => Vec::new(),
            partly @ Undone::Partly(_) => {
                tentative.keep();
                return Err(partly.explain(&failure));
            }
        };
        match rehearsal.uninstall() {
            Ok(true) => {}
            stays => {
                tentative.keep();
                left.push(Left::Formation(stays.err()));
            }
        }
        left.extend(self.predecessor.and_then(|it| it.restart(hosts).err()).map(Left::Changes));
        Err(if left.is_empty() { Undone::All } else { Undone::Partly(left) }.explain(&failure))
    }

    fn remember(&self) {
        if let Some(Err(error)) =
            (self.is_remembered && is_workstation()).then(|| workstation::remember(self.directory))
        {
            errln!("note: outside this directory, commands need --member: {error}");
        }
    }

    fn parsed(&self) -> Result<Formation, Failure> {
        Ok(Formation::parse(&Source::new(FORMATION_FILE, self.formation))?)
    }

    fn write(&self, directory: &SetupDirectory) -> Result<(bool, Vec<Written>), Failure> {
        let (files, Formation { name, members, .. }) = (self.missing_files(directory)?, self.parsed()?);
        let is_new = directory.create(&name, members.iter().map(|member| &member.name), &files)?;
        let bundles = directory.write_bundles(&[])?;
        directory.update_formation(self.formation)?;
        Ok((is_new || !files.is_empty() || bundles.iter().any(|bundle| bundle.changed), bundles))
    }

    fn missing_files(&self, directory: &SetupDirectory) -> Result<Files, Failure> {
        only_missing(
            [vec![(directory.formation_file(), self.formation.to_owned())], (self.files)(directory)?]
                .concat(),
        )
    }
}

/// The `files` that do not exist yet. Refuses if one exists with another text.
fn only_missing(files: Files) -> Result<Files, Failure> {
    if let Some((path, _)) = files.iter().find(|(_, text)| text.len() as u64 > FILE_BYTES_MAX) {
        let text = format!("{} would be larger than {} MiB", path.display(), FILE_BYTES_MAX >> 20);
        return Err(Failure::new(Exit::Usage, text).hint("use fewer tickets, or shorter commands"));
    }
    let (present, missing): (Vec<_>, _) =
        files.into_iter().partition(|(path, _)| path.symlink_metadata().is_ok());
    let differs =
        |(path, text): &&(PathBuf, String)| !Source::read(path).is_ok_and(|file| file.text() == text);
    let differing = few(present.iter().filter(differs).map(|(path, _)| path.display()));
    if differing.is_empty() {
        return Ok(missing);
    }
    Err(Failure::new(Exit::Refused, format!("other contents are already in {differing}; nothing was written")).hint(
        "to change this formation, use `sitegate ticket add`, `member add` or `config apply`; for a new one, choose another directory with --dir",
    ))
}

//! Writes a new formation's directory, and with `--ssh` sets its hosts up.

use std::collections::BTreeMap;
use std::path::PathBuf;

use sitegate_config::{FENCED_FILE, MEMBER_FILE, Role};
use sitegate_host::diagnostic::{FILE_BYTES_MAX, Source};
use sitegate_host::errln;
use sitegate_host::few::few;

use super::args::CreateArgs;
use super::draft::Draft;
use crate::adopt::{AdoptArgs, Group, Left, Preparation, Undone};
use crate::environment::is_workstation;
use crate::join::{failed, undo::remove};
use crate::pki::{SetupDirectory, Written};
use crate::rollout::bundles::{Purpose, Rehearsal};
use crate::rollout::survey::Survey;
use crate::workstation;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The result of a real or a dry run.
#[derive(Default)]
pub(super) struct Deployed {
    pub(super) is_changed: bool,
    pub(super) bundles: Vec<Written>,
    /// The site at which each ticket starts, as far as `--prepare` has found that.
    pub(super) sources: BTreeMap<String, String>,
}

pub(super) fn run(args: &CreateArgs, draft: &Draft<'_>, formation: &str) -> Result<Deployed, Failure> {
    let directory = SetupDirectory::new(&args.dir);
    let prepares = args.preparation.prepares() && draft.gates_own_hosts();
    // A mistyped address should leave no files that the corrected command refuses.
    if args.dry_run || prepares || args.ssh.is_on() && !directory.is_in_use() {
        let is_complete = missing_files(&directory, draft, formation)?.is_empty()
            && draft.members().all(|(member, _)| directory.bundle_file(&member.name).exists());
        let scratch =
            tempfile::tempdir().map_err(|error| Failure::machine("create a temporary directory", &error))?;
        let tried = if is_complete { directory.clone() } else { SetupDirectory::new(scratch.path()) };
        let mut is_changed = !is_complete && write(&tried, draft, formation)?.0;
        if args.ssh.is_on() {
            let survey = Survey::of_listed(&args.ssh, &tried)?;
            prepares.then(|| AdoptArgs::refuse_old_releases(&survey.reached.hosts)).transpose()?;
            let purpose = if prepares { Purpose::Withheld } else { Purpose::Join };
            let mut rehearsal = Rehearsal::new(survey, &tried, purpose)?;
            args.reset.settle(std::mem::take(&mut rehearsal.risks))?;
            rehearsal.is_changed |= is_changed;
            if prepares {
                return prepare(args, draft, formation, &tried, &rehearsal);
            }
            is_changed = rehearsal.is_changed;
        }
        if args.dry_run {
            return Ok(Deployed { is_changed, ..Deployed::default() });
        }
    }
    let (mut is_changed, bundles) = write(&directory, draft, formation)?;
    remember(args, &directory);
    if args.ssh.is_on() {
        let rehearsal = Rehearsal::new(Survey::of_listed(&args.ssh, &directory)?, &directory, Purpose::Join)?;
        is_changed |= rehearsal.is_changed;
        rehearsal.install(&directory)?;
    }
    Ok(Deployed { is_changed, bundles, ..Deployed::default() })
}

/// Sets the hosts up around their running services. The files in `tried` have passed the `rehearsal`.
fn prepare(
    args: &CreateArgs,
    draft: &Draft<'_>,
    formation: &str,
    tried: &SetupDirectory,
    rehearsal: &Rehearsal,
) -> Result<Deployed, Failure> {
    let dependencies = tried.formation()?.dependencies;
    let mut groups: BTreeMap<_, Group> = BTreeMap::new();
    for ticket in &args.tickets {
        groups.entry(dependencies.head(ticket)).or_default().tickets.push(ticket.to_string());
    }
    let mut preparation = preparation(args, tried, rehearsal)?;
    preparation.set_leaders(&tried.formation()?);
    preparation.plan(&Vec::from_iter(groups.into_values()), &args.preparation, args.dry_run)?;
    let deployed = Deployed {
        is_changed: rehearsal.is_changed || preparation.has_work(),
        bundles: Vec::new(),
        sources: preparation.sources(),
    };
    if args.dry_run {
        return Ok(deployed);
    }
    let directory = SetupDirectory::new(&args.dir);
    let added = directory.lacking(draft.members().map(|(member, _)| &member.name));
    let (_, bundles) = write(&directory, draft, formation)?;
    let Err(failure) = preparation
        .configure()
        .and_then(|()| rehearsal.install(&directory))
        .and_then(|()| preparation.take_over())
    else {
        remember(args, &directory);
        return Ok(Deployed { bundles, ..deployed });
    };
    let mut undone = preparation.undo();
    if matches!(undone, Undone::All) {
        match rehearsal.uninstall() {
            Ok(true) => added.iter().try_for_each(|path| remove(path)).map_err(failed)?,
            stays => undone = Undone::Partly(vec![Left::Formation(stays.err())]),
        }
    }
    Err(undone.explain(&failure))
}

fn remember(args: &CreateArgs, directory: &SetupDirectory) {
    // A script that asks for JSON selects its own member, so the formation is not remembered.
    if let Some(Err(error)) = (!args.json && is_workstation()).then(|| workstation::remember(directory)) {
        errln!("note: outside this directory, commands need --member: {error}");
    }
}

fn preparation<'h>(
    args: &CreateArgs,
    tried: &SetupDirectory,
    rehearsal: &'h Rehearsal,
) -> Result<Preparation<'h>, Failure> {
    let sites = Vec::from_iter(args.sites.iter().map(|site| (&site.name, &site.addresses[..])));
    Preparation::new(&rehearsal.hosts, &sites, |host| tried.fenced_text(&host.member))
}

fn write(
    directory: &SetupDirectory,
    draft: &Draft<'_>,
    formation: &str,
) -> Result<(bool, Vec<Written>), Failure> {
    let files = missing_files(directory, draft, formation)?;
    let is_new = directory.create(draft.name, draft.members().map(|(member, _)| &member.name), &files)?;
    let bundles = directory.write_bundles(&[])?;
    directory.update_formation(formation)?;
    Ok((is_new || !files.is_empty() || bundles.iter().any(|bundle| bundle.changed), bundles))
}

fn missing_files(
    directory: &SetupDirectory,
    draft: &Draft<'_>,
    formation: &str,
) -> Result<Vec<(PathBuf, String)>, Failure> {
    let mut files = vec![(directory.formation_file(), formation.to_owned())];
    for (member, role) in draft.members() {
        let host = directory.host(&member.name)?;
        files.push((host.join(MEMBER_FILE), draft.member_toml(member, role)));
        files.extend((role == Role::Site).then(|| (host.join(FENCED_FILE), draft.fenced_toml(Some(member)))));
        let on_nodes = draft.node_files(member).into_iter().filter(|_| role == Role::Site);
        files.extend(on_nodes.map(|(name, text)| (host.join(name), text)));
    }
    // The user completes this file, so it may differ.
    let settings =
        draft.patroni_conf().map(|(name, text)| (directory.formation_file().with_file_name(name), text));
    files.extend(settings.filter(|(path, _)| !path.exists()));
    only_missing(files)
}

/// The `files` that do not exist yet. Refuses if one exists with another text.
fn only_missing(files: Vec<(PathBuf, String)>) -> Result<Vec<(PathBuf, String)>, Failure> {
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

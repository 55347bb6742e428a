//! The steps that bring a project's folder and named volumes into the subvolume of its leader (docs/snapshots.md).

use std::io;
use std::path::{Component, Path, PathBuf};
use std::process::Command;

use sitegate_api::postgres::size;
use sitegate_backend::config::Config as FenceConfig;
use sitegate_fence::backends::compose::host;
use sitegate_fence::backends::compose::relocated::{Belongings, VOLUMES, disarm, filled, lacking, resolved};
use sitegate_host::few::few;
use sitegate_host::modes::{PRIVATE_DIRECTORY, PUBLIC_DIRECTORY};

use crate::changes::change::Change;
use crate::changes::message::{Contents, Data, Product, Project, Stage};
use crate::changes::plan::Plan;
use crate::changes::programs::{output, require};
use crate::changes::record::{Phase, Recorder};
use crate::changes::relocation::Relocation;

/// No project may take one of these along, nor a folder above it.
const OF_HOST: [&str; 10] = [
    "/etc/sitegate",
    "/home",
    "/mnt",
    "/opt",
    "/root",
    "/srv",
    "/tmp",
    "/usr/local",
    "/var/lib/docker",
    "/var/www",
];
/// The room that a copy needs beyond a fifth of its size, for metadata and the first snapshots.
const SPARE_BYTES: u64 = 128 << 20;

/// The steps that remain once the project has stopped.
#[derive(Default)]
pub(super) struct Relocated {
    /// Whether this site gets the project's files from another.
    pub(super) arrives: bool,
    folders: Vec<Relocation>,
    /// The Compose file.
    file: PathBuf,
}

impl Relocated {
    pub(super) fn finish(self, plan: &mut Plan<'_>) {
        self.folders.into_iter().for_each(|folder| link(plan, Phase::Stop, folder, &self.file));
    }
}

/// Reports the project to the other sites, and adds the steps that it does not have to stop for.
pub(super) fn plan(plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<Relocated> {
    let Some(file) = host::files(fenced).pop_first().filter(|_| !plan.subvolumes.is_empty()) else {
        return Ok(Relocated::default());
    };
    let (request, folder) = (plan.request, file.parent().unwrap_or(file));
    let source = request.sources.get(&plan.ticket).map(|it| &it.site);
    let mut peers = plan.peers().filter(|it| source.is_none_or(|site| *site == it.name) && !plan.is_gated);
    let theirs = peers.find_map(|it| {
        it.facts
            .services
            .get(&plan.ticket)
            .filter(|it| source.is_some() || it.gated.is_some())?
            .project
            .as_ref()
    });
    if let Some(project) = theirs {
        return receive(plan, file, project);
    }
    let Some((subvolume, home)) = find_home(plan, folder).filter(|_| file.exists()) else {
        return Ok(Relocated::default());
    };
    let accepted = Vec::from_iter(fenced.resources.values().flat_map(|it| it.accepted.iter().cloned()));
    let belongings = Belongings::of(file, &accepted)?;
    // The folder comes last, so that no snapshot has it without its volumes.
    let volumes =
        belongings.volumes.iter().map(|(name, path)| (path.clone(), subvolume.join(VOLUMES).join(name)));
    let all = volumes.chain([(folder.to_owned(), home.clone())]).filter(|_| request.adopts && !plan.is_gated);
    let outside = all.filter(|(path, _)| !resolved(path).starts_with(resolved(&subvolume)));
    let folders = Vec::from_iter(outside.map(|(path, target)| Relocation::new(path, target)));
    if request.stage == Stage::Survey {
        let bytes = bytes_in(folders.iter().map(|it| it.path.clone()))?;
        let contents = if belongings.has_run { Contents::Filled } else { Contents::Retired };
        plan.service().data =
            (!folders.is_empty()).then(|| Data { product: Product::Project, contents, ..Data::default() });
        plan.service().project = Some(Project {
            home,
            bytes,
            images: belongings.images.clone(),
            volumes: belongings.volumes.keys().cloned().collect(),
        });
        if source == Some(&request.site) && !folders.is_empty() {
            require(&[("rsync", "rsync")])?;
            require_room(&subvolume, bytes.saturating_sub(bytes_in(folders.iter().map(Relocation::part))?))?;
            folders.iter().filter(|it| it.path == folder).try_for_each(|_| refuse_links_out(folder))?;
        }
    }
    if source != Some(&request.site) || folders.is_empty() {
        return Ok(Relocated::default());
    }
    refuse_unfit(&folders, &belongings, folder)?;
    plan.replicated.extend(folders.iter().map(|it| resolved(&it.path)));
    if folders.iter().any(|it| it.path == folder) {
        habits(file, &subvolume).into_iter().for_each(|text| plan.note(text));
    }
    if matches!(request.stage, Stage::Survey | Stage::Configure) {
        for it in folders.clone() {
            let (subvolume, [path, target]) =
                (subvolume.clone(), [&it.path, &it.target].map(|path| path.display()));
            plan.step(Phase::Configure, format!("copy {path} to {target}"), move |host| {
                copy(host, &subvolume, &it)
            });
        }
    }
    Ok(Relocated { arrives: false, folders, file: file.into() })
}

/// The differences in behaviour once the folder of `file` is a link into `subvolume`.
fn habits(file: &Path, subvolume: &Path) -> Vec<String> {
    let (folder, text) =
        (file.parent().unwrap_or(file).display(), std::fs::read_to_string(file).unwrap_or_default());
    let has =
        |part: &str| text.lines().any(|line| !line.trim_start().starts_with('#') && line.contains(part));
    let effect = if has("../") {
        "would not find the paths that begin with ../"
    } else {
        "would create the containers again"
    };
    let backups = format!(
        "take backups at the holder, of {}: `tar` or `rsync` of {folder} would save only a link, and a standby's volumes may be empty",
        subvolume.display()
    );
    let sudo = format!(
        "`sudo docker compose` follows the link {folder}, and {effect}: add `--project-directory {folder}`"
    );
    [backups].into_iter().chain(has("./").then_some(sudo)).collect()
}

/// The subvolume in which `folder` is, or to which `--adopt` brings it, and its path there.
fn find_home(plan: &Plan<'_>, folder: &Path) -> Option<(PathBuf, PathBuf)> {
    let inside =
        |it: &PathBuf| Some((it.clone(), it.join(resolved(folder).strip_prefix(resolved(it)).ok()?)));
    plan.subvolumes.values().find_map(inside).or_else(|| {
        let leaders = &plan.request.leaders;
        let mut chain =
            std::iter::successors(Some(&plan.ticket), |it| leaders.get(*it)).take(leaders.len() + 1);
        let subvolume =
            chain.find_map(|it| plan.subvolumes.get(it)).filter(|_| plan.request.adopts && !plan.is_gated)?;
        Some((subvolume.clone(), subvolume.join(folder.strip_prefix("/").ok()?)))
    })
}

/// A standby's part.
fn receive(plan: &mut Plan<'_>, file: &Path, project: &Project) -> io::Result<Relocated> {
    let missing = few(lacking(&project.images)?.iter());
    if !missing.is_empty() {
        return Err(io::Error::other(format!("Docker lacks the image {missing}; pull or load it")));
    }
    if let Some(subvolume) = plan.subvolumes.values().find(|it| project.home.starts_with(it))
        && plan.request.stage == Stage::Survey
    {
        require_room(subvolume, project.bytes)?;
    }
    let path = file.parent().unwrap_or(file);
    let folder = Relocation { is_copied: false, ..Relocation::new(path.to_owned(), project.home.clone()) };
    let mut folders = Vec::new();
    if let Some(subvolume) = plan.subvolumes.values().find(|it| project.home.starts_with(it)) {
        let own = filled(&project.volumes)?
            .into_iter()
            .map(|(name, path)| Relocation::new(path, subvolume.join(VOLUMES).join(name)));
        folders.extend(own.map(|it| Relocation { is_copied: false, ..it }));
    }
    if !folder.is_linked() && resolved(path) != resolved(&project.home) {
        refuse_immovable(&folder)?;
        // A folder with a Compose file has to wait for the stop, which finds the containers through that file.
        if file.exists() { folders.push(folder) } else { link(plan, Phase::Configure, folder, file) }
    }
    Ok(Relocated { arrives: !file.exists(), folders, file: file.into() })
}

fn copy(host: &mut Recorder<'_>, subvolume: &Path, folder: &Relocation) -> io::Result<()> {
    if !subvolume.exists() {
        host.create_directory(subvolume.parent().unwrap_or(subvolume), PUBLIC_DIRECTORY)?;
        host.announce(Change::Directory(subvolume.to_owned()))?;
        output(Command::new("btrfs").args(["subvolume", "create"]).arg(subvolume))?;
        std::fs::set_permissions(subvolume, std::os::unix::fs::PermissionsExt::from_mode(PUBLIC_DIRECTORY))?;
    }
    host.create_directory(&subvolume.join(VOLUMES), PRIVATE_DIRECTORY)?;
    // A closed home directory may be all that protects the project's secrets.
    for (new, old) in
        Vec::from_iter(folder.target.ancestors().zip(folder.path.ancestors()).skip(1)).into_iter().rev()
    {
        if !new.exists() {
            host.create_directory(new, PRIVATE_DIRECTORY)?;
            for program in ["chown", "chmod"] {
                output(Command::new(program).arg("--reference").args([old, new]))?;
            }
        }
    }
    host.announce(Change::Relocated(folder.clone()))?;
    folder.begin()
}

fn link(plan: &mut Plan<'_>, phase: Phase, folder: Relocation, file: &Path) {
    let own_file = Some(file.to_owned()).filter(|it| it.parent() == Some(&folder.path));
    let [path, target, original] = [&folder.path, &folder.target, &folder.original].map(|it| it.display());
    let text = match (folder.is_copied, folder.path.exists()) {
        (true, _) => format!("update the copy of {path}, link to it, and keep the original as {original}"),
        (false, true) => format!("link {path} to {target}, and keep this site's own as {original}"),
        (false, false) => format!("link {path} to {target}"),
    };
    plan.step(phase, text, move |host| {
        host.create_directory(folder.path.parent().unwrap_or(&folder.path), PUBLIC_DIRECTORY)?;
        host.announce(Change::Relocated(folder.clone()))?;
        folder.finish()?;
        // A terminal that was open in the folder is now in the original.
        own_file.map_or(Ok(()), |file| disarm(&folder.original, &file))
    });
}

fn refuse_unfit(folders: &[Relocation], belongings: &Belongings, project: &Path) -> io::Result<()> {
    let refuse = |text| Err(io::Error::other(text));
    // Docker would fill a new volume behind a link, but not give it the image's owner.
    if let Some(name) = belongings.missing.first() {
        return refuse(format!("the volume {name} does not exist yet: run `docker compose up -d` first"));
    }
    for it in folders {
        let (path, real) = (it.path.display(), resolved(&it.path));
        if it.path == project && real != it.path {
            return refuse(format!(
                "{path} leads through a link: name the Compose file in {}",
                real.display()
            ));
        }
        if it.target.exists() {
            return refuse(format!(
                "{path} would move to {0}, which has other data: if that is outdated, run `mv {0} {0}.old`",
                it.target.display()
            ));
        }
        if let Some((_, name)) = belongings.others.iter().find(|(source, _)| source.starts_with(&real)) {
            return refuse(format!(
                "the container {name} uses {path} too, and would keep the old files: stop it"
            ));
        }
        refuse_immovable(it)?;
    }
    Ok(())
}

/// Refuses a folder that the host needs, or that cannot be renamed as a whole.
fn refuse_immovable(Relocation { path, target, .. }: &Relocation) -> io::Result<()> {
    let is_shared = OF_HOST.iter().map(Path::new).chain([&**target]).any(|it| it.starts_with(path));
    if is_shared || path.parent() == Some("/home".as_ref()) || path.join(".ssh/authorized_keys").exists() {
        return Err(io::Error::other(format!(
            "all of {} would move: give the project a folder of its own",
            path.display()
        )));
    }
    let listed: serde_json::Value =
        serde_json::from_str(&output(Command::new("findmnt").args(["--json", "--list"]))?)?;
    let mut points =
        listed["filesystems"].as_array().into_iter().flatten().filter_map(|it| it["target"].as_str());
    points.find(|point| Path::new(point).starts_with(resolved(path))).map_or(Ok(()), |point| {
        Err(io::Error::other(format!(
            "no snapshot would contain the mount {point}: mount it outside {}",
            path.display()
        )))
    })
}

fn refuse_links_out(folder: &Path) -> io::Result<()> {
    // Files may vanish meanwhile, so the exit code means nothing.
    let found =
        Command::new("find").arg(folder).args(["-lname", "*..*", "-printf", r"%P\0"]).output()?.stdout;
    for name in String::from_utf8_lossy(&found).split_terminator('\0').map(Path::new) {
        let link = folder.join(name);
        if link.exists() && link.read_link().is_ok_and(|target| leads_out(name, &target)) {
            return Err(io::Error::other(format!(
                "the link {} would break: give it a full path",
                link.display()
            )));
        }
    }
    Ok(())
}

/// Whether a link at this relative path depends on where its tree is.
fn leads_out(link: &Path, target: &Path) -> bool {
    let descend = |depth: usize, part| match part {
        Component::ParentDir => depth.checked_sub(1),
        Component::Normal(_) => Some(depth + 1),
        _ => Some(depth),
    };
    target.is_relative() && link.with_file_name("").join(target).components().try_fold(0, descend).is_none()
}

/// Paths that are missing, or vanish meanwhile, count for nothing.
fn bytes_in(paths: impl Iterator<Item = PathBuf>) -> io::Result<u64> {
    let listed = Command::new("du")
        .args(["--summarize", "--block-size=1", "-H", "/dev/null"])
        .args(paths)
        .output()?
        .stdout;
    Ok(String::from_utf8_lossy(&listed)
        .lines()
        .filter_map(|line| line.split('\t').next()?.parse::<u64>().ok())
        .sum())
}

fn require_room(subvolume: &Path, bytes: u64) -> io::Result<()> {
    let path = subvolume.ancestors().skip(1).find(|it| it.exists()).unwrap_or(subvolume);
    let disk = rustix::fs::statvfs(path)?;
    let (free, needed) = (disk.f_bavail * disk.f_frsize, bytes + bytes / 5 + SPARE_BYTES);
    if free >= needed {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "the project needs {} in {}, which has {} left: free some space",
        size(needed),
        path.display(),
        size(free)
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_relative_link_above_the_top_leads_out() {
        for (link, target, expected) in [
            ("up", "../big", true),
            ("a/b", "../c", false),
            ("a/b", "./../../shop/c", true),
            ("a", "/../x", false),
        ] {
            assert_eq!(leads_out(link.as_ref(), target.as_ref()), expected, "{link} -> {target}");
        }
    }

    #[test]
    fn home_or_system_folder_never_moves() {
        for path in ["/", "/root", "/home/ann", "/var", "/opt", "/pool"] {
            let error =
                refuse_immovable(&Relocation::new(path.into(), "/pool/shop/data/x".into())).unwrap_err();
            assert!(error.to_string().contains("a folder of its own"), "{path}: {error}");
        }
    }
}

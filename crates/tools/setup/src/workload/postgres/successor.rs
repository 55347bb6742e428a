//! Gives a standby on Debian the cluster that its primary has after a major upgrade. Such a cluster is only a directory
//! of configuration, since the agent copies the data. It gets the old cluster's files, and so its port and its tuning.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use sitegate_postgres::installation::{Installation, as_user, debian_cluster};

use crate::changes::change::Change;
use crate::changes::host_file::HostFile;
use crate::changes::moves::Move;
use crate::changes::plan::Plan;
use crate::changes::record::{Phase, Recorder};

const MAIN_FILE: &str = "postgresql.conf";

pub(super) fn plan(plan: &mut Plan<'_>, server: &Installation, is_in_use: bool) -> io::Result<()> {
    let here = &plan.request.site;
    let is_standby = plan.request.sources.get(&plan.ticket).is_some_and(|it| it.site != *here);
    let Some(Move { from, to }) = plan.moves.0.get(&plan.ticket).filter(|_| is_standby).cloned() else {
        return Ok(());
    };
    plan.note(format!("{here} keeps its old data in {}; delete that once you are content", from.display()));
    let Some(old) = debian_cluster(&from) else { return Ok(()) };
    let new = debian_cluster(&to).ok_or_else(|| {
        io::Error::other(format!("create an empty cluster in {} with pg_createcluster", to.display()))
    })?;
    let [source, target] =
        [&old, &new].map(|(version, name)| PathBuf::from(format!("/etc/postgresql/{version}/{name}")));
    let mut renamed = vec![(from.display().to_string(), to.display().to_string())];
    renamed.extend(
        ["/", "-"]
            .map(|between| (format!("{}{between}{}", old.0, old.1), format!("{}{between}{}", new.0, new.1))),
    );
    let copier = Copier {
        owner: server.options.owner.clone(),
        renamed,
        head: format!("# Copied from {}.\n", source.display()),
    };
    if source == target
        || HostFile::of(&copier.owner, target.join(MAIN_FILE)).text()?.starts_with(&copier.head)
    {
        return Ok(());
    }
    if is_in_use {
        return Err(io::Error::other(format!(
            "another cluster with tables runs in {}: rename or stop it",
            to.display()
        )));
    }
    plan.step(
        Phase::Inherit,
        format!("copy the configuration in {} to {}", source.display(), target.display()),
        move |host| {
            copier.create(host, to.parent().unwrap_or(&to))?;
            copier.copy(host, &source, &target)
        },
    );
    Ok(())
}

struct Copier {
    owner: String,
    /// The names of the old cluster, each with that of the new one.
    renamed: Vec<(String, String)>,
    /// The first line of the main file. That file comes last, and so shows that the copy is complete.
    head: String,
}

impl Copier {
    fn create(&self, host: &mut Recorder<'_>, directory: &Path) -> io::Result<()> {
        let missing = Vec::from_iter(directory.ancestors().take_while(|it| !it.exists()));
        missing.into_iter().rev().try_for_each(|path| host.announce(Change::Directory(path.to_owned())))?;
        as_user(&self.owner, || fs::create_dir_all(directory))
    }

    fn copy(&self, host: &mut Recorder<'_>, source: &Path, target: &Path) -> io::Result<()> {
        if source.is_dir() {
            self.create(host, target)?;
            let mut names =
                source.read_dir()?.map(|it| Ok(it?.file_name())).collect::<io::Result<Vec<_>>>()?;
            names.sort_by_key(|name| name == MAIN_FILE);
            return names.iter().try_for_each(|name| self.copy(host, &source.join(name), &target.join(name)));
        }
        let mut bytes = as_user(&self.owner, || fs::read(source))?;
        if source.extension().is_some_and(|it| it == "conf") {
            // The file may have any encoding.
            let widened = |bytes: &[u8]| String::from_iter(bytes.iter().copied().map(char::from));
            let rename = |text: String, (old, new): &(String, String)| {
                text.replace(&widened(old.as_bytes()), &widened(new.as_bytes()))
            };
            let head = if source.ends_with(MAIN_FILE) { &*self.head } else { "" };
            bytes = head
                .bytes()
                .chain(self.renamed.iter().fold(widened(&bytes), rename).chars().map(|c| c as u8))
                .collect();
        }
        host.write(&HostFile::of(&self.owner, target), &bytes, source.metadata()?.mode() & 0o777)
    }
}

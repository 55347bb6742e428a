//! Rewinds and base backups: the only code that overwrites a data directory.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::lchown;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use sitegate_api::postgres::{InSync, ServerRole};
use sitegate_host::durable::sync_parent;
use sitegate_host::modes::{PRIVATE_DIRECTORY, create_directory};
use sitegate_host::process::{self, Environment};
use tracing::{info, warn};

use super::kept::{self, STALE_SUFFIX};
use super::report::{Finding, Reporter};
use crate::error::{Error, Result};
use crate::marks::{Marks, Side, may_take_over};
use crate::peer::Peer;
use crate::processes;
use crate::server::Server;
use crate::sql::NAME;
use crate::state::{Flag, RECOVERY_SIGNAL, STANDBY_SIGNAL};
use crate::wal::split_name;

/// Marks the programs that write into a data directory, so that the next agent can end them.
const JOB_VARIABLE: &str = "SITEGATE_POSTGRES_JOB";
/// A job's duration depends on the data. A connection that dies ends it through TCP keepalives.
const JOB_WITHIN: Duration = Duration::from_secs(30 * 24 * 3600);
pub(super) const SHUTDOWN_WITHIN: Duration = Duration::from_secs(60);
/// `pg_rewind --progress` prints this before it changes the first file.
const REWIND_BEGINS: &str = "need to copy";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Remedy {
    /// The directory is empty, or an earlier remedy was interrupted.
    Clone,
    Rewind,
    /// The directory has WAL that the primary lacks, and cannot be rewound.
    ReplaceDiverged,
    /// The directory only lacks WAL, which the primary has deleted.
    ReplaceStale,
}

pub(super) struct Rebuild<'a> {
    pub(super) server: &'a Server,
    pub(super) marks: &'a Marks,
    pub(super) reporter: &'a Reporter<'a>,
}

impl Rebuild<'_> {
    /// Applies `remedy`, and starts the standby.
    pub(super) async fn run(&self, remedy: Remedy) -> Result<()> {
        let server = self.server;
        let _lock = server.state.lock(Duration::from_secs(1)).await?;
        if server.state.gate()?.is_some() {
            return Ok(());
        }
        let mark = self.confirm_dispensable().await?;
        server.shut_down(SHUTDOWN_WITHIN).await?;
        if remedy != Remedy::Rewind || mark == InSync::Diverged || !self.rewind().await? {
            self.reporter.set(Finding::new(ServerRole::Cloning));
            self.empty(remedy == Remedy::ReplaceStale && mark != InSync::Diverged).await?;
            if mark == InSync::Diverged {
                self.marks.change(Side::Own, None, None, |_| Ok(InSync::No)).await?;
            }
            self.take_base_backup().await?;
        }
        server.state.set(Flag::Replicated, true)?;
        server.start_standby(&Peer(server).for_streaming(), &server.inherited_limits().await?)
    }

    /// Confirms that the other site has every acknowledged commit, and that no `yes` for this site is on its way. Returns this site's mark.
    async fn confirm_dispensable(&self) -> Result<InSync> {
        let (own, peer) = self.marks.read().await?;
        let dispensable = |mark: Option<&InSync>| {
            if may_take_over(mark) || peer.mark != Some(InSync::Yes) {
                return Err(Error::Blocked("the standby needs a rewind or a base backup, but may have commits that no other site has".to_owned()));
            }
            Ok(mark.cloned().unwrap_or(InSync::No))
        };
        self.marks.change(Side::Own, None, Some(own), dispensable).await
    }

    /// Returns false if the directory needs a base backup instead.
    async fn rewind(&self) -> Result<bool> {
        let (server, peer) = (self.server, Peer(self.server));
        self.reporter.set(Finding::new(ServerRole::Rewinding));
        peer.checkpoint().await?;
        if !server.state.has(Flag::Replicated) && !server.instance.discard_diverged {
            self.keep_copy().await?;
        }
        info!("rewinding to the history of {}", server.instance.peer);
        server.state.set(Flag::Rewinding, true)?;
        // The crash recovery that `pg_rewind` may run refuses a standby.
        [STANDBY_SIGNAL, RECOVERY_SIGNAL].into_iter().try_for_each(|name| server.remove(name))?;
        let mut command = server.command("pg_rewind");
        command
            .arg("--target-pgdata")
            .arg(server.data_dir())
            .arg("--config-file")
            .arg(&server.instance.layout.config_file);
        command.args(["--progress", "--source-server", &peer.for_programs()]);
        match self.job("pg_rewind", command).await {
            Ok(()) if self.has_first_wal()? => server.state.set(Flag::Rewinding, false).map(|()| true),
            Ok(()) => {
                warn!("the primary has deleted the WAL that the rewound standby needs");
                Ok(false)
            }
            Err(error) => {
                let is_untouched = matches!(&error, Error::Program { output, .. } if !output.contains(REWIND_BEGINS) && !output.contains("signal"));
                if is_untouched && peer.primary().await.is_err() {
                    return server.state.set(Flag::Rewinding, false).and(Err(error));
                }
                warn!("{error}");
                Ok(false)
            }
        }
    }

    /// A rewound directory replays from the last common checkpoint, which its `backup_label` names.
    fn has_first_wal(&self) -> Result<bool> {
        let label = self.server.read("backup_label")?;
        let first = label.split_once("(file ").and_then(|(_, rest)| split_name(rest.split(')').next()?));
        let files = self.server.wal_files()?;
        Ok(first.is_none_or(|(_, first)| files.iter().any(|(_, segment)| segment == first)))
    }

    /// Saves commits that were acknowledged here and never reached the other site.
    async fn keep_copy(&self) -> Result<()> {
        let (server, directory) = (self.server, self.directory()?);
        let (copy, unfinished) = (kept::new_path(&directory)?, kept::sibling(&directory, ".copying"));
        remove_tree(&unfinished).await?;
        self.create(&unfinished)?;
        let mut command = server.owner.command("/bin/sh".as_ref());
        command.args([
            "-c",
            "cp --archive --dereference --reflink=auto -- \"$0/.\" \"$1\" && sync --file-system -- \"$1\"",
        ]);
        command.args([&directory, &unfinished]);
        self.job("the copy of the diverged directory", command).await?;
        rename(&unfinished, &copy)?;
        warn!(
            "the data directory may have commits that the primary lacks; kept a copy in {}",
            copy.display()
        );
        server.state.set(Flag::Replicated, true)
    }

    /// Leaves an empty data directory. A stale one stays beside it until the base backup has succeeded, as the only other copy.
    async fn empty(&self, is_stale: bool) -> Result<()> {
        let (server, directory) = (self.server, self.directory()?);
        let is_empty = fs::read_dir(&directory).is_ok_and(|mut entries| entries.next().is_none());
        // A base backup writes the control file last. With one, the directory may be something that an operator has restored.
        let is_partial = server.state.has(Flag::Cloning) && !directory.join("global/pg_control").exists();
        if is_empty || !directory.exists() {
        } else if is_partial || server.instance.discard_diverged {
            server.state.set(Flag::Cloning, true)?;
            // The directory itself may be a mount point.
            let mut command = server.owner.command("/usr/bin/find".as_ref());
            command.arg(&directory).args(["-mindepth", "1", "-delete"]);
            self.job("emptying the data directory", command).await?;
        } else if is_stale {
            let stale = kept::sibling(&directory, STALE_SUFFIX);
            remove_tree(&stale).await?;
            rename(&directory, &stale)?;
        } else {
            let kept = kept::new_path(&directory)?;
            rename(&directory, &kept)?;
            warn!("the data directory has diverged from the primary; kept it as {}", kept.display());
        }
        if !directory.exists() {
            self.create(&directory)?;
        }
        server.state.set(Flag::Cloning, true)?;
        server.state.set(Flag::Rewinding, false)
    }

    async fn take_base_backup(&self) -> Result<()> {
        let server = self.server;
        info!("taking a base backup from {}", server.instance.peer);
        let mut command = server.command("pg_basebackup");
        command.arg("--pgdata").arg(server.data_dir()).args(["--dbname", &Peer(server).for_programs()]);
        command.args([
            "--no-password",
            "--checkpoint=fast",
            "--wal-method=stream",
            "--slot",
            NAME,
            "--no-manifest",
            "--no-clean",
        ]);
        self.job("pg_basebackup", command).await?;
        // An empty directory that an operator has made may be open to all, and the server refuses that.
        server.with_file("change the mode of", "", |path| {
            use std::os::unix::fs::PermissionsExt;
            let mode = path.metadata()?.permissions().mode();
            if mode & 0o027 == 0 {
                Ok(())
            } else {
                fs::set_permissions(path, fs::Permissions::from_mode(PRIVATE_DIRECTORY))
            }
        })?;
        server.state.set(Flag::Cloning, false)?;
        remove_tree(&kept::sibling(&self.directory()?, STALE_SUFFIX)).await
    }

    async fn job(&self, name: &'static str, mut command: Command) -> Result<()> {
        command.env(JOB_VARIABLE, self.server.data_dir());
        self.server.owner.output(name, command, JOB_WITHIN).await.map(drop)
    }

    /// The data directory behind any link. It must be the owner's, because root renames it.
    fn directory(&self) -> Result<PathBuf> {
        use std::os::unix::fs::MetadataExt;
        let directory = kept::resolved(self.server.data_dir());
        if directory.metadata().is_ok_and(|found| found.uid() != self.server.owner.0.uid) {
            return Err(Error::Blocked(format!(
                "{} does not belong to {}",
                directory.display(),
                self.server.instance.owner
            )));
        }
        Ok(directory)
    }

    /// The parent is not created: if it is missing, its file system is probably not mounted.
    fn create(&self, path: &Path) -> Result<()> {
        let owner = &self.server.owner;
        let as_root = |_| {
            create_directory(path, PRIVATE_DIRECTORY)
                .and_then(|()| lchown(path, Some(owner.0.uid), Some(owner.0.gid)))
        };
        owner
            .act(|| create_directory(path, PRIVATE_DIRECTORY))
            .or_else(as_root)
            .map_err(Error::file("create", path))?;
        Ok(sync_parent(path)?)
    }
}

/// Ends the programs that an earlier agent has left writing into `data_dir`.
pub(super) fn kill_jobs(data_dir: &Path) -> Result<()> {
    let ours = Environment::Has(data_dir.as_os_str().as_encoded_bytes().to_vec());
    let all = process::all().map_err(Error::file("read", "/proc".as_ref()))?;
    let mut jobs = all.iter().filter(|stat| process::environment(stat.process.pid, JOB_VARIABLE) == ours);
    jobs.try_for_each(|stat| processes::signal(stat.process, Signal::KILL))
}

fn rename(from: &Path, to: &Path) -> Result<()> {
    fs::rename(from, to).map_err(Error::file("set aside", from))?;
    Ok(sync_parent(to)?)
}

async fn remove_tree(path: &Path) -> Result<()> {
    absent_is_ok(tokio::fs::remove_dir_all(path).await).map_err(Error::file("remove", path))
}

fn absent_is_ok(removed: io::Result<()>) -> io::Result<()> {
    removed.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

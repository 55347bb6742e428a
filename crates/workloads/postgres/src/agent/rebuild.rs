//! Rewinds and base backups: the only code that overwrites a data directory.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use sitegate_api::postgres::{InSync, ServerRole};
use sitegate_host::durable::{self, sync_parent};
use sitegate_host::modes::{PRIVATE_DIRECTORY, create_directory};
use sitegate_host::process::{self, Environment};
use sitegate_replica::marks::Marks;
use sitegate_replica::report::{Pass, Reporter};
use tracing::{info, warn};

use super::outside::{self, LOST_AND_FOUND, Outside};
use super::policy::rebuild::{Reason, Remedy};
use crate::error::{Error, Result};
use crate::kept::{self, STALE_SUFFIX};
use crate::lineage::Relation;
use crate::peer::{Peer, Primary};
use crate::server::Server;
use crate::sql::NAME;
use crate::state::{Flag, RECOVERY_SIGNAL, STANDBY_SIGNAL};
use crate::wal::split_name;
use crate::{archive, bypass, cluster, processes};

/// Marks the programs that write into a data directory, so that the next agent can end them.
const JOB_VARIABLE: &str = "SITEGATE_POSTGRES_JOB";
/// The time limit of a job. Its duration depends on the data, and TCP keepalives end one whose connection has
/// died.
const JOB_WITHIN: Duration = Duration::from_secs(30 * 24 * 3600);
pub(super) const SHUTDOWN_WITHIN: Duration = Duration::from_secs(60);
/// `pg_rewind --progress` prints the first of these when it has a session, and the second before it changes a file.
const REWIND_CONNECTS: &str = "connected to server";
const REWIND_BEGINS: &str = "need to copy";
/// How many paths one `rm` gets.
const PATHS_AT_ONCE: usize = 1000;
const OUTSIDE_FILE: &str = "outside.json";

pub(super) struct Rebuild<'a> {
    pub(super) server: &'a Server,
    pub(super) marks: &'a Marks,
    pub(super) reporter: &'a Reporter,
    /// Whether a clone may come from `clone-command`. Not twice in a row: its backup may lack the WAL to
    /// catch up with.
    pub(super) may_restore: bool,
}

impl Rebuild<'_> {
    /// Rewinds or clones the standby, and starts it. `rewinds` counts the runs of `pg_rewind` that reached the
    /// primary.
    pub(super) async fn run(&self, reason: Reason, primary: &Primary, rewinds: &mut u32) -> Result<()> {
        let server = self.server;
        let _lock = server.state.lock(Duration::from_secs(1)).await?;
        if server.state.gate()?.is_some() {
            return Ok(());
        }
        let mark = self.marks.withdraw(server.instance.is_strict).await?;
        let remedy = reason.remedy(&mark);
        if remedy == Remedy::Rewind {
            Peer(server).checkpoint().await?;
        }
        info!("rebuilding the standby, because {reason}");
        server.shut_down(SHUTDOWN_WITHIN).await?;
        bypass::end(server)?;
        if remedy != Remedy::Rewind || !self.rewind(rewinds).await? {
            self.reporter.set(Pass::new(ServerRole::Cloning));
            self.empty(remedy == Remedy::ReplaceStale).await?;
            archive::forget_position(server)?;
            if mark == InSync::Diverged {
                self.marks.set_own(None, InSync::No).await?;
            }
            self.fill(primary).await?;
        }
        server.state.set(Flag::Strayed, false)?;
        server.state.set(Flag::Replicated, true)?;
        server
            .start_standby(
                &Peer(server).for_streaming(),
                Some(&primary.lineage),
                &server.inherited_limits().await?,
            )
            .await
    }

    /// Rewinds the directory. Returns false if it needs a base backup instead.
    async fn rewind(&self, rewinds: &mut u32) -> Result<bool> {
        let server = self.server;
        let peer = Peer(self.server);
        self.reporter.set(Pass::new(ServerRole::Rewinding));
        if !server.state.has(Flag::Replicated) && !server.instance.discard_diverged {
            let kept = kept::new_path(&self.directory()?)?;
            self.copy_to(&kept).await?;
            warn!(
                "the data directory may have commits that the primary lacks; kept a copy in {}",
                kept.display()
            );
            server.state.set(Flag::Replicated, true)?;
        }
        let has_archive = !server.instance.layout.setting(&server.owner, "restore_command").await?.is_empty();
        info!("rewinding to the history of {}", server.instance.pair.peer);
        server.state.set(Flag::Rewinding, true)?;
        // The crash recovery that `pg_rewind` may run refuses a standby.
        [STANDBY_SIGNAL, RECOVERY_SIGNAL].into_iter().try_for_each(|name| server.remove(name))?;
        let mut command = server.command("pg_rewind");
        command
            .arg("--target-pgdata")
            .arg(server.data_dir())
            .arg("--config-file")
            .arg(&server.instance.layout.config_file);
        command.args(["--progress", "--source-server", &peer.for_jobs()]);
        command.args(has_archive.then_some("--restore-target-wal"));
        command.envs(server.instance.layout.environment(&server.owner));
        let rewound = self.job("pg_rewind", command).await;
        let has_printed =
            |words| matches!(&rewound, Err(Error::Program { output, .. }) if output.contains(words));
        let is_untouched = matches!(rewound, Err(Error::Program { .. }))
            && !has_printed(REWIND_BEGINS)
            && !has_printed("signal");
        *rewinds += u32::from(!is_untouched || (has_printed(REWIND_CONNECTS) && peer.admits_rewind().await));
        match rewound {
            Ok(()) if has_archive || self.has_first_wal()? => {
                server.state.set(Flag::Rewinding, false).map(|()| true)
            }
            Ok(()) => {
                warn!("the primary has deleted the WAL that the rewound standby needs");
                Ok(false)
            }
            Err(error) if is_untouched => server.state.set(Flag::Rewinding, false).and(Err(error)),
            Err(error) => {
                warn!("{error}");
                Ok(false)
            }
        }
    }

    /// Whether the WAL that a rewound directory needs first is available. It replays from the last common
    /// checkpoint, which its `backup_label` names.
    fn has_first_wal(&self) -> Result<bool> {
        let label = self.server.read("backup_label")?;
        let first = label.split_once("(file ").and_then(|(_, rest)| split_name(rest.split(')').next()?));
        let files = self.server.wal_files()?;
        Ok(first.is_none_or(|(_, first)| files.iter().any(|(_, segment)| segment == first)))
    }

    /// Makes a copy that shares nothing with the data directory.
    async fn copy_to(&self, copy: &Path) -> Result<()> {
        let server = self.server;
        let directory = self.directory()?;
        let unfinished = kept::sibling(&directory, ".copying");
        remove_tree(&unfinished).await?;
        self.create(&unfinished)?;
        // The owner can neither read nor copy `lost+found`, so each link is followed by itself.
        let script = "cd -- \"$0\" && for from in . pg_wal pg_tblspc pg_tblspc/*; do [ -d \"$from\" ] || continue; mkdir -p -m 700 \"$1/$from\" && \
                      { [ \"$from\" = pg_tblspc ] || find \"$from/\" -mindepth 1 -maxdepth 1 ! -name lost+found ! -name pg_wal ! -name pg_tblspc \
                      -exec cp --archive --dereference --reflink=auto --target-directory=\"$1/$from\" -- {} +; } || exit; done";
        let mut command = server.owner.command("/bin/sh".as_ref());
        command.args(["-c", script]).args([&directory, &unfinished]);
        self.job("the copy of the data directory", command).await?;
        let finish = || {
            outside::relink(&unfinished)?;
            Ok(rustix::fs::syncfs(fs::File::open(&unfinished)?)?)
        };
        server.owner.act(finish).map_err(Error::file("finish", &unfinished))?;
        rename(&unfinished, copy)
    }

    /// Leaves an empty data directory. A stale one stays beside it until the base backup has succeeded, as
    /// the only other copy.
    async fn empty(&self, is_stale: bool) -> Result<()> {
        let server = self.server;
        let directory = self.directory()?;
        let unreadable = || Error::file("read", &directory);
        let is_empty = server.owner.act(|| outside::entries(&directory)).map_err(unreadable())?.is_empty();
        // A base backup writes the control file last. With one, the directory may be something that an
        // operator has restored.
        let is_partial = server.state.has(Flag::Cloning) && !directory.join("global/pg_control").exists();
        let stored = self.stored_outside()?;
        let outside = match stored {
            Some(stored) if is_partial => stored,
            _ => server.owner.act(|| Outside::of(&directory)).map_err(unreadable())?,
        };
        if !is_empty && !is_partial && !server.instance.discard_diverged {
            let is_unused = server.state.has(Flag::Original)
                && server.owner.act(|| cluster::has_tables(&directory)).is_ok_and(|has_tables| !has_tables);
            let aside = if is_stale {
                kept::sibling(&directory, STALE_SUFFIX)
            } else if is_unused {
                kept::unused_path(&directory)
            } else {
                kept::new_path(&directory)?
            };
            remove_tree(&aside).await?;
            // A mount point cannot be renamed.
            if outside != Outside::default() || rename(&directory, &aside).is_err() {
                self.copy_to(&aside).await?;
            }
            if is_unused {
                info!("kept the cluster without tables as {}", aside.display());
            } else if !is_stale {
                warn!("the data directory has diverged from the primary; kept it as {}", aside.display());
            }
        }
        if !directory.exists() {
            self.create(&directory)?;
        }
        self.delete(&outside).await
    }

    async fn delete(&self, outside: &Outside) -> Result<()> {
        let server = self.server;
        let directory = self.directory()?;
        self.store_outside(outside)?;
        server.state.set(Flag::Cloning, true)?;
        server.remove("global/pg_control")?;
        server.state.set(Flag::Original, false)?;
        let doomed = server.owner.act(|| Ok([outside.contents()?, outside::entries(&directory)?].concat()));
        for paths in doomed.map_err(Error::file("read", &directory))?.chunks(PATHS_AT_ONCE) {
            let mut command = server.owner.command("/bin/rm".as_ref());
            command.args(["--recursive", "--force", "--"]).args(paths);
            self.job("emptying the data directory", command).await?;
        }
        server.state.set(Flag::Rewinding, false)
    }

    fn stored_outside(&self) -> Result<Option<Outside>> {
        let bytes = durable::read(&self.server.state.durable_file(OUTSIDE_FILE))?;
        Ok(bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
    }

    fn store_outside(&self, outside: &Outside) -> Result<()> {
        let path = self.server.state.durable_file(OUTSIDE_FILE);
        let bytes = serde_json::to_vec(outside).map_err(|error| Error::file("write", &path)(error.into()))?;
        Ok(durable::write(&path, &bytes)?)
    }

    /// Checks the directories outside the data directory, and returns those that the clone will fill. It
    /// refuses before `pg_basebackup` would, which forces a checkpoint at the primary first.
    async fn prepare_outside(&self) -> Result<Outside> {
        let server = self.server;
        let wal = self.stored_outside()?.and_then(|stored| stored.wal);
        let outside = Outside { wal, versions: Vec::new(), filled: Peer(server).tablespaces().await? };
        for directory in outside.filled.iter().chain(&outside.wal).chain([&self.directory()?]) {
            // `fsck` creates `lost+found` again.
            let _ = server.owner.act(|| fs::remove_dir(directory.join(LOST_AND_FOUND)));
            let first = server
                .owner
                .act(|| Ok(fs::read_dir(directory)?.next().transpose()?.map(|entry| entry.path())));
            if let Ok(Some(path)) = first {
                return Err(Error::Blocked(format!(
                    "a base backup needs an empty directory; move {} away",
                    path.display()
                )));
            }
        }
        self.store_outside(&outside).map(|()| outside)
    }

    /// Runs `clone-command`, and tests that the primary descends from its result.
    async fn restore(&self, program: &str, arguments: &[String], primary: &Primary) -> Result<()> {
        let server = self.server;
        info!("cloning with {program}");
        let mut command = server.owner.command(program.as_ref());
        command
            .args(arguments)
            .envs(server.instance.layout.environment(&server.owner))
            .env("PGDATA", server.data_dir());
        self.job("clone-command", command).await?;
        let control = server.control().await?;
        // The backup's own history file may be only in the archive.
        let (timeline, end) = control.reached()?;
        if control.system()? == primary.system
            && primary.lineage.at(timeline, end).relation_to(&primary.lineage) == Relation::Follows
        {
            return Ok(());
        }
        Err(Error::Blocked(
            "clone-command has restored a backup that is not from the primary's history".to_owned(),
        ))
    }

    async fn take_base_backup(&self, wal: Option<&Path>) -> Result<()> {
        let server = self.server;
        info!("taking a base backup from {}", server.instance.pair.peer);
        let mut command = server.command("pg_basebackup");
        command.arg("--pgdata").arg(server.data_dir()).args(["--dbname", &Peer(server).for_jobs()]);
        command.args([
            "--no-password",
            "--checkpoint=fast",
            "--wal-method=stream",
            "--slot",
            NAME,
            "--no-manifest",
            "--no-clean",
        ]);
        if let Some(wal) = wal {
            command.arg("--waldir").arg(wal);
        }
        command.args(server.instance.max_rate.map(|bytes| format!("--max-rate={}k", bytes >> 10)));
        self.job("pg_basebackup", command).await
    }

    /// Clones the primary into the empty data directory.
    async fn fill(&self, primary: &Primary) -> Result<()> {
        let server = self.server;
        let outside = self.prepare_outside().await?;
        let mut is_restored = false;
        if let Some((program, arguments)) =
            server.instance.clone_command.split_first().filter(|_| self.may_restore)
        {
            let restored = self.restore(program, arguments, primary).await;
            is_restored = restored.inspect_err(|error| warn!("{error}")).is_ok();
            if !is_restored {
                self.delete(&outside).await?;
            }
        }
        if !is_restored {
            self.take_base_backup(outside.wal.as_deref()).await?;
        }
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
        self.store_outside(&Outside::default())?;
        remove_tree(&kept::sibling(&self.directory()?, STALE_SUFFIX)).await
    }

    async fn job(&self, name: &'static str, mut command: Command) -> Result<()> {
        command.env(JOB_VARIABLE, self.server.data_dir());
        self.server.owner.output(name, command, JOB_WITHIN).await.map(drop)
    }

    /// The data directory behind any link. It must be the owner's, because root renames it.
    fn directory(&self) -> Result<PathBuf> {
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

    /// Creates the data directory, but not its parent: if that is missing, its file system is probably not
    /// mounted.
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

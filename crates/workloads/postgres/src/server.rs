//! The local server: its files, its start and stop, and sessions with it.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use sitegate_host::durable;
use sitegate_host::modes::PRIVATE_FILE;
use sitegate_host::process::{self, Process};
use sitegate_replica::disk::Disks;
use tokio::time::{Instant, sleep};

use crate::control::{Control, INHERITED_LIMITS, RECOVERY_TARGETS};
use crate::error::{Error, Result};
use crate::instance::Instance;
use crate::layout::QUICK_PROGRAM_WITHIN;
use crate::lineage::Lineage;
use crate::owner::Owner;
use crate::processes::{self, DirectoryId};
use crate::sql::{AWAITED_SLOTS, NAME, Session};
use crate::state::{Flag, RECOVERY_SIGNAL, STANDBY_SIGNAL, State};
use crate::wal::{Lsn, split_name};

pub(crate) const AUTO_CONF: &str = "postgresql.auto.conf";
const TIMELINE_OPTION: &str = "--recovery_target_timeline=";
/// The polling interval while a client is waiting for the server.
pub(crate) const POLL_EVERY: Duration = Duration::from_millis(4);
/// How often a shutdown is checked for having written its checkpoint.
const SHUTDOWN_CHECK_EVERY: Duration = Duration::from_millis(500);
/// How long the archiver may take for a segment before it counts as stuck.
pub(crate) const ARCHIVE_WITHIN: Duration = Duration::from_secs(30);
/// How long a standby in recovery must refuse sessions before it is promoted without one.
const CLOSED_AFTER: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub(crate) struct Server {
    pub(crate) instance: Instance,
    pub(crate) owner: Owner,
    pub(crate) state: State,
    /// Whether a start copies the beginning of the server's log, for [`start_log`](Self::start_log).
    pub(crate) records_log: bool,
}

impl Server {
    pub(crate) fn new(instance: Instance) -> Result<Self> {
        Ok(Self {
            owner: Owner::find(&instance.owner)?,
            state: State::of(&instance.layout.data_dir),
            instance,
            records_log: false,
        })
    }

    /// The server that the agent has published for `data_dir`.
    pub(crate) fn published(data_dir: &Path) -> Result<Self> {
        Self::new(Instance::published(&State::of(data_dir))?)
    }

    pub(crate) fn data_dir(&self) -> &Path {
        &self.instance.layout.data_dir
    }

    /// One of PostgreSQL's programs.
    pub(crate) fn command(&self, program: &str) -> Command {
        self.owner.command(&self.instance.layout.bin_dir.join(program))
    }

    /// Accesses a file of the data directory as its owner.
    pub(crate) fn with_file<T: Send>(
        &self,
        operation: &'static str,
        name: &str,
        work: impl FnOnce(&Path) -> io::Result<T> + Send,
    ) -> Result<T> {
        let path = self.data_dir().join(name);
        self.owner.act(|| work(&path)).map_err(Error::file(operation, &path))
    }

    /// Reads a file of the data directory. One that does not exist counts as empty.
    pub(crate) fn read(&self, name: &str) -> Result<String> {
        self.with_file("read", name, |path| match fs::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
            // Every byte is one character, so that a file in any encoding can be written back.
            read => Ok(read?.into_iter().map(char::from).collect()),
        })
    }

    /// Writes a file of the data directory, in the encoding of [`read`](Self::read).
    pub(crate) fn write(&self, name: &str, text: &str) -> Result<()> {
        let bytes: Vec<u8> = text.chars().filter_map(|c| u8::try_from(c).ok()).collect();
        self.with_file("write", name, |path| {
            durable::write_with_mode(path, &bytes, PRIVATE_FILE).map_err(|error| error.source)
        })
    }

    /// Removes a file of the data directory, if it exists.
    pub(crate) fn remove(&self, name: &str) -> Result<()> {
        self.with_file("remove", name, |path| match fs::remove_file(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| durable::sync_parent(path).map_err(|error| error.source)),
        })
    }

    pub(crate) fn is_restored(&self) -> bool {
        self.has_file(RECOVERY_SIGNAL)
    }

    pub(crate) fn has_file(&self, name: &str) -> bool {
        self.with_file("look at", name, Path::try_exists).unwrap_or(false)
    }

    /// Whether the server was last a primary, and has been shut down cleanly.
    pub(crate) async fn is_stopped_primary(&self) -> bool {
        !self.is_standby() && self.control().await.is_ok_and(|control| control.has_state("shut down"))
    }

    /// Whether the server is a primary as the set-up has stopped it. Any recovery would empty its unlogged tables, so it
    /// is not started as a standby.
    pub(crate) async fn is_original_primary(&self) -> bool {
        self.state.has(Flag::Original) && !self.is_restored() && self.is_stopped_primary().await
    }

    /// Whether the server has data, and no rewind or clone is unfinished.
    pub(crate) fn is_whole(&self) -> Result<bool> {
        // `pg_upgrade --link` leaves the old cluster so.
        let is_spent = self.has_file("global/pg_control.old") && !self.has_file("global/pg_control");
        Ok(!self.read("PG_VERSION")?.is_empty() && !is_spent && !self.state.is_rebuilding())
    }

    pub(crate) async fn control(&self) -> Result<Control> {
        let mut command = self.command("pg_controldata");
        command.arg(self.data_dir());
        self.owner.output("pg_controldata", command, QUICK_PROGRAM_WITHIN).await.map(Control)
    }

    /// The timeline and the segment of each WAL file.
    pub(crate) fn wal_files(&self) -> Result<Vec<(u32, String)>> {
        let names = self.list("pg_wal")?;
        let split = names.iter().filter_map(|name| split_name(name));
        Ok(split.map(|(timeline, segment)| (timeline, segment.to_owned())).collect())
    }

    /// The names in a directory.
    pub(crate) fn list(&self, directory: &str) -> Result<Vec<String>> {
        self.with_file("read", directory, |path| {
            fs::read_dir(path)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
        })
    }

    /// How many files wait for the archiver.
    pub(crate) fn unarchived(&self) -> Result<usize> {
        Ok(self.list("pg_wal/archive_status")?.iter().filter_map(|name| name.strip_suffix(".ready")).count())
    }

    /// Whether `archive_command` has used up its time for one file. The time counts from the command's start, so
    /// the steps of a hand-over do not each wait that long.
    pub(crate) fn is_archiver_stuck(&self) -> bool {
        let command = processes::command_of(self.data_dir(), "archiver").ok().flatten();
        command.is_some_and(|command| processes::age(command) >= ARCHIVE_WITHIN)
    }

    pub(crate) fn disks(&self) -> Disks {
        Disks::new(self.state.runtime_file(""), self.instance.standby_timeout)
    }

    /// Why a disk is too full for a promotion. This also updates the list of directories, because tablespaces come and go.
    pub(crate) fn full_disk(&self) -> Option<String> {
        let mut directories = vec![self.data_dir().to_owned(), self.data_dir().join("pg_wal")];
        let list = |path: &Path| Ok(Vec::from_iter(fs::read_dir(path)?.flatten().map(|it| it.path())));
        directories.extend(self.with_file("read", "pg_tblspc", list).unwrap_or_default());
        let disks = self.disks();
        // After an error, the last list stays.
        let _ = disks.watch(&directories);
        disks.lack_of_room()
    }

    /// The server's lineage. `replayed` is the position of a running standby.
    pub(crate) fn lineage(&self, control: &Control, replayed: Option<Lsn>) -> Result<Lineage> {
        let (timeline, reached) = control.reached()?;
        let end = replayed.unwrap_or(reached);
        // The timeline of a standby is in the control file only after a restartpoint.
        let timeline = if let Some(pinned) = self.pinned_timeline()? {
            timeline.max(pinned)
        } else {
            // An earlier release has let it follow the latest timeline. How far a stopped standby has
            // received is not known.
            let segment =
                replayed.map(|end| control.segment_bytes().map(|bytes| end.segment(bytes))).transpose()?;
            let begun = self
                .wal_files()?
                .into_iter()
                .filter(|(_, other)| segment.as_ref().is_none_or(|last| other <= last));
            begun.map(|(timeline, _)| timeline).fold(timeline, u32::max)
        };
        Lineage::new(timeline, &self.read(&history_file(timeline))?, end)
    }

    /// The only timeline that the server was last started to follow. With `latest`, it would follow whatever
    /// is in the WAL archive.
    ///
    /// It is an option on the command line, because backups and replicas would inherit a setting in a file.
    pub(crate) fn pinned_timeline(&self) -> Result<Option<u32>> {
        let options = self.read("postmaster.opts")?;
        Ok(options.split_once(TIMELINE_OPTION).and_then(|(_, rest)| rest.split('"').next()?.parse().ok()))
    }

    pub(crate) async fn connect(&self) -> Result<Session> {
        Session::local(&self.owner, &self.read("postmaster.pid")?).await
    }

    /// Waits for a server that is starting, and for `absent_for` also for one that has not been started yet.
    ///
    /// `None` for a standby that works but gives no session. It may have no connection left. Or it stays
    /// closed until a transaction with more than 64 savepoints has ended, which never happens if its primary
    /// is gone.
    pub(crate) async fn connect_when_up(&self, absent_for: Duration) -> Result<Option<Session>> {
        let began = Instant::now();
        let mut pause = POLL_EVERY;
        loop {
            match self.connect().await {
                Err(Error::NotReady)
                    if began.elapsed() > CLOSED_AFTER && self.is_closed_standby().await? =>
                {
                    return Ok(None);
                }
                Err(Error::Full) if self.is_standby() => return Ok(None),
                Err(Error::NotReady) => {}
                Err(Error::NotRunning) if began.elapsed() < absent_for || self.is_launching()? => {}
                connected => return connected.map(Some),
            }
            sleep(pause).await;
            // The server logs every attempt.
            pause = (pause * 3 / 2).min(Duration::from_millis(250));
        }
    }

    /// Whether a postmaster runs that has not written its pid file yet.
    fn is_launching(&self) -> Result<bool> {
        Ok(self.postmaster()?.is_none() && processes::has_postmaster(self.data_dir())?)
    }

    async fn is_closed_standby(&self) -> Result<bool> {
        let is_starting =
            self.read("postmaster.pid")?.lines().nth(7).is_some_and(|status| status.trim() == "starting");
        Ok(is_starting && self.is_standby() && self.control().await?.can_be_promoted())
    }

    /// Whether the next start, or the server that runs, is in recovery.
    pub(crate) fn is_standby(&self) -> bool {
        self.has_file(STANDBY_SIGNAL)
    }

    /// Promotes the standby as `pg_ctl promote` does, with these settings, and waits for the end of its
    /// recovery.
    pub(crate) async fn promote_by_signal(&self, settings: &[(&str, &str)]) -> Result<()> {
        let postmaster = self.postmaster()?.ok_or(Error::NotRunning)?;
        self.edit(&[], settings)?;
        processes::signal(postmaster, Signal::HUP)?;
        self.write("promote", "")?;
        processes::signal(postmaster, Signal::USR1)?;
        while self.is_standby() || !self.control().await?.has_state("in production") {
            if !processes::is_alive(postmaster) {
                return Err(Error::NotRunning);
            }
            sleep(POLL_EVERY * 10).await;
        }
        Ok(())
    }

    /// Whether a server that does not answer is overloaded rather than stuck: it runs, or has written WAL
    /// `within` that time.
    pub(crate) fn is_busy(&self, within: Duration) -> Result<bool> {
        let state = |process: Process| process::stat(process.pid).map(|stat| stat.state);
        if self.postmaster()?.and_then(state).is_none_or(|state| matches!(state, b'T' | b't')) {
            return Ok(false);
        }
        let is_recent =
            |entry: fs::DirEntry| Some(entry.metadata().ok()?.modified().ok()?.elapsed().ok()? < within);
        Ok(processes::of(self.data_dir())?.into_iter().any(|process| state(process) == Some(b'R'))
            || self.with_file("read", "pg_wal", |path| {
                Ok(fs::read_dir(path)?.flatten().any(|entry| is_recent(entry) == Some(true)))
            })?)
    }

    /// Starts the server as a standby that would be synchronous if it were promoted. It streams from
    /// `upstream`, if that is not empty.
    ///
    /// It follows the timeline of `primary`, which must descend from its own, or else stays on its own.
    pub(crate) async fn start_standby(
        &self,
        upstream: &str,
        primary: Option<&Lineage>,
        limits: &[String],
    ) -> Result<()> {
        self.write(STANDBY_SIGNAL, "")?;
        if !upstream.is_empty() {
            self.remove(RECOVERY_SIGNAL)?;
        }
        let mut options = limits.to_vec();
        if !self.is_restored() {
            let lineage = match primary {
                Some(primary) => primary.clone(),
                None => self.lineage(&self.control().await?, None)?,
            };
            if primary.is_some() && lineage.timeline > 1 {
                self.write(
                    &history_file(lineage.timeline),
                    &lineage.history.bytes().map(char::from).collect::<String>(),
                )?;
            }
            self.edit(&RECOVERY_TARGETS, &[])?;
            options.push(format!("{TIMELINE_OPTION}{}", lineage.timeline));
        }
        self.configure(upstream)?;
        self.spawn(&options)
    }

    /// Starts the server in the role that its files give it.
    pub(crate) fn spawn(&self, options: &[String]) -> Result<()> {
        let mut command = self.instance.layout.postgres(&self.owner);
        command
            .args(options)
            .current_dir(self.data_dir())
            .envs(self.instance.layout.environment(&self.owner));
        if self.records_log {
            command.stderr(self.relay()?);
        }
        self.owner.detach(&mut command)
    }

    pub(crate) fn start_log(&self) -> PathBuf {
        self.state.runtime_file("start.log")
    }

    /// A pipe that passes the log on, and copies its first lines.
    fn relay(&self) -> Result<io::PipeWriter> {
        let path = self.start_log();
        let file = fs::File::options().write(true).create(true).truncate(true).mode(PRIVATE_FILE).open(&path);
        let (reader, writer) = io::pipe().map_err(Error::file("create a pipe for", &path))?;
        let mut relay = self.owner.command("/bin/sh".as_ref());
        relay.args(["-c", "sed --unbuffered -e 'w /dev/stderr' -e 2000q; exec cat >&2"]);
        relay.stdin(reader).stdout(file.map_err(Error::file("create", &path))?);
        self.owner.detach(&mut relay).map(|()| writer)
    }

    /// The options without which a standby refuses to start, because its configuration has lower limits than
    /// its last primary had.
    pub(crate) async fn inherited_limits(&self) -> Result<Vec<String>> {
        let control = self.control().await?;
        let mut options = Vec::new();
        for (setting, field) in INHERITED_LIMITS {
            let needed = control.field::<u32>(field)?;
            let configured = self.instance.layout.setting(&self.owner, setting).await?;
            options.extend(
                configured
                    .parse()
                    .is_ok_and(|limit: u32| limit < needed)
                    .then(|| format!("--{setting}={needed}")),
            );
        }
        options.sort();
        Ok(options)
    }

    /// The recovery target that the configuration files set.
    pub(crate) async fn recovery_target(&self) -> Result<Option<&'static str>> {
        for name in RECOVERY_TARGETS {
            if !self.instance.layout.setting(&self.owner, name).await?.is_empty() {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }

    /// Makes a running standby stream from `upstream`. Returns whether that is a change.
    pub(crate) fn attach(&self, upstream: &str) -> Result<bool> {
        let is_changed = self.configure(upstream)?;
        if is_changed {
            self.reload()?;
        }
        Ok(is_changed)
    }

    /// Makes a running server read its configuration files again.
    pub(crate) fn reload(&self) -> Result<()> {
        self.postmaster()?.map_or(Ok(()), |postmaster| processes::signal(postmaster, Signal::HUP))
    }

    fn configure(&self, upstream: &str) -> Result<bool> {
        let upstream: String = upstream.bytes().map(char::from).collect();
        let settings = [
            ("synchronous_standby_names", NAME),
            ("primary_conninfo", &upstream),
            ("primary_slot_name", NAME),
            ("wal_retrieve_retry_interval", "1s"),
        ];
        self.edit(&[AWAITED_SLOTS], &settings)
    }

    /// Removes and sets settings in postgresql.auto.conf. Returns whether that is a change.
    pub(crate) fn edit(&self, removed: &[&str], settings: &[(&str, &str)]) -> Result<bool> {
        let before = self.read(AUTO_CONF)?;
        let after = with_settings(&before, removed, settings);
        // The order differs after each edit of other settings.
        let lines = |text: &str| text.lines().map(str::to_owned).collect::<BTreeSet<_>>();
        (lines(&after) != lines(&before))
            .then(|| self.write(AUTO_CONF, &after))
            .transpose()
            .map(|written| written.is_some())
    }

    pub(crate) fn postmaster(&self) -> Result<Option<Process>> {
        let pid = self.read("postmaster.pid")?.lines().next().and_then(|line| line.trim().parse().ok());
        let Some(stat) = pid.and_then(process::stat) else { return Ok(None) };
        // After a crash, the pid may be another program's.
        Ok(processes::of(self.data_dir())?.contains(&stat.process).then_some(stat.process))
    }

    /// A fast shutdown. Kills what is left after `within`, or when only a standby that does not answer or a
    /// stuck archiver delays the end.
    pub(crate) async fn shut_down(&self, within: Duration) -> Result<()> {
        if let Some(postmaster) = self.postmaster()? {
            processes::signal(postmaster, Signal::INT)?;
            let mut until = Instant::now() + within;
            let mut check_at = Instant::now() + SHUTDOWN_CHECK_EVERY;
            while processes::is_alive(postmaster) && Instant::now() < until {
                sleep(POLL_EVERY).await;
                if Instant::now() >= check_at {
                    check_at = Instant::now() + SHUTDOWN_CHECK_EVERY;
                    if self.control().await.is_ok_and(|control| control.shutdown_checkpoint().is_some()) {
                        until = until.min(Instant::now() + self.patience_after_checkpoint());
                    }
                }
            }
        }
        let Some(directory) = DirectoryId::of(self.data_dir())? else { return Ok(()) };
        processes::kill_all(directory).await?;
        while !processes::remains(self.data_dir())?.is_empty() {
            sleep(POLL_EVERY).await;
        }
        Ok(())
    }

    /// How long a shutdown that has written its checkpoint may still need for the standby and the archive.
    fn patience_after_checkpoint(&self) -> Duration {
        let for_standby = self.instance.standby_timeout;
        if self.is_archiver_stuck() {
            let has_sent_all = matches!(processes::of_kind(self.data_dir(), "walsender"), Ok(None));
            if has_sent_all { Duration::ZERO } else { for_standby }
        } else if self.unarchived().is_ok_and(|count| count > 0) {
            // Perhaps no other server would archive what is left. An archiver that fails ends by itself.
            for_standby.max(ARCHIVE_WITHIN)
        } else {
            for_standby
        }
    }
}

pub(crate) fn history_file(timeline: u32) -> String {
    format!("pg_wal/{timeline:08X}.history")
}

/// The text of a configuration file without the `removed` settings, and in which `settings` have these
/// values.
pub(crate) fn with_settings(text: &str, removed: &[&str], settings: &[(&str, &str)]) -> String {
    let is_ours = |line: &str| {
        let name = line.trim_start().split(['=', ' ', '\t']).next().unwrap_or_default();
        removed
            .iter()
            .chain(settings.iter().map(|(ours, _)| ours))
            .any(|ours| ours.eq_ignore_ascii_case(name))
    };
    let kept = text.lines().filter(|line| !is_ours(line)).map(|line| format!("{line}\n"));
    let ours = settings
        .iter()
        .map(|(name, value)| format!("{name} = '{}'\n", value.replace('\\', "\\\\").replace('\'', "''")));
    kept.chain(ours).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_replace_their_earlier_values_and_nothing_else() {
        let settings = [("primary_conninfo", r"options='-c a\b'")];
        let text = with_settings(
            "# primary_conninfo\n Primary_Conninfo='x'\nrecovery_target_xid 7\nwork_mem = '8MB'",
            &RECOVERY_TARGETS,
            &settings,
        );
        assert_eq!(
            text,
            "# primary_conninfo\nwork_mem = '8MB'\nprimary_conninfo = 'options=''-c a\\\\b'''\n"
        );
        assert_eq!(with_settings(&text, &[], &settings), text);
    }
}

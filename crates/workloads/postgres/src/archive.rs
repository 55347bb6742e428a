//! Keeps the WAL archive free of gaps when the primary changes.
//!
//! Only a primary archives, and a standby recycles WAL as if it were archived. So each server, in either
//! role, holds a slot at the first segment that the pair has not archived, and stores that position. A new
//! primary looks for each file from there on in the archive. It gives the missing ones to its archiver, and
//! records those that it lacks too as a gap.

use std::time::Duration;

use rustix::process::Signal;
use sitegate_host::durable;
use tracing::{info, warn};

use crate::error::{Error, Result};
use crate::lineage::Lineage;
use crate::peer::Peer;
use crate::replication::Receiving;
use crate::server::{Server, history_file};
use crate::sql::{ARCHIVE_SLOT, Session};
use crate::wal::{Lsn, split_name};
use crate::{bypass, processes};

/// Where a file from the archive is put, only to be deleted.
const PROBE: &str = "pg_wal/sitegate.probe";
const COMMAND_WITHIN: Duration = Duration::from_secs(300);
/// The position before which all WAL is archived. Unlike the slot, it outlasts `max_slot_wal_keep_size` and a
/// rewind.
const POSITION: &str = "archived";
/// The names of the files that neither this server nor the archive has, one to a line.
const GAP: &str = "archive-gap";

struct Archive<'a> {
    server: &'a Server,
    session: &'a Session,
    restore_command: String,
    archive_command: String,
    segment_bytes: u64,
}

/// One round of keeping the archive complete. A primary begins with the files of its predecessor, unless an
/// earlier round `has_succeeded`.
pub(crate) async fn keep(
    server: Server,
    session: Session,
    has_gate: bool,
    has_succeeded: bool,
) -> Result<()> {
    let row = session.run(&format!("SELECT pg_is_in_recovery(), (SELECT restart_lsn {})", slot())).await?;
    let is_standby = row.is_true(0);
    if is_standby == has_gate {
        return Err(Error::NotReady);
    }
    let Some(archive) = Archive::of(&server, &session).await? else {
        session.run(&format!("SELECT pg_drop_replication_slot(slot_name) {}", slot())).await?;
        server.state.remove_durable(GAP)?;
        return forget_position(&server);
    };
    session.ensure_slot(ARCHIVE_SLOT).await?;
    let stored = stored_position(&server)?;
    let position = if is_standby {
        archive.unarchived_at_standby(stored).await?
    } else {
        if let Some(from) = stored.or(row.get(1)).filter(|_| !has_succeeded) {
            archive.complete(from).await?;
        }
        archive.unarchived_at_primary(stored).await?
    };
    if stored != Some(position) {
        durable::write(&server.state.durable_file(POSITION), position.to_string().as_bytes())?;
    }
    let until = if is_standby {
        format!("least('{position}', pg_last_wal_replay_lsn())")
    } else {
        format!("'{position}'")
    };
    let advance = format!(
        "SELECT pg_replication_slot_advance(slot_name, {until}) {} AND restart_lsn < {until}",
        slot()
    );
    session.run(&advance).await?;
    archive.shrink_gap(stored_gap(&server)?).await
}

/// Gives the archiver the files that the last primary has left, if the agent has not got past them yet. Otherwise
/// it makes no request to the archive.
pub(crate) async fn adopt_leftovers(server: &Server, session: &Session) -> Result<()> {
    if let Some(from) = stored_position(server)?
        && let Some(archive) = Archive::of(server, session).await?
        && !archive.lineage().await?.finished_files(from, archive.segment_bytes).is_empty()
    {
        archive.complete(from).await?;
    }
    Ok(())
}

/// The operator's `restore_command`, if there is one, also while the server bypasses it.
pub(crate) async fn restore_command(session: &Session) -> Result<Option<String>> {
    let sql = format!(
        "SELECT coalesce(nullif(current_setting('restore_command'), '{0}'), (SELECT setting FROM pg_file_settings
             WHERE lower(name) = 'restore_command' AND setting <> '{0}' ORDER BY seqno DESC LIMIT 1))",
        bypass::COMMAND
    );
    Ok(session.run(&sql).await?.get(0).filter(|command: &String| !command.is_empty()))
}

/// Copies the history files of later timelines, such as those of a restore test, from the archive. A promotion
/// that does not read the archive then still chooses an unused timeline.
pub(crate) async fn fetch_timelines(server: &Server, restore_command: &str) -> Result<()> {
    let names = server.list("pg_wal")?;
    let known = names.iter().filter_map(|name| u32::from_str_radix(name.strip_suffix(".history")?, 16).ok());
    let scratch = own_probe();
    for timeline in known.max().unwrap_or(1).saturating_add(1)..u32::MAX {
        let line = filled_in(restore_command, &format!("{timeline:08X}.history"), &scratch);
        let is_found = run(server, "restore_command", &line).await;
        let text = server.read(&scratch)?;
        server.remove(&scratch)?;
        // A promotion may have written that file meanwhile.
        if !is_found? || text.is_empty() || server.has_file(&history_file(timeline)) {
            break;
        }
        server.write(&history_file(timeline), &text)?;
    }
    Ok(())
}

/// Deletes the stored position, for a server without an archive or with new data.
pub(crate) fn forget_position(server: &Server) -> Result<()> {
    server.state.remove_durable(POSITION)
}

/// The problem that lasts until the archive has the missing files, or an operator has taken a new backup.
pub(crate) fn gap(server: &Server) -> Option<String> {
    Some(format!(
        "the WAL archive lacks {}, so no restore gets past it; take a new backup, and delete {}",
        stored_gap(server).ok()?.first()?,
        server.state.durable_file(GAP).display()
    ))
}

fn stored(server: &Server, name: &str) -> Result<String> {
    let bytes = durable::read(&server.state.durable_file(name))?.unwrap_or_default();
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn stored_position(server: &Server) -> Result<Option<Lsn>> {
    Ok(stored(server, POSITION)?.trim().parse().ok())
}

fn stored_gap(server: &Server) -> Result<Vec<String>> {
    Ok(stored(server, GAP)?.lines().filter(|name| split_name(name).is_some()).map(str::to_owned).collect())
}

impl<'a> Archive<'a> {
    /// `None` unless the server archives as a primary only, and can read the archive.
    async fn of(server: &'a Server, session: &'a Session) -> Result<Option<Self>> {
        let sql = "SELECT current_setting('archive_mode') = 'on', current_setting('archive_command'),
                       pg_size_bytes(current_setting('wal_segment_size'))";
        let row = session.run(sql).await?;
        let Some(restore_command) = restore_command(session).await?.filter(|_| row.is_true(0)) else {
            return Ok(None);
        };
        Ok(Some(Self {
            server,
            session,
            restore_command,
            archive_command: row.require(1)?,
            segment_bytes: row.require(2)?,
        }))
    }

    /// The beginning of the first segment that is not archived. A segment is marked for the archiver only a
    /// moment after its end.
    async fn unarchived_at_primary(&self, stored: Option<Lsn>) -> Result<Lsn> {
        let row = self
            .session
            .run("SELECT pg_current_wal_flush_lsn(), pg_walfile_name(pg_current_wal_lsn())")
            .await?;
        let Lsn(flushed) = row.require(0)?;
        let name: String = row.require(1)?;
        let current = Lsn(flushed - flushed % self.segment_bytes);
        let last = Lsn(current.0.saturating_sub(self.segment_bytes));
        let name = format!("{:.8}{}", name, last.segment(self.segment_bytes));
        let is_unmarked =
            self.server.has_file(&format!("pg_wal/{name}")) && !self.server.has_file(&status(&name, "done"));
        let waiting = self.waiting(stored, current)?.first().map(|(begin, _)| *begin);
        Ok(waiting.unwrap_or(current).min(if is_unmarked { last } else { current }))
    }

    /// The first unarchived position at a standby, which is the primary's. Before it, this server may have
    /// files from its own time as primary that the other one never had, so it archives those itself.
    async fn unarchived_at_standby(&self, stored: Option<Lsn>) -> Result<Lsn> {
        if !Receiving::of(self.session).await?.is_streaming {
            return Err(Error::NotReady);
        }
        let Lsn(position) = Peer(self.server).first_unarchived(self.segment_bytes).await?;
        let position = Lsn(position - position % self.segment_bytes);
        for (begin, name) in
            self.waiting(stored, position)?.into_iter().filter(|(begin, _)| *begin < position)
        {
            if !self.has(&name).await? && !self.store(&name).await? {
                return Ok(begin);
            }
            self.mark(&name, "done", "ready")?;
        }
        Ok(position)
    }

    /// The segments that are marked for the archiver, in order, each with its beginning.
    ///
    /// Those before the `stored` position do not count: PostgreSQL also marks old ones, from before there was
    /// an archive.
    fn waiting(&self, stored: Option<Lsn>, current: Lsn) -> Result<Vec<(Lsn, String)>> {
        // A restore leaves the stored position in the future.
        let least = stored.filter(|stored| *stored <= current).unwrap_or_default();
        let segment = |file: String| {
            let name = file.strip_suffix(".ready")?;
            Some((Lsn::of_segment(split_name(name)?.1, self.segment_bytes)?, name.to_owned()))
        };
        let mut waiting: Vec<_> =
            self.server.list("pg_wal/archive_status")?.into_iter().filter_map(segment).collect();
        waiting.retain(|(begin, _)| *begin >= least);
        waiting.sort();
        Ok(waiting)
    }

    /// The timelines that lead to a primary's position.
    async fn lineage(&self) -> Result<Lineage> {
        let sql = "SELECT pg_current_wal_lsn(), ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint";
        let row = self.session.run(sql).await?;
        let timeline = row.require(1)?;
        Lineage::new(timeline, &self.server.read(&history_file(timeline))?, row.require(0)?)
    }

    /// Makes the archiver store the files of earlier timelines, `from` that position on. Repeating it does no
    /// harm.
    async fn complete(&self, from: Lsn) -> Result<()> {
        let lineage = self.lineage().await?;
        let mut missing = Vec::new();
        // A restore finds the latest timeline only through an unbroken series of history files.
        for (timeline, _) in lineage.forks.iter().rev() {
            let name = format!("{timeline:08X}.history");
            if !self.server.has_file(&history_file(*timeline)) || self.has(&name).await? {
                break;
            }
            missing.push(name);
        }
        let mut gap = stored_gap(self.server)?;
        for name in lineage.finished_files(from, self.segment_bytes) {
            if !self.server.has_file(&format!("pg_wal/{name}")) {
                gap.push(name);
            } else if !self.has(&name).await? {
                missing.push(name);
            }
        }
        missing.iter().try_for_each(|name| self.mark(name, "ready", "done"))?;
        if !missing.is_empty() {
            info!(
                "archiving {} files that {} has not archived",
                missing.len(),
                self.server.instance.pair.peer
            );
            // The archiver would otherwise sleep for up to a minute.
            if let Some(archiver) = processes::of_kind(self.server.data_dir(), "archiver")? {
                processes::signal(archiver, Signal::USR1)?;
            }
        }
        self.shrink_gap(gap).await
    }

    /// Stores `names` as the gap, from the first one on that the archive lacks.
    async fn shrink_gap(&self, names: Vec<String>) -> Result<()> {
        let before = stored_gap(self.server)?;
        let mut rest = &names[..];
        while let Some((first, others)) = rest.split_first()
            && self.has(first).await?
        {
            rest = others;
        }
        match rest.first() {
            _ if rest == before => Ok(()),
            None => self.server.state.remove_durable(GAP),
            Some(first) => {
                warn!("neither this server nor the WAL archive has {first}");
                Ok(durable::write(&self.server.state.durable_file(GAP), rest.join("\n").as_bytes())?)
            }
        }
    }

    fn mark(&self, name: &str, new: &str, old: &str) -> Result<()> {
        self.server.write(&status(name, new), "")?;
        self.server.remove(&status(name, old))
    }

    /// Whether the archive has the file. Many archive commands fail for ever on a file that exists already,
    /// so only missing ones may be archived again.
    async fn has(&self, name: &str) -> Result<bool> {
        let probe = own_probe();
        let is_found =
            run(self.server, "restore_command", &filled_in(&self.restore_command, name, &probe)).await;
        self.server.remove(&probe).and(is_found)
    }

    /// Runs `archive_command` for the file. False if there is no such command, as with `archive_library`.
    async fn store(&self, name: &str) -> Result<bool> {
        let line = filled_in(&self.archive_command, name, &format!("pg_wal/{name}"));
        Ok(!line.is_empty() && run(self.server, "archive_command", &line).await?)
    }
}

/// Runs a shell command of `setting`, and returns whether it has succeeded.
async fn run(server: &Server, setting: &'static str, line: &str) -> Result<bool> {
    let mut command = server.owner.command("/bin/sh".as_ref());
    command.args(["-c", line]).current_dir(server.data_dir());
    command.envs(server.instance.layout.environment(&server.owner));
    match server.owner.output(setting, command, COMMAND_WITHIN).await {
        Err(Error::Program { .. }) => Ok(false),
        ended => ended.map(|_| true),
    }
}

/// The agent and a hook may read the archive at the same time.
fn own_probe() -> String {
    format!("{PROBE}-{}", std::process::id())
}

fn status(name: &str, state: &str) -> String {
    format!("pg_wal/archive_status/{name}.{state}")
}

/// `command` with the placeholders that PostgreSQL has for it. `%r` is as when no restart point is known.
fn filled_in(command: &str, name: &str, path: &str) -> String {
    let fill = |part: &str| part.replace("%f", name).replace("%p", path).replace("%r", &"0".repeat(24));
    command.split("%%").map(fill).collect::<Vec<_>>().join("%")
}

fn slot() -> String {
    format!("FROM pg_replication_slots WHERE slot_name = '{ARCHIVE_SLOT}'")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_doubled_percent_sign_is_no_placeholder() {
        assert_eq!(
            filled_in("get %f \"%p\" 5%%f", "2.history", PROBE),
            "get 2.history \"pg_wal/sitegate.probe\" 5%f"
        );
    }
}

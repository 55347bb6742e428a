//! Whether the server would start with its configuration files, and why it did not.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::{chown, symlink};
use std::path::Path;

use sitegate_host::modes::{PRIVATE_DIRECTORY, ensure_directory};
use sitegate_host::text::one_line;

use crate::error::{Error, Result};
use crate::layout::{Layout, QUICK_PROGRAM_WITHIN};
use crate::server::{AUTO_CONF, Server};
use crate::sql::Session;

const TAIL_BYTES: u64 = 16 << 10;
/// Finds the mistakes that a reload only logs, and on which a start fails. A line of pg_hba.conf that has an
/// error and a type is valid, and only never matches.
pub(crate) const FATAL_AT_START: &str = "
    SELECT coalesce(
        (SELECT format('%s:%s: %s', current_setting('hba_file'), line_number, error) FROM pg_hba_file_rules
            WHERE error IS NOT NULL AND type IS NULL LIMIT 1),
        (SELECT format('%s is missing', setting) FROM pg_settings WHERE name IN ('ssl_cert_file', 'ssl_key_file')
            AND current_setting('ssl') = 'on' AND pg_stat_file(setting, true) IS NULL LIMIT 1))";

/// Fails if a start would. The server reads its files and loads its libraries in a scratch directory with
/// this `name`, because it locks the directory for that.
pub(crate) async fn test(server: &Server, session: Option<&Session>, name: &str) -> Result<()> {
    let owner = &server.owner;
    let scratch = server.state.runtime_file(name);
    ensure_directory(&scratch, PRIVATE_DIRECTORY)
        .and_then(|_| chown(&scratch, Some(owner.0.uid), None))
        .map_err(Error::file("create", &scratch))?;
    let fill = || {
        fs::create_dir_all(scratch.join("global"))?;
        for name in ["PG_VERSION", "global/pg_control", AUTO_CONF] {
            fs::write(scratch.join(name), fs::read(server.data_dir().join(name)).unwrap_or_default())?;
        }
        link_others(server.data_dir(), &scratch)
    };
    owner.act(fill).map_err(Error::file("fill", &scratch))?;
    let layout = Layout { data_dir: scratch, ..server.instance.layout.clone() };
    let mut command = layout.postgres(owner);
    command.args(["-C", "shared_memory_size"]).envs(layout.environment(owner));
    let mistake = match (owner.output("postgres", command, QUICK_PROGRAM_WITHIN).await, session) {
        (Err(Error::Program { output, .. }), _) => Some(cause(&output).unwrap_or(output)),
        (Ok(_), Some(session)) => session.run(FATAL_AT_START).await.ok().and_then(|row| row.get(0)),
        (result, _) => result.map(|_| None)?,
    };
    mistake.map_or(Ok(()), |mistake| Err(Error::WouldNotStart(one_line(mistake.trim()).into_owned())))
}

/// Makes the files in `data_dir` that are not the server's own appear in `scratch`. The settings for TLS may name them
/// by a relative path.
fn link_others(data_dir: &Path, scratch: &Path) -> io::Result<()> {
    for entry in fs::read_dir(data_dir).into_iter().flatten() {
        let name = entry?.file_name();
        let text = name.to_string_lossy();
        let is_own = text == "base"
            || text.starts_with("postmaster.")
            || (text.starts_with("pg_") && !text.contains('.'));
        let link = scratch.join(&name);
        // The plan may have had another data directory.
        link.is_symlink().then(|| fs::remove_file(&link)).transpose()?;
        if !is_own && !link.exists() {
            symlink(data_dir.join(&name), link)?;
        }
    }
    Ok(())
}

/// The log's message on why the last recorded start has failed. With `logging_collector`, only the earliest
/// errors are on standard error.
pub(crate) fn failure(server: &Server) -> Option<String> {
    let collected = || {
        let files = server.read("current_logfiles").ok()?;
        let name = files.lines().find_map(|line| line.strip_prefix("stderr "))?;
        cause(&server.with_file("read", name, tail).ok()?)
    };
    cause(&tail(&server.start_log()).ok()?).or_else(collected)
}

fn tail(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(TAIL_BYTES)))?;
    file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The last fatal error in a log, other than a refused session.
fn cause(log: &str) -> Option<String> {
    fn after<'a>(levels: &[&str], line: &'a str) -> Option<&'a str> {
        levels.iter().find_map(|level| Some(line.split_once(level)?.1.trim()))
    }
    let lines: Vec<&str> = log.lines().filter(|line| !line.contains("the database system is")).collect();
    let at = lines.iter().rposition(|line| after(&["FATAL: ", "PANIC: "], line).is_some())?;
    let fatal = after(&["FATAL: ", "PANIC: "], lines[at])?;
    // These messages only sum up the lines before them.
    let is_summary =
        fatal.ends_with("contains errors") || fatal.starts_with("could not load") && fatal.ends_with(".conf");
    let detail = lines[..at].iter().rev().find_map(|line| after(&["LOG: "], line)).filter(|_| is_summary);
    Some(detail.map_or_else(|| fatal.to_owned(), |detail| format!("{fatal}: {detail}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_is_the_error_that_ended_the_start() {
        for (log, expected) in [
            ("[1] LOG:  starting\n[2] FATAL:  the database system is starting up", None),
            (
                "[1] PANIC:  no checkpoint\n[2] FATAL:  the database system is starting up\n[1] LOG:  down",
                Some("no checkpoint"),
            ),
            (
                "LOG:  listening\nLOG:  invalid method\nCONTEXT:  line 7\nFATAL:  could not load pg_hba.conf",
                Some("could not load pg_hba.conf: invalid method"),
            ),
        ] {
            assert_eq!(cause(log).as_deref(), expected);
        }
    }
}

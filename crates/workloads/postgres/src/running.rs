//! What a running server reports about itself, before sitegate takes it over.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use crate::check::supported;
use crate::error::{Error, Result};
use crate::facts::IS_SHARED;
use crate::owner::Owner;
use crate::processes;
use crate::sql::Session;
use crate::startup::FATAL_AT_START;

const QUERY: &str = "
    SELECT json_strip_nulls(json_build_object(
        'config_file', current_setting('config_file'),
        'bin_dir', (SELECT setting FROM pg_config WHERE name = 'BINDIR'),
        'port', current_setting('port'),
        'from_start', (SELECT json_object_agg(name, setting) FROM pg_settings
            WHERE source IN ('command line', 'environment variable') AND name <> 'max_stack_depth'),
        'files', (SELECT json_object_agg(lower(name), sourcefile ORDER BY seqno) FROM pg_file_settings WHERE name IS NOT NULL),
        'shared', (SELECT json_object_agg(lower(name), setting ORDER BY seqno) FROM pg_file_settings
            WHERE IS_SHARED OR name ~ '\\.' AND lower(name) NOT IN (SELECT lower(name) FROM pg_settings)),
        'remote_users', ARRAY(SELECT DISTINCT array_to_string(user_name, ',') || ' from ' || address FROM pg_hba_file_rules
            WHERE auth_method <> 'reject' AND address !~ '^(127\\.|::1$|localhost$|samehost$)' AND user_name <> '{sitegate}'),
        'databases', ARRAY(SELECT datname FROM pg_database WHERE datallowconn
            AND EXISTS (SELECT FROM pg_ls_dir('base/' || oid, true, false) name WHERE name ~ '_init$'
                        UNION SELECT FROM pg_tablespace WHERE spcname !~ '^pg_') LIMIT 100)))";

/// A running server's answers.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Running {
    /// The postmaster.
    pub pid: i32,
    /// postgresql.conf.
    pub config_file: PathBuf,
    /// The directory of its programs.
    pub bin_dir: PathBuf,
    /// Its TCP port.
    pub port: String,
    /// The settings from its command line and environment, which a start by the agent would lack.
    pub from_start: BTreeMap<String, String>,
    /// For each configured setting, the last file that has it.
    pub files: BTreeMap<String, PathBuf>,
    /// The configured settings that clients or backups depend on.
    pub shared: BTreeMap<String, String>,
    /// The users that pg_hba.conf admits from other hosts.
    pub remote_users: Vec<String>,
    /// Up to 100 databases that may have unlogged tables.
    pub(crate) databases: Vec<String>,
}

impl Running {
    /// Logs in as the agent does. `None` if no server runs in `data_dir`.
    pub(crate) async fn ask(data_dir: &Path, owner: &Owner) -> Result<Option<Self>> {
        if !processes::has_postmaster(data_dir)? {
            return Ok(None);
        }
        let path = data_dir.join("postmaster.pid");
        let pid_file = owner.act(|| fs::read_to_string(&path)).map_err(Error::file("read", &path))?;
        let user = &owner.0.name;
        let session = Session::local(owner, &pid_file).await.map_err(|error| {
            Error::Blocked(format!(
                "the agent could not log in to PostgreSQL's socket ({error}): \
                 put `local all {user} peer` first in pg_hba.conf, and reload the server"
            ))
        })?;
        if let Some(mistake) = session.run(FATAL_AT_START).await?.get(0) {
            return Err(Error::WouldNotStart(mistake));
        }
        let answers = session.json(&QUERY.replace("IS_SHARED", IS_SHARED)).await?;
        let pid = pid_file.lines().next().and_then(|line| line.trim().parse().ok()).unwrap_or_default();
        Ok(Some(Self { pid, ..answers }))
    }
}

/// Fails for an old cluster, whose server would refuse the options of the agent's sessions.
pub(crate) fn refuse_old(data_dir: &Path, owner: &Owner) -> Result<()> {
    let version = owner.act(|| fs::read_to_string(data_dir.join("PG_VERSION"))).unwrap_or_default();
    version
        .split(['.', '\n'])
        .next()
        .and_then(|major| major.parse().ok())
        .map(supported)
        .transpose()
        .map(drop)
}

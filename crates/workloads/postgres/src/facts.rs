//! The facts by which a standby is compared with its primary (docs/standby.md).

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use sitegate_backend::{Fact, Facts};
use tokio_postgres::error::SqlState;

use crate::error::{Error, Result};
use crate::server::Server;
use crate::sql::Session;

/// Selects the rows of `pg_settings` that clients or backups depend on, and whose values suit any host. Its categories
/// are translated, so they cannot select.
pub(crate) const IS_SHARED: &str = "lower(name) ~ '^(archive_(mode|timeout|command|library)|restore_command|.*_preload_libraries\
    |default_(tablespace|table_access_method|text_search_config|toast_compression|transaction_.*)|lc_(monetary|numeric|time)\
    |(statement|lock|transaction|idle_session|idle_in_transaction_session)_timeout|timezone|datestyle|intervalstyle|search_path\
    |bytea_output|extra_float_digits|row_security|standard_conforming_strings|backslash_quote|array_nulls|transform_null_equals\
    |lo_compat_privileges|password_encryption|wal_level|track_commit_timestamp|summarize_wal|ssl_min_protocol_version\
    |max_(connections|prepared_transactions|locks_per_transaction))$'";

/// The agent's sessions and its start override some settings, whose values in the files count. Commands may hold
/// passwords, and so may an application's own settings.
const QUERY: &str = r"
    WITH files AS (SELECT DISTINCT ON (1) lower(name) AS key, setting AS written FROM pg_file_settings
        WHERE name IS NOT NULL AND (error IS NULL OR name ILIKE 'max\_%') ORDER BY 1, seqno DESC)
    SELECT json_strip_nulls(json_build_object(
        'versions', json_build_object('version', split_part(current_setting('server_version'), ' ', 1),
            'collation_version', (SELECT string_agg(DISTINCT pg_database_collation_actual_version(oid), ' ') FROM pg_database
                WHERE datname = current_database())),
        'settings', (SELECT json_object_agg(lower(name), CASE
                WHEN name ~ '_command$|_file$' THEN CASE WHEN reset_val = '' THEN 'not set' ELSE 'set' END
                WHEN name = 'archive_mode' THEN replace(setting, 'always', 'on')
                WHEN source = 'client' THEN set_config(name, coalesce(written, boot_val), true)
                WHEN source = 'command line' THEN coalesce(written, boot_val)
                ELSE replace(current_setting(name), 'Etc/UTC', 'UTC') END)
            FROM pg_settings LEFT JOIN files ON key = lower(name)
            WHERE IS_SHARED OR name IN ('port', 'ssl', 'ssl_ca_file', 'unix_socket_directories')),
        'custom', (SELECT json_object_agg(key, left(encode(sha256(textsend(written)), 'hex'), 16)) FROM files
            WHERE key ~ '\.' AND key NOT IN (SELECT lower(name) FROM pg_settings)),
        'hba', ARRAY(SELECT concat_ws(' ', type, array_to_string(database, ','), array_to_string(user_name, ','), address, netmask,
                auth_method, (SELECT string_agg(it, ' ') FROM unnest(options) it WHERE it ~ '^(map|clientcert)='))
            FROM pg_hba_file_rules WHERE user_name <> '{sitegate}'),
        'hba_options', ARRAY(SELECT concat_ws(' ', type, array_to_string(database, ','), array_to_string(user_name, ','), address, auth_method,
                (SELECT string_agg(regexp_replace(it, '^(\w*(passwd|password|secret|secrets|url))=.*', '\1=(hidden)'), ' ' ORDER BY it) FROM unnest(options) it))
            FROM pg_hba_file_rules WHERE user_name <> '{sitegate}' AND options IS NOT NULL),
        'library_directory', (SELECT setting FROM pg_config WHERE name = 'PKGLIBDIR'),
        'ident', ARRAY(SELECT concat_ws(' ', map_name, sys_name, pg_username) FROM pg_ident_file_mappings WHERE error IS NULL),
        'archive_command', current_setting('archive_command'),
        'databases', ARRAY(SELECT datname FROM pg_database WHERE datallowconn AND pg_is_in_recovery() ORDER BY oid LIMIT 100),
        'other_locales', ARRAY(SELECT min(datname::text) FROM pg_database WHERE datallowconn AND NOT pg_is_in_recovery()
            AND (datcollate, datctype) <> (SELECT datcollate, datctype FROM pg_database WHERE datname = current_database())
            GROUP BY datcollate, datctype ORDER BY 1 LIMIT 100)))";

/// The libraries of the functions that were created after `initdb`, each with the statement that loads it.
const LIBRARIES: &str = "SELECT coalesce(json_object_agg(probin, format('LOAD %L', probin)), '{}')
    FROM (SELECT DISTINCT probin FROM pg_proc WHERE oid >= 16384 AND probin IS NOT NULL) libraries";

#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    versions: BTreeMap<String, String>,
    settings: BTreeMap<String, String>,
    custom: BTreeMap<String, String>,
    hba: Vec<String>,
    /// Kept separate from `hba`, whose contents must stay as in 0.5.0.
    hba_options: Vec<String>,
    ident: Vec<String>,
    library_directory: PathBuf,
    archive_command: String,
    /// Only at a standby.
    databases: Vec<String>,
    /// Only at a primary: one database for each locale that this session has not needed.
    other_locales: Vec<String>,
}

/// A server that refuses sessions raises its own problem, and reports no facts.
pub(crate) async fn of(data_dir: &Path) -> Result<Facts> {
    let Ok(server) = Server::published(data_dir) else { return Ok(Fact::unanswered()) };
    let Ok(session) = server.connect().await else { return Ok(Fact::unanswered()) };
    let answer: Answer = session.json(&QUERY.replace("IS_SHARED", IS_SHARED)).await?;
    drop(session);
    let cure = || "configure both servers alike, and reload or restart them".to_owned();
    let facts = [
        (
            "versions",
            Fact::Values {
                values: answer.versions,
                cure: "install the same packages at both sites, and restart".to_owned(),
            },
        ),
        ("settings", Fact::Values { values: answer.settings, cure: cure() }),
        ("custom settings", Fact::Digests { digests: answer.custom, cure: cure() }),
        ("pg_hba.conf", Fact::Rules { lines: answer.hba, cure: cure() }),
        ("pg_hba.conf (options)", Fact::Rules { lines: answer.hba_options, cure: cure() }),
        ("pg_ident.conf", Fact::Rules { lines: answer.ident, cure: cure() }),
    ];
    let mut facts = Facts::from(facts.map(|(name, fact)| (name.to_owned(), fact)));
    // A word of the command may be a password, so none is named.
    let lack = lacks_path(&answer.archive_command)
        .then(|| "a program or directory in archive_command is missing; install or create it".to_owned());
    facts.insert("archive paths".to_owned(), Fact::Need { lack, mount: String::new(), is_vital: false });
    let (mut loaded, mut failed) = (BTreeSet::new(), BTreeMap::new());
    for database in answer.databases.iter().chain(&answer.other_locales) {
        let loaded = answer.other_locales.is_empty().then_some(&mut loaded);
        for (library, error) in use_database(&server, database, loaded).await {
            let Error::Sql(error) = error else { continue };
            let Some(error) = error.as_db_error().filter(|it| is_of_host(it.code())) else { continue };
            let name = format!("database {database}");
            let text = format!(
                "the database {database} does not work: {}; install the extension or locale that it needs",
                error.message()
            );
            match library
                .as_deref()
                .map(|it| it.trim_start_matches("$libdir/"))
                .filter(|it| !it.contains('/'))
            {
                Some(library) => drop(failed.insert(stem(library), (name, text))),
                None => drop(facts.insert(name, Fact::Broken { text })),
            }
        }
    }
    // The primary loads nothing, since a library could crash it.
    let files = answer.library_directory.read_dir().into_iter().flatten().flatten();
    let installed = files.map(|it| stem(&it.file_name().to_string_lossy())).collect();
    facts.insert("libraries".to_owned(), Fact::Libraries { installed, failed });
    Ok(facts)
}

fn stem(library: &str) -> String {
    library.trim_end_matches(".so").to_owned()
}

/// Whether a shell command names an absolute path that does not exist. For a path with a placeholder, or the target of
/// a redirection, only the directory has to exist.
fn lacks_path(command: &str) -> bool {
    let lacks = |(index, part): (usize, &str)| {
        let words = part.split([' ', '"', '\'', ';']).filter(|word| !word.is_empty()).enumerate();
        words.filter(|(_, word)| word.starts_with('/')).any(|(place, path)| {
            let head = path
                .split_once(['%', '$'])
                .map(|(head, _)| head)
                .or((index > 0 && place == 0).then_some(path));
            !Path::new(head.and_then(|it| Some(&it[..=it.rfind('/')?])).unwrap_or(path)).exists()
        })
    };
    !command.contains("mkdir") && command.split('>').enumerate().any(lacks)
}

/// Connects as a client would, and loads the libraries that are not among the `loaded` ones, if given. Returns the errors, each
/// with its library, if it has one.
async fn use_database(
    server: &Server,
    database: &str,
    loaded: Option<&mut BTreeSet<String>>,
) -> Vec<(Option<String>, Error)> {
    let mut errors = Vec::new();
    let load_all = async {
        let session = Session::in_database(&server.owner, &server.read("postmaster.pid")?, database).await?;
        let Some(loaded) = loaded else { return Ok(()) };
        for (library, load) in session.json::<BTreeMap<String, String>>(LIBRARIES).await? {
            if loaded.insert(library.clone()) {
                errors.extend(session.run(&load).await.err().map(|error| (Some(library), error)));
            }
        }
        Ok(())
    };
    let failure = load_all.await.err();
    errors.extend(failure.map(|error| (None, error)));
    errors
}

/// Whether an error is due to this host, rather than to access rules, load or a conflict with the recovery.
fn is_of_host(code: &SqlState) -> bool {
    [SqlState::UNDEFINED_FILE, SqlState::INTERNAL_ERROR, SqlState::INVALID_PARAMETER_VALUE].contains(code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn archive_needs_its_directory_but_not_its_file() {
        let commands = [
            "test ! -f /usr/wal-%f && /bin/cp %p '/usr/%f'",
            "rsync %p backup:/nowhere/%f",
            "cp %p /nowhere/%f",
            "cp %p /usr/%f >> /usr/no-such.log 2>&1",
            "cp %p /usr/%f >/nowhere/archive.log",
        ];
        assert_eq!(commands.map(lacks_path), [false, false, true, false, true]);
    }
}

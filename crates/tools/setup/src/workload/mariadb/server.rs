//! MariaDB's report about itself, before sitegate takes it over.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::Path;
use std::process::Command;

use sitegate_host::process;
use sitegate_replica::processes::DirectoryId;

use crate::changes::host_file::plain;
use crate::changes::programs::{find, output};

const VERSION_MIN: [u32; 2] = [10, 11];
const PROGRAMS: [&str; 2] = ["mariadbd", "mysqld"];
const SYSTEM_SCHEMAS: [&str; 4] = ["mysql", "sys", "information_schema", "performance_schema"];

/// Options or variables, by their names with underscores.
pub(super) type Values = BTreeMap<String, String>;

/// A running server's answers.
#[derive(Default)]
pub(super) struct Running {
    pub(super) pid: i32,
    pub(super) variables: Values,
    pub(super) has_tables: bool,
    /// The id of the server that this one replicates from.
    pub(super) follows: Option<String>,
    /// The accounts that may log in from other hosts.
    pub(super) remote_accounts: Vec<String>,
}

impl Running {
    /// `None` if no server runs in `directory`.
    pub(super) fn ask(directory: &Path, socket: Option<&str>) -> io::Result<Option<Self>> {
        let is_server = |pid| PROGRAMS.contains(&process::name(pid).as_str());
        let found =
            DirectoryId::of(directory).and_then(|it| it.map(|it| it.processes(is_server)).transpose());
        let Some(process) = found.map_err(plain)?.unwrap_or_default().pop() else { return Ok(None) };
        let version = as_root(socket, "SELECT version()").map_err(|error| {
            io::Error::other(format!(
                "the agent could not log in to MariaDB ({error}): put root's password into /root/.my.cnf"
            ))
        })?;
        supported(&version)?;
        let answers = as_root(
            socket,
            &format!(
            "SELECT 'variable', lower(variable_name), ifnull(global_value, '') FROM information_schema.system_variables;
             SELECT 'table' FROM information_schema.tables WHERE table_schema NOT IN ('{}') LIMIT 1;
             SELECT 'account', concat(user, '@', host) FROM mysql.global_priv
                WHERE host NOT IN ('', 'localhost', '127.0.0.1', '::1') AND user != 'sitegate';
             SHOW SLAVE STATUS\\G",
            SYSTEM_SCHEMAS.join("', '")
        ),
        )?;
        let mut running = Self { pid: process.pid, ..Self::default() };
        let is_replicating = answers.contains("Slave_SQL_Running: Yes");
        for line in answers.lines() {
            match Vec::from_iter(line.split('\t'))[..] {
                ["variable", name, value] => {
                    running.variables.insert(name.to_owned(), value.to_owned());
                }
                ["table"] => running.has_tables = true,
                ["account", name] if !name.starts_with("concat(") => {
                    running.remote_accounts.push(name.to_owned());
                }
                _ if let Some(id) = line.trim().strip_prefix("Master_Server_Id: ") => {
                    running.follows = is_replicating.then(|| id.to_owned());
                }
                _ => {}
            }
        }
        Ok(Some(running))
    }
}

/// Whether a stopped server has a table of a user.
pub(super) fn has_table_files(directory: &Path) -> io::Result<bool> {
    let schemas = directory
        .read_dir()?
        .flatten()
        .filter(|it| SYSTEM_SCHEMAS.iter().all(|name| it.file_name() != *name));
    let mut files = schemas.flat_map(|schema| schema.path().read_dir()).flatten().flatten();
    Ok(files.any(|file| file.path().extension().is_some_and(|it| it == "frm")))
}

/// The installed server's release, such as `11.4`.
pub(super) fn installed_version() -> io::Result<String> {
    let program = PROGRAMS.into_iter().find_map(find);
    let program = program.ok_or_else(|| io::Error::other("MariaDB's server is not installed"))?;
    supported(&output(Command::new(program).args(["--no-defaults", "--version"]))?)
}

fn supported(printed: &str) -> io::Result<String> {
    let word = printed
        .split_whitespace()
        .find(|word| word.starts_with(|c: char| c.is_ascii_digit()))
        .unwrap_or_default();
    let numbers = Vec::from_iter(word.split('.').take(2).map_while(|number| number.parse::<u32>().ok()));
    match numbers[..] {
        [major, minor] if printed.contains("MariaDB") && [major, minor] >= VERSION_MIN => {
            Ok(format!("{major}.{minor}"))
        }
        _ => Err(io::Error::other(format!(
            "{} {} is not supported: sitegate replicates only MariaDB {}.{} or newer",
            if printed.contains("MariaDB") { "MariaDB" } else { "MySQL" },
            word.split('-').next().unwrap_or_default(),
            VERSION_MIN[0],
            VERSION_MIN[1]
        ))),
    }
}

/// The options with which the server would start next.
pub(super) fn configured() -> io::Result<Values> {
    options(&["--mariadbd"])
}

/// The data directory that the option files name, or else the one that the server was built with.
pub(super) fn data_directory() -> Option<std::path::PathBuf> {
    let built_in = || {
        let program = PROGRAMS.into_iter().find_map(find)?;
        let help = output(Command::new(program).args(["--no-defaults", "--help", "--verbose"])).ok()?;
        help.lines().find_map(|line| Some(line.strip_prefix("datadir ")?.trim().to_owned()))
    };
    Some(Path::new(&configured().ok()?.remove("datadir").or_else(built_in)?).components().collect())
}

/// The options in the files of the same directory that the server reads after `file`.
pub(super) fn configured_after(file: &Path) -> io::Result<Values> {
    let mut values = Values::new();
    for other in file.with_file_name("").read_dir()?.flatten().map(|it| it.path()) {
        if *other > *file && other.is_file() && other.extension().is_some_and(|it| it == "cnf") {
            values.extend(configured_in(&other)?);
        }
    }
    Ok(values)
}

pub(super) fn configured_in(file: &Path) -> io::Result<Values> {
    options(&[&format!("--defaults-file={}", file.display()), "--mariadbd"])
}

pub(super) fn of_client() -> io::Result<Values> {
    options(&["client", "client-server", "client-mariadb", "mysql", "mariadb-client"])
}

fn options(groups: &[&str]) -> io::Result<Values> {
    Ok(parse(&output(Command::new("my_print_defaults").args(groups).env("HOME", "/root"))?))
}

/// The options in the output of `my_print_defaults`, each with its last value.
pub(super) fn parse(printed: &str) -> Values {
    let options = printed
        .lines()
        .map(|line| line.trim_start_matches("--"))
        .map(|line| line.split_once('=').unwrap_or((line, "")));
    options.map(|(name, value)| (name.replace('-', "_"), value.to_owned())).collect()
}

/// Runs `statements` with the login that the recipe's `as_root` uses. Each result has a line of headings.
pub(super) fn as_root(socket: Option<&str>, statements: &str) -> io::Result<String> {
    let client = of_client()?;
    let password =
        client.get("password").map_or("", String::as_str).replace('\\', "\\\\").replace('"', "\\\"");
    let mut login = tempfile::NamedTempFile::new()?;
    writeln!(
        login,
        "[client]\nuser=root\npassword=\"{password}\"\nprotocol=socket\nskip-ssl\nconnect-timeout=10"
    )?;
    let mut command = Command::new("mariadb");
    command.arg(format!("--defaults-file={}", login.path().display()));
    command.args(socket.or(client.get("socket").map(String::as_str)).map(|path| format!("--socket={path}")));
    // The statements may hold a password.
    let mut script = tempfile::NamedTempFile::new()?;
    write!(script, "{statements};")?;
    let source = format!("source {}", script.path().display());
    output(command.args([
        "--batch",
        "--abort-source-on-error",
        "--default-character-set=utf8mb4",
        "--execute",
        &source,
    ]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mysql_and_old_releases_are_named_without_advice_to_install() {
        assert_eq!(supported("/usr/sbin/mariadbd  Ver 11.4.7-MariaDB-0+deb13u1 for debian").unwrap(), "11.4");
        for (printed, named) in [
            (
                "/usr/sbin/mysqld  Ver 8.0.43-0ubuntu0.24.04.1 for Linux on x86_64 ((Ubuntu))",
                "MySQL 8.0.43 is not supported",
            ),
            ("version()\n10.6.22-MariaDB-log\n", "MariaDB 10.6.22 is not supported"),
        ] {
            let text = supported(printed).unwrap_err().to_string();
            assert!(text.starts_with(named) && !text.contains("install"), "{text}");
        }
    }
}

//! The parts of the recipe `mariadb` that are not written in shell.

use std::io;
use std::path::Path;

use clap::Subcommand;
use sitegate_host::{durable, outln};

use crate::error::{Error, Result};

/// The directories of option files: Debian's, and that of RHEL and SUSE.
pub const OPTION_DIRECTORIES: [&str; 2] = ["/etc/mysql/mariadb.conf.d", "/etc/my.cnf.d"];
/// The name sorts last, because the last value of an option counts.
const OPTION_FILE: &str = "zz-sitegate-replica.cnf";

/// The settings that clients or backups depend on, and whose values suit any host.
pub const SHARED_SETTINGS: &str = "autocommit auto_increment_increment binlog_expire_logs_seconds binlog_format character_set_collations \
    character_set_server collation_server default_storage_engine div_precision_increment explicit_defaults_for_timestamp \
    ft_min_word_len group_concat_max_len innodb_default_row_format innodb_ft_min_token_size innodb_lock_wait_timeout \
    innodb_snapshot_isolation innodb_strict_mode interactive_timeout lc_time_names local_infile log_bin_trust_function_creators \
    lower_case_table_names max_allowed_packet max_connections max_statement_time max_user_connections old_mode \
    require_secure_transport skip_name_resolve sql_mode wait_timeout";
/// Further variables that must be equal.
const COMPARED: &str = "port secure_file_priv socket tx_isolation";

#[derive(Debug, Subcommand)]
pub(super) enum Helper {
    /// Print the statements that give an account the password on standard input
    Account { user: String, host: String },
    /// Write the options of every start, and the further ones of a rejoin, to an option file
    Options { usual: String, rejoin: String },
    /// Print the queries for the verb `facts`, given the configured `event_scheduler`
    Facts { events: String },
}

impl Helper {
    pub(super) fn run(&self) -> Result<()> {
        match self {
            Self::Account { user, host } => {
                let password =
                    io::read_to_string(io::stdin()).map_err(Error::file("read", "/dev/stdin".as_ref()))?;
                outln!("{}", account(user, host, password.trim()));
            }
            Self::Facts { events } => outln!("{}", facts(events)),
            Self::Options { usual, rejoin } => {
                for directory in OPTION_DIRECTORIES.iter().map(Path::new).filter(|it| it.is_dir()) {
                    durable::write(&directory.join(OPTION_FILE), option_groups(usual, rejoin).as_bytes())?;
                }
            }
        }
        Ok(())
    }
}

/// A standby runs no events, so the configured value counts for those. It is empty, or begins with `=`.
fn facts(events: &str) -> String {
    let events =
        if ["=", "=1", "=on", "=true"].contains(&events.to_lowercase().as_str()) { "ON" } else { "OFF" };
    let names = format!("{SHARED_SETTINGS} {COMPARED}").replace(' ', "', '");
    format!(
        "SELECT concat(lower(variable_name), '=', ifnull(variable_value, '')) FROM information_schema.global_variables
            WHERE variable_name IN ('{names}');
        SELECT 'event_scheduler={events}';
        SELECT concat('version=', substring_index(version(), '-', 1));
        SELECT concat('time_zone=', if(@@global.time_zone != 'SYSTEM', @@global.time_zone,
            concat('SYSTEM ', timediff(from_unixtime(946684800), '2000-01-01 00:00:00'))));
        SELECT concat('plugin ', plugin_name, '=active') FROM information_schema.plugins
            WHERE plugin_library IS NOT NULL AND plugin_status = 'ACTIVE';
        SELECT concat('account ', user, '@', host, '=', if(json_value(priv, '$.account_locked') IN ('true', '1'), 'locked', 'open'))
            FROM mysql.global_priv WHERE user NOT IN ('sitegate', 'sitegate_agent') AND host != '' ORDER BY user, host LIMIT 1000"
    )
}

/// Both sites derive the password from a random secret, in the same way in every release, so it cannot adapt to a
/// password policy. It is set as a hash, which the server accepts only while `strict_password_validation` is off.
#[must_use]
pub fn account(user: &str, host: &str, password: &str) -> String {
    let restore = "SET GLOBAL strict_password_validation = @strict";
    format!(
        "SET sql_log_bin = 0, sql_mode = '', old_passwords = 0;
SET @strict = @@strict_password_validation, @hash = PASSWORD('{password}');
DELIMITER //
IF NOT EXISTS (SELECT 1 FROM mysql.global_priv WHERE user = '{user}' AND host = '{host}' AND locate(binary @hash, priv)) THEN BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN {restore}; RESIGNAL; END;
    SET GLOBAL strict_password_validation = OFF;
    EXECUTE IMMEDIATE concat('GRANT USAGE ON *.* TO `{user}`@`{host}` IDENTIFIED BY PASSWORD ', quote(@hash));
    {restore};
END; END IF //
DELIMITER ;
ALTER USER `{user}`@`{host}` PASSWORD EXPIRE NEVER"
    )
}

/// SUSE's unit ignores `MYSQLD_OPTS`. But any server reads the groups that `MYSQL_GROUP_SUFFIX` selects, and without that
/// variable they have no effect.
fn option_groups(usual: &str, rejoin: &str) -> String {
    let [usual, rejoin] = [usual, rejoin].map(|words| {
        String::from_iter(words.split_whitespace().flat_map(|it| [it.trim_start_matches('-'), "\n"]))
    });
    format!(
        "# Written by sitegate-replica. Its drop-in for the server's unit selects one group.\n\
         [mysqld-sitegate]\n{usual}[mysqld-sitegate-rejoin]\n{usual}{rejoin}"
    )
}

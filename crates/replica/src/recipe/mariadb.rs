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

#[derive(Debug, Subcommand)]
pub(super) enum Helper {
    /// Print the statements that give an account the password on standard input
    Account { user: String, host: String },
    /// Write the options of every start, and the further ones of a rejoin, to an option file
    Options { usual: String, rejoin: String },
}

impl Helper {
    pub(super) fn run(&self) -> Result<()> {
        match self {
            Self::Account { user, host } => {
                let password =
                    io::read_to_string(io::stdin()).map_err(Error::file("read", "/dev/stdin".as_ref()))?;
                outln!("{}", account(user, host, password.trim()));
            }
            Self::Options { usual, rejoin } => {
                for directory in OPTION_DIRECTORIES.iter().map(Path::new).filter(|it| it.is_dir()) {
                    durable::write(&directory.join(OPTION_FILE), option_groups(usual, rejoin).as_bytes())?;
                }
            }
        }
        Ok(())
    }
}

/// Both sites derive the password from a random secret, in the same way in every release, so it cannot adapt to a
/// password policy. It is set as a hash, which the server accepts only while `strict_password_validation` is off.
fn account(user: &str, host: &str, password: &str) -> String {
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

//! The accounts that the recipe derives from the sites' shared password.

use std::io;
use std::path::Path;

use sitegate_backend::drivers::replica::Options;
use sitegate_replica::recipe::mariadb::account;

use super::server;
use crate::changes::change::digest;
use crate::changes::plan::Plan;
use crate::changes::programs::password;
use crate::changes::record::Phase;

pub(super) fn password_file(options: &Options) -> &Path {
    options.settings.get("password-file").map_or("/etc/sitegate/mariadb.password", String::as_str).as_ref()
}

pub(super) fn as_root(options: &Options, statements: &str) -> io::Result<String> {
    server::as_root(options.settings.get("socket").map(String::as_str), statements)
}

/// Gives this site the password. With a new one, a running server locks the replaced host out.
pub(super) fn share_password(plan: &mut Plan<'_>, options: &Options) -> io::Result<()> {
    let is_renewed = plan.renews(password_file(options), || as_root(options, "DO 0").is_ok());
    let secret = plan.secret("MariaDB's password", password_file(options), is_renewed, password)?;
    if is_renewed && plan.is_gated {
        // As `password` in the recipe. The agent repairs its own account through root's.
        let derived = digest(secret.replace([' ', '\r', '\n'], "").as_bytes());
        let (statements, options) =
            (account("sitegate", "%", &derived[..32]) + "; KILL USER sitegate", options.clone());
        plan.step(Phase::Stop, "lock the old host out of MariaDB".to_owned(), move |_| {
            as_root(&options, &statements).map(drop)
        });
    }
    Ok(())
}

/// Drops the accounts that the agent has created.
pub(super) fn remove(options: &Options) -> io::Result<()> {
    as_root(options, "SET sql_log_bin = 0; DROP USER IF EXISTS sitegate, sitegate_agent@localhost").map(drop)
}

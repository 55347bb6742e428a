//! `--mariadb`: a MariaDB primary, with its standby at the other site.

use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::replica::MARIADB;
use sitegate_host::tested::Tested;

use super::kind::Kind;
use super::replica;

mod accounts;
pub(super) mod adoption;
mod plan;
mod server;
mod tls;

pub(super) const KIND: Kind = Kind {
    flag: MARIADB,
    what: "a MariaDB primary, by its data directory; the other site runs its standby",
    short_outages: "move nothing, but commits wait while the standby is cut off",
    level: |gate| replica::level(gate, &format!("recipe = \"{MARIADB}\"")),
    preparation: |_| {
        "prepare MariaDB, and write mariadb.password and mariadb.key to /etc/sitegate, as in docs/mariadb.md"
            .to_owned()
    },
    obstacles: replica::obstacles,
    usual_subject: Some("/var/lib/mysql"),
    ..replica::RECIPE
};

/// A note if `fenced` gates a MariaDB that is newer than any that has been tested.
pub(super) fn untested(fenced: &FenceConfig) -> Option<String> {
    replica::levels_of(fenced, MARIADB).into_iter().next()?;
    Tested::MARIADB.note(&server::installed_version().ok()?)
}

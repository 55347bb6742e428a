//! Finds out which cluster a data directory holds.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use crate::error::{Error, Result};
use crate::server::Server;
use crate::sql::{NAME, Session};

/// The first number of an object that a user has created (`FirstNormalObjectId`).
const FIRST_USER_OBJECT: u32 = 16384;
/// The beginning of the comment on the replication role. The system identifier follows.
const COMMENT: &str = "sitegate replicates the cluster ";

/// A data directory's cluster, by its system identifier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cluster {
    pub(crate) system: u64,
    /// The identifier that it had when it was last a primary under sitegate. `pg_upgrade` changes `system`,
    /// and keeps this.
    pub(crate) former: Option<u64>,
}

impl Cluster {
    /// Whether a mark that was stored with the identifier `marked` is about this cluster. An earlier release
    /// has stored none.
    pub(crate) fn owns_mark(self, marked: Option<u64>) -> bool {
        marked.is_none_or(|marked| marked == self.system || Some(marked) == self.former)
    }
}

/// The system identifier, with which the control file begins in every version.
pub(crate) fn system(server: &Server) -> Result<u64> {
    server.with_file("read", "global/pg_control", |path| {
        let mut bytes = [0; 8];
        File::open(path)?.read_exact(&mut bytes).map(|()| u64::from_ne_bytes(bytes))
    })
}

/// Whether the cluster may have a table of a user. The files tell that, so the server need not run.
pub(crate) fn has_tables(data_dir: &Path) -> io::Result<bool> {
    let entries =
        |path: PathBuf| fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>();
    let is_of_user = |file: &PathBuf| {
        file.file_name()
            .and_then(|name| name.to_str()?.parse().ok())
            .is_some_and(|number: u32| number >= FIRST_USER_OBJECT)
    };
    let databases =
        entries(data_dir.join("base"))?.into_iter().map(entries).collect::<io::Result<Vec<_>>>()?;
    Ok(databases.iter().flatten().any(is_of_user) || !entries(data_dir.join("pg_tblspc"))?.is_empty())
}

/// The statement that records the identifier where `pg_upgrade` carries it over.
pub(crate) fn record_sql(system: u64) -> String {
    format!("COMMENT ON ROLE {NAME} IS '{COMMENT}{system}'")
}

/// The identifier that [`record_sql`] has recorded.
pub(crate) async fn former(session: &Session) -> Result<Option<u64>> {
    let sql = format!("SELECT shobj_description(oid, 'pg_authid') FROM pg_roles WHERE rolname = '{NAME}'");
    let comment: Option<String> = session.run(&sql).await?.get(0);
    Ok(comment.and_then(|text| text.strip_prefix(COMMENT)?.parse().ok()))
}

/// Fails unless this site's mark, which was stored with `marked`, is about its cluster.
pub(crate) async fn refuse_foreign(
    server: &Server,
    session: Option<&Session>,
    marked: Option<u64>,
) -> Result<()> {
    let mut cluster = Cluster { system: system(server)?, former: None };
    if let Some(session) = session.filter(|_| !cluster.owns_mark(marked)) {
        cluster.former = former(session).await?;
    }
    if cluster.owns_mark(marked) { Ok(()) } else { Err(foreign(server)) }
}

pub(crate) fn foreign(server: &Server) -> Error {
    Error::Blocked(format!(
        "{} holds another cluster than {}; move it away, and it is cloned",
        server.data_dir().display(),
        server.instance.pair.peer
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_belongs_to_one_cluster_and_to_its_upgrade() {
        let owns = |system, former| Cluster { system, former }.owns_mark(Some(1));
        assert_eq!(
            [owns(1, None), owns(2, Some(1)), owns(2, None), owns(2, Some(3))],
            [true, true, false, false]
        );
        assert!(Cluster { system: 2, former: None }.owns_mark(None));
    }
}

//! Finds out which cluster a data directory holds.

use std::fs::File;
use std::io::Read;

use crate::error::{Error, Result};
use crate::rules::Cluster;
use crate::server::Server;
use crate::sql::{NAME, Session};

/// The beginning of the comment on the replication role. The system identifier follows.
const COMMENT: &str = "sitegate replicates the cluster ";

/// The system identifier, with which the control file begins in every version.
pub(crate) fn system(server: &Server) -> Result<u64> {
    server.with_file("read", "global/pg_control", |path| {
        let mut bytes = [0; 8];
        File::open(path)?.read_exact(&mut bytes).map(|()| u64::from_ne_bytes(bytes))
    })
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
        server.instance.peer
    ))
}

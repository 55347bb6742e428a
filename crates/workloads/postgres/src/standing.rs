//! Compares the WAL of the two sites, so that no disk that has lost its last writes overwrites one that has them.

use std::time::Duration;

use sitegate_host::durable;
use sitegate_replica::files;
use sitegate_replica::product::Standing;
use tokio::time::{Instant, sleep, timeout};

use crate::error::Result;
use crate::lineage::{Lineage, Relation};
use crate::peer::{Follower, Peer};
use crate::replication::Receiving;
use crate::server::{POLL_EVERY, Server};
use crate::sql::Session;
use crate::state::{Flag, State};
use crate::wal::Lsn;

/// How long the other site may take to answer, and the local replay may stand still.
const WITHIN: Duration = Duration::from_secs(3);
/// The file with the position up to which this server may have acknowledged commits as a primary. A standby has no such
/// file, and assumes that all of its WAL was acknowledged.
const ACKNOWLEDGED: &str = "acknowledged";
/// The file with the position up to which commits have stopped waiting for the standby. It exists while the standby lacks them.
const CANCELLED: &str = "cancelled";

/// How the standby at the other site relates to the local server, which is in recovery after it was primary.
pub(crate) async fn of_peer(server: &Server, session: &Session) -> Result<Standing> {
    let Ok(peer) = timeout(WITHIN, Peer(server).follower()).await else { return Ok(Standing::Unknown) };
    let peer = peer?;
    let control = server.control().await?;
    if peer.system != control.system()? {
        return Ok(Standing::Unknown);
    }
    let mut last = (Lsn(0), Instant::now());
    while last.1.elapsed() < WITHIN {
        let own = Receiving::of(session).await?;
        let standing = judge(&server.lineage(&control, Some(own.replayed))?, &peer);
        // Until the local WAL is replayed, its end is unknown.
        if standing != Standing::Ahead || own.is_starved {
            return Ok(standing);
        }
        if own.replayed != last.0 {
            last = (own.replayed, Instant::now());
        }
        sleep(POLL_EVERY).await;
    }
    Ok(Standing::Unknown)
}

fn judge(own: &Lineage, peer: &Follower) -> Standing {
    // If a standby has WAL beyond the last record here and cannot replay it, that WAL is the beginning of an unfinished
    // record.
    let end = if peer.replayed == own.end { own.end } else { peer.received };
    if (peer.timeline, end) > (own.timeline, own.end) {
        Standing::Ahead
    } else if own.at(peer.timeline, end).relation_to(own) == Relation::Follows {
        Standing::Follows
    } else {
        Standing::Unknown
    }
}

/// Records how far commits may have been acknowledged.
pub(crate) fn note_acknowledged(state: &State, position: Lsn) -> Result<()> {
    Ok(durable::write(&state.durable_file(ACKNOWLEDGED), position.0.to_string().as_bytes())?)
}

/// Records how far commits were cancelled, or that the standby has them all.
pub(crate) fn note_cancelled(state: &State, position: Option<Lsn>) -> Result<()> {
    let Some(Lsn(position)) = position else { return state.remove_durable(CANCELLED) };
    Ok(durable::write(&state.durable_file(CANCELLED), position.to_string().as_bytes())?)
}

pub(crate) fn cancelled(state: &State) -> Option<Lsn> {
    files::read(&state.durable_file(CANCELLED)).ok()?.map(Lsn)
}

/// Begins the record of a new primary. One that returns keeps its own.
pub(crate) fn begin_primary(state: &State) -> Result<()> {
    if was_primary(state) { Ok(()) } else { note_acknowledged(state, Lsn(0)) }
}

/// Whether the server has been primary since it last streamed.
pub(crate) fn was_primary(state: &State) -> bool {
    acknowledged(state).is_some()
}

/// Ends the record, once the server streams as a standby.
pub(crate) fn begin_standby(state: &State) -> Result<()> {
    note_cancelled(state, None)?;
    state.remove_durable(ACKNOWLEDGED)
}

/// Marks the data to be kept before a rewind to `fork`, if commits beyond it may have been acknowledged.
pub(crate) fn guard_beyond(state: &State, fork: Lsn) -> Result<()> {
    if acknowledged(state).is_some_and(|position| position <= fork) && cancelled(state) <= Some(fork) {
        return Ok(());
    }
    state.set(Flag::Replicated, false)?;
    // One copy is enough, however often the rewind is repeated.
    note_cancelled(state, None)?;
    note_acknowledged(state, Lsn(0))
}

fn acknowledged(state: &State) -> Option<Lsn> {
    files::read(&state.durable_file(ACKNOWLEDGED)).ok()?.map(Lsn)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_standby_is_ahead_only_with_records_beyond_the_local_wal() {
        let own = Lineage::new(2, "1 0/100", Lsn(0x200)).unwrap();
        for (timeline, replayed, received, expected) in [
            (2, 0x180, 0x200, Standing::Follows),
            (1, 0x100, 0x100, Standing::Follows),
            (2, 0x200, 0x280, Standing::Follows),
            (2, 0x280, 0x280, Standing::Ahead),
            (2, 0x180, 0x280, Standing::Ahead),
            (3, 0x180, 0x180, Standing::Ahead),
            (1, 0x180, 0x180, Standing::Unknown),
        ] {
            let peer = Follower { system: 1, timeline, replayed: Lsn(replayed), received: Lsn(received) };
            assert_eq!(judge(&own, &peer), expected, "{peer:?}");
        }
    }
}

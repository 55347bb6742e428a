//! Gives the other site its `yes` back after a promotion that has failed.
//!
//! A server writes the history file of its new timeline before it accepts a write. While there is no such
//! file, nothing was committed here, so the other site still has every commit.

use serde::{Deserialize, Serialize};
use sitegate_host::durable;
use sitegate_replica::marks::Marks;

use crate::cluster;
use crate::error::{Error, Result};
use crate::server::Server;
use crate::state::Flag;

const FILE: &str = "way-back.json";

/// The data directory as it was before the promotion.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Unpromoted {
    system: u64,
    newest_history: Option<String>,
}

impl Unpromoted {
    fn of(server: &Server) -> Result<Self> {
        let histories = server.list("pg_wal")?.into_iter().filter(|name| name.ends_with(".history"));
        Ok(Self { system: cluster::system(server)?, newest_history: histories.max() })
    }
}

/// Records the directory's state before a promotion. Call it before the other site's `yes` is replaced.
pub(crate) fn open(server: &Server) -> Result<()> {
    let path = server.state.durable_file(FILE);
    let bytes = serde_json::to_vec(&Unpromoted::of(server)?);
    Ok(durable::write(&path, &bytes.map_err(|error| Error::file("write", &path)(error.into()))?)?)
}

pub(crate) fn close(server: &Server) -> Result<()> {
    server.state.remove_durable(FILE)
}

pub(crate) fn is_pending(server: &Server) -> bool {
    server.state.durable_file(FILE).exists()
}

/// Whether a way back was recorded, and no promotion has begun a timeline since.
pub(crate) fn is_open(server: &Server) -> Result<bool> {
    let stored = durable::read(&server.state.durable_file(FILE))?;
    let before: Option<Unpromoted> = stored.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    Ok(before.is_some() && before == Some(Unpromoted::of(server)?))
}

/// Gives the other site its `yes` back, and returns whether it may take over again. Call it with the lock,
/// while the gate is closed.
pub(crate) async fn take(server: &Server, marks: &Marks) -> Result<bool> {
    let is_given_back = is_open(server)? && marks.give_back().await?;
    if is_given_back {
        server.state.set(Flag::Replicated, true)?;
    }
    close(server).map(|()| is_given_back)
}

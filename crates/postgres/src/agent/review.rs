//! The agent's regular proof that the standby could be promoted, and that either server would start again.
//!
//! It runs beside the passes, and uses a new session each time, as the hooks would.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::debug;

use super::archive;
use super::report::{Reporter, Review};
use crate::error::{Error, Result};
use crate::server::Server;
use crate::sql::Session;
use crate::state::{Flag, Gate};
use crate::{slots, startup};

const EVERY: Duration = Duration::from_secs(5);
/// The pause after a failure, so that it is confirmed or cleared soon.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// The interval of the start test, which is costly because it loads the server's libraries.
const TEST_START_EVERY: Duration = Duration::from_secs(15);

#[derive(Default)]
struct Reviewer {
    /// When the last test of a start has passed.
    would_start_at: Option<Instant>,
    /// The gate under which the archive's task was spawned. That task is aborted when it is dropped.
    gate: Option<Gate>,
    archiving: JoinSet<Result<()>>,
    /// Whether a round has succeeded under that gate.
    has_archived: bool,
}

pub(super) async fn run(server: &Server, reporter: &Reporter<'_>) {
    let mut reviewer = Reviewer::default();
    let mut has_failed = false;
    loop {
        let review = reviewer.review(server).await.unwrap_or_else(|error| {
            debug!("cannot review the server: {error}");
            Review::default()
        });
        // One failure may come from a restart, or from a file that is being written.
        let had_failed = std::mem::replace(&mut has_failed, review.unready.is_some());
        reporter.reviewed(Review { unready: review.unready.filter(|_| had_failed), ..review });
        sleep(if has_failed || !reviewer.has_archived { AGAIN_AFTER } else { EVERY }).await;
    }
}

impl Reviewer {
    async fn review(&mut self, server: &Server) -> Result<Review> {
        let gate = server.state.gate()?;
        let is_attended = !server.state.has(Flag::Maintenance) && server.is_whole()?;
        if gate != self.gate || !is_attended {
            *self = Self { gate, ..Self::default() };
        }
        if !is_attended || gate.is_none() && !server.is_standby() {
            return Ok(Review::default());
        }
        let session = match server.connect().await {
            Ok(session) => session,
            // The passes report a server that is down, and one without a connection left is promoted by a
            // signal.
            Err(error @ (Error::NotRunning | Error::NotReady | Error::Full)) => return Err(error),
            Err(error) => {
                let unready = gate.is_none().then(|| format!("a promotion would get no session: {error}"));
                return Ok(Review { unready, problem: None });
            }
        };
        let unready = self.test_start(server, &session).await;
        let problem = match gate {
            Some(_) => None,
            None => {
                slots::abandoned(&session).await?.or(slots::uncopied(server, &session).await.ok().flatten())
            }
        };
        self.keep_archive(server, session);
        Ok(Review { unready, problem })
    }

    async fn test_start(&mut self, server: &Server, session: &Session) -> Option<String> {
        if self.would_start_at.is_some_and(|at| at.elapsed() < TEST_START_EVERY) {
            return None;
        }
        if let Err(error @ Error::WouldNotStart(_)) = startup::test(server, Some(session), "review").await {
            return Some(error.to_string());
        }
        self.would_start_at = Some(Instant::now());
        None
    }

    /// Keeps the archive complete in a separate task, because the archive may hang.
    fn keep_archive(&mut self, server: &Server, session: Session) {
        match self.archiving.try_join_next() {
            Some(Ok(Ok(()))) => self.has_archived = true,
            Some(Ok(Err(error))) => debug!("cannot look after the WAL archive: {error}"),
            _ => {}
        }
        if self.archiving.is_empty() {
            self.archiving.spawn(archive::keep(
                server.clone(),
                session,
                self.gate.is_some(),
                self.has_archived,
            ));
        }
    }
}

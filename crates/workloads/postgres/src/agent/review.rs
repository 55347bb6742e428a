//! The agent's regular proof that the standby could be promoted, and that either server would start again.
//!
//! It runs beside the passes, and uses a new session each time, as the hooks would.

use std::time::Duration;

use sitegate_replica::report::{Reporter, Review};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::debug;

use crate::error::{Error, Result};
use crate::server::Server;
use crate::sql::Session;
use crate::state::{Flag, PrimaryPermit};
use crate::{archive, slots, startup, tls};

const EVERY: Duration = Duration::from_secs(5);
/// The pause after a failure, so that it is confirmed or cleared soon.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// The interval of the start test, which is costly because it loads the server's libraries.
const TEST_START_EVERY: Duration = Duration::from_secs(15);
/// The interval of the search for new timelines, each of which is a request to the archive.
const SEARCH_EVERY: Duration = Duration::from_secs(15);

#[derive(Default)]
struct Reviewer {
    /// When the last test of a start has passed.
    would_start_at: Option<Instant>,
    /// The gate under which the archive's task was spawned. That task is aborted when it is dropped.
    gate: Option<PrimaryPermit>,
    archiving: JoinSet<Result<()>>,
    /// Whether a round has succeeded under that gate.
    has_archived: bool,
    /// When a round has last looked for new timelines in the archive.
    searched_at: Option<Instant>,
}

pub(super) async fn run(server: &Server, reporter: &Reporter) {
    let mut reviewer = Reviewer::default();
    loop {
        let review = reviewer.review(server).await.unwrap_or_else(|error| {
            debug!("cannot review the server: {error}");
            Review::default()
        });
        let has_failed = reporter.reviewed(review);
        sleep(if has_failed || !reviewer.has_archived { AGAIN_AFTER } else { EVERY }).await;
    }
}

/// The problem of a server whose program an update has replaced. The package restarts only its own units.
fn outdated(server: &Server) -> Result<Option<String>> {
    let program =
        server.postmaster()?.and_then(|it| std::fs::read_link(format!("/proc/{}/exe", it.pid)).ok());
    let ticket = &server.instance.pair.ticket;
    let is_replaced = program.is_some_and(|path| path.to_string_lossy().ends_with(" (deleted)"));
    Ok(is_replaced.then(|| {
        format!("an update takes effect only after a restart: run `sitegate postgres restart {ticket}`")
    }))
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
        let unverified = tls::tend(server, &session).await.unwrap_or_else(|error| {
            debug!("cannot look after TLS: {error}");
            None
        });
        self.keep_archive(server, session);
        Ok(Review { unready, problem: problem.or(outdated(server)?).or(unverified) })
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
        if !self.archiving.is_empty() {
            return;
        }
        let searches = self.searched_at.is_none_or(|at| at.elapsed() > SEARCH_EVERY);
        if searches {
            self.searched_at = Some(Instant::now());
        }
        let (server, has_gate, has_archived) = (server.clone(), self.gate.is_some(), self.has_archived);
        self.archiving.spawn(async move {
            if searches && let Some(command) = archive::restore_command(&session).await? {
                archive::fetch_timelines(&server, &command).await?;
            }
            archive::keep(server, session, has_gate, has_archived).await
        });
    }
}

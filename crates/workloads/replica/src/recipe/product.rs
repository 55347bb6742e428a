//! A recipe's verbs as the engine's [`Product`].

use std::time::Duration;

use sitegate_api::postgres::{Copied, RECIPE};
use sitegate_backend::drivers::replica::{BuiltIn, IDENTIFIER};
use tokio::time::{Instant, sleep};

use super::server::{Flag, Instance, QUICK, SLOW, Server, walk_within};
use super::verbs::Role;
use super::{awaited, kept};
use crate::error::{Error, Result};
use crate::product::{Product, Standing, Surroundings, Terms};
use crate::store::{View, fitted};

pub(super) const POLL_EVERY: Duration = Duration::from_millis(100);
/// The pause between two passes of an agent while the pair is in sync and nothing changes.
pub(super) const PAUSE: Duration = Duration::from_secs(1);
/// In asynchronous mode, the pause is the lag limit divided by this number, if that is longer.
const PASSES_PER_MAX_LAG: u32 = 10;
/// The pause after a pass that walks, as a multiple of its length, within those limits.
const PAUSE_PER_WALK: u32 = 30;
/// How long a promotion waits for a stopped server to start.
const UP_WITHIN: Duration = Duration::from_secs(10);
const COMPARE_WITHIN: Duration = Duration::from_secs(3);
const NAME_BYTES_MAX: usize = 40;

impl Product for Server {
    type Error = Error;

    fn terms(&self) -> Terms {
        let standby_timeout = self.options.standby_timeout;
        let hand_over_within = self.options.max_lag.unwrap_or(standby_timeout);
        Terms {
            max_lag: self.options.max_lag.map(millis),
            is_strict: false,
            standby_timeout,
            hand_over_within,
        }
    }

    async fn admit(&self, marked: Option<u64>, is_forced: bool) -> Result<u64> {
        self.refuse_unfit(marked, is_forced).await?.map_or_else(|| self.name_data_set(None), Ok)
    }

    async fn drain(&self, is_forced: bool) -> Result<()> {
        self.recipe.run("drain", if is_forced { &["forced"] } else { &[] }, SLOW).await?;
        self.set(Flag::Rejoining, false)?;
        self.set(Flag::Original, false)?;
        self.set(Flag::WasPrimary, true)
    }

    async fn compare(&self) -> Standing {
        match self.recipe.optional("compare", COMPARE_WITHIN).await.ok().flatten().as_deref() {
            Some("ahead") => Standing::Ahead,
            Some("follows") => Standing::Follows,
            _ => Standing::Unknown,
        }
    }

    async fn fingerprint(&self) -> Result<Option<serde_json::Value>> {
        Ok(self.recipe.optional("fingerprint", QUICK).await?.map(Into::into))
    }

    /// A statement of `promote` may still be on its way, so `demote` would prove nothing.
    async fn abort_promotion(&self) -> Result<()> {
        self.kill(QUICK).await?;
        if self.recipe.role(QUICK).await.is_ok_and(|role| role == Role::Stopped) {
            self.recipe.run("up", &[], QUICK).await?;
        }
        self.await_start().await
    }

    async fn set_synchronous(&self, is_synchronous: bool) -> Result<()> {
        self.recipe.run("guard", &[if is_synchronous { "on" } else { "off" }], QUICK).await.map(drop)
    }

    async fn synchronous_from(&self) -> Result<Option<u64>> {
        self.last_position().await.map(Some)
    }

    async fn last_position(&self) -> Result<u64> {
        self.recipe.number("position", self.position_within()).await
    }

    async fn announce_last(&self, position: u64) {
        if self.walks()
            && let Ok(instance) = Instance::published(&self.directory)
        {
            awaited::announce(&instance.marks(), position, true).await;
        }
    }

    async fn has_received(&self, position: u64) -> Result<bool> {
        Ok(self.recipe.number("peer", self.options.standby_timeout).await? >= position)
    }

    fn anchors(&self) -> Vec<std::path::PathBuf> {
        let names = BuiltIn::named(&self.options.recipe).map_or(&[IDENTIFIER][..], |it| it.anchors);
        names.iter().map(|name| self.directory.join(name)).collect()
    }

    fn surroundings(&self) -> Surroundings {
        let ticket = || Instance::published(&self.directory).map(|it| it.pair.ticket).unwrap_or_default();
        let kept = self.kept().first().map(|path| (path.clone(), kept::problem(path, ticket)));
        Surroundings { grave: self.disks().lack_of_room(), lasting: None, kept }
    }

    fn attributes(&self, _view: &View) -> Result<Vec<(&'static str, String)>> {
        Ok(vec![(RECIPE, fitted(&self.recipe.name(), NAME_BYTES_MAX))])
    }

    async fn copied(&self) -> Option<Copied> {
        Copied::of(&self.recipe.optional("progress", QUICK).await.ok()??)
    }
}

impl Server {
    /// The agent's pause after a pass. One that has taken long, such as a copy of many files, is followed by a
    /// longer pause. Walks save work only while the standby `is_in_sync`: it needs two of them to get there.
    pub(super) fn pause(&self, took: Duration, is_in_sync: bool) -> Duration {
        let share = self.options.max_lag.unwrap_or_default() / PASSES_PER_MAX_LAG;
        took.saturating_mul(if self.walks() && is_in_sync { PAUSE_PER_WALK } else { 1 })
            .clamp(share, 2 * share)
            .max(PAUSE)
    }

    /// See [`BuiltIn::walks`].
    pub(super) fn walks(&self) -> bool {
        BuiltIn::named(&self.options.recipe).is_some_and(|it| it.walks)
    }

    /// The time limit of `position` and `observe`.
    pub(super) fn position_within(&self) -> Duration {
        QUICK + if self.walks() { walk_within(&self.options) } else { Duration::ZERO }
    }

    /// Ends the server if it is primary, and closes the gate.
    pub async fn kill(&self, within: Duration) -> Result<()> {
        self.recipe.run("kill", &[], within).await?;
        self.set_gate(None)
    }

    /// Waits while the server starts, which may include its crash recovery.
    pub(super) async fn await_start(&self) -> Result<()> {
        let began = Instant::now();
        loop {
            match self.recipe.role(QUICK).await {
                Ok(Role::Stopped) if began.elapsed() > UP_WITHIN => return Err(not_running()),
                Err(error) if began.elapsed() > 6 * UP_WITHIN => return Err(error),
                Ok(Role::Stopped) | Err(_) => sleep(POLL_EVERY).await,
                Ok(_) => return Ok(()),
            }
        }
    }

    /// Fails if the server does not match its mark. `marked` is the data set of the marks. Returns the data set
    /// of the directory.
    pub(super) async fn refuse_unfit(&self, marked: Option<u64>, is_forced: bool) -> Result<Option<u64>> {
        let role = self.recipe.role(QUICK).await?;
        let data_set = self.data_set()?;
        if role == Role::Stopped {
            return Err(not_running());
        }
        if self.has(Flag::Copying) || (marked.is_some() && marked != data_set) {
            return Err(Error::Blocked(format!(
                "{} does not hold the ticket's data",
                self.directory.display()
            )));
        }
        if (role == Role::Detached || self.has(Flag::Rejoining)) && !is_forced {
            return Err(Error::Blocked(
                "the standby has been restarted or detached, and may lack writes that it had confirmed"
                    .to_owned(),
            ));
        }
        Ok(data_set)
    }
}

fn not_running() -> Error {
    Error::Blocked("the server does not run; see `journalctl -u sitegate-replica`".to_owned())
}

/// A recipe's unit of a lag.
pub(super) fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

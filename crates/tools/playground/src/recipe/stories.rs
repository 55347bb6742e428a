//! The failures that a recipe has to survive, and the writes that each may lose.

use std::fmt;
use std::time::Duration;

use clap::ValueEnum;
use rustix::process::Signal;
use serde::Serialize;
use sitegate_backend::drivers::replica::Options;
use tokio::time::{Instant, sleep};

use super::clients::{Write, has_two_primaries, longest_pause, missing};
use super::pair::{LEASE, Pair};
use crate::directory::SITES;
use crate::harness::{ScenarioError, ScenarioResult};

/// The arbitrator's number among the members.
const ARBITRATOR: usize = 2;
/// How long the clients write before a fault, and after a takeover.
const WRITE_FOR: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Story {
    /// The ticket is moved
    Move,
    /// The primary's host loses power
    HolderDies,
    /// The primary is cut off, and its clients still reach it
    HolderIsolated,
    /// The primary's server is killed
    ServerCrashes,
    /// The link between the sites is cut
    LinkCut,
    /// The ticket is moved to a standby that lacks writes
    MoveToStaleStandby,
    /// The primary writes alone, and then loses power
    HolderDiesAlone,
    /// The same, and the standby is forced; the former primary has to keep its own writes
    StandbyForced,
    /// Both sites lose power, and the standby returns first
    BothSitesDie,
    /// The primary's daemons hang, so its server is not fenced; synchronous mode only
    HolderCannotFence,
}

/// The result of a story.
#[derive(Debug, Serialize)]
pub(super) struct Outcome {
    story: String,
    /// The number of acknowledged writes.
    writes: usize,
    /// The number of acknowledged writes that the primary lacks afterwards.
    lost: usize,
    pause_ms: u128,
    /// Why the recipe has failed; null if it has passed.
    pub(super) why: Option<String>,
    /// Whether the pair is in sync again, so that another story can follow.
    #[serde(skip)]
    pub(super) is_whole: bool,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { story, writes, lost, pause_ms, why, .. } = self;
        let result = why.as_ref().map_or_else(|| "ok".to_owned(), |why| format!("FAILED: {why}"));
        write!(f, "{story:<24}{writes:>8}{lost:>6}{:>5}.{} s  {result}", pause_ms / 1000, pause_ms / 100 % 10)
    }
}

impl Story {
    /// Whether the story applies to this mode. Without fencing, only a synchronous primary acknowledges no
    /// writes beside its successor.
    pub(super) fn applies_to(self, options: &Options) -> bool {
        self != Self::HolderCannotFence || options.max_lag.is_none()
    }

    pub(super) async fn play(self, pair: &mut Pair) -> Outcome {
        let began = Instant::now();
        let old = pair.primary;
        let kept_earlier = pair.servers[old].kept();
        sleep(WRITE_FOR).await;
        let played = self.strike(pair).await;
        let healed = pair.heal().await;
        let all = pair.clients.writes();
        let recent = &all[all.partition_point(|write| write.acknowledged < began)..];
        let (lost, listed) = match pair.verb(pair.primary, "test-list").await {
            Ok(listing) => (missing(&all, &listing), Ok(())),
            Err(error) => (Vec::new(), Err(error)),
        };
        let lost = Vec::from_iter(lost.into_iter().filter(|write| pair.lost.insert(write.id)));
        let is_whole = healed.is_ok();
        let mut judged =
            healed.and(listed).and_then(|()| self.judge(recent, &lost, &pair.options)).and(played);
        if self == Self::StandbyForced && judged.is_ok() {
            judged = pair.expect_kept(old, &kept_earlier, &lost).await;
        }
        Outcome {
            story: self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default(),
            writes: recent.len(),
            lost: lost.len(),
            pause_ms: longest_pause(recent).as_millis(),
            why: judged.err().map(|error| error.0),
            is_whole,
        }
    }

    fn judge(self, writes: &[Write], lost: &[Write], options: &Options) -> ScenarioResult {
        let is_failover = matches!(
            self,
            Self::HolderDies | Self::HolderIsolated | Self::ServerCrashes | Self::BothSitesDie
        );
        let allowed = options.max_lag.filter(|_| is_failover).map(|limit| limit + LEASE);
        let span = lost.first().zip(lost.last()).map(|(first, last)| last.acknowledged - first.acknowledged);
        if span > allowed && self != Self::StandbyForced {
            return Err(ScenarioError("acknowledged writes were lost".to_owned()));
        }
        if has_two_primaries(writes) {
            return Err(ScenarioError("both sites have acknowledged writes".to_owned()));
        }
        Ok(())
    }

    async fn strike(self, pair: &mut Pair) -> ScenarioResult {
        let old = pair.primary;
        let new = 1 - old;
        // A move takes several copies, and `max-lag` allows for slow ones.
        let copies = pair.options.max_lag.filter(|_| self == Self::Move).unwrap_or_default() * 2;
        let within = format!("{}s", copies.as_secs().max(15));
        let move_ticket = ["move", "db", "--to", SITES[new], "--timeout", &within];
        match self {
            Self::Move => pair.command(&move_ticket).await?,
            Self::HolderDies => pair.power_off(old).await?,
            Self::HolderIsolated => {
                pair.cut(old, new).await?;
                pair.cut(old, ARBITRATOR).await?;
            }
            Self::ServerCrashes => {
                pair.verb(old, "kill").await?;
                return pair.wait_for_write(None).await;
            }
            Self::LinkCut | Self::MoveToStaleStandby | Self::HolderDiesAlone | Self::StandbyForced => {
                pair.cut(old, new).await?;
                pair.wait_until_alone().await?;
                sleep(WRITE_FOR).await;
                if self == Self::MoveToStaleStandby && pair.command(&move_ticket).await.is_ok() {
                    return Err(ScenarioError("the move was not refused".to_owned()));
                }
                if matches!(self, Self::HolderDiesAlone | Self::StandbyForced) {
                    // Every write must survive here, but an asynchronous product need not sync each one.
                    pair.end_site(old, pair.options.max_lag.is_none()).await?;
                    // The standby has time to take over, but must not.
                    sleep(LEASE + WRITE_FOR).await;
                }
                if self != Self::StandbyForced {
                    return Ok(());
                }
                let attest =
                    ["attest-dead", SITES[old], "--reason", "test", "--yes-i-have-seen-it-dead", "--no-wait"];
                pair.command(&attest).await?;
                pair.command(&["replica", "force", "db", "--to", SITES[new], "--yes-lose-commits"]).await?;
            }
            Self::BothSitesDie => {
                pair.power_off(old).await?;
                pair.power_off(new).await?;
                pair.power_on(new)?;
                // The standby may take over in this time, if it still has every write that it confirmed.
                sleep(2 * LEASE).await;
                return Ok(());
            }
            Self::HolderCannotFence => {
                pair.signal_daemons(old, Signal::STOP)?;
                let taken_over = pair.wait_for_write(Some(new)).await;
                sleep(WRITE_FOR).await;
                return pair.signal_daemons(old, Signal::CONT).and(taken_over);
            }
        }
        pair.wait_for_write(Some(new)).await?;
        sleep(WRITE_FOR).await;
        Ok(())
    }
}

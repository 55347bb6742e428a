//! Obstacles and outcomes in words. Each is a clause, without a capital or a full stop.

use sitegate_api::postgres::IN_SYNC;
use sitegate_protocol::{Hindrance, MemberId, NoReceipt};

use crate::prospects::Prospects;
use crate::settle::{Obstacle, Outcome, Route, Start};

/// A Unix time in ms as a timestamp.
#[must_use]
pub fn timestamp(unix_ms: u64) -> jiff::Timestamp {
    let time = i64::try_from(unix_ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    time.unwrap_or(jiff::Timestamp::MAX)
}

/// The hindrance as a clause that follows the site's name.
fn hindered(why: &Hindrance) -> String {
    match why {
        Hindrance::NotASite => "is not a site",
        Hindrance::Excluded => "is excluded by `never` in formation.toml",
        Hindrance::Standby => "is on standby",
        Hindrance::Unreachable => "is unreachable",
        Hindrance::Membership => "waits for a change of the members",
        Hindrance::NotVoting => "does not vote",
        Hindrance::Disk => "cannot write to its state-dir",
        Hindrance::Departed => "has handed its tickets over (`sitegate site leave`, or a shutdown)",
        Hindrance::StuckFence => "cannot finish fencing the ticket",
        Hindrance::NoFence => "has no working fence daemon",
        Hindrance::NotConfigured => "has no usable fence plan for the ticket",
        Hindrance::WasReset => {
            "was reset by a failed stop of the ticket; run `sitegate fence test TICKET` there"
        }
        Hindrance::Unmet(it, _) if it.name == IN_SYNC => "has no standby that is in sync",
        Hindrance::Unmet(it, _) => {
            return format!("does not meet the prerequisite on the attribute `{}`", it.name);
        }
        Hindrance::NotReady => "is not ready: see its problems in `sitegate status`",
        Hindrance::CheckFailed => "fails its `before-acquire` check",
    }
    .to_owned()
}

impl Prospects {
    /// Why no site runs a ticket.
    #[must_use]
    pub fn describe(&self, obstacle: &Obstacle) -> String {
        let name = |member: &MemberId| self.name(*member);
        match obstacle {
            Obstacle::Revoked => "the ticket is revoked".into(),
            Obstacle::HandedBack(site) => format!("the ticket is handed back to {}", name(site)),
            Obstacle::Dropped => "the ticket is dropped from formation.toml".into(),
            Obstacle::Manual => "only an operator moves a ticket that is or was `manual`".into(),
            Obstacle::Paused => "the ticket is paused".into(),
            Obstacle::NoReceipt(holder, NoReceipt::Nodes)
                if let Some(text) = self.member(*holder).and_then(|it| it.roll_problem.clone()) =>
            {
                text
            }
            Obstacle::NoReceipt(holder, why) => {
                format!("{} cannot prove that it has stopped: {}", name(holder), no_receipt(*why))
            }
            Obstacle::NoOtherSite => "no other site may hold the ticket".into(),
            Obstacle::TooFewVoters(lost) => {
                format!("the formation has too few voters for a quorum without {}", name(lost))
            }
            Obstacle::Relayed(holder) => {
                format!("{} still reaches a quorum and keeps renewing its lease", name(holder))
            }
            Obstacle::Isolated => format!("{} has lost quorum", name(&self.settings.me)),
            Obstacle::Hindered(sites) => {
                let clauses: Vec<String> =
                    sites.iter().map(|(site, why)| self.describe_hindrance(*site, why)).collect();
                clauses.join("; ")
            }
            Obstacle::Follows(leader, site, why) => {
                format!(
                    "it is held only with {leader}, at {}, and {}",
                    name(site),
                    self.describe_hindrance(*site, why)
                )
            }
            Obstacle::NoQuorum(site, missing) => {
                let missing: Vec<&str> = missing.iter().map(name).collect();
                format!("{} would have no quorum without {}", name(site), missing.join(" and "))
            }
            Obstacle::TakeoverLimit => "the ticket has reached its `takeover-limit`".into(),
            Obstacle::Unconfirmed { holder, successor } => format!(
                "{1} may still run it, so {0} waits for a fence receipt or `sitegate attest-dead {1}`",
                name(successor),
                name(holder)
            ),
            Obstacle::Waits(needed, why) => match **why {
                Obstacle::Revoked => format!("it waits for {needed}, which is not granted"),
                Obstacle::Paused => format!("it waits for {needed}, which is paused"),
                _ => format!("it waits for {needed}, which no site would start: {}", self.describe(why)),
            },
        }
    }

    /// Why `site` could not start a ticket.
    #[must_use]
    pub fn describe_hindrance(&self, site: MemberId, why: &Hindrance) -> String {
        format!("{} {}", self.name(site), hindered(why))
    }

    /// Where a ticket ends up, or why it runs nowhere.
    #[must_use]
    pub fn describe_outcome(&self, outcome: &Outcome) -> String {
        match outcome {
            Outcome::Runs(site) => format!("{} keeps it", self.name(*site)),
            Outcome::Starts(Start { site, is_unready: true, .. }) => {
                format!(
                    "its start may fail, because {}",
                    self.describe_hindrance(*site, &Hindrance::NotReady)
                )
            }
            Outcome::Starts(Start { site, route: Route::Unproven(holder), .. }) => format!(
                "{}; {} starts it once the lease has expired",
                self.describe(&Obstacle::NoReceipt(*holder, NoReceipt::Nodes)),
                self.name(*site)
            ),
            Outcome::Starts(Start { site, awaits: Some(needed), .. }) => {
                format!("{} acquires it once {needed} has started", self.name(*site))
            }
            Outcome::Starts(start) => format!("{} acquires it", self.name(start.site)),
            Outcome::Nowhere(obstacle) => self.describe(obstacle),
        }
    }
}

const fn no_receipt(why: NoReceipt) -> &'static str {
    match why {
        NoReceipt::NoFence => "its fence daemon does not answer",
        NoReceipt::Disk => "it cannot write to its state-dir",
        NoReceipt::VoidPlan => "its configuration has an error",
        NoReceipt::BrokenPlan => "its fence plan can no longer run",
        NoReceipt::StopFails => "its stop keeps failing",
        NoReceipt::Unstated => "see its problems in `sitegate status`",
        NoReceipt::Nodes => "its seat has rebooted, or misses a node",
    }
}

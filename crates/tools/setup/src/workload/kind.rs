//! The description of a kind of workload.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::pacemaker::Pacemaker;
use sitegate_host::diagnostic::{Period, Rejected};
use sitegate_protocol::TicketName;

/// Time for systemd or Pacemaker to restart a service.
pub(super) const FAILOVER_AFTER: Option<Period> = Some(Period::from_secs(30));

/// How much time to spare a failover has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// The lease is given, or must outlast a move within the site. Plans and `acquire-after` have time to spare.
    Relaxed,
    /// Fencing gets what it needs.
    Quick,
}

/// What it takes to stop a unit, from the quickest to the slowest.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Stop {
    /// A kill of its processes.
    Kill,
    /// No host was asked, or one could not tell.
    #[default]
    Unknown,
    /// This member has stop commands, or is a mount.
    Commands(String),
}

/// The time limit for a first level that only kills.
pub(crate) const KILL_WITHIN: Period = Period::from_secs(2);

/// A kind of workload: its flag, and the configuration that follows from it.
#[derive(Debug)]
pub struct Kind {
    /// The flag of `create`, without dashes.
    pub flag: &'static str,
    pub(crate) value_name: &'static str,
    /// A description of the flag's value, as in "a systemd unit".
    pub(crate) what: &'static str,
    /// Validates and completes the flag's value.
    pub(crate) parse: fn(&str) -> Result<String, Rejected>,
    /// The usual time limit of the first fence level.
    pub(crate) fence_within: fn(Pace, &Stop) -> Period,
    /// Why that level gets more time than a kill needs, as in "for Docker"; `None` if it does not.
    pub(crate) why_slower: fn(&Gate<'_>) -> Option<String>,
    /// Whether a site has several nodes. Its lease must then outlast a move of the active one, and it never
    /// runs alone.
    pub(crate) spans_nodes: bool,
    /// How long the service may be down before its site gives the ticket up; `None` if no other site could
    /// take it.
    pub(crate) failover_after: Option<Period>,
    /// The effect of network outages that the lease outlasts, as in "change nothing".
    pub(crate) short_outages: &'static str,
    /// Whether sitegate replicates the service's data to the other site.
    pub replicates: bool,
    /// Whether `--prepare` makes the changes that the service needs.
    pub(crate) is_adoptable: bool,
    /// Further keys of `[ticket.TICKET]` in formation.toml, with comments; may be empty.
    pub(crate) terms: fn() -> String,
    /// The keys `start`, `stop` and `status` of `[resource.TICKET]` in fenced.toml, with comments.
    pub(crate) hooks: fn(&Gate<'_>) -> String,
    /// The first fence level, with comments and a trailing comma. A `reboot` level follows it.
    pub(crate) level: fn(&Gate<'_>) -> String,
    /// The keys of `[ticket.TICKET]` in member.toml, with comments; may be empty.
    pub(crate) checks: fn(&Gate<'_>) -> String,
    /// The steps that the operator has to take at each site before `join`.
    pub(crate) preparation: fn(&Gate<'_>) -> String,
    /// Why `join` should not start the daemons on this host yet, each with its remedy. The flag is set if the
    /// resources are new here, so none may run.
    pub(crate) obstacles: fn(&FenceConfig, bool) -> Vec<String>,
    /// The service that `join` starts beside the daemons, if fenced.toml uses the back end NAME of
    /// `sitegate-NAME`.
    pub(crate) agent: Option<&'static str>,
    /// The flag's value if it is left out; `None` if it is required. Several tickets may then have the same.
    pub(crate) usual_subject: Option<&'static str>,
    /// For a site that is a seat with nodes: the keys of `[resource.TICKET]` on its nodes, which have the
    /// `reboot` level instead.
    pub on_nodes: Option<fn(&Gate<'_>) -> String>,
}

/// One workload under its ticket.
#[derive(Debug)]
pub struct Gate<'a> {
    pub(crate) ticket: &'a str,
    pub(crate) subject: &'a str,
    pub(crate) kill_is_enough: &'a [String],
    pub(crate) fence_within: Period,
    /// Whether the user has chosen `fence_within`.
    pub(crate) is_chosen: bool,
    pub(crate) pace: Pace,
    pub(crate) is_manual: bool,
    pub(crate) options: &'a TicketOptions,
}

/// The options that a ticket of any kind can have.
#[derive(Clone, Debug, Default)]
pub struct TicketOptions {
    /// The ticket that this one must run with.
    pub with: Option<TicketName>,
    /// Whether the ticket moves its group if it stays down.
    pub is_critical: bool,
    /// Whether a planned stop waits for load balancers.
    pub has_stop_delay: bool,
    /// The tickets that must have started before this one.
    pub after: BTreeSet<TicketName>,
    /// The names of findings that are intended.
    pub(crate) accepted: BTreeSet<String>,
    /// A URL that must answer at the holder.
    pub(crate) http_check: Option<String>,
    /// How old a copy may be for its site to take over.
    pub(crate) max_lag: Option<Period>,
    /// The recovery time objective.
    pub(crate) rto: Option<Period>,
    /// The recovery point objective.
    pub(crate) rpo: Option<Period>,
    /// Whether the adoption has found DRBD between two sites.
    pub(crate) has_drbd: bool,
    pub(crate) stop_time: Option<StopTime>,
    /// What it takes to stop a unit.
    pub(crate) stop: Stop,
    /// Whether a site's kernel lacks sysrq.
    pub(crate) is_reset_slow: bool,
    /// Whether the ticket may gate nothing in a cluster.
    pub(crate) may_be_empty: bool,
}

/// How long a stop may take, according to the service's own timeouts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StopTime {
    /// The sum of its timeouts.
    pub time: Period,
    /// The time limit for the first fence level with which no stop ends in a reset.
    pub without_reset: Period,
    /// The cause of that limit, as a clause.
    pub cause: String,
}

impl StopTime {
    /// The default time limit for the first fence level.
    #[must_use]
    pub fn within(&self) -> Period {
        self.without_reset.min(Period::from_secs(Pacemaker::WITHIN_ENOUGH.as_secs()))
    }

    /// The cause, and how to avoid any reset if a level of `within` is shorter. `flag` sets that limit, and `failover_ms` follows
    /// from it.
    #[must_use]
    pub fn described(&self, within: Period, flag: &str, failover_ms: Option<u64>) -> String {
        let Self { without_reset, cause, .. } = self;
        let more_s = without_reset.get().saturating_sub(within.get()).as_secs();
        if more_s == 0 {
            return cause.clone();
        }
        let failover = failover_ms
            .map(|ms| format!(", but a failover then takes about {} s", ms.div_ceil(1000) + more_s));
        format!(
            "{cause}. A planned stop gets all of that time, and a lost ticket {} s. `{flag} {without_reset}` avoids any reset{}",
            within.get().as_secs(),
            failover.unwrap_or_default()
        )
    }
}

/// `text` as a TOML string.
pub fn quoted(text: &str) -> String {
    toml::Value::from(text).to_string()
}

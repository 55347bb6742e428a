//! A user's formation, and the plan for simulating it.

use std::collections::BTreeMap;
use std::sync::Arc;

use sitegate_protocol::{
    LocalTicket, MemberId, Role, Settings, Span, Table, TicketName, TicketSettings, Timing,
};

use crate::clock::{Clock, Clocks, MS, SECOND, Time};
use crate::plan::{FaultPlan, FencePlan, MemberPlan, NetworkPlan, Options, Plan, Theme, draw_rate};
use crate::rng::Rng;

/// The longest check before acquiring, and the longest stop hook. This and the commit time below are typical
/// of healthy machines.
const CHECK_MAX: Time = 20 * MS;
const COMMIT: (Time, Time) = (MS, 10 * MS);

/// A formation and its network conditions.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The voters, by ID.
    pub members: BTreeMap<MemberId, Role>,
    /// The timers, which all members share.
    pub timing: Timing,
    /// Whether members ever trust an unproven disk.
    pub trust_disk: bool,
    /// The tickets. Each is granted to the first site of its order.
    pub tickets: Table<TicketName, Arc<TicketSettings>>,
    /// The shortest and longest one-way delay between members.
    pub delay: (Span, Span),
    /// Frames lost per million.
    pub loss_per_million: u64,
    /// The seed for all random choices.
    pub seed: u64,
}

impl Setup {
    /// The longest expected failover of any ticket.
    pub(super) fn lease(&self) -> Time {
        let drift = self.timing.drift;
        let leases = self.tickets.values().map(|t| drift.at_least(t.expire.plus(t.acquire_after)).as_nanos());
        leases.max().unwrap_or(0) + self.timing.retry().as_nanos() + SECOND
    }

    pub(super) fn plan(&self, rng: &mut Rng) -> Plan {
        let drift = i64::from(self.timing.drift.ppm());
        let members: Vec<MemberPlan> = self
            .members
            .iter()
            .map(|(&id, &role)| {
                let mut clock = || Clock::new(rng.range(1, 1000 * SECOND), draw_rate(rng, drift));
                MemberPlan { id, role, clocks: Clocks { boot: clock(), raw: clock() } }
            })
            .collect();
        let check = LocalTicket {
            check: Some(Span::from_nanos(CHECK_MAX)),
            check_repeats: false,
            check_hold: Span::from_secs(600),
            failover_after: None,
            plans: sitegate_protocol::Plans::default(),
        };
        let settings = Settings {
            me: members[0].id,
            members: self.members.clone(),
            timing: self.timing,
            membership: None,
            dependencies: Arc::default(),
            version: 0,
            trust_disk: self.trust_disk,
            tickets: self.tickets.clone(),
            local: self.tickets.keys().map(|name| (name.clone(), check.clone())).collect(),
        };
        // A plan that takes about half of the shortest acquire-after at worst.
        let shortest = self.tickets.values().map(|t| t.acquire_after.as_nanos()).min().unwrap_or(SECOND);
        let delay_min = self.delay.0.as_nanos();
        let delay_max = self.delay.1.as_nanos();
        Plan {
            options: Options { faults: false, ..Options::of(self.seed) },
            tickets: self.tickets.keys().cloned().collect(),
            editions: vec![settings.tickets.clone()],
            manual: None,
            members,
            settings,
            network: NetworkPlan {
                delay_min,
                delay_max,
                loss_percent: 0,
                duplicate_percent: 0,
                straggler_max: 0,
                straggler_percent: 0,
            },
            fence: FencePlan {
                kill_within: shortest / 16,
                levels: vec![shortest / 8],
                worst_percent: 10,
                ipc_max: MS / 20,
                restart: shortest / 16,
                twice: false,
                stretch: 0,
            },
            faults: FaultPlan {
                every: SECOND,
                commands_every: SECOND,
                crash_at_commit: 0,
                commit_min: COMMIT.0,
                commit_max: COMMIT.1,
                check_max: CHECK_MAX,
                stop_max: CHECK_MAX,
                start_max: SECOND,
                disks: false,
                reshapes: false,
                theme: Theme::Mixed,
            },
        }
    }
}

//! The plan that a seed draws before a run: the formation, its timers and the fault rates.

mod dependencies;
mod fence;
mod manual;
mod terms;

use std::sync::Arc;

use sitegate_protocol::{
    Asked, Comparison, Conditions, Drift, LocalTicket, MemberId, Prerequisite, Role, Settings, Span, Table,
    Takeover, TicketName, TicketSettings, Timing, WithoutQuorum,
};

use crate::clock::{Clock, Clocks, MS, SECOND, Time};
use crate::rng::Rng;
use dependencies::draw_dependencies;
pub(crate) use fence::FencePlan;
use fence::draw_fence;
pub(crate) use manual::ManualPlan;
use manual::draw_manual;
pub(crate) use terms::KINDS_MAX;
use terms::{draw_editions, draw_terms};

/// The options that the caller sets for a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The seed.
    pub seed: u64,
    /// Members, 2 to 15; drawn if not given.
    pub members: Option<usize>,
    /// Tickets; drawn if not given.
    pub tickets: Option<usize>,
    /// How long faults are injected, in simulated seconds.
    pub seconds: u64,
    /// Whether there are faults at all.
    pub faults: bool,
}

impl Options {
    /// The options of a plain run of `seed`.
    #[must_use]
    pub const fn of(seed: u64) -> Self {
        Self { seed, members: None, tickets: None, seconds: 60, faults: true }
    }
}

/// All parameters of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    pub options: Options,
    pub members: Vec<MemberPlan>,
    pub(crate) tickets: Vec<TicketName>,
    /// An additional manual ticket.
    pub(crate) manual: Option<ManualPlan>,
    pub settings: Settings,
    /// Editions of the tickets' configuration, which differ in E, A and takeover.
    pub editions: Vec<Table<TicketName, Arc<TicketSettings>>>,
    pub network: NetworkPlan,
    pub fence: FencePlan,
    pub faults: FaultPlan,
}

#[derive(Clone, Debug)]
pub struct MemberPlan {
    pub id: MemberId,
    pub role: Role,
    pub clocks: Clocks,
}

/// The behaviour of the healthy network.
#[derive(Clone, Debug)]
pub struct NetworkPlan {
    pub delay_min: Time,
    pub delay_max: Time,
    pub(crate) loss_percent: u64,
    pub(crate) duplicate_percent: u64,
    /// The longest of the rare delays that deliver a reply after its request was given up.
    pub(crate) straggler_max: Time,
    pub(crate) straggler_percent: u64,
}

/// The fault rates of a run.
#[derive(Clone, Debug)]
pub struct FaultPlan {
    pub(crate) every: Time,
    pub(crate) commands_every: Time,
    /// Crashes between commit and effects, in a million commits.
    pub(crate) crash_at_commit: u64,
    pub(crate) commit_min: Time,
    /// The longest check before acquiring.
    pub check_max: Time,
    /// The longest stop hook.
    pub stop_max: Time,
    /// The longest delay before a daemon is started.
    pub(crate) start_max: Time,
    pub(crate) commit_max: Time,
    /// Whether disks are also rolled back and wiped. If so, no member trusts an unproven disk.
    pub disks: bool,
    /// Members are added and removed, and the configuration is committed by the quorum.
    pub(crate) reshapes: bool,
    /// The kind of fault that this run favours.
    pub(crate) theme: Theme,
}

/// A kind of fault that a run favours, because bugs often need several of a kind in a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Theme {
    /// No preference.
    Mixed,
    /// Disks and restarts, which make members lose state.
    Memory,
    /// Fence daemons, their plans, hooks and connections.
    Fencing,
    /// Links, clocks and lease terms.
    Leases,
    /// Commands, and the members that carry them out.
    DesiredStates,
}

const NAMES_MAX: usize = 15;

impl Plan {
    /// Draws a run from its seed.
    #[must_use]
    pub fn draw(options: Options) -> Self {
        let mut rng = Rng::new(options.seed);
        let theme =
            *rng.pick(&[Theme::Mixed, Theme::Memory, Theme::Fencing, Theme::Leases, Theme::DesiredStates]);
        let n =
            options.members.unwrap_or_else(|| *rng.pick(&[2, 3, 3, 3, 3, 4, 4, 5, 5, 7])).clamp(2, NAMES_MAX);
        let sites = if n == 2 { 2 } else { usize::try_from(rng.range(2, n as u64)).unwrap_or(2) };
        let drift_ppm = *rng.pick(&[1_000, 50_000, 100_000]);
        let extreme = theme == Theme::Leases;
        let members: Vec<MemberPlan> =
            (0..n).map(|i| draw_member(&mut rng, i, sites, drift_ppm, extreme)).collect();
        let tickets = options.tickets.unwrap_or_else(|| *rng.pick(&[1, 1, 1, 2, 4, KINDS_MAX]));
        let tickets: Vec<TicketName> =
            (0..tickets).filter_map(|i| TicketName::new(&format!("t{i}")).ok()).collect();
        let disks = rng.percent(if theme == Theme::Memory { 80 } else { 30 });
        let mut fence = draw_fence(&mut rng);
        if extreme {
            fence.worst_percent = 100;
        }
        let mut settings = draw_settings(&mut rng, &members, &tickets, drift_ppm, &fence, disks);
        let conditions = draw_conditions(options.seed, &settings);
        settings
            .tickets
            .values_mut()
            .map(Arc::make_mut)
            .for_each(|ticket| ticket.conditions.clone_from(&conditions));
        draw_without_quorum(options.seed, &mut settings);
        let network = draw_network(&mut rng, options.faults);
        let commands = if theme == Theme::DesiredStates { 4 } else { 1 };
        let faults = FaultPlan {
            every: rng.range(300, 6000) * MS,
            commands_every: rng.range(500, 8000) * MS / commands,
            crash_at_commit: if options.faults { *rng.pick(&[0, 200, 5_000, 20_000]) } else { 0 },
            commit_min: MS / 20,
            check_max: 100 * MS,
            stop_max: 3 * SECOND,
            start_max: 3 * SECOND,
            commit_max: rng.range(1, 15) * MS,
            disks,
            reshapes: options.faults && Rng::new(options.seed.rotate_left(16) ^ 0x7273).percent(30),
            theme,
        };
        let mut editions = draw_editions(&mut rng, &tickets, &settings);
        // The last edition matches the longer fence plan.
        let long = Span::from_nanos(fence.stretched(true).within(drift_ppm) + 100);
        for ticket in editions.iter_mut().last().into_iter().flat_map(Table::values_mut) {
            if ticket.acquire_after < long {
                Arc::make_mut(ticket).acquire_after = long;
            }
        }
        draw_dependencies(options.seed, &tickets, &mut settings, &mut editions);
        let manual = draw_manual(options.seed, &mut settings, &mut editions);
        Self { options, members, tickets, manual, settings, editions, network, fence, faults }
    }

    /// The tickets that the fence daemons know, including the manual one.
    pub(crate) fn resources(&self) -> impl Iterator<Item = &TicketName> {
        self.tickets.iter().chain(self.manual.as_ref().map(|manual| &manual.ticket))
    }

    /// The settings as `member` has them, after it has read edition `edition` of the configuration.
    pub fn settings_of(&self, member: MemberId, edition: usize) -> Settings {
        let site = self.settings.members.get(&member) == Some(&Role::Site);
        let local = if site { self.settings.local.clone() } else { Table::new() };
        let tickets = self.editions[edition % self.editions.len()].clone();
        Settings { me: member, local, tickets, ..self.settings.clone() }
    }

    /// The command that replays the run.
    #[must_use]
    pub fn replay(&self) -> String {
        let Options { seed, members, tickets, seconds, faults } = &self.options;
        let mut command = format!("cargo run -p sitegate-simulator -- --seed {seed} --seconds {seconds}");
        if let Some(members) = members {
            command += &format!(" --members {members}");
        }
        if let Some(tickets) = tickets {
            command += &format!(" --tickets {tickets}");
        }
        if !faults {
            command += " --no-faults";
        }
        command + " --trace"
    }
}

/// Draws a clock rate. The edges of ±ρ are favoured, because that is where leases break.
pub(crate) fn draw_rate(rng: &mut Rng, drift_ppm: i64) -> i64 {
    match rng.range(0, 4) {
        0 => drift_ppm,
        1 => -drift_ppm,
        2 => 0,
        _ => i64::try_from(rng.range(0, u64::try_from(2 * drift_ppm).unwrap_or(0))).unwrap_or(0) - drift_ppm,
    }
}

fn draw_member(rng: &mut Rng, index: usize, sites: usize, drift_ppm: i64, extreme: bool) -> MemberPlan {
    // Puts both clocks of a machine at the same edge, so that neither compensates for the other.
    let edge = extreme.then(|| if rng.percent(50) { drift_ppm } else { -drift_ppm });
    let mut clock = || {
        let ppm = edge.unwrap_or_else(|| draw_rate(rng, drift_ppm));
        Clock::new(rng.range(1, 1000 * SECOND), ppm)
    };
    let clocks = Clocks { boot: clock(), raw: clock() };
    let role = if index < sites { Role::Site } else { Role::Arbitrator };
    let number = u8::try_from(index + 1).unwrap_or(u8::MAX);
    MemberPlan {
        id: MemberId::new(number).unwrap_or_else(|| unreachable!("numbers begin at 1")),
        role,
        clocks,
    }
}

fn draw_settings(
    rng: &mut Rng,
    members: &[MemberPlan],
    tickets: &[TicketName],
    drift_ppm: i64,
    fence: &FencePlan,
    disks: bool,
) -> Settings {
    let drift =
        Drift::from_ppm(u32::try_from(drift_ppm).unwrap_or(0)).unwrap_or_else(|| unreachable!("below half"));
    let timing = Timing {
        heartbeat: Span::from_millis(*rng.pick(&[300, 1000])),
        drift,
        rtt_max: Span::from_millis(rng.range(20, 200)),
        commit_max: Span::from_millis(20),
        recovery_wait: Span::from_secs(10),
    };
    let sites: Vec<MemberId> = members.iter().filter(|m| m.role == Role::Site).map(|m| m.id).collect();
    // Just enough to survive three lost heartbeats (docs/dev/protocol.md, "Inequalities").
    let heartbeats = timing.heartbeat.times(4).plus(timing.rtt_max.times(2)).plus(Span::from_millis(50));
    let least = heartbeats.as_millis() * 1_000_000 / u64::try_from(1_000_000 - drift_ppm).unwrap_or(1) + 1;
    let ticket = |rng: &mut Rng| TicketSettings {
        expire: Span::from_millis(rng.range(least, least + 5_000)),
        // No slack: the worst-case fencing time, plus a nanosecond of rounding for each step.
        acquire_after: Span::from_nanos(fence.within(drift_ppm) + 100),
        takeover: if rng.percent(15) { Takeover::Confirmed } else { Takeover::Timed },
        order: if rng.percent(50) { sites.clone() } else { sites.iter().rev().copied().collect() },
        without_quorum: WithoutQuorum::Stop,
        failback: rng.percent(20),
        takeover_limit: *rng.pick(&[2, 3, 100]),
        conditions: None,
        manual: None,
    };
    let local = |rng: &mut Rng| {
        let check = rng.percent(50).then_some(Span::from_millis(100));
        let check_repeats = check.is_some() && rng.percent(30);
        LocalTicket {
            check,
            check_repeats,
            check_hold: Span::from_secs(8),
            failover_after: Some(Span::from_secs(3)),
            // Seats move and machines are cloned only in runs with disk faults.
            plans: sitegate_protocol::Plans { is_local: !disks, ..Default::default() },
        }
    };
    Settings {
        me: members[0].id,
        members: members.iter().map(|m| (m.id, m.role)).collect(),
        timing,
        membership: None,
        dependencies: Arc::default(),
        version: 0,
        trust_disk: !disks,
        tickets: draw_terms(tickets, |_| ticket(rng)),
        local: tickets.iter().map(|name| (name.clone(), local(rng))).collect(),
    }
}

/// In some runs, a site may hold no ticket while this attribute is [`OFF`] there.
pub(crate) const STATE: &str = "state";
pub(crate) const OFF: &str = "off";

/// Draws the conditions that exclude sites. It uses its own random stream, so the rest of the plan is
/// unaffected.
fn draw_conditions(seed: u64, settings: &Settings) -> Option<Arc<Conditions>> {
    let mut rng = Rng::new(!seed);
    if !rng.percent(25) {
        return None;
    }
    let sites: Vec<MemberId> = settings.sites().collect();
    // One eligible site must remain if another is lost.
    let never = if sites.len() > 2 && rng.percent(30) { vec![*rng.pick(&sites)] } else { Vec::new() };
    let name = STATE.to_owned();
    let value = OFF.to_owned();
    let on =
        Prerequisite { asked: Asked::Always, name, comparison: Comparison::NotEqual, value, max_age: None };
    Some(Arc::new(Conditions { never, prerequisites: vec![on] }))
}

/// Lets holders run without a quorum in some formations. It uses its own random stream.
fn draw_without_quorum(seed: u64, settings: &mut Settings) {
    let mut rng = Rng::new(seed.rotate_left(8) ^ 0x616c);
    if !rng.percent(35) {
        return;
    }
    let if_confirmed = *rng.pick(&[WithoutQuorum::RunIfAlone, WithoutQuorum::Run]);
    for ticket in settings.tickets.values_mut().map(Arc::make_mut) {
        ticket.without_quorum =
            if ticket.takeover == Takeover::Timed { WithoutQuorum::RunIfAlone } else { if_confirmed };
    }
}

fn draw_network(rng: &mut Rng, faults: bool) -> NetworkPlan {
    let delay_min = rng.range(0, 10) * MS;
    NetworkPlan {
        delay_min,
        delay_max: delay_min + rng.range(1, 60) * MS,
        loss_percent: if faults { *rng.pick(&[0, 0, 1, 10, 30]) } else { 0 },
        duplicate_percent: if faults { *rng.pick(&[0, 1, 10]) } else { 0 },
        straggler_max: rng.range(1, 20) * SECOND,
        straggler_percent: if faults { *rng.pick(&[0, 1, 5]) } else { 0 },
    }
}

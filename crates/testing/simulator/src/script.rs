//! Scenes: deterministic runs rendered as text. Each shows one exchange of the protocol
//! (docs/dev/protocol.md).

use std::sync::Arc;

use sitegate_protocol::{
    Command, Drift, Identity, LocalTicket, MemberId, Role, Settings, Span, Takeover, TicketName,
    TicketSettings, Timing, Twice,
};

use crate::clock::{Clock, Clocks, MS, SECOND, Time};
use crate::node::Disk;
use crate::plan::{FaultPlan, FencePlan, MemberPlan, NetworkPlan, Options, Plan, Theme};
use crate::story::Story;
use crate::world::World;

/// The scenes, by name.
pub const SCENES: [&str; 11] = [
    "birth", "grant", "renew", "failover", "revoke", "move", "duel", "restart", "recovery", "readmit",
    "twice",
];

/// Plays a scene and returns its trace.
///
/// # Panics
/// If there is no scene of that name.
#[must_use]
pub fn play(scene: &str) -> String {
    let mut stage = match scene {
        "grant" => Stage::of(without_check(plan(vec![db()], 5 * MS, MS))),
        "twice" => Stage::of(manual()),
        _ => Stage::new(),
    };
    match scene {
        "birth" => stage.world.story = Some(Story::default()),
        _ => stage.run(2 * SECOND),
    }
    match scene {
        "birth" => stage.run(2 * SECOND),
        "grant" => stage.tell(Stage::grant),
        "renew" => stage.renew(),
        "failover" => stage.failover(),
        "revoke" => stage.revoke(),
        "move" => stage.change_site(),
        "duel" => stage.duel(),
        "restart" => stage.restart(),
        "recovery" => stage.recovery(),
        "readmit" => stage.readmit(),
        "twice" => stage.twice(),
        other => panic!("no scene {other}"),
    }
    stage.text()
}

/// `plan` without a check before acquiring.
pub fn without_check(mut plan: Plan) -> Plan {
    plan.settings.local.values_mut().for_each(|local| local.check = None);
    plan
}

/// The index of the first site.
pub const PARIS: usize = 0;
/// The index of the second site.
pub const LYON: usize = 1;
/// The index of the arbitrator.
pub const TIEBREAK: usize = 2;

impl World {
    /// A world without randomness.
    pub fn staged(plan: Plan) -> Self {
        let mut world = Self::new(plan, false);
        world.calm = true;
        world
    }

    /// Runs for `span`, and panics if an invariant is broken.
    pub fn run_cleanly(&mut self, span: Time) {
        self.run_until(self.time + span);
        let violation = self.checks.take_violation();
        assert!(violation.is_none(), "a scene breaks no invariant: {violation:?}");
    }

    /// The true time at which `node` stops waiting for the lease of `ticket`, unless the lease is renewed.
    pub fn guard_over(&self, node: usize, ticket: &TicketName) -> Time {
        let node = &self.nodes[node];
        let now = node.clocks.now(self.time);
        let remaining = node.process.as_ref().and_then(|process| {
            let guard = process.member().ticket_view(ticket).guard?;
            process.member().view().remaining(&guard, now)
        });
        self.time + remaining.map_or(0, sitegate_protocol::Span::as_nanos)
    }
}

/// A world without randomness, and the steps of the traced scenes.
pub(crate) struct Stage {
    pub(crate) world: World,
}

impl Stage {
    fn new() -> Self {
        Self::of(plan(vec![db()], 5 * MS, MS))
    }

    pub(crate) fn of(plan: Plan) -> Self {
        Self { world: World::staged(plan) }
    }

    pub(crate) fn run(&mut self, span: Time) {
        self.world.run_cleanly(span);
    }

    fn text(self) -> String {
        let mut text = self.world.story.unwrap_or_default().lines.join("\n");
        text.push('\n');
        text
    }

    /// Runs `scene`, and starts the trace there.
    fn tell(&mut self, scene: impl FnOnce(&mut Self)) {
        self.world.story = Some(Story::default());
        scene(self);
    }

    fn say(&mut self, text: &str) {
        let time = self.world.time;
        if let Some(story) = &mut self.world.story {
            story.say(time, text);
        }
    }

    pub(crate) fn command(&mut self, via: usize, command: Command) {
        self.say(&format!("# {command:?} at {}", crate::story::name(self.world.nodes[via].id)));
        self.world.command(via, command);
    }

    pub(crate) fn grant(&mut self) {
        self.command(PARIS, Command::Grant(db(), member(1)));
        self.run(SECOND);
    }

    fn renew(&mut self) {
        self.grant();
        self.tell(|s| {
            if let Some(story) = &mut s.world.story {
                story.pulse = true;
            }
            s.run(1100 * MS);
        });
    }

    fn failover(&mut self) {
        self.grant();
        self.tell(|s| {
            s.say("# the power goes at paris");
            s.world.power_off(PARIS);
            s.run(8 * SECOND);
        });
    }

    fn revoke(&mut self) {
        self.grant();
        self.tell(|s| {
            s.command(TIEBREAK, Command::Revoke(db()));
            s.run(2 * SECOND);
        });
    }

    fn change_site(&mut self) {
        self.grant();
        self.tell(|s| {
            s.command(TIEBREAK, Command::Move(db(), member(2)));
            s.run(2 * SECOND);
        });
    }

    /// Both sites try to acquire at once. Ranks separate them only on a punctual network; otherwise ballots
    /// decide.
    fn duel(&mut self) {
        self.grant();
        self.command(PARIS, Command::Revoke(db()));
        self.run(2 * SECOND);
        self.command(TIEBREAK, Command::Grant(db(), member(1)));
        self.run(24 * MS);
        let until = self.world.time + 5300 * MS;
        self.world.network.cut(PARIS, LYON, until);
        self.world.network.cut(PARIS, TIEBREAK, until);
        self.run(5050 * MS);
        self.tell(|s| {
            s.say("# paris was granted it, and what it says is lost: lyon takes its turn, and then both try");
            s.run(2 * SECOND);
        });
    }

    fn restart(&mut self) {
        self.grant();
        self.tell(|s| {
            s.say("# sitegated is killed at paris and started again");
            s.world.kill_member(PARIS);
            s.run(200 * MS);
            s.world.start_member(PARIS);
            s.run(SECOND);
        });
    }

    fn recovery(&mut self) {
        self.grant();
        self.tell(|s| {
            s.say("# tiebreak reboots");
            s.world.power_off(TIEBREAK);
            s.run(500 * MS);
            s.world.boot(TIEBREAK);
            s.run(3 * SECOND);
        });
    }

    /// A manual ticket is granted to a second site while the first is unreachable.
    fn twice(&mut self) {
        self.tell(|s| {
            s.grant();
            s.say("# paris is cut off from everybody for 5 s, and runs db");
            let until = s.world.time + 5 * SECOND;
            for other in [LYON, TIEBREAK] {
                s.world.network.cut(PARIS, other, until);
                s.world.network.cut(other, PARIS, until);
            }
            s.run(SECOND);
            s.command(LYON, Command::Grant(db(), member(2)));
            s.run(SECOND);
            s.command(LYON, Command::GrantUnasked(db(), member(2)));
            s.run(5 * SECOND);
        });
    }

    fn readmit(&mut self) {
        self.grant();
        self.tell(|s| {
            s.say("# tiebreak loses its disk");
            s.world.power_off(TIEBREAK);
            s.world.nodes[TIEBREAK].disk = Disk::new(Identity(99));
            s.run(500 * MS);
            s.world.boot(TIEBREAK);
            s.run(3 * SECOND);
            s.command(PARIS, Command::Readmit(member(3)));
            s.run(9 * SECOND);
        });
    }
}

/// A plan in which db is a manual ticket.
pub fn manual() -> Plan {
    let mut plan = without_check(plan(vec![db()], 5 * MS, MS));
    for tickets in plan.editions.iter_mut().chain([&mut plan.settings.tickets]) {
        tickets.values_mut().map(Arc::make_mut).for_each(|ticket| ticket.manual = Some(Twice::Fence));
    }
    plan
}

/// The ticket of most scenes.
pub fn db() -> TicketName {
    TicketName::new("db").unwrap_or_else(|_| unreachable!("a ticket name"))
}

/// The member with this id.
pub fn member(id: u8) -> MemberId {
    MemberId::new(id).unwrap_or_else(|| unreachable!("not 0"))
}

/// Two sites and an arbitrator with true clocks; messages and commits always take the same time.
pub fn plan(tickets: Vec<TicketName>, one_way: Time, commit: Time) -> Plan {
    let true_clock = Clock::new(SECOND, 0);
    let clocks = Clocks { boot: true_clock, raw: true_clock };
    let roles = [Role::Site, Role::Site, Role::Arbitrator];
    let members: Vec<MemberPlan> =
        (1..).zip(roles).map(|(id, role)| MemberPlan { id: member(id), role, clocks }).collect();
    let timing = Timing {
        heartbeat: Span::from_millis(1000),
        drift: Drift::from_ppm(1000).unwrap_or_else(|| unreachable!("below half")),
        rtt_max: Span::from_millis(50),
        commit_max: Span::from_millis(10),
        recovery_wait: Span::from_secs(10),
    };
    let ticket = Arc::new(TicketSettings {
        expire: Span::from_secs(5),
        acquire_after: Span::from_secs(2),
        takeover: Takeover::Timed,
        order: vec![member(1), member(2)],
        without_quorum: sitegate_protocol::WithoutQuorum::Stop,
        failback: false,
        takeover_limit: 3,
        conditions: None,
        manual: None,
    });
    let local = LocalTicket {
        check: Some(Span::from_millis(100)),
        check_repeats: false,
        check_hold: Span::from_secs(8),
        failover_after: None,
        plans: sitegate_protocol::Plans { is_local: true, ..Default::default() },
    };
    let settings = Settings {
        me: member(1),
        members: members.iter().map(|m| (m.id, m.role)).collect(),
        timing,
        membership: None,
        dependencies: Arc::default(),
        version: 0,
        trust_disk: true,
        tickets: tickets.iter().map(|name| (name.clone(), ticket.clone())).collect(),
        local: tickets.iter().map(|name| (name.clone(), local.clone())).collect(),
    };
    let editions = vec![settings.tickets.clone()];
    Plan {
        editions,
        options: Options { faults: false, ..Options::of(1) },
        members,
        tickets,
        manual: None,
        settings,
        network: NetworkPlan {
            delay_min: one_way,
            delay_max: one_way,
            loss_percent: 0,
            duplicate_percent: 0,
            straggler_max: 0,
            straggler_percent: 0,
        },
        fence: FencePlan {
            kill_within: 100 * MS,
            levels: vec![200 * MS],
            worst_percent: 100,
            ipc_max: MS / 33,
            restart: 2 * SECOND,
            twice: false,
            stretch: 0,
        },
        faults: FaultPlan {
            every: SECOND,
            commands_every: SECOND,
            crash_at_commit: 0,
            commit_min: commit,
            check_max: 5 * MS,
            stop_max: 50 * MS,
            start_max: MS,
            commit_max: commit + 1,
            disks: false,
            reshapes: false,
            theme: Theme::Mixed,
        },
    }
}

//! Regression scenes: situations that once failed, or easily could. They are staged step by step, so that
//! changes to the protocol or the random draws do not alter them. The observer checks each like any run.

mod active_node;
mod administrators;
mod alone;
mod attributes;
mod cohorts;
mod configuration;
mod departure;
mod dependencies;
mod desired_states;
mod downtime;
mod drill;
mod dry_runs;
mod epochs;
mod fence_link;
mod groups;
mod guards;
mod hand_back;
mod leases;
mod listings;
mod lives;
mod manual;
mod members;
mod memory;
mod newest_data;
mod publication;
mod purge;
mod rest;
mod roll;
mod rounds;
mod seats;
mod site;
mod survivors;
mod voluntary;
mod waiting;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use sitegate_protocol::{
    Body, Caller, Command, CommandId, Epoch, Event, FenceReason, Frame, Header, Intent, Key, LocalState, Lsn,
    MemberId, Order, Ownership, Reply, Role, RoundView, TicketSettings, TicketView, Token,
};
use sitegate_sans_io::fence::ClientId;
use sitegate_types::Reason;

use sitegate_simulator::checks::Shown;
use sitegate_simulator::clock::{MS, SECOND, Time};
use sitegate_simulator::fault::Slow;
use sitegate_simulator::fence_request::{Asked, Request};
use sitegate_simulator::node::Process;
use sitegate_simulator::plan::{MemberPlan, Plan};
use sitegate_simulator::script::{LYON, PARIS, TIEBREAK, db, member, plan, without_check};
use sitegate_simulator::world::World;

/// A scene that handles more events than this is in an endless loop.
const EVENTS_MAX: u64 = 100_000;

/// A world without randomness, and the steps that scenes share.
struct Stage {
    world: World,
}

impl Stage {
    fn of(plan: Plan) -> Self {
        Self { world: World::staged(plan) }
    }

    fn run(&mut self, span: Time) {
        self.world.run_cleanly(span);
    }

    fn grant(&mut self) {
        self.world.command(PARIS, Command::Grant(db(), member(1)));
        self.run(SECOND);
    }

    /// Paris, lyon and tiebreak have bootstrapped. E is 5 s, A 2 s, a one-way trip 5 ms, a commit 1 ms.
    fn bootstrapped() -> Self {
        Self::bootstrapped_with(plan(vec![db()], 5 * MS, MS))
    }

    fn bootstrapped_with(plan: Plan) -> Self {
        let mut stage = Self::of(plan);
        stage.world.events_max = EVENTS_MAX;
        stage.world.noted = Some(Vec::new());
        stage.world.checks.shown = Some(Shown::new());
        stage.run(2 * SECOND);
        stage
    }

    /// Like `bootstrapped_with`, and every start hook ends within 50 ms.
    fn starting_promptly(plan: Plan) -> Self {
        let mut stage = Self::bootstrapped_with(plan);
        stage.world.prompt_starts = true;
        stage
    }

    /// Paris holds db.
    fn held() -> Self {
        Self::held_with(plan(vec![db()], 5 * MS, MS))
    }

    fn held_with(plan: Plan) -> Self {
        let mut stage = Self::bootstrapped_with(plan);
        stage.grant();
        assert_eq!(stage.holder(), Some(PARIS));
        stage
    }

    /// Runs until `holds` is true, and returns how long that took.
    fn wait_for(&mut self, limit: Time, what: &str, holds: impl Fn(&Self) -> bool) -> Time {
        /// The step of time, shorter than any commit or trip.
        const STEP: Time = MS / 5;
        let began = self.world.time;
        while !holds(self) {
            assert!(self.world.time < began + limit, "{what}: not within {limit} ns");
            assert!(self.world.events < EVENTS_MAX, "{what}: too much happens");
            self.run(STEP);
        }
        self.world.time - began
    }

    fn cut(&mut self, from: usize, to: usize, span: Time) {
        let until = self.world.time + span;
        self.world.network.cut(from, to, until);
    }

    fn isolate_from(&mut self, i: usize, j: usize, span: Time) {
        self.cut(i, j, span);
        self.cut(j, i, span);
    }

    /// Cuts `i` off in both directions.
    fn isolate(&mut self, i: usize, span: Time) {
        for j in (0..self.world.nodes.len()).filter(|&j| j != i) {
            self.isolate_from(i, j, span);
        }
    }

    /// `kill -9`, and a new process a little later.
    fn restart_member(&mut self, i: usize) {
        self.world.kill_member(i);
        self.run(100 * MS);
        self.world.start_member(i);
    }

    /// Makes commits at `i` take `takes`, for that long from now.
    fn slow_disk(&mut self, i: usize, takes: Time) {
        self.world.nodes[i].slow_disk = Slow { until: self.world.time + takes, takes };
    }

    fn process(&self, i: usize) -> &Process {
        self.world.nodes[i].process.as_ref().expect("it runs")
    }

    /// A frame with `body`, as the process at `from` would send it to `to`.
    fn frame_of(&self, from: usize, to: usize, body: Body) -> Frame {
        let disk = &self.world.nodes[from].disk;
        let header = Header {
            epoch: Epoch(0),
            from: id_of(from),
            identity: disk.durable.own.identity,
            life: self.process(from).member().life(),
            lsn: Lsn(disk.lsn),
            to: Some(self.process(to).member().life().nonce),
            known: Vec::new(),
        };
        Frame { header, bodies: vec![body] }
    }

    fn ticket(&self, i: usize) -> TicketView {
        self.process(i).member().ticket_view(&db())
    }

    fn round(&self, i: usize) -> Option<RoundView> {
        self.ticket(i).round.map(|round| *round)
    }

    fn state(&self, i: usize) -> LocalState {
        self.ticket(i).local.expect("it is a site").state
    }

    fn ownership(&self, i: usize) -> Ownership {
        self.ticket(i).ownership
    }

    fn intent(&self, i: usize) -> Arc<Intent> {
        self.ticket(i).intent.expect("somebody wished for something")
    }

    /// The token stored on the disk of `i`, whether or not its process is running.
    fn written(&self, i: usize) -> Option<Token> {
        let register = self.world.nodes[i].disk.durable.registers.get(&Key::Ownership(db()))?;
        register.accepted()?.value.ownership()?.held().map(|tenancy| tenancy.token)
    }

    fn votes(&self, i: usize) -> bool {
        self.world.nodes[i].votes()
    }

    /// The token of the unexpired lease that `i` holds.
    fn token(&self, i: usize) -> Option<Token> {
        let node = &self.world.nodes[i];
        let (token, deadline) = node.process.as_ref()?.member().holds(&db())?;
        (!deadline.has_passed(node.now(self.world.time))).then_some(token)
    }

    /// The site that believes it holds db.
    fn holder(&self) -> Option<usize> {
        (0..self.world.nodes.len()).find(|&i| self.token(i).is_some())
    }

    fn runs_at(&self, i: usize) -> bool {
        !self.world.nodes[i].fence.running.is_empty()
    }

    fn ask(&mut self, via: usize, command: Command) -> CommandId {
        self.world.command(via, command).expect("a member runs there")
    }

    /// Issues a command that the observer does not check.
    fn ask_unseen(&mut self, via: usize, command: Command) -> CommandId {
        let id = CommandId(1_000_000);
        let caller =
            Caller { who: "operator".into(), reason: "it is dead".into(), request: 77, ..Caller::default() };
        self.world.deliver(via, Event::Command(id, command, caller));
        id
    }

    /// The final reply to a command.
    fn answer(&self, id: CommandId) -> Option<&Reply> {
        let answers = self.world.answers.iter().rev();
        answers.filter(|(of, reply)| *of == id && *reply != Reply::Recorded).map(|(_, reply)| reply).next()
    }

    /// Issues a command and waits for its final reply.
    fn finish(&mut self, via: usize, command: Command) -> Reply {
        let id = self.ask(via, command);
        self.wait_for(30 * SECOND, "the command ends", |s| s.answer(id).is_some());
        self.answer(id).cloned().expect("it has ended")
    }

    /// From now on, drops each frame for whose sender, receiver and any message `lost` is true.
    fn lose(&mut self, lost: impl Fn(usize, usize, &Body) -> bool + 'static) {
        self.world.lost =
            Some(Box::new(move |from, to, frame| frame.bodies.iter().any(|body| lost(from, to, body))));
    }

    fn noted(&self, i: usize, is: impl Fn(&sitegate_protocol::Note) -> bool) -> bool {
        self.world.noted.iter().flatten().any(|(_, at, note)| *at == i && is(note))
    }
}

/// Records the messages from `from` that match `is`, from now on.
fn overhear(
    s: &mut Stage,
    from: usize,
    is: impl Fn(&Body) -> bool + 'static,
    lost: impl Fn(&Body) -> bool + 'static,
) -> Rc<RefCell<Vec<Body>>> {
    let sent = Rc::new(RefCell::new(Vec::new()));
    let into = Rc::clone(&sent);
    s.world.lost = Some(Box::new(move |sender, _, frame| {
        let bodies = frame.bodies.iter().filter(|body| sender == from && is(body));
        into.borrow_mut().extend(bodies.cloned());
        sender == from && frame.bodies.iter().any(&lost)
    }));
    sent
}

/// The usual plan, with `change` applied to its ticket.
fn with_ticket(change: impl Fn(&mut TicketSettings)) -> Plan {
    let mut plan = plan(vec![db()], 5 * MS, MS);
    plan.settings.tickets.values_mut().map(Arc::make_mut).for_each(change);
    plan.editions = vec![plan.settings.tickets.clone()];
    plan
}

/// Two sites and three arbitrators.
fn five() -> Plan {
    with_arbitrators(2)
}

/// Paris, lyon, tiebreak and `more` further arbitrators.
fn with_arbitrators(more: u8) -> Plan {
    let mut plan = plan(vec![db()], 5 * MS, MS);
    let clocks = plan.members[TIEBREAK].clocks;
    for id in 4..4 + more {
        plan.members.push(MemberPlan { id: member(id), role: Role::Arbitrator, clocks });
        plan.settings.members.insert(member(id), Role::Arbitrator);
    }
    plan
}

fn id_of(i: usize) -> MemberId {
    member(u8::try_from(i + 1).expect("few"))
}

/// An operator at paris fences db under its current token.
fn fence(s: &mut Stage) -> Token {
    let token = s.token(PARIS).expect("it holds db");
    fence_token(s, token);
    token
}

/// An operator at paris fences `token`.
fn fence_token(s: &mut Stage, token: Token) {
    let now = s.world.nodes[PARIS].clocks.now(s.world.time);
    let pump = s.world.nodes[PARIS].fence.pump.as_mut().expect("it runs");
    let request = Request::Order(Order::Fence(db(), token, FenceReason::Lost));
    pump.fence(now, Asked { client: ClientId(1), request }, db(), token, Reason::stray());
    s.world.carry_out_fencing(PARIS);
}

//! The seat, the network, the faults, and invariants I20 and I21.

use std::collections::BTreeMap;

use sitegate_sans_io::roll::{Roll, Unproven};
use sitegate_types::roll::{Answer, Node, Report, StoredRoll, Tenure};
use sitegate_types::{Boot, Drift, Now, Raw, Span, Token};

use super::machine::Machine;
use sitegate_simulator::clock::{Clock, Clocks, MS, SECOND, Time};
use sitegate_simulator::rng::Rng;
use sitegate_simulator::script::db;

const STEP: Time = 20 * MS;
const FAULTS_UNTIL: Time = 40 * SECOND;
const CALM_FOR: Time = 30 * SECOND;
/// The lease. It is longer than a node may be silent, so that a node that is cut off is still running when it
/// is declared silent.
const EXPIRE: Time = 8 * SECOND;
/// The duration of the seat's fence plan. Some nodes have longer plans.
const FENCE_WITHIN: Time = SECOND;
const DRIFT_PPM: u32 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Free,
    Open,
    Stopping,
    Fencing,
}

enum Message {
    Report(Report),
    Answer(Answer),
}

pub(super) struct World {
    seed: u64,
    rng: Rng,
    time: Time,
    machines: Vec<Machine>,
    /// Until when each machine is cut off.
    cut_until: Vec<Time>,
    /// Messages in flight, each with its arrival time, its machine and the number of the poll.
    network: Vec<(Time, usize, u64, Message)>,
    roll: Roll,
    /// An earlier copy of the seat's disk.
    backup: StoredRoll,
    phase: Phase,
    token: Token,
    /// The seat's last deadline of each token, in true time.
    deadlines: BTreeMap<Token, Time>,
    /// The seat has no quorum until this time.
    suspended_until: Time,
    receipt: Option<Token>,
    pub(super) receipts: u64,
    pub(super) armed_again: u64,
}

impl World {
    /// # Panics
    /// If an invariant is violated, or the site makes no progress once the faults have stopped.
    pub(super) fn run(seed: u64) -> Self {
        let mut world = Self {
            seed,
            rng: Rng::new(seed),
            time: 0,
            machines: Vec::new(),
            cut_until: Vec::new(),
            network: Vec::new(),
            roll: Roll::open(Now::default(), Some(StoredRoll::default()), None),
            backup: StoredRoll::default(),
            phase: Phase::Free,
            token: Token(0),
            deadlines: BTreeMap::new(),
            suspended_until: 0,
            receipt: None,
            receipts: 0,
            armed_again: 0,
        };
        (0..=seed % 3).for_each(|number| world.add_machine(number.to_string()));
        while world.time < FAULTS_UNTIL {
            world.fault();
            world.step();
        }
        world.calm_down();
        world
    }

    fn add_machine(&mut self, name: String) {
        let ppm = *self.rng.pick(&[-1, 0, 1]) * i64::from(DRIFT_PPM);
        let clock = Clock::new(self.rng.range(0, 100 * SECOND), ppm);
        let node = Node { name, identity: u32::try_from(self.machines.len()).expect("there are few") };
        let level_within = *self.rng.pick(&[FENCE_WITHIN / 2, 3 * FENCE_WITHIN]);
        self.machines.push(Machine::new(node, Clocks { boot: clock, raw: clock }, level_within, self.time));
        self.cut_until.push(0);
    }

    const fn now(&self) -> Now {
        Now { boot: Boot(self.time), raw: Raw(self.time) }
    }

    const fn is_calm(&self) -> bool {
        self.time >= FAULTS_UNTIL
    }

    fn fault(&mut self) {
        let place = self.rng.index(self.machines.len());
        let until = self.time + self.rng.range(0, 2 * EXPIRE);
        let now = self.now();
        let stored = self.roll.stored().clone();
        let proof = self.roll.is_settled(now).then_some(stored.version);
        match self.rng.range(0, 2500) {
            0..6 => self.cut_until[place] = until,
            6..12 => self.machines[place].restart_deputy(),
            12..15 => self.machines[place].reboot(self.time),
            15..45 => self.machines[place].is_wanted ^= true,
            45..53 if self.phase == Phase::Open => self.phase = Phase::Stopping,
            53..58 if self.phase != Phase::Free => self.phase = Phase::Fencing,
            58..60 => self.suspended_until = until,
            60..63 => self.roll = Roll::open(now, Some(stored), proof),
            63..66 => self.backup = stored,
            66 => self.reboot_seat(Some(stored)),
            67 => self.reboot_seat(Some(self.backup.clone())),
            68 => self.roll = Roll::open(now, None, None),
            69 => self.roll = Roll::open(now, Some(self.backup.clone()), proof),
            // The machine is replaced, but keeps running without a network.
            70..72 if self.machines.len() < 5 => {
                self.cut_until[place] = FAULTS_UNTIL;
                self.add_machine(self.machines[place].node.name.clone());
            }
            72..80 if self.roll.stored().is_lost => self.attest_truthfully(),
            _ => {}
        }
    }

    /// Reboots the seat, which loses its lease.
    fn reboot_seat(&mut self, stored: Option<StoredRoll>) {
        self.roll = Roll::open(self.now(), stored, None);
        if self.phase != Phase::Free {
            self.phase = Phase::Fencing;
        }
    }

    /// An operator attests, truthfully, that nothing runs on the nodes that the seat cannot reach.
    fn attest_truthfully(&mut self) {
        let now = self.now();
        if self.roll.knows_contacts(now) {
            let heard: Vec<Node> = self.roll.in_contact(now).cloned().collect();
            let unheard = self.machines.iter_mut().filter(|machine| !heard.contains(&machine.node));
            unheard.for_each(|machine| machine.reboot(self.time));
            self.roll.attest(now, |_| true, true);
        }
    }

    /// Ends the faults. Every machine must then run the service, and a release must get its receipt.
    fn calm_down(&mut self) {
        self.cut_until.fill(0);
        self.suspended_until = 0;
        self.machines.iter_mut().for_each(|machine| machine.is_wanted = true);
        let all_run = |world: &Self| {
            world.phase == Phase::Open && world.machines.iter().all(|it| it.running == Some(world.token))
        };
        self.run_until("every node runs the service", all_run);
        self.phase = Phase::Stopping;
        let token = self.token;
        self.run_until("the site has a receipt", |world| world.receipt == Some(token));
    }

    fn run_until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let limit = self.time + CALM_FOR;
        while !holds(self) {
            assert!(self.time < limit, "seed {}: {what}: not in time; {:?}", self.seed, self.roll);
            let is_unknown = self.roll.stored().horizon == Span::ZERO;
            if is_unknown || self.roll.unproven(self.now(), &db()) == Some(Unproven::Lost) {
                self.attest_truthfully();
            }
            self.step();
        }
    }

    fn step(&mut self) {
        self.time += STEP;
        self.step_seat();
        for (_, place, number, message) in
            self.network.extract_if(.., |(at, ..)| *at <= self.time).collect::<Vec<_>>()
        {
            self.deliver(place, number, message);
        }
        for place in 0..self.machines.len() {
            let is_calm = self.is_calm();
            self.machines[place].tick(self.time, &mut self.rng, is_calm);
            self.ask(place);
            self.check(place);
        }
    }

    fn step_seat(&mut self) {
        let now = self.now();
        let has_expired = self.deadlines.get(&self.token).is_some_and(|deadline| *deadline <= self.time);
        match self.phase {
            Phase::Free if self.time >= self.suspended_until && self.rng.percent(5) => {
                self.phase = Phase::Open;
                self.token = Token(self.token.0 + 1);
            }
            Phase::Open | Phase::Stopping if has_expired => self.phase = Phase::Fencing,
            Phase::Stopping if !self.roll.is_stopping(now, &db()) => self.phase = Phase::Fencing,
            Phase::Fencing if self.roll.unproven(now, &db()).is_none() => {
                self.phase = Phase::Free;
                self.receipts += 1;
                self.receipt = Some(self.token);
            }
            _ => {}
        }
        if matches!(self.phase, Phase::Open | Phase::Stopping) && self.time >= self.suspended_until {
            self.deadlines.insert(self.token, self.time + EXPIRE);
        }
    }

    /// Polls the seat. A poll times out after a while, but may still arrive later.
    fn ask(&mut self, place: usize) {
        let machine = &mut self.machines[place];
        let now = machine.clocks.now(self.time);
        let patience = Span::from_millis(400);
        if machine.question.as_ref().is_none_or(|(_, asked, ..)| now.certainly_past(*asked, patience)) {
            let locals = machine.locals();
            let report = machine.deputy.report(now, &locals);
            machine.question = Some((self.time, now, report.clone(), locals));
            self.send(place, self.time, Message::Report(report));
        }
    }

    fn send(&mut self, place: usize, number: u64, message: Message) {
        let longest = if !self.is_calm() && self.rng.percent(10) { 3 * SECOND } else { 100 * MS };
        if self.cut_until[place] <= self.time {
            self.network.push((self.time + self.rng.range(0, longest), place, number, message));
        }
    }

    fn deliver(&mut self, place: usize, number: u64, message: Message) {
        match message {
            Message::Report(report) => {
                let tenure = matches!(self.phase, Phase::Open | Phase::Stopping).then(|| Tenure {
                    token: self.token,
                    is_open: self.phase == Phase::Open,
                    left: Span::from_nanos(self.deadlines[&self.token].saturating_sub(self.time)),
                    fence_within: Span::from_nanos(FENCE_WITHIN),
                });
                let tenures = tenure.into_iter().map(|tenure| (db(), tenure)).collect();
                let answer =
                    self.roll.hear(self.now(), &report, tenures, |_| true).expect("there are few nodes");
                self.send(place, number, Message::Answer(answer));
            }
            Message::Answer(answer) => {
                let machine = &mut self.machines[place];
                let Some((_, asked, report, locals)) = machine.question.take_if(|(open, ..)| *open == number)
                else {
                    return;
                };
                let drift = Drift::from_ppm(DRIFT_PPM).expect("it is small");
                for (_, token, order) in machine.deputy.answered((asked, &report), answer, drift, &locals) {
                    self.armed_again += u64::from(machine.obey(self.time, token, order));
                }
            }
        }
    }

    fn check(&self, place: usize) {
        let Some(token) = self.machines[place].running else { return };
        let seed = self.seed;
        let time = self.time;
        assert!(Some(token) > self.receipt, "seed {seed}: violation of I20 by node {place} at {time} ns");
        let is_in_time = time <= self.deadlines[&token] + FENCE_WITHIN;
        assert!(is_in_time, "seed {seed}: violation of I21 by node {place} at {time} ns");
    }
}

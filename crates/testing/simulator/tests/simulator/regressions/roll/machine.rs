//! A node: its deputy, its deadman, and a service that runs from its start until a fence level has ended it.

use std::collections::BTreeMap;

use sitegate_deadman::{Deadman, Directive as Run, Leases, Record, Save, Schedule};
use sitegate_sans_io::node::{Deputy, Local, NodeRequest};
use sitegate_types::roll::{Node, Report};
use sitegate_types::{Arming, Incarnation, Name, Now, Proof, Reason, Span, Token};

use sitegate_simulator::clock::{Clocks, MS, Time};
use sitegate_simulator::rng::Rng;
use sitegate_simulator::script::db;

const KILL_WITHIN: Time = 100 * MS;

pub(super) struct Machine {
    pub(super) node: Node,
    pub(super) clocks: Clocks,
    pub(super) deputy: Deputy,
    /// The pending poll, with its number and when it was sent.
    pub(super) question: Option<(u64, Now, Report, BTreeMap<Name, Local>)>,
    pub(super) is_wanted: bool,
    /// The token under which the service runs.
    pub(super) running: Option<Token>,
    level_within: Time,
    deadman: Deadman,
    record: Record,
    /// The runs that the deadman has ordered, each with its end time.
    under_way: Vec<(Time, Run)>,
}

impl Machine {
    pub(super) fn new(node: Node, clocks: Clocks, level_within: Time, time: Time) -> Self {
        let deadman = recover(clocks.now(time), level_within, &Record::default());
        Self {
            deputy: Deputy::new(node.clone()),
            node,
            clocks,
            question: None,
            is_wanted: true,
            running: None,
            level_within,
            deadman,
            record: Record::default(),
            under_way: Vec::new(),
        }
    }

    pub(super) fn restart_deputy(&mut self) {
        self.deputy = Deputy::new(self.node.clone());
        self.question = None;
    }

    pub(super) fn reboot(&mut self, time: Time) {
        self.restart_deputy();
        self.running = None;
        self.under_way = Vec::new();
        self.deadman = recover(self.clocks.now(time), self.level_within, &self.record);
    }

    pub(super) fn locals(&self) -> BTreeMap<Name, Local> {
        let view = self.deadman.view(&db()).expect("it is configured");
        let local = Local {
            state: view.state,
            receipt: view.receipt.map(|receipt| receipt.token),
            fence_within: Span::from_nanos(self.level_within + 2 * KILL_WITHIN),
            is_wanted: self.is_wanted,
        };
        [(db(), local)].into()
    }

    /// Applies the seat's order. Returns whether a receipt was voided.
    pub(super) fn obey(&mut self, time: Time, token: Token, order: NodeRequest) -> bool {
        let now = self.clocks.now(time);
        let ticket = db();
        let life = Incarnation(0);
        let had_receipt = self.locals()[&ticket].receipt == Some(token);
        let obeyed = match order {
            NodeRequest::Arm(deadline) => {
                let arming = Arming { resource: ticket, token, deadline };
                self.deadman.void_receipt(now, &arming);
                self.deadman.arm(now, &arming, life)
            }
            NodeRequest::Extend(deadline) => self.deadman.extend(now, &ticket, token, deadline, life),
            NodeRequest::Start => self.deadman.start(now, &ticket, token),
            NodeRequest::Stop => self.deadman.stop(now, &ticket, token),
            NodeRequest::Fence => self.deadman.fence(now, &ticket, token, Reason::stray()),
        };
        obeyed.is_ok() && had_receipt && matches!(order, NodeRequest::Arm(_))
    }

    /// Lets the deadman work. A `stop` never ends the service, and a level takes up to its whole limit.
    pub(super) fn tick(&mut self, time: Time, rng: &mut Rng, is_calm: bool) {
        let now = self.clocks.now(time);
        let ticket = db();
        let proof = || Ok(Proof { what: String::new(), unix_ms: 0 });
        for (_, run) in self.under_way.extract_if(.., |(at, _)| *at <= time).collect::<Vec<_>>() {
            match run {
                Run::Start { run, .. } => {
                    let failed = (!is_calm && rng.percent(5)).then(|| "failed".to_owned());
                    self.deadman.start_done(now, &ticket, run, failed);
                }
                Run::Stop { run, .. } => self.deadman.stop_done(now, &ticket, run, None),
                Run::Kill { run, .. } => self.deadman.kill_done(now, &ticket, run, proof()),
                Run::Level { run, .. } => {
                    self.running = None;
                    self.deadman.level_done(now, &ticket, run, proof());
                }
                Run::Cancel { .. } => {}
            }
        }
        self.deadman.tick(now);
        let (_, acts) = self.deadman.take().into_parts();
        self.record = acts.saves.last().map_or(&self.record, Save::record).clone();
        for saved in Save::write_all(acts.saves, |_| Ok::<(), ()>(())).expect("the disk works") {
            self.deadman.saved(now, saved);
        }
        for run in acts.orders {
            let takes = match run {
                Run::Start { token, .. } => {
                    self.running = Some(token);
                    rng.range(0, 200 * MS)
                }
                Run::Level { .. } => *rng.pick(&[0, self.level_within * 9 / 10]),
                Run::Stop { .. } | Run::Kill { .. } | Run::Cancel { .. } => 0,
            };
            self.under_way.push((time + takes, run));
        }
    }
}

fn recover(now: Now, level_within: Time, record: &Record) -> Deadman {
    let schedule = Schedule { kill_within_ns: KILL_WITHIN, level_within_ns: vec![level_within] };
    Deadman::recover(now, 1, [(db(), schedule)].into(), [(db(), record.clone())].into(), &Leases::new())
}

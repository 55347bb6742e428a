//! The world of a run: true time, the machines, and the event queue.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use sitegate_protocol::{Event, Frame, Identity, Note};
use sitegate_sans_io::site::Line;

use crate::checks::Checks;
use crate::clock::Time;
use crate::coverage::Coverage;
use crate::fault::{Fault, Sequel, Slow};
use crate::fence_request::Message;
use crate::fenced::{FenceHost, Fencing};
use crate::network::Network;
use crate::node::{Disk, Edits, Node, OldMachine};
use crate::plan::Plan;
use crate::rng::Rng;
use crate::story::Story;
use crate::workload::Workload;

/// An event at a point in true time.
#[derive(Debug)]
pub(crate) enum Happening {
    Frame {
        to: usize,
        from: usize,
        frame: Frame,
    },
    Member {
        node: usize,
        generation: u64,
        event: Event,
    },
    /// A site pump connects to the fence daemon.
    Connect {
        node: usize,
        generation: u64,
        line: Line,
    },
    /// A site pump receives a message.
    Line {
        node: usize,
        generation: u64,
        line: Line,
        message: Message,
    },
    Wake {
        node: usize,
        generation: u64,
        at: Time,
    },
    Committed {
        node: usize,
        generation: u64,
    },
    Thaw {
        node: usize,
        generation: u64,
    },
    StartMember {
        node: usize,
    },
    StartFenced {
        node: usize,
    },
    Boot {
        node: usize,
    },
    Resume {
        node: usize,
        at: Time,
    },
    /// The original of a cloned machine is switched off.
    EndOldMachine,
    Fenced {
        node: usize,
        generation: u64,
        fencing: Fencing,
    },
    FenceDisk {
        node: usize,
        generation: u64,
    },
    Fault(Fault),
    Command,
    /// A delayed consequence of an administrator's action.
    Sequel(Sequel),
    /// An operator has seen that a site has no power, and attests that it is dead.
    Attest {
        node: usize,
    },
}

impl Happening {
    /// The machine that must be awake for this event, and the process that it is meant for, if any.
    const fn place(&self) -> Option<(usize, Option<u64>)> {
        match self {
            Self::Frame { to: node, .. }
            | Self::StartMember { node }
            | Self::StartFenced { node }
            | Self::Fenced { node, .. }
            | Self::FenceDisk { node, .. } => Some((*node, None)),
            Self::Member { node, generation, .. }
            | Self::Connect { node, generation, .. }
            | Self::Line { node, generation, .. }
            | Self::Wake { node, generation, .. }
            | Self::Committed { node, generation }
            | Self::Thaw { node, generation } => Some((*node, Some(*generation))),
            Self::Boot { .. }
            | Self::Resume { .. }
            | Self::EndOldMachine
            | Self::Fault(_)
            | Self::Command
            | Self::Sequel(_)
            | Self::Attest { .. } => None,
        }
    }
}

/// More events than this at one instant mean an endless loop. A member that was frozen for long handles a few
/// thousand.
const AT_ONCE_MAX: u64 = 100_000;

/// Decides whether a frame is lost, from its sender, its receiver and its content.
pub(crate) type Loss = Box<dyn Fn(usize, usize, &Frame) -> bool>;

/// A run in progress.
pub struct World {
    pub plan: Plan,
    pub time: Time,
    pub nodes: Vec<Node>,
    pub network: Network,
    pub rng: Rng,
    /// A separate random stream for the seeds of new processes, so that other draws do not change their retry
    /// jitter.
    pub(crate) births: Rng,
    pub checks: Checks,
    pub workload: Workload,
    pub events: u64,
    /// A run that handles more events than this is in an endless loop.
    pub events_max: u64,
    /// Events since time last advanced.
    at_once: u64,
    pub(crate) frames: u64,
    pub(crate) messages: u64,
    pub commits: u64,
    pub(crate) coverage: Coverage,
    pub calm: bool,
    /// In scenes: no start hook hangs.
    pub prompt_starts: bool,
    /// Every start hook fails until this time.
    pub starts_fail_until: Time,
    /// A machine that stays without power for good.
    pub(crate) dead: Option<usize>,
    /// The original of a cloned machine, still running under the same name.
    pub(crate) old_machine: Option<OldMachine>,
    pub(crate) print: bool,
    pub(crate) story: Option<Story>,
    /// Every note with its time and node, if notes are being collected.
    pub noted: Option<Vec<(Time, usize, Note)>>,
    /// In scenes: the replies to commands.
    pub answers: Vec<(sitegate_protocol::CommandId, sitegate_protocol::Reply)>,
    /// In scenes: which frames are lost.
    pub lost: Option<Loss>,
    /// The number of processes started so far, across all members.
    pub(crate) generations: u64,
    /// The event queue: each event's time, its sequence number and its index in `happenings`.
    queue: BinaryHeap<Reverse<(Time, u64, usize)>>,
    happenings: Vec<Option<Happening>>,
    vacant: Vec<usize>,
    sequence: u64,
}

impl World {
    pub(crate) fn new(plan: Plan, print: bool) -> Self {
        let mut rng = Rng::new(plan.options.seed.wrapping_mul(3).wrapping_add(1));
        let nodes: Vec<Node> = plan
            .members
            .iter()
            .map(|m| Node {
                id: m.id,
                role: m.role,
                clocks: m.clocks,
                disk: Disk::new(Identity(u128::from(rng.next()))),
                settings: plan.settings_of(m.id, 0),
                boot: 1,
                up: true,
                proof: None,
                process: None,
                generation: 0,
                fence: FenceHost::default(),
                asleep_until: 0,
                slow_disk: Slow::default(),
                ill_until: 0,
                broken: None,
                unready_until: 0,
                fails_starts: false,
                edits: Edits::default(),
            })
            .collect();
        let network = Network::new(plan.network.clone(), nodes.len());
        let mut world = Self {
            checks: Checks::new(&plan),
            workload: Workload::default(),
            time: 0,
            network,
            births: Rng::new(plan.options.seed.wrapping_mul(5).wrapping_add(2)),
            rng,
            events: 0,
            events_max: u64::MAX,
            at_once: 0,
            frames: 0,
            messages: 0,
            commits: 0,
            coverage: Coverage::default(),
            calm: false,
            prompt_starts: false,
            starts_fail_until: 0,
            dead: None,
            old_machine: None,
            print,
            story: None,
            noted: None,
            answers: Vec::new(),
            lost: None,
            generations: 0,
            queue: BinaryHeap::new(),
            happenings: Vec::new(),
            vacant: Vec::new(),
            sequence: 0,
            nodes,
            plan,
        };
        for node in 0..world.nodes.len() {
            let at = world.rng.range(0, world.plan.faults.start_max);
            world.schedule(at, Happening::StartFenced { node });
            let at = world.rng.range(0, world.plan.faults.start_max);
            world.schedule(at, Happening::StartMember { node });
        }
        world
    }

    pub(crate) fn schedule(&mut self, at: Time, happening: Happening) {
        self.sequence += 1;
        let place = self.vacant.pop().unwrap_or_else(|| {
            self.happenings.push(None);
            self.happenings.len() - 1
        });
        self.happenings[place] = Some(happening);
        self.queue.push(Reverse((at.max(self.time), self.sequence, place)));
    }

    /// Drops the frames in flight to machine `i`, which has lost its connections.
    pub(crate) fn drop_frames_to(&mut self, i: usize) {
        for happening in &mut self.happenings {
            happening.take_if(|happening| matches!(happening, Happening::Frame { to, .. } if *to == i));
        }
    }

    /// Handles all events up to `until`, or until a violation.
    pub(crate) fn run_until(&mut self, until: Time) {
        while !self.checks.is_violated() && self.events < self.events_max {
            let Some(Reverse((at, _, place))) = self.queue.peek().copied() else { break };
            if at > until {
                break;
            }
            self.queue.pop();
            self.at_once = if at > self.time { 0 } else { self.at_once + 1 };
            if self.at_once > AT_ONCE_MAX {
                let what = format!("{AT_ONCE_MAX} things happen at one moment, and no end");
                self.checks.violate("standstill", at, what);
            }
            self.time = at;
            self.events += 1;
            self.vacant.push(place);
            if let Some(happening) = self.happenings[place].take() {
                self.happen(happening);
            }
        }
        self.time = self.time.max(until);
    }

    fn happen(&mut self, happening: Happening) {
        let Some((node, generation)) = happening.place() else { return self.happen_here(happening) };
        let until = self.nodes[node].asleep_until;
        if until > self.time {
            return self.schedule(until, happening);
        }
        if generation.is_some_and(|generation| self.is_old_machine(node, generation)) {
            return self.haunt(happening);
        }
        self.happen_here(happening);
    }

    pub(crate) fn happen_here(&mut self, happening: Happening) {
        match happening {
            Happening::Frame { to, from, frame } => {
                self.haunt_with(to, &frame);
                self.arrive(to, from, frame);
            }
            Happening::Member { node, generation, event } => {
                if self.nodes[node].generation == generation {
                    self.deliver(node, event);
                }
            }
            Happening::Connect { node, generation, line } => self.connect(node, generation, line),
            Happening::Line { node, generation, line, message } => self.hear(node, generation, line, message),
            Happening::Wake { node, generation, at } => self.wake(node, generation, at),
            Happening::Committed { node, generation } => self.committed(node, generation),
            Happening::Thaw { node, generation } => {
                if self.nodes[node].generation == generation {
                    self.work(node);
                }
            }
            Happening::StartMember { node } => self.start_member(node),
            Happening::StartFenced { node } => self.start_fenced(node),
            Happening::Boot { node } => self.boot(node),
            Happening::Resume { node, at } => self.resume(node, at),
            Happening::EndOldMachine => self.old_machine = None,
            Happening::Fenced { node, generation, fencing } => self.on_fencing(node, generation, fencing),
            Happening::FenceDisk { node, generation } => self.fence_written(node, generation),
            Happening::Fault(fault) => self.strike(fault),
            Happening::Command => self.give_command(),
            Happening::Sequel(sequel) => self.on_sequel(sequel),
            Happening::Attest { node } => self.attest(node),
        }
    }

    pub(crate) fn rng_percent(&mut self, percent: u64) -> bool {
        self.rng.percent(percent)
    }

    pub(crate) fn rng_range(&mut self, low: u64, high: u64) -> u64 {
        self.rng.range(low, high)
    }

    pub(crate) fn trace(&self, i: usize, text: impl FnOnce() -> String) {
        if self.print {
            println!("{:>12.6} {:?} {}", trace_seconds(self.time), self.nodes[i].id, text());
        }
    }
}

#[expect(clippy::cast_precision_loss, reason = "for people")]
pub(crate) fn trace_seconds(time: Time) -> f64 {
    time as f64 / 1e9
}

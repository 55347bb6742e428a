//! The real rules that choose a site's active node, under random faults (docs/dev/protocol.md, "Choosing the active node").
//!
//! The daemon and the cluster manager are models. `seats.rs` has the protocol's side of a move.

use std::collections::VecDeque;

use sitegate_sans_io::active::{Chooser, Claim, Fitness, Node, Sight, Step, Store, Twin, Vacancy, successor};
use sitegate_types::Boot;

use sitegate_simulator::clock::{MS, SECOND, Time};
use sitegate_simulator::rng::Rng;

const TICK: Time = 100 * MS;
/// How long other members report a daemon that has died.
const HEARD_FOR: Time = 2 * SECOND;
/// The time in which the nodes must have settled any fault.
const SETTLED_WITHIN: Time = 40 * SECOND;

#[derive(Clone)]
struct Host {
    chooser: Chooser,
    is_up: bool,
    /// Whether it has lost the other nodes, but not the other members.
    is_cut_off: bool,
    fitness: Fitness,
    store: Store,
    /// From when its daemon answers.
    daemon: Option<Time>,
    successor: Option<usize>,
    /// Its claim, as the cluster has delivered it.
    claim: Option<Claim>,
    /// The step that it has decided on, and when that takes effect.
    next: (Step, Time),
}

struct World {
    rng: Rng,
    now: Time,
    hosts: Vec<Host>,
    /// The claims and withdrawals that the cluster has yet to deliver, in its order.
    claims: VecDeque<(Time, usize, Option<Claim>)>,
    heard_until: Time,
    /// Whether enough members are up for a recovery.
    can_recover: bool,
    most_daemons: usize,
}

impl World {
    /// A site whose nodes have all booted with a copy of a new store.
    fn new(seed: u64) -> Self {
        let host = Host {
            chooser: Chooser::default(),
            is_up: true,
            is_cut_off: false,
            fitness: Fitness::Fit,
            store: Store::Newest,
            daemon: None,
            successor: None,
            claim: None,
            next: (Step::Rest, 0),
        };
        let mut rng = Rng::new(seed);
        let hosts = vec![host; 2 + rng.index(3)];
        let claims = VecDeque::new();
        let mut world =
            Self { rng, now: SECOND, hosts, claims, heard_until: 0, can_recover: true, most_daemons: 0 };
        world.settle();
        world
    }

    fn daemons(&self) -> Vec<usize> {
        (0..self.hosts.len()).filter(|i| self.hosts[*i].daemon.is_some()).collect()
    }

    fn works(&self, i: usize) -> bool {
        self.daemons() == [i] && self.hosts[i].store == Store::Proven
    }

    /// Runs until the nodes must have settled, and returns the active one.
    fn settle(&mut self) -> usize {
        self.run(SETTLED_WITHIN);
        let active = (0..self.hosts.len()).find(|i| self.works(*i));
        active.unwrap_or_else(|| panic!("the site does not vote; daemons run on {:?}", self.daemons()))
    }

    fn run(&mut self, span: Time) {
        for _ in 0..span / TICK {
            self.now += TICK;
            while let Some((_, i, claim)) = self.claims.pop_front_if(|(at, ..)| *at <= self.now) {
                self.hosts[i].claim = claim.filter(|_| self.hosts[i].is_up);
            }
            for i in 0..self.hosts.len() {
                self.tick(i);
            }
            self.most_daemons = self.most_daemons.max(self.daemons().len());
        }
    }

    fn answers(&self, i: usize) -> bool {
        self.hosts[i].daemon.is_some_and(|from| from <= self.now)
    }

    fn reached_from(&self, i: usize) -> impl DoubleEndedIterator<Item = usize> {
        let is_linked = |i: usize| self.hosts[i].is_up && !self.hosts[i].is_cut_off;
        (0..self.hosts.len()).filter(move |other| *other != i && is_linked(i) && is_linked(*other))
    }

    fn tick(&mut self, i: usize) {
        if self.answers(i) {
            self.heard_until = self.now + HEARD_FOR;
            if self.daemons() == [i] && (self.can_recover || self.hosts[i].store != Store::Stale) {
                self.hosts[i].store = Store::Proven;
                Vec::from_iter(self.reached_from(i))
                    .into_iter()
                    .for_each(|it| self.hosts[it].store = Store::Stale);
            }
        }
        let Host { is_up, daemon, next: (step, at), fitness, .. } = self.hosts[i];
        // A start returns when the daemon answers.
        if !is_up || self.now < at || daemon.is_some_and(|from| self.now < from) {
            return;
        }
        self.take(i, step);
        let (node, sight) = (Node { rank: rank(i), fitness }, self.sight(i));
        let next = self.hosts[i].chooser.decide(Boot(self.now), node, sight);
        self.hosts[i].next = (next, self.now + self.rng.range(TICK, 700 * MS));
    }

    fn sight(&self, i: usize) -> Sight {
        let host = &self.hosts[i];
        let other = self.reached_from(i).find(|it| self.answers(*it));
        if host.daemon.is_some() {
            let twin = other.map(|it| Twin { rank: rank(it), works: self.works(it) });
            return Sight::Here {
                works: self.works(i),
                has_successor: host.successor.is_some(),
                twin,
                is_stranded: false,
            };
        }
        let vacancy = Vacancy {
            store: host.store,
            has_quorum: host.fitness != Fitness::NoCluster,
            has_claimed: host.claim.is_some(),
            rival: self.reached_from(i).filter_map(|it| self.hosts[it].claim).min(),
            is_heard: self.now < self.heard_until,
            can_recover: self.can_recover,
            has_resigned: false,
        };
        other.map_or(Sight::Vacant(vacancy), |_| Sight::Elsewhere)
    }

    fn take(&mut self, i: usize, step: Step) {
        if step != Step::Start {
            let claim = if let Step::Claim(claim) = step { Some(claim) } else { None };
            self.claims.push_back((self.now + self.rng.range(0, SECOND), i, claim));
        }
        match step {
            Step::Start => self.hosts[i].daemon = Some(self.now + self.rng.range(TICK, SECOND)),
            Step::Offer => {
                let nodes = self.reached_from(i).map(|it| (it, self.hosts[it].fitness as u8));
                self.hosts[i].successor = successor(nodes, self.hosts[i].fitness as u8);
            }
            Step::HandOver | Step::Yield | Step::Resign => {
                self.hosts[i].daemon = None;
                if let Some(next) = self.hosts[i].successor.take() {
                    (self.hosts[i].store, self.hosts[next].store) = (Store::Stale, Store::Proven);
                }
            }
            Step::Rest | Step::Wait(_) | Step::Claim(_) => {}
        }
    }

    fn crash(&mut self, i: usize) {
        let host = &mut self.hosts[i];
        let store = if host.store == Store::Stale { Store::Stale } else { Store::Newest };
        (host.chooser, host.is_up, host.store) = (Chooser::default(), false, store);
        (host.daemon, host.successor, host.claim, host.next) = (None, None, None, (Step::Rest, 0));
    }

    fn other_than(&mut self, i: usize) -> usize {
        (i + 1 + self.rng.index(self.hosts.len() - 1)) % self.hosts.len()
    }
}

fn rank(i: usize) -> u16 {
    i.try_into().unwrap()
}

fn each_world(story: impl Fn(&mut World, usize)) {
    for seed in 0..200 {
        let mut world = World::new(seed);
        let active = world.daemons()[0];
        println!("seed {seed}");
        story(&mut world, active);
    }
}

#[test]
fn faults_and_maintenance_never_start_a_second_daemon() {
    each_world(|world, mut active| {
        for _ in 0..6 {
            let other = world.other_than(active);
            match world.rng.index(5) {
                0 => world.crash(active),
                1 => (0..world.hosts.len()).for_each(|i| world.crash(i)),
                2 => world.hosts[active].fitness = *world.rng.pick(&[Fitness::Off, Fitness::NoCluster]),
                3 => world.hosts[other].is_cut_off = true,
                _ => world.hosts[active].daemon = None,
            }
            let span = world.rng.range(0, 20 * SECOND);
            world.run(span);
            for host in &mut world.hosts {
                (host.is_up, host.is_cut_off, host.fitness) = (true, false, Fitness::Fit);
            }
            active = world.settle();
            assert_eq!(world.most_daemons, 1);
        }
    });
}

#[test]
fn the_role_leaves_with_its_store_and_needs_no_other_member() {
    each_world(|world, active| {
        world.can_recover = false;
        let fit = world.other_than(active);
        (0..world.hosts.len())
            .filter(|i| *i != fit)
            .for_each(|i| world.hosts[i].fitness = Fitness::NoCluster);
        assert_eq!(world.settle(), fit);
        world.hosts[fit].fitness = Fitness::HostStops;
        assert_ne!(world.settle(), fit);
    });
}

#[test]
fn a_stale_node_leaves_the_role_to_the_crashed_one_if_it_could_not_recover() {
    each_world(|world, active| {
        world.can_recover = false;
        world.crash(active);
        world.run(60 * SECOND);
        world.hosts[active].is_up = true;
        assert_eq!(world.settle(), active);
    });
}

#[test]
fn two_daemons_settle_even_if_one_deputy_is_stopped() {
    each_world(|world, active| {
        let other = world.other_than(active);
        world.hosts[other].daemon = Some(world.now);
        let stopped = *world.rng.pick(&[active, other]);
        world.hosts[stopped].next.1 = if world.rng.percent(50) { Time::MAX } else { 0 };
        world.settle();
    });
}

#[test]
fn the_claim_of_a_stopped_deputy_does_not_keep_the_role_vacant() {
    each_world(|world, active| {
        world.crash(active);
        (world.hosts[active].is_up, world.hosts[active].next.1) = (true, Time::MAX);
        world.claims.push_back((0, active, Some(Claim(0))));
        assert_ne!(world.settle(), active);
    });
}

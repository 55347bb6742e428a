//! The sweep for a live service, on two fake clusters of two nodes. The workstation's part is real, and the hosts are a model
//! of docs/dev/internals.md, "Adopting a cluster".
//!
//! The service at paris must never stop, and lyon must be unable to get the ticket while paris does not depend on it.

use std::cell::RefCell;

use sitegate_config::MemberName;
use sitegate_terminal::failure::Failure;

use super::world::{LYON, PARIS, SITES, TICKET, failure};
use crate::adopt::machine::Done;
use crate::adopt::remote::{Call, Remote};
use crate::adopt::{AdoptArgs, Group, Preparation, Undone};
use crate::changes::message::{Gated, Live, LiveStep, Reply, Request, Service, Stage};
use crate::ssh::away::Away;

const NODES: [(usize, usize); 4] = [(PARIS, 0), (PARIS, 1), (LYON, 0), (LYON, 1)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Constraint {
    None,
    /// The user's own.
    Own,
    Added,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Cluster {
    constraint: Constraint,
    is_shielded: bool,
    is_granted_by_hand: bool,
    is_enabled: bool,
    in_force: [bool; 2],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Fails,
    Killed,
    /// The node is down until the command has ended.
    Lost(usize, usize),
}

#[derive(Debug)]
struct World {
    clusters: [Cluster; 2],
    holder: Option<usize>,
    /// Whether the service has been tested under its ticket.
    is_proven: bool,
    /// A node that Pacemaker has fenced.
    away: Option<(usize, usize)>,
    is_listed: bool,
    steps: u32,
    fault: Option<(u32, Fault)>,
    violation: Option<&'static str>,
}

impl World {
    fn new(constraint: Constraint) -> Self {
        let is_own = constraint == Constraint::Own;
        let lyon = Cluster {
            constraint,
            is_shielded: false,
            is_granted_by_hand: false,
            is_enabled: is_own,
            in_force: [false; 2],
        };
        let paris = Cluster { is_granted_by_hand: is_own, is_enabled: true, ..lyon };
        Self {
            clusters: [paris, lyon],
            holder: None,
            is_proven: false,
            away: None,
            is_listed: true,
            steps: 0,
            fault: None,
            violation: None,
        }
    }

    /// Whether the service runs whoever holds the lease.
    fn is_free(&self, site: usize) -> bool {
        let it = &self.clusters[site];
        it.is_enabled && (it.constraint == Constraint::None || it.is_shielded || it.is_granted_by_hand)
    }

    fn runs(&self, site: usize) -> bool {
        self.is_free(site) || (self.clusters[site].is_enabled && self.holder == Some(site))
    }

    fn step(&mut self, node: (usize, usize)) -> Done {
        self.steps += 1;
        match self.fault.filter(|(at, _)| *at <= self.steps) {
            Some((at, Fault::Fails)) if at == self.steps => Err(failure("the step has failed")),
            Some((_, Fault::Killed)) => Err(failure("killed")),
            Some((_, Fault::Lost(site, lost))) if (site, lost) == node => Err(failure("the node is down")),
            _ => Ok(()),
        }
    }

    fn carry_out(&mut self, (site, node): (usize, usize), stage: Stage) -> Done {
        let (holds, it) = (self.holder == Some(site), &mut self.clusters[site]);
        match stage {
            Stage::Live(LiveStep::Shield) => (it.is_shielded, it.is_granted_by_hand) = (true, false),
            Stage::Live(LiveStep::Gate) if it.is_shielded && !holds => return Err(failure("no grant")),
            Stage::Live(LiveStep::Gate) => {
                it.constraint =
                    if it.constraint == Constraint::None { Constraint::Added } else { it.constraint };
                (it.is_shielded, it.is_enabled) = (false, true);
            }
            Stage::Live(LiveStep::Ungate) => {
                if it.constraint == Constraint::Added {
                    (it.constraint, it.is_enabled) = (Constraint::None, it.is_shielded);
                }
                it.is_granted_by_hand |= it.is_shielded && it.constraint == Constraint::Own;
                it.is_shielded = false;
            }
            Stage::Live(LiveStep::Untie) if it.constraint == Constraint::Added => {
                it.constraint = Constraint::None;
            }
            Stage::Follow if it.constraint == Constraint::None && !it.is_shielded => {
                return Err(failure("it gates nothing"));
            }
            Stage::Follow => it.in_force[node] = true,
            Stage::Grant if (0..2).all(|node| it.in_force[node] || self.away == Some((site, node))) => {
                self.holder = self.holder.or(Some(site));
            }
            Stage::Grant => return Err(failure("a node does not keep the deadline")),
            Stage::Prove if it.is_shielded || !holds => return Err(failure("the test proves nothing")),
            Stage::Prove => self.is_proven = true,
            Stage::Withhold if holds => return Err(failure("the plan is in use")),
            Stage::Withhold | Stage::Withdraw => {
                it.in_force[node] = false;
                self.holder.take_if(|_| holds);
            }
            Stage::TakeOver | Stage::Commit | Stage::Release => unreachable!("nothing is stopped"),
            _ => {}
        }
        // A fence daemon revokes a grant that is not its own.
        self.clusters.iter_mut().for_each(|it| it.is_granted_by_hand &= it.in_force == [false; 2]);
        let can_acquire = |node| self.clusters[LYON].in_force[node] && self.away != Some((LYON, node));
        let is_exposed = self.is_listed && self.is_free(PARIS) && (0..2).any(can_acquire);
        self.violation = (self.violation)
            .or((!self.runs(PARIS)).then_some("the service stops"))
            .or(self.runs(LYON).then_some("the service runs at lyon too"))
            .or(is_exposed.then_some("lyon could get the ticket, and paris would not stop"));
        Ok(())
    }

    fn survey(&self, (site, node): (usize, usize)) -> Reply {
        let it = &self.clusters[site];
        let service = Service {
            is_running: self.runs(site),
            gated: it.in_force[node]
                .then(|| Gated { site: self.holder.map(|it| SITES[it].to_owned()), is_recorded: false }),
            live: Some(Live { is_shielded: it.is_shielded, hosts: 2 }),
            ..Service::default()
        };
        let mut reply = Reply { steps: Vec::from_iter(it.is_shielded.then(String::new)), ..Reply::default() };
        reply.facts.services.insert(TICKET.to_owned(), service);
        reply
    }
}

struct Node<'w>(&'w RefCell<World>, (usize, usize), MemberName);

impl Remote for Node<'_> {
    fn member(&self) -> &MemberName {
        &self.2
    }

    fn is_further(&self) -> bool {
        self.1.1 > 0 && self.0.borrow().away != Some((self.1.0, 0))
    }

    fn ssh_port(&self) -> Option<u16> {
        None
    }

    fn call(&self, _command: Call, input: &str) -> Result<String, Failure> {
        let (world, request) = (&mut *self.0.borrow_mut(), serde_json::from_str::<Request>(input).unwrap());
        world.step(self.1)?;
        world.carry_out(self.1, request.stage)?;
        // The reply may be lost too.
        world.step(self.1).map(|()| serde_json::to_string(&world.survey(self.1)).unwrap())
    }

    fn say(_text: &str) {}

    fn confirm(_statement: &str) -> Done {
        Ok(())
    }
}

/// Runs an adoption or a hand-back. A failure tells whether it is undone.
fn run(world: &RefCell<World>, adopts: bool) -> Result<(), bool> {
    let names = SITES.map(|it| it.parse::<MemberName>().unwrap());
    let away = world.borrow().away;
    let present = NODES.into_iter().filter(|it| Some(*it) != away);
    let nodes = Vec::from_iter(present.map(|it| Node(world, it, names[it.0].clone())));
    let mut preparation = Preparation::new(&nodes, &[(&names[0], &[]), (&names[1], &[])], |_| None).unwrap();
    let away = Vec::from_iter(away.map(|(site, _)| (names[site].clone(), String::new())));
    preparation.set_away(&Away { nodes: away, ..Away::default() });
    if !adopts {
        let planned = preparation.plan_hand_back(TICKET, SITES[PARIS]);
        return planned.and_then(|()| preparation.hand_back_live(SITES[PARIS])).map_err(|_| false);
    }
    preparation.set_live([(TICKET.to_owned(), Some("mydb".to_owned()))]);
    let group = Group { tickets: vec![TICKET.to_owned()], site: None };
    preparation.plan(&[group], &AdoptArgs::adopting(), false).map_err(|_| false)?;
    preparation
        .configure()
        .and_then(|()| preparation.take_over())
        .map_err(|_| matches!(preparation.undo(), Undone::All))
}

/// Runs the `commands`, each with its fault. Returns the number of steps in the last.
fn play(constraint: Constraint, commands: &[(bool, Option<(u32, Fault)>)]) -> u32 {
    let (world, untouched) = (RefCell::new(World::new(constraint)), World::new(constraint).clusters);
    for &(adopts, fault) in commands {
        let before = world.borrow().clusters;
        world.replace_with(|it| World { steps: 0, fault, ..*it });
        let result = run(&world, adopts);
        let now = world.borrow();
        assert_eq!(now.violation, None, "{constraint:?}, {commands:?}");
        let is_right = match result {
            Ok(()) if adopts => {
                !now.is_free(PARIS) && now.clusters.iter().all(|it| it.in_force == [true; 2] && it.is_enabled)
            }
            Ok(()) => now.clusters == untouched,
            Err(is_undone) => fault.is_some() && (!is_undone || [before, untouched].contains(&now.clusters)),
        };
        assert!(
            now.is_proven || !adopts || result.is_err() || commands.len() > 1,
            "the adoption has no test"
        );
        assert!(is_right, "{result:?} for {now:?}: {constraint:?}, {commands:?}");
    }
    world.borrow().steps
}

#[test]
fn no_fault_at_any_step_stops_a_live_service_or_lets_a_second_site_have_it() {
    let faults = [
        Fault::Fails,
        Fault::Killed,
        Fault::Lost(PARIS, 0),
        Fault::Lost(PARIS, 1),
        Fault::Lost(LYON, 0),
        Fault::Lost(LYON, 1),
    ];
    for (constraint, first) in
        [Constraint::None, Constraint::Own].into_iter().flat_map(|it| [(it, true), (it, false)])
    {
        let earlier = Vec::from_iter((!first).then_some((true, None)));
        let steps = play(constraint, &[&earlier[..], &[(first, None)]].concat());
        for fault in (1..=steps).flat_map(|step| faults.map(|fault| Some((step, fault)))) {
            // The operator repeats the command, or changes their mind.
            for next in [true, false] {
                play(constraint, &[&earlier[..], &[(first, fault), (next, None)]].concat());
            }
        }
        // The repeat of a command that was killed fails too.
        for (one, other) in
            (1..=steps).step_by(5).flat_map(|one| (1..=steps).step_by(3).map(move |other| (one, other)))
        {
            let twice =
                [(first, Some((one, Fault::Killed))), (first, Some((other, Fault::Fails))), (first, None)];
            play(constraint, &[&earlier[..], &twice].concat());
        }
    }
}

#[test]
fn an_interrupted_adoption_is_finished_or_undone_without_a_fenced_node() {
    for constraint in [Constraint::None, Constraint::Own] {
        let cases = (1..=play(constraint, &[(true, None)])).flat_map(|step| NODES.map(|node| (step, node)));
        for ((step, node), adopts) in cases.flat_map(|it| [(it, true), (it, false)]) {
            let world = RefCell::new(World {
                fault: Some((step, Fault::Lost(node.0, node.1))),
                ..World::new(constraint)
            });
            let _ = run(&world, true);
            for away in [Some(node), None] {
                world.replace_with(|it| World { fault: None, away, ..*it });
                let result = run(&world, adopts);
                // `ticket remove` goes on to take the ticket out of the formation.
                world.borrow_mut().is_listed = adopts;
                let now = world.borrow();
                let case = format!("{now:?}: {step}, {adopts}");
                assert_eq!((result, now.violation, now.is_free(PARIS)), (Ok(()), None, !adopts), "{case}");
                let is_whole = if adopts {
                    now.clusters.iter().all(|it| it.in_force == [true; 2])
                } else {
                    now.clusters == World::new(constraint).clusters
                };
                assert!(is_whole || away.is_some(), "{case}");
            }
        }
    }
}

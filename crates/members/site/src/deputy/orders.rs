//! Derives the orders for this node's fence daemon from the status of the seat's. It does no I/O.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use sitegate_fence_client::status::{ResourceState, ResourceStatus, Status};
use sitegate_fence_client::wire::{CohortId, Deadline, Extension, Incarnation, Name, Now, Token, Whose};
use sitegate_mutant::planted;
use sitegate_protocol::Drift;
use sitegate_sans_io::deputy::deadline;

use crate::plans::spans_cluster;

/// The orders for this node's fence daemon.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Orders {
    pub(super) arm: Vec<(Name, Token, Deadline, Incarnation)>,
    pub(super) extend: BTreeMap<Incarnation, Vec<Renewal>>,
    /// The leases that have ended at the seat.
    pub(super) fence: Vec<(Name, Token)>,
}

/// Whether everything that is armed at the seat and spans the cluster is armed here under the same token, and
/// nothing else is.
pub(super) fn is_in_step(seat: &Status, mine: &Status) -> bool {
    let armed = |status: &Status| -> BTreeMap<Name, Token> {
        let armed =
            status.resources.iter().filter(spans_cluster).filter_map(|resource| match resource.state {
                ResourceState::Armed { token, .. } => Some((resource.name.clone(), token)),
                _ => None,
            });
        armed.collect()
    };
    armed(seat) == armed(mine) || planted!(ReadyUnarmed)
}

/// The time until the seat's nearest deadline.
pub(super) fn time_left(seat: &Status) -> Option<Duration> {
    let left = seat.resources.iter().filter(spans_cluster).filter_map(|resource| match resource.state {
        ResourceState::Armed { deadline, .. } => Some(deadline.remaining(seat.now).as_nanos()),
        _ => None,
    });
    left.min().map(Duration::from_nanos)
}

/// A new deadline for the resources that share one at the seat.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Renewal {
    deadline: Deadline,
    /// The resources' cohort on this node, if it consists of exactly these resources.
    pub(super) cohort: Option<CohortId>,
    tenures: Vec<(Name, Token)>,
}

impl Renewal {
    pub(super) fn request(&self) -> Extension {
        self.cohort.map_or_else(
            || self.by_name(),
            |id| Extension { deadline: self.deadline, whose: Whose::Cohort(id) },
        )
    }

    /// The extension that names each resource, and makes them a cohort on this node too.
    pub(super) fn by_name(&self) -> Extension {
        Extension { deadline: self.deadline, whose: Whose::Together(self.tenures.clone()) }
    }
}

/// The orders that make `mine` match `seat`. `asked` is the time of the request, on this node's clocks.
pub(super) fn orders(asked: Now, seat: &Status, mine: &Status, drift: Drift) -> Orders {
    let mine_of = |theirs: Deadline| deadline(asked, theirs.remaining(seat.now), drift);
    let theirs: BTreeMap<&Name, &ResourceStatus> = seat.resources.iter().map(|r| (&r.name, r)).collect();
    let mut orders = Orders::default();
    let mut renewed = BTreeMap::<_, Vec<_>>::new();
    for here in mine.resources.iter().filter(spans_cluster) {
        let name = here.name.clone();
        let there = theirs.get(&name).map(|resource| &resource.state);
        let Some(ResourceState::Armed { token, deadline, incarnation, .. }) = there else {
            if let ResourceState::Armed { token, .. } = here.state {
                orders.fence.push((name, token));
            }
            continue;
        };
        match here.state {
            ResourceState::Unarmed => orders.arm.push((name, *token, mine_of(*deadline), *incarnation)),
            ResourceState::Armed { token: armed, .. } if armed == *token => {
                renewed.entry((*incarnation, *deadline)).or_default().push((here, armed));
            }
            ResourceState::Armed { token: older, .. } => orders.fence.push((name, older)),
            ResourceState::Arming { .. } | ResourceState::Fencing { .. } => {}
        }
    }
    let mut sizes = HashMap::<CohortId, usize>::new();
    mine.resources.iter().filter_map(|here| here.cohort).for_each(|id| *sizes.entry(id).or_default() += 1);
    for ((incarnation, deadline), all) in renewed {
        let first = all.first().and_then(|(here, _)| here.cohort);
        let is_all =
            |id: &CohortId| sizes[id] == all.len() && all.iter().all(|(here, _)| here.cohort == first);
        let tenures = all.iter().map(|(here, token)| (here.name.clone(), *token)).collect();
        let renewal = Renewal { deadline: mine_of(deadline), cohort: first.filter(is_all), tenures };
        orders.extend.entry(incarnation).or_default().push(renewal);
    }
    orders
}

#[cfg(test)]
mod tests {
    use sitegate_fence_client::wire::Span;

    use super::*;
    use crate::deputy::fixture::CLUSTER_LEVEL;
    use crate::deputy::fixture::{armed, at, status};

    const PPM: u64 = 1000;

    fn done(seat: ResourceState, here: ResourceState, level: &str) -> Orders {
        let seat = status(at(50), seat, level);
        let here = status(at(900), here, level);
        orders(at(1000), &seat, &here, Drift::from_ppm(1000).unwrap())
    }

    #[test]
    fn deputy_copies_the_seats_state() {
        let deadline = Deadline::after(at(50), Span::from_nanos(2002));
        let mine = Deadline::after(at(1000), Span::from_nanos(1997));
        let db = Name::new("db").unwrap();
        let new = armed(7, deadline);
        let old = armed(5, deadline);
        assert_eq!(
            done(new.clone(), ResourceState::Unarmed, CLUSTER_LEVEL).arm,
            [(db.clone(), Token(7), mine, Incarnation(1))]
        );
        let extended = done(new.clone(), new.clone(), CLUSTER_LEVEL).extend;
        assert_eq!(extended[&Incarnation(1)][0].deadline, mine);
        assert_eq!(done(new.clone(), old, CLUSTER_LEVEL).fence, [(db.clone(), Token(5))]);
        assert_eq!(done(ResourceState::Unarmed, new.clone(), CLUSTER_LEVEL).fence, [(db, Token(7))]);
        for (here, in_step) in [
            (armed(7, deadline), true),
            (armed(5, deadline), false),
            (ResourceState::Arming { token: Token(7) }, false),
        ] {
            let of = |state| status(at(0), state, CLUSTER_LEVEL);
            assert_eq!(is_in_step(&of(armed(7, deadline)), &of(here.clone())), in_step, "{here:?}");
        }
        // The resource runs only at the seat.
        assert_eq!(done(new, ResourceState::Unarmed, "systemd"), Orders::default());
    }

    #[test]
    fn seats_cohort_becomes_one_local_cohort() {
        let deadline = Deadline::after(at(50), Span::from_nanos(2002));
        let of = |cohorts: [Option<u64>; 3]| {
            let mut status = status(at(50), armed(7, deadline), CLUSTER_LEVEL);
            let one = status.resources.remove(0);
            status.resources = cohorts
                .into_iter()
                .zip(["a", "b", "c"])
                .map(|(cohort, name)| ResourceStatus {
                    name: Name::new(name).unwrap(),
                    cohort: cohort.map(CohortId),
                    ..one.clone()
                })
                .collect();
            status
        };
        let renewals = |here: [Option<u64>; 3], there: &Status| {
            let orders = orders(at(1000), there, &of(here), Drift::from_ppm(1000).unwrap());
            orders
                .extend
                .into_values()
                .flatten()
                .map(|r| (r.cohort.map(|id| id.0), r.tenures.len()))
                .collect::<Vec<_>>()
        };
        let all = of([None; 3]);
        assert_eq!(renewals([Some(4); 3], &all), [(Some(4), 3)]);
        for mixed in [[None; 3], [Some(4), Some(4), None], [Some(4), Some(4), Some(5)]] {
            assert_eq!(renewals(mixed, &all), [(None, 3)], "{mixed:?}");
        }
        // One lease has ended at the seat, so the others are no longer a whole cohort.
        let mut two = all.clone();
        two.resources[2].state = ResourceState::Unarmed;
        assert_eq!(renewals([Some(4); 3], &two), [(None, 2)]);
    }

    /// Two machines' clocks, each wrong by up to ρ, and an answer that takes any time: in true time this
    /// node's deadline is never later.
    #[test]
    fn no_deadline_is_later_than_the_seats() {
        let mut seed = 1_u64;
        let mut draw = |most: u64| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (seed >> 33) % most
        };
        for _ in 0..100_000 {
            // Each clock's ticks in a million ns.
            let theirs = 1_000_000 - PPM + draw(2 * PPM + 1);
            let ours = 1_000_000 - PPM + draw(2 * PPM + 1);
            let left = draw(60_000_000_000);
            let way = draw(5_000_000_000);
            let seat = status(at(7), armed(7, Deadline::after(at(7), Span::from_nanos(left))), CLUSTER_LEVEL);
            let here = status(at(0), ResourceState::Unarmed, CLUSTER_LEVEL);
            let orders = orders(at(0), &seat, &here, Drift::from_ppm(1000).unwrap());
            let (.., deadline, _) = &orders.arm[0];
            let in_truth = |ns: u64, rate: u64| u128::from(ns) * 1_000_000 / u128::from(rate);
            let mine = in_truth(deadline.boot.0, ours);
            let seats = u128::from(way) + in_truth(left, theirs);
            assert!(mine <= seats, "{left} ns left, {way} ns on the way: {mine} > {seats}");
        }
    }
}

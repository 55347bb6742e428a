//! Which node of a cluster runs the site's member, with `choose-active` (docs/dev/protocol.md, "Choosing the active node").
//!
//! These rules only keep the site voting. Safety does not depend on them: to the protocol, a second daemon is a
//! rolled-back disk.

use sitegate_mutant::planted;
use sitegate_protocol::{Boot, Span};

/// How long a node with a stale store waits, so that a node with a newer store can go first.
const STALE_WAITS: Span = Span::from_secs(3);
/// How long other members may still report a daemon that has just handed its store over.
const HEARD_AFTER_HAND_OVER: Span = Span::from_secs(5);
/// The pause after a start, in which another node can take the role from a daemon that fails at once.
const START_PAUSE: Span = Span::from_secs(6);
/// The pause after a hand-over that has left the role here. Each attempt interrupts the renewals.
const OFFER_PAUSE: Span = Span::from_secs(30);
/// How long another node's claim is valid, since its deputy may have been stopped. Each further rank waits this much
/// longer.
const CLAIM_COUNTS: Span = Span::from_secs(8);
/// How long a daemon that does not work keeps running beside a second one, which its own deputy should have stopped.
const TWINS_LAST: Span = Span::from_secs(10);

/// One node's part in the choice.
///
/// # Contract
///
/// The caller observes the site a few times a second, passes that to [`decide`](Self::decide), and completes the step before
/// it observes again. It keeps its claim published only during [`Step::Claim`] and [`Step::Start`].
#[derive(Clone, Debug, Default)]
pub struct Chooser {
    /// When a daemon was last seen on any node.
    seen_at: Option<Boot>,
    /// Since when the role has been vacant while this node had quorum.
    able_since: Option<Boot>,
    rivals_since: Option<Boot>,
    twin_since: Option<Boot>,
    starts_from: Option<Boot>,
    offers_from: Option<Boot>,
}

/// A node of the cluster.
#[derive(Clone, Copy, Debug)]
pub struct Node {
    /// Its place in the list of nodes, from 0. The lower one wins a tie.
    pub rank: u16,
    /// How well it suits the role.
    pub fitness: Fitness,
}

/// How well a node suits the role, from worst to best. The role moves to a fitter node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fitness {
    /// An operator keeps the role off this node.
    Off = 0,
    /// The host is shutting down.
    HostStops = 1,
    /// The cluster manager is stopped or stopping here, so this node could vote, but not start or stop resources.
    NoCluster = 2,
    /// The node stays in the cluster. Standby and maintenance do not matter.
    Fit = 3,
}

/// Where the site's daemon runs, as far as this node can tell.
#[derive(Clone, Copy, Debug)]
pub enum Sight {
    /// On this node.
    Here {
        /// Whether it votes and has quorum.
        works: bool,
        /// Whether it has named the node that gets its store.
        has_successor: bool,
        /// A second daemon that answers on another node.
        twin: Option<Twin>,
        /// Whether the site holds a ticket whose clients are not served, and this node's cluster has lost its quorum.
        is_stranded: bool,
    },
    /// Only on another node.
    Elsewhere,
    /// On no node that answers.
    Vacant(Vacancy),
}

/// A second daemon with the site's identity.
#[derive(Clone, Copy, Debug)]
pub struct Twin {
    /// The rank of its node.
    pub rank: u16,
    /// Whether it votes and has quorum.
    pub works: bool,
}

/// The facts that decide who takes a vacant role. The claims must have been read before the nodes and members were asked,
/// because a winner withdraws its claim as soon as its daemon answers.
#[derive(Clone, Copy, Debug)]
pub struct Vacancy {
    /// This node's store.
    pub store: Store,
    /// Whether the cluster manager runs here, with quorum.
    pub has_quorum: bool,
    /// Whether the cluster shows this node's claim.
    pub has_claimed: bool,
    /// The best claim of any other node.
    pub rival: Option<Claim>,
    /// Whether another member still reaches the site, which then has a daemon that this node cannot see.
    pub is_heard: bool,
    /// Whether enough members answer to recover a stale store.
    pub can_recover: bool,
    /// Whether this node has [resigned](Step::Resign), and no node has had the role since.
    pub has_resigned: bool,
}

/// The state of a node's store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Store {
    /// It has every commit, so the member votes at once.
    Proven,
    /// It is the newest, but the host has rebooted. The member trusts it if too few peers answer.
    Newest,
    /// The member has since run on another node.
    Stale,
}

/// A node's bid for a vacant role. The lowest wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim(pub u32);

/// A node's next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing: the role is where it should be.
    Rest,
    /// Leave the role vacant for now.
    Wait(Obstacle),
    /// Publish this claim. The cluster orders all claims, so of two nodes that see their own, at least one sees both.
    Claim(Claim),
    /// Start the daemon.
    Start,
    /// Ask the daemon to name a fitter node as its successor, if there is one.
    Offer,
    /// Stop the daemon, which then hands its store to its successor.
    HandOver,
    /// Stop the daemon, because another node runs one too.
    Yield,
    /// Stop the daemon, and become a deputy. Without quorum, this node could never prove a stop for the whole cluster. Its
    /// leases now expire as if the site were lost, unless nodes with quorum take the role in time.
    Resign,
}

/// Why a node does not take a vacant role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// See [`Fitness::Off`].
    Off,
    /// The daemon has ended right after its start.
    FailedStart,
    /// See [`Vacancy::is_heard`].
    Heard,
    /// The cluster manager does not run here, or has no quorum.
    NoQuorum,
    /// The store is stale, and could not be recovered. A start would also make the newest store stale.
    CannotRecover,
    /// Another node may have a better claim.
    Rival,
}

impl Chooser {
    /// The next step of `node`, which has `sight` of the site.
    pub fn decide(&mut self, now: Boot, node: Node, sight: Sight) -> Step {
        let Self { starts_from, offers_from, twin_since, .. } = *self;
        let occupied = Self { seen_at: Some(now), ..Self::default() };
        match sight {
            Sight::Vacant(vacancy) => {
                self.twin_since = None;
                let step = self.fill(now, node, vacancy);
                if step == Step::Start {
                    self.starts_from = Some(now.plus(START_PAUSE));
                }
                step
            }
            Sight::Elsewhere => {
                *self = occupied;
                Step::Rest
            }
            Sight::Here { works, has_successor, twin, is_stranded } => {
                let twin_since = twin.map(|_| twin_since.unwrap_or(now));
                *self =
                    Self { starts_from: starts_from.filter(|_| !works), offers_from, twin_since, ..occupied };
                if twin
                    .zip(twin_since)
                    .is_some_and(|(twin, since)| yields(node, works, twin, now.since(since)))
                {
                    Step::Yield
                } else if is_stranded {
                    Step::Resign
                } else if has_successor {
                    self.offers_from = Some(now.plus(OFFER_PAUSE));
                    Step::HandOver
                } else if node.fitness < Fitness::Fit && works && offers_from.is_none_or(|from| now >= from) {
                    Step::Offer
                } else {
                    Step::Rest
                }
            }
        }
    }

    /// Whether a node with a proven store need not ask the other members, because a daemon has only just stopped.
    #[must_use]
    pub fn starts_at_once(&self, now: Boot) -> bool {
        self.seen_at.is_some_and(|at| now.since(at) < HEARD_AFTER_HAND_OVER)
    }

    fn fill(&mut self, now: Boot, node: Node, vacancy: Vacancy) -> Step {
        let Vacancy { store, has_quorum, has_claimed, rival, is_heard, can_recover, has_resigned } = vacancy;
        self.able_since = has_quorum.then(|| self.able_since.unwrap_or(now));
        self.rivals_since = rival.map(|_| self.rivals_since.unwrap_or(now));
        let has_lasted = |since: Option<Boot>, span| since.is_some_and(|since| now.since(since) >= span);
        let is_stale = store == Store::Stale;
        let claim = Claim::of(node, is_stale);
        let rival =
            rival.filter(|_| !has_lasted(self.rivals_since, CLAIM_COUNTS.times(u64::from(node.rank) + 1)));
        match () {
            () if node.fitness == Fitness::Off => Step::Wait(Obstacle::Off),
            () if self.starts_from.is_some_and(|from| now < from) => Step::Wait(Obstacle::FailedStart),
            () if has_resigned && !has_quorum => Step::Wait(Obstacle::NoQuorum),
            () if store == Store::Proven && (self.starts_at_once(now) || !is_heard) => Step::Start,
            () if is_heard && !planted!(HeardSiteReplaced) => Step::Wait(Obstacle::Heard),
            () if !has_quorum => Step::Wait(Obstacle::NoQuorum),
            () if is_stale && !can_recover && !planted!(StaleNodeBlocksRole) => {
                Step::Wait(Obstacle::CannotRecover)
            }
            () if is_stale && !has_lasted(self.able_since, STALE_WAITS) => Step::Wait(Obstacle::Rival),
            () if rival.is_some_and(|rival| rival < claim) => Step::Wait(Obstacle::Rival),
            () if (has_claimed && rival.is_none()) || planted!(ClaimNotAwaited) => Step::Start,
            () => Step::Claim(claim),
        }
    }
}

/// Whether the daemon on `node` stops for a `twin` that it has had for `span`.
fn yields(node: Node, works: bool, twin: Twin, span: Span) -> bool {
    !works && (twin.works || twin.rank < node.rank || span >= TWINS_LAST) && !planted!(TwinsStay)
}

impl Claim {
    fn of(node: Node, is_stale: bool) -> Self {
        let unfitness = Fitness::Fit as u32 - node.fitness as u32;
        Self(u32::from(is_stale) << 24 | unfitness << 16 | u32::from(node.rank))
    }
}

/// The fittest of `nodes` that is fitter than `than`, or the first of several. Each comes with its fitness as a number.
pub fn successor<N>(nodes: impl DoubleEndedIterator<Item = (N, u8)>, than: u8) -> Option<N> {
    nodes
        .rev()
        .filter(|(_, fitness)| *fitness > than)
        .max_by_key(|(_, fitness)| *fitness)
        .map(|(node, _)| node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stranded_node_resigns_until_its_cluster_has_quorum() {
        let (mut chooser, node) = (Chooser::default(), Node { rank: 0, fitness: Fitness::Fit });
        let here = |is_stranded| Sight::Here { works: true, has_successor: false, twin: None, is_stranded };
        let vacant = |has_quorum| {
            let (store, rival) = (Store::Proven, None);
            let [has_claimed, is_heard, can_recover, has_resigned] = [false, false, true, true];
            Sight::Vacant(Vacancy {
                store,
                has_quorum,
                has_claimed,
                rival,
                is_heard,
                can_recover,
                has_resigned,
            })
        };
        assert_eq!(
            [here(false), here(true), vacant(false), vacant(true)].map(|it| chooser.decide(
                Boot(0),
                node,
                it
            )),
            [Step::Rest, Step::Resign, Step::Wait(Obstacle::NoQuorum), Step::Start]
        );
    }
}

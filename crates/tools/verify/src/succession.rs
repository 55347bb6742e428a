//! Whether one lease of a ticket had ended when the next began.

use sitegate_protocol::Token;

use crate::case::{Case, Scene, site_of};
use crate::chronology::{Bounds, Node};
use crate::fact::{Chosen, Fact, Vote, What};
use crate::quorum::Voters;

/// The result of comparing two consecutive leases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
    /// The first had ended at least `gap_ns` before the next began.
    Disjoint { by: End, basis: Basis, gap_ns: i128 },
    /// No overlap was found, but facts are missing to prove that there was none.
    Consistent { why: String },
    /// The first was still held when the next had begun, `by_ns` before.
    Overlap { basis: Basis, by_ns: i128 },
}

/// The basis of a proof.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Basis {
    /// Causal order, and the rates of clocks.
    Chronology,
    /// The times of day as well.
    Clocks,
}

/// How a lease ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The fence daemon proved that nothing ran.
    Receipt,
    /// The machine rebooted.
    Reboot,
    /// `acquire-after` had passed since the holder lost the lease.
    Lapse,
    /// So many members had seen no renewal for `expire` plus `acquire-after` that no majority can have
    /// renewed the lease.
    Guards,
}

impl Basis {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Chronology => "order",
            Self::Clocks => "clocks",
        }
    }
}

impl End {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Receipt => "receipt",
            Self::Reboot => "reboot",
            Self::Lapse => "lapse",
            Self::Guards => "guards",
        }
    }
}

/// One lease and the next.
pub(crate) struct Succession<'c, 'a> {
    case: &'c Case<'a>,
    from: Token,
    to: Token,
    scene: Scene<'a>,
    begin: Node,
    wall_within_ns: Option<i128>,
    /// The index of the journal whose member held the first lease.
    holder: Option<usize>,
}

/// Compares the lease `from` with the next. Times of day are trusted to within `wall_within_ns`, if that is
/// given. The second result describes a receipt that came after the next lease had begun.
pub(crate) fn relate(
    case: &Case<'_>,
    from: Token,
    to: Token,
    wall_within_ns: Option<i128>,
) -> (Relation, Option<String>) {
    let scene = case.scene(from, to);
    let Some(begin) = scene.begin else {
        let why = format!("no journal records when the lease with token {to} began");
        return (Relation::Consistent { why }, None);
    };
    let holder =
        case.ticket_journals.iter().position(|ticket_journal| ticket_journal.id == Some(site_of(from)));
    Succession { case, from, to, scene, begin, wall_within_ns, holder }.relate()
}

impl Succession<'_, '_> {
    fn relate(&self) -> (Relation, Option<String>) {
        let mut contradicted = false;
        let mut late = None;
        for basis in [Basis::Chronology, Basis::Clocks] {
            let Some(after) = self.bounds(self.begin, basis) else { continue };
            if after.contradicted {
                contradicted = true;
                continue;
            }
            if let Some(by_ns) = self.held_after(&after) {
                return (Relation::Overlap { basis, by_ns }, None);
            }
            late = self.late_receipt(&after).or(late);
            if let Some((by, gap_ns)) = self.ended(basis) {
                return (Relation::Disjoint { by, basis, gap_ns }, late);
            }
        }
        (Relation::Consistent { why: self.missing(contradicted) }, late)
    }

    fn bounds(&self, from: Node, basis: Basis) -> Option<Bounds> {
        match (basis, self.wall_within_ns) {
            (Basis::Chronology, _) => Some(self.scene.order.bounds(from, None)),
            (Basis::Clocks, Some(within)) => Some(self.scene.order.bounds(from, Some(within))),
            (Basis::Clocks, None) => None,
        }
    }

    fn of_holder(&self) -> &[(Node, &Fact)] {
        self.holder.map(|index| &self.scene.facts[index][..]).unwrap_or_default()
    }

    /// How long the first lease certainly still ran after the next had begun.
    fn held_after(&self, after: &Bounds) -> Option<i128> {
        // Without its holder's own entry, the next lease may have begun at any time after its votes.
        let next = self.case.ticket_journal_of(self.to)?;
        next.index.acquired.get(&self.to)?;
        // Entries are written once their event is durable, which may be late. So only those that show their
        // deadline count.
        let held = self.of_holder().iter().rfind(|(_, fact)| fact.what == What::Holds(self.from));
        let last = held.map(|(node, _)| *node);
        after.later_than(last?).filter(|later| *later < 0).map(|later| -later)
    }

    /// Describes a receipt that came after the next lease had begun, so that resources may have run at both
    /// sites.
    fn late_receipt(&self, after: &Bounds) -> Option<String> {
        let held = self.of_holder().iter().find(|(_, fact)| fact.what.is_held(self.from))?.1;
        let (node, receipt) =
            self.of_holder().iter().find(|(_, fact)| fact.what == What::Receipt(self.from))?;
        let same_boot = receipt.at.clock == held.at.clock;
        let late = after.later_than(*node).filter(|later| *later < 0 && same_boot)?;
        Some(format!(
            "the receipt for token {} came at least {} ms after the next lease (token {}) had begun: fencing started \
             late or took longer than acquire-after, so the resources may have run at two sites",
            self.from,
            -late / 1_000_000,
            self.to
        ))
    }

    /// How the first lease had certainly ended when the next began, and how long before at least.
    fn ended(&self, basis: Basis) -> Option<(End, i128)> {
        let facts = self.of_holder();
        let since = facts.iter().position(|(_, fact)| fact.what.is_held(self.from));
        let lost = facts.iter().find(|(_, fact)| fact.what == What::Lost(self.from));
        let attested = self.case.is_attested(self.from);
        if let Some(gap) = self.receipts().filter_map(|node| self.gap_after(node, basis)).max() {
            return Some((End::Receipt, gap));
        }
        if let Some(gap) = since.and_then(|since| self.reboot_after(facts[since].1, basis)) {
            return Some((End::Reboot, gap));
        }
        // An attestation lets the next lease begin before any of these ends.
        if attested {
            return None;
        }
        let (expire, acquire_after) = self.case.terms(self.from)?;
        let lapsed = lost.and_then(|(node, _)| self.gap_after(*node, basis)).map(|gap| gap - acquire_after);
        if let Some(gap) = lapsed.filter(|gap| *gap >= 0) {
            return Some((End::Lapse, gap));
        }
        self.guarded(expire + acquire_after, basis).map(|gap| (End::Guards, gap))
    }

    /// The moments by which there was a receipt: its own entry, the site's knowledge of it, and votes for
    /// values that report it.
    fn receipts(&self) -> impl Iterator<Item = Node> {
        let known = self.of_holder().iter().find(|(_, fact)| match fact.what {
            What::Receipt(token) | What::Fenced(token) => token >= self.from,
            _ => false,
        });
        let told = self.scene.facts.iter().filter_map(|facts| {
            facts.iter().find(|(_, fact)| match &fact.what {
                What::Vote(Vote { accepted: Some((_, Chosen::Free { token, receipt: true })), .. }) => {
                    *token >= self.from
                }
                What::Vote(vote) => vote.freed >= Some(self.from),
                _ => false,
            })
        });
        known.into_iter().chain(told).map(|(node, _)| *node)
    }

    /// How long before the beginning `node` was at least, if it was.
    fn gap_after(&self, node: Node, basis: Basis) -> Option<i128> {
        let bounds = self.bounds(node, basis).filter(|bounds| !bounds.contradicted)?;
        bounds.later_than(self.begin).map(|later| -later).filter(|gap| *gap >= 0)
    }

    fn reboot_after(&self, held: &Fact, basis: Basis) -> Option<i128> {
        let index = self.holder?;
        let starts = self.case.ticket_journals[index].starts;
        let reboots = &self.scene.rebooted[index];
        // A reboot counts only after the lease was held: the start that first read the new clock must come
        // later in the journal.
        let (node, _) = reboots.iter().find(|(_, at)| {
            at.clock != held.at.clock
                && starts.iter().any(|start| start.seq > held.seq && start.at.clock == at.clock)
        })?;
        self.gap_after(*node, basis)
    }

    /// The proof of docs/dev/protocol.md, "Claim", from the acceptors' journals. Enough members to meet every
    /// majority had promised the ticket to another site before the next lease began, each at least `expire`
    /// plus `acquire-after` after the holder's last renewal reached it. So whatever majority the holder's
    /// deadline rested on, `acquire-after` had passed since that deadline.
    fn guarded(&self, lease_ns: i128, basis: Basis) -> Option<i128> {
        let order = &self.scene.order;
        if self.case.is_recovered_between(self.from, self.to) {
            // The survivors are too few to show what the lost majority did.
            return None;
        }
        let mut gaps: Vec<(i128, Option<u8>)> = Vec::new();
        for (facts, ticket_journal) in self.scene.facts.iter().zip(&self.case.ticket_journals) {
            let promises = || {
                facts.iter().filter_map(|(node, fact)| {
                    let What::Vote(vote) = &fact.what else { return None };
                    let (token, boot_ns, raw_ns) = vote.renewed?;
                    let other = token == self.from && vote.promised.member() != site_of(self.from);
                    other.then_some((*node, fact.at, boot_ns, raw_ns))
                })
            };
            // The first promise after the last renewal that the member received. From then on it no longer
            // supported the holder.
            let renewed = promises().next_back().map(|(_, _, boot_ns, _)| boot_ns);
            let Some((node, at, boot_ns, raw_ns)) = promises().find(|p| Some(p.2) == renewed) else {
                continue;
            };
            let waited = order.passed_at_least((at.boot_ns - boot_ns).min(at.raw_ns - raw_ns)) - lease_ns;
            if let Some(gap) = self.gap_after(node, basis).filter(|_| waited >= 0) {
                gaps.push((gap + waited, ticket_journal.id));
            }
        }
        gaps.sort_unstable();
        // Takes the best members that are enough, of which the worst counts.
        let among = |voters: &Voters| {
            let mut best = gaps.iter().rev().filter(|(_, id)| voters.has(*id));
            best.nth(voters.blocking().checked_sub(1)?).map(|(gap, _)| *gap)
        };
        self.case.supporters_before(self.to).into_iter().map(among).min().flatten()
    }

    /// The facts that a proof lacks, in a sentence.
    fn missing(&self, contradicted: bool) -> String {
        if contradicted {
            return "the timestamps of the entries contradict each other".to_owned();
        }
        if self.case.is_attested(self.from) {
            return format!("an operator attested that the site of token {} was dead", self.from);
        }
        if self.case.is_recovered_between(self.from, self.to) {
            return format!(
                "an operator attested with `sitegate recover` that nothing ran under token {} any more",
                self.from
            );
        }
        let ended = |fact: &&(Node, &Fact)| match fact.1.what {
            What::Receipt(token) | What::Fenced(token) => token >= self.from,
            What::Lost(token) => token == self.from,
            _ => false,
        };
        match self.of_holder().iter().find(ended) {
            None if self.holder.is_none() => format!(
                "the journal of the site that held token {} was not given, and the other journals are not enough",
                self.from
            ),
            None => format!(
                "no journal records how the lease with token {} ended, and too few record how long its holder was silent",
                self.from
            ),
            Some(_) => {
                "the messages between the members do not bound their clock offset tightly enough".to_owned()
            }
        }
    }
}

impl What {
    pub(crate) fn is_held(&self, token: Token) -> bool {
        matches!(self, Self::Acquired(t) | Self::Holds(t) | Self::Had(t) if *t == token)
    }
}

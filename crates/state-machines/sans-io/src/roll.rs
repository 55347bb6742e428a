//! The seat's roll: the nodes on which each ticket's resources may be running
//! (docs/dev/protocol.md, "The roll").
//!
//! # Contract
//!
//! The caller may send an [`Answer`] only once [`Roll::stored`] is durable in the answer's version or a later
//! one.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::roll::{Answer, Enrolment, Node, Report, Standing, StoredRoll, Tenure};
use sitegate_types::{Guard, Name, Now, Span, Token};

/// A node that has not reported for this long is silent. A deputy reports at least once a second.
pub const SILENT_AFTER: Span = Span::from_secs(5);
/// How many nodes may be in contact. Kubernetes has the same limit.
pub const NODES_MAX: usize = 5000;
/// The longest lease that the roll waits out. Leases of manual tickets never expire, so they count as this
/// long.
pub const HORIZON_MAX: Span = Span::from_secs(600);
/// A doubt about the roll that ends within this time only delays a receipt, as a slow stop would.
const BRIEF_DOUBT: Span = Span::from_secs(15);

/// The enrolments, and each node's latest report.
#[derive(Clone, Debug)]
pub struct Roll {
    stored: StoredRoll,
    contacts: BTreeMap<Node, Contact>,
    /// When each enrolled node last got an answer.
    answered: BTreeMap<Node, Now>,
    opened: Now,
    /// Whether the roll is known to be the newest, or to be lost.
    is_proven: bool,
    /// The tickets whose earlier leases have ended since the roll was opened. `None` if no lease could reveal
    /// the roll as an older copy.
    checked: Option<BTreeSet<Name>>,
}

#[derive(Clone, Debug)]
struct Contact {
    at: Now,
    started: BTreeMap<Name, Token>,
}

/// Why the site has no receipt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unproven {
    /// The roll was lost, or replaced by an older one.
    Lost,
    /// These nodes have not reported their receipts.
    Nodes(Vec<Node>),
    /// The seat has rebooted or moved. For this much longer, a node that is missing from the roll could still
    /// be running the ticket.
    Doubt(Span),
}

impl Roll {
    /// Opens the roll from the `stored` state on disk. `proof` is the last version that was durable during
    /// this boot of the host.
    #[must_use]
    pub fn open(now: Now, stored: Option<StoredRoll>, proof: Option<u64>) -> Self {
        let missing = StoredRoll { is_lost: !planted!(LostRollTrusted), ..StoredRoll::default() };
        let stored = stored.unwrap_or(missing);
        let is_proven = proof.is_some() || planted!(UnprovenRollTrusted);
        let knows_tokens = stored.newest.is_some() || stored.version == 0;
        let checked = (proof.is_none() && knows_tokens).then(BTreeSet::new);
        let mut roll = Self {
            stored,
            contacts: BTreeMap::new(),
            answered: BTreeMap::new(),
            opened: now,
            is_proven,
            checked,
        };
        roll.compare(proof.unwrap_or(0));
        roll
    }

    /// The state that must be made durable.
    #[must_use]
    pub const fn stored(&self) -> &StoredRoll {
        &self.stored
    }

    /// Whether a proof may be left for the next start: the roll is known to be the newest, or to be lost.
    #[must_use]
    pub fn is_settled(&self, now: Now) -> bool {
        self.doubt(now).is_none()
    }

    /// The period in which the roll may be an older copy that no node has exposed yet. A copy from before the
    /// first lease does not know how long leases are, so it assumes the maximum until it sees one.
    fn doubt(&self, now: Now) -> Option<Guard> {
        let is_unknown = self.stored.horizon == Span::ZERO && !planted!(UnusedRollTrusted);
        let doubt = Guard::after(self.opened, if is_unknown { HORIZON_MAX } else { self.stored.horizon });
        (!self.is_proven && !doubt.is_over(now)).then_some(doubt)
    }

    /// Marks the roll as lost if version `seen` is newer, because enrolments may then be missing.
    fn compare(&mut self, seen: u64) {
        if seen > self.stored.version && !planted!(OlderRollTrusted) {
            self.stored.is_lost = true;
            self.stored.version = seen.saturating_add(1);
        }
    }

    /// Notes that the seat arms or fences `ticket` under `token`. Returns whether the roll has changed.
    ///
    /// `is_inherited` means that the lease began before this process started. A roll that has not seen such a
    /// lease is an older copy. Waiting cannot repair that, because the ticket may be manual.
    pub fn note_lease(&mut self, ticket: &Name, token: Token, is_inherited: bool) -> bool {
        if self.stored.newest.as_ref().and_then(|all| all.get(ticket)).copied().unwrap_or_default() >= token {
            return false;
        }
        let is_first = self.checked.as_mut().is_some_and(|checked| checked.insert(ticket.clone()));
        self.stored.is_lost |= is_first && is_inherited && !planted!(UnseenTenureTrusted);
        self.stored.newest.get_or_insert_default().insert(ticket.clone(), token);
        self.stored.version += 1;
        true
    }

    /// Takes a node's report. `tenures` are the leases armed at the seat, and `is_served` selects the tickets
    /// that run on nodes. Returns `None` if there are too many nodes.
    pub fn hear(
        &mut self,
        now: Now,
        report: &Report,
        tenures: BTreeMap<Name, Tenure>,
        is_served: impl Fn(&Name) -> bool,
    ) -> Option<Answer> {
        let node = &report.node;
        self.contacts.retain(|_, contact| !now.certainly_past(contact.at, SILENT_AFTER));
        if self.contacts.len() >= NODES_MAX && !self.contacts.contains_key(node) {
            return None;
        }
        self.compare(report.seen);
        let mut started = BTreeMap::new();
        for (ticket, standing) in report.tickets.iter().filter(|(ticket, _)| is_served(ticket)) {
            let is_open = |token| {
                let tenure = tenures.get(ticket).filter(|tenure| tenure.token == token);
                tenure.is_some_and(|tenure| tenure.is_open)
            };
            match *standing {
                // Always enrol afresh, so that a receipt still in transit cannot end this enrolment.
                Standing::Enrol(token) if is_open(token) => {
                    if !planted!(EnrolmentReused) || self.enrolment(ticket, node).is_none() {
                        self.enrol(ticket, node, token);
                    }
                }
                Standing::Enrol(_) => {}
                Standing::Armed(token) | Standing::Started(token) => {
                    if self.enrolment(ticket, node).is_none() {
                        self.enrol(ticket, node, token);
                    }
                    started.extend((*standing == Standing::Started(token)).then(|| (ticket.clone(), token)));
                }
                Standing::Fenced => self.strike(ticket, |enrolment| {
                    let is_seen = enrolment.version <= report.seen || planted!(LateReceiptCounts);
                    let is_own = enrolment.node == *node
                        || (planted!(NamesakeReceiptCounts) && enrolment.node.name == node.name);
                    is_own && is_seen
                }),
            }
        }
        if report.leaves {
            self.contacts.remove(node);
        } else {
            self.contacts.insert(node.clone(), Contact { at: now, started });
        }
        self.widen_horizon(&tenures);
        let enrolled = self.stored.enrolled.keys().filter_map(|ticket| {
            self.enrolment(ticket, node).map(|enrolment| (ticket.clone(), enrolment.token))
        });
        let enrolled: BTreeMap<Name, Token> = enrolled.collect();
        if enrolled.is_empty() {
            self.answered.remove(node);
        } else {
            self.answered.insert(node.clone(), now);
        }
        Some(Answer { version: self.stored.version, tenures, enrolled })
    }

    /// The silent nodes whose last lease and fence plan have certainly ended. A timed takeover makes the same
    /// assumption.
    #[must_use]
    pub fn lapsed(&self, now: Now) -> Vec<Node> {
        let horizon = self.stored.horizon;
        // The margin is for the drift between the clocks of seat and node.
        let is_over = |node: &Node| {
            now.certainly_past(
                self.answered.get(node).copied().unwrap_or(self.opened),
                horizon.plus(horizon.divided(16)),
            )
        };
        let is_bounded = Span::ZERO < horizon && horizon < HORIZON_MAX && self.is_settled(now);
        self.silent(now).into_iter().filter(|node| is_bounded && is_over(node)).collect()
    }

    /// Ends the enrolments of the [`lapsed`](Self::lapsed) nodes for `ticket`, and returns those nodes.
    pub fn trust_silence(&mut self, now: Now, ticket: &Name) -> Vec<Node> {
        let mut lapsed = self.lapsed(now);
        lapsed.retain(|node| self.enrolment(ticket, node).is_some());
        self.strike(ticket, |enrolment| lapsed.contains(&enrolment.node));
        self.forget_answers(&lapsed);
        lapsed
    }

    fn forget_answers(&mut self, nodes: &[Node]) {
        for node in nodes {
            if !self.stored.enrolled.values().flatten().any(|enrolment| enrolment.node == *node) {
                self.answered.remove(node);
            }
        }
    }

    fn enrolment(&self, ticket: &Name, node: &Node) -> Option<&Enrolment> {
        self.enrolled(ticket).iter().find(|enrolment| enrolment.node == *node)
    }

    fn enrolled(&self, ticket: &Name) -> &[Enrolment] {
        self.stored.enrolled.get(ticket).map_or(&[], Vec::as_slice)
    }

    fn enrol(&mut self, ticket: &Name, node: &Node, token: Token) {
        self.stored.version += 1;
        let enrolled = self.stored.enrolled.entry(ticket.clone()).or_default();
        enrolled.retain(|enrolment| enrolment.node != *node);
        enrolled.push(Enrolment { node: node.clone(), token, version: self.stored.version });
    }

    fn strike(&mut self, ticket: &Name, is_over: impl Fn(&Enrolment) -> bool) {
        let Some(enrolled) = self.stored.enrolled.get_mut(ticket) else { return };
        let before = enrolled.len();
        enrolled.retain(|enrolment| !is_over(enrolment));
        self.stored.version += u64::from(enrolled.len() < before);
        if enrolled.is_empty() {
            self.stored.enrolled.remove(ticket);
        }
    }

    /// Extends the horizon to cover the longest lease and plan, with a margin so that the next renewal needs
    /// no write.
    fn widen_horizon(&mut self, tenures: &BTreeMap<Name, Tenure>) {
        let longest = tenures.values().map(|tenure| tenure.left.plus(tenure.fence_within)).max();
        let longest = longest.unwrap_or_default().min(HORIZON_MAX);
        if longest > self.stored.horizon {
            self.stored.horizon = longest.plus(longest.divided(8));
            self.stored.version += 1;
        }
    }

    /// Applies an operator's attestation that the silent nodes selected by `is_dead` run nothing. Returns
    /// those that were enrolled. With `is_whole`, the operator vouches for every node that is not in contact,
    /// which makes a lost roll valid again.
    pub fn attest(&mut self, now: Now, is_dead: impl Fn(&Node) -> bool, is_whole: bool) -> Vec<Node> {
        let mut dead = self.silent(now);
        dead.retain(is_dead);
        for ticket in self.stored.enrolled.keys().cloned().collect::<Vec<_>>() {
            self.strike(&ticket, |enrolment| dead.contains(&enrolment.node));
        }
        self.forget_answers(&dead);
        self.is_proven |= is_whole;
        self.checked.take_if(|_| is_whole);
        if is_whole && self.stored.is_lost {
            self.stored.is_lost = false;
            self.stored.version += 1;
        }
        dead
    }

    /// Why the site cannot give a receipt for `ticket` now; `None` if it can, provided that no lease is open.
    #[must_use]
    pub fn unproven(&self, now: Now, ticket: &Name) -> Option<Unproven> {
        let is_waited_for =
            |enrolment: &&Enrolment| !planted!(SilentNodeCounts) || !self.is_silent(now, &enrolment.node);
        let nodes: Vec<Node> =
            self.enrolled(ticket).iter().filter(is_waited_for).map(|it| it.node.clone()).collect();
        if self.stored.is_lost {
            Some(Unproven::Lost)
        } else if !nodes.is_empty() {
            Some(Unproven::Nodes(nodes))
        } else {
            self.doubt(now).map(|doubt| Unproven::Doubt(doubt.remaining(now)))
        }
    }

    /// Whether every live node has had time to report since the roll was opened. A report that was already in
    /// transit then may come from a node that an earlier roll has enrolled since, so this waits until such a
    /// report no longer counts as contact.
    #[must_use]
    pub fn knows_contacts(&self, now: Now) -> bool {
        now.certainly_past(self.opened, SILENT_AFTER.times(2))
    }

    fn is_silent(&self, now: Now, node: &Node) -> bool {
        now.certainly_past(self.contacts.get(node).map_or(self.opened, |contact| contact.at), SILENT_AFTER)
    }

    /// The enrolled nodes that are silent.
    #[must_use]
    pub fn silent(&self, now: Now) -> Vec<Node> {
        let enrolled = self.stored.enrolled.values().flatten().map(|enrolment| &enrolment.node);
        let mut silent: Vec<Node> = enrolled.filter(|node| self.is_silent(now, node)).cloned().collect();
        silent.sort();
        silent.dedup();
        silent
    }

    /// Whether a receipt for `ticket` must wait for a silent node, an operator, or the end of a long doubt
    /// about the roll.
    #[must_use]
    pub fn is_blocked(&self, now: Now, ticket: &Name) -> bool {
        self.stored.is_lost
            || self.doubt(now).is_some_and(|doubt| doubt.remaining(now) > BRIEF_DOUBT)
            || self.enrolled(ticket).iter().any(|enrolment| self.is_silent(now, &enrolment.node))
    }

    /// The nodes that are not silent.
    pub fn in_contact(&self, now: Now) -> impl Iterator<Item = &Node> {
        self.contacts.keys().filter(move |node| !self.is_silent(now, node))
    }

    /// How many nodes in contact have started `ticket` under `token`.
    #[must_use]
    pub fn started(&self, now: Now, ticket: &Name, token: Token) -> usize {
        self.in_contact(now).filter(|node| self.contacts[*node].started.get(ticket) == Some(&token)).count()
    }

    /// Whether a node that is not silent is enrolled for `ticket`.
    #[must_use]
    pub fn is_stopping(&self, now: Now, ticket: &Name) -> bool {
        self.enrolled(ticket).iter().any(|enrolment| !self.is_silent(now, &enrolment.node))
    }
}

#[cfg(test)]
mod tests {
    use sitegate_types::{Boot, Raw};

    use super::*;

    #[test]
    fn silence_counts_only_after_the_lease_and_plan_of_the_last_answer() {
        let at =
            |seconds: u64| Now { boot: Boot(seconds * 1_000_000_000), raw: Raw(seconds * 1_000_000_000) };
        let db = Name::new("db").unwrap();
        let web = Name::new("web").unwrap();
        let tenure = Tenure {
            token: Token(7),
            is_open: true,
            left: Span::from_secs(10),
            fence_within: Span::from_secs(10),
        };
        let node = Node { name: "a".into(), identity: 1 };
        let tickets = [&db, &web].map(|ticket| (ticket.clone(), Standing::Enrol(Token(7)))).into();
        let report = Report { node: node.clone(), seen: 0, tickets, leaves: false };
        let mut roll = Roll::open(at(0), Some(StoredRoll::default()), Some(0));
        roll.hear(at(100), &report, [(db.clone(), tenure), (web.clone(), tenure)].into(), |_| true).unwrap();
        assert!(roll.trust_silence(at(120), &db).is_empty() && roll.is_blocked(at(120), &db));
        assert_eq!(roll.trust_silence(at(125), &db), [node]);
        assert!(roll.unproven(at(125), &db).is_none() && roll.is_blocked(at(125), &web));

        // A restarted seat does not know when it last answered.
        let mut roll = Roll::open(at(200), Some(roll.stored().clone()), Some(0));
        assert!(roll.trust_silence(at(220), &web).is_empty() && roll.trust_silence(at(225), &web).len() == 1);
    }
}

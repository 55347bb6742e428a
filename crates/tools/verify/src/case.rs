//! All members' facts about one ticket, and those that bear on one lease following another.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

use sitegate_protocol::{Ballot, Token};

use crate::chronology::{Chronology, Enough, Node};
use crate::fact::{Chosen, Fact, Vote, What};
use crate::index::Index;
use crate::quorum::{Epoch, Voters};

/// How many facts before and after those of the two leases are considered too. Their rounds relate the
/// members' clocks.
const AROUND: usize = 32;
/// How many facts of one member are considered for one succession. A lease that was proposed again thousands
/// of times loses those in the middle: fewer facts prove less, never more.
const FACTS_MAX: usize = 2000;

/// One member's journal entries about one ticket.
#[derive(Clone, Debug)]
pub(crate) struct TicketJournal<'a> {
    pub(crate) name: &'a str,
    pub(crate) id: Option<u8>,
    pub(crate) facts: &'a [Fact],
    pub(crate) index: Index,
    /// Starts of this member and of its fence daemon.
    pub(crate) starts: &'a [Fact],
    pub(crate) reboots: &'a [crate::fact::Stamp],
    /// The epochs that it has lived in.
    pub(crate) epochs: &'a [Epoch],
    /// Whether every entry is present, apart from the oldest.
    pub(crate) whole: bool,
}

impl TicketJournal<'_> {
    /// Whether this journal would show the member's part in the ballot of `token`: it has an older entry, and
    /// the member did not restart between that and the next. A killed process may lose its last entries, and
    /// a lost or restored disk loses more.
    fn covers(&self, token: Token) -> bool {
        let Some(older) = self.index.last_before(token).map(|at| self.facts[at].seq) else { return false };
        let newer = self.index.first_from(token).map_or(u64::MAX, |at| self.facts[at].seq);
        let since = &self.starts[self.starts.partition_point(|start| start.seq <= older)..];
        self.whole
            && !since.iter().take_while(|start| start.seq < newer).any(|start| start.what == What::Began)
    }
}

/// A ticket's leases, and all facts about them.
#[derive(Clone, Debug)]
pub(crate) struct Case<'a> {
    /// The voters of all epochs. More than one entry only if the members have changed.
    pub(crate) voters: &'a BTreeSet<Voters>,
    pub(crate) drift_ppm: u64,
    pub(crate) ticket_journals: Vec<TicketJournal<'a>>,
}

/// The site that a token names.
pub(crate) const fn site_of(token: Token) -> u8 {
    Ballot::of(token).member()
}

impl<'a> Case<'a> {
    /// The epochs in which a ballot may have been used; none if no journal shows that.
    fn epochs_of(&self, ownership: bool, ballot: Ballot) -> impl Iterator<Item = &'a Epoch> {
        self.ticket_journals.iter().flat_map(move |ticket_journal| {
            let places = ticket_journal.index.epochs.get(&(ownership, ballot)).cloned().unwrap_or_default();
            let epochs = ticket_journal.epochs[places].iter().enumerate();
            epochs
                .filter(move |(later, epoch)| *later == 0 || epoch.floor < ballot.round())
                .map(|(_, epoch)| epoch)
        })
    }

    /// The voters in `found`, or those of all epochs if it is empty.
    fn or_any(&self, found: impl Iterator<Item = &'a Voters>) -> BTreeSet<&'a Voters> {
        let found: BTreeSet<&Voters> = if self.voters.len() > 1 { found.collect() } else { BTreeSet::new() };
        if found.is_empty() { self.voters.iter().collect() } else { found }
    }

    /// The sets of voters of which a ballot needed the majority of one.
    fn voters_of(&self, ownership: bool, ballot: Ballot) -> BTreeSet<&'a Voters> {
        self.or_any(self.epochs_of(ownership, ballot).map(|epoch| &epoch.voters))
    }

    /// All sets of voters whose majority a lease may have rested on when the lease `next` began: those of its
    /// epoch, those before if the change was not settled, and those of the epoch after, which the holder may
    /// have reached first (docs/dev/membership.md).
    pub(crate) fn supporters_before(&self, next: Token) -> BTreeSet<&'a Voters> {
        let all = || self.ticket_journals.iter().flat_map(|ticket_journal| ticket_journal.epochs);
        let epochs = self.epochs_of(true, Ballot::of(next));
        let near = epochs.flat_map(|epoch| all().filter(|it| it.follows(epoch)).chain([epoch]));
        self.or_any(near.flat_map(|epoch| epoch.before.iter().chain([&epoch.voters])))
    }

    /// Whether survivors continued without a majority between the beginnings of two leases.
    pub(crate) fn is_recovered_between(&self, from: Token, to: Token) -> bool {
        let mut all = self.ticket_journals.iter().flat_map(|ticket_journal| ticket_journal.epochs);
        let earlier = self.epochs_of(true, Ballot::of(from)).map(Epoch::recoveries).min().unwrap_or(0);
        let rounds = Ballot::of(from).round()..Ballot::of(to).round();
        all.any(|epoch| epoch.recoveries() > earlier && rounds.contains(&epoch.floor))
    }

    pub(crate) fn ticket_journal_of(&self, token: Token) -> Option<&TicketJournal<'a>> {
        self.ticket_journals.iter().find(|ticket_journal| ticket_journal.id == Some(site_of(token)))
    }

    /// The tokens of all leases that any journal shows to have begun, in order.
    pub(crate) fn tenures(&self) -> Vec<Token> {
        let mut votes: BTreeMap<Token, BTreeMap<Ballot, Vec<Option<u8>>>> = BTreeMap::new();
        let mut tenures: Vec<Token> = Vec::new();
        for ticket_journal in &self.ticket_journals {
            let mut voted: Vec<Ballot> = Vec::new();
            for fact in ticket_journal.facts {
                match &fact.what {
                    What::Acquired(token) | What::Holds(token) | What::Had(token) => tenures.push(*token),
                    What::Vote(Vote {
                        ownership: true,
                        accepted: Some((ballot, Chosen::Held { token, .. })),
                        ..
                    }) if !voted.contains(ballot) => {
                        voted.push(*ballot);
                        votes.entry(*token).or_default().entry(*ballot).or_default().push(ticket_journal.id);
                    }
                    _ => {}
                }
                // Ballots only grow, so older ones can be forgotten.
                if voted.len() > AROUND {
                    voted.remove(0);
                }
            }
        }
        for (token, ballots) in votes {
            // A lease that its own site does not know never took effect, unless a majority voted for it.
            let is_majority = |voters: &Voters, votes: &[Option<u8>]| {
                let given = self
                    .ticket_journals
                    .iter()
                    .filter(|ticket_journal| voters.has(ticket_journal.id))
                    .count();
                let unseen = if self.ticket_journal_of(token).is_some() {
                    0
                } else {
                    voters.len().saturating_sub(given)
                };
                votes.iter().filter(|id| voters.has(**id)).count() + unseen >= voters.majority()
            };
            let may_be_chosen = |(ballot, votes): (&Ballot, &Vec<_>)| {
                self.voters_of(true, *ballot).iter().any(|voters| is_majority(voters, votes))
            };
            if ballots.iter().any(may_be_chosen) {
                tenures.push(token);
            }
        }
        tenures.sort_unstable();
        tenures.dedup();
        tenures
    }

    /// The longest `expire` and `acquire-after` that a lease ever had.
    pub(crate) fn terms(&self, token: Token) -> Option<(i128, i128)> {
        let all = self
            .ticket_journals
            .iter()
            .filter_map(|ticket_journal| ticket_journal.index.terms.get(&token).copied());
        all.max_by_key(|(expire, acquire_after)| expire + acquire_after)
    }

    /// Whether an operator has attested the end of a lease.
    pub(crate) fn is_attested(&self, token: Token) -> bool {
        self.ticket_journals.iter().any(|ticket_journal| Some(token) <= ticket_journal.index.attested)
    }

    /// The facts between and around the beginnings of two leases, with the constraints that order them.
    pub(crate) fn scene(&self, from: Token, to: Token) -> Scene<'a> {
        let mut order = Chronology::new(self.drift_ppm);
        let mut facts: Vec<Vec<(Node, &'a Fact)>> = Vec::new();
        let mut rebooted = Vec::new();
        let mut cut = false;
        for ticket_journal in &self.ticket_journals {
            let next = ticket_journal.index.first_from(from).unwrap_or(ticket_journal.facts.len());
            let Range { start: first, end: last } =
                ticket_journal.index.span(from..=to).unwrap_or(next..next);
            let window = &ticket_journal.facts
                [first.saturating_sub(AROUND)..(last + AROUND).min(ticket_journal.facts.len())];
            let (head, tail) = window.split_at(window.len().saturating_sub(FACTS_MAX / 2).min(FACTS_MAX / 2));
            cut |= tail.len() > FACTS_MAX / 2;
            let tail = &tail[tail.len().saturating_sub(FACTS_MAX / 2)..];
            let chosen = head.iter().chain(tail).map(|fact| (order.moment(Some(fact.at)), fact));
            facts.push(chosen.collect());
            rebooted.push(ticket_journal.reboots.iter().map(|at| (order.moment(Some(*at)), *at)).collect());
        }
        let mut scene = Scene { order, facts, rebooted, begin: None };
        // If facts were left out, no member is known to have done nothing.
        let silent = |token: Token| if cut { 0 } else { self.silent(token) };
        self.order_rounds(&mut scene, from..=to, &silent);
        scene.begin = self.begin(&mut scene, to, silent(to));
        scene
    }

    /// The members whose journals would show any part in the ballot of `token`, as a set of bits.
    fn silent(&self, token: Token) -> u64 {
        let covering = self
            .ticket_journals
            .iter()
            .enumerate()
            .filter(|(_, ticket_journal)| ticket_journal.covers(token));
        covering.map(|(index, _)| bit(index)).sum()
    }

    fn index_of(&self, id: u8) -> Option<usize> {
        self.ticket_journals.iter().position(|ticket_journal| ticket_journal.id == Some(id))
    }

    /// Orders the rounds: a vote came after its proposer's promise, and after those of enough others
    /// (docs/dev/protocol.md, "Messages": a proposer's own promise is durable before its Accept leaves).
    fn order_rounds(
        &self,
        scene: &mut Scene<'a>,
        tokens: RangeInclusive<Token>,
        silent: &dyn Fn(Token) -> u64,
    ) {
        let mut rounds: BTreeMap<(bool, Ballot), Round> = BTreeMap::new();
        for (index, facts) in scene.facts.iter().enumerate() {
            for (node, fact) in facts {
                let What::Vote(vote) = &fact.what else { continue };
                let round = rounds.entry((vote.ownership, vote.promised)).or_default();
                round.promised.entry(index).or_insert(vote.is_promise.then_some(*node));
                if let Some((ballot, value)) = &vote.accepted {
                    let round = rounds.entry((vote.ownership, *ballot)).or_default();
                    round.accepted.entry(index).or_insert(*node);
                    if let Chosen::Free { token, receipt: true } = value {
                        round.receipt = Some(*token);
                    }
                }
                if let Some(ballot) = vote.learnt {
                    let round = rounds.entry((vote.ownership, ballot)).or_default();
                    round.learnt.push((index, *node));
                }
            }
        }
        // Two promises in one commit leave only an entry for the later one, although both are sent.
        let mut next_promise = BTreeMap::new();
        for (_, round) in rounds.iter_mut().rev().filter(|((ownership, _), _)| *ownership) {
            round.overtaken.clone_from(&next_promise);
            next_promise.extend(round.promised.clone());
        }
        for ((ownership, ballot), round) in &rounds {
            // Of other rounds, only the nearby entries are in the scene.
            let token = ballot.token();
            let known = *ownership && tokens.contains(&token);
            self.order_round(scene, (*ownership, *ballot), round, if known { silent(token) } else { 0 });
        }
    }

    fn order_round(
        &self,
        scene: &mut Scene<'a>,
        (ownership, ballot): (bool, Ballot),
        round: &Round,
        silent: u64,
    ) {
        let proposer = self.index_of(ballot.member());
        let own = proposer.and_then(|index| *round.promised.get(&index)?);
        let mut promised = round.overtaken.clone();
        promised.retain(|index, _| silent & bit(*index) != 0);
        promised.extend(round.promised.clone());
        let enough = self.enough(&promised, (ownership, ballot), silent);
        let told = round.accepted.iter().map(|(index, node)| (*index, *node));
        for (index, node) in told.chain(round.learnt.iter().copied()) {
            if let Some(own) = own.filter(|_| Some(index) != proposer) {
                scene.order.led(own, node);
            }
            scene.order.enough(enough.clone(), node);
        }
        // A receipt exists before it is reported, at the site that the token names.
        if let Some(token) = round.receipt
            && let Some(site) = self.index_of(site_of(token))
        {
            let known = scene.facts[site].iter().find_map(|(node, fact)| match fact.what {
                What::Fenced(fenced) if fenced == token => Some(*node),
                _ => None,
            });
            for (_, &node) in round.accepted.iter().filter(|(index, _)| **index != site) {
                known.into_iter().for_each(|known| scene.order.led(known, node));
            }
        }
    }

    /// The rule that enough voters took part to form a majority with the proposer, who counts if it is a
    /// voter. Members in `silent` without an entry did not take part. `did` has no moment for a member that
    /// took part at an unknown time.
    fn enough(
        &self,
        did: &BTreeMap<usize, Option<Node>>,
        (ownership, ballot): (bool, Ballot),
        silent: u64,
    ) -> Vec<Enough> {
        let proposer = self.index_of(ballot.member());
        let among = |voters: &Voters| {
            let others =
                |index: &usize| Some(*index) != proposer && voters.has(self.ticket_journals[*index].id);
            let known: Vec<Node> =
                did.iter().filter(|(index, _)| others(index)).filter_map(|(_, node)| *node).collect();
            let did_nothing = |index: &usize| silent & bit(*index) != 0 && !did.contains_key(index);
            let excluded = (0..self.ticket_journals.len()).filter(others).filter(did_nothing).count();
            let own = usize::from(voters.has(Some(ballot.member())));
            let unknown = voters.len().saturating_sub(own + known.len() + excluded);
            Enough { known, unknown, least: voters.majority() - own }
        };
        self.voters_of(ownership, ballot).into_iter().map(among).collect()
    }

    /// The moment at which the lease `token` began: its site's entry, or an event that must have preceded it.
    fn begin(&self, scene: &mut Scene<'a>, token: Token, silent: u64) -> Option<Node> {
        let index = self.index_of(site_of(token));
        let own = index.map(|index| &scene.facts[index][..]).unwrap_or_default();
        let acquired = own.iter().find(|(_, fact)| fact.what == What::Acquired(token)).map(|(node, _)| *node);
        let vote_of = |facts: &[(Node, &Fact)]| {
            facts.iter().find(|(_, fact)| is_vote_for(&fact.what, token)).map(|(node, _)| *node)
        };
        let votes: BTreeMap<usize, Option<Node>> = scene
            .facts
            .iter()
            .enumerate()
            .filter_map(|(index, facts)| vote_of(facts).map(|node| (index, Some(node))))
            .collect();
        if acquired.is_none() && votes.is_empty() {
            return None;
        }
        let begin = acquired.unwrap_or_else(|| scene.order.moment(None));
        if let Some(vote) = index.and_then(|index| *votes.get(&index)?) {
            scene.order.led(vote, begin);
        }
        scene.order.enough(self.enough(&votes, (true, Ballot::of(token)), silent), begin);
        Some(begin)
    }
}

/// A journal's bit in a set. Those beyond the 64th are in no set, so less is known of them.
const fn bit(index: usize) -> u64 {
    if index < u64::BITS as usize { 1 << index } else { 0 }
}

/// Whether this is a vote in the very ballot that began the lease `token`.
pub(crate) fn is_vote_for(what: &What, token: Token) -> bool {
    matches!(what, What::Vote(Vote { accepted: Some((ballot, Chosen::Held { token: t, .. })), .. })
        if *t == token && *ballot == Ballot::of(token))
}

/// The members' promises and votes for one ballot.
#[derive(Debug, Default)]
struct Round {
    /// Each member's promise; `None` if it was committed before the entries that are in view.
    promised: BTreeMap<usize, Option<Node>>,
    /// Each member's next promise, for a later ballot.
    overtaken: BTreeMap<usize, Option<Node>>,
    accepted: BTreeMap<usize, Node>,
    learnt: Vec<(usize, Node)>,
    /// The token whose receipt the round reports.
    receipt: Option<Token>,
}

/// The facts about one succession, ordered as far as they order each other.
#[derive(Clone, Debug)]
pub(crate) struct Scene<'a> {
    pub(crate) order: Chronology,
    /// The facts of each journal.
    pub(crate) facts: Vec<Vec<(Node, &'a Fact)>>,
    /// First readings after reboots, by journal.
    pub(crate) rebooted: Vec<Vec<(Node, crate::fact::Stamp)>>,
    /// When the later lease began.
    pub(crate) begin: Option<Node>,
}

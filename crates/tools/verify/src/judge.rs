//! Judges a ticket: every succession of its leases, its tokens, its releases, and its desired states.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use sitegate_protocol::Token;

use crate::case::{Case, is_vote_for, site_of};
use crate::fact::{Chosen, DesiredState, Fact, Vote, What, is_lifted};
use crate::quorum::Epoch;
use crate::succession::{Basis, Relation, relate};

/// The verdict on a ticket, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Conclusion {
    /// No lease overlapped the next.
    Proven,
    /// No overlap was found, but facts are missing to prove that there was none.
    Consistent,
    /// Leases overlapped, or another check failed.
    Violated,
}

/// The results for one ticket.
#[derive(Clone, Debug, Serialize)]
pub struct Judged {
    /// The ticket's name.
    pub ticket: String,
    /// The overall verdict.
    pub verdict: Conclusion,
    /// The number of leases.
    pub tenures: usize,
    /// The sites that held the ticket.
    pub sites: Vec<String>,
    /// How many leases ended by a loss.
    pub losses: usize,
    /// The successions that are proven by causal order.
    pub by_order: usize,
    /// The successions that are proven by the times of day.
    pub by_clocks: usize,
    /// The successions that are not proven.
    pub consistent: usize,
    /// The shortest proven gap between two leases, in ms.
    pub gap_min_ms: Option<f64>,
    /// Each lease with the next.
    pub successions: Vec<Succeeded>,
    /// The findings that an operator should look at.
    pub findings: Vec<Anomaly>,
}

/// One lease following another.
#[derive(Clone, Debug, Serialize)]
pub struct Succeeded {
    /// The earlier lease.
    pub from: TenureId,
    /// The later lease.
    pub to: TenureId,
    /// `disjoint`, `consistent` or `overlap`.
    pub verdict: &'static str,
    /// How the earlier lease ended: `receipt`, `reboot`, `lapse`, `guards`,
    pub by: Option<&'static str>,
    /// The basis of the proof: `order` or `clocks`.
    pub basis: Option<&'static str>,
    /// The least time for which no site held the ticket, in ms; negative if the leases overlapped.
    pub gap_ms: Option<f64>,
    /// The facts that are missing for a proof.
    pub why: Option<String>,
}

/// Identifies a lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TenureId {
    /// The lease's token.
    pub token: Token,
    /// The lease's holder.
    pub site: String,
}

/// A violation or oddity that an operator should look at.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Anomaly {
    /// The kind of finding.
    pub what: Kind,
    /// The finding in a sentence.
    pub text: String,
    /// The member and the number of each entry that shows it.
    #[serde(skip)]
    pub at: Vec<(String, u64)>,
    /// The entries around those that show it.
    pub lines: Vec<Line>,
}

/// An entry that is shown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Line {
    /// The member whose journal has the entry.
    pub member: String,
    /// The entry's sequence number.
    pub seq: u64,
    /// The time of day that it has.
    pub at: String,
    /// The entry's text.
    pub text: String,
}

/// The kinds of findings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// Two leases overlapped.
    Overlap,
    /// A token was used twice, or by another site than it names, or did not grow.
    Token,
    /// A ticket was released without a receipt.
    Release,
    /// A member voted for a lease against a desired state that it knew.
    #[serde(rename = "wish")]
    DesiredState,
    /// A receipt came after the next lease had begun. That breaks no promise of the protocol, but may still
    /// matter.
    LateReceipt,
}

impl Kind {
    /// Whether the finding breaks a promise of sitegate.
    #[must_use]
    pub const fn is_violation(self) -> bool {
        !matches!(self, Self::LateReceipt)
    }
}

/// Judges one ticket. `name` maps a member's number to its name.
pub(crate) fn judge(
    ticket: &str,
    case: &Case<'_>,
    wall_within_ns: Option<i128>,
    name: &dyn Fn(u8) -> String,
) -> Judged {
    let tenures = case.tenures();
    let mut findings = Vec::new();
    let mut successions = Vec::new();
    for pair in tenures.windows(2) {
        let (relation, late) = relate(case, pair[0], pair[1], wall_within_ns);
        let tenure = |token: Token| TenureId { token, site: name(site_of(token)) };
        let succeeded = Succeeded::of(tenure(pair[0]), tenure(pair[1]), &relation);
        if let Relation::Overlap { by_ns, .. } = relation {
            findings.push(overlap(case, &succeeded, by_ns));
        }
        if let Some(text) = late {
            let at = entries_of(case, pair[0], &|what| matches!(what, What::Receipt(t) if *t >= pair[0]));
            findings.push(Anomaly::new(Kind::LateReceipt, text, at));
        }
        successions.push(succeeded);
    }
    for ticket_journal in &case.ticket_journals {
        findings.extend(tokens(ticket_journal.name, ticket_journal.id, ticket_journal.facts));
        findings.extend(releases(ticket_journal.name, ticket_journal.facts, ticket_journal.starts));
        findings.extend(desired_states(ticket_journal.name, ticket_journal.facts, ticket_journal.epochs));
    }
    findings.extend(shared_tokens(case));
    let count = |basis: Basis| successions.iter().filter(|s| s.basis == Some(basis.name())).count();
    let consistent = successions.iter().filter(|s| s.verdict == "consistent").count();
    let verdict = if findings.iter().any(|finding| finding.what.is_violation()) {
        Conclusion::Violated
    } else if consistent > 0 {
        Conclusion::Consistent
    } else {
        Conclusion::Proven
    };
    let sites: BTreeSet<String> = tenures.iter().map(|token| name(site_of(*token))).collect();
    let gaps = successions.iter().filter_map(|s| s.gap_ms);
    Judged {
        ticket: ticket.to_owned(),
        verdict,
        tenures: tenures.len(),
        sites: sites.into_iter().collect(),
        losses: losses(case),
        by_order: count(Basis::Chronology),
        by_clocks: count(Basis::Clocks),
        consistent,
        gap_min_ms: gaps.min_by(f64::total_cmp),
        successions,
        findings,
    }
}

impl Succeeded {
    fn of(from: TenureId, to: TenureId, relation: &Relation) -> Self {
        let (verdict, by, basis, gap_ns, why) = match relation {
            Relation::Disjoint { by, basis, gap_ns } => {
                ("disjoint", Some(by.name()), Some(basis.name()), Some(*gap_ns), None)
            }
            Relation::Consistent { why } => ("consistent", None, None, None, Some(why.clone())),
            Relation::Overlap { basis, by_ns } => ("overlap", None, Some(basis.name()), Some(-by_ns), None),
        };
        let gap_ms = gap_ns.map(|ns| milliseconds(i64::try_from(ns).unwrap_or(i64::MAX)));
        Self { from, to, verdict, by, basis, gap_ms, why }
    }
}

impl Anomaly {
    fn new(what: Kind, text: String, at: Vec<(String, u64)>) -> Self {
        Self { what, text, at, lines: Vec::new() }
    }
}

/// Converts to milliseconds, rounded down to the microsecond.
#[expect(clippy::cast_precision_loss, reason = "for people")]
fn milliseconds(ns: i64) -> f64 {
    (ns / 1000) as f64 / 1000.0
}

fn losses(case: &Case<'_>) -> usize {
    let lost = |fact: &Fact| match fact.what {
        What::Lost(token) => Some(token),
        _ => None,
    };
    case.ticket_journals.iter().flat_map(|w| w.facts).filter_map(lost).collect::<BTreeSet<Token>>().len()
}

/// The entries of the site of `token` that `says` selects.
fn entries_of(case: &Case<'_>, token: Token, says: &dyn Fn(&What) -> bool) -> Vec<(String, u64)> {
    let Some(ticket_journal) = case.ticket_journal_of(token) else { return Vec::new() };
    let matching = ticket_journal.facts.iter().filter(|fact| says(&fact.what));
    matching.map(|fact| (ticket_journal.name.to_owned(), fact.seq)).collect()
}

fn overlap(case: &Case<'_>, succeeded: &Succeeded, by_ns: i128) -> Anomaly {
    let Succeeded { from, to, basis, .. } = succeeded;
    let text = format!(
        "split brain: {} still held the ticket (token {}) after {} had acquired it (token {}); they overlapped for at least {} ms (by {})",
        from.site,
        from.token,
        to.site,
        to.token,
        by_ns / 1_000_000,
        basis.unwrap_or_default()
    );
    let mut at = entries_of(case, from.token, &|what| what.is_held(from.token));
    at.extend(entries_of(case, to.token, &|what| *what == What::Acquired(to.token)));
    Anomaly::new(Kind::Overlap, text, at)
}

/// Checks that one member's tokens are its own, and grow.
fn tokens(name: &str, id: Option<u8>, facts: &[Fact]) -> Vec<Anomaly> {
    let mut found = Vec::new();
    let mut last: Option<Token> = None;
    for fact in facts {
        let What::Acquired(token) = fact.what else { continue };
        let wrong = match last {
            _ if id.is_some_and(|id| id != site_of(token)) => {
                Some(format!("{name} acquired the ticket with token {token}, which belongs to another site"))
            }
            Some(last) if token <= last => Some(format!(
                "{name} acquired the ticket with token {token} after token {last}: tokens must grow"
            )),
            _ => None,
        };
        last = last.max(Some(token));
        found.extend(wrong.map(|text| Anomaly::new(Kind::Token, text, vec![(name.to_owned(), fact.seq)])));
    }
    found
}

/// Finds tokens under which two members acquired the ticket.
fn shared_tokens(case: &Case<'_>) -> Vec<Anomaly> {
    let mut by_token: BTreeMap<Token, BTreeMap<&str, u64>> = BTreeMap::new();
    for ticket_journal in &case.ticket_journals {
        for fact in ticket_journal.facts {
            if let What::Acquired(token) = fact.what {
                by_token.entry(token).or_default().insert(ticket_journal.name, fact.seq);
            }
        }
    }
    let shared = by_token.into_iter().filter(|(_, by)| by.len() > 1);
    shared
        .map(|(token, by)| {
            let names: Vec<&str> = by.keys().copied().collect();
            let text = format!("{} acquired the ticket with the same token {token}", names.join(" and "));
            let at = by.into_iter().map(|(name, seq)| (name.to_owned(), seq)).collect();
            Anomaly::new(Kind::Token, text, at)
        })
        .collect()
}

/// Checks that every release had a receipt. A receipt that was given while the member or its fence daemon was
/// down is not in the journal.
fn releases(name: &str, facts: &[Fact], starts: &[Fact]) -> Vec<Anomaly> {
    let mut acquired: BTreeMap<Token, u64> = BTreeMap::new();
    let mut receipt: Option<Token> = None;
    let mut found = Vec::new();
    for fact in facts {
        match fact.what {
            What::Acquired(token) => drop(acquired.insert(token, fact.seq)),
            What::Fenced(token) | What::Receipt(token) => receipt = receipt.max(Some(token)),
            What::Released(token) if receipt < Some(token) => {
                let Some(since) = acquired.get(&token) else { continue };
                let began_again = starts.iter().any(|start| *since < start.seq && start.seq < fact.seq);
                if !began_again {
                    let text = format!("{name} released the ticket (token {token}) without a fence receipt");
                    found.push(Anomaly::new(Kind::Release, text, vec![(name.to_owned(), fact.seq)]));
                }
            }
            _ => {}
        }
    }
    found
}

/// Checks that the member never voted for a new lease against a desired state that it knew
/// (docs/dev/protocol.md, "Confirming a command"). The votes of one turn are recorded together, so a desired
/// state that came with the vote was not known before it.
fn desired_states(name: &str, facts: &[Fact], epochs: &[Epoch]) -> Vec<Anomaly> {
    let mut epochs = epochs.iter().filter(|epoch| epoch.rank.is_some()).peekable();
    let mut known: Option<(DesiredState, i128)> = None;
    let mut begun: BTreeSet<Token> = BTreeSet::new();
    let mut found = Vec::new();
    for (place, fact) in facts.iter().enumerate() {
        // A new epoch may have purged the ticket, and then its versions begin again.
        while epochs.next_if(|epoch| epoch.seq < fact.seq).is_some() {
            known = None;
        }
        let desired = match &fact.what {
            What::Intent(desired) => Some(*desired),
            What::Vote(Vote { accepted: Some((_, Chosen::Intent(desired))), ownership: false, .. }) => {
                Some(*desired)
            }
            // The entry omits a value that was learned from others, so the desired state is unknown from here
            // on.
            What::Vote(Vote { ownership: false, learnt: Some(_), .. }) => {
                known = None;
                None
            }
            _ => None,
        };
        if let Some(desired) =
            desired.filter(|desired| known.is_none_or(|(known, _)| known.version <= desired.version))
        {
            let since =
                known.filter(|(known, _)| *known == desired).map_or(fact.at.boot_ns, |(_, since)| since);
            known = Some((desired, since));
        }
        let What::Vote(Vote { accepted: Some((_, Chosen::Held { token, .. })), .. }) = &fact.what else {
            continue;
        };
        if !is_vote_for(&fact.what, *token) || !begun.insert(*token) {
            continue;
        }
        if let Some((DesiredState { version, forbids_leases: Some(true), .. }, since)) = known
            && since < fact.at.boot_ns
            && !is_lifted(version, &facts[place..])
        {
            let text = format!(
                "{name} voted for a new lease (token {token}) although it knew that the desired state (version {version}) ruled that out"
            );
            found.push(Anomaly::new(Kind::DesiredState, text, vec![(name.to_owned(), fact.seq)]));
        }
    }
    found
}

//! Surveys: collecting from each member the state that a change of members depends on
//! (docs/dev/membership.md, "Surveys").

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Boot, Now};

use crate::digest::chosen_hash;
use crate::ids::{Ballot, MemberId, Nonce, TicketName};
use crate::key::Key;
use crate::member::consensus::acceptor::Acceptor;
use crate::member::context::Context;
use crate::member::leases::ticket::Locals;
use crate::member::lost_hosts;
use crate::member::peers::Peer;
use crate::membership::Obstacle;
use crate::message::{Body, SurveyReply};
use crate::ownership::Takeover;
use crate::quorum::majority;
use crate::value::Value;

/// The latest reports of this epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Survey {
    /// When the members were first and last asked.
    asked: Option<(Boot, Boot)>,
    received: BTreeMap<MemberId, ReceivedReport>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct ReceivedReport {
    nonce: Nonce,
    asked: Boot,
    report: Box<SurveyReply>,
}

/// The reports that are recent, and from processes that still run.
pub(crate) struct Reports<'a> {
    of: BTreeMap<MemberId, &'a SurveyReply>,
    /// Whether every member has answered, or has had time to.
    pub(crate) is_complete: bool,
}

impl Survey {
    /// Asks every member, unless that was just done. The values that are to be `purged` are announced first,
    /// in case a member has missed one.
    pub(crate) fn ask(&mut self, cx: &mut Context, now: Now, purged: &[(Key, Ballot)]) {
        if self.asked.is_none_or(|(_, last)| now.boot.since(last) >= cx.settings.timing.retry()) {
            self.asked = Some((self.asked.map_or(now.boot, |(first, _)| first), now.boot));
            purged.iter().for_each(|(key, _)| cx.announce(key));
            cx.send_to_all(&Body::Survey { asked: now.boot, purged: purged.to_vec() });
        }
    }

    pub(crate) fn answered(&mut self, from: MemberId, nonce: Nonce, asked: Boot, report: Box<SurveyReply>) {
        let is_ours = self.asked.is_some_and(|(first, _)| asked >= first);
        if is_ours && self.received.get(&from).is_none_or(|known| known.asked <= asked) {
            self.received.insert(from, ReceivedReport { nonce, asked, report });
        }
    }

    pub(crate) fn reports(&self, cx: &Context, now: Now) -> Reports<'_> {
        let counts = |id: MemberId, received: &ReceivedReport| {
            now.boot.since(received.asked) < cx.asks_again().plus(cx.settings.timing.heartbeat)
                && cx.peers.is_current(id, received.nonce)
        };
        let current = self.received.iter().filter(|(id, received)| counts(**id, received));
        let of: BTreeMap<_, _> = current.map(|(id, received)| (*id, &*received.report)).collect();
        let waited = self.asked.is_some_and(|(first, _)| now.boot.since(first) >= cx.asks_again());
        Reports { is_complete: waited || of.len() == cx.settings.members.len(), of }
    }
}

impl Reports<'_> {
    pub(crate) fn get(&self, member: MemberId) -> Option<&SurveyReply> {
        self.of.get(&member).copied()
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &SurveyReply> {
        self.of.values().copied()
    }

    pub(crate) fn votes(&self, member: MemberId) -> bool {
        self.get(member).is_some_and(|report| report.votes)
    }

    /// Whether a majority of `voters` answers.
    pub(crate) fn check_quorum(&self, voters: &BTreeSet<MemberId>) -> Result<(), Obstacle> {
        let missing: Vec<MemberId> = voters.iter().copied().filter(|voter| !self.votes(*voter)).collect();
        let has_quorum = voters.len() - missing.len() >= majority(voters.len());
        if has_quorum || planted!(QuorumNotChecked) { Ok(()) } else { Err(Obstacle::NoQuorum(missing)) }
    }

    /// Whether every running lease is supported by a majority of `voters`, and by the `newcomer` among them.
    pub(crate) fn check_leases(
        &self,
        voters: &BTreeSet<MemberId>,
        newcomer: Option<MemberId>,
    ) -> Result<(), Obstacle> {
        if planted!(SupportNotChecked) {
            return Ok(());
        }
        if let Some(site) = self.all().flat_map(|report| &report.guarded).find(|site| !self.votes(**site)) {
            return Err(Obstacle::Silent(*site));
        }
        let lacks = |supporters: &BTreeSet<MemberId>| {
            supporters.intersection(voters).count() < majority(voters.len())
                || newcomer.is_some_and(|newcomer| !supporters.contains(&newcomer))
        };
        let site = self.of.iter().find(|(_, report)| report.supporters.as_ref().is_some_and(lacks));
        site.map_or(Ok(()), |(site, _)| Err(Obstacle::Unsupported(*site)))
    }

    /// Whether each of `members` has these final values, and so cannot bring back an earlier one.
    pub(crate) fn check_finals(
        &self,
        mut members: impl Iterator<Item = MemberId>,
        purged: &[(Key, Ballot)],
    ) -> Result<(), Obstacle> {
        let all = digest_of(purged.iter());
        let lacks = |id: &MemberId| self.get(*id).is_none_or(|report| !report.votes || report.finals != all);
        members
            .find(|id| lacks(id) && !planted!(PurgedWithoutAll))
            .map_or(Ok(()), |id| Err(Obstacle::Silent(id)))
    }

    /// Whether nothing can be running at `site`. A majority knows of every lease, and each site knows of
    /// every claim.
    pub(crate) fn check_idle(&self, cx: &Context, site: MemberId) -> Result<(), Obstacle> {
        if !cx.settings.is_site(site) || planted!(HolderRetired) {
            return Ok(());
        }
        if let Some(ticket) = self.all().find_map(|report| report.holding.get(&site)) {
            return Err(Obstacle::Holds(site, ticket.clone()));
        }
        if cx.settings.sites().any(|site| self.votes(site)) {
            return Ok(());
        }
        Err(Obstacle::Silent(cx.settings.sites().find(|other| *other != site).unwrap_or(site)))
    }
}

fn digest_of<'a>(values: impl Iterator<Item = &'a (Key, Ballot)>) -> u128 {
    values.map(|(key, ballot)| chosen_hash(key, *ballot)).fold(0, u128::wrapping_add)
}

/// This member's answer to a survey.
pub(crate) fn report(
    cx: &Context,
    acceptor: &Acceptor,
    tickets: &Locals,
    now: Now,
    carried_over: bool,
    purged: &[(Key, Ballot)],
) -> SurveyReply {
    let lately = |at: Option<Now>| at.is_some_and(|at| now.boot.since(at.boot) < cx.support_within());
    let members =
        |is: &dyn Fn(&Peer) -> bool| cx.peers.iter().filter(|(_, peer)| is(peer)).map(|(id, _)| id).collect();
    let has =
        |(key, ballot): &&(Key, Ballot)| cx.memory.accepted(key).is_some_and(|ours| ours.ballot >= *ballot);
    let mut report = SurveyReply {
        finals: digest_of(purged.iter().filter(has)),
        votes: cx.votes(),
        carried_over,
        highest: 0,
        heard: members(&|peer| lately(peer.heard)),
        supporters: None,
        guarded: BTreeSet::new(),
        holding: BTreeMap::new(),
    };
    for (key, register) in &cx.memory.durable().registers {
        if !matches!(key, Key::Claim(..)) {
            report.highest = report.highest.max(register.promised().round());
        }
        let Some((ticket, value)) = key.ticket().zip(register.accepted().map(|accepted| &accepted.value))
        else {
            continue;
        };
        let is_guarded = || acceptor.guard_of(ticket).is_some_and(|(.., guard)| !guard.is_over(now));
        let Some(site) = may_run_at(cx, ticket, key, value, is_guarded) else { continue };
        report.holding.entry(site).or_insert_with(|| ticket.clone());
        if matches!(key, Key::Ownership(_)) && is_guarded() && cx.settings.is_site(site) {
            report.guarded.insert(site);
        }
        if let Some(tenure) = tickets.get(ticket).and_then(|local| local.state.tenure()) {
            let supporters = report.supporters.get_or_insert_with(|| members(&|peer| lately(peer.answered)));
            let mirror = |id: &MemberId| cx.peers.get(*id).and_then(Peer::current_mirror);
            supporters
                .retain(|id| mirror(id).is_some_and(|mirror| mirror.base(ticket, tenure.ballot).is_some()));
        }
    }
    report
}

/// The site at which `ticket` may run, according to one of its registers.
fn may_run_at(
    cx: &Context,
    ticket: &TicketName,
    key: &Key,
    value: &Value,
    is_guarded: impl Fn() -> bool,
) -> Option<MemberId> {
    if let Key::Claim(_, site) = key {
        return lost_hosts::has_open_claim(cx, ticket, *site).then_some(*site);
    }
    if let Some(intent) = value.intent() {
        return intent.unleased_at();
    }
    let tenancy = value.ownership()?.held()?;
    let attested = cx.intent(ticket).is_some_and(|intent| intent.attests(tenancy.token));
    (!attested && (tenancy.takeover == Takeover::Confirmed || is_guarded())).then_some(tenancy.site)
}

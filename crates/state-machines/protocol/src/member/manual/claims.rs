//! Claims: each site records whether it holds a manual ticket in a register of which it is the only voter.

use sitegate_mutant::planted;

use super::state::ManualStage;
use crate::durable::Record;
use crate::ids::{Ballot, TicketName, Token};
use crate::key::Key;
use crate::member::context::Context;
use crate::member::leases::ticket::{Local, State};
use crate::note::Note;
use crate::value::{Claim, Value};

/// How far the rounds of claims advance from one identity to the next, in bits. A readmitted member's
/// incarnations begin at 2³² times the epoch, which acceptors would reject as a leap, so the epoch weighs
/// less here.
const EPOCH: u32 = 28;

/// Whether this site treats the ticket as manual. A lease or claim that began under an earlier configuration
/// ends by its original rules.
pub(crate) fn is_manual_here(cx: &Context, ticket: &TicketName, local: Option<&Local>) -> bool {
    let (state, stage) = local.map_or((&State::Idle, &ManualStage::Idle), |l| (&l.state, &l.manual.stage));
    match (state, stage) {
        (State::Idle, ManualStage::Idle) => cx.settings.is_manual(ticket) || is_claimed_here(cx, ticket),
        (State::Idle, _) => true,
        _ => false,
    }
}

pub(crate) fn is_claimed_here(cx: &Context, ticket: &TicketName) -> bool {
    cx.claim(ticket, cx.me()).is_some_and(|claim| claim.held)
}

/// The ballot of this site's own claim.
pub(crate) fn own_ballot(cx: &Context, ticket: &TicketName) -> Ballot {
    cx.memory.accepted(&Key::Claim(ticket.clone(), cx.me())).map_or(Ballot::ZERO, |claim| claim.ballot)
}

/// Whether this site made its claim since it was last readmitted.
pub(crate) fn is_of_this_store(cx: &Context, ticket: &TicketName) -> bool {
    own_ballot(cx, ticket).round() >= (cx.life.incarnation.0 >> 32) << EPOCH
}

/// The ballot for this site's next claim of `ticket`. `last` is the newest token that it knows from
/// elsewhere. Each life uses higher ballots than earlier ones, whose claims it may have lost.
pub(crate) fn next_ballot(cx: &Context, ticket: &TicketName, last: Token) -> Ballot {
    /// How many claims one life can make, in bits.
    const CLAIMS: u32 = 8;
    let epoch = cx.life.incarnation.0 >> 32;
    let life = cx.life.incarnation.0 & 0xffff_ffff;
    let life = if planted!(ClaimBallotsSaturate) { life.min((1 << (EPOCH - CLAIMS)) - 1) } else { life };
    let last = Some(Ballot::of(last)).filter(|last| last.is_within_reach()).unwrap_or(Ballot::ZERO);
    let least = cx.settings.floor() + (epoch << EPOCH) + (life << CLAIMS);
    let round = cx.newest_claim(ticket).max(last).round().max(least);
    Ballot::new(round, 0).next(cx.me())
}

/// Stores this site's claim, and announces it to all members.
pub(crate) fn publish(cx: &mut Context, ticket: &TicketName, ballot: Ballot, claim: Claim) {
    let key = Key::Claim(ticket.clone(), cx.me());
    let mut register = cx.memory.register(&key).cloned().unwrap_or_default();
    register.learn(ballot, &Value::Claim(claim));
    cx.memory.register_changed(&key, cx.out.serial());
    let record = Record::Register(key.clone(), register);
    if planted!(ClaimNotKept) {
        cx.memory.apply(&record);
    } else {
        cx.write(record);
    }
    cx.announce(&key);
    note_if_twice(cx, ticket);
}

/// Records in the journal if two sites claim the ticket at once, as after a forced grant.
pub(crate) fn note_if_twice(cx: &mut Context, ticket: &TicketName) {
    let mut sites = cx.claimants(ticket).map(|(site, _)| site);
    let both = (sites.next(), sites.next());
    drop(sites);
    if let (Some(one), Some(other)) = both {
        cx.note(Note::GrantedTwice(ticket.clone(), one, other));
    }
}

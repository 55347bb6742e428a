//! What members say to each other.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::command::{Errand, Reply};
use crate::ids::{Ballot, Identity, Incarnation, Lsn, MemberId, TicketName, Token};
use crate::key::Key;
use crate::membership::{Identities, Membership};
use crate::ownership::Ownership;
use crate::refusal::Refusal;
use crate::register::{Accepted, Register};
use crate::value::{Intent, Value};
use sitegate_types::{Boot, Now, Span};

/// Ties a request of this process to its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId(pub u64);

/// One thing said. A reply is bound to the nonce of the process that asked.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Body {
    /// Asks for a promise; the same ballot is sent again until it is answered.
    Prepare {
        /// Which register.
        key: Key,
        /// The proposal.
        ballot: Ballot,
        /// The candidate's rank, 0 is best: decides among parked ones.
        rank: u8,
    },
    /// Reply: promised.
    Promise {
        /// Which register.
        key: Key,
        /// The proposal.
        ballot: Ballot,
        /// What was accepted before.
        accepted: Option<Box<Accepted>>,
        /// The registers that a proposer for this one has to look at too. Of the configuration it has only the version's number.
        context: Vec<(Key, Accepted)>,
    },
    /// Reply: a higher ballot was promised.
    Nack {
        /// Which register.
        key: Key,
        /// The proposal.
        ballot: Ballot,
        /// What was promised.
        promised: Ballot,
    },
    /// Reply: parked until the guard ends.
    Leased {
        /// Which ticket.
        ticket: TicketName,
        /// The proposal.
        ballot: Ballot,
        /// Whose lease.
        holder: MemberId,
        /// How long the guard still lasts unless it is renewed.
        remaining: Span,
    },
    /// Asks for a vote.
    Accept {
        /// Which register.
        key: Key,
        /// The proposal.
        ballot: Ballot,
        /// Its value.
        value: Value,
        /// Which sending of it.
        attempt: u32,
        /// The wish that a tenure rests on, by its ballot, while that is being written, too: nobody votes for the tenure who has
        /// not voted for the wish.
        wish: Option<Ballot>,
    },
    /// Reply: accepted.
    Accepted {
        /// Which register.
        key: Key,
        /// The proposal.
        ballot: Ballot,
        /// Which sending of it is answered.
        attempt: u32,
    },
    /// Announces a chosen value.
    Chosen {
        /// Which register.
        key: Key,
        /// The proposal.
        ballot: Ballot,
        /// Its value.
        value: Value,
    },
    /// A site lives, and renews all that is supported.
    Heartbeat {
        /// Numbers heartbeats and pings of one process.
        seq: u64,
    },
    /// Reply to a heartbeat.
    Ack {
        /// Of which heartbeat.
        seq: u64,
        /// Of the set of (ticket, ballot) supported for the asker, under the sender's nonce.
        support: u128,
        /// Of all that the sender knows to be chosen.
        chosen: u128,
        /// The sender's boot clock: peers watch each other's rates.
        clock: Boot,
    },
    /// A site asks who hears it, and renews nothing.
    Ping {
        /// As in heartbeats.
        seq: u64,
    },
    /// Reply to a ping.
    Pong {
        /// Of which ping.
        seq: u64,
    },
    /// The holder no longer counts on these: heartbeats renew them no more.
    Forgo {
        /// At most `LIST_PAGE` of them.
        tickets: Vec<(TicketName, Ballot)>,
    },
    /// Asks for a page of the set behind the digest. Renews as a heartbeat does.
    ListAsk {
        /// The newest heartbeat or ping of the sender; none if it must not renew.
        seq: Option<u64>,
        /// Continues after this ticket.
        after: Option<TicketName>,
    },
    /// Reply: a page.
    Listing {
        /// As in the question: what is listed is renewed.
        seq: Option<u64>,
        /// Continues after this ticket.
        after: Option<TicketName>,
        /// At most `LIST_PAGE` of them, in order.
        entries: Vec<(TicketName, Ballot)>,
        /// Of the whole set, as it was when this page was made.
        support: u128,
        /// Whether the set ends here.
        last: bool,
    },
    /// What the sender knows to be chosen, in pages.
    Compare {
        /// The page continues after this key.
        after: Option<Key>,
        /// At most `COMPARE_PAGE` of them, in order.
        entries: Vec<(Key, Ballot)>,
        /// Whether this page reaches to the end of all keys.
        last: bool,
    },
    /// Asks for `Chosen` of these.
    Want {
        /// At most `COMPARE_PAGE` of them.
        keys: Vec<Key>,
    },
    /// Asks a site for an ownership round that begins after this was received.
    Settle {
        /// Which ticket.
        ticket: TicketName,
        /// Of this request.
        id: RequestId,
    },
    /// Reply: such a round chose this.
    Settled {
        /// Which ticket.
        ticket: TicketName,
        /// Of the request.
        id: RequestId,
        /// What was chosen.
        ownership: Ownership,
        /// The wish that the site knew when it was.
        intent: Option<Arc<Intent>>,
    },
    /// Asks a site to check whether it could take a ticket.
    Willing {
        /// Which ticket.
        ticket: TicketName,
        /// Of this request.
        id: RequestId,
    },
    /// Reply: whether it could.
    Willingness {
        /// Which ticket.
        ticket: TicketName,
        /// Of the request.
        id: RequestId,
        /// Why not, if not.
        refusal: Option<Refusal>,
    },
    /// Asks to be told if the site is heard from now on.
    HeardAsk {
        /// The site that is said to be dead.
        site: MemberId,
        /// Of this request.
        id: RequestId,
    },
    /// Reply: it was heard.
    Heard {
        /// Of the request.
        id: RequestId,
    },
    /// An unborn member introduces itself.
    Meet {
        /// Drawn anew whenever the sender's list of identities changes.
        ask: RequestId,
    },
    /// Reply: the identities that the sender has durably written down.
    Met {
        /// Of the request.
        ask: RequestId,
        /// All that it has met, itself included.
        identities: BTreeMap<MemberId, Identity>,
        /// The formation it was born into, if it was.
        born: Option<Identities>,
    },
    /// A member that may have forgotten asks what others know.
    RecoverAsk {
        /// Continues after this key.
        after: Option<Key>,
    },
    /// Reply: a page of registers.
    RecoverPage {
        /// Continues after this key.
        after: Option<Key>,
        /// At most `RECOVER_PAGE` of them, in order.
        registers: Vec<(Key, Register)>,
        /// Whether they end here.
        last: bool,
        /// How much the sender's memory is worth.
        sureness: Sureness,
    },
    /// Reply to a frame of another epoch or identity: the identities of the formation today.
    Epoch {
        /// The ballot at which they were chosen; zero at birth.
        ballot: Ballot,
        /// The identities.
        identities: Identities,
    },
    /// Reply: the sender remembers more of the addressee than it does itself.
    RolledBack {
        /// The largest incarnation that is known of the addressee.
        incarnation: Incarnation,
        /// The commits that it told of.
        lsn: Lsn,
    },
    /// Asks a site to do something about a manual ticket; sent again until it has answered.
    Entrust {
        /// Which ticket.
        ticket: TicketName,
        /// Of this request: the same is done once.
        id: RequestId,
        /// What to do.
        errand: Errand,
        /// Whose turn it is, as the site has said. Without it, or with an old one, it says whose, and does nothing: so an errand that
        /// comes late is not done after those that came later.
        turn: Option<RequestId>,
    },
    /// Reply: the errand may come now.
    Turn {
        /// Of the request.
        id: RequestId,
        /// Until another errand has come.
        turn: RequestId,
    },
    /// Reply: what became of it.
    Entrusted {
        /// Of the request.
        id: RequestId,
        /// As for a command.
        reply: Reply,
    },
    /// Replaces `Epoch` once the members have changed.
    Membership {
        /// The ballot at which it was chosen, or zero.
        ballot: Ballot,
        /// The members today.
        membership: Arc<Membership>,
    },
    /// Asks for what a change of members depends on.
    Survey {
        /// The sender's clock, which dates the reply.
        asked: Boot,
        /// Final values of registers that are to be purged.
        purged: Vec<(Key, Ballot)>,
    },
    /// Reply to a survey.
    Surveyed {
        /// As in the survey.
        asked: Boot,
        /// The sender's state.
        report: Box<Report>,
    },
    /// Asks the holder of a ticket to reply as soon as the ticket has started.
    StartedAsk {
        /// Which ticket.
        ticket: TicketName,
        /// The sender's clocks, which date the reply.
        asked: Now,
    },
    /// Reply: the sender holds the ticket, and has started it.
    Started {
        /// Which ticket.
        ticket: TicketName,
        /// As in the question.
        asked: Now,
        /// Of the sender's tenure.
        token: Token,
    },
}

/// What one member knows that a change of members depends on.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Report {
    /// Whether it has all its state, and so promises and votes.
    pub votes: bool,
    /// Whether it has finished the carry-over of this epoch.
    pub carried_over: bool,
    /// The highest round that it has promised.
    pub highest: u64,
    /// A digest of those of the survey's final values that it has, or has later ones of.
    pub finals: u128,
    /// The members that it has heard from lately.
    pub heard: BTreeSet<MemberId>,
    /// The members that answer it and support all its leases; `None` if it has no lease.
    pub supporters: Option<BTreeSet<MemberId>>,
    /// The sites whose leases it guards.
    pub guarded: BTreeSet<MemberId>,
    /// For each site that may still run something, one such ticket.
    pub holding: BTreeMap<MemberId, TicketName>,
}

/// The number of the first sending of a proposal.
pub(crate) const FIRST_ATTEMPT: u32 = 1;
/// Entries of one `Listing`: keeps a frame small, so that heartbeats are not held up.
pub(crate) const LIST_PAGE: usize = 1000;
/// Entries of one `Compare`.
pub(crate) const COMPARE_PAGE: usize = 1000;
/// How much a member's memory is worth to another that looks for witnesses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Sureness {
    /// It votes.
    Sure,
    /// It may have forgotten what it said last. Its disk is its newest.
    Unsure,
    /// Its disk is an older one, or another, or it has not asked everybody yet: all that it said since may be missing.
    Amnesic,
}

/// Registers of one `RecoverPage`.
pub(crate) const RECOVER_PAGE: usize = 500;

impl Body {
    /// Whether it answers something, and so counts only for the process that asked.
    #[must_use]
    pub const fn is_reply(&self) -> bool {
        matches!(
            self,
            Self::Promise { .. }
                | Self::Nack { .. }
                | Self::Leased { .. }
                | Self::Accepted { .. }
                | Self::Ack { .. }
                | Self::Pong { .. }
                | Self::Listing { .. }
                | Self::Settled { .. }
                | Self::Willingness { .. }
                | Self::Heard { .. }
                | Self::Met { .. }
                | Self::RecoverPage { .. }
                | Self::RolledBack { .. }
                | Self::Entrusted { .. }
                | Self::Turn { .. }
                | Self::Surveyed { .. }
                | Self::Started { .. }
        )
    }

    /// Whether only a version that can change members and configuration can read it.
    #[must_use]
    pub fn is_of_changing_formation(&self) -> bool {
        let is_new = |key: &Key| matches!(key, Key::Configuration(_));
        match self {
            Self::Membership { .. } | Self::Survey { .. } | Self::Surveyed { .. } => true,
            Self::Prepare { key, .. } => is_new(key),
            Self::Promise { context, .. } => context.iter().any(|(key, _)| is_new(key)),
            Self::Accept { key, value, .. } | Self::Chosen { key, value, .. } => {
                is_new(key) || value.membership().is_some()
            }
            _ => false,
        }
    }

    /// Whether only version 5 of the wire or a later one can carry it. To an older member it is lost whole, which is always safe.
    #[must_use]
    pub fn needs_version_5(&self) -> bool {
        let is_new = |accepted: &Accepted| accepted.value.needs_version_5();
        match self {
            Self::Accept { value, .. } | Self::Chosen { value, .. } => value.needs_version_5(),
            Self::Promise { accepted, context, .. } => {
                accepted.as_deref().into_iter().chain(context.iter().map(|(_, related)| related)).any(is_new)
            }
            Self::RecoverPage { registers, .. } => {
                registers.iter().filter_map(|(_, register)| register.accepted()).any(is_new)
            }
            Self::StartedAsk { .. } | Self::Started { .. } => true,
            Self::Willingness { refusal, .. } => *refusal == Some(Refusal::Dependency),
            _ => false,
        }
    }

    /// Whether it belongs to a round: an ask for promises or votes, or an answer to one.
    pub(crate) const fn is_of_round(&self) -> bool {
        matches!(
            self,
            Self::Prepare { .. }
                | Self::Promise { .. }
                | Self::Nack { .. }
                | Self::Leased { .. }
                | Self::Accept { .. }
                | Self::Accepted { .. }
        )
    }

    /// Whether it may pass a running commit: it neither reads nor writes what is being committed.
    #[must_use]
    pub const fn is_prompt(&self) -> bool {
        matches!(self, Self::Heartbeat { .. } | Self::Ack { .. } | Self::Ping { .. } | Self::Pong { .. })
    }
}

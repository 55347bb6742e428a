//! The messages between members (docs/dev/protocol.md, "Messages").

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
use crate::refusal::TicketRefusal;
use crate::register::{Accepted, Register};
use crate::value::{Intent, Value};
use sitegate_types::{Boot, Now, Span};

/// Ties a request of this process to its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId(pub u64);

/// One message. A reply is bound to the nonce of the process that asked.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Body {
    /// Paxos phase one: asks for a promise. It is repeated with the same ballot until it is answered.
    Prepare {
        /// The register.
        key: Key,
        /// The proposer's ballot.
        ballot: Ballot,
        /// The candidate's rank, where 0 is best. It decides among parked candidates.
        rank: u8,
    },
    /// Reply to `Prepare`: the ballot is promised.
    Promise {
        /// The register.
        key: Key,
        /// The promised ballot.
        ballot: Ballot,
        /// The acceptor's last accepted value.
        accepted: Option<Box<Accepted>>,
        /// The related registers that the proposer needs. Of the configuration, only the version number is
        /// included.
        context: Vec<(Key, Accepted)>,
    },
    /// Reply to `Prepare` or `Accept`: a higher ballot was promised.
    Nack {
        /// The register.
        key: Key,
        /// The refused ballot.
        ballot: Ballot,
        /// The ballot that the acceptor has promised.
        promised: Ballot,
    },
    /// Reply to `Prepare`: the ballot is parked until another site's lease expires.
    Leased {
        /// The ticket.
        ticket: TicketName,
        /// The parked ballot.
        ballot: Ballot,
        /// The site that holds the lease.
        holder: MemberId,
        /// How long the acceptor will wait for the lease, unless it is renewed.
        remaining: Span,
    },
    /// Paxos phase two: asks for a vote.
    Accept {
        /// The register.
        key: Key,
        /// The proposer's ballot.
        ballot: Ballot,
        /// The proposed value.
        value: Value,
        /// Numbers the transmissions of this proposal.
        attempt: u32,
        /// The ballot of the intent that this lease depends on, if that intent is still being written. Only
        /// acceptors that voted for the intent vote for the lease.
        desired: Option<Ballot>,
    },
    /// Reply to `Accept`: the value is accepted.
    Accepted {
        /// The register.
        key: Key,
        /// The accepted ballot.
        ballot: Ballot,
        /// The transmission that this answers.
        attempt: u32,
    },
    /// Announces a chosen value.
    Chosen {
        /// The register.
        key: Key,
        /// The ballot at which the value was chosen.
        ballot: Ballot,
        /// The chosen value.
        value: Value,
    },
    /// Renews every lease that the receiver supports for the sender.
    Heartbeat {
        /// Numbers heartbeats and pings of one process.
        seq: u64,
    },
    /// Reply to a heartbeat.
    Ack {
        /// The heartbeat's number.
        seq: u64,
        /// The digest of the (ticket, ballot) pairs that the sender supports for the asking site, keyed by
        /// the sender's nonce.
        support: u128,
        /// The digest of all ballots that the sender knows to be chosen.
        chosen: u128,
        /// The sender's boot clock, so that peers can compare clock rates.
        clock: Boot,
    },
    /// Tests the link without renewing any lease.
    Ping {
        /// The sequence number, shared with heartbeats.
        seq: u64,
    },
    /// Reply to a ping.
    Pong {
        /// The ping's number.
        seq: u64,
    },
    /// Gives up the receiver's support for these leases, so that heartbeats no longer renew them.
    Forgo {
        /// At most `LIST_PAGE` tickets.
        tickets: Vec<(TicketName, Ballot)>,
    },
    /// Asks for a page of the set behind an ack's digest. Renews leases like a heartbeat.
    ListAsk {
        /// The number of the sender's newest heartbeat or ping; `None` if this request must not renew.
        seq: Option<u64>,
        /// The page starts after this ticket.
        after: Option<TicketName>,
    },
    /// Reply to `ListAsk`: a page of supported leases.
    Listing {
        /// The sequence number of the request. If set, the listed leases were renewed.
        seq: Option<u64>,
        /// The page starts after this ticket.
        after: Option<TicketName>,
        /// At most `LIST_PAGE` entries, in order.
        entries: Vec<(TicketName, Ballot)>,
        /// The digest of the whole set when this page was made.
        support: u128,
        /// Whether this is the last page.
        last: bool,
    },
    /// A page of the ballots that the sender knows to be chosen.
    Compare {
        /// The page starts after this key.
        after: Option<Key>,
        /// At most `COMPARE_PAGE` entries, in order.
        entries: Vec<(Key, Ballot)>,
        /// Whether this is the last page.
        last: bool,
    },
    /// Asks for a `Chosen` message for each of these registers.
    Want {
        /// At most `COMPARE_PAGE` keys.
        keys: Vec<Key>,
    },
    /// Asks a site for an ownership round that begins after this message arrives.
    Settle {
        /// The ticket.
        ticket: TicketName,
        /// The request's id.
        id: RequestId,
    },
    /// Reply to `Settle`: the result of such a round.
    Settled {
        /// The ticket.
        ticket: TicketName,
        /// The request's id.
        id: RequestId,
        /// The chosen ownership.
        ownership: Ownership,
        /// The desired state that the site knew at that time.
        intent: Option<Arc<Intent>>,
    },
    /// Asks a site to check whether it could take a ticket.
    Willing {
        /// The ticket.
        ticket: TicketName,
        /// The request's id.
        id: RequestId,
    },
    /// Reply to `Willing`.
    Willingness {
        /// The ticket.
        ticket: TicketName,
        /// The request's id.
        id: RequestId,
        /// Why the site declines; `None` if it would take the ticket.
        refusal: Option<TicketRefusal>,
    },
    /// Asks the receiver to object if it gets a message from `site` from now on.
    HeardAsk {
        /// The site that is presumed dead.
        site: MemberId,
        /// The request's id.
        id: RequestId,
    },
    /// Reply to `HeardAsk`: the site is alive.
    Heard {
        /// The request's id.
        id: RequestId,
    },
    /// A bootstrapping member introduces itself.
    Meet {
        /// A request id, which changes whenever the sender's list of identities does.
        ask: RequestId,
    },
    /// Reply to `Meet`: the identities that the sender has stored.
    Met {
        /// The request's id.
        ask: RequestId,
        /// All identities that the sender has recorded, including its own.
        identities: BTreeMap<MemberId, Identity>,
        /// The sender's formation, if it has bootstrapped.
        bootstrapped: Option<Identities>,
    },
    /// A recovering member asks for a page of the receiver's registers.
    RecoverAsk {
        /// The page starts after this key.
        after: Option<Key>,
    },
    /// Reply to `RecoverAsk`: a page of registers.
    RecoverPage {
        /// The page starts after this key.
        after: Option<Key>,
        /// At most `RECOVER_PAGE` registers, in order.
        registers: Vec<(Key, Register)>,
        /// Whether this is the last page.
        last: bool,
        /// How far the sender's state can be trusted.
        sureness: Sureness,
    },
    /// Reply to a frame of another epoch or identity: the formation's current identities.
    Epoch {
        /// The ballot at which the identities were chosen; zero for those of the bootstrap.
        ballot: Ballot,
        /// The identities.
        identities: Identities,
    },
    /// Reply to a frame from a rolled-back member: the sender has seen a later state of the addressee.
    RolledBack {
        /// The addressee's largest known incarnation.
        incarnation: Incarnation,
        /// The addressee's largest known commit count.
        lsn: Lsn,
    },
    /// Asks a site to act on a manual ticket. It is repeated until the site answers.
    Entrust {
        /// The ticket.
        ticket: TicketName,
        /// The request's id. Repeats of one request take effect once.
        id: RequestId,
        /// The requested action.
        errand: Errand,
        /// The site's current turn, from its `Turn` reply. If this is missing or outdated, the site only
        /// replies with its turn. So a delayed request cannot undo a later one.
        turn: Option<RequestId>,
    },
    /// Reply to `Entrust`: repeat the request with this turn.
    Turn {
        /// The request's id.
        id: RequestId,
        /// The current turn, which is valid until another request takes effect.
        turn: RequestId,
    },
    /// Reply to `Entrust`: the result.
    Entrusted {
        /// The request's id.
        id: RequestId,
        /// The result, as for a command.
        reply: Reply,
    },
    /// Replaces `Epoch` once the members have changed.
    Membership {
        /// The ballot at which the membership was chosen, or zero.
        ballot: Ballot,
        /// The current members.
        membership: Arc<Membership>,
    },
    /// Asks for the state that a change of members depends on.
    Survey {
        /// The sender's clock, which dates the reply.
        asked: Boot,
        /// Final values of registers that are to be purged.
        purged: Vec<(Key, Ballot)>,
    },
    /// Reply to a survey.
    Surveyed {
        /// The time of the survey, copied from its request.
        asked: Boot,
        /// The sender's state.
        report: Box<SurveyReply>,
    },
    /// Asks the holder of a ticket to reply as soon as the ticket has started.
    StartedAsk {
        /// The ticket.
        ticket: TicketName,
        /// The sender's clocks, which date the reply.
        asked: Now,
    },
    /// Reply to `StartedAsk`: the sender holds the ticket, and has started it.
    Started {
        /// The ticket.
        ticket: TicketName,
        /// The time of the request, copied from it.
        asked: Now,
        /// The token of the sender's lease.
        token: Token,
    },
}

/// One member's answer to a survey before a change of members.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SurveyReply {
    /// Whether the member has its full state, and so promises and votes.
    pub votes: bool,
    /// Whether the member has finished this epoch's carry-over.
    pub carried_over: bool,
    /// The highest round that the member has promised.
    pub highest: u64,
    /// A digest of the survey's final values that the member has, or has later values for.
    pub finals: u128,
    /// The peers from which the member has recently received a frame.
    pub heard: BTreeSet<MemberId>,
    /// The peers that answer the member and support all of its leases; `None` if it holds no lease.
    pub supporters: Option<BTreeSet<MemberId>>,
    /// The sites whose leases the member guards.
    pub guarded: BTreeSet<MemberId>,
    /// For each site that may still run something, one such ticket.
    pub holding: BTreeMap<MemberId, TicketName>,
}

/// The number of a proposal's first transmission.
pub(crate) const FIRST_ATTEMPT: u32 = 1;
/// The most entries in one `Listing`. Small frames do not hold up heartbeats.
pub(crate) const LIST_PAGE: usize = 1000;
/// The most entries in one `Compare`.
pub(crate) const COMPARE_PAGE: usize = 1000;
/// How far a recovering member can trust a peer's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Sureness {
    /// The peer votes, so its state is complete.
    Sure,
    /// The peer has its newest disk, but may have lost its last writes.
    Unsure,
    /// The peer's disk is stale or foreign, or it has not asked all members yet. Any amount of its state may
    /// be missing.
    Stale,
}

/// The most registers in one `RecoverPage`.
pub(crate) const RECOVER_PAGE: usize = 500;

impl Body {
    /// Whether this is a reply, which counts only for the process that asked.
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

    /// Whether reading this message needs a version that supports changes of members and configuration.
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

    /// Whether this message needs wire version 5 or later. For an older member it is dropped whole, which is
    /// always safe.
    #[must_use]
    pub fn needs_version_5(&self) -> bool {
        match self {
            Self::StartedAsk { .. } | Self::Started { .. } => true,
            Self::Willingness { refusal, .. } => *refusal == Some(TicketRefusal::Dependency),
            _ => self.carries(Value::needs_version_5),
        }
    }

    /// The same for wire version 7. An older site thus gets no promise for a ticket that is handed back.
    #[must_use]
    pub fn needs_version_7(&self) -> bool {
        matches!(self, Self::Settled { intent: Some(intent), .. } if intent.handed_back().is_some())
            || self.carries(Value::is_handed_back)
    }

    fn carries(&self, selected: fn(&Value) -> bool) -> bool {
        let is_new = |accepted: &Accepted| selected(&accepted.value);
        match self {
            Self::Accept { value, .. } | Self::Chosen { value, .. } => selected(value),
            Self::Promise { accepted, context, .. } => {
                accepted.as_deref().into_iter().chain(context.iter().map(|(_, related)| related)).any(is_new)
            }
            Self::RecoverPage { registers, .. } => {
                registers.iter().filter_map(|(_, register)| register.accepted()).any(is_new)
            }
            _ => false,
        }
    }

    /// Whether this message is a Prepare, an Accept, or a reply to either.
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

    /// Whether this message may be handled during a commit, because it neither reads nor writes the state
    /// being committed.
    #[must_use]
    pub const fn is_prompt(&self) -> bool {
        matches!(self, Self::Heartbeat { .. } | Self::Ack { .. } | Self::Ping { .. } | Self::Pong { .. })
    }
}

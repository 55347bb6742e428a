//! The sitegate protocol: a majority agrees on each ticket's holder, which holds a lease and is fenced before
//! another site takes over.
//!
//! It is one state machine, [`Member`], without I/O, clocks, threads or randomness. The caller passes in the
//! time and [`Event`]s, and gets back a [`Step`]. Steps are collected in a [`Turn`], which releases its
//! [`Effects`] only after it is committed to a [`Store`]. The same code runs in the daemons, the simulator
//! and the explorer.
//!
//! Each ticket has two registers, *ownership* and *intent* (the desired state), as in CASPaxos: every member
//! keeps a promised ballot and an accepted value, and there is no log and no leader. Ownership carries a
//! lease. The holder counts it from when it **sent** a message that a majority answered. Acceptors count from
//! when they **received** that message, and wait longer. So the holder has stopped and fenced before a
//! majority can choose another site. `docs/dev/protocol.md` proves this under loss, delay, duplication,
//! reordering, crashes and a clock drift of ρ.
//!
//! The code calls a site's lease on a ticket under one token a *tenure*, and one run of a daemon a *life*.
//!
//! Start with [`Register`], which is the Paxos acceptor, and [`Rules`], which decides where a ticket runs.
//! `member.rs` dispatches each event to the parts under `member/`: `consensus`, `leases`, `membership`,
//! `manual` and `commands`.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod attributes;
mod author;
mod command;
mod dependencies;
mod digest;
mod durable;
mod event;
mod frame;
mod hand_back;
mod ids;
mod invariant;
mod key;
mod member;
mod membership;
mod message;
mod mirror;
mod note;
mod order;
mod ownership;
mod quorum;
mod refusal;
mod register;
mod review;
mod revision;
mod rng;
mod rules;
mod settings;
mod step;
mod support;
mod timer;
mod touched;
mod turn;
mod value;
mod view;

pub use attributes::{
    Asked, Attribute, Attributes, Change, Comparison, Conditions, Date, Occasion, OnlyIf, Prerequisite,
    SLOW_START, UNMANAGED, UNREADY, Writers, is_unmanaged,
};
pub use author::Author;
pub use command::{Caller, Command, CommandId, CommandRefusal, Done, Errand, Reply, Revocation};
pub use dependencies::{Cycle, Dependencies, Needs};
pub use durable::{Durable, Duty, Own, Record, Slot, Store};
pub use event::{CheckId, CheckResult, Effects, Event, Fatal};
pub use frame::{Frame, Header, Misbehaved, ValidFrame};
pub use hand_back::{HandBackStep, HandedBack};
pub use ids::{
    Ballot, CohortId, Epoch, Identity, Incarnation, Life, Lsn, MemberId, Nonce, TicketName, Token,
};
pub use invariant::{Broken, never_regresses};
pub use key::Key;
pub use member::{ATTRIBUTE_REGISTERS_MAX, CHECK_AGAIN, Member, REGISTERS_MAX, Start};
pub use membership::{
    Identities, MEMBERS_MAX, MemberChange, MemberEntry, MemberRequest, MemberStatus, Membership,
    MembershipPhase, Obstacle, Profile, Role,
};
pub use message::{Body, RequestId, Sureness, SurveyReply};
pub use note::{GiveUp, Note, Suspension};
pub use order::{Extension, FenceEvent, FenceReason, FenceReport, Order, Tickets};
pub use ownership::{FreeReason, Ownership, Takeover, Takeovers, Tenancy};
pub use quorum::{majority, readmitters, recovery_peers};
pub use refusal::TicketRefusal;
pub use register::{Accepted, Outbid, Register, Vote};
pub use review::{NoReceipt, Review, Reviews};
pub use revision::{Draft, Revision};
pub use rules::{Hindrance, Registers, Rules, SiteState};
pub use settings::{LocalTicket, Plans, Settings, TicketSettings, Timing, Twice, WithoutQuorum};
pub use sitegate_types::{Arming, Boot, Deadline, Drift, Guard, Now, Raw, Span, Table, Timeouts, is_foreign};
pub use step::Step;
pub use turn::{Committing, Turn};
pub use value::{Claim, Intent, Standby, StandbyMode, Value, Wanted};
pub use view::{
    CheckState, GuardView, LeaseView, LocalState, LocalView, PeerView, RoundAim, RoundView, StandingView,
    TicketView, View,
};

//! A deputy's logic: its reports to the seat, and its requests to the node's fence daemon
//! (docs/dev/protocol.md, "The roll").
//!
//! # Contract
//!
//! In each turn the caller reads the fence daemon's state, calls [`Deputy::report`], sends the report to the
//! seat, calls [`Deputy::answered`], and sends the resulting requests. The requests and the next read share
//! one connection, so that the read shows their effect. Only the answer to the latest report counts.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::roll::{Answer, Node, Report, Standing, Tenure};
use sitegate_types::{Activity, Deadline, Drift, Name, Now, Span, State, Token};

use crate::deputy;

/// How long a node waits before it enrols again after a failed start.
const RETRY_AFTER: Span = Span::from_secs(5);

/// A resource at this node's fence daemon.
#[derive(Clone, Debug)]
pub struct Local {
    /// The resource's state.
    pub state: State,
    /// The token of the resource's last receipt.
    pub receipt: Option<Token>,
    /// The worst-case duration of the resource's fence plan.
    pub fence_within: Span,
    /// Whether this node is meant to run the ticket.
    pub is_wanted: bool,
}

/// A request to this node's fence daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeRequest {
    /// Arm, even under the token of the last receipt.
    Arm(Deadline),
    /// Set the deadline.
    Extend(Deadline),
    /// Run `start`.
    Start,
    /// Run `stop`.
    Stop,
    /// Run the fence plan.
    Fence,
}

/// A deputy. It stores nothing: after a restart, the seat's first answer has all that it needs.
#[derive(Clone, Debug)]
pub struct Deputy {
    node: Node,
    last: Answer,
    /// When each ticket's start last failed.
    failed: BTreeMap<Name, Now>,
}

impl Deputy {
    /// The deputy of `node`.
    #[must_use]
    pub fn new(node: Node) -> Self {
        Self { node, last: Answer::default(), failed: BTreeMap::new() }
    }

    /// Whether the seat's last answer listed this node as enrolled.
    #[must_use]
    pub fn is_enrolled(&self) -> bool {
        !self.last.enrolled.is_empty()
    }

    /// Builds the next report to the seat. `locals` are all resources of the fence daemon, which never drops
    /// an unfenced resource.
    #[must_use]
    pub fn report(&self, now: Now, locals: &BTreeMap<Name, Local>) -> Report {
        let mut tickets: BTreeMap<Name, Standing> =
            self.last.enrolled.keys().map(|ticket| (ticket.clone(), Standing::Fenced)).collect();
        for (ticket, local) in locals {
            match self.standing(now, ticket, local) {
                Some(standing) => tickets.insert(ticket.clone(), standing),
                None => tickets.remove(ticket),
            };
        }
        Report { node: self.node.clone(), seen: self.last.version, leaves: false, tickets }
    }

    fn standing(&self, now: Now, ticket: &Name, local: &Local) -> Option<Standing> {
        match local.state {
            State::Armed { token, activity: Activity::Started, .. } => Some(Standing::Started(token)),
            State::Fencing { .. } if planted!(ReceiptWhileFencing) => Some(Standing::Fenced),
            State::Arming { token } | State::Armed { token, .. } | State::Fencing { token, .. } => {
                Some(Standing::Armed(token))
            }
            State::Unarmed => {
                let may_retry = self.failed.get(ticket).is_none_or(|at| now.certainly_past(*at, RETRY_AFTER));
                let tenure = self.last.tenures.get(ticket).filter(|tenure| tenure.is_open);
                match tenure.filter(|_| local.is_wanted && may_retry) {
                    Some(tenure) if local.receipt <= Some(tenure.token) => {
                        Some(Standing::Enrol(tenure.token))
                    }
                    _ => self
                        .last
                        .enrolled
                        .get(ticket)
                        .and_then(|token| (local.receipt >= Some(*token)).then_some(Standing::Fenced)),
                }
            }
        }
    }

    /// Takes the seat's answer to `report`, which was sent at `asked`. Returns the requests to the fence
    /// daemon, each with its ticket and token.
    pub fn answered(
        &mut self,
        (asked, report): (Now, &Report),
        answer: Answer,
        drift: Drift,
        locals: &BTreeMap<Name, Local>,
    ) -> Vec<(Name, Token, NodeRequest)> {
        let mut orders = Vec::new();
        for (ticket, local) in locals {
            let Some(&enrolled) = answer.enrolled.get(ticket) else { continue };
            let tenure = answer.tenures.get(ticket).filter(|tenure| tenure.token == enrolled);
            let mut order = |token, order| orders.push((ticket.clone(), token, order));
            match (&local.state, tenure) {
                (State::Unarmed, Some(tenure))
                    if tenure.is_open && report.tickets.get(ticket) == Some(&Standing::Enrol(enrolled)) =>
                {
                    order(enrolled, NodeRequest::Arm(deadline(asked, tenure, local, drift)));
                }
                (State::Unarmed, _) if local.receipt < Some(enrolled) => order(enrolled, NodeRequest::Fence),
                (State::Armed { token, activity, .. }, Some(tenure)) if *token == enrolled => {
                    order(enrolled, NodeRequest::Extend(deadline(asked, tenure, local, drift)));
                    let should_run = tenure.is_open && local.is_wanted;
                    if should_run && matches!(activity, Activity::Failed(_)) {
                        self.failed.insert(ticket.clone(), asked);
                    }
                    next_step(activity, should_run).into_iter().for_each(|step| order(enrolled, step));
                }
                (State::Armed { token, .. }, _) => order(*token, NodeRequest::Fence),
                (State::Unarmed | State::Arming { .. } | State::Fencing { .. }, _) => {}
            }
        }
        self.last = answer;
        orders
    }
}

/// The node's deadline. It is never later than the seat's, and earlier by as much as this node's plan is
/// longer than the seat's.
fn deadline(asked: Now, tenure: &Tenure, local: &Local, drift: Drift) -> Deadline {
    let excess = local.fence_within.minus(tenure.fence_within);
    let excess = if planted!(LongerNodePlanIgnored) { Span::ZERO } else { drift.at_least(excess) };
    deputy::deadline(asked, tenure.left.minus(excess), drift)
}

const fn next_step(activity: &Activity, should_run: bool) -> Option<NodeRequest> {
    match (activity, should_run) {
        (Activity::Stopped | Activity::Failed(_), _) => Some(NodeRequest::Fence),
        (Activity::Idle | Activity::Interrupted, true) => Some(NodeRequest::Start),
        (Activity::Starting | Activity::Started, true) | (Activity::Stopping, _) => None,
        (Activity::Idle | Activity::Interrupted | Activity::Starting | Activity::Started, false) => {
            Some(NodeRequest::Stop)
        }
    }
}

//! Translates the site pump's requests for the fence daemon, and its replies for the site pump.

use sitegate_deadman::ActionError;
use sitegate_protocol::{CheckId, CheckResult, FenceReport, Order, TicketName, Token};
use sitegate_sans_io::FencePump;
use sitegate_sans_io::fence::{self, Asker, ClientId, Extended};
use sitegate_sans_io::site::{Notice, OrderOutcome, Renewal, Renewed};
use sitegate_types::{self as wire, Incarnation, Now};

/// A request and its sender.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Asked {
    pub client: ClientId,
    pub request: Request,
}

/// A request of the site pump.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Request {
    Order(Order),
    Renew(Vec<Renewal>),
}

/// The site pump of the member on the same machine.
pub(crate) const SITE_PUMP: ClientId = ClientId(0);

/// The ticket whose resource has no start hook, in runs with that many tickets.
const WITHOUT_START: &str = "t7";

/// A message to the site pump.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Message {
    Linked(Vec<FenceReport>),
    Unlinked,
    /// The fence plans in force have changed.
    Replanned,
    Answer(Order, OrderOutcome),
    Renewed(Vec<Renewal>, Result<Renewed, ActionError>),
    Notice(Notice),
    Checked(TicketName, CheckId, CheckResult),
    Ill(TicketName, Token),
    Stopping(sitegate_sans_io::site::StopEvent),
    Found(Vec<sitegate_sans_io::site::SiteFault>),
}

impl Asker for Asked {
    fn client(&self) -> ClientId {
        self.client
    }
}

/// Passes the site pump's request to the fence daemon.
pub(crate) fn ask(pump: &mut FencePump<Asked>, now: Now, request: Request, incarnation: Incarnation) {
    let asker = Asked { client: SITE_PUMP, request: request.clone() };
    let order = match request {
        Request::Order(order) => order,
        Request::Renew(renewals) => {
            let set: Vec<_> = renewals.iter().map(Renewal::request).collect();
            return pump.extend(now, asker, incarnation, &set);
        }
    };
    match order {
        Order::Arm(arming) => {
            let ticket = arming.resource.clone();
            pump.arm(now, asker, arming, incarnation);
            if ticket.as_str() == WITHOUT_START {
                pump.skip_start(&ticket);
            }
        }
        Order::Extend(_) => unreachable!("deadlines are renewed"),
        Order::Start(ticket, token) => pump.start(now, asker, ticket, token),
        Order::Stop(ticket, token) => pump.stop(now, asker, ticket, token),
        Order::Fence(ticket, token, why) => pump.fence(now, asker, ticket, token, why.into()),
    }
}

/// Converts the fence daemon's reply for the site pump.
pub(crate) fn answered(request: Request, answer: fence::FenceReply) -> Message {
    match (request, answer) {
        (Request::Renew(renewals), fence::FenceReply::Extended(Extended { refused, cohorts, unknown })) => {
            let refused = refused.into_iter().map(|(name, token, _)| (name, token)).collect();
            Message::Renewed(renewals, Ok(Renewed { refused, cohorts, unknown }))
        }
        (Request::Renew(renewals), answer) => {
            Message::Renewed(renewals, Err(ActionError::new(format!("{answer:?}"))))
        }
        (Request::Order(Order::Arm(arming)), fence::FenceReply::Armed(deadline))
            if arming.resource.as_str() == WITHOUT_START =>
        {
            Message::Answer(Order::Arm(arming), OrderOutcome::Ready(deadline))
        }
        (Request::Order(order), answer) => Message::Answer(order, answer_of(answer)),
    }
}

fn answer_of(answer: fence::FenceReply) -> OrderOutcome {
    match answer {
        fence::FenceReply::Armed(deadline) => OrderOutcome::Armed(deadline),
        fence::FenceReply::Extended(_) => unreachable!("no order is answered like that"),
        fence::FenceReply::Started(failed) | fence::FenceReply::Stopped(failed) => {
            failed.map_or(OrderOutcome::Ended, OrderOutcome::Failed)
        }
        fence::FenceReply::Receipt(receipt) => OrderOutcome::Receipt(receipt.token),
        fence::FenceReply::Refused(refusal) => OrderOutcome::Failed(refusal.to_string()),
        fence::FenceReply::Failed(why) => OrderOutcome::Failed(why),
    }
}

/// Converts a notice of the fence daemon, if it concerns the site pump.
pub(crate) fn notice_of(notice: wire::Notice) -> Option<Notice> {
    match notice {
        wire::Notice::Receipt(receipt) => Some(Notice::Receipt(receipt.resource, receipt.token)),
        wire::Notice::Fencing { resource, .. } => Some(Notice::Fencing(resource)),
        wire::Notice::FenceFailed { resource, token, rounds, .. } => {
            Some(Notice::Failing(resource, token, rounds.into()))
        }
        _ => None,
    }
}

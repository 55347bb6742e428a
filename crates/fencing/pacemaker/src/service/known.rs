//! The scheduler's last answer for each ticket. No hook waits for it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use sitegate_fence_client::wire::Name;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::warn;

use super::{Chain, Scheduler, Service};
use crate::cib::Cib;
use crate::error::ToolError;
use crate::gates::Gates;
use crate::timeouts::slow_start;
use crate::tools::{Tools, parse_on_thread};

/// A changed configuration is noticed at once. This is for the rest, such as the nodes' attributes.
const VALID_FOR: Duration = Duration::from_secs(300);
const RETRY_AFTER: Duration = Duration::from_secs(30);
/// How many tickets may wait for their turn. Others ask again.
const WAITING_MAX: usize = 1024;

type Answers = Arc<Mutex<BTreeMap<Name, Answer>>>;

#[derive(Debug)]
struct Answer {
    /// The configuration and the online nodes for which the scheduler was last asked, and when to ask again.
    asked: (u64, usize),
    until: Instant,
    /// Its `stop` includes the wait for a slow start.
    service: Option<Service>,
}

#[derive(Clone, Debug)]
pub(crate) struct Services {
    answers: Answers,
    wanted: mpsc::Sender<Name>,
}

impl Services {
    pub(crate) fn start(tools: Tools) -> Self {
        let (wanted, mut waiting) = mpsc::channel(WAITING_MAX);
        let answers = Answers::default();
        let this = Self { answers: Arc::clone(&answers), wanted };
        tokio::spawn(async move {
            let mut tickets = Vec::new();
            while waiting.recv_many(&mut tickets, WAITING_MAX).await > 0 {
                if let Err(why) = ask(&tools, &mut tickets, &answers).await {
                    warn!("cannot tell which resources depend on a ticket: {why}");
                }
                let mut answers = answers.lock().unwrap_or_else(PoisonError::into_inner);
                for ticket in tickets.drain(..) {
                    answers.entry(ticket).and_modify(|it| it.until = Instant::now() + RETRY_AFTER);
                }
            }
        });
        this
    }

    /// The resources that `ticket` gates, with their dependents. `None` until the scheduler has answered once.
    pub(crate) fn of(&self, cib: &Cib, ticket: &Name) -> Option<Gates> {
        let mut all = cib.gates_of(ticket);
        for (id, state) in self.members(cib, ticket)?.primitives {
            all.primitives.entry(id).or_insert(state);
        }
        Some(all)
    }

    /// The [members](Service::members) of the service of `ticket`. `None` until the scheduler has answered once.
    pub(crate) fn members(&self, cib: &Cib, ticket: &Name) -> Option<Gates> {
        self.service(cib, ticket).map(|it| it.members)
    }

    /// How long it may take until the service of `ticket` has stopped, if a slow start is under way.
    pub(crate) fn delay(&self, cib: &Cib, ticket: &Name) -> Chain {
        self.service(cib, ticket)?.stop
    }

    fn service(&self, cib: &Cib, ticket: &Name) -> Option<Service> {
        if cib.constraints_of(ticket).is_empty() {
            return Some(Service::default());
        }
        let (asked, now) = ((cib.digest, cib.nodes.iter().filter(|it| it.online).count()), Instant::now());
        let mut answers = self.answers.lock().unwrap_or_else(PoisonError::into_inner);
        let answer = answers.entry(ticket.clone()).or_insert(Answer { asked, until: now, service: None });
        if (answer.asked != asked || answer.until <= now) && self.wanted.try_send(ticket.clone()).is_ok() {
            (answer.asked, answer.until) = (asked, now + VALID_FOR);
        }
        answer.service.clone()
    }

    /// Like [`of`](Self::of), with only the gated resources until the scheduler has answered.
    pub(crate) fn at_least(&self, cib: &Cib, ticket: &Name) -> Gates {
        self.of(cib, ticket).unwrap_or_else(|| cib.gates_of(ticket))
    }
}

/// Takes each ticket off `tickets` once it has its answer.
async fn ask(tools: &Tools, tickets: &mut Vec<Name>, answers: &Answers) -> Result<(), ToolError> {
    let text = tools.stdout("cibadmin", &["-Q"]).await?;
    let (_, start) = parse_on_thread(text.clone(), |text| Cib::parse_with(text, slow_start)).await?;
    let (scheduler, start) = (Scheduler::new(tools, text).await?, start.unwrap_or_default().0);
    while let Some(ticket) = tickets.last() {
        let mut service = scheduler.service(&[ticket.as_str()]).await?;
        service.stop = service.stop.map(|(time, id)| (time + start, id));
        if let Some(answer) = answers.lock().unwrap_or_else(PoisonError::into_inner).get_mut(ticket) {
            answer.service = Some(service);
        }
        tickets.pop();
    }
    Ok(())
}

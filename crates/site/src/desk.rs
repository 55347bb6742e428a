//! The task around the desk's state machine ([`SitePump`]): it carries what that says to the fence daemon, to hooks and to the
//! member's loop, and gives it the results. It waits for none of them.

use std::collections::{BTreeMap, VecDeque};

use sitegate_fence_client::status::Status;
use sitegate_fence_client::{Client, Event as FencedEvent, Events};
use sitegate_host::program::Runner;
use sitegate_member::driver::now;
use sitegate_member::journal::{Content, Draft, Moment};
use sitegate_member::site::{SitePort, SiteTask};
use sitegate_protocol::{CheckId, CheckResult, Event, Order, TicketName};
use sitegate_sans_io::SitePump;
use sitegate_sans_io::site::{Line, OrderOutcome, Renewal, Renewed, SiteAction};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinSet, yield_now};
use tracing::warn;

use super::checks::{Checking, Ill};
use super::link::Linked;
use super::requests;

mod fence;
mod hooks;
mod said;

use said::AllSaid;

/// Orders or answers that are dealt with before the member's loop, which shares this thread, has its turn.
const AT_ONCE: usize = 1024;

/// Findings that wait for the desk.
const WAITING_MAX: usize = 64;

/// Both ends of what tasks of the desk tell it.
type Both<T> = (mpsc::Sender<T>, mpsc::Receiver<T>);

/// The same of what the fence daemon replies: at most one for each request that is under way.
type Replies<T> = (mpsc::UnboundedSender<T>, mpsc::UnboundedReceiver<T>);

/// The task's state.
#[derive(Debug)]
pub(super) struct Desk {
    pump: SitePump,
    port: SitePort,
    /// To the loop.
    events: mpsc::Sender<Event>,
    runner: Runner,
    link: Option<Link>,
    /// What the loop is to be told, as soon as it takes it; [`SitePump`] says why there is never much of it.
    telling: VecDeque<Event>,
    checking: BTreeMap<TicketName, Vec<Checking>>,
    /// Tickets that the fence daemon's plans leave no time for, with why.
    late: BTreeMap<TicketName, String>,
    /// What is said about tickets here.
    said: watch::Sender<AllSaid>,
    linked: Both<(Line, Linked)>,
    /// What the fence daemon says after a reload here, and how often it had reloaded its own file when it was asked.
    compared: Both<(Line, u64, Status, oneshot::Sender<()>)>,
    /// Reloads that are done once the loop has been told all that waits for it.
    reloaded: Vec<oneshot::Sender<()>>,
    fenced_reloads: u64,
    answers: Replies<(Line, Order, OrderOutcome)>,
    renewed: Replies<(Line, Vec<Renewal>, Result<Renewed, String>)>,
    checked: Both<(TicketName, CheckId, CheckResult)>,
    ill: Both<Ill>,
}

#[derive(Debug)]
struct Link {
    line: Line,
    client: Client,
    events: Events,
    /// Tells it what is said about tickets.
    said: JoinSet<()>,
}

impl Desk {
    pub(super) fn new(port: SitePort, runner: Runner) -> Self {
        Self {
            pump: SitePump::new(),
            events: port.events.clone(),
            port,
            runner,
            link: None,
            telling: VecDeque::new(),
            checking: BTreeMap::new(),
            late: BTreeMap::new(),
            said: watch::Sender::default(),
            linked: mpsc::channel(1),
            compared: mpsc::channel(1),
            reloaded: Vec::new(),
            fenced_reloads: 0,
            answers: mpsc::unbounded_channel(),
            renewed: mpsc::unbounded_channel(),
            checked: mpsc::channel(WAITING_MAX),
            ill: mpsc::channel(WAITING_MAX),
        }
    }

    /// Works until the loop has ended.
    pub(super) async fn serve(mut self) {
        if let Err(left) = self.runner.kill_left_over().await {
            warn!(%left, "hooks of an earlier daemon still run");
        }
        while self.once().await {}
    }

    /// Does one thing, and what it leads to; false once there is nobody to do it for.
    async fn once(&mut self) -> bool {
        let mut done = 0;
        while let Some(action) = self.pump.next() {
            self.carry_out(action);
            done += 1;
        }
        if done >= AT_ONCE / 2 {
            yield_now().await;
        }
        if self.telling.is_empty() {
            self.reloaded.clear();
        }
        let (mut work, mut answers) = (Vec::new(), Vec::new());
        tokio::select! {
            told = tell_next(&self.events, &mut self.telling), if !self.telling.is_empty() => return told,
            count = self.port.work.recv_many(&mut work, AT_ONCE) => {
                work.into_iter().for_each(|work| self.take_on(work));
                return count > 0;
            }
            (line, event) = next_event(&mut self.link) => match event {
                Some(FencedEvent::Resource(notice)) => self.notice(line, &notice),
                Some(FencedEvent::Reloaded(status)) => self.fenced_reloaded(&status),
                None => self.unlinked(line),
            },
            Some((line, linked)) = self.linked.1.recv() => self.linked(line, linked),
            Some((line, reloads, status, done)) = self.compared.1.recv() => {
                self.compared(line, reloads, &status);
                self.reloaded.push(done);
            }
            _ = self.answers.1.recv_many(&mut answers, AT_ONCE) => {
                answers.into_iter().for_each(|(line, order, answer)| self.pump.answered(line, order, answer));
            }
            Some((line, renewals, answer)) = self.renewed.1.recv() => self.pump.renewed(line, renewals, answer),
            Some((ticket, check, result)) = self.checked.1.recv() => self.pump.checked(ticket, check, result),
            Some(ill) = self.ill.1.recv() => self.found_ill(&ill),
            () = self.port.shared.deputies.plans_changed() => {
                // Without a link the plans are compared at the next one.
                if let Some(link) = &self.link {
                    self.compare(link, tokio::sync::oneshot::channel().0);
                }
            }
        }
        true
    }

    fn take_on(&mut self, work: SiteTask) {
        match work {
            SiteTask::Order(order) => self.pump.order(order),
            SiteTask::Check(ticket, check) => self.pump.check(ticket, check),
            SiteTask::Said(ticket, said) => self.said.send_modify(|all| drop(all.insert(ticket, said))),
            SiteTask::Reload(done) => self.reload(done),
        }
    }

    fn carry_out(&mut self, action: SiteAction) {
        match action {
            SiteAction::Tell(event) => self.telling.push_back(event),
            SiteAction::Connect(line) => self.connect(line),
            SiteAction::Ask(line, order) => self.ask(line, order),
            SiteAction::Renew(line, renewals) => self.renew(line, renewals),
            SiteAction::Check(ticket, check) => self.check(ticket, check),
            SiteAction::Watch(ticket, token) => self.begin_checking(&ticket, token),
            SiteAction::Unwatch(ticket) => drop(self.checking.remove(&ticket)),
            SiteAction::Complain(order, why) => requests::complain(&order, &why),
        }
    }

    /// Asks in the background.
    fn ask(&self, line: Line, order: Order) {
        let Some(link) = self.link.as_ref().filter(|link| link.line == line) else { return };
        let answers = self.answers.0.clone();
        link.client.send(&requests::request(order.clone(), self.port.incarnation), move |reply| {
            let answer = requests::answer(&order, reply);
            // If the desk is gone, so is the process.
            let _ = answers.send((line, order, answer));
        });
    }

    /// The same for deadlines.
    fn renew(&self, line: Line, renewals: Vec<Renewal>) {
        let Some(link) = self.link.as_ref().filter(|link| link.line == line) else { return };
        let renewed = self.renewed.0.clone();
        link.client.send(&requests::renewal(&renewals, self.port.incarnation), move |reply| {
            let _ = renewed.send((line, renewals, requests::renewed(reply)));
        });
    }

    fn note(&self, ticket: Option<&TicketName>, text: String, content: Content) {
        let ticket = ticket.map(ToString::to_string);
        let draft = Draft { ticket, member: None, text, content };
        let lost = self.port.journal.write(vec![draft], Moment::new(now()));
        self.port.shared.metrics.journal_lost.add(lost);
    }
}

/// Tells the loop as much of what waits as it has room for; false if there is no loop any more. Safe to cancel.
async fn tell_next(events: &mpsc::Sender<Event>, telling: &mut VecDeque<Event>) -> bool {
    let count = events.capacity().max(1).min(telling.len());
    let Ok(places) = events.reserve_many(count).await else { return false };
    places.zip(telling.drain(..count)).for_each(|(place, event)| place.send(event));
    if telling.is_empty() {
        telling.shrink_to(WAITING_MAX);
    }
    true
}

async fn next_event(link: &mut Option<Link>) -> (Line, Option<FencedEvent>) {
    match link {
        Some(link) => (link.line, link.events.next().await),
        // Somebody else will say when there is one.
        None => std::future::pending().await,
    }
}

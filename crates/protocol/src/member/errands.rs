//! Commands about manual tickets, on their way to the sites: nobody else can take such a ticket or give it up
//! (docs/dev/protocol.md, "Manual tickets").

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use sitegate_mutant::planted;

use super::context::Context;
use crate::command::{Caller, Command, CommandId, CommandRefusal, Done, Errand, Reply};
use crate::ids::{MemberId, TicketName, Token};
use crate::key::Key;
use crate::message::{Body, RequestId};
use crate::ownership::Ownership;
use crate::timer::Timer;
use crate::value::Wanted;
use sitegate_types::{Boot, Now};

/// How often a site is asked that does not answer.
const ASKED_MAX: u32 = 3;
/// Commands about manual tickets that one member looks after at a time.
const JOBS_MAX: usize = 1024;

/// The commands about manual tickets that were given here.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Errands {
    of: BTreeMap<CommandId, Job>,
}

/// What a command asks the sites for at present. A move goes through `Offer`, `Reserve`, `Release` and `One`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Task {
    /// One errand, whose result is the command's.
    One(MemberId, Errand),
    /// Every site gives the ticket up. That also voids each site's turn, and with it any older errand that is still on its way.
    Revoke {
        caller: Caller,
        /// The newest token that a site has given up.
        stopped: Option<Token>,
        /// The sites that have not confirmed that the ticket is stopped, and why.
        unconfirmed: Vec<(MemberId, CommandRefusal)>,
    },
    /// The new site says whether it would take the ticket. The remaining sites must answer too, as it will have to ask them.
    Offer { from: MemberId, to: MemberId },
    /// The new site names the turn for taking the ticket before the old one stops: any later command voids that turn.
    Reserve { from: MemberId, to: MemberId },
    /// The old site gives the ticket up.
    Release { from: MemberId, to: MemberId, turn: RequestId },
}

/// One command.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Job {
    ticket: TicketName,
    task: Task,
    /// The errands of the task that have no result yet.
    open: Vec<Entrusted>,
    /// Whether its caller no longer waits.
    abandoned: bool,
}

/// One errand for one site.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Entrusted {
    id: RequestId,
    to: MemberId,
    errand: Errand,
    /// How often it was sent, and when last.
    asked: u32,
    at: Boot,
    /// The turn that the site has named.
    turn: Option<RequestId>,
}

/// A command that a quorum has to carry on with.
type FollowUp = (CommandId, Command, Caller);

impl Task {
    pub(super) const fn revoke(caller: Caller) -> Self {
        Self::Revoke { caller, stopped: None, unconfirmed: Vec::new() }
    }

    fn errands(&self, cx: &Context) -> Vec<(MemberId, Errand)> {
        let sites = cx.settings.sites();
        match *self {
            Self::One(site, errand) => Vec::from([(site, errand)]),
            Self::Revoke { .. } => sites.map(|site| (site, Errand::GiveUp)).collect(),
            Self::Offer { from, .. } => {
                sites.filter(|site| *site != from).map(|site| (site, Errand::Offer)).collect()
            }
            Self::Reserve { to, .. } => Vec::from([(to, Errand::Take)]),
            Self::Release { from, .. } => Vec::from([(from, Errand::GiveUp)]),
        }
    }
}

impl Errands {
    /// Takes a command on, unless too many are under way.
    pub(super) fn begin(
        &mut self,
        cx: &mut Context,
        now: Now,
        command: CommandId,
        ticket: TicketName,
        task: Task,
    ) -> Result<(), CommandRefusal> {
        if self.of.len() >= JOBS_MAX {
            return Err(CommandRefusal::Busy);
        }
        self.go_on(cx, now, command, Job { ticket, task, open: Vec::new(), abandoned: false }, None);
        Ok(())
    }

    /// Sends the errands of the job's task, with `turn` if that was reserved.
    fn go_on(
        &mut self,
        cx: &mut Context,
        now: Now,
        command: CommandId,
        mut job: Job,
        turn: Option<RequestId>,
    ) {
        for (to, errand) in job.task.errands(cx) {
            let entrusted = Entrusted { id: cx.request_id(), to, errand, asked: 1, at: now.boot, turn };
            entrusted.ask(cx, &job.ticket);
            job.open.push(entrusted);
        }
        self.of.insert(command, job);
        self.set_timer(cx);
    }

    /// Whoever gave the command no longer waits. A site finishes what it has begun, and a move that may have stopped the old site
    /// goes on, unless a later command overrules it.
    pub(super) fn abandon(&mut self, command: CommandId) {
        match self.of.get_mut(&command) {
            Some(job)
                if matches!(job.task, Task::Release { .. }) && job.open.iter().any(|e| e.turn.is_some()) =>
            {
                job.abandoned = true;
            }
            _ => drop(self.of.remove(&command)),
        }
    }

    /// This member is retired, and finishes no command.
    pub(super) fn refuse_all(&mut self, cx: &mut Context) {
        for id in core::mem::take(&mut self.of).into_keys() {
            cx.out.answer(id, Reply::Refused(CommandRefusal::NotVoting));
        }
    }

    /// Asks again: a site carries the same errand out once.
    pub(super) fn run(&mut self, cx: &mut Context, now: Now) {
        let pause = cx.asks_again();
        let mut lost = Vec::new();
        for job in self.of.values_mut() {
            // Nobody would expect a ticket to start long after the move has timed out.
            let is_stale = job.abandoned && matches!(job.task, Task::One(..));
            for entrusted in job.open.iter_mut().filter(|entrusted| now.boot >= entrusted.at.plus(pause)) {
                if entrusted.asked >= ASKED_MAX && (entrusted.turn.is_none() || is_stale) {
                    lost.push((entrusted.to, entrusted.id));
                    continue;
                }
                (entrusted.asked, entrusted.at) = (entrusted.asked.saturating_add(1), now.boot);
                entrusted.ask(cx, &job.ticket);
            }
        }
        for (site, id) in lost {
            self.fail(cx, now, site, id, CommandRefusal::Unreachable(site));
        }
        self.set_timer(cx);
    }

    fn set_timer(&self, cx: &mut Context) {
        if let Some(oldest) = self.of.values().flat_map(|job| &job.open).map(|entrusted| entrusted.at).min() {
            cx.timers.set_boot(Timer::Errands, oldest.plus(cx.asks_again()));
        }
    }

    /// The site is ready for an errand. If it was before, another errand has come since, and this one may have been done.
    pub(super) fn on_turn(
        &mut self,
        cx: &mut Context,
        now: Now,
        site: MemberId,
        id: RequestId,
        turn: RequestId,
    ) {
        let Some((command, mut job, place)) = self.take(site, id) else { return };
        if let Task::Reserve { from, to } = job.task {
            let task = Task::Release { from, to, turn };
            return self.go_on(cx, now, command, Job { task, open: Vec::new(), ..job }, None);
        }
        let before = job.open[place].turn.replace(turn);
        if before.is_none() {
            job.open[place].ask(cx, &job.ticket);
        }
        self.of.insert(command, job);
        if before.is_some_and(|before| before != turn) {
            self.fail(cx, now, site, id, CommandRefusal::Overruled);
        }
    }

    fn fail(&mut self, cx: &mut Context, now: Now, site: MemberId, id: RequestId, why: CommandRefusal) {
        let follow_up = self.on_entrusted(cx, now, site, id, Reply::Refused(why));
        debug_assert!(follow_up.is_none(), "only a revoke that every site has confirmed goes on");
    }

    /// An errand has its result.
    pub(super) fn on_entrusted(
        &mut self,
        cx: &mut Context,
        now: Now,
        site: MemberId,
        id: RequestId,
        reply: Reply,
    ) -> Option<FollowUp> {
        let (command, mut job, place) = self.take(site, id)?;
        job.open.remove(place);
        let mut reserved = None;
        match (&mut job.task, reply) {
            (Task::Revoke { stopped, .. }, Reply::Done(Done::Free(free))) => {
                *stopped = Some(free.token()).max(*stopped);
            }
            (Task::Revoke { .. }, Reply::Refused(CommandRefusal::NotHeld | CommandRefusal::ClaimedBy(_))) => {
            }
            (Task::Revoke { unconfirmed, .. }, Reply::Refused(why)) => unconfirmed.push((site, why)),
            (Task::Offer { to, .. }, Reply::Refused(why))
                if site != *to && why != CommandRefusal::Unreachable(site) => {}
            (Task::Offer { .. }, Reply::Done(_)) => {}
            (&mut Task::Release { from, to, turn }, Reply::Done(_)) => {
                // The new site may not have heard from the old one yet.
                cx.announce(&Key::Claim(job.ticket.clone(), from));
                (job.task, reserved) =
                    (Task::One(to, Errand::Take), Some(turn).filter(|_| !planted!(MoveBeatsRevoke)));
            }
            (_, reply) => {
                cx.out.answer(command, reply);
                return None;
            }
        }
        match job.task {
            _ if !job.open.is_empty() => drop(self.of.insert(command, job)),
            Task::Revoke { caller, stopped, unconfirmed } => {
                match revoked(cx, &job.ticket, stopped, unconfirmed) {
                    Some(reply) => cx.out.answer(command, reply),
                    None => return Some((command, Command::Revoke(job.ticket), caller)),
                }
            }
            Task::Offer { from, to } => {
                self.go_on(cx, now, command, Job { task: Task::Reserve { from, to }, ..job }, None);
            }
            _ => self.go_on(cx, now, command, job, reserved),
        }
        None
    }

    /// Takes out the job that has this errand; gives the errand's place in it, too.
    fn take(&mut self, to: MemberId, id: RequestId) -> Option<(CommandId, Job, usize)> {
        let place =
            |job: &Job| job.open.iter().position(|entrusted| (entrusted.id, entrusted.to) == (id, to));
        let (command, place) = self.of.iter().find_map(|(command, job)| Some((*command, place(job)?)))?;
        Some((command, self.of.remove(&command)?, place))
    }
}

/// The result of a revoke once every site has answered or was given up on. None yet if a grant from before the ticket was manual
/// still stands: it would count again as soon as `manual` is removed.
fn revoked(
    cx: &Context,
    ticket: &TicketName,
    stopped: Option<Token>,
    mut unconfirmed: Vec<(MemberId, CommandRefusal)>,
) -> Option<Reply> {
    if unconfirmed.is_empty() {
        let granted = cx.intent(ticket).is_some_and(|intent| intent.wanted != Wanted::Revoked);
        let claims = cx.settings.sites().filter_map(|site| cx.claim(ticket, site));
        let last = claims.map(|claim| claim.token).max().max(stopped).unwrap_or_default();
        return (!granted).then_some(Reply::Done(Done::Free(Ownership::released(last))));
    }
    let may_hold = |(site, why): &(MemberId, CommandRefusal)| {
        let leased = cx.ownership(ticket).held().is_some_and(|tenancy| tenancy.site == *site);
        leased || cx.claim(ticket, *site).is_some_and(|claim| claim.held) || *why == CommandRefusal::Overruled
    };
    Some(match unconfirmed.iter().position(may_hold).or(stopped.is_none().then_some(0)) {
        Some(place) => Reply::Refused(unconfirmed.swap_remove(place).1),
        None => Reply::Done(Done::Unconfirmed(unconfirmed.into_iter().map(|(site, _)| site).collect())),
    })
}

impl Entrusted {
    fn ask(&self, cx: &mut Context, ticket: &TicketName) {
        let Self { id, to, errand, turn, .. } = *self;
        cx.send(to, Body::Entrust { ticket: ticket.clone(), id, errand, turn });
    }
}

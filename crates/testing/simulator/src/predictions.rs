//! P1, P2, P3: a member predicts where each ticket will run after a change, the change is made, and the
//! result is compared with the prediction (docs/dev/protocol.md, "Invariants").

mod observe;

use std::collections::BTreeMap;
use std::sync::Arc;

use sitegate_assess::{Change, Facts, Objection, Obstacle, Outcome, Route};
use sitegate_protocol::{
    Command, CommandRefusal, Done, Event, MemberId, NoReceipt, Registers, Reply, Settings, StandbyMode,
    TicketName, Token,
};
use sitegate_sans_io::site::SiteFault;

use crate::checks::progress::ARMING;
use crate::clock::{MS, SECOND, Time};
use crate::plan::{KINDS_MAX, OFF};
use crate::workload::commands::state;
use crate::world::World;

/// How often the holders are sampled.
const LOOK: Time = 50 * MS;

/// A change whose result is predicted.
#[derive(Clone, Debug)]
pub enum Trial {
    Nothing,
    Lose(usize),
    Command(Command),
    /// A reload adds the site to the ticket's `never`.
    Exclude(TicketName, MemberId),
}

impl Trial {
    /// `settings` after this change.
    fn edit(&self, mut settings: Settings) -> Settings {
        if let Self::Exclude(ticket, site) = self {
            let mut conditions = settings.conditions(ticket).clone();
            conditions.never.push(*site);
            if let Some(terms) = settings.tickets.get_mut(ticket) {
                Arc::make_mut(terms).conditions = Some(Arc::new(conditions));
            }
        }
        settings
    }
}

/// The prediction for one ticket.
#[derive(Debug)]
struct Prediction {
    ticket: TicketName,
    outcome: Outcome,
    /// How long a start may take.
    within: Time,
    /// The lease before the change.
    before: Option<(usize, Token)>,
    /// Whether a critical follower is left without a site, and may move the ticket's group afterwards.
    may_move_group: bool,
}

impl World {
    /// Tests one prediction. The formation is calm, with every ticket held, before and after.
    pub(crate) fn test_predictions(&mut self) {
        let is_sound = self.nodes.iter().all(|node| node.votes() && !node.disk.suspect);
        if !is_sound
            || !self.agree_on_manual_tickets()
            || self.plan.tickets.len() > KINDS_MAX
            || self.checks.is_violated()
            || self.rng.percent(50)
        {
            return;
        }
        for _ in 0..self.rng.range(0, 4) {
            self.add_obstacle();
            self.wait(5 * SECOND);
        }
        self.wait(self.aftermath_within() + 2 * self.longest_lease());
        let trial = self.draw_trial();
        self.compare_with_prediction(&Trial::Nothing);
        self.compare_with_prediction(&trial);

        self.dead = None;
        for i in 0..self.nodes.len() {
            self.nodes[i].unready_until = 0;
            self.inject_findings(i, Vec::new());
            if matches!(trial, Trial::Exclude(..)) {
                self.deliver(i, Event::Reload(Arc::new(self.settings_in_use(i))));
            }
        }
        self.start_all();
        self.wait(30 * SECOND);
        self.expect_all_vote(20 * SECOND + 4 * self.longest_lease());
        self.command_all();
        self.expect_all_held(self.aftermath_within());
    }

    /// A member can only judge the others' tickets if their files agree on which are manual.
    pub(crate) fn agree_on_manual_tickets(&self) -> bool {
        let manual = |i| {
            let settings = self.settings_in_use(i);
            Vec::from_iter(settings.tickets.keys().filter(|ticket| settings.is_manual(ticket)).cloned())
        };
        (1..self.nodes.len()).all(|i| manual(i) == manual(0))
    }

    fn draw_live(&mut self) -> usize {
        let live: Vec<usize> = (0..self.nodes.len()).filter(|i| self.nodes[*i].process.is_some()).collect();
        *self.rng.pick(&live)
    }

    fn draw_site(&mut self) -> (usize, MemberId) {
        let sites: Vec<usize> = (0..self.nodes.len()).filter(|i| self.nodes[*i].is_site()).collect();
        let i = *self.rng.pick(&sites);
        (i, self.nodes[i].id)
    }

    /// Adds an obstacle that may keep a site from a ticket.
    fn add_obstacle(&mut self) {
        let via = self.draw_live();
        let (i, site) = self.draw_site();
        let ticket = self.rng.pick(&self.plan.tickets).clone();
        match self.rng.range(0, 13) {
            0 => drop(self.command(via, Command::Standby(site, StandbyMode::Keep))),
            1 => drop(self.command(via, Command::Pause(ticket))),
            2 => drop(self.command(via, Command::Revoke(ticket))),
            3 if self.plan.settings.prerequisites(&ticket).is_empty() => {}
            3 => drop(self.command(via, state(ticket, site, Some(OFF)))),
            4 => self.nodes[i].unready_until = Time::MAX,
            // A holder has none of these findings.
            5..8 if self.holder(&ticket).is_some_and(|(holder, _)| holder == i) => {}
            5 => self.inject_findings(i, vec![SiteFault::NotReady(ticket)]),
            6 => self.inject_findings(i, vec![SiteFault::StartFailed(ticket)]),
            7 => self.inject_findings(i, vec![SiteFault::ResetHost(ticket)]),
            8 => self.inject_findings(i, vec![SiteFault::CannotArm]),
            9 | 10 if self.plan.fence.levels.is_empty() => {}
            9 => self.inject_findings(i, vec![SiteFault::NoReceipt(ticket, NoReceipt::BrokenPlan)]),
            10 => {
                let silent = |it: &TicketName| SiteFault::NoReceipt(it.clone(), NoReceipt::Nodes);
                self.inject_findings(i, self.plan.tickets.iter().map(silent).collect());
            }
            _ if self.dead.is_none() && self.nodes.len() > 2 => {
                self.power_off(via);
                self.dead = Some(via);
            }
            _ => {}
        }
    }

    fn draw_trial(&mut self) -> Trial {
        let live = self.draw_live();
        let (_, site) = self.draw_site();
        let ticket = self.rng.pick(&self.plan.tickets).clone();
        let manual = self.plan.manual.as_ref().map(|manual| manual.ticket.clone());
        let given = manual.filter(|_| self.rng.percent(30)).unwrap_or_else(|| ticket.clone());
        match self.rng.range(0, 10) {
            0..3 => Trial::Lose(self.holder(&ticket).map_or(live, |(holder, _)| holder)),
            3 => Trial::Lose(live),
            4..7 => Trial::Command(Command::Move(given, site)),
            7 => Trial::Command(Command::Grant(given, site)),
            8 => Trial::Command(Command::Standby(site, StandbyMode::Vacate)),
            _ => Trial::Exclude(ticket, site),
        }
    }

    pub fn compare_with_prediction(&mut self, trial: &Trial) {
        let via = self.draw_live();
        let Some((prospects, snapshot)) = self.observe(via).filter(|_| !self.checks.is_violated()) else {
            return;
        };
        let facts = Facts::new(&prospects, &snapshot);
        let settings = trial.edit((*prospects.settings).clone());
        let mut after = facts.clone();
        let mut dry_run = None;
        match trial {
            Trial::Nothing => {}
            Trial::Lose(i) => after = after.with(Change::Lost(self.nodes[*i].id)),
            Trial::Exclude(..) => after = after.with(Change::Settings(&settings)),
            Trial::Command(Command::Standby(site, mode)) => after = after.with(Change::Standby(*site, *mode)),
            Trial::Command(command) => dry_run = Some(after.give(command, |_| false)),
        }
        let mut predictions: Vec<Prediction> =
            self.plan.tickets.iter().map(|it| self.predict(it, &facts, &after, trial)).collect();
        predictions.sort_by_key(|it| self.plan.settings.dependencies.depth(&it.ticket));
        self.trace(via, || format!("predicts after {trial:?}: {dry_run:?} {predictions:?}"));
        if let (Trial::Command(Command::Move(ticket, _)), Some(Err(Objection::Refused(why)))) =
            (trial, &dry_run)
            && let CommandRefusal::Unreachable(site) = *why
            && self.nodes.iter().any(|node| node.id == site && node.process.is_some())
            && facts.why_silent(ticket, site).is_none()
        {
            self.checks.violate("P3", self.time, format!("{trial:?} calls a live site unreachable"));
        }
        // The API refuses a move for which the holder could give no receipt, so the protocol never sees it.
        let lacks_receipt = |it: &Prediction| matches!(it.outcome, Outcome::Nowhere(Obstacle::NoReceipt(..)));
        if matches!(dry_run, Some(Ok(_))) && predictions.iter().any(lacks_receipt) {
            return;
        }

        let began = self.time;
        let manual = match trial {
            Trial::Command(Command::Move(ticket, _)) if settings.is_manual(ticket) => {
                Some((ticket, self.holders(ticket)))
            }
            _ => None,
        };
        let reply = self.make(via, trial);
        // A grant that has no effect yet is recorded all the same.
        let is_predicted = dry_run
            .as_ref()
            .is_none_or(|it| it.is_ok() || matches!(trial, Trial::Command(Command::Move(..))));
        let starts = self.watch_starts(&predictions, trial);
        if let (Some(dry_run), Trial::Command(command)) = (&dry_run, trial) {
            let reply =
                self.answers.iter().rev().find(|(id, _)| Some(*id) == reply).map(|(_, reply)| reply.clone());
            self.compare_dry_run(command, dry_run, reply.as_ref());
        }
        // Leased tickets have predictions, which cover this.
        if matches!(dry_run, Some(Err(_)))
            && manual.is_some_and(|(ticket, before)| self.holders(ticket) != before)
        {
            self.checks.violate("P3", self.time, format!("{trial:?} is refused, but has stopped the ticket"));
        }
        self.noted = None;
        for prediction in predictions.iter().filter(|_| is_predicted) {
            if !self.compare(
                prediction,
                starts.get(&prediction.ticket).map(|(site, at)| (*site, at - began)),
                trial,
            ) {
                break;
            }
        }
    }

    fn predict(
        &self,
        ticket: &TicketName,
        facts: &Facts<'_>,
        after: &Facts<'_>,
        trial: &Trial,
    ) -> Prediction {
        let outcome = after.settle(ticket);
        let before = self.holder(ticket);
        let is_failover =
            matches!(trial, Trial::Lose(lost) if before.is_some_and(|(holder, _)| holder == *lost));
        let forecast = facts
            .forecast(ticket, self.nodes[0].now(self.time))
            .filter(|it| is_failover && it.awaits.is_none());
        let lease =
            facts.ownership(ticket).held().filter(|_| self.plan.settings.dependencies.depth(ticket) == 0);
        let within = match (forecast.and_then(|it| it.within_ms), lease) {
            (Some(ms), Some(lease)) => {
                (ms + 1) * MS + ARMING + self.others_within(lease.expire, lease.acquire_after)
            }
            _ => self.aftermath_within(),
        };
        let dependencies = &self.plan.settings.dependencies;
        let is_left =
            |name: &TicketName| after.rules().is_essential(name) && after.settle(name).site().is_none();
        let may_move_group = dependencies.critical_followers(dependencies.head(ticket)).iter().any(is_left);
        Prediction { ticket: ticket.clone(), outcome, within, before, may_move_group }
    }

    fn make(&mut self, via: usize, trial: &Trial) -> Option<sitegate_protocol::CommandId> {
        match trial {
            Trial::Nothing => {}
            Trial::Lose(i) => self.power_off(*i),
            Trial::Exclude(..) => {
                for i in 0..self.nodes.len() {
                    self.deliver(i, Event::Reload(Arc::new(trial.edit(self.settings_in_use(i)))));
                }
            }
            Trial::Command(command) => {
                self.noted = Some(Vec::new());
                return self.command(via, command.clone());
            }
        }
        None
    }

    /// Lets the formation settle. Returns the first new holder of each ticket, and when it acquired the
    /// ticket.
    fn watch_starts(
        &mut self,
        predictions: &[Prediction],
        trial: &Trial,
    ) -> BTreeMap<TicketName, (usize, Time)> {
        let began = self.time;
        let mut starts = BTreeMap::new();
        let least = if matches!(trial, Trial::Nothing) { LOOK } else { self.aftermath_within() };
        loop {
            self.wait(LOOK);
            for Prediction { ticket, before, .. } in predictions {
                if let Some((site, _)) = self.holder(ticket).filter(|now| Some(*now) != *before) {
                    starts.entry(ticket.clone()).or_insert((site, self.time - LOOK));
                }
            }
            let is_open = |it: &Prediction| {
                matches!(it.outcome, Outcome::Starts(_))
                    && !starts.contains_key(&it.ticket)
                    && self.time <= began + it.within
            };
            if self.checks.is_violated() || (self.time >= began + least && !predictions.iter().any(is_open)) {
                return starts;
            }
        }
    }

    /// Compares one prediction with the ticket's first `start`. False if the result depended on chance, so
    /// that dependent tickets may differ.
    fn compare(&mut self, prediction: &Prediction, start: Option<(usize, Time)>, trial: &Trial) -> bool {
        let Prediction { ticket, outcome, within, before, may_move_group } = prediction;
        // A failback happens whenever it is due, and a ticket may start before a prerequisite ticket has
        // stopped.
        let is_open = match outcome {
            Outcome::Nowhere(Obstacle::Isolated) => true,
            Outcome::Nowhere(Obstacle::Waits(..)) => !matches!(trial, Trial::Lose(_) | Trial::Nothing),
            _ => false,
        };
        if is_open
            || *may_move_group
            || (self.plan.settings.tickets[ticket].failback && self.may_fail_back(prediction))
        {
            return false;
        }
        let (invariant, holds) = match (outcome, start) {
            (Outcome::Runs(site), _) => (
                "P1",
                self.holder(ticket) == *before && before.is_some_and(|(i, _)| self.nodes[i].id == *site),
            ),
            (Outcome::Starts(predicted), Some((i, took))) if self.nodes[i].id == predicted.site => {
                ("P1", took <= *within)
            }
            (Outcome::Starts(_), Some(_)) => {
                let is_failover = matches!(trial, Trial::Lose(_));
                if !is_failover || self.may_be_outrun(ticket) {
                    return false;
                }
                ("P1", false)
            }
            (Outcome::Starts(_), None) => ("P1", false),
            (Outcome::Nowhere(_), _) => (
                "P2",
                start.is_none() && self.holder(ticket).is_none_or(|(i, _)| self.cannot_release(i, ticket)),
            ),
        };
        if !holds {
            let what = format!(
                "after {trial:?}: {prediction:?}, but the start is {start:?}: {}",
                self.describe_all(ticket)
            );
            self.checks.violate(invariant, self.time, what);
        }
        holds
    }

    /// Whether a worse candidate may win when the lease of `ticket` expires.
    fn may_be_outrun(&self, ticket: &TicketName) -> bool {
        let terms = &self.plan.settings.tickets[ticket];
        !self.do_ranks_decide(terms.expire, terms.acquire_after)
    }

    /// Whether site `i` is giving `ticket` up, but keeps the lease because its plan or a follower's fails.
    fn cannot_release(&self, i: usize, ticket: &TicketName) -> bool {
        let fails = |name: &TicketName| {
            !self.nodes[i].fence.running.contains_key(name) && self.injected_plan_fault(i, name).is_some()
        };
        self.plan.settings.dependencies.with_followers(ticket).any(fails)
    }

    /// Whether the preferred site differs from the ticket's current or last holder.
    fn may_fail_back(&self, prediction: &Prediction) -> bool {
        let wanted = (0..self.nodes.len()).find_map(|i| self.sees(i, &prediction.ticket)?.0);
        let preferred = wanted.and_then(|wanted| wanted.preferred()).flatten();
        prediction.before.is_none_or(|(holder, _)| Some(self.nodes[holder].id) != preferred)
    }

    /// Checks that a command succeeds if its dry run did, and that a refused move gives the same reason as
    /// its dry run.
    fn compare_dry_run(
        &mut self,
        command: &Command,
        dry_run: &Result<Route, Objection>,
        reply: Option<&Reply>,
    ) {
        let is_done = matches!(reply, Some(Reply::Done(Done::Held(..))));
        let agrees = match (dry_run, reply) {
            (Ok(Route::Attestation(_)), _) => reply == Some(&Reply::Recorded),
            (Ok(Route::Unproven(_)), Some(Reply::Refused(CommandRefusal::WentTo(_)))) => {
                command.ticket().is_some_and(|ticket| self.may_be_outrun(ticket))
            }
            (Ok(_), _) => is_done,
            (Err(Objection::Refused(predicted)), Some(Reply::Refused(real)))
                if matches!(command, Command::Move(..)) =>
            {
                predicted == real
            }
            (Err(_), _) => !is_done,
        };
        if !agrees {
            let what = format!("the dry run of {command:?} is {dry_run:?}, and the reply {reply:?}");
            self.checks.violate("P3", self.time, what);
        }
    }
}

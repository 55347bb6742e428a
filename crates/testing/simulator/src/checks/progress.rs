//! L1, L2 and L3: the progress that must follow once faults stop, and its time limits.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;

use sitegate_protocol::{Command, Ownership, Span, Takeover, Tenancy, TicketName, Token, Wanted};

use crate::clock::{MS, SECOND, Time};
use crate::world::World;

/// How often the observer checks whether a condition has come true.
const LOOK: Time = 50 * MS;
/// The time from acquiring to holding: the fence daemon's record, and the messages to it and back.
pub(crate) const ARMING: Time = 10 * MS;
/// The longest pause after a lost round, in multiples of `Timing::retry`.
const PAUSE_MAX: u64 = 16;
/// The longest pause, plus the twelve times that a nacked proposal is repeated before it is given up.
const REPEATED_MAX: u64 = 12 + PAUSE_MAX;
/// How many duels in a row are allowed before a site has the ticket. Any number is possible: of 134 failovers
/// with rivals, 5 exceeded the bound by more than a lease, and none by two.
const DUELS_MAX: u64 = 4;

/// The token of each ticket whose holder must not change by itself.
pub(crate) type Tenures = Vec<(TicketName, Option<Token>)>;

impl World {
    /// Lets time pass until `come_true` holds, for at most `within`. Returns whether it does.
    pub(crate) fn until(&mut self, within: Time, come_true: impl Fn(&Self) -> bool) -> bool {
        let last = self.time + within;
        while !come_true(self) {
            if self.time >= last || self.checks.is_violated() {
                return false;
            }
            self.run_until((self.time + LOOK).min(last));
        }
        true
    }

    // Bounds.

    /// The longest failover (docs/dev/protocol.md, "Inequalities"), from when its conditions hold until
    /// another site holds the ticket. A holder that still sends takes half of E to find out that it gets no
    /// acks.
    pub(crate) fn failover_within(&self, expire: Span, acquire_after: Span, sends: bool) -> Time {
        let settings = &self.plan.settings;
        // The rank of the last remaining site, since the others may be resting after a failed check.
        let rank = settings.sites().count() - 1;
        settings.timing.failover_max(expire, acquire_after, sends, rank, settings.tickets.len()).as_nanos()
    }

    /// The longest time until all granted tickets are held, after faults have stopped and every member votes.
    /// It covers a failover from a lease that a recovered member protects in full, and a fence plan that
    /// still has to end. It also covers the effects of the faults: a candidate of any rank that ran its check
    /// in vain and retries after two seconds, two lost rounds with the longest pause after each, and a rest
    /// after a failed health check.
    pub(crate) fn aftermath_within(&self) -> Time {
        let timing = &self.plan.settings.timing;
        let of_ticket = |t: &Arc<sitegate_protocol::TicketSettings>| {
            self.failover_within(t.expire, t.acquire_after, true) + t.acquire_after.as_nanos()
        };
        let tickets = self.plan.editions.iter().flat_map(sitegate_protocol::Table::values);
        let failover = tickets.map(of_ticket).max().unwrap_or(0);
        let local = self.plan.settings.local.values();
        let check = local.clone().filter_map(|l| l.check).max().map_or(0, Span::as_nanos);
        let rest = local.clone().next().map_or(0, |l| l.check_hold.as_nanos());
        let ranks = self.nodes.len() as u64 * (self.plan.settings.step().as_nanos() + check);
        (failover + ranks + 2 * PAUSE_MAX * timing.retry().as_nanos() + 2 * SECOND + rest) * self.stages()
    }

    /// How many tickets start or stop one after the other, at most.
    fn stages(&self) -> u64 {
        let depths = self.plan.tickets.iter().map(|ticket| self.plan.settings.dependencies.depth(ticket));
        1 + depths.max().unwrap_or(0) as u64
    }

    /// The time that rivals add to a failover of such a lease.
    ///
    /// It is one round, for a command that only its member still knows of, if there is no duel: there is no
    /// rival, or no candidate needs another's vote while all acceptors' waits end within one step and the
    /// network is as fast as configured. Otherwise two candidates may split the votes. One then repeats its
    /// proposal until it gives up, pauses, and waits out the lease that the other's proposal has left at the
    /// acceptors.
    pub(crate) fn others_within(&self, expire: Span, acquire_after: Span) -> Time {
        let retry = self.plan.settings.timing.retry().as_nanos().max(2 * self.plan.network.delay_max);
        if self.do_ranks_decide(expire, acquire_after) && self.workload.open.is_empty() {
            return 2 * retry;
        }
        let repeated = REPEATED_MAX * retry;
        DUELS_MAX * (self.failover_within(expire, acquire_after, false) + repeated)
    }

    /// Whether the best candidate for such a lease wins without a duel.
    pub(crate) fn do_ranks_decide(&self, expire: Span, acquire_after: Span) -> bool {
        let timing = &self.plan.settings.timing;
        let rivals = self.plan.settings.sites().count().saturating_sub(2);
        let lease = expire.plus(acquire_after).as_nanos();
        let drift = u64::from(timing.drift.ppm());
        let apart = 2 * lease * drift / (1_000_000 - drift);
        let round_trip = 2 * self.plan.network.delay_max;
        let apart_within_step = apart + round_trip <= self.plan.settings.step().as_nanos();
        let votes_left = self.nodes.len() - 1 - rivals >= sitegate_protocol::majority(self.nodes.len());
        rivals == 0 || (votes_left && apart_within_step && round_trip <= timing.rtt_max.as_nanos())
    }

    /// The longest revoke without faults: the desired state, the stop hook, the fence plan and the release.
    /// Each of the two rounds may lose once to another.
    fn revoke_within(&self) -> Time {
        let timing = &self.plan.settings.timing;
        let tickets = self.plan.editions.iter().flat_map(sitegate_protocol::Table::values);
        let fencing = tickets.map(|t| t.acquire_after.as_nanos()).max().unwrap_or(0);
        let round = 4 * timing.retry().as_nanos();
        (self.plan.faults.stop_max + fencing + 6 * round) * self.stages() + LOOK
    }

    // L1.

    /// Expects that each of these leases of `lost`, soonest first, is followed in time by one at another
    /// site.
    pub(crate) fn expect_failover(&mut self, lost: usize, tenures: &[(TicketName, Tenancy)], sends: bool) {
        let began = self.time;
        let moved = |world: &Self, ticket: &TicketName, token: Token| {
            world.holder(ticket).is_some_and(|(site, new)| site != lost && new > token)
        };
        let within = |t: &Tenancy| {
            let bound = self.failover_within(t.expire, t.acquire_after, sends);
            bound + ARMING + self.others_within(t.expire, t.acquire_after)
        };
        let mut expected: Vec<(Time, &TicketName, Token)> =
            tenures.iter().map(|(ticket, t)| (within(t), ticket, t.token)).collect();
        expected.sort_unstable();
        for (within, ticket, token) in expected {
            let left = (began + within + LOOK).saturating_sub(self.time);
            if !self.until(left, |world| moved(world, ticket, token)) {
                let what =
                    format!("{ticket} has not failed over in {within} ns: {}", self.describe_all(ticket));
                self.checks.violate("L1", self.time, what);
            }
        }
    }

    /// Expects `sites` to hold all tickets that they can, within the time allowed after the last fault.
    pub(crate) fn expect_held_by(&mut self, sites: &[usize], lame: usize) {
        let within = self.aftermath_within();
        let well = sites.to_vec();
        let tickets = self.plan.tickets.clone();
        self.until(within, |world| tickets.iter().all(|ticket| world.is_held_by(&well, ticket)));
        for ticket in tickets {
            if !self.is_held_by(sites, &ticket) {
                let lame = self.nodes[lame].id;
                let what = format!(
                    "{ticket} is not held though only {lame:?} is lame: {}",
                    self.describe_all(&ticket)
                );
                self.checks.violate("L1", self.time, what);
            }
        }
    }

    fn is_held_by(&self, sites: &[usize], ticket: &TicketName) -> bool {
        let holds =
            |i: usize| self.nodes[i].process.as_ref().is_some_and(|p| p.member().holds(ticket).is_some());
        sites.iter().any(|&i| holds(i)) || self.cannot_be_held(sites[0], ticket)
    }

    /// Whether `ticket`, or one that it depends on, is not granted or waits for a confirmation, as `i` sees
    /// it.
    fn cannot_be_held(&self, i: usize, ticket: &TicketName) -> bool {
        let wanted = self.sees(i, ticket);
        let managed = wanted.as_ref().is_some_and(|w| w.0.is_some_and(|wanted| wanted != Wanted::Revoked));
        // A confirmed lease of the lame site waits for a receipt that this site cannot send.
        let waits = wanted.is_some_and(|w| w.1.held().is_some_and(|t| t.takeover == Takeover::Confirmed));
        let mut needed = self.plan.settings.dependencies.needs(ticket).all();
        !managed || waits || needed.any(|needed| self.cannot_be_held(i, needed))
    }

    pub(crate) fn expect_all_vote(&mut self, within: Time) {
        let all_vote = |world: &Self| (0..world.nodes.len()).all(|i| world.nodes[i].votes());
        self.until(within, all_vote);
        for i in 0..self.nodes.len() {
            if !self.nodes[i].votes() {
                let standing = self.nodes[i].process.as_ref().map(|p| p.member().view().standing);
                let what = format!("{:?} does not vote: {standing:?}", self.nodes[i].id);
                self.checks.violate("L1", self.time, what);
            } else {
                self.nodes[i].disk.suspect = false;
            }
        }
    }

    /// Expects every granted ticket to be held and running.
    pub(crate) fn expect_all_held(&mut self, within: Time) -> Tenures {
        let tickets = self.plan.tickets.clone();
        let held_once = |world: &Self, ticket: &TicketName| {
            world.holders(ticket).len() == 1 || world.is_stuck_for_good(ticket)
        };
        let moves = tickets.iter().any(|ticket| self.moves_itself(ticket) && !held_once(self, ticket));
        let within = if moves { self.aftermath_within() } else { within };
        self.until(within, |world| tickets.iter().all(|ticket| held_once(world, ticket)));
        let mut tenures = Vec::new();
        for ticket in tickets {
            let holders = self.holders(&ticket);
            if !held_once(self, &ticket) {
                let what = format!(
                    "{ticket} has {} holders in the calm: {}",
                    holders.len(),
                    self.describe_all(&ticket)
                );
                self.checks.violate("L1", self.time, what);
            }
            // A failback is an intended change of holder.
            let moves_itself = self.moves_itself(&ticket);
            tenures.push((ticket, holders.first().map(|(_, token)| *token).filter(|_| !moves_itself)));
        }
        tenures
    }

    /// Expects that no start is pending under these leases, unless it may wait for another ticket.
    pub(crate) fn expect_started(&mut self, tenures: &Tenures) {
        for (ticket, _) in tenures.iter().filter(|(_, token)| token.is_some()) {
            let local = self
                .holder(ticket)
                .and_then(|(i, _)| self.nodes[i].process.as_ref()?.member().ticket_view(ticket).local);
            if local.is_some_and(|it| it.starting) && self.plan.settings.dependencies.needs(ticket).is_empty()
            {
                self.checks.violate("L1", self.time, format!("{ticket} is held, but has not started"));
            }
        }
    }

    // L2.

    /// Expects that no lease has changed.
    pub(crate) fn expect_unchanged(&mut self, before: &Tenures, since: &str) {
        let after = self.expect_all_held(0);
        self.expect_kept(before, &after, since);
    }

    /// Expects that every lease of `before` still exists.
    pub(crate) fn expect_kept<T: Ord + Debug>(&mut self, before: &[T], after: &[T], since: &str) {
        /// How many differences the message lists.
        const FEW: usize = 5;
        let after: BTreeSet<&T> = after.iter().collect();
        let gone: Vec<&T> = before.iter().filter(|tenure| !after.contains(tenure)).collect();
        if !gone.is_empty() {
            let n = gone.len();
            let few = &gone[..gone.len().min(FEW)];
            let what = format!("{n} of {} tenures changed {since}, such as {few:?}", before.len());
            self.checks.violate("L2", self.time, what);
        }
    }

    // L3.

    /// Expects the revoke that was just given for each of `tickets` to finish.
    pub(crate) fn expect_free(&mut self, tickets: &[TicketName]) {
        let within = self.revoke_within();
        let given = self.time;
        let over = |world: &Self, ticket: &TicketName| {
            let open = world.workload.open.values();
            let mut open = open.filter(|(command, _, at)| {
                matches!(command, Command::Revoke(t) if t == ticket) && *at >= given
            });
            open.next().is_none() && world.holders(ticket).is_empty()
        };
        self.until(within, |world| tickets.iter().all(|ticket| over(world, ticket)));
        for ticket in tickets {
            if !over(self, ticket) && !self.is_stuck_for_good(ticket) {
                let what = format!("the revoke of {ticket} does not end: {}", self.describe_all(ticket));
                self.checks.violate("L3", self.time, what);
            }
        }
    }

    /// Expects a calm formation to send little but heartbeats: no round or commit is repeated endlessly.
    pub(crate) fn expect_quiet(&mut self, commits: u64, frames: u64, since: Time) {
        let n = self.nodes.len() as u64;
        let beats = (self.time - since) / self.plan.settings.timing.heartbeat.as_nanos() * 5 / 4 + 4;
        let commits = self.commits - commits;
        let frames = self.frames - frames;
        // Each heartbeat allows one test write or the like, and one frame each way between any two members.
        // That is doubled for other activity.
        let commits_max = 2 * n * beats + 100;
        let frames_max = 4 * n * n * beats + 400;
        if commits > commits_max || frames > frames_max {
            let what = format!("{commits} commits and {frames} frames in {beats} beats of the calm");
            self.checks.violate("quiet", self.time, what);
        }
    }

    // The members' own views.

    /// The sites that believe they hold `ticket`.
    pub(crate) fn holders(&self, ticket: &TicketName) -> Vec<(usize, Token)> {
        let holds =
            |i: usize| self.nodes[i].process.as_ref()?.member().holds(ticket).map(|(token, _)| (i, token));
        (0..self.nodes.len()).filter_map(holds).collect()
    }

    pub(crate) fn holder(&self, ticket: &TicketName) -> Option<(usize, Token)> {
        match self.holders(ticket)[..] {
            [holder] => Some(holder),
            _ => None,
        }
    }

    /// Whether a holder may move the ticket by itself now: back to the preferred site, or for a critical follower that
    /// is down.
    pub(crate) fn moves_itself(&self, ticket: &TicketName) -> bool {
        let head = self.plan.settings.dependencies.head(ticket);
        self.fails_back(ticket) || (self.has_critical_follower(head) && !self.runs_whole(head))
    }

    pub(crate) fn fails_back(&self, ticket: &TicketName) -> bool {
        self.plan.settings.tickets.get(ticket).is_some_and(|it| it.failback)
    }

    pub(crate) fn has_critical_follower(&self, ticket: &TicketName) -> bool {
        let dependencies = &self.plan.settings.dependencies;
        !dependencies.critical_followers(dependencies.head(ticket)).is_empty()
    }

    /// Whether a lease waits for the receipt of a site whose fence daemon has lost all record of it.
    fn is_stuck_for_good(&self, ticket: &TicketName) -> bool {
        let confirmed =
            self.plan.settings.tickets.get(ticket).is_some_and(|t| t.takeover == Takeover::Confirmed);
        let mut needed = self.plan.settings.dependencies.needs(ticket).all();
        (confirmed && self.nodes.iter().any(|n| n.disk.suspect))
            || needed.any(|it| self.is_stuck_for_good(it))
    }

    pub(crate) fn sees(&self, i: usize, ticket: &TicketName) -> Option<(Option<Wanted>, Ownership)> {
        let node = &self.nodes[i];
        let view = node.process.as_ref()?.member().ticket_view(ticket);
        Some((view.intent.map(|intent| intent.wanted), view.ownership))
    }

    pub(crate) fn describe_all(&self, ticket: &TicketName) -> String {
        let states: Vec<String> = self
            .nodes
            .iter()
            .map(|node| match &node.process {
                Some(process) => {
                    format!("{:?}: {:?}", node.id, process.member().ticket_view(ticket))
                }
                None => format!("{:?} is down", node.id),
            })
            .collect();
        states.join("; ")
    }
}

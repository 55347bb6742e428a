//! One run: a fault phase, in which safety must hold, and a calm phase, in which progress must follow.

use std::panic::{AssertUnwindSafe, catch_unwind};

use sitegate_protocol::{Command, MemberId, StandbyMode, Takeover, TicketName, Token, Wanted};

use crate::checks::Violation;
use crate::clock::{SECOND, Time};
use crate::coverage::Coverage;
use crate::fault::{Sequel, Slow};
use crate::node::Process;
use crate::plan::{Options, Plan};
use crate::world::{Happening, World};

/// The most commands issued at once across all members. Each member accepts 1024 at a time.
const COMMANDS_AT_ONCE: usize = 256;
/// The most tickets that a seed draws.
const TICKETS_FEW: usize = 4;

/// The results of a run.
#[derive(Clone, Debug)]
pub struct Results {
    /// Events handled.
    pub events: u64,
    /// Frames sent.
    pub frames: u64,
    /// Messages that reached a member. A frame is one event, and carries up to 1024 messages.
    pub messages: u64,
    /// Commits of members.
    pub commits: u64,
    /// Simulated time, ns.
    pub simulated_ns: u64,
    /// Leases that began.
    pub tenures: u64,
    /// Leases that expired.
    pub losses: u64,
    /// Commands that succeeded.
    pub commands_done: u64,
    /// The faults, refusals and rare messages that occurred.
    pub coverage: Coverage,
    /// The violated invariant, if any.
    pub violation: Option<Violation>,
    /// The command that replays the run.
    pub replay: String,
}

/// Runs `options`; prints every event if `print`.
#[must_use]
pub fn run(options: Options, print: bool) -> Results {
    let plan = Plan::draw(options);
    let replay = plan.replay();
    let storm = plan.options.seconds * SECOND;
    let faults = plan.options.faults;
    let mut world = World::new(plan, print);
    // A failed assertion in the protocol or the deadman is reported with its seed, like any other violation.
    if catch_unwind(AssertUnwindSafe(|| world.play(storm, faults))).is_err() {
        world.checks.violate("assertion", world.time, "the panic above".into());
    }
    Results {
        events: world.events,
        frames: world.frames,
        messages: world.messages,
        commits: world.commits,
        simulated_ns: world.time,
        tenures: world.checks.tenures,
        losses: world.checks.losses,
        commands_done: world.workload.done,
        coverage: world.coverage.over(),
        violation: world.checks.take_violation(),
        replay,
    }
}

impl World {
    fn play(&mut self, storm: Time, faults: bool) {
        if faults {
            self.schedule_fault();
        }
        self.schedule_command();
        if self.plan.faults.reshapes {
            self.schedule_reshape();
            if self.plan.options.seed.is_multiple_of(5) {
                self.schedule(5 * SECOND, Happening::Sequel(Sequel::Purge(None)));
            }
        }
        self.run_until(storm);
        if self.plan.faults.reshapes && !self.checks.is_violated() {
            self.calm = true;
            self.heal();
            self.start_all();
            self.end_reshaping();
        }
        if !self.checks.is_violated() {
            self.limp();
        }
        if !self.checks.is_violated() {
            self.calm_down();
        }
    }

    /// One member stays dead, or unable to receive or to send. The healthy majority must hold every granted
    /// ticket.
    fn limp(&mut self) {
        let n = self.nodes.len();
        if n < 3 || self.plan.faults.disks || !self.plan.options.faults || self.rng.percent(50) {
            return;
        }
        self.calm = true;
        self.heal();
        let lame = self.rng.index(n);
        self.lame(lame);
        self.start_all();
        let lease = self.longest_lease();
        self.wait(30 * SECOND + 4 * lease);
        let well: Vec<usize> = (0..n).filter(|&i| i != lame).collect();
        let sites: Vec<usize> = well.iter().copied().filter(|&i| self.nodes[i].is_site()).collect();
        self.command_through(&well, &sites);
        self.expect_held_by(&sites, lame);
    }

    /// From now on `i` is dead, or unable to receive or to send. Returns whether its frames still arrive.
    fn lame(&mut self, i: usize) -> bool {
        let others: Vec<usize> = (0..self.nodes.len()).filter(|&j| j != i).collect();
        let how = self.rng.range(0, 3);
        match how {
            0 => {
                self.power_off(i);
                self.dead = Some(i);
            }
            1 => others.iter().for_each(|&j| self.network.cut(j, i, Time::MAX)),
            _ => others.iter().for_each(|&j| self.network.cut(i, j, Time::MAX)),
        }
        self.trace(i, || format!("stays {}", ["dead", "deaf", "mute"][usize::try_from(how).unwrap_or(0)]));
        how == 1
    }

    /// Starts everything that is down, except a permanently dead machine.
    pub(crate) fn start_all(&mut self) {
        let dead = self.dead;
        for i in (0..self.nodes.len()).filter(|&i| dead != Some(i)) {
            self.schedule(self.time, Happening::Boot { node: i });
            self.schedule(self.time + SECOND, Happening::StartFenced { node: i });
            self.schedule(self.time + SECOND, Happening::StartMember { node: i });
        }
    }

    fn command_through(&mut self, via: &[usize], sites: &[usize]) {
        for &i in sites {
            self.command(via[0], Command::Standby(self.nodes[i].id, StandbyMode::Online));
        }
        self.turn_all_on(via[0]);
        self.wait(5 * SECOND);
        for tickets in self.plan.tickets.clone().chunks(self.at_once()) {
            for ticket in tickets {
                self.command(via[0], Command::Resume(ticket.clone()));
            }
            self.wait_for_answers();
            for ticket in tickets {
                self.grant(via[0], ticket, self.nodes[sites[0]].id);
            }
        }
    }

    /// Ends the faults and restarts everything. The formation must then recover.
    pub(crate) fn calm_down(&mut self) {
        self.calm = true;
        self.dead = None;
        self.heal();
        self.start_all();
        let lease = self.longest_lease();
        self.wait(30 * SECOND + 2 * lease);
        self.readmit_all();
        self.expect_all_vote(20 * SECOND + 4 * lease);
        self.command_all();
        self.expect_all_held(self.aftermath_within());
        self.expect_claims_shown();
        self.wait(10 * SECOND);
        let before = self.expect_all_held(0);
        let commits = self.commits;
        let frames = self.frames;
        let since = self.time;
        self.wait(3 * lease);
        self.expect_quiet(commits, frames, since);
        self.expect_unchanged(&before, "in the calm");
        self.expect_started(&before);
        if self.rng.percent(10) {
            self.change_timers();
            self.expect_unchanged(&before, "when timers were reloaded");
        }
        if self.plan.faults.reshapes && self.rng.percent(50) {
            self.replace_member();
            self.expect_unchanged(&before, "when a member was replaced");
        }
        self.lose_holder();
        self.test_group();
        self.test_predictions();
        if self.plan.faults.reshapes && self.rng.percent(15) && !self.checks.is_violated() {
            self.lose_majority();
            self.command_all();
            self.expect_all_held(self.aftermath_within());
        }
        if self.rng.percent(10) && self.plan.tickets.len() <= COMMANDS_AT_ONCE && !self.checks.is_violated() {
            self.set_up_again();
        }
        if self.rng.percent(5) {
            self.exhaust_takeovers();
        }
        self.fail_a_stop();
        self.test_pages();
        self.revoke_all();
    }

    /// A service fails wherever it runs, up to its `takeover-limit`, and then its host crashes. A command must still get it held.
    fn exhaust_takeovers(&mut self) {
        let Some(ticket) = self.plan.tickets.first().cloned() else { return };
        for _ in 0..5 {
            let Some((site, token)) = self.holder(&ticket) else { break };
            self.deliver(site, sitegate_protocol::Event::Unhealthy(ticket.clone(), token));
            self.until(self.aftermath_within(), |world| {
                world.holder(&ticket).is_some_and(|(_, next)| next != token)
            });
            self.wait(2 * SECOND);
        }
        if let Some((site, _)) = self.holder(&ticket).filter(|(site, _)| self.may_lose_power(*site)) {
            self.power_off(site);
            self.boot(site);
            self.wait(20 * SECOND + 2 * self.longest_lease());
        }
        self.command_all();
        self.expect_all_held(self.aftermath_within());
    }

    /// The level before the reset fails for a revoked ticket, with time left to hand the site's other tickets over.
    fn fail_a_stop(&mut self) {
        let second = |i: usize| Some((i, self.nodes[i].fence.running.keys().nth(1)?.clone()));
        let has_time = self.plan.fence.levels.first().is_some_and(|it| *it > SECOND);
        let Some((site, ticket)) = (0..self.nodes.len()).find_map(second).filter(|_| has_time) else {
            return;
        };
        self.nodes[site].fence.unstoppable = Some(ticket.clone());
        self.command(site, Command::Revoke(ticket));
        self.wait(20 * SECOND);
        self.nodes[site].fence.unstoppable = None;
        self.command_all();
        self.expect_all_held(self.aftermath_within());
    }

    /// Takes a holder down and brings it back later. Its tickets must fail over in time, and its return must
    /// cost no ticket.
    fn lose_holder(&mut self) {
        let majority_is_left = self.nodes.len() > 2 && self.rng.percent(50);
        let tenures: Vec<(TicketName, usize)> = self
            .plan
            .tickets
            .iter()
            .filter_map(|ticket| self.holder(ticket).map(|(site, _)| (ticket.clone(), site)))
            .collect();
        if !majority_is_left || tenures.is_empty() || self.checks.is_violated() {
            return;
        }
        let lost = self.rng.pick(&tenures).1;
        let mut timed = Vec::new();
        let member = self.nodes[lost].process.as_ref().map(Process::member);
        // A ticket that depends on others has no bound of its own.
        let has_bound = |ticket: &TicketName| {
            !self.moves_itself(ticket) && self.plan.settings.dependencies.depth(ticket) == 0
        };
        for (ticket, _) in tenures.iter().filter(|(ticket, site)| *site == lost && has_bound(ticket)) {
            let tenancy = member.and_then(|member| member.tenancy(ticket)).cloned();
            timed.extend(tenancy.filter(|t| t.takeover == Takeover::Timed).map(|t| (ticket.clone(), t)));
        }
        let sends = self.lame(lost);
        self.expect_failover(lost, &timed, sends);
        self.wait(2 * SECOND);
        let before = self.tenures_elsewhere(lost);
        self.dead = None;
        self.network.heal();
        self.start_all();
        self.wait(10 * SECOND + 2 * self.longest_lease());
        let after = self.tenures_elsewhere(lost);
        self.expect_kept(&before, &after, &format!("when {:?} came back", self.nodes[lost].id));
        self.expect_all_held(self.aftermath_within());
    }

    /// The leases of all sites except `lost`, without those that are due to fail back.
    fn tenures_elsewhere(&self, lost: usize) -> Vec<(TicketName, usize, Token)> {
        let tickets = self.plan.tickets.iter().filter(|ticket| !self.moves_itself(ticket));
        let held = tickets
            .filter_map(|ticket| self.holder(ticket).map(|(site, token)| (ticket.clone(), site, token)));
        held.filter(|(_, site, _)| *site != lost).collect()
    }

    /// Ends the faults of links and runtime directories.
    fn heal(&mut self) {
        self.network.heal();
        for node in &mut self.nodes {
            node.fence.unpublished_until = 0;
            node.fence.unwithdrawn_until = 0;
            node.fence.slow_runtime = Slow::default();
        }
    }

    pub(crate) fn wait(&mut self, span: Time) {
        let until = self.time + span;
        self.run_until(until);
    }

    pub(crate) fn longest_lease(&self) -> Time {
        let tickets = self.plan.editions.iter().flat_map(sitegate_protocol::Table::values);
        let leases = tickets.map(|t| t.expire.plus(t.acquire_after).as_nanos());
        leases.max().unwrap_or(0) * 5 / 4
    }

    /// Readmits every member that has lost its disk.
    fn readmit_all(&mut self) {
        use sitegate_protocol::StandingView;
        for i in 0..self.nodes.len() {
            let Some(process) = &self.nodes[i].process else { continue };
            let standing = process.member().view().standing;
            if standing == StandingView::Quarantined {
                let member = self.nodes[i].id;
                let via = (i + 1) % self.nodes.len();
                for _ in 0..=self.plan.tickets.len() {
                    if self.attest_lost_host(via, i) {
                        self.wait(10 * SECOND);
                    }
                }
                self.command(via, Command::Readmit(member));
            }
        }
    }

    /// The lost host of `i` may have run tickets without a deadline. The operator verifies that it is dead,
    /// and attests that. True if there was such a ticket.
    pub(crate) fn attest_lost_host(&mut self, via: usize, i: usize) -> bool {
        let (site, Some(process)) = (self.nodes[i].id, &self.nodes[via].process) else { return false };
        let Some(ticket) = process.member().outlasting_silence(site) else { return false };
        let command = Command::AttestDead(site, Some(ticket), None);
        if !self.workload.open.values().any(|(open, ..)| *open == command) {
            self.command(via, command);
        }
        true
    }

    pub(crate) fn command_all(&mut self) {
        let sites: Vec<_> = self.plan.settings.sites().collect();
        for (k, site) in sites.iter().enumerate() {
            self.command(k, Command::Standby(*site, StandbyMode::Online));
        }
        self.turn_all_on(0);
        self.wait(5 * SECOND);
        let numbered: Vec<_> = self.plan.tickets.clone().into_iter().enumerate().collect();
        for tickets in numbered.chunks(self.at_once()) {
            for (k, ticket) in tickets {
                self.command(k % self.nodes.len(), Command::Resume(ticket.clone()));
            }
            self.wait_for_answers();
            tickets.iter().for_each(|(k, ticket)| self.grant_unless_wanted(*k, ticket, &sites));
        }
    }

    /// Clears the attributes that exclude sites. Works in batches, since a member limits its pending
    /// commands.
    fn turn_all_on(&mut self, via: usize) {
        let has_prerequisites = |ticket: &&TicketName| !self.plan.settings.prerequisites(ticket).is_empty();
        let tickets: Vec<_> = self.plan.tickets.iter().take_while(has_prerequisites).cloned().collect();
        for (group, tickets) in
            tickets.chunks(COMMANDS_AT_ONCE / self.plan.settings.sites().count()).enumerate()
        {
            if group > 0 {
                self.wait_for_answers();
            }
            self.turn_on(via, tickets);
        }
    }

    fn grant_unless_wanted(&mut self, k: usize, ticket: &TicketName, sites: &[MemberId]) {
        let managed =
            self.sees(0, ticket).is_some_and(|t| t.0.is_some_and(|wanted| wanted != Wanted::Revoked));
        if !managed {
            let able: Vec<_> =
                sites.iter().filter(|site| !self.plan.settings.excludes(ticket, **site)).collect();
            let site = *able[k % able.len()];
            self.grant((k + 1) % self.nodes.len(), ticket, site);
        }
    }

    /// Grants `ticket` to `site`. A follower is granted to the first site that accepts it.
    pub(crate) fn grant(&mut self, via: usize, ticket: &TicketName, site: MemberId) {
        let settings = &self.plan.settings;
        let follows = settings.dependencies.leader(ticket).is_some();
        let others: Vec<MemberId> = settings.sites().filter(|other| follows && *other != site).collect();
        for site in others.into_iter().chain([site]) {
            self.command(via, Command::Grant(ticket.clone(), site));
        }
    }

    fn revoke_all(&mut self) {
        for tickets in self.plan.tickets.clone().chunks(COMMANDS_AT_ONCE) {
            for (k, ticket) in tickets.iter().enumerate() {
                self.command(k % self.nodes.len(), Command::Revoke(ticket.clone()));
            }
            self.expect_free(tickets);
        }
    }

    /// Waits for the replies to one batch of commands. With many batches, it waits no longer than necessary.
    fn wait_for_answers(&mut self) {
        let few = self.plan.tickets.len() <= TICKETS_FEW;
        self.until(5 * SECOND, |world| !few && world.workload.open.is_empty());
    }

    /// The number of tickets in one batch of commands. With few tickets, each has its own batch.
    fn at_once(&self) -> usize {
        if self.plan.tickets.len() <= TICKETS_FEW { 1 } else { COMMANDS_AT_ONCE }
    }
}

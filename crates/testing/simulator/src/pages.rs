//! N1, N2, N3: members page for the outages that restarts and partitions cause, and a receiver that drops duplicates
//! compares the messages with what really runs (docs/dev/protocol.md, "Invariants").

mod pager;

use std::collections::{BTreeMap, BTreeSet};

use sitegate_assess::{Level, Notice};
use sitegate_protocol::TicketName;

use self::pager::Pager;
use crate::clock::{MS, SECOND, Time};
use crate::plan::KINDS_MAX;
use crate::world::World;

/// The pause between two assessments of a member.
const ASSESS_EVERY: Time = 500 * MS;
/// An outage of this length must page.
const PAGES_AFTER: Time = 15 * SECOND;
/// No member can know of an outage that is shorter than this: three heartbeats, and an assessment.
const NOTICED_AFTER: Time = 4 * SECOND;
/// One seed in so many is used, since every member is assessed all the time.
const SEEDS: u64 = 16;

/// The members' pagers, their receiver, and the truth.
#[derive(Default)]
struct OnCall {
    pagers: Vec<Pager>,
    /// The keys that have been received, each with whether it was an end.
    received: BTreeSet<(String, bool)>,
    /// The pages without an end.
    open: BTreeMap<String, Level>,
    /// Since when each ticket has run nowhere.
    down: BTreeMap<TicketName, Time>,
}

impl World {
    /// Plays some faults while the members page. The formation is calm, with every ticket held, before and after.
    pub(crate) fn test_pages(&mut self) {
        let is_sound = self.nodes.iter().all(|node| node.votes() && !node.disk.suspect)
            && self.agree_on_manual_tickets();
        let is_small = self.plan.tickets.len() <= KINDS_MAX && !self.plan.faults.reshapes;
        if self.plan.options.seed % SEEDS != 3 || !is_sound || !is_small || self.checks.is_violated() {
            return;
        }
        self.wait(10 * SECOND);
        let tickets = Vec::from_iter(self.plan.tickets.iter().filter(|it| self.runs_anywhere(it)).cloned());
        let mut on_call = OnCall::default();
        on_call.pagers.resize_with(self.nodes.len(), Pager::default);
        for _ in 0..6 {
            self.disturb();
            let until = self.time + self.rng.range(1, 45) * SECOND;
            while self.time < until {
                self.page(&mut on_call, &tickets);
            }
        }
        self.network.heal();
        self.start_all();
        self.wait(30 * SECOND);
        self.expect_all_vote(20 * SECOND + 4 * self.longest_lease());
        self.command_all();
        self.expect_all_held(self.aftermath_within());
        // The tickets have been down in the pause, unwatched.
        on_call.down.clear();
        let until = self.time + 300 * SECOND;
        while self.time < until && !on_call.open.is_empty() {
            self.page(&mut on_call, &[]);
        }
        // A formation may have a lasting warning, such as a prerequisite that only one site meets.
        if let Some(key) = on_call.open.keys().next().filter(|_| on_call.pagers.iter().all(Pager::is_content))
        {
            self.checks.violate("N2", self.time, format!("the page {key} has no end"));
        }
    }

    fn disturb(&mut self) {
        let (i, j) = (self.rng.index(self.nodes.len()), self.rng.index(self.nodes.len()));
        let mut cut = |j| {
            self.network.cut(i, j, Time::MAX);
            self.network.cut(j, i, Time::MAX);
        };
        match self.rng.range(0, 7) {
            0 => self.power_off(i),
            1 => self.kill_member(i),
            2 => cut(j),
            3 => (0..self.nodes.len()).for_each(cut),
            _ => {
                self.network.heal();
                self.start_all();
            }
        }
    }

    fn runs_anywhere(&self, ticket: &TicketName) -> bool {
        self.nodes.iter().any(|node| node.fence.running.keys().any(|it| it.as_str() == ticket.as_str()))
    }

    /// Lets the members assess once, and judges the receiver's state by these `tickets`.
    fn page(&mut self, on_call: &mut OnCall, tickets: &[TicketName]) {
        self.wait(ASSESS_EVERY);
        let now = self.time;
        let down = tickets.iter().filter(|it| !self.runs_anywhere(it));
        on_call.down = down.map(|it| (it.clone(), on_call.down.get(it).copied().unwrap_or(now))).collect();
        for i in 0..self.nodes.len() {
            for Notice { key, level, healthy_ms, cause } in self.assess(i, &mut on_call.pagers) {
                let is_end = healthy_ms.is_some();
                self.trace(i, || format!("{} {key}: {}", if is_end { "ends" } else { "pages" }, cause.text));
                if !on_call.received.insert((key.clone(), is_end)) {
                    continue;
                }
                if !is_end {
                    on_call.open.insert(key, level);
                    continue;
                }
                let is_its_outage = |(ticket, since): &(&TicketName, &Time)| {
                    let head = self.plan.settings.dependencies.head(ticket);
                    now - **since >= NOTICED_AFTER && key.starts_with(&format!("group:{head}:"))
                };
                if on_call.open.remove(&key).is_none() {
                    self.checks.violate("N2", now, format!("the end of {key} comes before its page"));
                } else if let Some((ticket, _)) = on_call.down.iter().find(is_its_outage) {
                    self.checks.violate("N3", now, format!("{key} ends while {ticket} is down"));
                }
            }
        }
        let is_watched =
            on_call.pagers.iter().any(|it| it.up_since.is_some_and(|at| now - at >= PAGES_AFTER));
        if let Some((ticket, _)) = on_call.down.iter().find(|(_, since)| now - **since >= PAGES_AFTER)
            && is_watched
            && !on_call.open.values().any(|level| *level == Level::Critical)
        {
            self.checks.violate(
                "N1",
                now,
                format!("{ticket} has been down for 15 s, and no critical page is open"),
            );
        }
    }
}

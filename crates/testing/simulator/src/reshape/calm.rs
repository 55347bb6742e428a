//! Membership changes during the calm phase: they must finish (L5), and cost no ticket (L2).

use std::collections::BTreeSet;

use sitegate_protocol::{
    Ballot, Command, Key, MemberChange, MemberStatus, Register, StandingView, Token, majority,
};

use crate::clock::{SECOND, Time};
use crate::world::World;

impl World {
    /// Ends the fault phase: pending membership commands time out, and frozen members get time to notice.
    pub(crate) fn end_reshaping(&mut self) {
        let is_change = |command: &Command| matches!(command, Command::Members(_) | Command::Configure(_));
        let open = self.workload.open.iter().filter(|(_, (command, ..))| is_change(command));
        open.map(|(id, _)| *id).collect::<Vec<_>>().into_iter().for_each(|id| self.time_out(id));
        self.wait(30 * SECOND);
        self.workload.open.retain(|_, (command, ..)| !is_change(command));
        self.restore_members();
    }

    /// L5: with no more faults, every change ends, and every machine can become a voter again.
    fn restore_members(&mut self) {
        let last = self.time + self.nodes.len() as u64 * self.change_within();
        while !self.until(SECOND, Self::is_restored) && !self.checks.is_violated() {
            if self.time > last {
                let views = self
                    .nodes
                    .iter()
                    .filter_map(|node| node.process.as_ref())
                    .map(|process| process.member().view());
                let stuck: Vec<_> =
                    views.map(|view| (view.me, view.epoch, view.standing, view.obstacle)).collect();
                let what = format!("the members do not settle: {stuck:?}; {:?}", self.checks.members.newest);
                return self.checks.violate("L5", self.time, what);
            }
            (0..self.nodes.len()).for_each(|i| self.restore(i));
        }
    }

    /// The time limit for a change: up to two recoveries, the lease waits after them, and the rounds of each
    /// step.
    fn change_within(&self) -> Time {
        30 * SECOND + self.aftermath_within() + 2 * self.longest_lease()
    }

    /// The administrator's next step towards making machine `i` a voter again.
    fn restore(&mut self, i: usize) {
        (0..self.nodes.len()).for_each(|from| self.shake_hands(from, i));
        self.install(i);
        let voters: Vec<usize> =
            (0..self.nodes.len()).filter(|&via| self.is_voter(via) && self.nodes[via].votes()).collect();
        if voters.is_empty() {
            return;
        }
        let via = *self.rng.pick(&voters);
        let id = self.nodes[i].id;
        let standing = self.nodes[i].process.as_ref().map(|process| process.member().view().standing);
        if standing == Some(StandingView::Quarantined) && self.refresh_member_list(i) {
            return self.restart(i); // it may have been calling only members that are gone
        }
        let is_leaving = self
            .checks
            .members
            .newest
            .as_ref()
            .is_some_and(|all| all.status(id) == Some(MemberStatus::Leaving));
        if standing == Some(StandingView::Quarantined) && self.attest_lost_host(via, i) {
            return;
        }
        let command = match &self.plan.manual {
            _ if self.checks.members.current_id(&self.nodes, i).is_none() => self.add(i),
            _ if self.is_voter(i) && standing == Some(StandingView::Quarantined) => Command::Readmit(id),
            Some(manual) if is_leaving => Command::RevokeAt(manual.ticket.clone(), id),
            _ => return,
        };
        if !self.workload.open.values().any(|(open, ..)| *open == command) {
            self.command(via, command);
        }
    }

    /// Whether every machine votes in one settled epoch, no other is proposed, and all have the same
    /// configuration.
    fn is_restored(&self) -> bool {
        let newest = self.checks.members.newest.as_ref();
        let mut versions = BTreeSet::new();
        let is_restored = |i: usize| {
            let (node, Some(process)) = (&self.nodes[i], &self.nodes[i].process) else { return false };
            let member = process.member();
            let view = process.member().view();
            let accepted = member.register_of(&Key::Identities).and_then(Register::accepted);
            let is_proposed = accepted
                .and_then(|accepted| accepted.value.membership())
                .is_some_and(|next| next.epoch() > view.epoch);
            versions.insert(view.revisions.last().map(|revision| revision.version));
            node.votes()
                && self.is_voter(i)
                && node.disk.durable.membership.as_ref() == newest
                && !is_proposed
        };
        let is_asked =
            self.workload.open.values().any(|(command, ..)| matches!(command, Command::Members(_)));
        (0..self.nodes.len()).all(is_restored)
            && versions.len() == 1
            && !is_asked
            && newest.is_none_or(|all| all.is_settled())
    }

    /// Removes a member that holds nothing and adds another, sometimes while the old one is dead.
    pub(crate) fn replace_member(&mut self) {
        let i = self.rng.index(self.nodes.len());
        // A holder runs nothing while it waits for a ticket that it comes after.
        let is_held = |ticket| self.holders(ticket).iter().any(|(holder, _)| *holder == i);
        let is_idle = self.nodes[i].fence.running.is_empty()
            && !self.plan.tickets.iter().any(|ticket| self.moves_itself(ticket) || is_held(ticket));
        if self.nodes.len() < 3 || !is_idle {
            return;
        }
        if self.rng.percent(50) {
            self.power_off(i);
        }
        let via = (i + 1) % self.nodes.len();
        let id = self.nodes[i].id;
        let removal = self.command(via, self.change(MemberChange::Remove(id)));
        self.until(self.change_within(), |world| {
            removal.is_none_or(|id| !world.workload.open.contains_key(&id))
        });
        // A ticket may have been moving to the member, or its claim may still stand.
        self.coverage.met("members", &if self.is_retired(i) { "Replaced" } else { "Kept" });
        self.boot(i);
        self.restore_members();
    }

    /// A majority is destroyed. The rest recovers, finds every ticket paused, and grows back.
    pub(crate) fn lose_majority(&mut self) {
        let n = self.nodes.len();
        let via = self.rng.index(n);
        let dead: Vec<usize> = (1..=n - majority(n) + 1).map(|k| (via + k) % n).collect();
        dead.iter().for_each(|&i| self.power_off(i));
        self.wait(self.plan.settings.timing.heartbeat.as_nanos() * 4 + SECOND);
        let ids: BTreeSet<_> = dead.iter().map(|&i| self.nodes[i].id).collect();
        for ticket in self.plan.resources().cloned().collect::<Vec<_>>() {
            let newest = self
                .checks
                .newest_token(&ticket)
                .filter(|token| ids.iter().any(|id| Ballot::of(*token).is_of(*id)));
            // The operator has verified that the lost members are dead.
            self.checks
                .attested
                .entry(ticket)
                .and_modify(|token| *token = newest.unwrap_or(Token(0)).max(*token))
                .or_insert(newest.unwrap_or(Token(0)));
        }
        let recovery = self.command(via, self.change(MemberChange::Recover(ids)));
        self.until(self.change_within(), |world| {
            recovery.is_none_or(|id| !world.workload.open.contains_key(&id))
        });
        let is_paused = |ticket| {
            self.nodes[via].process.as_ref()?.member().ticket_view(ticket).intent.map(|intent| intent.paused)
        };
        // A survivor that ran alone has had no reason to stop.
        let runs_alone = |ticket, i: usize| {
            let view = self.nodes[i].process.as_ref().map(|process| process.member().ticket_view(ticket));
            view.and_then(|view| view.local).is_some_and(|local| local.renews_itself)
        };
        let is_idle = self.plan.tickets.iter().all(|ticket| {
            is_paused(ticket) == Some(true) && self.holder(ticket).is_none_or(|(i, _)| runs_alone(ticket, i))
        });
        if !is_idle || !dead.iter().all(|&i| self.is_retired(i)) {
            return self.checks.violate(
                "L5",
                self.time,
                "the survivors have not recovered with every ticket paused".into(),
            );
        }
        self.coverage.met("members", &"Recovered");
        // Only one lost member returns, since several could be a majority of the old epoch.
        self.boot(dead[0]);
        self.restore_members();
    }
}

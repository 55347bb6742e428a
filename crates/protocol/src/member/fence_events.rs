//! What the fence daemon says, handed to the tickets that it concerns.

use alloc::boxed::Box;
use alloc::vec::Vec;

use sitegate_mutant::planted;

use super::Member;
use super::standing::Standing;
use super::tenure::Progress::{self, Running, Starting};
use crate::ids::{TicketName, Token};
use crate::key::Key;
use crate::note::{Bar, Note};
use crate::order::{FenceEvent, FenceReason, FenceReport, Order};
use crate::timer::Timer;
use sitegate_types::{Deadline, Now};

impl Member {
    pub(super) fn on_fence(&mut self, now: Now, event: FenceEvent) {
        self.fence.heard();
        if self.cx.standing == Standing::Retired {
            return self.on_fence_when_retired(event);
        }
        if self.on_manual_fence(now, &event) {
            return;
        }
        match event {
            FenceEvent::Up(reports) => self.on_fence_up(now, reports),
            FenceEvent::Down => self.fence.set_up(false),
            FenceEvent::Armed(ticket, token, deadline) => {
                self.on_armed(now, &ticket, token, deadline, Starting);
            }
            FenceEvent::Ready(ticket, token, deadline) => {
                self.on_armed(now, &ticket, token, deadline, Running);
            }
            FenceEvent::Extended { taken, refused } => self.on_extended(now, &taken, &refused),
            FenceEvent::Receipt(ticket, token) => {
                let (mut site, tickets) = self.site();
                site.on_receipt(now, &ticket, tickets.or_default(&ticket), token);
            }
            FenceEvent::Failing(ticket, token) => self.cx.note(Note::FenceFailing(ticket, token)),
            FenceEvent::ArmRefused(ticket, token) => {
                let (mut site, tickets) = self.site();
                if let Some(local) = tickets.get_mut(&ticket) {
                    site.on_arm_refused(now, &ticket, local, token);
                }
            }
            FenceEvent::Started(ticket, token, well) => {
                let (mut site, tickets) = self.site();
                if let Some(local) = tickets.get_mut(&ticket) {
                    site.on_started(now, &ticket, local, token, well);
                }
            }
            FenceEvent::Stopped(ticket, token, well) => {
                let (mut site, tickets) = self.site();
                if let Some(local) = tickets.get_mut(&ticket) {
                    site.on_stopped(now, &ticket, local, token, well);
                }
            }
        }
        if self.pulse.bar() == Some(Bar::Fence) {
            self.beat_again(now);
        }
    }

    /// A manual ticket has no deadline that would end it.
    fn on_fence_when_retired(&mut self, event: FenceEvent) {
        let FenceEvent::Up(reports) = event else { return };
        self.fence.set_up(true);
        for FenceReport { ticket, armed, .. } in reports {
            if let Some((token, _)) = armed.filter(|_| !planted!(RetiredKeepsRunning)) {
                self.cx.order(Order::Fence(ticket, token, FenceReason::Lost), None);
            }
        }
    }

    /// A connection to the fence daemon: what it knows against what this process believes.
    fn on_fence_up(&mut self, now: Now, reports: Vec<FenceReport>) {
        self.fence.set_up(true);
        for report in reports {
            let local = self.tickets.or_default(&report.ticket);
            local.report = Some(Box::new(report));
        }
        let all = self.tickets.names();
        self.dissolve_cohorts();
        let (mut site, tickets) = self.site();
        for ticket in all {
            if site.goes_by_people(&ticket, tickets.get(&ticket)) {
                site.reconcile_manual(now, &ticket, tickets.or_default(&ticket));
            } else {
                site.reconcile(&ticket, tickets.or_default(&ticket));
            }
        }
        self.drive_all(now);
    }

    /// Every tenure counts for itself, by what the fence daemon reports of it, until cohorts form anew.
    pub(super) fn dissolve_cohorts(&mut self) {
        for (id, cohort) in self.cx.cohorts.take_all() {
            self.cx.timers.cancel(&Timer::Cohort(id));
            for (ticket, _) in cohort.tickets().iter() {
                let tenure = self.tickets.get_mut(ticket).and_then(|local| local.state.tenure_mut());
                if let Some(tenure) = tenure {
                    tenure.cohort = None;
                    tenure.countdown = cohort.countdown;
                }
            }
        }
    }

    fn on_armed(
        &mut self,
        now: Now,
        ticket: &TicketName,
        token: Token,
        deadline: Deadline,
        progress: Progress,
    ) {
        let (mut site, tickets) = self.site();
        let Some(local) = tickets.get_mut(ticket) else { return };
        site.on_armed(ticket, local, token, deadline, progress);
        self.announce_tenure(ticket);
        self.extend_ticket(now, ticket);
        for id in self.commands.awaiting(ticket) {
            self.commands.drive(&mut self.cx, &mut self.proposer, &self.tickets, now, id);
        }
        self.drive(now, ticket);
    }

    /// Tells the others of a tenure once its fence daemon is armed.
    pub(super) fn announce_tenure(&mut self, ticket: &TicketName) {
        let tenure = self.tickets.get(ticket).and_then(|local| local.state.tenure());
        if tenure.is_some_and(|tenure| tenure.countdown.is_armed()) {
            self.cx.announce(&Key::Ownership(ticket.clone()));
        }
    }
}

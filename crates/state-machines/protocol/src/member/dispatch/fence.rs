//! Handles the fence daemon's events.

use alloc::boxed::Box;
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Arming, Now};

use crate::ids::TicketName;
use crate::key::Key;
use crate::member::leases::tenure::Progress;
use crate::member::manual::claims;
use crate::member::standing::Standing;
use crate::member::{Member, leases};
use crate::note::{Note, Suspension};
use crate::order::{FenceEvent, FenceReason, FenceReport, Order};

impl Member {
    pub(crate) fn on_fence(&mut self, now: Now, event: FenceEvent) {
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
            FenceEvent::Armed(arming) => self.on_armed(now, &arming, Progress::Starting),
            FenceEvent::Ready(arming) => self.on_armed(now, &arming, Progress::Running),
            FenceEvent::Extended { taken, refused } => self.renewer().on_extended(now, &taken, &refused),
            FenceEvent::Receipt(ticket, token) => {
                let (mut site, tickets) = self.site();
                site.on_receipt(now, &ticket, tickets.or_default(&ticket), token);
            }
            FenceEvent::Failing(ticket, token) => {
                self.fail_drills(now, &ticket);
                self.cx.note(Note::FenceFailing(ticket, token));
            }
            FenceEvent::Stray(ticket, runs) => {
                self.tickets.or_default(&ticket).is_stray = runs;
                if runs {
                    self.fail_drills(now, &ticket);
                }
                self.cx.drive_soon(now, &ticket);
            }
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
        if self.heartbeats.suspension() == Some(Suspension::Fence) {
            self.renewer().beat_again(now);
        }
    }

    /// Fences whatever is still armed at a retired member. A manual ticket has no deadline that would end it.
    fn on_fence_when_retired(&mut self, event: FenceEvent) {
        let FenceEvent::Up(reports) = event else { return };
        self.fence.set_up(true);
        for FenceReport { ticket, armed, .. } in reports {
            if let Some((token, _)) = armed.filter(|_| !planted!(RetiredKeepsRunning)) {
                self.cx.order(Order::Fence(ticket, token, FenceReason::Lost), None);
            }
        }
    }

    /// Fails any drill of `ticket` or of its leaders, because `ticket` has not stopped.
    fn fail_drills(&mut self, now: Now, ticket: &TicketName) {
        let leaders: Vec<TicketName> = self.cx.settings.dependencies.leaders(ticket).cloned().collect();
        for name in leaders.iter().chain([ticket]) {
            if let Some(local) = self.tickets.get_mut(name) {
                leases::drill::fail(&mut self.cx, now, name, local);
            }
        }
    }

    /// Reconciles this process's state with the fence daemon's after a new connection.
    fn on_fence_up(&mut self, now: Now, reports: Vec<FenceReport>) {
        self.fence.set_up(true);
        for report in reports {
            let local = self.tickets.or_default(&report.ticket);
            local.is_stray = report.is_stray();
            local.report = Some(Box::new(report));
        }
        let all = self.tickets.names();
        self.renewer().dissolve_cohorts();

        for ticket in all {
            if claims::is_manual_here(&self.cx, &ticket, self.tickets.get(&ticket)) {
                let (mut site, tickets) = self.manual_site();
                site.reconcile(now, &ticket, tickets.or_default(&ticket));
            } else {
                let (mut site, tickets) = self.site();
                site.reconcile(&ticket, tickets.or_default(&ticket));
            }
        }
        self.drive_all(now);
    }

    fn on_armed(&mut self, now: Now, arming: &Arming, progress: Progress) {
        let ticket = &arming.resource;
        let (mut site, tickets) = self.site();
        let Some(local) = tickets.get_mut(ticket) else { return };
        site.on_armed(local, arming, progress);
        self.announce_tenure(ticket);
        self.renewer().extend_ticket(now, ticket);
        for id in self.commands.awaiting(ticket) {
            self.commands.drive(&mut self.cx, &mut self.proposer, &self.tickets, now, id);
        }
        self.drive(now, ticket);
    }

    /// Announces a lease to the other members once the fence daemon is armed for it.
    pub(super) fn announce_tenure(&mut self, ticket: &TicketName) {
        let tenure = self.tickets.get(ticket).and_then(|local| local.state.tenure());
        if tenure.is_some_and(|tenure| tenure.countdown.is_armed()) {
            self.cx.announce(&Key::Ownership(ticket.clone()));
        }
    }
}

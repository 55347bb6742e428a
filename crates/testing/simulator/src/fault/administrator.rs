//! Administrators' edits of files: reloads that some daemons miss, member lists edited by hand, `init`
//! everywhere.

use sitegate_deadman::State;
use sitegate_protocol::{Event, Identity, MemberId, Plans, Role, Settings, Span};
use sitegate_sans_io::fence::Edit;

use super::Sequel;
use crate::clock::{SECOND, Time};
use crate::fence_request::Message;
use crate::node::{DeafDeputy, Disk};
use crate::world::{Happening, World};

impl World {
    pub(crate) fn on_sequel(&mut self, sequel: Sequel) {
        match sequel {
            Sequel::RestoreMembers(i) => {
                if self.nodes[i].edits.members.take().is_some() {
                    self.restart(i);
                }
            }
            Sequel::DeputyHears(i) if self.runs(i) => {
                self.nodes[i].edits.deputy = None;
                self.tell_site_pump(i, Message::Replanned);
            }
            Sequel::DeputyHears(_) => self.schedule(self.time + SECOND, Happening::Sequel(sequel)),
            Sequel::Reverse(id) => self.reverse(id),
            Sequel::Purge(forgotten) => self.forget_and_purge(forgotten),
            Sequel::Reshape => self.reshape(),
            Sequel::Apply(i, edition, version) => {
                let node = &mut self.nodes[i];
                node.settings.version = node.settings.version.max(version);
                // Once faults have ended, tickets no longer change from one edition to another.
                let kept = (self.calm && self.plan.editions.len() > 1).then(|| node.settings.clone());
                self.reload_with(i, kept.unwrap_or_else(|| self.plan.settings_of(self.nodes[i].id, edition)));
            }
        }
    }

    /// Starts a drill of a ticket that runs at `i`, or cancels the drill in progress.
    pub(super) fn drill(&mut self, i: usize) -> bool {
        let running: Vec<_> = self.nodes[i].fence.running.clone().into_iter().collect();
        let Some(process) = self.nodes[i].process.as_ref().filter(|_| !running.is_empty() && self.runs(i))
        else {
            return false;
        };
        let (ticket, token) = self.rng.pick(&running).clone();
        let is_on = process.member().ticket_view(&ticket).local.is_some_and(|local| local.drill);
        self.deliver(i, Event::Drill(ticket, token, !is_on));
        true
    }

    pub(crate) fn restart(&mut self, i: usize) {
        self.kill_member(i);
        self.schedule(self.time, Happening::StartMember { node: i });
    }

    /// The member at `i` reloads its files. It keeps its member list, committed version and known fence
    /// plans.
    pub fn reload_with(&mut self, i: usize, mut settings: Settings) {
        settings.local = self.nodes[i].settings.local.clone();
        settings.version = self.nodes[i].settings.version;
        settings.members.clone_from(&self.nodes[i].settings.members);
        self.nodes[i].settings = settings;
        self.deliver(i, Event::Reload(self.settings_in_use(i).into()));
    }

    /// The settings of `i`, with the member list from its file.
    pub(crate) fn settings_in_use(&self, i: usize) -> Settings {
        let node = &self.nodes[i];
        let members = node.edits.members.as_ref().unwrap_or(&node.settings.members).clone();
        Settings { members, ..node.settings.clone() }
    }

    /// Arbitrators are dropped from the list on some of the other machines.
    pub(super) fn shrink_member_list(&mut self, span: Time) -> bool {
        let sites = self.plan.settings.sites().count();
        let is_steady = (0..self.nodes.len()).all(|i| self.votes_for_good(i) && self.runs(i));
        if sites == self.nodes.len() || !is_steady || self.plan.faults.disks || self.plan.faults.reshapes {
            return false;
        }
        let kept = sites + self.rng.index(self.nodes.len() - sites);
        let edited: Vec<usize> = (0..kept).filter(|_| self.rng.percent(70)).collect();
        for &i in &edited {
            self.edit_members(i, kept);
            self.schedule(self.time + span, Happening::Sequel(Sequel::RestoreMembers(i)));
        }
        !edited.is_empty()
    }

    /// Restarts `i` with only the first `kept` members in its list.
    pub fn edit_members(&mut self, i: usize, kept: usize) {
        let members: Vec<(MemberId, Role)> = self.nodes[..kept].iter().map(|n| (n.id, n.role)).collect();
        self.trace(i, || format!("its formation.toml lists {kept} members"));
        self.nodes[i].edits.members = Some(members.into_iter().collect());
        self.restart(i);
    }

    /// Switches between the two plans, unless the edit would have to wait.
    pub fn replan(&mut self, i: usize) -> bool {
        let node = &mut self.nodes[i];
        let is_long = !node.edits.long_plan;
        let Some(pump) = node.fence.pump.as_mut() else { return false };
        let edit = Edit { is_longer: is_long, fits_others: true, ..Edit::default() };
        // A machine has one plan for all its tickets, so no ticket may be in the middle of fencing.
        let allows = |state: &State| !edit.waits(state) && !matches!(state, State::Fencing { .. });
        if !pump.deadman().views().all(|(_, view)| allows(&view.state)) {
            return false;
        }
        let schedule = self.plan.fence.stretched(is_long).schedule();
        for name in self.plan.resources() {
            assert!(pump.edit(name, edit, Some(&schedule)).is_ok(), "nothing is being fenced");
        }
        node.edits.long_plan = is_long;
        self.trace(i, || format!("the longer fence plan is in force: {is_long}"));
        self.tell_site_pump(i, Message::Replanned);
        true
    }

    /// The worst-case fencing time of the long or the short plan.
    fn fenced_within(&self, is_long: bool) -> Time {
        self.plan.fence.stretched(is_long).within(i64::from(self.plan.settings.timing.drift.ppm()))
    }

    /// Gives the site pump of `i` the plans in force. The pump passes any change on to the member.
    pub(crate) fn learn_plans(&mut self, i: usize) {
        let edits = &self.nodes[i].edits;
        let need = if edits.long_plan { self.fenced_within(true) + 100 } else { 0 };
        let unconfirmed = edits.deputy.as_ref().is_some_and(|deputy| deputy.long_plan != edits.long_plan);
        let plans = Plans {
            need: Span::from_nanos(need),
            unconfirmed,
            is_local: !self.plan.faults.disks,
            is_void: edits.is_void,
        };
        let local = &mut self.nodes[i].settings.local;
        if local.values().all(|ticket| ticket.plans == plans) {
            return;
        }
        local.values_mut().for_each(|ticket| ticket.plans = plans);
        let settings = self.settings_in_use(i);
        if let Some(process) = &mut self.nodes[i].process {
            process.site_pump.reconfigured(settings.into());
        }
    }

    /// Cuts off a deputy of site `i` for a while. It keeps the deadlines of the tickets that are running now.
    pub fn deafen_deputy(&mut self, i: usize, span: Time) -> bool {
        let node = &self.nodes[i];
        if !node.is_site() || node.edits.deputy.is_some() {
            return false;
        }
        let long_plan = node.edits.long_plan;
        let within = self.fenced_within(node.edits.long_plan);
        let running = node
            .fence
            .leases
            .iter()
            .filter(|(name, lease)| node.fence.running.get(*name) == Some(&lease.token));
        let kept = running.filter(|(name, lease)| {
            !self.plan.settings.is_manual(name) && !lease.deadline.has_passed(node.now(self.time))
        });
        let fenced_by = kept
            .map(|(name, lease)| {
                (name.clone(), (lease.token, node.clocks.when_passed(lease.deadline) + within))
            })
            .collect();
        self.trace(i, || format!("a deputy hears nothing for {span} ns"));
        self.nodes[i].edits.deputy = Some(DeafDeputy { long_plan, fenced_by });
        self.schedule(self.time + span, Happening::Sequel(Sequel::DeputyHears(i)));
        true
    }

    /// Stops every member, gives it a new store and restarts it. Fence daemons keep their state, and
    /// resources keep running.
    pub fn init_everywhere(&mut self) {
        self.old_machine = None;
        (0..self.nodes.len()).for_each(|i| self.kill_member(i));
        // Frames in flight are lost with the connections.
        self.run_until(self.time + self.plan.network.delay_max);
        for i in 0..self.nodes.len() {
            self.trace(i, || "init".into());
            let node = &mut self.nodes[i];
            node.settings.members.clone_from(&self.plan.settings.members);
            node.disk = Disk::new(Identity(u128::from(self.rng.next())));
            node.proof = None;
            self.schedule(self.time, Happening::StartMember { node: i });
        }
        self.checks.begin_formation(&self.plan);
    }
}

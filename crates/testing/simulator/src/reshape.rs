//! An administrator who changes the members and the configuration. Machines are reused: one whose member was
//! removed gets a new member later.

mod calm;

use std::collections::BTreeMap;
use std::sync::Arc;

use sitegate_protocol::{
    Command, Date, Draft, Event, Identity, MemberChange, MemberId, MemberRequest, MemberStatus, Profile,
    Revision,
};

use crate::clock::{MS, SECOND};
use crate::fault::Sequel;
use crate::node::{Disk, machine_name};
use crate::world::{Happening, World};

impl World {
    pub(crate) fn schedule_reshape(&mut self) {
        let at = self.time + self.rng.range(100 * MS, 3 * SECOND);
        self.schedule(at, Happening::Sequel(Sequel::Reshape));
    }

    /// Performs one random change, regardless of other faults.
    pub(crate) fn reshape(&mut self) {
        if self.calm {
            return;
        }
        self.schedule_reshape();
        let [via, i] = [(); 2].map(|()| self.rng.index(self.nodes.len()));
        self.shake_hands(via, i);
        for i in 0..self.nodes.len() {
            if self.rng.percent(60) {
                self.install(i);
            }
        }
        let command = match (self.rng.range(0, 10), self.checks.members.current_id(&self.nodes, i)) {
            (0..2, _) => self.configure(via),
            (2, Some(id)) => self.change(MemberChange::Readdress(id, vec![self.time.to_string()])),
            (3..7, Some(id)) => self.change(MemberChange::Remove(id)),
            _ => {
                let vacant =
                    (0..self.nodes.len()).find(|&i| self.checks.members.current_id(&self.nodes, i).is_none());
                self.add(vacant.unwrap_or(i))
            }
        };
        self.command(via, command);
    }

    /// Forgets a ticket, and purges it a little later, whatever happens to it in between.
    pub(crate) fn forget_and_purge(&mut self, forgotten: Option<usize>) {
        if self.calm {
            return;
        }
        let via = forgotten.unwrap_or_else(|| self.rng.index(self.nodes.len()));
        if forgotten.is_some() {
            self.command(via, self.change(MemberChange::Purge(self.plan.resources().cloned().collect())));
        } else {
            let ticket = self.rng.pick(&self.plan.tickets).clone();
            self.command(via, Command::Forget(ticket));
        }
        let at = self.time + self.rng.range(100 * MS, 4 * SECOND);
        self.schedule(at, Happening::Sequel(Sequel::Purge(forgotten.is_none().then_some(via))));
    }

    /// The command for `change`, with the members that the formation was bootstrapped with.
    pub fn change(&self, change: MemberChange) -> Command {
        let listed: BTreeMap<MemberId, Profile> =
            self.nodes.iter().enumerate().map(|(i, node)| (node.id, self.profile(i))).collect();
        Command::Members(Box::new(MemberRequest { change, listed, dry_run: false }))
    }

    /// The command that adds node `i` to the formation.
    pub fn add(&self, i: usize) -> Command {
        self.change(MemberChange::Add(self.profile(i), None))
    }

    fn profile(&self, i: usize) -> Profile {
        Profile { name: machine_name(i), role: self.nodes[i].role, addresses: Vec::new() }
    }

    /// The command that replaces the configuration known at `via`. Its text starts with an edition number.
    pub fn configure(&mut self, via: usize) -> Command {
        let known =
            self.nodes[via].process.as_ref().and_then(|process| process.member().view().revisions.pop());
        let text = format!("{} {}", self.rng.index(self.plan.editions.len()), self.rng.next());
        Command::Configure(Arc::new(Draft {
            replaces: known.map_or(0, |known| known.version),
            text,
            at: Date(0),
        }))
    }

    /// The daemon at `i` applies a committed configuration.
    pub(crate) fn apply_revision(&mut self, i: usize, revision: &Revision) {
        if let Some(edition) = revision.text.split(' ').next().and_then(|number| number.parse().ok()) {
            self.schedule(self.time, Happening::Sequel(Sequel::Apply(i, edition, revision.version)));
        }
    }

    /// Two daemons connect, and `from` presents its members.
    pub(crate) fn shake_hands(&mut self, from: usize, to: usize) {
        let are_connected =
            self.runs(from) && !self.network.is_cut(from, to, self.time) && self.nodes[to].process.is_some();
        if let Some(membership) =
            self.nodes[from].disk.durable.membership.clone().filter(|_| are_connected && from != to)
        {
            self.deliver(to, Event::Membership(membership));
        }
    }

    /// Sets machine `i` up for the member that was added under its name, if there is a new one.
    pub fn install(&mut self, i: usize) {
        let Some(membership) = self.checks.members.newest.clone() else { return };
        let joins =
            |id: &MemberId| *id != self.nodes[i].id && membership.status(*id) == Some(MemberStatus::Joining);
        let Some(id) = membership.named(&machine_name(i)).filter(joins) else { return };
        self.power_off(i);
        self.old_machine.take_if(|old_machine| old_machine.node == i);
        self.drop_frames_to(i);
        self.plan.settings.members.remove(&self.nodes[i].id);
        self.plan.settings.members.insert(id, self.nodes[i].role);
        let node = &mut self.nodes[i];
        node.id = id;
        node.disk = Disk::new(Identity(u128::from(self.rng.next())));
        node.proof = None;
        node.settings.me = id;
        self.refresh_member_list(i);
        self.checks.installed(i);
        self.coverage.met("members", &"Installed");
        self.trace(i, || "is installed".into());
        self.schedule(self.time, Happening::Boot { node: i });
    }

    /// Writes the current members into the file of `i`, if it is one of them. True if the file changed.
    fn refresh_member_list(&mut self, i: usize) -> bool {
        let Some(membership) = self.checks.members.newest.as_ref().filter(|_| !self.is_retired(i)) else {
            return false;
        };
        let members = membership.members.iter().map(|(id, entry)| (*id, entry.profile.role)).collect();
        std::mem::replace(&mut self.nodes[i].settings.members, members) != self.nodes[i].settings.members
    }

    /// Whether the member at `i` is a voter, according to the newest membership in any store.
    pub(crate) fn is_voter(&self, i: usize) -> bool {
        let newest = self.checks.members.newest.as_ref();
        newest.is_none_or(|membership| membership.status(self.nodes[i].id) == Some(MemberStatus::Voter))
    }

    /// Whether the member at `i` was removed or replaced, so that its state no longer matters.
    pub(crate) fn is_retired(&self, i: usize) -> bool {
        self.checks.members.current_id(&self.nodes, i) != Some(self.nodes[i].id)
    }
}

//! I14, and I13 for commands about members and configuration. They are checked whenever a store has new
//! members.

use std::sync::Arc;

use sitegate_protocol::{Command, Done, Key, MemberChange, MemberStatus, Membership, Register};

use super::voters::{Machines, Voters};
use crate::node::machine_name;
use crate::world::World;

impl World {
    /// Checks the members after a commit of the store of `i`.
    pub(super) fn check_members(&mut self, i: usize) {
        let Some(next) = self.nodes[i].disk.durable.membership.clone() else { return };
        let before = self.checks.members.newest.clone();
        if before.as_ref().is_some_and(|before| before.rank() >= next.rank()) {
            return;
        }
        let [old, new] =
            [before.as_deref(), Some(&next)].map(|members| Voters::of(members, self.nodes.len()));
        let broken = if next.recoveries > before.as_ref().map_or(0, |before| before.recoveries) {
            self.checks.members.recovered_in = next.epoch();
            let survivors =
                self.nodes.iter().filter(|node| next.status(node.id) == Some(MemberStatus::Voter));
            self.checks.choices.keep_only(&survivors.map(|node| &node.disk.durable).collect::<Vec<_>>());
            None
        } else if old.distance(new) > 0 {
            self.lost_by_change(old, &next)
                .or_else(|| (old.distance(new) > 1).then(|| "two voters change at once".into()))
        } else {
            self.run_by_retired(before.as_deref(), &next)
        };
        if old.distance(new) > 0 {
            self.checks.members.voters_since = next.epoch();
        }
        if let Some(what) = broken.or_else(|| self.reused_id(&next)) {
            self.checks.violate("I14", self.time, format!("in epoch {}, {what}", next.epoch().0));
        }
        self.coverage.met("members", &next.phase);
        if before.map_or(0, |before| before.purged.len()) < next.purged.len() {
            self.coverage.met("members", &"Purged");
        }
        self.checks.choices.purged(&next.purged);
        self.checks.members.newest = Some(next);
    }

    /// A value that earlier voters chose or proposed, and that the majorities of `next` could miss.
    fn lost_by_change(&self, voters: Voters, next: &Membership) -> Option<String> {
        let earlier = self.checks.members.recovered_in..self.checks.members.voters_since;
        self.checks.choices.proposed_in(earlier).find_map(|(key, ballot, chosen)| {
            let knows = |i: &usize| {
                let disk = &self.nodes[*i].disk;
                let known = disk.durable.registers.get(key).and_then(Register::accepted);
                // A member that has forgotten the value recovers it before it votes.
                disk.suspect || known.is_some_and(|known| known.ballot >= ballot)
            };
            let knowing: Machines = (0..self.nodes.len()).filter(knows).collect();
            if chosen && *key != Key::Identities && !voters.has_majority(knowing) {
                return Some(format!("no majority knows {key:?} at {ballot}"));
            }
            (ballot.round() > next.floor).then(|| format!("the floor is below {key:?} at {ballot}"))
        })
    }

    /// A ticket that still runs at a site that `next` retires.
    fn run_by_retired(&self, before: Option<&Membership>, next: &Membership) -> Option<String> {
        let leaves = |id| {
            before.is_some_and(|all| all.status(id) == Some(MemberStatus::Leaving))
                && next.status(id).is_none()
        };
        let running = self.nodes.iter().filter(|node| leaves(node.id)).flat_map(|node| &node.fence.running);
        let mut running = running.filter(|(ticket, token)| {
            !self.is_attested(ticket, **token) && !self.checks.unasked.contains(*ticket)
        });
        running.next().map(|(ticket, _)| format!("a site is retired while it runs {ticket}"))
    }

    fn reused_id(&mut self, next: &Arc<Membership>) -> Option<String> {
        let names = &mut self.checks.members.names;
        let reused = next.members.iter().find(|(id, entry)| {
            names.get(id).is_some_and(|(name, retired)| *retired || *name != entry.profile.name)
        });
        let reused = reused.map(|(id, _)| format!("{id:?} is used again"));
        names.extend(next.members.iter().map(|(id, entry)| (*id, (entry.profile.name.clone(), false))));
        names.extend(next.retired.iter().map(|(id, profile)| (*id, (profile.name.clone(), true))));
        reused
    }

    /// Checks a command about members or configuration that is reported as done.
    pub(crate) fn check_change_report(&mut self, command: &Command, done: &Done) {
        let is_true = match (command, done) {
            (Command::Configure(draft), Done::Configured(version)) => {
                let known = self.checks.members.texts.entry(*version).or_insert_with(|| draft.text.clone());
                *known == draft.text && *version == draft.replaces + 1
            }
            (Command::Members(request), Done::Members(members)) => match &request.change {
                MemberChange::Add(profile, _) => {
                    let machine = (0..self.nodes.len()).find(|i| machine_name(*i) == profile.name);
                    members.is_settled()
                        && machine
                            .is_some_and(|i| Voters::of(Some(members), self.nodes.len()).machines.contains(i))
                }
                MemberChange::Remove(id) => {
                    self.checks.members.newest.as_ref().is_some_and(|all| all.status(*id).is_none())
                }
                MemberChange::Readdress(..) | MemberChange::Recover(_) | MemberChange::Purge(_) => true,
            },
            _ => true,
        };
        if !is_true {
            self.checks.violate(
                "I13",
                self.time,
                format!("{command:?} is reported as {done:?}, which is not so"),
            );
        }
    }
}

//! The results that administrators were shown, and the pending commands that may still undo them.

use std::collections::BTreeMap;

use sitegate_protocol::{Change, Command, MemberId, StandbyMode, TicketName, Token};

use crate::clock::Time;
use crate::plan::{OFF, STATE};

/// The desired states that no member may act against, each with the time since when.
#[derive(Default)]
pub(crate) struct DesiredStates {
    /// Tickets whose revoke was confirmed, until the next grant is given.
    revoked: BTreeMap<TicketName, Time>,
    /// The tickets that are certainly paused, until a command allows leases again. The next field has the
    /// sites on standby.
    paused: BTreeMap<TicketName, Time>,
    standing_by: BTreeMap<MemberId, Time>,
    /// The tickets whose prerequisite certainly fails at a site.
    off: BTreeMap<(TicketName, MemberId), Time>,
    /// Until when an earlier grant, resume or online may have taken effect.
    granted: BTreeMap<TicketName, Time>,
    resumed: BTreeMap<TicketName, Time>,
    forgotten: BTreeMap<TicketName, Time>,
    online: BTreeMap<MemberId, Time>,
    on: BTreeMap<(TicketName, MemberId), Time>,
    /// When a command about a ticket last ended.
    ended: BTreeMap<TicketName, Time>,
    /// The leases that were reported as held, until the next command about their ticket.
    pub(crate) held: BTreeMap<TicketName, Token>,
    /// Sites that were reported to have given a manual ticket up, until the next command about it.
    pub(super) given_up: BTreeMap<TicketName, MemberId>,
    pub(super) unleased: Unleased,
}

/// The services that hosts run under their own units, through any reboot.
#[derive(Default)]
pub(super) struct Unleased {
    pub(super) running: BTreeMap<TicketName, MemberId>,
    /// When each site has last stopped each service. A hand-back that began earlier starts nothing.
    pub(super) stopped: BTreeMap<(TicketName, MemberId), Time>,
}

impl DesiredStates {
    /// Records a command, which may allow a lease to begin again.
    pub(crate) fn given(&mut self, command: &Command, time: Time) {
        if let Some(ticket) = command.ticket() {
            self.held.remove(ticket);
            self.given_up.remove(ticket);
        }
        match command {
            Command::Grant(ticket, _) | Command::GrantUnasked(ticket, _) => {
                self.revoked.remove(ticket);
            }
            Command::Resume(ticket) => drop(self.paused.remove(ticket)),
            Command::Forget(ticket) => {
                self.paused.remove(ticket);
                self.off.retain(|(of, _), _| of != ticket);
            }
            Command::Standby(site, StandbyMode::Online) => drop(self.standing_by.remove(site)),
            Command::Attribute(ticket, site, change) if lifts(change) => {
                self.off.remove(&(ticket.clone(), *site));
            }
            _ => {}
        }
        self.may_have_come_true(command, time);
    }

    /// Records that a command was answered, or that its process has died, so that it may have taken effect at
    /// any time until now. It cannot later: a dead process proposes nothing, and its earlier proposals lie
    /// below every ballot of a later chosen desired state (docs/dev/protocol.md, "Confirming a command").
    pub(crate) fn may_have_come_true(&mut self, command: &Command, time: Time) {
        match command {
            Command::Grant(ticket, _) | Command::GrantUnasked(ticket, _) => {
                self.granted.insert(ticket.clone(), time);
            }
            Command::Resume(ticket) => drop(self.resumed.insert(ticket.clone(), time)),
            Command::Forget(ticket) => drop(self.forgotten.insert(ticket.clone(), time)),
            Command::Standby(site, StandbyMode::Online) => drop(self.online.insert(*site, time)),
            Command::Attribute(ticket, site, change) if lifts(change) => {
                self.on.insert((ticket.clone(), *site), time);
            }
            _ => {}
        }
    }

    /// Records that no member works on `command` any more. Returns when that last happened to a command about
    /// the same ticket.
    pub(crate) fn ended(&mut self, command: &Command, time: Time) -> Option<Time> {
        self.may_have_come_true(command, time);
        self.ended.insert(command.ticket()?.clone(), time)
    }

    /// Records that a command that was given at `given` is answered as done, while those in `open` are not
    /// answered.
    pub(crate) fn confirmed<'a>(
        &mut self,
        command: &Command,
        given: Time,
        time: Time,
        mut open: impl Iterator<Item = &'a Command>,
    ) {
        let since = |at: Option<&Time>| at.is_some_and(|at| *at >= given);
        match command {
            Command::Revoke(ticket) | Command::Forget(ticket) => {
                let undone = since(self.granted.get(ticket))
                    || open.any(
                        |c| matches!(c, Command::Grant(t, _) | Command::GrantUnasked(t, _) if t == ticket),
                    );
                if !undone {
                    self.revoked.insert(ticket.clone(), time);
                }
            }
            Command::Pause(ticket) => {
                let undone = since(self.resumed.get(ticket))
                    || since(self.forgotten.get(ticket))
                    || open.any(|c| matches!(c, Command::Resume(t) | Command::Forget(t) if t == ticket));
                if !undone {
                    self.paused.insert(ticket.clone(), time);
                }
            }
            Command::Standby(site, StandbyMode::Vacate | StandbyMode::Keep) => {
                let undone = since(self.online.get(site))
                    || open.any(|c| matches!(c, Command::Standby(s, StandbyMode::Online) if s == site));
                if !undone {
                    self.standing_by.insert(*site, time);
                }
            }
            Command::Attribute(ticket, site, change) if is_off(change) => {
                let at = (ticket.clone(), *site);
                let is_on = |command: &Command| matches!(command, Command::Attribute(t, s, change) if lifts(change) && (t, s) == (&at.0, &at.1));
                let clears = |command: &Command| {
                    is_on(command) || matches!(command, Command::Forget(t) if t == ticket)
                };
                if !since(self.on.get(&at)) && !since(self.forgotten.get(ticket)) && !open.any(clears) {
                    self.off.insert(at, time);
                }
            }
            _ => {}
        }
    }

    /// Since when `ticket` is revoked for certain.
    pub(super) fn revoked_since(&self, ticket: &TicketName) -> Option<Time> {
        self.revoked.get(ticket).copied()
    }

    /// Since when no round that begins may give `ticket` to `site`.
    pub(super) fn off_since(&self, ticket: &TicketName, site: MemberId) -> Option<Time> {
        self.off.get(&(ticket.clone(), site)).copied()
    }

    /// Since when no lease of `ticket` may begin at `site`.
    pub(super) fn none_allowed_since(&self, ticket: &TicketName, site: MemberId) -> Option<Time> {
        let revoked = self.revoked.get(ticket);
        revoked.max(self.paused.get(ticket)).max(self.standing_by.get(&site)).copied()
    }
}

fn lifts(change: &Change) -> bool {
    change.name == STATE && !is_off(change)
}

fn is_off(change: &Change) -> bool {
    change.value.as_deref() == Some(OFF)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticket() -> TicketName {
        TicketName::new("t").unwrap()
    }

    #[test]
    fn a_grant_that_died_unanswered_may_undo_the_revoke_that_was_open_with_it() {
        let grant = Command::Grant(ticket(), MemberId::new(1).unwrap());
        let revoke = Command::Revoke(ticket());
        let mut desired_states = DesiredStates::default();
        desired_states.given(&grant, 5);
        desired_states.may_have_come_true(&grant, 20); // its process is killed
        desired_states.confirmed(&revoke, 10, 30, [].iter());
        assert!(desired_states.revoked.is_empty());
        desired_states.confirmed(&revoke, 25, 40, [].iter());
        assert_eq!(desired_states.revoked.get(&ticket()), Some(&40), "a later revoke is above all of it");
    }
}

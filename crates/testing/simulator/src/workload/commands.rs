//! Issues administrators' commands, and checks that their replies are true.

use sitegate_protocol::{
    Caller, Change, Command, CommandId, CommandRefusal, Date, Done, Event, Key, MemberId, OnlyIf, Ownership,
    Register, Reply, Revocation, Role, StandbyMode, StandingView, TicketName, Value, Wanted,
};

use crate::clock::{MS, SECOND};
use crate::fault::Sequel;
use crate::node::Process;
use crate::plan::{OFF, STATE};
use crate::world::{Happening, World};

impl World {
    pub(crate) fn schedule_command(&mut self) {
        let at = self.time + self.rng.range(1, 2 * self.plan.faults.commands_every);
        self.schedule(at, Happening::Command);
    }

    pub(crate) fn give_command(&mut self) {
        if self.calm {
            return;
        }
        self.schedule_command();
        if self.plan.manual.is_some() && self.rng.percent(30) {
            return self.command_manual();
        }
        self.give_conditional_commands();
        let via = self.rng.index(self.nodes.len());
        let command = self.draw_change().unwrap_or_else(|| self.draw_command());
        self.command_impatiently(via, command);
    }

    /// Issues a command. Sometimes its caller gives up early and issues the opposite.
    fn command_impatiently(&mut self, via: usize, command: Command) {
        if let Some(id) = self.command(via, command).filter(|_| self.rng.percent(20)) {
            let most = *self.rng.pick(&[50 * MS, 500 * MS, 3 * SECOND]);
            let at = self.time + self.rng.range(0, most);
            self.schedule(at, Happening::Sequel(Sequel::Reverse(id)));
        }
    }

    /// The caller of a command stops waiting. Once its member has seen that, the command must not undo a
    /// later one. Until then it stays open for the observer.
    pub fn time_out(&mut self, id: CommandId) {
        let Some(&(_, via, _)) = self.workload.open.get(&id) else { return };
        let is_idle = |process: &Process| !process.pump.is_committing() && process.inbox.is_empty();
        let at_once = self.runs(via) && self.nodes[via].process.as_ref().is_some_and(is_idle);
        self.trace(via, || format!("nobody waits for {id:?} any more"));
        self.deliver(via, Event::Abandon(id));
        if at_once && let Some((command, ..)) = self.workload.open.remove(&id) {
            self.checks.desired_states.ended(&command, self.time);
        }
    }

    /// Times out a pending command, and issues its opposite at a random member.
    pub(crate) fn reverse(&mut self, id: CommandId) {
        let Some((command, ..)) = self.workload.open.get(&id).filter(|_| !self.calm).cloned() else { return };
        self.time_out(id);
        let sites: Vec<MemberId> = self.plan.settings.sites().collect();
        let opposite = match command {
            Command::Grant(ticket, _) | Command::GrantUnasked(ticket, _) => Command::Revoke(ticket),
            Command::Move(ticket, _) if self.rng.percent(50) => Command::Revoke(ticket),
            Command::Move(ticket, _) => Command::Move(ticket, *self.rng.pick(&sites)),
            Command::Revoke(ticket) | Command::RevokeWith(ticket, _) | Command::Forget(ticket) => {
                Command::Grant(ticket, *self.rng.pick(&sites))
            }
            Command::RevokeAt(ticket, site) => Command::Grant(ticket, site),
            Command::Pause(ticket) => Command::Resume(ticket),
            Command::Resume(ticket) => Command::Pause(ticket),
            Command::Standby(site, StandbyMode::Online) => Command::Standby(site, StandbyMode::Vacate),
            Command::Standby(site, _) => Command::Standby(site, StandbyMode::Online),
            Command::Attribute(ticket, site, change) => {
                state(ticket, site, Some(if change.value.as_deref() == Some(OFF) { "on" } else { OFF }))
            }
            Command::AttestDead(..)
            | Command::Readmit(_)
            | Command::HandBack(..)
            | Command::Inspect(_)
            | Command::ReadAttributes(..)
            | Command::Members(_)
            | Command::Configure(_) => return,
        };
        let via = self.rng.index(self.nodes.len());
        self.time += 1; // so that this command is the later one
        self.command(via, opposite);
    }

    /// Attests to a voting member that site `i` is dead, for a ticket that the site's disk shows as held.
    pub(crate) fn attest(&mut self, i: usize) {
        let registers = &self.nodes[i].disk.durable.registers;
        let site = self.nodes[i].id;
        let held = registers.iter().find_map(|(key, register)| {
            let tenancy = register.accepted()?.value.ownership()?.held()?;
            key.ticket().filter(|_| tenancy.site == site).cloned()
        });
        let via = (0..self.nodes.len()).find(|&via| self.nodes[via].votes());
        if let (Some(ticket), Some(via)) = (held, via.filter(|_| !self.calm)) {
            self.command(via, Command::AttestDead(site, Some(ticket), None));
        }
    }

    /// Issues a command for the manual ticket at a random member, which relays it to the site.
    fn command_manual(&mut self) {
        let Some(manual) = self.plan.manual.clone() else { return };
        let sites: Vec<usize> = (0..self.nodes.len()).filter(|&i| self.nodes[i].is_site()).collect();
        let site = self.nodes[*self.rng.pick(&sites)].id;
        let via = self.rng.index(self.nodes.len());
        let command = match self.rng.range(0, 10) {
            0..2 => Command::Revoke(manual.ticket),
            2 => Command::RevokeAt(manual.ticket, site),
            3 | 5 => Command::Move(manual.ticket, site),
            4 if manual.unasked => Command::GrantUnasked(manual.ticket, site),
            _ => Command::Grant(manual.ticket, site),
        };
        self.command_impatiently(via, command);
    }

    /// Draws a change of an attribute, if tickets have conditions.
    fn draw_change(&mut self) -> Option<Command> {
        let ticket = self.plan.tickets.first()?;
        if self.plan.settings.prerequisites(ticket).is_empty() || !self.rng.percent(30) {
            return None;
        }
        let ticket = self.rng.pick(&self.plan.tickets).clone();
        let sites: Vec<_> = self.plan.settings.sites().collect();
        let value = *self.rng.pick(&[Some(OFF), Some("on"), None]);
        Some(state(ticket, *self.rng.pick(&sites), value))
    }

    /// Resets the attributes that keep sites from these tickets.
    pub(crate) fn turn_on(&mut self, via: usize, tickets: &[TicketName]) {
        let sites: Vec<_> = self.plan.settings.sites().collect();
        for ticket in tickets {
            for site in &sites {
                self.command(via, state(ticket.clone(), *site, Some("on")));
            }
        }
    }

    fn draw_command(&mut self) -> Command {
        let ticket = self.rng.pick(&self.plan.tickets).clone();
        let sites: Vec<_> = self.nodes.iter().filter(|n| n.role == Role::Site).map(|n| n.id).collect();
        let site = *self.rng.pick(&sites);
        match self.rng.range(0, 100) {
            0..40 => Command::Grant(ticket, site),
            40..49 => Command::Revoke(ticket),
            49..52 => {
                let token = self.checks.desired_states.held.get(&ticket).copied();
                Command::RevokeWith(ticket, Revocation { token, skips_stop: true })
            }
            52..55 => Command::Forget(ticket),
            55..70 => Command::Move(ticket, site),
            70..74 => Command::Pause(ticket),
            74..82 => Command::Resume(ticket),
            82..85 => Command::Standby(site, StandbyMode::Vacate),
            85..87 => Command::Standby(site, StandbyMode::Keep),
            87..95 => Command::Standby(site, StandbyMode::Online),
            95..96 => Command::AttestDead(site, Some(ticket), None),
            _ => {
                let member = self.nodes[self.rng.index(self.nodes.len())].id;
                Command::Readmit(member)
            }
        }
    }

    /// Issues `command` at node `via`, if a member runs there.
    pub fn command(&mut self, via: usize, command: Command) -> Option<CommandId> {
        if self.nodes[via].process.is_none() || !self.is_honest(&command) {
            return None;
        }
        self.workload.next += 1;
        let id = CommandId(self.workload.next);
        // Moving a manual ticket is a revoke followed by a grant, regardless of requests in between.
        let desired = match &command {
            Command::Move(ticket, site) if self.plan.settings.is_manual(ticket) => {
                Command::Grant(ticket.clone(), *site)
            }
            Command::RevokeWith(ticket, _) => Command::Revoke(ticket.clone()),
            _ => command.clone(),
        };
        self.note_unleased_stop(via, &command);
        self.checks.desired_states.given(&desired, self.time);
        if let Command::GrantUnasked(ticket, _) = &command {
            self.checks.unasked.insert(ticket.clone());
        }
        self.workload.open.insert(id, (desired, via, self.time));
        self.trace(via, || format!("command {id:?} {command:?}"));
        let request = self.rng.next();
        self.record_access(id, &command, request);
        let caller = Caller { who: "simulator".into(), reason: String::new(), request, ..Caller::default() };
        self.deliver(via, Event::Command(id, command, caller));
        Some(id)
    }

    /// Whether an attestation is true: the site has no power, and had none when the operator checked. Only
    /// then may its tickets be taken over.
    fn is_honest(&mut self, command: &Command) -> bool {
        let Command::AttestDead(site, Some(ticket), _) = command else { return true };
        let Some(i) = self.nodes.iter().position(|n| n.id == *site) else { return false };
        // A machine whose disk was wiped has lost power before, and stands for a new host.
        let standing = self.nodes[i].process.as_ref().map(|process| process.member().view().standing);
        if self.nodes[i].up && standing != Some(StandingView::Quarantined) {
            return false;
        }
        let keys = [Key::Ownership(ticket.clone()), Key::Claim(ticket.clone(), *site)];
        let held =
            self.nodes.iter().flat_map(|n| keys.iter().filter_map(|key| n.disk.durable.registers.get(key)));
        let tokens = held.filter_map(|r: &Register| match r.accepted().map(|a| &a.value) {
            Some(Value::Ownership(Ownership::Held(t))) if t.site == *site => Some(t.token),
            Some(Value::Claim(claim)) if claim.held => Some(claim.token),
            _ => None,
        });
        if let Some(newest) = tokens.max() {
            let attested = self.checks.attested.entry(ticket.clone()).or_insert(newest);
            *attested = newest.max(*attested);
        }
        true
    }

    pub(crate) fn replied(&mut self, i: usize, id: CommandId, reply: &Reply) {
        if matches!(reply, Reply::Recorded) {
            return;
        }
        self.check_access(id, reply);
        let Some((command, _, given)) = self.workload.open.remove(&id) else { return };
        let before = self.checks.desired_states.ended(&command, self.time);
        match reply {
            Reply::Done(done) => {
                self.workload.done += 1;
                self.coverage.met("done", &command);
                self.check_change_report(&command, done);
                self.check_unleased_start(i, &command, given);
                let mut others = self.workload.open.values().map(|(other, ..)| other.ticket());
                if before < Some(given) && others.all(|ticket| ticket != command.ticket()) {
                    self.check_report(&command, done);
                }
                // If the ticket is held by then, a later request has overtaken the revoke.
                let holds = match &command {
                    Command::Revoke(ticket) => {
                        matches!(done, Done::Free(_)) && !self.outlives_manual_revoke(ticket)
                    }
                    _ => true,
                };
                if holds {
                    let open = self.workload.open.values().map(|(command, ..)| command);
                    self.checks.desired_states.confirmed(&command, given, self.time, open);
                }
            }
            Reply::Refused(CommandRefusal::Members(obstacle)) => self.coverage.met("obstacle", obstacle),
            Reply::Refused(refusal) => self.coverage.met("refusal", refusal),
            Reply::Recorded => {}
        }
    }

    /// Whether the manual ticket still has a majority grant from a time when some file had it as a leased
    /// ticket. A revoke at one site leaves such a grant in place.
    fn outlives_manual_revoke(&self, ticket: &TicketName) -> bool {
        let key = Key::Intent(ticket.clone());
        let desired_states =
            self.nodes.iter().filter_map(|node| node.disk.durable.registers.get(&key)?.accepted());
        let last =
            desired_states.max_by_key(|desired| desired.ballot).and_then(|desired| desired.value.intent());
        self.plan.settings.is_manual(ticket) && last.is_some_and(|intent| intent.wanted != Wanted::Revoked)
    }

    /// Drops the pending commands at `via`. They may still have taken effect.
    pub(crate) fn forget_commands(&mut self, via: usize) {
        for (_, (command, ..)) in self.workload.open.extract_if(.., |_, (_, at, _)| *at == via) {
            self.checks.desired_states.ended(&command, self.time);
        }
    }
}

pub(crate) fn state(ticket: TicketName, site: MemberId, value: Option<&str>) -> Command {
    Command::Attribute(
        ticket,
        site,
        Change { name: STATE.into(), value: value.map(Into::into), at: Date(0), only_if: OnlyIf::NONE },
    )
}

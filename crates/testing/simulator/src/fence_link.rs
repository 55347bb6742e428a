//! The connection between a member's site pump and its fence daemon. Messages are delayed, and replies are
//! lost when the connection breaks.

use sitegate_deadman::{Deadman, State};
use sitegate_sans_io::site::{Line, SiteAction};
use sitegate_types::Incarnation;

use crate::clock::{MS, Time};
use crate::fence_request::{Message, Request, SITE_PUMP, ask};
use crate::fenced::{Fencing, reports};
use crate::world::{Happening, World};

/// How long a site pump waits before it polls the fence daemon again while an arming is being recorded.
const ARMING_PAUSE: Time = 10 * MS;

impl World {
    /// Carries out the pending actions of the site pump of `i`.
    pub(crate) fn work_site_pump(&mut self, i: usize) {
        let generation = self.nodes[i].generation;
        while let Some(action) = self.nodes[i].process.as_mut().and_then(|process| process.site_pump.next()) {
            match action {
                // The member handles the event in a separate turn.
                SiteAction::Tell(event) => {
                    self.schedule(self.time, Happening::Member { node: i, generation, event });
                }
                SiteAction::Connect(line) => {
                    let takes = self.ipc(i);
                    let hello = Happening::Connect { node: i, generation, line };
                    self.schedule(self.time + takes, hello);
                }
                SiteAction::Ask(line, order) => self.ask(i, line, Request::Order(order)),
                SiteAction::Renew(line, renewals) => self.ask(i, line, Request::Renew(renewals)),
                SiteAction::Check(ticket, check) => self.run_check(i, ticket, check),
                SiteAction::Stop(action) => self.carry_out_stop(i, action),
                SiteAction::Complain(order, why) => self.trace(i, || format!("{order:?}: {why}")),
                // The simulated health check asks the pump whether a ticket is watched.
                SiteAction::Watch(..) | SiteAction::Unwatch(..) | SiteAction::FailsOver(_) => {}
            }
        }
    }

    /// Connects the site pump of `i` to its fence daemon, as soon as that daemon runs.
    pub(crate) fn connect(&mut self, i: usize, generation: u64, line: Line) {
        let node = &mut self.nodes[i];
        if node.generation != generation || node.process.as_ref().is_none_or(|p| p.site_pump.line() != line) {
            return;
        }
        // A starting daemon also accepts waiting clients, so this may be called twice for one connection.
        if node.fence.line.connected == Some((generation, line)) {
            return;
        }
        let frozen = node.fence.frozen_until;
        let at = match node.fence.deadman() {
            Some(_) if frozen > self.time => frozen,
            Some(deadman) if !is_arming(deadman) => {
                let reports = reports(deadman);
                self.hang_up(i);
                self.nodes[i].fence.line.connected = Some((generation, line));
                self.tell_site_pump(i, Message::Linked(reports));
                let findings = self.findings(i);
                if !findings.is_empty() {
                    self.tell_site_pump(i, Message::Found(findings));
                }
                return;
            }
            Some(_) => self.time + ARMING_PAUSE,
            // The real pump retries. Only the moment of success matters here.
            None => return,
        };
        self.schedule(at, Happening::Connect { node: i, generation, line });
    }

    /// Connects the two daemons of `i` after either has started.
    pub(crate) fn connect_fenced(&mut self, i: usize) {
        let node = &self.nodes[i];
        let takes = self.time;
        let Some(process) = &node.process else { return };
        let generation = node.generation;
        let line = process.site_pump.line();
        self.schedule(takes, Happening::Connect { node: i, generation, line });
    }

    /// Breaks the connection, which may lose messages in flight. Returns whether there was one.
    pub fn break_line(&mut self, i: usize) -> bool {
        let Some((generation, line)) = self.hang_up(i) else { return false };
        // A pump that has not yet seen the connection open is not notified that it closed.
        let linked = self.nodes[i]
            .process
            .as_ref()
            .is_some_and(|p| p.site_pump.line() == line && p.site_pump.is_linked());
        let overtakes = linked && self.rng.percent(50);
        let at = if overtakes { self.time } else { self.nodes[i].fence.line.from_fenced };
        self.schedule(at, Happening::Line { node: i, generation, line, message: Message::Unlinked });
        true
    }

    /// Delivers a message of the fence daemon to the site daemon of node `i`.
    pub fn tell_site_pump(&mut self, i: usize, message: Message) {
        let Some((generation, line)) = self.nodes[i].fence.line.connected else { return };
        let takes = self.ipc(i);
        let end = &mut self.nodes[i].fence.line;
        let mut at = (self.time + takes).max(end.from_fenced);
        end.from_fenced = at;
        if let Message::Answer(..) | Message::Renewed(..) = message {
            at += self.rng.range(0, takes); // answers and notices take different ways through the site daemon
        }
        self.schedule(at, Happening::Line { node: i, generation, line, message });
    }

    /// Delivers a message to the site pump of `i`.
    pub(crate) fn hear(&mut self, i: usize, generation: u64, line: Line, message: Message) {
        let node = &mut self.nodes[i];
        let Some(process) = node.process.as_mut().filter(|_| node.generation == generation) else { return };
        if process.frozen_until > self.time {
            let at = process.frozen_until;
            return self.schedule(at, Happening::Line { node: i, generation, line, message });
        }
        if matches!(message, Message::Linked(_) | Message::Replanned) {
            self.learn_plans(i);
        }
        let (message, now) = (self.spare(i, line, message), self.nodes[i].now(self.time).boot);
        let Some(site_pump) = self.nodes[i].process.as_mut().map(|process| &mut process.site_pump) else {
            return;
        };
        match message {
            Message::Linked(reports) => site_pump.linked(line, reports),
            Message::Unlinked if site_pump.unlinked(line) => site_pump.found([]),
            Message::Found(findings) if site_pump.line() == line => site_pump.found(findings),
            Message::Answer(order, answer) => site_pump.answered(line, order, answer),
            Message::Renewed(renewals, answer) => site_pump.renewed(line, renewals, answer),
            Message::Notice(notice) => site_pump.notice(line, notice),
            Message::Checked(ticket, check, result) => site_pump.checked(ticket, check, result),
            Message::Ill(ticket, token) => drop(site_pump.ill(&ticket, token)),
            Message::Stopping(event) => {
                site_pump.stopping(now, event);
                self.set_stop_timer(i);
            }
            Message::Replanned | Message::Unlinked | Message::Found(_) => {}
        }
        self.work_site_pump(i);
    }

    fn ask(&mut self, i: usize, line: Line, request: Request) {
        let node = &self.nodes[i];
        let asker = node.generation;
        let incarnation = node.disk.durable.own.incarnation;
        let generation = node.fence.generation;
        let fencing = Fencing::Asked { asker, line, request, incarnation };
        let takes = self.ipc(i);
        let end = &mut self.nodes[i].fence.line;
        let at = (self.time + takes).max(end.to_fenced);
        end.to_fenced = at;
        self.schedule(at, Happening::Fenced { node: i, generation, fencing });
    }

    /// How long a message between the two daemons of a site takes.
    fn ipc(&mut self, i: usize) -> Time {
        if let Some(takes) = self.nodes[i].fence.slow_line.at(self.time) {
            return takes;
        }
        let most = self.plan.fence.ipc_max;
        if self.calm { most.min(30_000) } else { self.rng.range(10_000, most) }
    }

    /// Closes the connection. Pending requests get no reply.
    pub(crate) fn hang_up(&mut self, i: usize) -> Option<(u64, Line)> {
        let fence = &mut self.nodes[i].fence;
        if let Some(pump) = &mut fence.pump {
            pump.gone(SITE_PUMP);
        }
        fence.line.connected.take()
    }

    /// The fence daemon reads a request.
    pub(crate) fn asked(
        &mut self,
        i: usize,
        asker: u64,
        line: Line,
        request: Request,
        incarnation: Incarnation,
    ) {
        let node = &mut self.nodes[i];
        let now = node.clocks.now(self.time);
        let fence = &mut node.fence;
        if let Some(pump) = &mut fence.pump
            && fence.line.connected == Some((asker, line))
        {
            ask(pump, now, request, incarnation);
        }
    }
}

fn is_arming(deadman: &Deadman) -> bool {
    deadman.views().any(|(_, view)| matches!(view.state, State::Arming { .. }))
}

//! I13: every result that a command reports is true, and stays true until a later command.

use sitegate_protocol::{Command, Done, GiveUp, Key, Register, TicketName, Token, Value};

use crate::world::World;

impl World {
    /// Checks a `command` that is reported as done, and beside which no other command about its ticket has
    /// run.
    pub(crate) fn check_report(&mut self, command: &Command, done: &Done) {
        let Some(ticket) = command.ticket().filter(|ticket| !self.may_be_forced_unseen(ticket)) else {
            return;
        };
        let runs = |i: &usize| {
            let running = self.nodes[*i].fence.running.get(ticket);
            running.is_some_and(|token| !self.is_attested(ticket, *token))
        };
        let mut sites = (0..self.nodes.len()).filter(runs).map(|i| self.nodes[i].id);
        let is_true = match (command, done) {
            (Command::Revoke(_), Done::Free(_)) => sites.next().is_none(),
            (Command::Forget(_), _) => sites.next().is_none() && self.is_cleared(ticket),
            (Command::Revoke(_), Done::Unconfirmed(silent)) => sites.all(|site| silent.contains(&site)),
            (Command::RevokeAt(_, at), _) => sites.all(|site| site != *at),
            _ => true,
        };
        if !is_true {
            self.checks.violate(
                "I13",
                self.time,
                format!("{command:?} is reported as {done:?}, which is not so"),
            );
        }
        match (command, done) {
            (_, Done::Held(_, token)) => drop(self.checks.desired_states.held.insert(ticket.clone(), *token)),
            (Command::RevokeAt(_, site), _) => {
                self.checks.desired_states.given_up.insert(ticket.clone(), *site);
            }
            _ => {}
        }
    }

    /// Whether the newest values on any disk have no pause and no attributes of `ticket`.
    fn is_cleared(&self, ticket: &TicketName) -> bool {
        let sites = (0..self.nodes.len()).filter(|&i| self.nodes[i].is_site() && self.is_voter(i));
        let attributes = sites.map(|i| Key::Attributes(ticket.clone(), self.nodes[i].id));
        attributes.chain([Key::Intent(ticket.clone())]).all(|key| {
            let registers = self.nodes.iter().filter_map(|node| node.disk.durable.registers.get(&key));
            match registers.filter_map(Register::accepted).max_by_key(|a| a.ballot).map(|a| &a.value) {
                Some(Value::Attributes(attributes) | Value::ConditionalAttributes(attributes, _)) => {
                    attributes.of.is_empty()
                }
                // Sitegate pauses tickets by itself after the loss of the majority.
                Some(Value::Intent(intent)) => !intent.paused || intent.request == 0,
                _ => true,
            }
        })
    }

    /// Checks that `ticket` may start at `i`.
    pub(super) fn check_start_allowed(&mut self, i: usize, ticket: &TicketName, token: Token) {
        if let Some(since) =
            self.checks.desired_states.revoked_since(ticket).filter(|_| !self.may_be_forced_unseen(ticket))
        {
            let what = format!("{ticket} starts under {token}; its revoke was confirmed at {since}");
            self.checks.violate("I9", self.time, what);
        }
        let site = self.nodes[i].id;
        if self.checks.desired_states.given_up.get(ticket) == Some(&site) && !self.may_be_leased(ticket) {
            self.checks.violate(
                "I13",
                self.time,
                format!("{ticket} starts at {site:?}, which had given it up"),
            );
        }
    }

    /// Checks that a holder does not give a lease up for a command that preceded the one that reported it as
    /// held.
    pub(super) fn check_kept(&mut self, ticket: &TicketName, token: Token, why: GiveUp) {
        // A follower may have recovered since its group's move was written.
        let may_move = self.fails_back(ticket) || self.has_critical_follower(ticket);
        let commanded = why == GiveUp::Revoked || (why == GiveUp::Vacate && !may_move);
        if commanded
            && self.checks.desired_states.held.get(ticket) == Some(&token)
            && !self.may_be_leased(ticket)
        {
            let what = format!(
                "{ticket} was reported as held under {token}, and an earlier command ends that: {why:?}"
            );
            self.checks.violate("I13", self.time, what);
        }
    }

    /// Whether a site may have taken the ticket with `--force`. It notifies no member first, so a majority
    /// that has the ticket as a leased one cannot know.
    fn may_be_forced_unseen(&self, ticket: &TicketName) -> bool {
        self.may_be_leased(ticket) && self.checks.unasked.contains(ticket)
    }

    /// Whether it is the manual ticket, and some files have it as a leased one: each kind has commands of its
    /// own.
    fn may_be_leased(&self, ticket: &TicketName) -> bool {
        self.plan.manual.as_ref().is_some_and(|manual| manual.turns && manual.ticket == *ticket)
    }
}

//! Conditional writes and quorum reads of attributes, as the agents of a replicated database issue them.

use sitegate_protocol::{Change, Command, Date, Key, MemberId, OnlyIf, Ownership, Token, Value};

use crate::world::World;

impl World {
    /// Where tickets have prerequisites, several callers use one register at once. Each has its token and
    /// version from some member's disk, so that many are out of date.
    pub(super) fn give_conditional_commands(&mut self) {
        let has_prerequisites = |ticket| !self.plan.settings.prerequisites(ticket).is_empty();
        if !self.plan.tickets.first().is_some_and(has_prerequisites) || !self.rng.percent(50) {
            return;
        }
        let ticket = self.rng.pick(&self.plan.tickets).clone();
        let sites: Vec<MemberId> = self.plan.settings.sites().collect();
        let site = *self.rng.pick(&sites);
        for _ in 0..self.rng.range(1, 4) {
            let lease = self.value_on_some_disk(&Key::Ownership(ticket.clone()));
            let token = lease.as_ref().and_then(Value::ownership).map_or(Token(1), Ownership::token);
            let read = self.value_on_some_disk(&Key::Attributes(ticket.clone(), site));
            let version = read.as_ref().and_then(Value::attributes).map_or(0, |read| read.version);
            let earlier = read.as_ref().and_then(|read| read.writers()?.token).unwrap_or(token);
            let token = *self.rng.pick(&[None, Some(token), Some(token), Some(earlier)]);
            let only_if = OnlyIf { token, version: self.rng.percent(60).then_some(version) };
            let value = self.rng.pick(&[Some("yes"), Some("no"), None]).map(Into::into);
            let command = if self.rng.percent(25) {
                Command::ReadAttributes(ticket.clone(), site)
            } else {
                Command::Attribute(
                    ticket.clone(),
                    site,
                    Change { name: "in-sync".into(), value, at: Date(0), only_if },
                )
            };
            let via = self.rng.index(self.nodes.len());
            self.command(via, command);
        }
    }

    fn value_on_some_disk(&mut self, key: &Key) -> Option<Value> {
        let node = &self.nodes[self.rng.index(self.nodes.len())];
        Some(node.disk.durable.registers.get(key)?.accepted()?.value.clone())
    }
}

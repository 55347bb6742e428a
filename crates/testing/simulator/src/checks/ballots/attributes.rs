//! I15 and I16: conditional writes and quorum reads of attributes, judged by the votes on the disks.

use sitegate_protocol::{
    Attributes, Ballot, Command, CommandId, CommandRefusal, Done, Key, OnlyIf, Reply, TicketName, Token,
    Value,
};

use super::{Access, Choices};
use crate::node::Node;
use crate::world::World;

impl Choices {
    /// The values that are chosen for `key` and not purged, oldest first.
    fn chosen(&self, key: &Key) -> impl DoubleEndedIterator<Item = (Ballot, &Value)> {
        let all = self.votes.get(key).into_iter().flatten();
        all.filter(move |(ballot, votes)| votes.chosen_by.is_some() && !self.is_purged(key, **ballot))
            .map(|(ballot, votes)| (*ballot, &votes.value))
    }

    /// The value that was chosen at `ballot`, unless it was purged or lost with a majority.
    fn still_chosen(&self, key: &Key, ballot: Option<Ballot>) -> Option<&Value> {
        self.chosen(key).find(|(at, _)| Some(*at) == ballot).map(|(_, value)| value)
    }

    /// The attributes that a majority has ever voted for.
    fn possibly_chosen(&self, key: &Key) -> impl Iterator<Item = &Attributes> {
        let all = self.votes.get(key).into_iter().flatten();
        all.filter(move |(ballot, _)| self.may_be_chosen(key, **ballot))
            .filter_map(|(_, votes)| votes.value.attributes().map(|a| &**a))
    }

    /// The first chosen write of `key` that was not allowed.
    fn wrong_write(&self, key: &Key) -> Option<String> {
        let mut greatest = None;
        for (ballot, value) in self.chosen(key) {
            let Attributes { version, request, .. } = **value.attributes()?;
            let Some(access) = self.accesses.get(&request) else { continue };
            let OnlyIf { token, version: expected } = access.only_if;
            let lease = key.ticket().and_then(|ticket| {
                Some(
                    self.still_chosen(&Key::Ownership(ticket.clone()), access.ownership_before)?
                        .ownership()?
                        .token(),
                )
            });
            let fault = if access.is_refused {
                "it was reported as refused"
            } else if expected.is_some_and(|expected| expected + 1 != version) {
                "it names another version"
            } else if token.is_some() && token < greatest {
                "a greater token has written before"
            } else if token.is_some() && token < lease {
                "it was given after a later lease had begun"
            } else {
                greatest = greatest.max(token);
                continue;
            };
            return Some(format!(
                "{key:?}: version {version} is chosen at {ballot} with {:?}, but {fault}",
                access.only_if
            ));
        }
        None
    }
}

impl World {
    /// Records that `command` is given as `request`.
    pub(crate) fn record_access(&mut self, id: CommandId, command: &Command, request: u64) {
        let (ticket, site, only_if) = match command {
            Command::Attribute(ticket, site, change) if change.only_if.is_conditional() => {
                (ticket, *site, change.only_if)
            }
            Command::ReadAttributes(ticket, site) => (ticket, *site, OnlyIf::NONE),
            _ => return,
        };
        let is_leased = self.is_always_leased(ticket);
        let choices = &mut self.checks.choices;
        let newest = |key: &Key| choices.chosen(key).next_back().map(|(ballot, _)| ballot);
        let key = Key::Attributes(ticket.clone(), site);
        let attributes_before = newest(&key);
        let ownership_before = newest(&Key::Ownership(ticket.clone())).filter(|_| is_leased);
        let access = Access { id, key, only_if, attributes_before, ownership_before, is_refused: false };
        choices.accesses.insert(request, access);
    }

    /// I15: every chosen write of `key` has met its conditions, and none was reported as refused.
    pub(super) fn check_writes(&mut self, key: &Key) {
        if matches!(key, Key::Attributes(..))
            && let Some(what) = self.checks.choices.wrong_write(key)
        {
            self.checks.violate("I15", self.time, what);
        }
    }

    /// Checks the final reply of the command `id`.
    pub(crate) fn check_access(&mut self, id: CommandId, reply: &Reply) {
        let choices = &mut self.checks.choices;
        let Some((_, access)) = choices.accesses.iter_mut().find(|(_, access)| access.id == id) else {
            return;
        };
        access.is_refused = matches!(reply, Reply::Refused(why) if *why != CommandRefusal::OutcomeUnknown);
        let lease = access.ownership_before;
        let key = access.key.clone();
        let token = access.only_if.token;
        let before = access.attributes_before;
        let known =
            choices.still_chosen(&key, before).and_then(Value::attributes).map_or(0, |known| known.version);
        let fault = match reply {
            Reply::Done(Done::Attributes(read, _)) if read.version < known => {
                Some(("I16", "a later version was chosen before"))
            }
            Reply::Done(Done::Attributes(read, _))
                if !choices.possibly_chosen(&key).any(|chosen| *chosen == **read) =>
            {
                Some(("I16", "no majority has voted for that"))
            }
            Reply::Done(Done::Written(made))
                if !choices.possibly_chosen(&key).any(|chosen| chosen.version >= *made) =>
            {
                Some(("I15", "no majority has voted for that"))
            }
            Reply::Refused(CommandRefusal::StaleToken(_) | CommandRefusal::UnknownToken)
                if key
                    .ticket()
                    .zip(token)
                    .is_some_and(|(ticket, token)| self.is_in_force(ticket, token, lease)) =>
            {
                Some(("I15", "its token is that of the running lease"))
            }
            _ => None,
        };
        if let Some((invariant, fault)) = fault {
            self.checks.violate(
                invariant,
                self.time,
                format!("{id:?} about {key:?} is answered with {reply:?}, but {fault}"),
            );
        }
        self.check_writes(&key);
    }

    fn is_always_leased(&self, ticket: &TicketName) -> bool {
        self.plan.manual.as_ref().is_none_or(|manual| manual.ticket != *ticket)
    }

    /// Whether the lease with `token` was chosen at ballot `before`, and its site is still before its
    /// deadline.
    fn is_in_force(&self, ticket: &TicketName, token: Token, before: Option<Ballot>) -> bool {
        let choices = &self.checks.choices;
        let chosen = choices.still_chosen(&Key::Ownership(ticket.clone()), before).and_then(Value::ownership);
        let holds = |node: &Node| {
            let believed = node.process.as_ref().and_then(|process| process.member().holds(ticket));
            believed
                .is_some_and(|(held, deadline)| held == token && !deadline.has_passed(node.now(self.time)))
        };
        chosen.is_some_and(|chosen| chosen.token() == token)
            && !self.is_attested(ticket, token)
            && self.nodes.iter().any(holds)
    }
}

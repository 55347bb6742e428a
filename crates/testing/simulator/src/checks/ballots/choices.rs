//! I4: the values that the votes on the disks have chosen form one chain, and no member takes any other value
//! for chosen.

use std::ops::Bound;

use sitegate_protocol::{Ballot, Key, MemberId, Ownership, Revision, TicketName, Token, Value};

use super::{Vote, Votes, follows};
use crate::checks::voters::Machines;
use crate::world::World;

impl World {
    /// Checks the votes of `i` that have just become durable.
    pub(crate) fn check_votes(&mut self, i: usize) {
        let Some([votes, _]) = self.checks.choices.voting.get_mut(&self.nodes[i].generation) else { return };
        let mut votes = std::mem::take(votes);
        // One commit may have votes for a desired state and for the lease that rests on it.
        votes.sort_by_key(|vote| !matches!(vote.key, Key::Intent(_)));
        for vote in votes {
            // A member that new identities replace has no vote on them.
            let identity = self.nodes[i].disk.durable.own.identity;
            let replaced =
                vote.value.identities().is_some_and(|next| next.of.get(&self.nodes[i].id) != Some(&identity));
            if !replaced {
                self.check_vote(i, vote);
            }
        }
    }

    fn check_vote(&mut self, i: usize, vote: Vote) {
        let Vote { key, ballot, value, voters } = vote;
        let ever = Machines::default();
        let remembered = Machines::default();
        let of_key = self.checks.choices.votes.or_default(key.clone());
        let votes = of_key.entry(ballot).or_insert_with(|| Votes {
            value: value.clone(),
            voters,
            ever,
            remembered,
            chosen_by: None,
        });
        let one_value = votes.value == value;
        votes.ever.insert(i);
        if !self.checks.haunted {
            votes.remembered.insert(i);
        }
        let newly = votes.chosen_by.is_none() && votes.voters.has_majority(votes.remembered);
        if newly {
            votes.chosen_by = Some(votes.remembered);
        }
        if !one_value {
            let what = format!("{key:?} has votes for two values under {ballot}, one is {value:?}");
            self.checks.violate("I4", self.time, what);
        }
        if newly {
            self.check_chain(&key, ballot);
            self.check_begin(&key, ballot);
            self.check_writes(&key);
        }
    }

    /// Checks a chosen proposal that begins a lease. One below the chosen ballot is only a late vote for it.
    fn check_begin(&mut self, key: &Key, ballot: Ballot) {
        let Some(of_key) = self.checks.choices.votes.get(key) else { return };
        let above = (Bound::Excluded(ballot), Bound::Unbounded);
        let late = of_key.range(above).any(|(_, votes)| votes.chosen_by.is_some());
        let held = of_key.get(&ballot).and_then(|votes| votes.value.ownership()?.held());
        if let (Key::Ownership(ticket), Some(tenancy)) = (key, held)
            && tenancy.token == ballot.token()
            && !late
        {
            let site = tenancy.site;
            let token = tenancy.token;
            self.check_allowed(ticket, site, token);
            self.check_conditions(ticket, site, ballot);
            self.check_desired_state(ticket, ballot);
        }
    }

    /// Records the beginning of a round.
    pub(crate) fn record_begin(&mut self, key: &Key, ballot: Ballot) {
        if let Key::Ownership(ticket) = key {
            self.checks.choices.begun.or_insert_with((ticket.clone(), ballot), || self.time);
            let choices = &mut self.checks.choices;
            let texts = choices.votes.get(&Revision::CURRENT);
            let chosen = texts.and_then(|texts| texts.values().rev().find(|votes| votes.chosen_by.is_some()));
            let version = chosen.and_then(|votes| votes.value.revision()).map_or(0, |chosen| chosen.version);
            choices.versions.or_insert_with((ticket.clone(), ballot), || version);
        }
    }

    /// I22: `i` must not propose a new lease by an older configuration than the one that was chosen when its
    /// round began.
    pub(super) fn check_version(&mut self, i: usize, ticket: &TicketName, ballot: Ballot) {
        let chosen = self.checks.choices.versions.get(&(ticket.clone(), ballot)).copied().unwrap_or(0);
        let site = self.nodes[i].id;
        let used = self.nodes[i].settings.version;
        if used < chosen {
            let what = format!("{site:?} acquires {ticket} by version {used}, and {chosen} is in force");
            self.checks.violate("I22", self.time, what);
        }
    }

    /// I9: no lease is chosen at a site that may not have it, if that was certain when its round began.
    fn check_conditions(&mut self, ticket: &TicketName, site: MemberId, ballot: Ballot) {
        let begun = self.checks.choices.begun.get(&(ticket.clone(), ballot)).copied().unwrap_or_default();
        let off = self.checks.desired_states.off_since(ticket, site).filter(|since| begun > *since);
        if self.plan.settings.excludes(ticket, site) || off.is_some() {
            let what = format!("a tenure of {ticket} at {ballot} begins at {site:?}, which may not have it");
            self.checks.violate("I9", self.time, what);
        }
    }

    /// Records that a lease is proposed along with the desired state at ballot `desired`.
    pub(crate) fn record_desired_state(&mut self, key: &Key, ballot: Ballot, desired: Option<Ballot>) {
        if let (Key::Ownership(ticket), Some(desired)) = (key, desired) {
            self.checks.choices.desired_states.insert((ticket.clone(), ballot), desired);
        }
    }

    /// I9: a lease that was proposed along with its desired state is not chosen without it.
    fn check_desired_state(&mut self, ticket: &TicketName, ballot: Ballot) {
        let choices = &self.checks.choices;
        let Some(desired) = choices.desired_states.get(&(ticket.clone(), ballot)).copied() else { return };
        let votes = choices.votes.get(&Key::Intent(ticket.clone())).and_then(|of_key| of_key.get(&desired));
        if votes.is_none_or(|votes| votes.chosen_by.is_none()) {
            let what =
                format!("a tenure of {ticket} is chosen at {ballot}, and its wish at {desired} is not");
            self.checks.violate("I9", self.time, what);
        }
    }

    /// I9: no lease begins while the desired state forbids that. A lease begins when its proposal is chosen,
    /// which its site may learn much later.
    fn check_allowed(&mut self, ticket: &TicketName, site: MemberId, token: Token) {
        self.check_not_handed_back(ticket);
        if let Some(since) = self.checks.desired_states.none_allowed_since(ticket, site) {
            let what = format!(
                "a tenure of {ticket} begins at {site:?} under {token}; none was allowed since {since}"
            );
            self.checks.violate("I9", self.time, what);
        }
    }

    /// Checks that the value chosen at `ballot` follows from the one below, and that the one above follows
    /// from it.
    fn check_chain(&mut self, key: &Key, ballot: Ballot) {
        let Some(of_key) = self.checks.choices.votes.get(key) else { return };
        let chosen = |(_, votes): &(&Ballot, &Votes)| votes.chosen_by.is_some();
        let before = of_key.range(..ballot).rev().find(chosen);
        let after = of_key.range(ballot..).skip(1).find(chosen);
        let here = of_key.get_key_value(&ballot);
        let broken = [(before, here), (here, after)].into_iter().find_map(|pair| {
            let (Some((low, a)), Some((high, b))) = pair else { return None };
            // Versions begin again after a purge. I3 and I9 look after tokens and revokes.
            let begins_again =
                self.checks.choices.is_purged(key, *low) && !self.checks.choices.is_purged(key, *high);
            (!begins_again && !follows(&a.value, &b.value, *high))
                .then(|| format!("{key:?}: {:?} is chosen at {high} after {:?} at {low}", b.value, a.value))
        });
        if let Some(what) = broken {
            self.checks.violate("I4", self.time, what);
        }
    }

    /// Checks a value that a member announces as chosen.
    pub(crate) fn check_announced(&mut self, i: usize, key: &Key, ballot: Ballot, value: &Value) {
        self.check_one_value(key, ballot, value);
        if matches!(key, Key::Claim(..)) {
            return self.check_claimed(i, key, ballot);
        }
        self.check_chosen(i, key, ballot, "announces");
    }

    /// Checks a value that a site acts on as chosen.
    pub(crate) fn check_chosen(&mut self, i: usize, key: &Key, ballot: Ballot, does: &str) {
        if !self.checks.choices.may_be_chosen(key, ballot) {
            let what =
                format!("{:?} {does} {key:?} at {ballot}: no majority has voted for it", self.nodes[i].id);
            self.checks.violate("I4", self.time, what);
        }
    }

    /// Checks the result that a site reports for an ownership round.
    pub(crate) fn check_settled(&mut self, i: usize, ticket: &TicketName, ownership: &Ownership) {
        let key = Key::Ownership(ticket.clone());
        let same = |value: &Value| value.ownership() == Some(ownership);
        let mut proposed = self.checks.proposals.newest_first(&key).filter(|(_, value)| same(value));
        let chosen = proposed.any(|(ballot, _)| self.checks.choices.may_be_chosen(&key, ballot));
        drop(proposed);
        if !chosen {
            let what = format!(
                "{:?} says that {ticket} has settled as {ownership:?}: no majority has voted for it",
                self.nodes[i].id
            );
            self.checks.violate("I4", self.time, what);
        }
    }
}

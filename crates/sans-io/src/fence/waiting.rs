//! The requests that wait for something to happen. Each gets exactly one answer.

use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Entry;
use alloc::vec::Vec;

use sitegate_types::{Name, Notice, Refusal, Token};

use super::action::FenceReply;
use super::asker::{Asker, ClientId};

/// How many requests of one client may be unanswered at once: two for each of ten thousand resources. A client that exceeds this
/// asks without ever listening. It is a bound for each client, so that none can keep another from its deadlines.
pub const WAITING_MAX: usize = 20_000;

/// What is waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Awaited {
    Arm,
    Start,
    Stop,
    Fence,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Waiting<A> {
    waiting: BTreeMap<(Name, Awaited), Vec<(Token, A)>>,
    /// How many requests of each client have no answer yet, where there are any.
    counts: BTreeMap<ClientId, usize>,
}

impl<A: Asker> Waiting<A> {
    pub(super) fn new() -> Self {
        Self { waiting: BTreeMap::new(), counts: BTreeMap::new() }
    }

    /// Whether another request of this client may wait.
    pub(super) fn has_room(&self, client: ClientId) -> bool {
        self.counts.get(&client).is_none_or(|count| *count < WAITING_MAX)
    }

    /// Whether a client has requests without an answer.
    pub(super) fn owes(&self, client: ClientId) -> bool {
        self.counts.contains_key(&client)
    }

    pub(super) fn add(&mut self, asker: A, resource: Name, awaited: Awaited, token: Token) {
        self.count(asker.client());
        self.waiting.entry((resource, awaited)).or_insert_with(|| Vec::with_capacity(1)).push((token, asker));
    }

    pub(super) fn count(&mut self, client: ClientId) {
        *self.counts.entry(client).or_default() += 1;
    }

    /// One request of a client has its answer.
    pub(super) fn uncount(&mut self, client: ClientId) {
        if let Some(count) = self.counts.get_mut(&client) {
            *count -= 1;
            if *count == 0 {
                self.counts.remove(&client);
            }
        }
    }

    /// The answers that a notice makes due. They count until they are given.
    pub(super) fn settle(&mut self, notice: &Notice) -> Vec<(A, FenceReply)> {
        match notice {
            Notice::Armed { resource, token, deadline } => {
                self.take(resource, Awaited::Arm, |t| t == *token, &FenceReply::Armed(*deadline))
            }
            Notice::Started { resource, token, failed } => {
                self.take(resource, Awaited::Start, |t| t == *token, &FenceReply::Started(failed.clone()))
            }
            Notice::Stopped { resource, token, failed } => {
                self.take(resource, Awaited::Stop, |t| t == *token, &FenceReply::Stopped(failed.clone()))
            }
            // An arming overtaken by its own deadline, or by an order to fence.
            Notice::Fencing { resource, token, .. } => {
                let answer = FenceReply::Refused(Refusal::BeingFenced { fencing: *token });
                self.take(resource, Awaited::Arm, |_| true, &answer)
            }
            Notice::Receipt(receipt) => {
                let answer = FenceReply::Receipt(receipt.clone());
                self.take(&receipt.resource, Awaited::Fence, |t| t <= receipt.token, &answer)
            }
            Notice::Extended { .. } | Notice::LevelFailed { .. } | Notice::FenceFailed { .. } => Vec::new(),
        }
    }

    /// Ends all waiting for this. They count until they are answered.
    pub(super) fn take_all(&mut self, awaited: Awaited) -> Vec<A> {
        let mut askers = Vec::new();
        self.waiting.retain(|(_, waits_for), waiting| {
            let stays = *waits_for != awaited;
            if !stays {
                askers.extend(waiting.drain(..).map(|(_, asker)| asker));
            }
            stays
        });
        askers
    }

    /// A client has gone.
    pub(super) fn forget(&mut self, client: ClientId) {
        self.waiting.retain(|_, waiting| {
            waiting.retain(|(_, asker)| asker.client() != client);
            !waiting.is_empty()
        });
        self.counts.remove(&client);
    }

    fn take(
        &mut self,
        resource: &Name,
        awaited: Awaited,
        due: impl Fn(Token) -> bool,
        answer: &FenceReply,
    ) -> Vec<(A, FenceReply)> {
        let Entry::Occupied(mut waiting) = self.waiting.entry((resource.clone(), awaited)) else {
            return Vec::new();
        };
        let mut settled = Vec::with_capacity(waiting.get().len());
        let due = waiting.get_mut().extract_if(.., |(token, _)| due(*token));
        settled.extend(due.map(|(_, asker)| (asker, answer.clone())));
        if waiting.get().is_empty() {
            waiting.remove();
        }
        settled
    }
}

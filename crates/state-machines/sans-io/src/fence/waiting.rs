//! Pending client requests. Each gets exactly one reply.

use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Entry;
use alloc::vec::Vec;

use sitegate_types::{Name, Notice, Refusal, Token};

use super::action::FenceReply;
use super::asker::{Asker, ClientId};

/// How many requests of one client may be pending: two for each of 10 000 resources. A client that exceeds
/// this is not reading its replies. The limit is per client, so that one client cannot keep another from
/// setting deadlines.
pub const WAITING_MAX: usize = 20_000;

/// The kind of a pending request.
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
    /// The number of unanswered requests of each client that has any.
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

    /// Whether a client has unanswered requests.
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

    /// Notes that one request of a client was answered.
    pub(super) fn uncount(&mut self, client: ClientId) {
        if let Some(count) = self.counts.get_mut(&client) {
            *count -= 1;
            if *count == 0 {
                self.counts.remove(&client);
            }
        }
    }

    /// Removes the requests that `notice` completes, and returns their replies. They count against the
    /// client's limit until they are sent.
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
            // The resource's deadline or a fence request came before the arming was complete.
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

    /// Removes all requests of one kind. They count against their clients' limits until they are answered.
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

    /// Drops the requests of a disconnected client.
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

//! Queries for status and history that wait for their answers.

use std::collections::VecDeque;

use sitegate_fence_client::request::{Reply, reply_line};
use sitegate_fence_client::wire::Name;
use sitegate_sans_io::fence::ClientId;
use tokio::sync::OwnedSemaphorePermit;

use super::history::History;
use super::requester::Requester;

/// How many replies are serialized at a time. They are in memory together.
pub(crate) const AT_ONCE: usize = 4;
/// How many queries of one client may wait. A client with more is not reading its replies.
pub(crate) const EACH_MAX: usize = 4;

#[derive(Debug, Default)]
pub(crate) struct Queries {
    pub(crate) waiting: VecDeque<Query>,
    /// Whether replies are being serialized.
    pub(crate) writing: bool,
}

/// A query that waits for its reply.
#[derive(Debug)]
pub(crate) struct Query {
    pub(crate) requester: Requester,
    question: Question,
    _room: OwnedSemaphorePermit,
}

/// The subject of a query.
#[derive(Debug)]
pub(crate) enum Question {
    /// The daemon's status.
    Status,
    /// The newest events, of one resource or of all.
    History { resource: Option<Name>, limit: Option<usize> },
}

impl Queries {
    /// Queues a query. `room` is its share of the user's quota, held until it is answered.
    pub(crate) fn add(&mut self, requester: Requester, question: Question, room: OwnedSemaphorePermit) {
        self.waiting.push_back(Query { requester, question, _room: room });
    }

    /// The next queries of clients that are still `there`; none while others are being answered.
    pub(crate) fn next(&mut self, there: impl Fn(ClientId) -> bool) -> Vec<Query> {
        self.waiting.retain(|query| there(query.requester.client));
        let some = if self.writing { 0 } else { self.waiting.len().min(AT_ONCE) };
        self.waiting.drain(..some).collect()
    }
}

impl Query {
    pub(crate) fn answer(&self, status: &Reply, history: &History) -> String {
        let line = match &self.question {
            Question::Status => reply_line(self.requester.id, status),
            Question::History { resource, limit } => {
                let entries = history.of(resource.as_ref(), *limit);
                reply_line(self.requester.id, &Reply::History { entries })
            }
        };
        line.expect("the types have no values that JSON cannot hold")
    }
}

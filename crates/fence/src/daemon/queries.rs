//! Queries for status and history that wait for their answers.

use std::collections::VecDeque;

use sitegate_fence_client::request::{Reply, reply_line};
use sitegate_fence_client::wire::Name;
use sitegate_sans_io::fence::ClientId;
use tokio::sync::OwnedSemaphorePermit;

use super::history::History;
use super::requester::Requester;

/// Answers that are written down at a time. They are in memory together.
pub(super) const AT_ONCE: usize = 4;
/// Questions of one client that wait: whoever asks more has not read the answers.
pub(super) const EACH_MAX: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Queries {
    pub(super) waiting: VecDeque<Query>,
    /// Whether answers are being written down.
    pub(super) writing: bool,
}

/// Somebody who waits for an answer.
#[derive(Debug)]
pub(super) struct Query {
    pub(super) requester: Requester,
    question: Question,
    _room: OwnedSemaphorePermit,
}

/// What somebody wants to know.
#[derive(Debug)]
pub(super) enum Question {
    /// How everything stands.
    Status,
    /// The newest events, of one resource or of all.
    History { resource: Option<Name>, limit: Option<usize> },
}

impl Queries {
    /// `room` is its share of what all clients of its kind may ask at once, until it is answered.
    pub(super) fn add(&mut self, requester: Requester, question: Question, room: OwnedSemaphorePermit) {
        self.waiting.push_back(Query { requester, question, _room: room });
    }

    /// Those who come next and are `there` still, unless others are being answered.
    pub(super) fn next(&mut self, there: impl Fn(ClientId) -> bool) -> Vec<Query> {
        self.waiting.retain(|query| there(query.requester.client));
        let some = if self.writing { 0 } else { self.waiting.len().min(AT_ONCE) };
        self.waiting.drain(..some).collect()
    }
}

impl Query {
    pub(super) fn answer(&self, status: &Reply, history: &History) -> String {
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

//! Tracks the publication of leases to the runtime directory, where hooks and a restarted daemon read them,
//! and holds the actions that wait for it.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use sitegate_deadman::{Changes, Directive, RunId};
use sitegate_types::{CohortId, Deadline, Notice, Now};

use super::action::FenceReply;
use super::asker::{Asker, ClientId};

/// How many actions may wait before repetitive notices are dropped. A turn with 10 000 resources stays far
/// below this; the limit keeps a hung runtime directory from filling the memory.
const NEWS_MAX: usize = 65_536;

/// An action that waits until the leases of its step are published.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Held<A> {
    Begin(Directive),
    Tell(Notice),
    TellExtended(Vec<CohortId>),
    Reply(A, FenceReply),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Publication<A> {
    state: State,
    /// The changes since the last publication began.
    changes: Changes,
    /// The actions that wait for the running publication.
    now: Vec<Held<A>>,
    /// The actions that wait for the next publication.
    next: Vec<Held<A>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum State {
    /// All changes so far are published.
    Done,
    UnderWay,
    /// A publication failed with this error, and all leases are being withdrawn.
    Withdrawing(String),
    Failed,
}

impl<A: Asker> Publication<A> {
    pub(super) fn new() -> Self {
        Self { state: State::Done, changes: Changes::default(), now: Vec::new(), next: Vec::new() }
    }

    pub(super) fn add(&mut self, changes: Changes) {
        self.changes.merge(changes);
    }

    pub(super) fn hold(&mut self, held: Held<A>) {
        self.next.push(held);
    }

    /// Holds a notice that no request waits for. Repetitive notices are dropped beyond [`NEWS_MAX`].
    pub(super) fn hold_news(&mut self, news: Held<A>) {
        let again = matches!(
            news,
            Held::TellExtended(_)
                | Held::Tell(
                    Notice::Extended { .. } | Notice::LevelFailed { .. } | Notice::FenceFailed { .. }
                )
        );
        if !again || self.now.len() + self.next.len() < NEWS_MAX {
            self.next.push(news);
        }
    }

    /// Begins a publication if one is due and none is running.
    pub(super) fn begin(&mut self) -> Option<Changes> {
        let due = match self.state {
            State::Done => !self.changes.is_empty(),
            State::Failed => !self.changes.is_empty() || !self.next.is_empty(),
            State::UnderWay | State::Withdrawing(_) => false,
        };
        due.then(|| {
            self.state = State::UnderWay;
            self.now = core::mem::take(&mut self.next);
            core::mem::take(&mut self.changes)
        })
    }

    /// Whether the newest leases are published, so that a restarted daemon would find them.
    pub(super) fn is_done(&self) -> bool {
        self.state == State::Done && self.changes.is_empty()
    }

    /// Takes the held actions if there is nothing left to publish.
    pub(super) fn release(&mut self) -> Option<Vec<Held<A>>> {
        let free = self.state == State::Done && !self.next.is_empty();
        free.then(|| core::mem::take(&mut self.next))
    }

    /// Ends the running publication as a success, and returns the actions that waited for it.
    pub(super) fn done(&mut self) -> Option<Vec<Held<A>>> {
        let under_way = self.state == State::UnderWay;
        under_way.then(|| {
            self.state = State::Done;
            core::mem::take(&mut self.now)
        })
    }

    /// Ends the running publication as a failure, and returns the actions that waited for it.
    pub(super) fn failed(&mut self) -> Vec<Held<A>> {
        self.state = State::Failed;
        core::mem::take(&mut self.now)
    }

    pub(super) fn withdrawing(&mut self, why: &str) {
        self.state = State::Withdrawing(why.to_string());
    }

    /// The error that caused the running withdrawal, if there is one.
    pub(super) fn withdrawn(&self) -> Option<String> {
        if let State::Withdrawing(why) = &self.state { Some(why.clone()) } else { None }
    }

    /// Whether a matching action waits for the running publication.
    pub(super) fn waits(&self, like: impl Fn(&Held<A>) -> bool) -> bool {
        self.now.iter().any(like)
    }

    /// The latest start time of each held kill.
    pub(super) fn kills_begin_by(&self) -> impl Iterator<Item = Deadline> {
        self.now.iter().chain(&self.next).filter_map(|held| match held {
            Held::Begin(Directive::Kill { begin_by, .. }) => Some(*begin_by),
            Held::Begin(_) | Held::Tell(_) | Held::TellExtended(_) | Held::Reply(..) => None,
        })
    }

    /// Removes and returns the kills that can wait no longer.
    pub(super) fn take_late_kills(&mut self, now: Now) -> Vec<(RunId, Directive)> {
        let mut late = Vec::new();
        if !self.kills_begin_by().any(|begin_by| begin_by.has_passed(now)) {
            return late;
        }
        let mut stays = |held: &Held<A>| match held {
            Held::Begin(kill @ Directive::Kill { run, begin_by, .. }) if begin_by.has_passed(now) => {
                late.push((*run, kill.clone()));
                false
            }
            Held::Begin(_) | Held::Tell(_) | Held::TellExtended(_) | Held::Reply(..) => true,
        };
        self.now.retain(&mut stays);
        self.next.retain(&mut stays);
        late
    }

    /// Drops a run that has not begun. Returns whether it was held here.
    pub(super) fn cancel(&mut self, run: RunId) -> bool {
        let before = self.now.len() + self.next.len();
        let other = |held: &Held<A>| !matches!(held, Held::Begin(order) if order.run() == run);
        self.now.retain(other);
        self.next.retain(other);
        self.now.len() + self.next.len() < before
    }

    /// Drops the replies to a disconnected client.
    pub(super) fn forget(&mut self, client: ClientId) {
        let other = |held: &Held<A>| !matches!(held, Held::Reply(asker, _) if asker.client() == client);
        self.now.retain(other);
        self.next.retain(other);
    }
}

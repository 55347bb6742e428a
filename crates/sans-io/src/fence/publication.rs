//! The leases on their way to where programs and the next start of the daemon read them, and what waits for that.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use sitegate_deadman::{Changes, Directive, RunId};
use sitegate_types::{CohortId, Deadline, Notice, Now};

use super::action::FenceReply;
use super::asker::{Asker, ClientId};

/// How many things may wait before news that is no answer to anybody is left out. Far more than a turn of ten thousand resources
/// has; a runtime directory that hangs must not fill the memory.
const NEWS_MAX: usize = 65_536;

/// What may be let out once the leases of its step are published.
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
    /// What has changed since the last publication was begun.
    changes: Changes,
    /// What waits for the publication under way.
    now: Vec<Held<A>>,
    /// What waits for the one after it.
    next: Vec<Held<A>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum State {
    /// All that was to be published is.
    Done,
    UnderWay,
    /// It has failed, and so all leases are being withdrawn.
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

    /// Holds what no request waits for: there may be too much of it.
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

    /// Begins a publication if one is due and none is under way.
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

    /// Whether the newest leases are where the next start of the daemon reads them.
    pub(super) fn is_done(&self) -> bool {
        self.state == State::Done && self.changes.is_empty()
    }

    /// What waits although everything is published.
    pub(super) fn release(&mut self) -> Option<Vec<Held<A>>> {
        let free = self.state == State::Done && !self.next.is_empty();
        free.then(|| core::mem::take(&mut self.next))
    }

    /// What waits for the publication under way, which is done.
    pub(super) fn done(&mut self) -> Option<Vec<Held<A>>> {
        let under_way = self.state == State::UnderWay;
        under_way.then(|| {
            self.state = State::Done;
            core::mem::take(&mut self.now)
        })
    }

    /// What waits for the publication under way, which has failed.
    pub(super) fn failed(&mut self) -> Vec<Held<A>> {
        self.state = State::Failed;
        core::mem::take(&mut self.now)
    }

    pub(super) fn withdrawing(&mut self, why: &str) {
        self.state = State::Withdrawing(why.to_string());
    }

    /// Why the leases are being withdrawn, if they are.
    pub(super) fn withdrawn(&self) -> Option<String> {
        if let State::Withdrawing(why) = &self.state { Some(why.clone()) } else { None }
    }

    /// Whether anything like this waits for the publication under way.
    pub(super) fn waits(&self, like: impl Fn(&Held<A>) -> bool) -> bool {
        self.now.iter().any(like)
    }

    /// When the kills that wait have to begin at the latest.
    pub(super) fn kills_begin_by(&self) -> impl Iterator<Item = Deadline> {
        self.now.iter().chain(&self.next).filter_map(|held| match held {
            Held::Begin(Directive::Kill { begin_by, .. }) => Some(*begin_by),
            Held::Begin(_) | Held::Tell(_) | Held::TellExtended(_) | Held::Reply(..) => None,
        })
    }

    /// The kills that can wait no longer.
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

    /// Forgets a run that has not begun; whether there was one.
    pub(super) fn cancel(&mut self, run: RunId) -> bool {
        let before = self.now.len() + self.next.len();
        let other = |held: &Held<A>| !matches!(held, Held::Begin(order) if order.run() == run);
        self.now.retain(other);
        self.next.retain(other);
        self.now.len() + self.next.len() < before
    }

    /// A client has gone.
    pub(super) fn forget(&mut self, client: ClientId) {
        let other = |held: &Held<A>| !matches!(held, Held::Reply(asker, _) if asker.client() == client);
        self.now.retain(other);
        self.next.retain(other);
    }
}

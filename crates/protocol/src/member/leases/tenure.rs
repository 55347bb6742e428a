//! A tenure of this site: its terms, its deadlines, and how its resources are.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;

use sitegate_types::{Boot, Deadline, Now, Span};

use super::countdown::Countdown;
use crate::ids::{Ballot, CohortId, MemberId};
use crate::member::consensus::votes::Votes;
use crate::message::RequestId;
use crate::ownership::Tenancy;

/// A ticket held so long has settled: its takeovers are forgiven.
pub(crate) const FORGIVEN_AFTER: Span = Span::from_secs(3600);
/// The pause between attempts at a start that keeps failing.
pub(crate) const START_AGAIN: Span = Span::from_secs(10);

/// One tenure of this site.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Tenure {
    /// The value in force.
    pub(crate) terms: Tenancy,
    /// The ballot of the value in force: acks for any other count nothing.
    pub(crate) ballot: Ballot,
    /// For the value in force, until acks renew the tenure.
    pub(crate) votes: Option<Box<Votes>>,
    /// E as counted: a smaller one counts before it is agreed, a larger one after.
    pub(crate) expire: Span,
    /// Set when E has shrunk: no deadline under the longer E is later than this. Deputies and clients may still keep such a deadline.
    pub(crate) outstanding: Option<Box<Deadline>>,
    /// Its deadline, unless it shares that of its cohort (`Cohorts::countdown`).
    pub(crate) countdown: Countdown,
    /// From when on no other site could take over for long enough, if nothing changes; and whether that time has come.
    pub(crate) alone_from: Option<Boot>,
    pub(crate) is_alone: bool,
    /// Whether this process has chosen terms without a deadline, and has proposed none with a deadline since.
    pub(crate) has_waived_deadline: bool,
    /// Whether its deadlines need no acks.
    pub(crate) renews_itself: bool,
    /// Whether a drill has given up the support for `ballot`, so that no answer extends it.
    pub(crate) is_forgone: bool,
    /// The cohort that it is renewed with.
    pub(crate) cohort: Option<CohortId>,
    pub(crate) since: Now,
    pub(crate) progress: Progress,
    /// The earliest time for another restart, while none has succeeded.
    pub(crate) restart_at: Boot,
    /// Since when a wish to give it up is known that may not be chosen.
    pub(crate) uncertain: Option<Boot>,
    /// When a member that was heard was first seen not to support it.
    unsupported: Option<Boot>,
    /// When to try again to widen support.
    again: Boot,
    /// When to ask the preferred site whether it would take the ticket back.
    failback_at: Boot,
    /// A proposal to renew came to nothing: some acceptors may support that one only.
    interrupted: bool,
    /// The question to the preferred site whether it would take the ticket back.
    pub(crate) failback: Option<RequestId>,
}

/// How the ticket's resources are.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Progress {
    /// The start waits for the tickets that this one depends on.
    Waiting,
    /// The start hook runs.
    Starting,
    /// It has ended well.
    Running,
    /// They are ill; other sites are asked whether they would take over.
    Asking { id: RequestId, open: BTreeSet<MemberId>, until: Boot },
    /// Somebody would.
    GivingUp,
    /// Nobody would: the ticket's followers are given up, so that it can be restarted.
    Draining,
    /// They are stopped, to be started again here.
    Restarting,
    /// They have stopped, and start again once the check before acquiring passes. Other sites are asked meanwhile, under this id.
    Unfit(RequestId),
}

impl Tenure {
    /// A failback waits for `failback_at` and until the ticket was held for a lease: what goes to and fro stands still.
    pub(crate) fn begin(
        terms: Tenancy,
        ballot: Ballot,
        votes: Votes,
        failback_at: Option<Boot>,
        now: Now,
    ) -> Self {
        let expire = terms.expire;
        let failback_at = now.boot.plus(terms.lease()).max(failback_at.unwrap_or(now.boot));
        Self {
            alone_from: None,
            is_alone: false,
            has_waived_deadline: !terms.has_deadline,
            renews_itself: false,
            is_forgone: false,
            terms,
            ballot,
            votes: Some(Box::new(votes)),
            expire,
            outstanding: None,
            countdown: Countdown::new(),
            cohort: None,
            since: now,
            progress: Progress::Starting,
            restart_at: Boot(0),
            uncertain: None,
            unsupported: None,
            again: Boot(0),
            failback_at,
            interrupted: false,
            failback: None,
        }
    }

    /// It is renewed with a cohort that lacks nobody's support: by acks from now on.
    pub(crate) fn joined(&mut self, cohort: CohortId) {
        self.cohort = Some(cohort);
        self.votes = None;
        self.unsupported = None;
    }

    /// When its takeovers are forgiven.
    pub(crate) const fn forgiven_at(&self) -> Boot {
        self.since.boot.plus(FORGIVEN_AFTER)
    }

    /// Counts new deadlines with `expire` from now on.
    pub(crate) fn count_with(&mut self, expire: Span, now: Now) {
        if expire < self.expire {
            let latest = Deadline::after(now, self.expire);
            let before = self.outstanding.take();
            self.outstanding = Some(Box::new(before.map_or(latest, |before| before.later(latest))));
        }
        self.expire = expire;
    }

    /// Another value of the same tenure is in force. The configuration's E counts at once if it is smaller.
    pub(crate) fn renewed(
        &mut self,
        terms: Tenancy,
        ballot: Ballot,
        votes: Votes,
        configured: Option<Span>,
        now: Now,
    ) {
        self.count_with(configured.map_or(terms.expire, |expire| expire.min(terms.expire)), now);
        self.has_waived_deadline = !terms.has_deadline;
        self.terms = terms;
        self.ballot = ballot;
        self.votes = Some(Box::new(votes));
        self.unsupported = None;
        (self.interrupted, self.is_forgone) = (false, false);
    }

    /// A proposal to renew came to nothing.
    pub(crate) const fn interrupt(&mut self) {
        self.interrupted = true;
    }

    pub(crate) const fn is_interrupted(&self) -> bool {
        self.interrupted
    }

    /// Whether to propose it anew since somebody who answers `lacks` it, for `pause` and not just tried.
    pub(crate) fn should_widen(&mut self, now: Now, lacks: bool, pause: Span) -> bool {
        if !lacks {
            self.unsupported = None;
            return false;
        }
        let since = *self.unsupported.get_or_insert(now.boot);
        if now.boot.since(since) < pause || now.boot < self.again {
            return false;
        }
        self.again = now.boot.plus(pause.times(4));
        self.unsupported = None;
        true
    }

    /// Whether to ask the preferred site now; if so, the next time is a lease later.
    pub(crate) fn is_failback_due(&mut self, now: Now) -> bool {
        let due = now.boot >= self.failback_at;
        if due {
            self.failback_at = now.boot.plus(self.terms.lease());
        }
        due
    }

    pub(crate) const fn failback_at(&self) -> Boot {
        self.failback_at
    }
}

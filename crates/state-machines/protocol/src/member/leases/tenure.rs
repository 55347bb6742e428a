//! A tenure: this site's lease on a ticket under one token, with its terms, its deadlines, and the state of
//! its resources.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;

use sitegate_types::{Boot, Deadline, Now, Span};

use super::countdown::Countdown;
use crate::ids::{Ballot, CohortId, MemberId, Token};
use crate::member::consensus::votes::Votes;
use crate::message::RequestId;
use crate::ownership::Tenancy;

/// After a ticket has been held this long, its count of takeovers is reset.
pub(crate) const FORGIVEN_AFTER: Span = Span::from_secs(3600);
/// The pause between attempts at a start that keeps failing.
pub(crate) const START_AGAIN: Span = Span::from_secs(10);

/// This site's lease on a ticket under one token.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Tenure {
    /// The terms in force.
    pub(crate) terms: Tenancy,
    /// The ballot of the terms in force. Acks for any other ballot do not count.
    pub(crate) ballot: Ballot,
    /// The votes for the terms in force, kept until acks renew the lease.
    pub(crate) votes: Option<Box<Votes>>,
    /// The E used for new deadlines. A smaller E applies before it is chosen, and a larger one only after.
    pub(crate) expire: Span,
    /// Set when E has shrunk: no deadline under the longer E is later than this. Deputies and clients may
    /// still keep such a deadline.
    pub(crate) outstanding: Option<Box<Deadline>>,
    /// The lease's deadline, unless it shares its cohort's (`Cohorts::countdown`).
    pub(crate) countdown: Countdown,
    /// When the holder will count as alone if nothing changes. `is_alone` is set once that time has come.
    pub(crate) alone_from: Option<Boot>,
    pub(crate) is_alone: bool,
    /// Whether this process has chosen terms without a deadline, and has proposed none with a deadline since.
    pub(crate) has_waived_deadline: bool,
    /// Whether the lease is renewed without a quorum.
    pub(crate) renews_itself: bool,
    /// Whether a drill has given up the support for `ballot`, so that no ack extends the lease.
    pub(crate) is_forgone: bool,
    /// The cohort that the lease is renewed with.
    pub(crate) cohort: Option<CohortId>,
    pub(crate) since: Now,
    pub(crate) progress: Progress,
    /// The earliest time for another restart, while none has succeeded.
    pub(crate) restart_at: Boot,
    /// Whether the last start has failed.
    pub(crate) has_failed_start: bool,
    /// Whether the service has been down for too long, and has not started since.
    pub(crate) is_overdue: bool,
    /// Whether the service has stopped for a restart, and its start has not been ordered yet.
    pub(crate) has_stopped: bool,
    /// The token of the previous lease, until the service has started under this one. It is known only for tickets with
    /// prerequisites, and not after a restart.
    pub(crate) unstarted_since: Option<Token>,
    /// Whether the service has been unmanaged since its last start. If it is down, it restarts here.
    pub(crate) was_unmanaged: bool,
    /// While the followers stop for a move: its target, if they could run there when it began.
    pub(crate) target: Option<MemberId>,
    /// Since when the holder has known of a reason to leave whose register may not be chosen yet.
    pub(crate) uncertain: Option<Boot>,
    /// When a responsive member was first seen not to support the lease.
    unsupported: Option<Boot>,
    /// When to try again to widen support.
    again: Boot,
    /// When to ask the preferred site whether it would take the ticket back.
    failback_at: Boot,
    /// Whether a renewal round has failed. Some acceptors may then support only that round's ballot.
    interrupted: bool,
    /// The id of the question to the preferred site whether it would take the ticket back.
    pub(crate) failback: Option<RequestId>,
}

/// The state of the ticket's resources.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Progress {
    /// The start waits for the tickets that this one depends on.
    Waiting,
    /// The start hook is running.
    Starting,
    /// The start hook has succeeded.
    Running,
    /// The resources are unhealthy, and the other sites are being asked whether they would take over.
    Asking { id: RequestId, open: BTreeSet<MemberId>, until: Boot, has_last_resort: bool },
    /// Another site would take over.
    GivingUp,
    /// No site would take over. The ticket's followers are being stopped, so that it can be restarted.
    Draining,
    /// The resources are being stopped for a restart here.
    Restarting,
    /// The resources have stopped, and start again once the `before-acquire` check passes. Meanwhile the
    /// other sites are asked, under this id.
    Unfit(RequestId),
}

/// How the service of a held ticket has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    Start,
    Check,
    /// The service is restarted first, because a failover would lose data or move other services too.
    Crash,
}

impl Tenure {
    /// Begins a lease. To avoid bouncing, a failback waits for `failback_at`, and until the ticket has been
    /// held for E + A.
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
            has_failed_start: false,
            is_overdue: false,
            has_stopped: false,
            unstarted_since: None,
            was_unmanaged: false,
            target: None,
            uncertain: None,
            unsupported: None,
            again: Boot(0),
            failback_at,
            interrupted: false,
            failback: None,
        }
    }

    /// Notes that the lease has joined a cohort. From now on only acks renew it.
    pub(crate) fn joined(&mut self, cohort: CohortId) {
        self.cohort = Some(cohort);
        self.votes = None;
        self.unsupported = None;
    }

    /// When the count of takeovers is reset.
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

    /// Takes over newly chosen terms of this lease. A smaller `configured` E applies at once.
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
        self.interrupted = false;
    }

    /// Notes that a renewal round has failed.
    pub(crate) const fn interrupt(&mut self) {
        self.interrupted = true;
    }

    pub(crate) const fn is_interrupted(&self) -> bool {
        self.interrupted
    }

    /// Whether to propose the lease again, because a responsive member has lacked it for `pause` and no
    /// recent attempt was made.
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

    /// Whether to ask the preferred site now. If so, the next question is due E + A later.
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

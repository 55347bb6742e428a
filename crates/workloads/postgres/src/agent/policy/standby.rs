//! The agent's decisions about its standby: how to keep it running, and how to make it follow the primary.

use std::time::Duration;

use super::rebuild::Reason;
use crate::bypass::HANGS_AFTER;
use crate::cluster::Cluster;
use crate::lineage::Relation;
use crate::replication::Receiving;

/// How often a start may fail before that is a problem, and before processes that are left over are killed.
const STARTS_MAX: u32 = 2;
/// How often `pg_rewind` may run without making the standby stream.
const REWINDS_MAX: u32 = 2;
/// How long a standby must stand still before WAL that the primary lacks counts as lost: without an archive,
/// and with one.
const STUCK_AFTER: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(60)];
/// How long `restore_command` may keep a standby from streaming, if the restart ends queries or the standby
/// may need the archive.
const SLOW_ARCHIVE_WITHIN: Duration = Duration::from_secs(30);
/// When a standby reads the archive again. A move needs this time to stop the primary.
const BYPASS_FOR: Duration = Duration::from_secs(60);

/// The local server.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Local {
    /// The directory has no complete copy of the data.
    #[default]
    Empty,
    /// No postmaster runs.
    Down,
    /// A postmaster runs, and accepts no session yet.
    Starting,
    /// A session or its query has failed for another reason.
    Failing,
    Up(Receiving),
}

/// One observation of the standby and its surroundings.
#[derive(Clone, Debug, Default)]
pub(crate) struct Observed {
    pub(crate) local: Local,
    /// Starts since the server last answered, and whether the pause after the last one is over.
    pub(crate) starts: u32,
    pub(crate) is_start_due: bool,
    /// Whether processes of a postmaster that has ended are left.
    pub(crate) has_leftovers: bool,
    /// Whether the server is a primary that a revoke has shut down. `pg_upgrade` refuses a directory that was
    /// in recovery.
    pub(crate) may_rest: bool,
    pub(crate) is_foreign: bool,
    /// Whether an operator has restored the server from a backup.
    pub(crate) is_restored: bool,
    /// Whether the server has yet to replay the WAL of a backup.
    pub(crate) is_fresh_copy: bool,
    /// Whether its limits differ from those that it needs as this primary's standby.
    pub(crate) has_wrong_limits: bool,
    pub(crate) is_marked_diverged: bool,
    pub(crate) is_peer_holder: bool,
    /// Whether the other site runs without sitegate. Its restore must not reach this server, not even through an archive.
    pub(crate) is_handed_back: bool,
    /// How long replay has stood still.
    pub(crate) still_for: Duration,
    pub(crate) restoring_for: Option<Duration>,
    pub(crate) bypassed_for: Option<Duration>,
}

/// An action that keeps the standby running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Upkeep {
    Start,
    /// The backends of a postmaster that was killed end by themselves, unless they hang.
    AwaitLeftovers,
    KillLeftovers,
    /// Stop the server of another cluster, which would keep the port after its directory is moved away.
    Stop,
    /// Restart with the primary's limits. With too low ones a standby shuts down instead of being promoted,
    /// and it would pass too high ones on.
    AdaptLimits,
    BypassArchive,
    ResumeArchive,
    /// Drop the slots from its time as primary, which a rewind would have needed, and take up a changed
    /// upstream.
    Tidy,
}

/// How the standby is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Empty,
    Foreign,
    Resting,
    Starting,
    DoesNotStart,
    Failing,
    /// A restore has run out of WAL before its target, so its promotion would fail.
    ShortOfTarget,
    Waiting,
    Streaming,
}

impl Observed {
    pub(crate) fn upkeep(&self) -> Option<Upkeep> {
        let is_streaming = self.condition() == Condition::Streaming;
        Some(match self.local {
            Local::Empty => return None,
            Local::Down if self.is_foreign || self.is_handed_back || self.may_rest || !self.is_start_due => {
                return None;
            }
            Local::Down if !self.has_leftovers => Upkeep::Start,
            Local::Down if self.starts < STARTS_MAX => Upkeep::AwaitLeftovers,
            Local::Down => Upkeep::KillLeftovers,
            _ if self.is_foreign || self.is_handed_back => Upkeep::Stop,
            // Any other standby may be in the middle of a move, and its promotion lowers the limits.
            Local::Up(it) if self.has_wrong_limits && (is_streaming || it.is_paused) && !self.is_restored => {
                Upkeep::AdaptLimits
            }
            _ if let Some(lasted) = self.bypassed_for => {
                (self.is_restored || lasted > BYPASS_FOR).then_some(Upkeep::ResumeArchive)?
            }
            _ if is_streaming => Upkeep::Tidy,
            _ => self.is_held_up_by_archive().then_some(Upkeep::BypassArchive)?,
        })
    }

    fn is_held_up_by_archive(&self) -> bool {
        let limit = match self.local {
            _ if self.is_restored => None,
            Local::Starting if !self.is_fresh_copy => Some(HANGS_AFTER),
            _ => self.is_peer_holder.then_some(SLOW_ARCHIVE_WITHIN),
        };
        self.restoring_for.zip(limit).is_some_and(|(lasted, limit)| lasted > limit)
    }

    pub(crate) fn condition(&self) -> Condition {
        match self.local {
            Local::Empty => Condition::Empty,
            _ if self.is_foreign => Condition::Foreign,
            Local::Down if self.may_rest || self.is_handed_back => Condition::Resting,
            Local::Down | Local::Starting if self.starts <= STARTS_MAX => Condition::Starting,
            Local::Down | Local::Starting => Condition::DoesNotStart,
            Local::Failing => Condition::Failing,
            Local::Up(it)
                if it.has_target && !it.is_paused && self.is_restored && self.still_for > STUCK_AFTER[0] =>
            {
                Condition::ShortOfTarget
            }
            Local::Up(it) if it.is_streaming && !it.has_target && !self.is_marked_diverged => {
                Condition::Streaming
            }
            Local::Up(_) => Condition::Waiting,
        }
    }

    /// Whether to compare the standby with the primary. Without a primary there is nothing to follow, and the
    /// members report that themselves.
    pub(crate) fn needs_comparison(&self) -> bool {
        self.is_peer_holder && self.condition() != Condition::Streaming
    }

    /// The next step towards a standby that streams.
    pub(crate) fn step(&self, compared: &Comparison) -> Step {
        let receiving = if let Local::Up(receiving) = self.local { Some(receiving) } else { None };
        let is_left_behind = compared.is_next_wal_deleted
            && receiving.is_some_and(|it| it.is_starved)
            && self.bypassed_for.is_none()
            && self.still_for > STUCK_AFTER[usize::from(compared.has_archive)];
        Step::Rebuild(match compared.relation {
            _ if compared.is_marked_diverged => Reason::MarkedDiverged,
            // Until crash recovery has read all local WAL, its end is unknown.
            _ if receiving.is_none() && !compared.has_read_own_wal && self.starts <= STARTS_MAX => {
                return Step::Wait;
            }
            _ if self.is_restored || receiving.is_some_and(|it| it.has_target) => return Step::DropTarget,
            _ if compared.lacks_own_checkpoint && self.condition() == Condition::DoesNotStart => {
                Reason::LostOwnWal
            }
            Relation::Diverged if compared.rewinds < REWINDS_MAX => Reason::Forked,
            Relation::Diverged => Reason::RewindFailed,
            Relation::Conflicts => Reason::Conflicts,
            Relation::Follows if compared.has_strayed => Reason::Strayed,
            Relation::Follows if compared.is_on_other_timeline => return Step::SwitchTimeline,
            Relation::Follows if is_left_behind => Reason::WalDeleted,
            Relation::Follows => return Step::Attach,
        })
    }
}

/// A comparison of a data directory with the primary of its own cluster.
#[derive(Clone, Debug)]
pub(crate) struct Comparison {
    pub(crate) relation: Relation,
    /// Whether a quorum has the mark `diverged` for this site.
    pub(crate) is_marked_diverged: bool,
    pub(crate) has_read_own_wal: bool,
    /// Whether the WAL with the server's last checkpoint is missing. Such a server can neither start nor be
    /// rewound.
    pub(crate) lacks_own_checkpoint: bool,
    pub(crate) has_strayed: bool,
    /// Whether the server is pinned to another timeline than the primary's.
    pub(crate) is_on_other_timeline: bool,
    /// Whether the primary has deleted the WAL after all that the standby has received.
    pub(crate) is_next_wal_deleted: bool,
    pub(crate) has_archive: bool,
    /// Rewinds since the server last streamed.
    pub(crate) rewinds: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Wait,
    DropTarget,
    SwitchTimeline,
    Attach,
    Rebuild(Reason),
}

/// The identifiers of the cluster in the data directory, and of the one that belongs there.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Identity {
    pub(crate) cluster: Cluster,
    /// Whether a session has looked for [`Cluster::former`].
    pub(crate) is_examined: bool,
    /// The identifier that is stored with this site's mark.
    pub(crate) marked: Option<u64>,
    /// The identifier of the primary at the other site, if one runs.
    pub(crate) primary: Option<u64>,
}

impl Identity {
    /// Whether the directory holds another cluster. The marked cluster is never foreign, not even beside
    /// another primary.
    pub(crate) fn is_foreign(self) -> bool {
        self.marked != Some(self.cluster.system)
            && match self.primary {
                Some(primary) => primary != self.cluster.system,
                None => self.is_examined && !self.cluster.owns_mark(self.marked),
            }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) const FOLLOWS: Comparison = Comparison {
        relation: Relation::Follows,
        is_marked_diverged: false,
        has_read_own_wal: true,
        lacks_own_checkpoint: false,
        has_strayed: false,
        is_on_other_timeline: false,
        is_next_wal_deleted: false,
        has_archive: false,
        rewinds: 0,
    };
    const LONG: Duration = Duration::from_secs(100);

    fn at(local: Local) -> Observed {
        Observed { local, is_start_due: true, is_peer_holder: true, ..Observed::default() }
    }

    fn up(change: fn(&mut Receiving)) -> Observed {
        let mut receiving = Receiving::default();
        change(&mut receiving);
        at(Local::Up(receiving))
    }

    #[test]
    fn a_standby_is_kept_running() {
        let down = at(Local::Down);
        let streaming = up(|it| it.is_streaming = true);
        for (observed, upkeep, condition) in [
            (at(Local::Empty), None, Condition::Empty),
            (down.clone(), Some(Upkeep::Start), Condition::Starting),
            (Observed { starts: 3, is_start_due: false, ..down.clone() }, None, Condition::DoesNotStart),
            (Observed { may_rest: true, ..down.clone() }, None, Condition::Resting),
            (
                Observed { has_leftovers: true, ..down.clone() },
                Some(Upkeep::AwaitLeftovers),
                Condition::Starting,
            ),
            (
                Observed { has_leftovers: true, starts: 2, ..down.clone() },
                Some(Upkeep::KillLeftovers),
                Condition::Starting,
            ),
            (Observed { is_foreign: true, ..down }, None, Condition::Foreign),
            (Observed { is_foreign: true, ..up(|_| {}) }, Some(Upkeep::Stop), Condition::Foreign),
            (streaming.clone(), Some(Upkeep::Tidy), Condition::Streaming),
            (
                Observed { has_wrong_limits: true, ..streaming.clone() },
                Some(Upkeep::AdaptLimits),
                Condition::Streaming,
            ),
            (Observed { has_wrong_limits: true, ..up(|_| {}) }, None, Condition::Waiting),
            (Observed { is_marked_diverged: true, ..streaming }, None, Condition::Waiting),
            (
                Observed { is_restored: true, still_for: LONG, ..up(|it| it.has_target = true) },
                None,
                Condition::ShortOfTarget,
            ),
        ] {
            assert_eq!((observed.upkeep(), observed.condition()), (upkeep, condition), "{observed:?}");
        }
    }

    #[test]
    fn an_archive_that_hangs_is_bypassed_only_where_that_helps() {
        let hung =
            |seconds, observed| Observed { restoring_for: Some(Duration::from_secs(seconds)), ..observed };
        for (observed, is_bypassed) in [
            (hung(2, at(Local::Starting)), false),
            (hung(4, Observed { is_peer_holder: false, ..at(Local::Starting) }), true),
            (hung(4, Observed { is_fresh_copy: true, ..at(Local::Starting) }), false),
            (hung(99, Observed { is_restored: true, ..at(Local::Starting) }), false),
            (hung(4, up(|_| {})), false),
            (hung(99, up(|_| {})), true),
            (hung(99, Observed { is_peer_holder: false, ..up(|_| {}) }), false),
        ] {
            assert_eq!(observed.upkeep(), is_bypassed.then_some(Upkeep::BypassArchive), "{observed:?}");
        }
        let bypassed = |lasted, observed| Observed { bypassed_for: Some(lasted), ..observed }.upkeep();
        assert_eq!(bypassed(Duration::ZERO, up(|_| {})), None);
        assert_eq!(bypassed(LONG, up(|_| {})), Some(Upkeep::ResumeArchive));
        assert_eq!(bypassed(Duration::ZERO, up(|it| it.is_streaming = true)), None);
    }

    #[test]
    fn data_is_replaced_only_for_a_proven_reason() {
        let deleted = Comparison { is_next_wal_deleted: true, ..FOLLOWS };
        let diverged = Comparison { relation: Relation::Diverged, ..FOLLOWS };
        let starved = Observed { still_for: Duration::from_secs(6), ..up(|it| it.is_starved = true) };
        let broken = Comparison { lacks_own_checkpoint: true, ..FOLLOWS };
        for (observed, compared, step) in [
            (starved.clone(), FOLLOWS, Step::Attach),
            (starved.clone(), deleted.clone(), Step::Rebuild(Reason::WalDeleted)),
            (starved.clone(), Comparison { has_archive: true, ..deleted.clone() }, Step::Attach),
            (Observed { bypassed_for: Some(LONG), ..starved.clone() }, deleted.clone(), Step::Attach),
            (Observed { still_for: LONG, ..up(|it| it.is_paused = true) }, deleted.clone(), Step::Attach),
            (starved, Comparison { is_on_other_timeline: true, ..deleted }, Step::SwitchTimeline),
            (at(Local::Starting), Comparison { has_read_own_wal: false, ..diverged.clone() }, Step::Wait),
            (up(|_| {}), diverged.clone(), Step::Rebuild(Reason::Forked)),
            (up(|_| {}), Comparison { rewinds: 2, ..diverged.clone() }, Step::Rebuild(Reason::RewindFailed)),
            (up(|it| it.has_target = true), diverged, Step::DropTarget),
            (up(|_| {}), Comparison { has_strayed: true, ..FOLLOWS }, Step::Rebuild(Reason::Strayed)),
            (
                up(|_| {}),
                Comparison { is_marked_diverged: true, ..FOLLOWS },
                Step::Rebuild(Reason::MarkedDiverged),
            ),
            (at(Local::Down), broken.clone(), Step::Attach),
            (Observed { starts: 3, ..at(Local::Down) }, FOLLOWS, Step::Attach),
            (Observed { starts: 3, ..at(Local::Down) }, broken, Step::Rebuild(Reason::LostOwnWal)),
        ] {
            assert_eq!(observed.step(&compared), step, "{observed:?} {compared:?}");
        }
    }

    #[test]
    fn only_a_cluster_that_is_neither_marked_nor_upgraded_is_foreign() {
        let is_foreign = |former, is_examined, marked, primary| {
            Identity { cluster: Cluster { system: 2, former }, is_examined, marked, primary }.is_foreign()
        };
        assert!(is_foreign(None, true, Some(1), None) && is_foreign(None, false, None, Some(1)));
        assert!(is_foreign(Some(1), true, Some(1), Some(3)), "both sites were upgraded, each by itself");
        assert!(!is_foreign(None, false, Some(1), None) && !is_foreign(Some(1), true, Some(1), None));
        assert!(!is_foreign(None, true, Some(2), Some(1)) && !is_foreign(None, true, Some(1), Some(2)));
    }
}

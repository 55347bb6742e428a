//! The agent's decisions that do not depend on [`crate::policy`]: observations in, steps out. No I/O.

use std::collections::VecDeque;
use std::time::Duration;

use sitegate_api::postgres::InSync;
use tokio::time::Instant;

use super::verbs::Role;
use crate::rules::may_take_over;

/// How many positions of the primary are remembered while the standby does not reach them.
const SAMPLES_MAX: usize = 1024;

/// The shortest and the longest pause after a failed `rejoin`, and after a failed copy.
const REJOIN_PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(8)];
const COPY_PAUSES: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(60)];

/// One observation of a site that does not hold the ticket.
#[derive(Clone, Debug)]
pub(crate) struct Observed {
    pub(crate) role: Role,
    /// Whether the directory holds the ticket's data set.
    pub(crate) has_data: bool,
    pub(crate) was_primary: bool,
    /// Whether `rejoin` has succeeded under the other site's current lease.
    pub(crate) has_rejoined: bool,
    pub(crate) own: Option<InSync>,
    pub(crate) peer: Option<InSync>,
    pub(crate) is_peer_holder: bool,
    /// Whether the other site has reported that it is primary. It stops being so before its last writes have
    /// arrived.
    pub(crate) is_peer_primary: bool,
}

/// The standby's next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Start,
    /// End a primary that runs without the ticket.
    Kill,
    /// Store `no` for this site.
    Withdraw,
    Copy,
    Rejoin,
    Follow,
    Wait,
}

impl Observed {
    pub(crate) fn step(&self) -> Step {
        let was_primary = self.was_primary || self.role == Role::Held;
        let is_unfit = self.role == Role::Detached || !self.has_data;
        match self.role {
            Role::Stopped => Step::Start,
            Role::Primary => Step::Kill,
            _ if self.peer != Some(InSync::Yes) => Step::Wait,
            _ if is_unfit && self.own == Some(InSync::Yes) => Step::Withdraw,
            _ if !self.is_peer_holder => Step::Wait,
            // Until its successor has stored `no`, a former primary has the newer data.
            _ if may_take_over(self.own.as_ref()) && (is_unfit || was_primary) => Step::Wait,
            _ if may_take_over(self.own.as_ref()) => Step::Follow,
            _ if !self.is_peer_primary => Step::Wait,
            _ if !self.has_data || self.own == Some(InSync::Diverged) => Step::Copy,
            _ if is_unfit || was_primary || !self.has_rejoined => Step::Rejoin,
            _ => Step::Follow,
        }
    }
}

/// What `rejoin` is told about the server's writes. `mark` is the site's, as a quorum has just stored it.
pub(super) fn history(was_primary: bool, is_synchronous: bool, mark: &InSync) -> &'static str {
    match (was_primary, is_synchronous, mark) {
        (false, _, InSync::No) => "standby",
        (true, true, InSync::No) => "replicated",
        _ => "diverged",
    }
}

/// The pause after a failure of `step`, which `took` so long. `last` is the pause before it.
pub(super) fn pause_after(step: Step, last: Duration, took: Duration) -> Duration {
    let [least, most] = if step == Step::Copy { COPY_PAUSES } else { REJOIN_PAUSES };
    // A copy that fails late has kept the primary busy.
    let late = if step == Step::Copy { 4 * took } else { Duration::ZERO };
    (2 * last).clamp(least, most + late)
}

/// How far a standby is behind in time, from a series of positions.
#[derive(Debug)]
pub(super) struct Lag {
    /// The positions of the primary that the standby has not reached, each with a time before it was read.
    pending: VecDeque<(Instant, u64)>,
    /// The standby has every write from before this time.
    complete_until: Option<Instant>,
    standby: Option<u64>,
    progressed_at: Instant,
    /// When writes last waited for the primary's own disk.
    excused_at: Instant,
    /// For how long that disk has been hung.
    stuck_for: Duration,
}

impl Lag {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            pending: VecDeque::new(),
            complete_until: None,
            standby: None,
            progressed_at: now,
            excused_at: now,
            stuck_for: Duration::ZERO,
        }
    }

    /// This series, for a standby that is known to have every write from before `until`.
    pub(super) fn complete_until(self, until: Option<Instant>) -> Self {
        Self { complete_until: until, ..self }
    }

    /// Records the positions that could be read after `at`. Without the primary's, the copy only grows older.
    pub(super) fn observe(&mut self, at: Instant, primary: Option<u64>, standby: Option<u64>) {
        self.pending.truncate(SAMPLES_MAX - 1);
        self.pending.extend(primary.map(|primary| (at, primary)));
        let Some(standby) = standby else { return };
        if self.standby.is_some_and(|before| standby > before) {
            self.progressed_at = at;
        }
        self.standby = Some(standby);
        while let Some((reached, _)) = self.pending.pop_front_if(|(_, position)| *position <= standby) {
            self.complete_until = Some(reached);
            self.progressed_at = at;
        }
    }

    /// The age of the standby's copy, if that is known.
    pub(super) fn age(&self, now: Instant) -> Option<Duration> {
        self.complete_until.map(|until| (now - until).saturating_sub(self.stuck_for))
    }

    /// Notes for how long the primary's disk has been hung. The copy does not age meanwhile, because nothing newer is
    /// durable. Otherwise the standby would lose its mark just when the failover needs it.
    pub(super) const fn set_stuck_for(&mut self, stuck_for: Duration) {
        self.stuck_for = stuck_for;
    }

    /// Whether the standby lacks at most the writes since the previous observation.
    pub(super) fn is_close(&self) -> bool {
        self.complete_until.is_some() && self.pending.len() <= 1
    }

    pub(super) fn has_stalled(&self, now: Instant, timeout: Duration) -> bool {
        now - self.progressed_at.max(self.excused_at) > timeout
    }

    /// How long the oldest write that the standby lacks has waited for it.
    pub(super) fn waited(&self, now: Instant) -> Duration {
        self.pending.front().map(|(at, _)| now - self.excused_at.max(*at)).unwrap_or_default()
    }

    /// Notes that the standby cannot receive anything, because the primary waits for its own disk.
    pub(super) fn excuse(&mut self, now: Instant) {
        self.excused_at = now;
    }
}

#[cfg(test)]
mod tests {
    use InSync::{Diverged, Forced, No, Yes};

    use super::*;

    const IN_SYNC: Observed = Observed {
        role: Role::Standby,
        has_data: true,
        was_primary: false,
        has_rejoined: true,
        own: Some(Yes),
        peer: Some(Yes),
        is_peer_holder: true,
        is_peer_primary: true,
    };
    const STALE: Observed = Observed { own: Some(No), ..IN_SYNC };

    #[test]
    fn a_standby_is_brought_to_follow_by_the_mildest_step() {
        for (observed, step) in [
            (IN_SYNC, Step::Follow),
            (Observed { role: Role::Stopped, ..IN_SYNC }, Step::Start),
            (Observed { role: Role::Primary, ..IN_SYNC }, Step::Kill),
            (Observed { is_peer_primary: false, has_rejoined: false, ..IN_SYNC }, Step::Follow),
            (Observed { is_peer_holder: false, ..IN_SYNC }, Step::Wait),
            (Observed { was_primary: true, ..IN_SYNC }, Step::Wait),
            (Observed { role: Role::Detached, is_peer_holder: false, ..IN_SYNC }, Step::Withdraw),
            (Observed { has_data: false, ..IN_SYNC }, Step::Withdraw),
            (STALE, Step::Follow),
            (Observed { has_rejoined: false, ..STALE }, Step::Rejoin),
            (Observed { was_primary: true, ..STALE }, Step::Rejoin),
            (Observed { role: Role::Detached, ..STALE }, Step::Rejoin),
            (Observed { role: Role::Held, ..IN_SYNC }, Step::Wait),
            (Observed { role: Role::Held, is_peer_holder: false, ..STALE }, Step::Wait),
            (Observed { role: Role::Held, ..STALE }, Step::Rejoin),
            (Observed { has_data: false, ..STALE }, Step::Copy),
            (Observed { own: Some(Diverged), ..STALE }, Step::Copy),
        ] {
            assert_eq!(observed.step(), step, "{observed:?}");
        }
    }

    #[test]
    fn data_is_changed_only_beside_a_holder_in_sync_and_dropped_only_without_a_yes() {
        let marks = [None, Some(Yes), Some(No), Some(Forced), Some(Diverged)];
        let pairs = marks.iter().flat_map(|own| marks.iter().map(move |peer| (own, peer)));
        for ((own, peer), bits) in pairs.flat_map(|pair| (0..64).map(move |bits| (pair, bits))) {
            let bit = |index: u8| bits >> index & 1 == 1;
            let observed = Observed {
                role: if bit(0) { Role::Standby } else { Role::Detached },
                has_data: bit(1),
                was_primary: bit(2),
                has_rejoined: bit(3),
                own: own.clone(),
                peer: peer.clone(),
                is_peer_holder: bit(4),
                is_peer_primary: bit(5),
            };
            let step = observed.step();
            if matches!(step, Step::Follow | Step::Rejoin | Step::Copy) {
                assert!(observed.is_peer_holder && *peer == Some(Yes), "{observed:?}");
                assert!(step == Step::Follow || !may_take_over(own.as_ref()), "{observed:?}");
                assert!(step != Step::Follow || !observed.was_primary, "{observed:?}");
            }
        }
    }

    #[test]
    fn only_a_synchronous_takeover_lets_a_former_primary_drop_writes() {
        assert_eq!(history(true, true, &No), "replicated");
        assert_eq!([history(true, false, &No), history(true, true, &Diverged)], ["diverged"; 2]);
        assert_eq!(history(false, true, &No), "standby");
    }

    #[test]
    fn failed_copy_backs_off_by_its_duration() {
        let pause = |(step, last, took)| {
            pause_after(step, Duration::from_secs(last), Duration::from_secs(took)).as_secs()
        };
        let copies = [(0, 1), (5, 1), (600, 1), (600, 900)].map(|(last, took)| (Step::Copy, last, took));
        assert_eq!(copies.map(pause), [5, 10, 64, 1200]);
        assert_eq!([(Step::Rejoin, 0, 2), (Step::Rejoin, 64, 2)].map(pause), [1, 8]);
    }

    #[test]
    fn the_age_of_a_copy_is_that_of_the_last_position_it_has_reached() {
        let began = Instant::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        let mut lag = Lag::new(began);
        lag.observe(at(0), Some(10), Some(5));
        assert_eq!((lag.age(at(0)), lag.is_close()), (None, false));
        lag.observe(at(1), Some(20), Some(10));
        assert_eq!((lag.age(at(1)), lag.is_close()), (Some(Duration::from_secs(1)), true));
        lag.observe(at(2), Some(30), Some(15));
        lag.observe(at(9), Some(30), None);
        assert_eq!((lag.age(at(9)), lag.is_close()), (Some(Duration::from_secs(9)), false));
        assert_eq!([7, 8].map(|now| lag.has_stalled(at(now), Duration::from_secs(5))), [false, true]);
        assert_eq!(lag.waited(at(9)), Duration::from_secs(8));
        lag.excuse(at(9));
        assert!(lag.waited(at(9)).is_zero() && !lag.has_stalled(at(9), Duration::from_secs(5)));
        lag.observe(at(10), Some(30), Some(30));
        assert_eq!(lag.age(at(10)), Some(Duration::ZERO));
        lag.observe(at(50), None, Some(30));
        assert_eq!(lag.age(at(50)), Some(Duration::from_secs(40)), "the position cannot be read");
        lag.set_stuck_for(Duration::from_secs(38));
        assert_eq!(lag.age(at(50)), Some(Duration::from_secs(2)), "the primary's disk hangs");
    }
}

//! Detects that this machine was put back in time: resumed from a snapshot, or paused as a whole.
//!
//! Such a machine's own clocks continue where they were, so only outside clocks reveal the gap:
//!
//! - Each other member puts its boot clock into its packets. If that leaps *ahead* of ours, ours was stopped.
//!   A late packet only makes it seem *behind*, so network delay does not look like a leap, unless it lasts
//!   for a minute (`WINDOW`) and then ends. The first four seconds of readings only set the baseline.
//! - The wall clock leaps ahead of our boot clock once a guest agent or NTP corrects it.
//!
//! One clock alone proves nothing: an administrator or NTP may step the wall clock, and another member's
//! clock may be faulty. None of those moves a second clock by the same amount at the same time. If two clocks
//! agree on a leap, the member restarts and recovers its state from peers. A suspended host is not affected,
//! because `CLOCK_BOOTTIME` counts its sleep.

use std::collections::BTreeMap;
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use sitegate_host::clock::{boot_ns, duration_ns, unix_ms};
use sitegate_protocol::{Boot, MemberId};

/// The shortest leap that counts. On a slow network the limit is eight times the longest round trip.
const LEAP_MIN: Duration = Duration::from_secs(2);
/// How long a leap is remembered, in ns: leaps that are further apart are unrelated. Clocks are also compared
/// over this span, in which a drift of 0.1 % is far below any leap.
const WINDOW: u64 = 60 * 1_000_000_000;
/// The window is split into slices of this length, and the best reading of each slice is kept.
const SLICE_NS: u64 = WINDOW / 16;
/// Two clocks agree if their leaps differ by at most the leap divided by this number. Packet delays cause the
/// difference.
const AGREE_SHARE: u64 = 4;

/// Compares outside clocks with this machine's boot clock.
#[derive(Debug)]
pub struct Suspicion {
    leap_min_ns: u64,
    clocks: Mutex<BTreeMap<OtherClock, Clock>>,
}

/// A clock other than this machine's boot clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum OtherClock {
    /// The boot clock of another member.
    Member(MemberId),
    /// The wall clock.
    Wall,
}

/// The recent offsets of one clock from ours.
#[derive(Clone, Debug, Default)]
struct Clock {
    /// Identifies one continuous run of the clock. Readings from before a reboot cannot be compared with
    /// later ones.
    run: u128,
    /// For each slice of our time, the clock's greatest offset in ns.
    ahead: VecDeque<(u64, i128)>,
    /// The clock's last leap: its time by our clock, and its size.
    leapt: Option<(u64, u64)>,
}

impl Suspicion {
    /// A detector without readings. `rtt_max` is the longest round trip of a healthy network.
    #[must_use]
    pub fn new(rtt_max: Duration) -> Self {
        Self { leap_min_ns: duration_ns(LEAP_MIN.max(rtt_max * 8)), clocks: Mutex::default() }
    }

    /// A message of `member` has arrived that was made at `sent` by its boot clock, in its boot `run`.
    pub fn heard(&self, member: MemberId, run: u128, sent: Boot) {
        self.look(OtherClock::Member(member), run, sent.0, boot_ns());
    }

    /// How far the boot clock of `member`, in its boot `run`, is ahead of ours, in ns. It is taken from the
    /// least delayed recent message.
    pub fn ahead(&self, member: MemberId, run: u128) -> Option<i128> {
        let clocks = self.clocks.lock().unwrap_or_else(PoisonError::into_inner);
        let now = boot_ns();
        let clock = clocks.get(&OtherClock::Member(member)).filter(|clock| clock.run == run)?;
        clock.ahead.iter().filter(|(at, _)| now.abs_diff(*at) <= WINDOW).map(|(_, ahead)| *ahead).max()
    }

    /// Takes a reading of the wall clock.
    pub fn look_at_wall(&self) {
        self.look(OtherClock::Wall, 0, unix_ms().saturating_mul(1_000_000), boot_ns());
    }

    /// How far this machine was put back, if two clocks agree that it was. Each leap is reported once.
    pub fn verdict(&self) -> Option<Duration> {
        self.judge(boot_ns()).map(Duration::from_nanos)
    }

    fn look(&self, other_clock: OtherClock, run: u128, theirs: u64, ours: u64) {
        let mut clocks = self.clocks.lock().unwrap_or_else(PoisonError::into_inner);
        let clock = clocks.entry(other_clock).or_default();
        if clock.run != run {
            *clock = Clock { run, ..Clock::default() };
        }
        clock.look(i128::from(theirs) - i128::from(ours), ours, self.leap_min_ns);
    }

    fn judge(&self, now: u64) -> Option<u64> {
        let mut clocks = self.clocks.lock().unwrap_or_else(PoisonError::into_inner);
        let fresh = |at: u64| now.abs_diff(at) <= WINDOW;
        let leaps: Vec<u64> = clocks
            .values()
            .filter_map(|clock| clock.leapt)
            .filter(|(at, _)| fresh(*at))
            .map(|(_, far)| far)
            .collect();
        let agree = |a: u64, b: u64| a.abs_diff(b) <= a.max(b) / AGREE_SHARE;
        let found = leaps.iter().enumerate().find(|(i, a)| leaps[i + 1..].iter().any(|b| agree(**a, *b)));
        let far = found.map(|(_, far)| *far)?;
        clocks.clear();
        Some(far)
    }
}

impl Clock {
    fn look(&mut self, ahead: i128, ours: u64, leap_min_ns: u64) {
        // Our clock may have gone back with a snapshot, so readings that now lie in the future are kept too.
        self.ahead.retain(|(at, _)| ours.abs_diff(*at) <= WINDOW);
        let furthest = |age_ns: u64| {
            self.ahead.iter().filter(|(at, _)| ours.abs_diff(*at) >= age_ns).map(|(_, ahead)| *ahead).max()
        };
        // Messages that were queued during a pause arrive in a burst, each only a little ahead of the one
        // before. So compare with readings from before any such burst, once there are some.
        let before = furthest(2 * SLICE_NS).or_else(|| furthest(0));
        if let [(_, first)] = self.ahead.make_contiguous() {
            // The first messages may have waited for the connection, so they are no basis for a comparison
            // until a reading of a later slice has corrected them.
            *first = ahead.max(*first);
        } else if let Some(leap) = before.and_then(|before| u64::try_from(ahead - before).ok())
            && leap >= leap_min_ns
        {
            self.leapt = Some((ours, leap));
        }
        match self.ahead.back_mut() {
            Some((at, best)) if ours.abs_diff(*at) < SLICE_NS => *best = ahead.max(*best),
            _ => self.ahead.push_back((ours, ahead)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    /// Clocks of a small world, in seconds.
    struct World {
        suspicion: Suspicion,
        ours: u64,
        wall_ahead: u64,
        others_ahead: u64,
    }

    impl World {
        fn new() -> Self {
            let suspicion = Suspicion::new(Duration::from_millis(250));
            Self { suspicion, ours: 1000, wall_ahead: 1_700_000_000, others_ahead: 5000 }
        }

        /// Lets time pass without faults, with messages that take up to `delay_ms`.
        fn live(&mut self, seconds: u64, delay_ms: u64) -> Option<u64> {
            let mut verdict = None;
            for second in 0..seconds {
                self.ours += 1;
                let now = self.ours * SECOND;
                self.suspicion.look(OtherClock::Wall, 0, now + self.wall_ahead * SECOND, now);
                for id in [2, 3] {
                    let member = OtherClock::Member(MemberId::new(id).unwrap());
                    let late = delay_ms * (second % 7) / 7 * 1_000_000;
                    let sent = now + self.others_ahead * SECOND * u64::from(id) - late;
                    self.suspicion.look(member, u128::from(id), sent, now);
                }
                verdict = verdict.or(self.suspicion.judge(now));
            }
            verdict
        }
    }

    #[test]
    fn a_machine_that_stood_still_is_found_out() {
        let mut world = World::new();
        assert_eq!(world.live(300, 1500), None);
        // This machine stands still for two minutes, so all other clocks leap by that much.
        for id in [2, 3] {
            let member = OtherClock::Member(MemberId::new(id).unwrap());
            let ahead = world.others_ahead * u64::from(id) + 120;
            world.suspicion.look(member, u128::from(id), (world.ours + ahead) * SECOND, world.ours * SECOND);
        }
        assert_eq!(world.suspicion.judge(world.ours * SECOND), Some(120 * SECOND));
        assert_eq!(world.suspicion.judge(world.ours * SECOND), None, "said once");
    }

    #[test]
    fn a_pause_is_found_out_although_no_message_was_lost() {
        let mut world = World::new();
        assert_eq!(world.live(10, 0), None);
        let now = world.ours * SECOND;
        for queued in 1..=30 {
            for id in [2, 3] {
                let member = OtherClock::Member(MemberId::new(id).unwrap());
                let sent = now + world.others_ahead * u64::from(id) * SECOND + queued * SECOND / 2;
                world.suspicion.look(member, u128::from(id), sent, now);
            }
        }
        assert_eq!(world.suspicion.judge(now), Some(15 * SECOND));
    }

    #[test]
    fn a_snapshot_is_found_out_by_wall_and_one_member() {
        let mut world = World::new();
        world.live(100, 0);
        world.ours -= 50; // resumed with the memory of 50 seconds ago, half an hour later
        let now = world.ours * SECOND;
        let leap = 1800 * SECOND;
        let member = OtherClock::Member(MemberId::new(2).unwrap());
        world.suspicion.look(member, 2, now + world.others_ahead * SECOND * 2 + leap, now);
        assert_eq!(world.suspicion.judge(now), None, "one witness");
        world.suspicion.look(OtherClock::Wall, 0, now + world.wall_ahead * SECOND + leap + SECOND, now);
        assert!(world.suspicion.judge(now).is_some());
    }

    #[test]
    fn step_of_the_wall_clock_is_no_leap() {
        let mut world = World::new();
        assert_eq!(world.live(100, 200), None);
        world.wall_ahead += 3600; // by an administrator, or NTP's first step
        assert_eq!(world.live(100, 200), None);
        world.wall_ahead -= 7200; // and back
        assert_eq!(world.live(100, 200), None);
    }

    #[test]
    fn slow_network_and_rebooted_peer_are_no_leap() {
        let mut world = World::new();
        assert_eq!(world.live(50, 10_000), None, "late messages");
        assert_eq!(world.live(50, 0), None, "and quick ones again");
        let now = world.ours * SECOND;
        let member = OtherClock::Member(MemberId::new(2).unwrap());
        world.wall_ahead += 9000;
        world.suspicion.look(member, 77, now + 30_000 * SECOND, now);
        assert_eq!(world.live(100, 0), None, "its host was restarted");
    }

    #[test]
    fn messages_queued_during_an_outage_are_no_leap() {
        // A new process, and one that was cut off for longer than the window.
        for connected_s in [0, 100] {
            // The oldest message may be followed by a fresh one at once, or only by the next heartbeat.
            for gap_s in [0, 1, 5, 20] {
                let mut world = World::new();
                world.live(connected_s, 0);
                world.ours += 70;
                for id in [2, 3] {
                    let member = OtherClock::Member(MemberId::new(id).unwrap());
                    let sent = world.ours + world.others_ahead * u64::from(id) - 8;
                    world.suspicion.look(member, u128::from(id), sent * SECOND, world.ours * SECOND);
                }
                world.ours += gap_s;
                assert_eq!(world.live(100, 0), None, "{connected_s} s, {gap_s} s");
            }
        }
    }

    #[test]
    fn drift_is_no_leap() {
        let clock = &mut Clock::default();
        for second in 0..100_000_i128 {
            let ours = u64::try_from(second).unwrap() * SECOND;
            clock.look(second * 1_000_000, ours, duration_ns(LEAP_MIN)); // 0.1 % fast
        }
        assert_eq!(clock.leapt, None);
    }
}

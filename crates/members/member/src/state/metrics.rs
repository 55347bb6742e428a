//! Counters, which `api/metrics.rs` exports. They are plain atomics: the histogram of `prometheus-client` has
//! a lock, with which a scrape could delay the loop.

use std::marker::PhantomData;
use std::ops::Index;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::wire::Lane;

/// A counter that only grows.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds `count`.
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    /// The current count.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// All metrics of one process.
#[derive(Debug, Default)]
pub struct Metrics {
    /// Traffic with the other members.
    pub lanes: Lanes,
    /// Commits to the store.
    pub commits: Times<CommitScale>,
    /// Events that the protocol has handled.
    pub events: Counter,
    /// Connections from outside that were turned away.
    pub turned_away: Counter,
    /// Requests to the API.
    pub requests: Counter,
    /// Commands given here.
    pub commands: Counter,
    /// Entries that the journal could not take.
    pub journal_lost: Counter,
    /// How long fences took at this site, from their beginning to the receipt.
    pub fences: Times<FenceScale>,
    /// Reports sent to other members.
    pub reports_sent: Counter,
    /// How often the connection to the fence daemon was lost.
    pub fence_losses: Counter,
    /// Notifications that were delivered.
    pub notifications_sent: Counter,
    /// Notifications that were given up, or dropped from a full queue.
    pub notifications_lost: Counter,
    /// Drills of this site that passed.
    pub drills_passed: Counter,
    /// Drills of this site that failed.
    pub drills_failed: Counter,
}

/// Traffic by lane.
#[derive(Debug, Default)]
pub struct Lanes {
    pulse: Traffic,
    bulk: Traffic,
}

impl Index<Lane> for Lanes {
    type Output = Traffic;

    fn index(&self, lane: Lane) -> &Traffic {
        match lane {
            Lane::Pulse => &self.pulse,
            Lane::Bulk => &self.bulk,
        }
    }
}

/// Traffic on one lane with all members.
#[derive(Debug, Default)]
pub struct Traffic {
    /// Messages put in the queue.
    pub messages_sent: Counter,
    /// Bytes put in the queue.
    pub bytes_sent: Counter,
    /// Messages that were dropped from a full queue.
    pub dropped: Counter,
    /// Messages read.
    pub messages_received: Counter,
    /// Bytes read.
    pub bytes_received: Counter,
    /// Frames that broke the protocol.
    pub refused: Counter,
}

impl Traffic {
    /// Counts messages of these lengths as sent.
    pub fn sent(&self, lengths: impl Iterator<Item = usize>) {
        for length in lengths {
            self.messages_sent.add(1);
            self.bytes_sent.add(length as u64);
        }
    }

    /// Counts a message of this length as received.
    pub fn received(&self, length: usize) {
        self.messages_received.add(1);
        self.bytes_received.add(length as u64);
    }
}

/// The most buckets of a histogram.
const BUCKETS_MAX: usize = 12;

/// The buckets of a histogram.
pub trait Scale {
    /// The upper bounds of the buckets, in microseconds.
    const BOUNDS_US: &[u64];
}

/// The buckets for commits, from 0.25 ms to a second.
#[derive(Debug, Default)]
pub struct CommitScale;

impl Scale for CommitScale {
    const BOUNDS_US: &[u64] = &[250, 500, 1_000, 2_500, 5_000, 10_000, 50_000, 250_000, 1_000_000];
}

/// The buckets for fences, from 10 ms to five minutes.
#[derive(Debug, Default)]
pub struct FenceScale;

impl Scale for FenceScale {
    const BOUNDS_US: &[u64] = &[
        10_000,
        50_000,
        250_000,
        1_000_000,
        2_500_000,
        5_000_000,
        10_000_000,
        20_000_000,
        30_000_000,
        60_000_000,
        120_000_000,
        300_000_000,
    ];
}

/// The buckets for round trips, from 1 ms to 2.5 s.
#[derive(Debug, Default)]
pub struct RoundTripScale;

impl Scale for RoundTripScale {
    const BOUNDS_US: &[u64] =
        &[1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000];
}

/// A histogram of durations.
#[derive(Debug, Default)]
pub struct Times<S> {
    /// For each bucket, how many durations were at most its bound and above the previous one.
    buckets: [Counter; BUCKETS_MAX],
    /// The number of durations.
    pub count: Counter,
    /// The sum of the durations, in microseconds.
    pub sum_us: Counter,
    scale: PhantomData<S>,
}

impl<S: Scale> Times<S> {
    /// Counts one more duration.
    pub fn took(&self, time: Duration) {
        let us = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        if let Some((_, bucket)) = self.buckets().find(|(most, _)| us <= *most) {
            bucket.add(1);
        }
        self.count.add(1);
        self.sum_us.add(us);
    }

    /// Each bucket with its upper bound in microseconds.
    pub fn buckets(&self) -> impl Iterator<Item = (u64, &Counter)> {
        const { assert!(S::BOUNDS_US.len() <= BUCKETS_MAX) };
        S::BOUNDS_US.iter().copied().zip(&self.buckets)
    }
}

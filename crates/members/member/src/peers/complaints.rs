//! Limits log lines about refused or failed connections to one a minute per address, so that no outsider can
//! fill the disk.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use sitegate_config::MemberName;
use tracing::{info, warn};

use crate::wire::Lane;

/// How often a complaint about the same peer is logged.
const EVERY: Duration = Duration::from_secs(60);
/// How many peers are tracked. Beyond that, the one that was logged longest ago is forgotten.
const REMEMBERED_MAX: usize = 256;

/// The peers that were logged recently.
#[derive(Debug, Default)]
pub struct Complaints(Mutex<BTreeMap<About, LastLogged>>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum About {
    Address(IpAddr),
    Member(MemberName),
    Certificate(MemberName),
}

#[derive(Clone, Copy, Debug)]
struct LastLogged {
    at: Instant,
    held_back: u64,
}

impl Complaints {
    /// Logs a problem with a connection from `address`.
    pub fn about(&self, address: IpAddr, what: impl FnOnce() -> String) {
        // An IPv4 address counts as the same on an IPv6 socket.
        let address = address.to_canonical();
        if let Some(held_back) = self.may_say(About::Address(address), Instant::now()) {
            warn!(%address, held_back, "{}", what());
        }
    }

    /// Logs a problem with a member's message.
    pub fn about_member(&self, member: &MemberName, what: impl FnOnce() -> String) {
        self.warn(About::Member(member.clone()), member, what);
    }

    /// Logs a problem with a member's certificate.
    pub fn about_certificate(&self, member: &MemberName, what: impl FnOnce() -> String) {
        self.warn(About::Certificate(member.clone()), member, what);
    }

    fn warn(&self, about: About, member: &MemberName, what: impl FnOnce() -> String) {
        if let Some(held_back) = self.may_say(about, Instant::now()) {
            warn!(%member, held_back, "{}", what());
        }
    }

    /// Logs the end of a member's connection, at a level that depends on the reason.
    pub fn note_end(&self, address: IpAddr, member: &MemberName, lane: Lane, why: Option<String>) {
        match why {
            None => info!(%member, lane = lane.name(), "incoming connection closed"),
            Some(why) => {
                self.about(address, || format!("connection from {member} ({}) closed: {why}", lane.name()));
            }
        }
    }

    /// If this subject may be logged again, returns how many lines were suppressed meanwhile.
    fn may_say(&self, about: About, now: Instant) -> Option<u64> {
        let mut logged = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(before) = logged.get_mut(&about)
            && now.saturating_duration_since(before.at) < EVERY
        {
            before.held_back += 1;
            return None;
        }
        if logged.len() >= REMEMBERED_MAX && !logged.contains_key(&about) {
            let oldest = logged.iter().min_by_key(|(_, logged)| logged.at).map(|(about, _)| about.clone());
            oldest.and_then(|oldest| logged.remove(&oldest));
        }
        let before = logged.insert(about, LastLogged { at: now, held_back: 0 });
        Some(before.map_or(0, |before| before.held_back))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_complaint_is_logged_once_a_minute() {
        let complaints = Complaints::default();
        let about = |last: u8| About::Address(IpAddr::from([192, 0, 2, last]));
        let began = Instant::now();
        assert_eq!(complaints.may_say(about(1), began), Some(0));
        assert_eq!(complaints.may_say(about(2), began), Some(0), "another address");
        for second in [1, 30, 59] {
            assert_eq!(complaints.may_say(about(1), began + Duration::from_secs(second)), None);
        }
        assert_eq!(complaints.may_say(about(1), began + EVERY), Some(3));
    }

    #[test]
    fn remembered_complaints_are_bounded() {
        let complaints = Complaints::default();
        let began = Instant::now();
        for i in 0..1000_u32 {
            let at = began + Duration::from_millis(u64::from(i));
            complaints.may_say(About::Address(IpAddr::from(i.to_be_bytes())), at);
        }
        assert_eq!(complaints.0.lock().unwrap().len(), REMEMBERED_MAX);
        let newest = About::Address(IpAddr::from(999_u32.to_be_bytes()));
        assert_eq!(complaints.may_say(newest, began + Duration::from_secs(1)), None);
    }
}

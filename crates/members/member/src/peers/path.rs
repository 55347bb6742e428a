//! Finds a path that drops large packets without an ICMP error: an MTU black hole.
//!
//! Heartbeats are small, so such a path looks healthy until a failover of many tickets needs it. The check
//! sends a large probe over a connection of its own, where a loss holds nothing up.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use super::call::{Call, CallError};
use super::link::{BlackHole, Link};
use super::mesh::Peers;
use super::silence::SILENT_MAX;
use crate::net::Packets;
use crate::wire::{Extras, Lane, PADDING_BYTES_MAX, probe};

/// How often a good path is checked, on average. A check costs about 7 kB.
const CHECK_EVERY: Duration = Duration::from_secs(600);
/// The first and the longest pause until a path is checked again that has a black hole, or whose check was
/// inconclusive. It doubles.
const CHECK_AGAIN: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(60));
/// The shortest pause between checks. Each new connection on the bulk lane causes one.
const PAUSE_MIN: Duration = Duration::from_secs(10);
/// The least time that a trial gets, in which TCP repeats a lost packet about six times.
const TRIAL_WITHIN_MIN: Duration = Duration::from_secs(2);
/// How many times longer than the control a large probe may take, on a line that it shares with another.
const CONTROL_FACTOR: u32 = 8;
/// The least padding of a large probe: more than an Ethernet frame, also if a proxy sends it on in segments
/// of its own.
const PADDING_BYTES_MIN: u16 = 2048;

/// Checks the path to `link`'s member, for ever.
pub(super) async fn keep_checking(peers: Arc<Peers>, link: Arc<Link>) {
    let mut path = link.path.subscribe();
    let mut again = CHECK_AGAIN.0;
    loop {
        let address = *path.borrow_and_update();
        let found = match address {
            Some(address) => Check { call: Call::new(&peers, &link, Lane::Bulk), address }.run().await,
            None => Ok(None),
        };
        if let Ok(found) = found
            && link.with_state(|state| std::mem::replace(&mut state.black_hole, found)) != found
        {
            match found {
                Some(black_hole) => warn!("{}", black_hole.warning(link.name.as_str())),
                None => info!(member = %link.name, "the path no longer drops large packets"),
            }
        }
        if address.is_some() {
            sleep(PAUSE_MIN).await;
        }
        // Spread out, so that the checks of all paths do not fill a slow line together.
        let spread = 0.75 + f64::from(getrandom::u32().unwrap_or(0)) / f64::from(u32::MAX) / 2.0;
        let pause;
        (pause, again) = if matches!(found, Ok(None)) {
            (CHECK_EVERY, CHECK_AGAIN.0)
        } else {
            (again, CHECK_AGAIN.1.min(again * 2))
        };
        let _ = timeout(pause.mul_f64(spread), path.changed()).await;
    }
}

struct Check {
    call: Call,
    address: SocketAddr,
}

/// The member is down, or the path is bad for packets of any size.
#[derive(Clone, Copy)]
struct Inconclusive;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Probe {
    Empty,
    Large,
}

impl Check {
    async fn run(&self) -> Result<Option<BlackHole>, Inconclusive> {
        if !self.is_dropped(Packets::Full).await? {
            return Ok(None);
        }
        Ok(Some(if self.is_dropped(Packets::Small).await? {
            BlackHole::Blocking
        } else {
            BlackHole::Avoided
        }))
    }

    /// Whether a large probe in such `packets` is lost again and again, while an empty one arrives.
    async fn is_dropped(&self, packets: Packets) -> Result<bool, Inconclusive> {
        let least = TRIAL_WITHIN_MIN.max(self.call.pace.unanswered_max);
        // The first trial only raises a suspicion, so it can be short.
        if self.trial(packets, Probe::Large, TRIAL_WITHIN_MIN).await?.is_some() {
            return Ok(false);
        }
        // Ordinary loss hits the controls as often as the confirmations. Both confirmations run at once, so
        // that a black hole is reported within ten seconds.
        let control = self.trial(Packets::Small, Probe::Empty, least).await?.ok_or(Inconclusive)?;
        let confirm = || self.trial(packets, Probe::Large, least.max(control * CONTROL_FACTOR));
        if tokio::try_join!(confirm(), confirm())? != (None, None) {
            return Ok(false);
        }
        // The path may have failed altogether during the last trial.
        self.trial(Packets::Small, Probe::Empty, least).await?.map(|_| true).ok_or(Inconclusive)
    }

    /// How long the handshakes and the echo took on a new connection; `None` if longer than `within`.
    async fn trial(
        &self,
        packets: Packets,
        size: Probe,
        within: Duration,
    ) -> Result<Option<Duration>, Inconclusive> {
        let connected =
            timeout(self.call.pace.connect_within, self.call.connect(self.address, packets)).await;
        let Ok(Ok(stream)) = connected else { return Err(Inconclusive) };
        let began = Instant::now();
        let echoed = async {
            let segment = u16::try_from(SockRef::from(&stream).tcp_mss()?).unwrap_or(u16::MAX);
            let padding = match size {
                Probe::Empty => 0,
                Probe::Large => segment.clamp(PADDING_BYTES_MIN, PADDING_BYTES_MAX),
            };
            let extras = Extras { is_path_check: true, ..Extras::ours() };
            let mut stream = self.call.shake_hands(stream, &extras).await?.stream;
            stream.write_all(&probe(padding)).await?;
            stream.flush().await?;
            stream.read_u8().await?;
            Ok::<_, CallError>(began.elapsed())
        };
        match timeout(within.min(SILENT_MAX), echoed).await {
            Ok(echoed) => echoed.map(Some).map_err(|_| Inconclusive),
            Err(_elapsed) => Ok(None),
        }
    }
}

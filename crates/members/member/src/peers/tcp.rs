//! TCP options and timeouts. All are derived from the shortest lease, because a dead connection must be
//! noticed before the lease ends.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use rustix::net::sockopt;
use sitegate_config::Formation;
use tokio::net::TcpStream;
use tracing::debug;

/// The timeouts for connections with members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pace {
    /// The time limit for connecting to one address, and for the handshake.
    pub connect_within: Duration,
    /// How long a connection may be tried until another one is tried beside it.
    pub again_after: Duration,
    /// How long a whole call, with its handshakes, may take until another is tried beside it.
    pub call_again_after: Duration,
    /// The longest pause between attempts to reach a member.
    pub backoff_max: Duration,
    /// How long sent data may stay unacknowledged, by TCP or by an echo, until another connection is opened.
    pub unanswered_max: Duration,
    /// The longest pause between probes on the pulse lane.
    pub probe_every: Duration,
}

/// The lease length to assume in a formation without tickets.
const EXPIRE_WITHOUT_TICKETS: Duration = Duration::from_secs(60);
/// The round trips of a call: one each for TCP, TLS and the hello.
const ROUND_TRIPS_OF_CALL: u32 = 3;

impl Pace {
    /// The timeouts for the tickets of `formation`.
    #[must_use]
    pub fn of(formation: &Formation) -> Self {
        let shortest = formation.tickets.values().map(|terms| terms.expire).min();
        let expire = shortest.unwrap_or(EXPIRE_WITHOUT_TICKETS);
        let share = |of: u32, least_ms: u64, most_s: u64| {
            (expire / of).clamp(Duration::from_millis(least_ms), Duration::from_secs(most_s))
        };
        let again_after = share(30, 200, 1);
        Self {
            connect_within: share(4, 500, 5).max(formation.rtt_max * (ROUND_TRIPS_OF_CALL + 1)),
            again_after,
            call_again_after: again_after.max(formation.rtt_max * ROUND_TRIPS_OF_CALL),
            backoff_max: share(8, 100, 5),
            unanswered_max: share(8, 1000, 5).max(formation.rtt_max * 2),
            probe_every: share(8, 250, 10),
        }
    }

    /// The pace after so many calls in a row that the peer has accepted, but not answered. Each handshake adds
    /// to the load of a busy peer, so there are fewer of them, and each has more time.
    pub(super) fn after_unanswered(self, calls: u32) -> Self {
        if calls == 0 {
            return self;
        }
        let longest = MESSAGE_WITHIN.max(self.connect_within);
        let connect_within = (self.connect_within * 2 * calls.min(2)).min(longest);
        Self { connect_within, call_again_after: self.call_again_after.max(connect_within / 4), ..self }
    }

    /// How long after the last write a connection is idle: by then that was acknowledged, or the connection
    /// has ended. The kernel counts `unanswered_max` only from its first retransmission.
    pub(super) fn idle_after(self) -> Duration {
        Duration::from_secs((2 * self.unanswered_max).as_secs()) + PROBE_EVERY
    }
}

/// A time limit for setting a connection up: `usual`, or more if the links of `formation` may be slower than
/// that allows.
pub(crate) fn for_slow_links(usual: Duration, formation: &Formation) -> Duration {
    usual.max(formation.rtt_max * ROUND_TRIPS_OF_CALL)
}

/// How long a message may take from its first byte to its last: a megabyte over a slow line.
pub(super) const MESSAGE_WITHIN: Duration = Duration::from_secs(10);
/// How long a byte takes on the slowest line that is provided for, 16 kbit/s.
const BYTE_WITHIN: Duration = Duration::from_micros(500);

/// How long `bytes` may keep a slow line busy.
pub(super) fn time_to_send(bytes: usize) -> Duration {
    BYTE_WITHIN.saturating_mul(u32::try_from(bytes).unwrap_or(u32::MAX)).min(MESSAGE_WITHIN)
}

/// How many keep-alive probes of an idle connection may stay unanswered. At 30 % packet loss, every second
/// one does.
const PROBES_MAX: u32 = 8;
/// The interval of keep-alive probes. The kernel counts it in whole seconds.
const PROBE_EVERY: Duration = Duration::from_secs(1);

/// Makes TCP retransmit six times without exponential backoff. The traffic is too thin to cause congestion,
/// and the backoff would cost leases. Accepted connections inherit the option from their listener. A kernel
/// without it uses its normal backoff.
pub(crate) fn repeat_soon(socket: impl AsFd) {
    if let Err(error) = sockopt::set_tcp_thin_linear_timeouts(socket, true) {
        debug!(%error, "TCP_THIN_LINEAR_TIMEOUTS is not supported: retransmissions back off exponentially");
    }
}

/// Sets up a connection with a peer: no send delay, and keep-alive probes.
///
/// # Errors
/// Those of `setsockopt(2)`.
pub(super) fn set_up(stream: &TcpStream, pace: Pace) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, pace.idle_after())?;
    sockopt::set_tcp_keepintvl(stream, PROBE_EVERY)?;
    sockopt::set_tcp_keepcnt(stream, PROBES_MAX)?;
    Ok(())
}

/// Ends the connection if sent data is not acknowledged `within` this time. An idle connection must have no
/// such limit: it overrides the count of probes (tcp(7), `TCP_USER_TIMEOUT`), so that one lost probe would
/// end it.
///
/// # Errors
/// Those of `setsockopt(2)`.
pub(super) fn expect_answers(stream: &TcpStream, within: Option<Duration>) -> io::Result<()> {
    let ms = within.map_or(0, |within| u32::try_from(within.as_millis()).unwrap_or(u32::MAX));
    Ok(sockopt::set_tcp_user_timeout(stream, ms)?)
}

#[cfg(test)]
mod tests {
    use sitegate_host::diagnostic::Source;

    use super::*;

    #[test]
    fn the_shortest_lease_sets_the_pace() {
        let text = "formation = \"a\"\nheartbeat = \"300ms\"\nrtt-max = \"50ms\"\n\
            [[member]]\nid = 1\nname = \"a\"\nrole = \"site\"\naddress = [\"a\"]\n\
            [[member]]\nid = 2\nname = \"b\"\nrole = \"site\"\naddress = [\"b\"]\n\
            [ticket-defaults]\nacquire-after = \"2s\"\n[ticket.slow]\nexpire = \"10m\"\n[ticket.quick]\nexpire = \"3s\"\n";
        let pace = Pace::of(&Formation::parse(&Source::new("formation.toml", text)).unwrap());
        let ms = Duration::from_millis;
        assert_eq!(
            pace,
            Pace {
                connect_within: ms(750),
                again_after: ms(200),
                call_again_after: ms(200),
                backoff_max: ms(375),
                unanswered_max: ms(1000),
                probe_every: ms(375),
            }
        );
        let after = [0, 1, 2, u32::MAX].map(|calls| pace.after_unanswered(calls));
        assert_eq!(after.map(|it| it.connect_within), [750, 1500, 3000, 3000].map(ms));
        assert_eq!(after.map(|it| it.call_again_after), [200, 375, 750, 750].map(ms));
    }
}

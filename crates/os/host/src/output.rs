//! Logs the output of programs line by line, within limits.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncReadExt};
use tracing::{info, warn};

use crate::text;

/// How much of one program run goes to the log, in bytes. A hook that prints more is broken; the log must not
/// suffer.
pub const LOGGED_BYTES_MAX: u64 = 64 * 1024;
/// The cost of a line beyond its text, in bytes: about what the log adds (time, level, ticket, program).
/// Without it, one-byte lines would multiply the size of the log.
pub const LINE_OVERHEAD_BYTES: u64 = 128;
/// The longest logged line, in bytes. Longer lines are split.
pub const LINE_BYTES_MAX: usize = 1024;
/// How much of the end is kept to be shown with an error, in bytes.
pub const TAIL_BYTES_MAX: usize = 2048;

/// A program that keeps running may log [`LOGGED_BYTES_MAX`] again after each such period.
const ALLOWANCE_PERIOD: Duration = Duration::from_secs(60);

/// Collects the output of one run.
#[derive(Debug)]
pub struct Collector {
    ticket: String,
    program: String,
    line: Vec<u8>,
    tail: VecDeque<u8>,
    /// The cost of the logged lines, in bytes.
    logged: u64,
    /// The bytes of output that were not logged.
    dropped: u64,
    /// When the current [`ALLOWANCE_PERIOD`] began; none for a run with a time limit.
    period_began: Option<Instant>,
}

impl Collector {
    /// A collector for a run of `program` on behalf of `ticket`. Both go into each log line.
    #[must_use]
    pub fn new(ticket: &str, program: &str) -> Self {
        let ticket = ticket.to_owned();
        let program = program.to_owned();
        Self {
            ticket,
            program,
            line: Vec::new(),
            tail: VecDeque::new(),
            logged: 0,
            dropped: 0,
            period_began: None,
        }
    }

    /// Reads until the end of the output or an error. Safe to cancel.
    pub async fn drain(&mut self, from: &mut (impl AsyncRead + Unpin)) {
        let mut buffer = [0_u8; 4096];
        while let Ok(count @ 1..) = from.read(&mut buffer).await {
            self.take(&buffer[..count]);
        }
    }

    /// Logs the output of a program that keeps running, until it ends. The limit applies to each minute
    /// instead of the whole run.
    pub async fn follow(mut self, from: &mut (impl AsyncRead + Unpin)) {
        self.begin_period();
        self.drain(from).await;
        // The tail is only of use in an error message.
        let _ = self.finish();
    }

    fn begin_period(&mut self) {
        self.report_dropped();
        self.logged = 0;
        self.dropped = 0;
        self.period_began = Some(Instant::now());
    }

    fn report_dropped(&self) {
        if self.dropped > 0 {
            let ticket = &self.ticket;
            let program = &self.program;
            warn!(%ticket, %program, dropped_bytes = self.dropped, "the program's output exceeded the log limit; the rest was dropped");
        }
    }

    fn take(&mut self, bytes: &[u8]) {
        if self.period_began.is_some_and(|began| began.elapsed() >= ALLOWANCE_PERIOD) {
            self.begin_period();
        }
        let keep = bytes.len().min(TAIL_BYTES_MAX);
        self.tail.extend(&bytes[bytes.len() - keep..]);
        let excess = self.tail.len().saturating_sub(TAIL_BYTES_MAX);
        self.tail.drain(..excess);
        for byte in bytes {
            if *byte == b'\n' || self.line.len() >= LINE_BYTES_MAX {
                self.log_line();
            }
            if *byte != b'\n' {
                self.line.push(*byte);
            }
        }
    }

    fn log_line(&mut self) {
        let line = std::mem::take(&mut self.line);
        let text = printable(&line);
        let cost = text.len() as u64 + 1 + LINE_OVERHEAD_BYTES;
        if self.logged + cost > LOGGED_BYTES_MAX {
            if self.dropped == 0 && self.period_began.is_some() {
                let ticket = &self.ticket;
                let program = &self.program;
                let limit = LOGGED_BYTES_MAX / 1024;
                warn!(%ticket, %program, "output exceeds {limit} KiB a minute; dropping it for the rest of this minute");
            }
            self.dropped += line.len() as u64 + 1;
            return;
        }
        self.logged += cost;
        info!(ticket = %self.ticket, program = %self.program, "{text}");
    }

    /// Logs any unfinished line and the amount that was left out, and returns the end of the output.
    #[must_use]
    pub fn finish(mut self) -> String {
        if !self.line.is_empty() {
            self.log_line();
        }
        self.report_dropped();
        printable(self.tail.make_contiguous()).trim().to_owned()
    }
}

fn printable(bytes: &[u8]) -> String {
    text::printable(&String::from_utf8_lossy(bytes)).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_flood_is_drained_and_counted() {
        let flood = vec![b'x'; 1_000_000];
        let mut collector = Collector::new("db", "/bin/flood");
        collector.drain(&mut flood.as_slice()).await;
        assert!(collector.logged <= LOGGED_BYTES_MAX);
        assert!(collector.dropped > 900_000);
        assert!(collector.line.len() <= LINE_BYTES_MAX);
        assert_eq!(collector.finish().len(), TAIL_BYTES_MAX);
    }

    #[tokio::test]
    async fn a_flood_of_short_lines_costs_no_more_than_one_of_long_lines() {
        const LINES: u64 = 50_000;
        let flood = "x\n".repeat(50_000);
        let mut collector = Collector::new("db", "/bin/flood");
        collector.drain(&mut flood.as_bytes()).await;
        let logged_lines = LINES - collector.dropped / 2;
        assert_eq!(logged_lines, LOGGED_BYTES_MAX / (LINE_OVERHEAD_BYTES + 2));
        assert!(logged_lines * (LINE_OVERHEAD_BYTES + 2) <= LOGGED_BYTES_MAX);
    }

    #[tokio::test]
    async fn output_limit_counts_escaped_bytes() {
        let line = [b"\x01".repeat(1000), b"\n".to_vec()].concat();
        let printed = "\\u{1}".repeat(1000).len() as u64 + 1 + LINE_OVERHEAD_BYTES;
        let mut collector = Collector::new("db", "/bin/flood");
        collector.drain(&mut line.repeat(100).as_slice()).await;
        assert_eq!(100 - collector.dropped / 1001, LOGGED_BYTES_MAX / printed);
    }

    #[test]
    fn a_program_that_keeps_running_is_logged_again_after_a_minute() {
        let mut collector = Collector::new("db", "/bin/service");
        collector.begin_period();
        collector.take("x\n".repeat(1000).as_bytes());
        assert!(collector.dropped > 0);
        collector.period_began = Instant::now().checked_sub(ALLOWANCE_PERIOD);
        collector.take(b"x\n");
        assert_eq!((collector.logged, collector.dropped), (LINE_OVERHEAD_BYTES + 2, 0));
    }

    #[tokio::test]
    async fn the_end_is_kept() {
        let mut collector = Collector::new("db", "/bin/x");
        collector.drain(&mut &b"first\nlast \x1b[31mline\xff\n"[..]).await;
        assert_eq!(collector.finish(), "first\nlast \\u{1b}[31mline\u{fffd}");
    }
}

//! Where the output of a run goes.

use sitegate_backend::program::{Role, Run};
use sitegate_fence_client::facts;
use sitegate_host::output::{Collector, TAIL_BYTES_MAX};
use sitegate_host::text::printable;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;

#[derive(Debug)]
pub(super) enum Output {
    Logged(Collector),
    /// Only the end is kept, for an error message. Routine runs would flood the log.
    Tail(Vec<u8>),
    /// Like `Tail`, but longer, and for a parser.
    Facts(Vec<u8>),
}

impl Output {
    pub(super) fn of(run: &Run) -> Self {
        if run.role == Role::FACTS {
            Self::Facts(Vec::new())
        } else if run.role.is_routine() {
            Self::Tail(Vec::new())
        } else {
            Self::Logged(Collector::new(run.resource.as_str(), &run.shown))
        }
    }

    /// Reads to the end. Safe to cancel.
    pub(super) async fn drain(&mut self, from: &mut pipe::Receiver) {
        let bytes_max = if matches!(self, Self::Facts(_)) { facts::BYTES_MAX } else { TAIL_BYTES_MAX };
        match self {
            Self::Logged(collector) => collector.drain(from).await,
            Self::Tail(tail) | Self::Facts(tail) => {
                let mut buffer = [0_u8; 4096];
                while let Ok(count @ 1..) = from.read(&mut buffer).await {
                    tail.extend(&buffer[..count]);
                    tail.drain(..tail.len().saturating_sub(bytes_max));
                }
            }
        }
    }

    /// Keeps reading the output of a program that stays.
    pub(super) async fn follow(mut self, from: &mut pipe::Receiver) {
        match self {
            Self::Logged(collector) => collector.follow(from).await,
            Self::Tail(_) | Self::Facts(_) => self.drain(from).await,
        }
    }

    /// The end of the output.
    pub(super) fn finish(self) -> String {
        match self {
            Self::Logged(collector) => collector.finish(),
            Self::Facts(tail) => String::from_utf8_lossy(&tail).trim().to_owned(),
            Self::Tail(tail) => printable(&String::from_utf8_lossy(&tail)).trim().to_owned(),
        }
    }
}

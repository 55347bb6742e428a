//! The signals that a service manager or an administrator sends.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

#[derive(Debug)]
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Signal,
}

/// The meaning of a signal, in a service manager's terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServiceCommand {
    Reload,
    Stop,
}

impl Signals {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up: signal(SignalKind::hangup())?,
        })
    }

    /// Waits for the next signal. Safe to cancel.
    pub(crate) async fn next(&mut self) -> ServiceCommand {
        tokio::select! {
            _ = self.hang_up.recv() => ServiceCommand::Reload,
            _ = self.terminate.recv() => ServiceCommand::Stop,
            _ = self.interrupt.recv() => ServiceCommand::Stop,
        }
    }
}

//! Signals to a daemon.

use tokio::signal::unix::{Signal, SignalKind, signal};

/// The signals that a daemon handles.
pub(super) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
}

impl Signals {
    pub(super) fn new() -> std::io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }

    /// Waits for the next signal. Safe to cancel.
    pub(super) async fn next(&mut self) -> ServiceCommand {
        tokio::select! {
            _ = self.terminate.recv() => ServiceCommand::Stop,
            _ = self.interrupt.recv() => ServiceCommand::Stop,
            _ = self.hangup.recv() => ServiceCommand::Reload,
        }
    }
}

/// The meaning of a signal, in a service manager's terms.
pub(super) enum ServiceCommand {
    /// SIGTERM, SIGINT.
    Stop,
    /// SIGHUP.
    Reload,
}

//! Signals that end the playground early.

use std::future::Future;

use tokio::signal::unix::{SignalKind, signal};

use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// Runs `playing` until it ends or a signal interrupts it.
pub(crate) async fn unless_interrupted(
    playing: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    tokio::select! {
        result = playing => result,
        result = interrupted() => {
            result?;
            Err(Failure::new(Exit::Interrupted, "interrupted; the playground's processes were stopped"))
        }
    }
}

/// Waits for SIGINT, SIGHUP or SIGTERM.
pub(crate) async fn interrupted() -> Result<(), Failure> {
    let on = |kind| signal(kind).map_err(|error| Failure::machine("listen for signals", &error));
    let mut interrupt = on(SignalKind::interrupt())?;
    let mut terminate = on(SignalKind::terminate())?;
    let mut hang_up = on(SignalKind::hangup())?;
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
        _ = hang_up.recv() => {}
    }
    Ok(())
}

//! Runs work that may hang or take long, such as file I/O, on a new thread. If no thread can be created, the
//! work fails and the daemon continues.

use std::{io, thread};

use tokio::sync::oneshot;

/// Begins `work` on a thread called `name`.
pub fn on_thread<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<oneshot::Receiver<T>> {
    let (done, result) = oneshot::channel();
    // The caller may have stopped waiting.
    let thread = move || drop(done.send(work()));
    thread::Builder::new().name(name.to_owned()).spawn(thread)?;
    Ok(result)
}

/// Does `work` on a thread called `name`, and waits for its result.
///
/// # Errors
/// If the thread cannot be started, or panics.
pub async fn off_loop<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    on_thread(name, work)?.await.map_err(io::Error::other)
}

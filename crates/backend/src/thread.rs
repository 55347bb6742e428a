//! Work that may hang, as files do, or take long: on a thread of its own, made for it. Where none can be made, that is an error of the work and
//! not the daemon's end.

use std::{io, thread};

use tokio::sync::oneshot;

/// Begins `work` on a thread called `name`.
pub fn on_thread<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<oneshot::Receiver<T>> {
    let (done, result) = oneshot::channel();
    // Whether anybody waits for it is not the work's affair.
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

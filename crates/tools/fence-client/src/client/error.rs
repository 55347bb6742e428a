//! Why a request failed, and whose fault that is.

use std::io;
use std::path::PathBuf;

use crate::wire::Refusal;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// Connecting to the socket failed.
    #[error("cannot connect to sitegate-fenced at {}: is it running?", path.display())]
    Connect {
        /// The socket.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The connection ended before the reply, so the request may or may not have been carried out. Every
    /// request is safe to repeat.
    #[error("sitegate-fenced has closed the connection")]
    Closed,
    /// The daemon refused the request because of the resource's state.
    #[error(transparent)]
    Refused(Refusal),
    /// The daemon did not understand the request, or could not carry it out.
    #[error("sitegate-fenced: {0}")]
    Failed(String),
    /// This client does not understand the daemon's reply. Their versions are probably incompatible.
    #[error("cannot parse the reply of sitegate-fenced: do the client and the daemon have the same version?")]
    Unexpected,
}

//! Why a request failed, and whose fault that is.

use std::io;
use std::path::PathBuf;

use crate::wire::Refusal;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// Nobody answers on the socket.
    #[error("cannot connect to sitegate-fenced at {}: is it running?", path.display())]
    Connect {
        /// The socket.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The connection ended before the reply. Whether the request was followed is unknown; all may be repeated.
    #[error("sitegate-fenced has closed the connection")]
    Closed,
    /// The daemon refused, for a reason that lies with the resource's state.
    #[error(transparent)]
    Refused(Refusal),
    /// The daemon could not follow, or did not understand.
    #[error("sitegate-fenced: {0}")]
    Failed(String),
    /// The daemon said something that this client does not understand; most likely their versions do not fit.
    #[error("cannot parse the reply of sitegate-fenced: do the client and the daemon have the same version?")]
    Unexpected,
}

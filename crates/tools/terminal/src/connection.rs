//! The exit code and the hint for each way in which a request to a member can fail.

use std::error::Error as _;
use std::fmt::Display;
use std::io;

use hyper::StatusCode;
use sitegate_api::Error;
use sitegate_api::tls_errors::{explain, is_tls};
use sitegate_host::causes::with_causes;
use sitegate_host::message::is_printed;

use crate::exit::Exit;
use crate::failure::Failure;

/// The hint for when either side rejects the other's certificate.
const OTHER_PKI: &str = "check your certificate and CA with `sitegate pki show`: they must come from the same \
                         `sitegate pki init` as the members' certificates";

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let text = with_causes(&error);
        match error {
            Error::Invalid(_) => Self::new(Exit::Usage, text),
            // The command line's connectors fail with a `Failure`, and a plain socket fails with an
            // `io::Error`.
            Error::Connect { member, source } => match (source.downcast_ref::<Self>(), source.downcast_ref())
            {
                (Some(failure), _) => failure.clone(),
                (None, Some(error)) => not_connected(&member, error),
                (None, None) => Self::new(Exit::Unreachable, text),
            },
            // In TLS 1.3, a rejected certificate only shows after the handshake, with the first reply.
            Error::Closed { member, source } => {
                // The cause is one level deeper if the alert arrived before the request was sent.
                let causes = std::iter::successors(source.source(), |cause| (*cause).source());
                match causes.filter_map(|cause| cause.downcast_ref()).find(|cause| is_tls(cause)) {
                    Some(alert) => {
                        let text =
                            format!("the member at {member} closed the connection: {}", explain(alert));
                        Self::new(Exit::Forbidden, text).hint(OTHER_PKI)
                    }
                    None => Self::new(Exit::Unreachable, text)
                        .hint("check the member's log, or ask another member with --member"),
                }
            }
            Error::Incomplete { .. } => Self::new(Exit::Unreachable, text),
            Error::Timeout { .. } => {
                Self::new(Exit::Unreachable, text).hint("ask another member with --member")
            }
            Error::Decode { .. } => Self::new(Exit::Failed, text)
                .hint("check that the daemon and this program have the same version"),
            Error::Refused { status, hint, .. } => refused(status, text, hint),
        }
    }
}

fn refused(status: StatusCode, error: String, hint: Option<String>) -> Failure {
    let exit = match status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Exit::Forbidden,
        StatusCode::UNPROCESSABLE_ENTITY => Exit::Configuration,
        _ => Exit::Refused,
    };
    if is_printed(&error) {
        let hint = hint.map(|hint| format!("\n\nhint: {hint}")).unwrap_or_default();
        return Failure::rendered(exit, format!("{}{hint}", error.trim_end()));
    }
    let mut failure = Failure::new(exit, error).maybe_hint(hint);
    failure.is_not_found = status == StatusCode::NOT_FOUND;
    failure
}

/// The failure to connect to the socket at `path`.
pub fn not_connected(path: &dyn Display, error: &io::Error) -> Failure {
    let (exit, hint) = match error.kind() {
        io::ErrorKind::PermissionDenied => (
            Exit::Forbidden,
            "become root or a member of the socket's group, or use --member with a certificate",
        ),
        _ => (
            Exit::Unreachable,
            "check that sitegated or sitegate-arbitrator is running, or ask another member with --socket or --member",
        ),
    };
    Failure::new(exit, format!("cannot connect to {path}: {error}")).hint(hint)
}

/// The failure to connect to the member at `address` over TLS.
pub fn not_connected_tls(address: &dyn Display, error: &io::Error) -> Failure {
    let text = format!("cannot connect to {address}: {}", explain(error));
    if is_tls(error) {
        Failure::new(Exit::Forbidden, text).hint(OTHER_PKI)
    } else {
        Failure::new(Exit::Unreachable, text)
            .hint("check the address, DNS and the firewall, ask another member, or add --ssh")
    }
}

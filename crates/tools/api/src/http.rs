//! The parts that all routes share: headers, the server's name, and the body of an error.

use serde::{Deserialize, Serialize};

/// With this header, a streamed reply has empty lines between the others, so that a client can tell a long
/// wait from a dead connection.
pub const KEEP_ALIVE_HEADER: &str = "sitegate-keep-alive";
/// With this header, a change of the members leaves out the instructions for setting a new host up by hand.
pub const BUNDLE_HEADER: &str = "sitegate-bundle";
/// The user on whose behalf a local caller acts. The member records it unverified.
pub const SUDO_HEADER: &str = "x-sitegate-sudo-user";
/// The DNS name in every member certificate that `sitegate pki` issues. RFC 6761 reserves `.invalid`, so the
/// name never resolves.
pub const MEMBER_DNS_NAME: &str = "sitegate.invalid";

/// The body of every error response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ErrorBody {
    /// The failure and its cause.
    pub error: String,
    /// Advice on how to fix the error.
    pub hint: Option<String>,
}
/// Where the deputies of a site without a cluster manager report to its seat.
pub const ROLL_PATH: &str = "/v1/site/roll";

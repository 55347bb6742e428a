//! Why a DNS name was not updated.

use std::io;
use std::path::PathBuf;

use crate::backends::secret_file::SecretFileError;

/// The texts never hold the key, and are the same each time for the same cause.
#[derive(Debug, thiserror::Error)]
pub(super) enum DnsError {
    #[error(transparent)]
    KeyFile(#[from] SecretFileError),
    #[error("{} {why}; create the file with: tsig-keygen NAME", file.display())]
    Key { file: PathBuf, why: &'static str },
    #[error("cannot reach the DNS server {server} over TCP")]
    Connection { server: String, source: io::Error },
    #[error("the DNS server did not answer in time")]
    TimedOut,
    #[error("the DNS server sent an invalid reply")]
    InvalidReply,
    #[error("the DNS server does not know the TSIG key: compare its name and algorithm with the server's")]
    UnknownKey,
    #[error("the DNS server has another secret for the TSIG key")]
    WrongSecret,
    #[error("the clocks of this host and the DNS server differ by more than 5 minutes")]
    Clock,
    #[error("the reply is not signed with the TSIG key: does the DNS server know the key?")]
    Unsigned,
    #[error("the DNS server is not authoritative for the name: set `server` to the zone's primary")]
    NotAuthoritative,
    #[error(
        "the DNS server refused the update: allow the key to update the name's A and AAAA records, and the TXT record of {0}"
    )]
    Refused(String),
    #[error("the DNS server answered {0}: see its log")]
    Failed(String),
    #[error("the name is a CNAME, or {0} has a TXT record that is not sitegate's: delete that record")]
    Occupied(String),
    #[error(
        "the name belongs to the ticket {ticket:?}; if that ticket is gone, delete the TXT record of {record}"
    )]
    OtherTicket { ticket: String, record: String },
    #[error(
        "a later holder (token {token}) has set the name; if the formation was created again, delete the TXT record of {record}"
    )]
    Superseded { token: u64, record: String },
    #[error("the DNS server accepts the update, but does not serve it")]
    NoEffect,
    #[error("the name or the update is too long")]
    TooLong,
    #[error("cannot start a thread")]
    Thread(#[source] io::Error),
}

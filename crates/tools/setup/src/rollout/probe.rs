//! Checks that hosts can reach each other, before any of them is changed.

use std::io::{self, ErrorKind};
use std::time::Duration;

use sitegate_config::{Address, MemberName};
use sitegate_member::net::Resolver;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::ssh::Host;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// How long a port may take to answer. It covers two retransmissions.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);

/// A member whose port is to be tried.
#[derive(Clone, Copy)]
pub struct Peer<'a> {
    /// The member's name.
    pub name: &'a MemberName,
    /// The addresses to try.
    pub addresses: &'a [Address],
    /// The workstation's login at the member's host.
    pub host: &'a Host,
}

/// Makes `host` try the ports of the other `peers`.
///
/// # Errors
/// The host reaches none of the addresses of a peer.
pub fn check(host: &Host, peers: &[Peer<'_>]) -> Result<(), Failure> {
    check_all(host, &Vec::from_iter(peers.iter().filter(|peer| *peer.name != host.member).copied()))
}

/// Like [`check`], also for peers of the host's own member.
pub(crate) fn check_all(host: &Host, peers: &[Peer<'_>]) -> Result<(), Failure> {
    let addresses = Vec::from_iter(peers.iter().flat_map(|peer| peer.addresses).map(ToString::to_string));
    let input = serde_json::to_vec(&addresses).expect("it has only strings");
    let Some(errors) = host.ask::<Vec<Option<String>>>("on-host probe", &input)? else { return Ok(()) };
    let mut errors = errors.into_iter();
    let mut unreached = Vec::new();
    for peer in peers {
        let failed = peer
            .addresses
            .iter()
            .zip(errors.by_ref())
            .filter_map(|(address, error)| Some(format!("{address}: {}", error?)));
        let failed: Vec<String> = failed.collect();
        if failed.len() < peer.addresses.len() {
            continue;
        }
        let advice = match peer.host.login.alias_of() {
            Some(real) => format!(
                "{} is an alias for {real} in your ssh configuration, and members need a real address",
                peer.host.destination()
            ),
            None => "check DNS and the firewalls".to_owned(),
        };
        unreached.push(format!("cannot reach {} at {}; {advice}", peer.name, failed.join("; ")));
    }
    if unreached.is_empty() { Ok(()) } else { Err(host.failure(Exit::Refused, &unreached.join("\n"))) }
}

/// The host's part: why each of `addresses` cannot be reached, if it cannot. A refusal counts as reached,
/// because no daemon may listen yet.
pub async fn try_ports(addresses: Vec<Address>) -> Vec<Option<String>> {
    let mut tries = JoinSet::new();
    for (index, address) in addresses.into_iter().enumerate() {
        tries.spawn(async move {
            let connect = async |socket| match timeout(ANSWER_WITHIN, TcpStream::connect(socket)).await {
                Ok(Err(error)) if error.kind() != ErrorKind::ConnectionRefused => Err(error),
                Ok(_) => Ok(()),
                Err(_) => Err(io::Error::other("no answer")),
            };
            let reached = Resolver::for_command().reach(&address, Duration::ZERO, connect).await;
            (index, reached.err().map(|unreached| unreached.describe(ToString::to_string)))
        });
    }
    let mut results = tries.join_all().await;
    results.sort();
    results.into_iter().map(|(_, error)| error).collect()
}

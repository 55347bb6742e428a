//! Whether this is the host that a bundle is for.

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use sitegate_config::{Address, Formation, Host, Member};
use sitegate_member::net::Resolver;
use tokio::task::JoinSet;

use super::error::refused;
use sitegate_terminal::failure::Failure;

/// Whether an address belongs to this host.
enum Location {
    Here,
    /// The address belongs to another host, or cannot be resolved. The text says which.
    Elsewhere(String),
}

/// Refuses unless one of the addresses of `me` is on this host, or the host has the member's name. Sends
/// nothing but DNS queries.
pub(super) async fn check(formation: &Formation, me: &Member) -> Result<(), Failure> {
    let mut found = Vec::new();
    for address in &me.addresses {
        match locate(address.clone()).await {
            Location::Here => return Ok(()),
            Location::Elsewhere(text) => found.push(text),
        }
    }
    let uname = rustix::system::uname();
    let host = uname.nodename().to_string_lossy().to_lowercase();
    if is_named(me, &host) {
        return Ok(());
    }
    // The lookups run in parallel, because each may hit the resolver's timeout.
    let mut lookups = JoinSet::new();
    for other in formation.members.iter().filter(|other| other.name != me.name) {
        for address in other.addresses.clone() {
            let name = other.name.clone();
            let is_named = is_named(other, &host);
            lookups.spawn(async move {
                (is_named || matches!(locate(address).await, Location::Here)).then_some(name)
            });
        }
    }
    let name = &me.name;
    if let Some(other) = lookups.join_all().await.into_iter().flatten().min() {
        let cause = format!("wrong host: this bundle is for {name}, but this host is {other}");
        return Err(refused(cause, format!("join with {other}.bundle here")));
    }
    Err(refused(
        format!("this host ({host}) does not seem to be {name}: {}", found.join("; ")),
        format!(
            "run the command on {name}, or correct DNS; behind NAT or with a floating address, add --any-host"
        ),
    ))
}

/// Whether `host` is the member's name or one of its DNS names. A host name without a domain matches any
/// domain.
fn is_named(member: &Member, host: &str) -> bool {
    let first_label = |name: &'_ str| name.split('.').next().unwrap_or_default().to_owned();
    member.name.as_str().eq_ignore_ascii_case(&first_label(host))
        || member.addresses.iter().any(
            |address| matches!(&address.host, Host::Name(name) if name == host || first_label(name) == host),
        )
}

async fn locate(address: Address) -> Location {
    // Binding succeeds only for an address of this host.
    let bind = |mut socket: SocketAddr| async move {
        socket.set_port(0);
        UdpSocket::bind(socket).map(drop).map_err(drop)
    };
    let Err(unreached) = Resolver::for_command().reach(&address, Duration::ZERO, bind).await else {
        return Location::Here;
    };
    let why = unreached.describe(|()| "not an address of this host".to_owned());
    Location::Elsewhere(format!("{}: {why}", address.host))
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU8;

    use sitegate_config::Role;

    use super::*;

    #[test]
    fn a_host_is_recognised_by_the_name_of_its_member_or_address() {
        let paris = Member {
            id: NonZeroU8::MIN,
            name: "Paris".parse().unwrap(),
            role: Role::Site,
            addresses: vec!["db1.fr.example.net".parse().unwrap(), "192.0.2.1".parse().unwrap()],
        };
        for host in ["paris", "paris.internal", "db1", "db1.fr.example.net"] {
            assert!(is_named(&paris, host), "{host}");
        }
        for host in ["lyon", "paris2", "db1.de.example.net", "192"] {
            assert!(!is_named(&paris, host), "{host}");
        }
    }
}

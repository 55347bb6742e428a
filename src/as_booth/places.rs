//! Maps members to addresses, since booth's users and tools do not use names.

use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs};

use sitegate_booth::{Conf, Peer};
use sitegate_config::{Formation, Host, Member, MemberName, Role};
use sitegate_host::diagnostic::ConfigError;
use sitegate_host::message::unprefixed;

use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The members with their addresses.
pub(super) struct Places {
    members: Vec<Known>,
    /// Why files could not be read.
    unread: Vec<String>,
}

struct Known {
    name: String,
    is_site: bool,
    /// The address in booth.conf, or else the first in formation.toml.
    shown: Host,
    all: Vec<Host>,
    port: u16,
}

impl Places {
    /// Combines an instance's formation.toml, booth.conf and `booth-addresses`. Without formation.toml, members are
    /// shown by name.
    pub(super) fn new(
        formation: Result<Formation, ConfigError>,
        conf: Result<Conf, ConfigError>,
        given: &BTreeMap<MemberName, Host>,
    ) -> Self {
        let unread = [conf.as_ref().err(), formation.as_ref().err()];
        let unread = unread.into_iter().flatten().map(ToString::to_string).collect();
        let members =
            formation.map(|formation| known(&formation, conf.ok().as_slice(), given)).unwrap_or_default();
        Self { members, unread }
    }

    fn unread(&self) -> String {
        self.unread.iter().map(|why| format!("; {}", unprefixed(why).replace('\n', " "))).collect()
    }

    /// The address by which booth knows the member `name`.
    pub(super) fn address(&self, name: &str) -> String {
        self.members
            .iter()
            .find(|known| known.name == name)
            .map_or_else(|| name.to_owned(), |known| known.shown.to_string())
    }

    /// The port on which the member `name` listens.
    pub(super) fn port(&self, name: &str) -> u16 {
        self.members.iter().find(|known| known.name == name).map_or(0, |known| known.port)
    }

    /// `site` or `arbitrator`.
    pub(super) fn role(&self, name: &str) -> &'static str {
        if self.members.iter().any(|known| known.name == name && known.is_site) {
            "site"
        } else {
            "arbitrator"
        }
    }

    /// The name of the site that `text` means: an address, a host's name, a member's name, or `other`.
    pub(super) fn site(&self, text: &str) -> Result<String, Failure> {
        if text == "other" {
            return Ok(text.to_owned());
        }
        let is = |known: &&Known, host: &str| {
            known.name == host
                || known.shown.to_string() == host
                || known.all.iter().any(|at| at.to_string() == host)
        };
        let sites = || self.members.iter().filter(|known| known.is_site);
        let found = sites().find(|known| is(known, text)).or_else(|| {
            let resolved = looked_up(text).iter().map(ToString::to_string).collect::<Vec<_>>();
            sites().find(|known| resolved.iter().any(|host| is(known, host)))
        });
        found.map(|known| known.name.clone()).ok_or_else(|| {
            Failure::new(Exit::Usage, format!("Site \"{text}\" not configured.")).hint(format!(
                "name a site by its address in booth.conf, or by its name in formation.toml{}",
                self.unread()
            ))
        })
    }
}

/// All members, each with the address that booth's files have for it.
fn known(formation: &Formation, confs: &[Conf], given: &BTreeMap<MemberName, Host>) -> Vec<Known> {
    let of = |member: &Member| {
        let all: Vec<Host> = member.addresses.iter().map(|address| address.host.clone()).collect();
        let own = confs.iter().flat_map(|conf| &conf.peers).find(|peer| all.contains(&peer.host));
        let floating = || confs.iter().find_map(|conf| floating(member, formation, conf));
        let shown = given
            .get(&member.name)
            .or(own.map(|peer| &peer.host))
            .cloned()
            .or_else(floating)
            .unwrap_or_else(|| all[0].clone());
        let name = member.name.to_string();
        let is_site = member.role == Role::Site;
        Known { name, is_site, shown, all, port: member.addresses[0].port }
    };
    formation.members.iter().map(of).collect()
}

/// A cluster's floating address: the one in booth.conf that matches no member, if `member` is the only one
/// without a match.
fn floating(member: &Member, formation: &Formation, conf: &Conf) -> Option<Host> {
    let is_of =
        |peer: &Peer, member: &Member| member.addresses.iter().any(|address| address.host == peer.host);
    let is_alike = |other: &&Member| other.role == member.role;
    let peers = conf.peers.iter().filter(|peer| peer.is_site == (member.role == Role::Site));
    let mut left = peers.filter(|peer| !formation.members.iter().any(|member| is_of(peer, member)));
    let mut lone = formation
        .members
        .iter()
        .filter(is_alike)
        .filter(|other| !conf.peers.iter().any(|peer| is_of(peer, other)));
    match (left.next(), left.next(), lone.next(), lone.next()) {
        (Some(peer), None, Some(only), None) if only.id == member.id => Some(peer.host.clone()),
        _ => None,
    }
}

pub(super) fn looked_up(host: &str) -> Vec<IpAddr> {
    let found = (host, 0).to_socket_addrs().into_iter().flatten();
    found.map(|address| address.ip()).collect()
}

#[cfg(test)]
mod tests {
    use sitegate_host::diagnostic::Source;

    use super::*;

    const FORMATION: &str = r#"
formation = "acme"
[[member]]
id = 1
name = "paris"
role = "site"
address = ["10.0.0.11", "10.0.0.12"]
[[member]]
id = 2
name = "lyon"
role = "site"
address = ["10.0.0.2"]
[[member]]
id = 3
name = "tiebreak"
role = "arbitrator"
address = ["10.0.0.3"]
"#;

    #[test]
    fn a_cluster_is_known_by_its_floating_address() {
        let formation = Formation::parse(&Source::new("formation.toml", FORMATION)).unwrap();
        let conf = "site = 10.0.0.2\nsite = 10.0.0.1\narbitrator = 10.0.0.3\n";
        let conf = Conf::parse(&Source::new("/etc/booth/booth.conf", conf)).unwrap();
        let places =
            |confs: &[Conf]| Places { members: known(&formation, confs, &[].into()), unread: Vec::new() };
        let given = [("lyon".parse().unwrap(), Host::Name("floating".to_owned()))].into();
        assert_eq!(known(&formation, &[], &given)[1].shown.to_string(), "floating");
        let alone = places(&[]).address("paris");
        let places = places(&[conf]);
        assert_eq!(
            ["paris", "lyon", "tiebreak"].map(|name| places.address(name)),
            ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
        );
        assert_eq!(places.site("10.0.0.2").unwrap(), "lyon", "in whatever order they stand");
        for text in ["10.0.0.1", "10.0.0.12", "paris"] {
            assert_eq!(places.site(text).unwrap(), "paris");
        }
        assert!(
            places.site("10.0.0.3").unwrap_err().to_string().contains("Site \"10.0.0.3\" not configured.")
        );
        assert_eq!((places.role("lyon"), places.role("tiebreak")), ("site", "arbitrator"));
        assert_eq!(alone, "10.0.0.11");
    }
}

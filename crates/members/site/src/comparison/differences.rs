//! Compares the holder's facts with a standby's. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use sitegate_fence_client::facts::{Fact, Report, Role, is_accepted};
use sitegate_host::few::few;
use sitegate_host::text::shortened;

/// The most differences of one ticket. Further ones show when these are cured.
const DIFFERENCES_MAX: usize = 20;
const VALUE_CHARS_MAX: usize = 80;

/// The effect of a difference on a start at the standby, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Effect {
    /// The standby runs a part of the service already.
    RunsTwice,
    /// The start lacks something that only a step before it could still provide.
    Fails,
    /// The start may succeed, but with another version of the service.
    RunsOtherImage,
    /// The service could start on other data, or without a part.
    Endangers,
    LikelyFails,
    /// The service would start, but a part of it has been tried and does not work.
    Breaks,
    /// The service would start, but lack something that it has at the holder.
    Lacks,
    /// The service would behave differently.
    Differs,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Difference {
    /// Its name in `accept`.
    pub(super) name: String,
    pub(super) effect: Effect,
    /// Both values, and the cure.
    pub(super) text: String,
}

/// Two sites with their reports. `ours` is the standby's.
pub(super) struct Pair<'a> {
    pub(super) ticket: &'a str,
    pub(super) holder: &'a str,
    pub(super) standby: &'a str,
    pub(super) theirs: &'a Report,
    pub(super) ours: &'a Report,
}

impl Pair<'_> {
    pub(super) fn differences(&self) -> Vec<Difference> {
        let names = BTreeSet::from_iter(self.theirs.facts.keys().chain(self.ours.facts.keys()));
        let mut found = Vec::from_iter(
            names.into_iter().flat_map(|name| self.of(name)).filter(|it| !self.is_accepted(&it.name)),
        );
        found.sort_by(|a, b| (a.effect, &a.name).cmp(&(b.effect, &b.name)));
        found.dedup_by(|a, b| a.name == b.name);
        found.truncate(DIFFERENCES_MAX);
        found
    }

    /// Either site may accept a name.
    fn is_accepted(&self, name: &str) -> bool {
        is_accepted(self.theirs.accepted.iter().chain(&self.ours.accepted), name)
    }

    fn of(&self, name: &str) -> Vec<Difference> {
        let Self { holder, standby, .. } = self;
        let differs = |name: &str, text| Difference { name: name.to_owned(), effect: Effect::Differs, text };
        let breaks = |name: &str, text| Difference {
            effect: Effect::Breaks,
            ..differs(name, format!("at {standby}, {text}"))
        };
        match (self.theirs.facts.get(name), self.ours.facts.get(name)) {
            (Some(Fact::Hazard { text, .. }), _) | (_, Some(Fact::Hazard { text, .. })) => {
                vec![Difference { effect: Effect::Endangers, ..differs(name, text.clone()) }]
            }
            (Some(theirs), Some(ours)) if are_other_images(theirs, ours) => {
                let text = format!(
                    "the {name} at {standby} differs from the one that runs at {holder}; pull or load the same one at both sites"
                );
                vec![Difference { effect: Effect::RunsOtherImage, ..differs(name, text) }]
            }
            (_, Some(Fact::Defect { text })) => vec![differs(name, format!("at {standby}, {text}"))],
            (Some(Fact::Defect { text } | Fact::Broken { text }), _) => {
                vec![differs(name, format!("at {holder}, {text}"))]
            }
            (_, Some(Fact::Broken { text })) => vec![breaks(name, text)],
            (Some(Fact::Values { values: theirs, .. }), Some(Fact::Values { values: ours, cure })) => {
                let describe = |name: &str| {
                    let [theirs, ours] =
                        [theirs, ours].map(|all| all.get(name).map_or("absent".to_owned(), |it| quoted(it)));
                    differs(name, format!("{name} is {theirs} at {holder}, but {ours} at {standby}; {cure}"))
                };
                self.unequal(theirs, ours).into_iter().map(describe).collect()
            }
            (Some(Fact::Digests { digests: theirs, .. }), Some(Fact::Digests { digests: ours, cure })) => {
                let unequal = self.unequal(theirs, ours);
                let listed = few(unequal.iter().map(|&name| {
                    match (theirs.contains_key(name), ours.contains_key(name)) {
                        (true, true) => name.to_owned(),
                        (is_theirs, _) => {
                            format!("{name} (only at {})", if is_theirs { holder } else { standby })
                        }
                    }
                }));
                Vec::from_iter(unequal.first().map(|first| {
                    differs(first, format!("{holder} and {standby} differ in {listed}; {cure}"))
                }))
            }
            (Some(Fact::Rules { lines: theirs, .. }), Some(Fact::Rules { lines: ours, cure })) => {
                // Several facts may be about one file.
                let name = name.split_once(" (").map_or(name, |(file, _)| file);
                Vec::from_iter(
                    self.of_rules(theirs, ours).map(|how| differs(name, format!("{name} has {how}; {cure}"))),
                )
            }
            (Some(Fact::Made), _) => Vec::new(),
            // The holder runs without it too, or has it on a volume that may come with the ticket.
            (
                Some(Fact::Need { lack, mount: theirs, .. } | Fact::Used { lack, mount: theirs }),
                Some(Fact::Need { mount, .. } | Fact::Used { mount, .. }),
            ) if lack.is_some() || theirs.len() > mount.len() => Vec::new(),
            // A site that has just held the ticket reports what it has kept stopped on purpose, without a cause.
            (_, Some(Fact::Need { lack: Some(lack), .. } | Fact::Used { lack: Some(lack), .. }))
                if lack.is_empty() =>
            {
                Vec::new()
            }
            (Some(_), Some(Fact::Used { lack: Some(lack), .. })) => {
                vec![Difference {
                    effect: Effect::LikelyFails,
                    ..differs(name, format!("unlike at {holder}, {lack}"))
                }]
            }
            (theirs, Some(Fact::Libraries { failed, .. })) => {
                let lacks =
                    |it| matches!(theirs, Some(Fact::Libraries { installed, .. }) if !installed.contains(it));
                let only_here = failed.iter().filter(|(library, _)| !lacks(*library));
                only_here.map(|(_, (name, text))| breaks(name, text)).collect()
            }
            (theirs, Some(Fact::Need { lack: Some(lack), is_vital, .. })) => {
                let effect = match (is_vital, theirs) {
                    (true, Some(_)) => Effect::Fails,
                    (true, None) => Effect::LikelyFails,
                    (false, _) => Effect::Lacks,
                };
                vec![Difference { effect, ..differs(name, format!("unlike at {holder}, {lack}")) }]
            }
            (Some(Fact::Cluster { gated: theirs, .. }), Some(Fact::Cluster { gated: ours, running })) => {
                let ids = BTreeSet::from_iter(theirs.keys().chain(ours.keys()));
                let roles = |id| [theirs, ours, running].map(|all| all.get(id).copied());
                ids.into_iter().filter_map(|id| self.of_gate(id, roles(id))).collect()
            }
            (_, Some(Fact::Taken { addresses })) => {
                addresses.iter().filter_map(|(address, by)| self.of_port(address.parse().ok()?, by)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// `text` without the sites' own names and addresses.
    fn neutral<'t>(&self, text: &'t str) -> Vec<Option<&'t str>> {
        let is_own =
            |word: &&str| self.theirs.own_names.contains(*word) || self.ours.own_names.contains(*word);
        text.split(' ').map(|word| Some(word).filter(|it| !is_own(it))).collect()
    }

    fn unequal<'v>(
        &self,
        theirs: &'v BTreeMap<String, String>,
        ours: &'v BTreeMap<String, String>,
    ) -> Vec<&'v str> {
        let names = BTreeSet::from_iter(theirs.keys().chain(ours.keys()).map(String::as_str));
        let is_equal = |name: &str| {
            theirs.get(name).map(|it| self.neutral(it)) == ours.get(name).map(|it| self.neutral(it))
        };
        names.into_iter().filter(|name| !is_equal(name) && !self.is_accepted(name)).collect()
    }

    /// The first rule that only one site has, or else the first that is out of order. A repeated rule has no effect.
    fn of_rules(&self, theirs: &[String], ours: &[String]) -> Option<String> {
        let Self { holder, standby, .. } = self;
        let [(theirs, their_set), (ours, our_set)] = [theirs, ours].map(|lines| {
            let mut seen = BTreeSet::new();
            (Vec::from_iter(lines.iter().filter(|line| seen.insert(self.neutral(line)))), seen)
        });
        for (lines, others, here, there) in
            [(&theirs, our_set, holder, standby), (&ours, their_set, standby, holder)]
        {
            if let Some(line) = lines.iter().find(|line| !others.contains(&self.neutral(line))) {
                return Some(format!("{} at {here}, but not at {there}", quoted(line)));
            }
        }
        let (theirs, ours) = theirs.iter().zip(&ours).find(|(a, b)| self.neutral(a) != self.neutral(b))?;
        Some(format!("{} before {} at {holder}, but after it at {standby}", quoted(theirs), quoted(ours)))
    }

    /// Compares the roles of a cluster's resource that need the ticket at each site, and its role at the standby.
    fn of_gate(&self, id: &str, [theirs, ours, running]: [Option<Role>; 3]) -> Option<Difference> {
        let Self { ticket, holder, standby, .. } = self;
        let gates = |role| match role {
            None => "does not gate it",
            Some(Role::Promoted) => "gates its promotion",
            Some(_) => "gates it",
        };
        let constraints = format!(
            "the ticket {} at {holder}, but {} at {standby}; give both clusters the same ticket constraints",
            gates(theirs),
            gates(ours)
        );
        let (effect, text) = if theirs.is_some() && running >= theirs {
            let (gated, policy) =
                if theirs == Some(Role::Promoted) { ("Promoted CLONE", "demote") } else { (id, "stop") };
            let repair = format!(
                "run `pcs constraint ticket add {ticket} {gated} loss-policy={policy}` at each site that lacks this constraint"
            );
            let cure = if theirs == ours {
                "stop it there"
            } else if ours.is_none() {
                &repair
            } else {
                &constraints
            };
            (Effect::RunsTwice, format!("{id} runs there, and at {holder} too (split brain): {cure}"))
        } else if theirs == ours {
            return None;
        } else {
            (
                if theirs.is_none() { Effect::Endangers } else { Effect::Differs },
                format!("{id}: {constraints}"),
            )
        };
        Some(Difference { name: id.to_owned(), effect, text })
    }

    fn of_port(&self, taken: SocketAddr, program: &str) -> Option<Difference> {
        let (Self { holder, standby, .. }, port) = (self, taken.port());
        let covers = |a: SocketAddr, b: SocketAddr| a.ip().is_unspecified() && (a.is_ipv6() || b.is_ipv4());
        // Each site binds its own address.
        let is_alike = |own: SocketAddr| {
            own == taken
                || !own.ip().is_loopback() && !taken.ip().is_loopback() && own.is_ipv4() == taken.is_ipv4()
        };
        self.theirs.listening().find(|own| {
            own.port() == port && (covers(*own, taken) || covers(taken, *own) || is_alike(*own))
        })?;
        let text = format!(
            "the service listens on port {port} at {holder}, but {program} holds that port at {standby}; stop that program"
        );
        Some(Difference { name: format!("port {port}"), effect: Effect::LikelyFails, text })
    }
}

fn are_other_images(one: &Fact, other: &Fact) -> bool {
    let (
        Fact::Image { content, origins, platform },
        Fact::Image { content: theirs, origins: known, platform: there },
    ) = (one, other)
    else {
        return false;
    };
    let is_comparable = platform == there || !(origins.is_empty() || known.is_empty());
    is_comparable && content != theirs && origins.is_disjoint(known)
}

fn quoted(value: &str) -> String {
    format!("`{}`", shortened(value, VALUE_CHARS_MAX))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The differences between two facts named `x`. paris accepts `/etc/own`.
    fn compared(theirs: Value, ours: Value) -> String {
        let [theirs, ours] =
            [(theirs, "/etc/own", "10.0.0.1"), (ours, "", "10.0.0.2")].map(|(mut fact, accepted, name)| {
                fact["cure"] = "fix it".into();
                serde_json::from_value(
                    json!({"facts": {"x": fact}, "accepted": [accepted], "own_names": [name]}),
                )
                .unwrap()
            });
        let found = Pair { ticket: "db", holder: "paris", standby: "lyon", theirs: &theirs, ours: &ours }
            .differences();
        Vec::from_iter(found.iter().map(|it| format!("{:?} {}: {}", it.effect, it.name, it.text))).join("\n")
    }

    #[test]
    fn images_are_compared_by_content_and_between_platforms_by_origin() {
        let image = |(content, origin, platform): (&str, &str, &str)| Fact::Image {
            content: content.into(),
            origins: origin.split_whitespace().map(Into::into).collect(),
            platform: platform.into(),
        };
        let differs = |other| are_other_images(&image(("a", "one", "amd64")), &image(other));
        assert_eq!(
            [("a", "", "amd64"), ("a", "two", "amd64"), ("b", "one", "arm64"), ("b", "", "arm64")]
                .map(differs),
            [false; 4]
        );
        assert_eq!([("b", "", "amd64"), ("b", "two", "arm64")].map(differs), [true; 2]);
    }

    #[test]
    fn values_are_named_and_digests_never() {
        let values = |zone, host| json!({"kind": "values", "values": {"zone": zone, "host": host}});
        assert_eq!(
            compared(values("UTC", "10.0.0.1"), values("CET", "10.0.0.2")),
            "Differs zone: zone is `UTC` at paris, but `CET` at lyon; fix it"
        );
        assert_eq!(compared(json!({"kind": "of-a-later-release"}), values("CET", "")), "");
        let files = |digests| json!({"kind": "digests", "digests": digests});
        assert_eq!(
            compared(
                files(json!({"/etc/a": "1", "/etc/b": "2"})),
                files(json!({"/etc/a": "3", "/etc/own/key": "4"}))
            ),
            "Differs /etc/a: paris and lyon differ in /etc/a, /etc/b (only at paris); fix it"
        );
    }

    #[test]
    fn rules_differ_by_order_but_not_by_own_addresses_or_repeats() {
        let rules = |lines: &str| json!({"kind": "rules", "lines": Vec::from_iter(lines.split(','))});
        assert_eq!(compared(rules("a,host 10.0.0.1,a"), rules("a,host 10.0.0.2")), "");
        assert!(compared(rules("a,b,c"), rules("a,c")).contains("`b` at paris, but not at lyon"));
        assert!(compared(rules("a,b"), rules("b,a")).contains("`a` before `b` at paris"));
    }

    #[test]
    fn start_fails_only_without_what_the_holder_has_on_the_same_volume() {
        let need = |lack: Option<&str>, mount, is_vital| json!({"kind": "need", "lack": lack, "mount": mount, "is_vital": is_vital});
        let missing = |is_vital| need(Some("it is missing"), "", is_vital);
        assert_eq!(compared(need(None, "", true), missing(true)), "Fails x: unlike at paris, it is missing");
        assert!(compared(need(None, "", false), missing(false)).starts_with("Lacks"));
        assert_eq!(compared(need(None, "/srv/drbd", true), missing(true)), "");
        assert_eq!(compared(missing(true), missing(true)), "");
    }

    #[test]
    fn what_a_unit_names_counts_only_if_the_holder_has_it_and_has_not_made_it() {
        let used = |lack: Option<&str>| json!({"kind": "used", "lack": lack, "mount": ""});
        assert!(compared(used(None), used(Some("gone"))).starts_with("LikelyFails"));
        assert_eq!(compared(used(Some("gone")), used(Some("gone"))), "");
        let vital = json!({"kind": "need", "lack": "gone", "mount": "", "is_vital": true});
        assert_eq!(compared(json!({"kind": "made"}), vital), "");
    }

    #[test]
    fn extension_that_both_sites_lack_is_no_difference() {
        let libraries =
            |installed, failed| json!({"kind": "libraries", "installed": [installed], "failed": failed});
        let ours = libraries("plpgsql", json!({"postgis": ["database shop", "it fails"]}));
        assert_eq!(
            compared(libraries("postgis", json!({})), ours.clone()),
            "Breaks database shop: at lyon, it fails"
        );
        assert_eq!(compared(libraries("plpgsql", json!({})), ours), "");
    }

    #[test]
    fn resource_runs_twice_only_in_a_role_that_the_holder_gates() {
        for (theirs, ours, running, found) in [
            ("started", "started", "", ""),
            ("promoted", "promoted", "started", ""),
            ("", "", "started", ""),
            ("started", "", "started", "RunsTwice"),
            ("started", "promoted", "started", "RunsTwice"),
            ("promoted", "promoted", "promoted", "RunsTwice"),
            ("promoted", "", "started", "Differs"),
            ("", "started", "", "Endangers"),
        ] {
            let db = |role: &str| if role.is_empty() { json!({}) } else { json!({"db": role}) };
            let fact =
                |gated, running| json!({"kind": "cluster", "gated": db(gated), "running": db(running)});
            let text = compared(fact(theirs, ""), fact(ours, running));
            assert_eq!(text.split(' ').next(), Some(found), "{text}");
        }
    }

    #[test]
    fn port_is_taken_only_if_the_addresses_can_collide() {
        for (own, taken, collides) in [
            ("0.0.0.0:80", "127.0.0.1:80", true),
            ("127.0.0.1:80", "[::]:80", true),
            ("10.0.0.1:80", "10.0.0.2:80", true),
            ("127.0.0.1:80", "10.0.0.2:80", false),
            ("0.0.0.0:80", "0.0.0.0:81", false),
        ] {
            let found = compared(
                json!({"kind": "listening", "addresses": [own]}),
                json!({"kind": "taken", "addresses": {taken: "nginx"}}),
            );
            assert_eq!(found.starts_with("LikelyFails port 80"), collides, "{own} {taken}");
        }
    }
}

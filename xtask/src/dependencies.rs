//! `cargo xtask tree-check` and `cargo xtask protocol-check`: which packages may depend on which.

use std::collections::BTreeSet;

use crate::cargo::tree;
use crate::error::Error;

/// The forbidden dependencies of each package, by name prefix. None of these packages may depend on the
/// command line either.
const NOT_IN: [(&str, &[&str]); 7] = [
    // The simulator touches no machine, and neither does `assess`, which it links.
    ("sitegate-simulator", &["tokio", "zbus", "roxmltree", "rustix", "sitegate-fence", "sitegate-host"]),
    // Daemons issue no certificates and contain no test code. Only the fence daemon talks to systemd and
    // Pacemaker.
    (
        "sitegate-site",
        &[
            "k8s-openapi",
            "kube",
            "postgres",
            "prost",
            "rcgen",
            "roxmltree",
            "sitegate-pods",
            "sitegate-simulator",
            "sitegate-verify",
            "stateright",
            "tempfile",
            "zbus",
        ],
    ),
    // An arbitrator does not fence either.
    (
        "sitegate-arbitrator",
        &[
            "k8s-openapi",
            "kube",
            "postgres",
            "prost",
            "rcgen",
            "sitegate-backend",
            "sitegate-fence",
            "sitegate-pods",
            "sitegate-simulator",
            "sitegate-site",
            "sitegate-verify",
            "tempfile",
        ],
    ),
    // `sitegated` links it, so a back end keeps its large libraries elsewhere.
    ("sitegate-backend", &["hyper", "roxmltree", "rustls", "zbus"]),
    ("sitegate-postgres", &["redb", "sitegate-member"]),
    ("sitegate-replica", &["postgres", "redb", "sitegate-member"]),
    // A client of the API links neither the daemon nor its store.
    ("sitegate-api", &["redb", "sitegate-member"]),
];

/// The packages without I/O, clocks, threads and randomness.
const PURE: [&str; 4] = ["sitegate-types", "sitegate-protocol", "sitegate-deadman", "sitegate-sans-io"];

/// The only other packages that the pure ones may depend on, including indirect dependencies.
const IN_PURE: [&str; 17] = [
    // A macro that is `false` unless bugs are planted:
    "sitegate-mutant",
    "serde",
    "serde_core",
    "serde_derive",
    "siphasher",
    "thiserror",
    "thiserror-impl",
    // Maps, with a hash that is the same in every run:
    "equivalent",
    "hashbrown",
    "indexmap",
    "litemap",
    "rustc-hash",
    "smallvec",
    // Dependencies of serde's derive macro, at compile time:
    "proc-macro2",
    "quote",
    "syn",
    "unicode-ident",
];

pub(crate) fn tree_check() -> Result<(), Error> {
    let mut found = Vec::new();
    for (package, unwanted) in NOT_IN {
        let mut packages = tree(&["--package", package])?;
        // clap asks the terminal for its width through rustix, which does not give the simulator access to
        // the machine.
        if packages.contains("clap") {
            packages = tree(&["--package", package, "--prune", "clap"])?;
        }
        found.extend(check(package, &packages, |name| is_among(name, unwanted)));
    }
    verdict(found)
}

pub(crate) fn protocol_check() -> Result<(), Error> {
    let mut found = Vec::new();
    for package in PURE {
        let is_unwanted = |name: &str| !IN_PURE.contains(&name) && !PURE.contains(&name);
        found.extend(check(package, &tree(&["--package", package])?, is_unwanted));
    }
    verdict(found)
}

fn is_among(name: &str, unwanted: &[&str]) -> bool {
    name == "sitegate" || unwanted.iter().any(|prefix| name.starts_with(prefix))
}

/// `package` with its unwanted dependencies, if it has any. Otherwise prints that it has none.
fn check(
    package: &'static str,
    dependencies: &BTreeSet<String>,
    is_unwanted: impl Fn(&str) -> bool,
) -> Option<(&'static str, Vec<String>)> {
    let unwanted: Vec<String> = dependencies.iter().filter(|name| is_unwanted(name)).cloned().collect();
    if unwanted.is_empty() {
        println!("{package}: {} packages, none of them unwanted", dependencies.len());
        return None;
    }
    Some((package, unwanted))
}

fn verdict(found: Vec<(&'static str, Vec<String>)>) -> Result<(), Error> {
    if found.is_empty() { Ok(()) } else { Err(Error::ForbiddenDependencies(found)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unwanted_dependency_is_found() {
        let checked = |names: &[&str]| {
            let dependencies = names.iter().map(|name| (*name).to_owned()).collect();
            verdict(check("daemon", &dependencies, |name| is_among(name, &["zbus"])).into_iter().collect())
        };
        let found = checked(&["serde", "sitegate", "zbus_names"]).unwrap_err();
        assert_eq!(found.to_string(), "daemon must not depend on sitegate, zbus_names");
        checked(&["serde", "sitegate-protocol"]).unwrap();
    }
}

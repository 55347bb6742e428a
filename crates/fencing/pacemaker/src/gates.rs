//! The set of resources that a ticket gates, and its text form in the CIB.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The state of a resource that needs the ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum GatedState {
    /// Without the ticket, the resource may run, but must not be promoted.
    Promoted,
    /// Without the ticket, the resource must not run at all.
    Running,
}

/// The resources that a ticket gates: primitives, and bundles, whose containers are named after them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Gates {
    pub(crate) primitives: BTreeMap<String, GatedState>,
    pub(crate) bundles: BTreeSet<String>,
}

/// The prefix of a bundle's name in the text form. The next constant marks resources that only must not be
/// promoted.
const BUNDLE: &str = "bundle:";
const PROMOTED: &str = ":promoted";

impl Gates {
    /// Whether a resource is gated, by its id in the history or in status: those of clones may have `:N` at
    /// their end.
    pub(crate) fn of(&self, id: &str) -> Option<GatedState> {
        let id = primitive_of(id);
        let contains = |bundle: &String| id.strip_prefix(bundle.as_str()).is_some_and(is_of_bundle);
        let in_bundle = self.bundles.iter().any(contains).then_some(GatedState::Running);
        in_bundle.or_else(|| self.primitives.get(id).copied())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.primitives.is_empty() && self.bundles.is_empty()
    }

    /// Adds the gates of `other`: a constraint may have been deleted since the ticket was granted.
    pub(crate) fn join(&mut self, other: &Self) {
        for (id, gate) in &other.primitives {
            self.gate(id, *gate);
        }
        self.bundles.extend(other.bundles.iter().cloned());
    }

    pub(crate) fn gate(&mut self, id: &str, gate: GatedState) {
        let known = self.primitives.entry(id.to_owned()).or_insert(gate);
        *known = gate.max(*known);
    }

    /// Parses the text that [`Display`](fmt::Display) has written.
    pub(crate) fn parse(text: &str) -> Self {
        let mut gates = Self::default();
        for word in text.split_whitespace() {
            if let Some(bundle) = word.strip_prefix(BUNDLE) {
                gates.bundles.insert(bundle.to_owned());
            } else if let Some(id) = word.strip_suffix(PROMOTED) {
                gates.gate(id, GatedState::Promoted);
            } else {
                gates.gate(word, GatedState::Running);
            }
        }
        gates
    }
}

/// The configured id of a resource: instances of a clone may have `:N` at their end.
pub(crate) fn primitive_of(id: &str) -> &str {
    id.split_once(':').map_or(id, |(id, _)| id)
}

/// Whether `rest` is a suffix that Pacemaker adds to a bundle's name for its containers, their addresses, or
/// the nodes in them.
fn is_of_bundle(rest: &str) -> bool {
    let kinds = ["-docker-", "-podman-", "-rkt-", "-ip-", "-"];
    kinds.iter().any(|kind| {
        rest.strip_prefix(kind).is_some_and(|rest| rest.starts_with(|first: char| first.is_ascii_digit()))
    })
}

impl fmt::Display for Gates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bundles = self.bundles.iter().map(|id| format!("{BUNDLE}{id}"));
        let primitives = self.primitives.iter().map(|(id, gate)| match gate {
            GatedState::Running => id.clone(),
            GatedState::Promoted => format!("{id}{PROMOTED}"),
        });
        f.write_str(&bundles.chain(primitives).collect::<Vec<_>>().join(" "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stricter_gate_counts() {
        let mut gates = Gates::parse("db:promoted web");
        assert_eq!(gates.of("db"), Some(GatedState::Promoted));
        gates.join(&Gates::parse("db cache:promoted"));
        assert_eq!(gates, Gates::parse("cache:promoted db web"));
    }
}

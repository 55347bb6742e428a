//! The keys of the back end `nodes`: the resource runs on the nodes that enrol with this host
//! (docs/nodes.md).

use std::time::Duration;

use sitegate_host::diagnostic::Spanned;

use crate::{Descriptor, Driver, HookSyntax, Keys, Reach, Reported, Settings};

/// A hook or level at the seat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Nodes {
    /// On how many nodes the resource must have started to count as running.
    pub at_least: usize,
    /// Whether a node counts as fenced once it has been silent for its lease and its plan.
    pub trusts_silence: bool,
}

impl Nodes {
    /// Whether one of `levels` has `trust-silence`.
    pub fn is_silence_trusted<'d>(levels: impl IntoIterator<Item = &'d Driver>) -> bool {
        levels.into_iter().filter_map(Driver::settings::<Self>).any(|level| level.trusts_silence)
    }
}

impl Settings for Nodes {
    const DESCRIPTOR: Descriptor = Descriptor {
        hook: Some(HookSyntax { key: "nodes", example: "true" }),
        reach: Reach::Nodes,
        public_keys: "nodes at-least trust-silence",
        ..Descriptor::new("nodes", &["at-least", "trust-silence"])
    };

    fn level(keys: &mut Keys<'_>, within: Option<Duration>) -> Result<(Self, Duration), Reported> {
        let Some(within) = within else {
            return Err(
                keys.refuse("driver \"nodes\" needs `within`", "give it the worst case of the nodes' plans")
            );
        };
        let trusts_silence = keys.get("trust-silence")?.is_some_and(Spanned::into_inner);
        Ok((Self { at_least: keys.get("at-least")?.map_or(1, Spanned::into_inner), trusts_silence }, within))
    }

    fn hook(keys: &mut Keys<'_>) -> Result<Self, Reported> {
        keys.require_true("nodes").map(|()| Self { at_least: 1, trusts_silence: false })
    }

    fn subject(&self) -> String {
        "the resource on the site's nodes".to_owned()
    }

    fn level_example(&self) -> String {
        "driver = \"nodes\", within = \"30s\"".to_owned()
    }

    fn with_levels(&self, levels: &[&Self]) -> Self {
        levels.first().copied().unwrap_or(self).clone()
    }
}

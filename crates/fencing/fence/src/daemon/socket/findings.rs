//! The current findings, and the changes that subscribers have not received yet.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use sitegate_fence_client::findings::{Change, Finding, Kind};
use sitegate_fence_client::wire::{Name, Token};
use sitegate_host::text::{one_line, shortened};

/// The longest cause, in characters. Causes quote the output of programs, and travel to every member.
const WHY_CHARS_MAX: usize = 300;

type Key = (Option<Name>, Kind);

/// At most one finding of each kind for each resource.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    current: BTreeMap<Key, Finding>,
    changed: BTreeSet<Key>,
}

impl Findings {
    /// Begins a finding, and returns whether it is new. An existing finding keeps its first cause, so that
    /// its text is stable.
    pub(crate) fn begin(
        &mut self,
        kind: Kind,
        resource: Option<&Name>,
        token: Option<Token>,
        why: &str,
    ) -> bool {
        self.begin_with(kind, resource, Finding::new(why.to_owned(), token))
    }

    /// Like [`begin`](Self::begin), for a finding with further fields.
    pub(crate) fn begin_with(&mut self, kind: Kind, resource: Option<&Name>, finding: Finding) -> bool {
        let key = (resource.cloned(), kind);
        !self.current.contains_key(&key) && self.set(key, finding)
    }

    /// Begins a finding or replaces its cause, and returns whether that is a change. For causes that are
    /// worded alike each time.
    pub(crate) fn restate(
        &mut self,
        kind: Kind,
        resource: Option<&Name>,
        token: Option<Token>,
        why: &str,
    ) -> bool {
        self.set((resource.cloned(), kind), Finding::new(why.to_owned(), token))
    }

    /// Like [`restate`](Self::restate), for a finding with further fields.
    pub(crate) fn set(&mut self, key: Key, mut finding: Finding) -> bool {
        finding.why = shortened(&one_line(&finding.why), WHY_CHARS_MAX).into_owned();
        let has_changed = self.current.insert(key.clone(), finding.clone()) != Some(finding);
        self.changed.extend(has_changed.then_some(key));
        has_changed
    }

    /// Ends the findings of these kinds, and returns whether there was one.
    pub(crate) fn end(&mut self, kinds: &[Kind], resource: Option<&Name>) -> bool {
        let before = self.current.len();
        for &kind in kinds {
            self.changed.extend(self.current.remove_entry(&(resource.cloned(), kind)).map(|(key, _)| key));
        }
        self.current.len() < before
    }

    /// Ends the findings about resources that `is_obsolete` selects.
    pub(crate) fn end_where(&mut self, is_obsolete: impl Fn(Kind, &Name) -> bool) {
        self.current.retain(|key @ (resource, kind), _| {
            let ends = resource.as_ref().is_some_and(|resource| is_obsolete(*kind, resource));
            self.changed.extend(ends.then(|| key.clone()));
            !ends
        });
    }

    /// All findings, for a new subscriber.
    pub(crate) fn all(&self) -> Vec<Change> {
        self.current.keys().map(|key| self.change(key)).collect()
    }

    pub(crate) fn has(&self, kind: Kind, resource: Option<&Name>) -> bool {
        self.current.contains_key(&(resource.cloned(), kind))
    }

    pub(crate) fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// The changes since the last call.
    pub(crate) fn take_changes(&mut self) -> Vec<Change> {
        take(&mut self.changed).iter().map(|key| self.change(key)).collect()
    }

    fn change(&self, key @ (resource, kind): &Key) -> Change {
        Change::new(*kind, resource.clone(), self.current.get(key).cloned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_one_short_line_and_does_not_change() {
        let mut findings = Findings::default();
        assert!(findings.begin(Kind::WatchdogFails, None, None, &"busy\n\u{1b}[2J".repeat(1000)));
        let why = findings.take_changes().remove(0).finding.unwrap().why;
        assert!(why.chars().count() <= WHY_CHARS_MAX && !why.contains(char::is_control), "{why:?}");
        assert!(!findings.begin(Kind::WatchdogFails, None, None, "another cause"));
        assert_eq!(findings.take_changes(), []);
        assert!(findings.end(&[Kind::WatchdogFails], None));
        assert_eq!(findings.take_changes(), [Change::new(Kind::WatchdogFails, None, None)]);
    }
}

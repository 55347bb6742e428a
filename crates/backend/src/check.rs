//! What a back end is given to check a configuration that has been parsed, and what it finds.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use sitegate_fence_client::wire::Name;
use sitegate_host::diagnostic::{Diagnostic, Source};

use crate::cluster::Roster;
use crate::machine::WatchdogConfig;

/// The parts of `fenced.toml` that belong to no resource.
#[derive(Clone, Copy, Debug)]
pub struct CheckContext<'a> {
    /// The file.
    pub source: &'a Source,
    /// The nodes that keep deadlines.
    pub roster: &'a Roster,
    /// `[watchdog]`.
    pub watchdog: Option<&'a WatchdogConfig>,
}

/// A hook or level of a resource. Those of one resource are listed together, hooks first.
#[derive(Debug)]
pub struct Usage<'a, S> {
    /// The resource.
    pub resource: &'a Name,
    /// What the hook or level says.
    pub settings: &'a S,
    /// The limit of a level; `None` for a hook.
    pub level_within: Option<Duration>,
}

/// A level's place in the file, in bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LevelSpans {
    /// Whose plan it is in.
    pub resource: Name,
    /// Which level of that, from 1.
    pub number: usize,
    /// All of it.
    pub whole: Range<usize>,
    /// The values of its keys, except `driver` and `within`; and the names in tables below it, as in `options.ip`.
    pub keys: BTreeMap<String, Range<usize>>,
}

impl LevelSpans {
    /// Where a key stands, if it is there.
    pub fn key(&self, name: &str) -> Option<Range<usize>> {
        self.keys.get(name).cloned()
    }
}

/// What was found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// What cannot work.
    pub errors: Vec<Diagnostic>,
    /// What may be meant, or could not be found out.
    pub warnings: Vec<Diagnostic>,
}

impl Findings {
    /// Adds `more`.
    pub fn append(&mut self, more: Self) {
        self.errors.extend(more.errors);
        self.warnings.extend(more.warnings);
    }
}

//! The inputs and results of a back end's check of a parsed configuration.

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
    /// `choose-active`.
    pub choose_active: bool,
    /// `[watchdog]`.
    pub watchdog: Option<&'a WatchdogConfig>,
}

/// A hook or level of a resource. Those of one resource are listed together, hooks first.
#[derive(Debug)]
pub struct Usage<'a, S> {
    /// The resource.
    pub resource: &'a Name,
    /// The settings of the hook or level.
    pub settings: &'a S,
    /// The limit of a level; `None` for a hook.
    pub level_within: Option<Duration>,
    /// The limit of a `start` hook; `None` for any other hook, and for a level.
    pub start_within: Option<Duration>,
}

/// A level's place in the file, in bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LevelSpans {
    /// The resource whose plan has the level.
    pub resource: Name,
    /// The level's number in the plan, from 1.
    pub number: usize,
    /// The whole level.
    pub whole: Range<usize>,
    /// The spans of the level's values, except `driver` and `within`, and of the names in its tables, as in
    /// `options.ip`.
    pub keys: BTreeMap<String, Range<usize>>,
}

impl LevelSpans {
    /// The span of a key, if the file has it.
    pub fn key(&self, name: &str) -> Option<Range<usize>> {
        self.keys.get(name).cloned()
    }
}

/// The errors and warnings of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// Settings that cannot work.
    pub errors: Vec<Diagnostic>,
    /// Settings that may be intended, or could not be checked.
    pub warnings: Vec<Diagnostic>,
}

impl Findings {
    /// Adds `more`.
    pub fn append(&mut self, more: Self) {
        self.errors.extend(more.errors);
        self.warnings.extend(more.warnings);
    }
}

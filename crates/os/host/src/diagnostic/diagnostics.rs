//! Collects, sorts and bounds the errors of a configuration.

use std::fmt;

use super::message::Diagnostic;

/// How many diagnostics one file gets before the rest is left out. More would not be read.
pub const DIAGNOSTICS_MAX: usize = 20;

/// All errors of a configuration: at least one [`Diagnostic`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigError(Vec<Diagnostic>);

impl ConfigError {
    /// The diagnostics, file by file, from the top of each to its end.
    pub fn diagnostics(&self) -> &[Diagnostic] {
        &self.0
    }

    /// Leaves out the quoted lines, for logs and replies about a file that may contain passwords.
    #[must_use]
    pub fn without_text(self) -> Self {
        Self(self.0.into_iter().map(Diagnostic::without_text).collect())
    }
}

impl From<Diagnostic> for ConfigError {
    fn from(diagnostic: Diagnostic) -> Self {
        Self(vec![diagnostic])
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, diagnostic) in self.0.iter().enumerate() {
            let gap = if index == 0 { "" } else { "\n\n" };
            write!(f, "{gap}{diagnostic}")?;
        }
        Ok(())
    }
}

impl std::error::Error for ConfigError {}

/// Collects diagnostics while a configuration is checked.
#[derive(Debug, Default)]
#[must_use = "problems that are dropped are never shown"]
pub struct Diagnostics(Vec<Diagnostic>);

impl Diagnostics {
    /// An empty collection.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a diagnostic.
    pub fn add(&mut self, diagnostic: Diagnostic) {
        self.0.push(diagnostic);
        if self.0.len() > 4 * DIAGNOSTICS_MAX {
            self.keep_first();
        }
    }

    /// Whether as many diagnostics were added as are shown. A check with costly hints can stop then.
    pub fn is_full(&self) -> bool {
        self.0.len() >= DIAGNOSTICS_MAX
    }

    /// Adds all diagnostics of `error`.
    pub fn append(&mut self, error: ConfigError) {
        self.0.extend(error.0);
    }

    /// Returns the value of a success, or adds the error's diagnostics.
    pub fn take<T>(&mut self, result: Result<T, ConfigError>) -> Option<T> {
        result.map_err(|error| self.append(error)).ok()
    }

    /// Whether no diagnostic was added yet.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns `value` if there are no diagnostics, and otherwise all of them. A check that has reported a
    /// problem may pass `None`.
    ///
    /// # Panics
    /// If `value` is `None` without a diagnostic: a value was dropped silently.
    pub fn finish<T>(mut self, value: Option<T>) -> Result<T, ConfigError> {
        if self.0.is_empty() {
            return Ok(value.expect("a configuration without problems has a value"));
        }
        self.keep_first();
        Err(ConfigError(self.0))
    }

    fn keep_first(&mut self) {
        self.0.sort_by(|a, b| a.rank().cmp(&b.rank()));
        self.0.dedup();
        self.0.truncate(DIAGNOSTICS_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::super::source::Source;
    use super::*;

    #[test]
    fn sorts_and_bounds() {
        let source = Source::new("f.toml", "\n".repeat(100));
        let mut diagnostics = Diagnostics::new();
        for at in (0..100).rev() {
            diagnostics.add(Diagnostic::at(&source, at..at, "no"));
        }
        let error = diagnostics.finish(Some(())).unwrap_err();
        assert_eq!(error.diagnostics().len(), DIAGNOSTICS_MAX);
        assert_eq!(error.diagnostics()[0].line_column(), Some((1, 1)));
    }
}

//! Reads the keys of a hook or level, and reports their errors.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::de::DeserializeOwned;
use sitegate_host::diagnostic::{Diagnostic, Diagnostics, Period, Source, Spanned};

use crate::machine::WatchdogConfig;
use crate::value::{Table, Value};
use crate::verb::Verb;

/// The keys of one hook or level. Report every problem and continue where possible, so that the user sees
/// them all at once. A file with any problem is refused.
pub struct Keys<'a> {
    table: &'a Spanned<Table>,
    source: &'a Source,
    watchdog: Option<&'a WatchdogConfig>,
    diagnostics: &'a mut Diagnostics,
    verb: Verb,
}

/// Proof that a problem has been reported, so that no hook or level is dropped silently.
#[derive(Clone, Copy, Debug)]
pub struct Reported(());

/// The items of a list, each with its place.
type Items<T> = Spanned<Vec<Spanned<T>>>;
/// The entries of a table, each with the places of its key and value.
type Entries<T> = Vec<(Spanned<String>, Spanned<T>)>;

impl<'a> Keys<'a> {
    /// The keys of `table`, which is a part of `source`.
    pub fn new(
        table: &'a Spanned<Table>,
        source: &'a Source,
        watchdog: Option<&'a WatchdogConfig>,
        diagnostics: &'a mut Diagnostics,
    ) -> Self {
        Self { table, source, watchdog, diagnostics, verb: Verb::Fence }
    }

    /// Marks the keys as those of the hook for `verb`, not of a level.
    #[must_use]
    pub fn of_hook(self, verb: Verb) -> Self {
        Self { verb, ..self }
    }

    /// The hook's verb; [`Verb::Fence`] for a level.
    #[must_use]
    pub fn verb(&self) -> Verb {
        self.verb
    }

    /// The value of `key`, if it is written. `T` must not contain a [`Spanned`]; see [`list`](Self::list) and
    /// [`table`](Self::table).
    pub fn get<T: DeserializeOwned>(&mut self, key: &str) -> Result<Option<Spanned<T>>, Reported> {
        self.table.get_ref().get(key).map(|value| self.typed(value)).transpose()
    }

    /// The value of a key that is required.
    pub fn require<T: DeserializeOwned>(&mut self, key: &str) -> Result<Spanned<T>, Reported> {
        self.get(key)?.ok_or_else(|| self.refuse(format!("`{key}` is required"), format!("add `{key} = …`")))
    }

    /// Requires `key = true`, for a key that only selects the back end.
    pub fn require_true(&mut self, key: &str) -> Result<(), Reported> {
        let written = self.require::<bool>(key)?;
        if *written.get_ref() {
            return Ok(());
        }
        Err(self.problem(written.span(), format!("`{key}` must be true"), "remove the hook if you need none"))
    }

    /// The items of a list. A single value counts as a list of one.
    pub fn list<T: DeserializeOwned>(&mut self, key: &str) -> Result<Option<Items<T>>, Reported> {
        let Some(value) = self.table.get_ref().get(key) else { return Ok(None) };
        let items = match value.get_ref() {
            Value::List(items) => items,
            _ => std::slice::from_ref(value),
        };
        let items = items.iter().map(|item| self.typed(item)).collect::<Result<_, _>>()?;
        Ok(Some(Spanned::new(value.span(), items)))
    }

    /// The entries of a table; none if it is not written.
    pub fn table<T: DeserializeOwned>(&mut self, key: &str) -> Result<Entries<T>, Reported> {
        let Some(value) = self.table.get_ref().get(key) else { return Ok(Vec::new()) };
        let Value::Table(Table(entries)) = value.get_ref() else {
            return Err(self.problem(value.span(), "expected a table", "write { key = value }"));
        };
        entries.iter().map(|(name, value)| Ok((name.clone(), self.typed(value)?))).collect()
    }

    /// A path, taken from the directory of `fenced.toml` if it is relative.
    pub fn path(&mut self, key: &str) -> Result<Option<PathBuf>, Reported> {
        let base = self.source.file().parent().unwrap_or(Path::new(""));
        Ok(self.get::<PathBuf>(key)?.map(|path| base.join(path.into_inner())))
    }

    /// A time limit, which must not be zero.
    pub fn limit(&mut self, written: &Spanned<Period>) -> Duration {
        limit(written, self.source, self.diagnostics)
    }

    /// `[watchdog]`, if the file has one.
    #[must_use]
    pub fn watchdog(&self) -> Option<&'a WatchdogConfig> {
        self.watchdog
    }

    /// Where the value of `key` is written, or else the whole table.
    #[must_use]
    pub fn span(&self, key: &str) -> Range<usize> {
        self.table.get_ref().get(key).map_or_else(|| self.table.span(), Spanned::span)
    }

    /// Where each value is written, and each key of an inner table, as in `options.ip`.
    #[must_use]
    pub fn spans(&self, keys: &[&str]) -> BTreeMap<String, Range<usize>> {
        let mut spans = BTreeMap::new();
        for (key, value) in keys.iter().filter_map(|key| Some((key, self.table.get_ref().get(key)?))) {
            spans.insert((*key).to_owned(), value.span());
            if let Value::Table(inner) = value.get_ref() {
                spans.extend(inner.keys().map(|name| (format!("{key}.{}", name.get_ref()), name.span())));
            }
        }
        spans
    }

    /// Reports a problem at a place in the file.
    pub fn problem(
        &mut self,
        at: Range<usize>,
        cause: impl Into<String>,
        hint: impl Into<String>,
    ) -> Reported {
        self.report(Diagnostic::at(self.source, at, cause).hint(hint))
    }

    /// Reports a problem without quoting its line, which holds a secret.
    pub fn secret_problem(&mut self, at: Range<usize>, cause: String, hint: &str) -> Reported {
        self.report(Diagnostic::at(self.source, at, cause).hint(hint).without_text())
    }

    /// Reports a problem of the hook or level as a whole.
    pub fn refuse(&mut self, cause: impl Into<String>, hint: impl Into<String>) -> Reported {
        self.problem(self.table.span(), cause, hint)
    }

    fn report(&mut self, diagnostic: Diagnostic) -> Reported {
        self.diagnostics.add(diagnostic);
        Reported(())
    }

    fn typed<T: DeserializeOwned>(&mut self, value: &Spanned<Value>) -> Result<Spanned<T>, Reported> {
        if let Ok(typed) = value.get_ref().plain().try_into() {
            return Ok(Spanned::new(value.span(), typed));
        }
        // Parsing the value as a file of its own words the error like that of any other key, and keeps text
        // out of the cause.
        let alone = Source::new(self.source.file(), format!("value = {}", value.get_ref().plain()));
        let error = alone.parse::<BTreeMap<String, T>>().err();
        let first = error.as_ref().and_then(|error| error.diagnostics().first());
        let cause = first.map_or("this value is not valid here", Diagnostic::cause);
        Err(self.problem(value.span(), cause, first.and_then(Diagnostic::advice).unwrap_or("correct it")))
    }
}

/// A time limit in `source`, which must not be zero.
pub fn limit(written: &Spanned<Period>, source: &Source, diagnostics: &mut Diagnostics) -> Duration {
    let limit = written.get_ref().get();
    if limit.is_zero() {
        let zero = Diagnostic::at(source, written.span(), "a time limit cannot be 0");
        diagnostics.add(zero.hint("use a positive duration, such as \"10s\""));
    }
    limit
}

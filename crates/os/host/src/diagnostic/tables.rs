//! Mistakes in the layout of tables: the wrong number of brackets, a dot in an unquoted name, a key below the
//! wrong heading.
//!
//! serde reports these by their consequences, some levels further in. To find the cause, this module asks the
//! target type what it expects at a path, by deserializing a document that contains only that path.

use std::ops::Range;

use serde::de::DeserializeOwned;
use toml::Spanned;
use toml::de::{DeTable, DeValue, Deserializer};

use super::message::Diagnostic;
use super::source::Source;

/// One step from a table to the value of a key, or from a list (`None`) to an item.
type Step<'d> = Option<&'d str>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    /// A table with fixed keys.
    Settings,
    /// A table whose keys the user chooses.
    Names,
    List,
    UnknownKey,
    Other,
}

/// A heading with the wrong number of brackets on the way to `span`, and the span of the key that it defines.
pub(super) fn wrong_brackets<T: DeserializeOwned>(
    source: &Source,
    document: &DeTable<'_>,
    span: &Range<usize>,
) -> Option<(Diagnostic, Range<usize>)> {
    let found = path_to(document, span)?;
    let path: Vec<Step<'_>> = found.iter().map(|entry| entry.step).collect();
    found.iter().enumerate().filter(|(_, entry)| entry.step.is_some()).find_map(|(depth, entry)| {
        let path = &path[..=depth];
        let at = entry.value.span();
        let heading = source.text().get(at.clone())?;
        let diagnostic = match (entry.value.get_ref(), expected::<T>(path)) {
            (DeValue::Table(_), Expected::List) if heading.starts_with('[') => needs_two_brackets(source, at),
            (DeValue::Array(_), Expected::Settings | Expected::Names) if heading.starts_with("[[") => {
                Diagnostic::at(source, at, "double brackets start a list, but a single table is expected")
                    .hint(format!("write [{}]", heading.trim_matches(['[', ']'])))
            }
            (DeValue::Array(_), Expected::Settings | Expected::Names) => {
                Diagnostic::at(source, at, "expected a table, found a list")
                    .hint("write a table: { key = value }")
            }
            _ => return None,
        };
        Some((diagnostic, entry.key.clone()))
    })
}

/// Explains a heading that is repeated because it was meant to have two brackets. `line` is the span of its
/// line.
pub(super) fn repeated_heading<T: DeserializeOwned>(
    source: &Source,
    line: Range<usize>,
) -> Option<Diagnostic> {
    let text = &source.text()[line.clone()];
    let open = text.find('[')?;
    let close = text.find(']')?;
    let path: Vec<Step<'_>> = text.get(open + 1..close)?.split('.').map(|key| Some(key.trim())).collect();
    let is_list = path.len() <= DEPTH_MAX && expected::<T>(&path) == Expected::List;
    is_list.then(|| needs_two_brackets(source, line.start + open..line.start + close + 1))
}

/// The limit on nested tables, above that of any real configuration.
const DEPTH_MAX: usize = 8;

fn needs_two_brackets(source: &Source, heading: Range<usize>) -> Diagnostic {
    let hint = format!("write [{}] above each entry", &source.text()[heading.clone()]);
    Diagnostic::at(source, heading, "single brackets start one table, but a list of tables is expected")
        .hint(hint)
}

/// A hint for the unknown key at `span`, if it is the rest of a dotted name or belongs at the top of the
/// file.
pub(super) fn misplaced_key<T: DeserializeOwned>(
    document: &DeTable<'_>,
    span: &Range<usize>,
) -> Option<String> {
    let found = path_to(document, span)?;
    let last = found.last()?;
    let key = found.last()?.step?;
    match (&found[..], last.value.get_ref()) {
        ([section, name, _], DeValue::Table(_)) if expected::<T>(&[section.step]) == Expected::Names => {
            let section = section.step?;
            let name = name.step?;
            Some(format!("if the dot is part of the name, quote it: [{section}.\"{name}.{key}\"]"))
        }
        ([_, _, ..], _) if expected::<T>(&[last.step]) == Expected::Other => {
            Some(format!("move `{key}` to the top of the file, above the first [heading]"))
        }
        _ => None,
    }
}

struct Entry<'d, 'i> {
    step: Step<'d>,
    key: Range<usize>,
    value: &'d Spanned<DeValue<'i>>,
}

/// The entries from `table` down to the innermost one whose key or value contains `span`.
fn path_to<'d, 'i>(table: &'d DeTable<'i>, span: &Range<usize>) -> Option<Vec<Entry<'d, 'i>>> {
    let mut entries =
        table.iter().map(|(key, value)| Entry { step: Some(key.get_ref()), key: key.span(), value });
    entries.find_map(|entry| path_through(entry, span))
}

fn path_through<'d, 'i>(entry: Entry<'d, 'i>, span: &Range<usize>) -> Option<Vec<Entry<'d, 'i>>> {
    let inner = match entry.value.get_ref() {
        DeValue::Table(table) => path_to(table, span),
        DeValue::Array(items) => {
            items.iter().find_map(|value| path_through(Entry { step: None, key: 0..0, value }, span))
        }
        _ => None,
    };
    let is_here = || covers(&entry.key, span) || covers(&entry.value.span(), span);
    let mut path = inner.or_else(|| is_here().then(Vec::new))?;
    path.insert(0, entry);
    Some(path)
}

pub(super) fn covers(outer: &Range<usize>, inner: &Range<usize>) -> bool {
    outer.start <= inner.start && inner.end <= outer.end && !outer.is_empty()
}

/// Puts a boolean at `path`, and reads from serde's complaint what belongs there.
fn expected<T: DeserializeOwned>(path: &[Step<'_>]) -> Expected {
    let document = path.iter().rev().fold(DeValue::Boolean(true), |inner, step| {
        let inner = Spanned::new(0..0, inner);
        match step {
            Some(key) => DeValue::Table([(Spanned::new(0..0, (*key).into()), inner)].into_iter().collect()),
            None => DeValue::Array([inner].into_iter().collect()),
        }
    });
    let DeValue::Table(document) = document else { return Expected::Other };
    let Err(error) = T::deserialize(Deserializer::from(Spanned::new(0..0, document))) else {
        return Expected::Other;
    };
    match error.message().strip_prefix("invalid type: boolean `true`, expected ") {
        Some("a map") => Expected::Names,
        Some("a sequence") => Expected::List,
        Some(other) if other.starts_with("struct ") => Expected::Settings,
        None if error.message().starts_with("unknown field") => Expected::UnknownKey,
        _ => Expected::Other,
    }
}

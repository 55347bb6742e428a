//! The differences between two configurations, as a list that stays short with ten thousand tickets.

use std::fmt::{self, Display};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::diagnostic::Period;

/// How many different changes are listed. The rest are counted.
const LISTED_MAX: usize = 100;
/// The longest value that is shown, in characters.
const VALUE_CHARS_MAX: usize = 200;
/// The key of the last entry of a list that was cut short.
const REST: &str = "...";

/// One key that changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The key as in the file, such as `ticket.db.expire`. `...` stands for all changes that are not listed.
    pub key: String,
    /// The old value; null if the key is new.
    pub old: Option<String>,
    /// The new value; null if the key was removed.
    pub new: Option<String>,
    /// How many tickets have the same change. `key` names the first.
    pub count: usize,
    /// A remark, such as why the change is not in force.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// Collects changes, and merges those that differ only in the ticket's name.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    /// The listed changes, each with its table's kind and its field.
    listed: Vec<((String, String), Change)>,
    unlisted: usize,
}

impl Changes {
    /// Records a change if `old` and `new` differ. `key` is the table's kind, its name and the field; any may
    /// be empty. `show` must leave out whatever may be secret.
    pub fn compare<T: PartialEq + ?Sized>(
        &mut self,
        key: [&str; 3],
        old: &T,
        new: &T,
        show: impl Fn(&T) -> String,
    ) {
        if old != new {
            self.differs(key, show(old), show(new), None);
        }
    }

    /// Records that a value changed, even if it is shown the same.
    pub fn differs(&mut self, key: [&str; 3], old: String, new: String, note: Option<&str>) {
        let note = note.or((old == new).then_some("arguments or options changed; they are not shown"));
        self.add(key, Some(old), Some(new), note);
    }

    /// Records a change.
    pub fn add(&mut self, key: [&str; 3], old: Option<String>, new: Option<String>, note: Option<&str>) {
        let [kind, _, field] = key;
        let old = old.map(shorten);
        let new = new.map(shorten);
        let same = self.listed.iter_mut().find(|((k, f), change)| {
            k == kind
                && f == field
                && change.old == old
                && change.new == new
                && change.note.as_deref() == note
        });
        if let Some((_, change)) = same {
            change.count += 1;
        } else if self.listed.len() < LISTED_MAX {
            let key = key.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(".");
            let change = Change { key, old, new, count: 1, note: note.map(str::to_owned) };
            self.listed.push(((kind.to_owned(), field.to_owned()), change));
        } else {
            self.unlisted += 1;
        }
    }

    /// The list, in the order of recording.
    #[must_use]
    pub fn finish(self) -> Vec<Change> {
        let rest = Change { key: REST.to_owned(), old: None, new: None, count: self.unlisted, note: None };
        self.listed.into_iter().map(|(_, change)| change).chain((rest.count > 0).then_some(rest)).collect()
    }
}

impl Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, count, .. } = self;
        match (&self.old, &self.new) {
            (Some(old), Some(new)) => write!(f, "{key}: {old} -> {new}")?,
            (None, Some(new)) => write!(f, "{key}: added ({new})")?,
            (Some(old), None) => write!(f, "{key}: removed (was {old})")?,
            (None, None) => return write!(f, "and {count} more changes"),
        }
        if *count > 1 {
            write!(f, " (and {} more like it)", count - 1)?;
        }
        self.note.iter().try_for_each(|note| write!(f, "; {note}"))
    }
}

/// A duration as configuration files write it.
#[must_use]
pub fn period(duration: &Duration) -> String {
    Period::from_millis(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)).to_string()
}

/// Values separated by commas, or `none`.
pub fn list(items: impl IntoIterator<Item = impl Display>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    if items.is_empty() { "none".to_owned() } else { items.join(", ") }
}

fn shorten(mut value: String) -> String {
    if let Some((end, _)) = value.char_indices().nth(VALUE_CHARS_MAX) {
        value.replace_range(end.., "...");
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_thousand_tickets_make_a_short_list() {
        let mut changes = Changes::default();
        for n in 0..10_000_u32 {
            changes.compare(["ticket", &format!("t{n}"), "expire"], &1, &2, u32::to_string);
            changes.compare(["ticket", &format!("t{n}"), "takeover-limit"], &0, &(n + 1), u32::to_string);
        }
        let lines: Vec<String> = changes.finish().iter().map(Change::to_string).collect();
        assert_eq!(lines[0], "ticket.t0.expire: 1 -> 2 (and 9999 more like it)");
        assert_eq!(lines[LISTED_MAX..], ["and 9901 more changes"]);
    }
}

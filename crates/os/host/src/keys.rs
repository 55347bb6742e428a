//! Tables of the keys of configuration files. Diffs, redaction and the reference in the manual come from
//! them.

use crate::log::Log;
use crate::reload::Changes;

/// The description of a key, without its value.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The key as it is written.
    pub name: &'static str,
    /// The default, for the manual, in Markdown.
    pub default: &'static str,
    /// The key's meaning, for the manual, in Markdown.
    pub help: &'static str,
    /// The key's special properties.
    pub traits: &'static [Trait],
}

/// A special property of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trait {
    /// The key's value is left out of a report.
    Secret,
    /// A reload cannot change the key.
    Restart,
    /// A change is listed under this name, which programs may know from earlier releases.
    ListedAs(&'static str),
}

impl Row {
    /// Whether the key has the property `quality`.
    #[must_use]
    pub fn is(&self, quality: Trait) -> bool {
        self.traits.contains(&quality)
    }

    fn label(&self) -> &'static str {
        let label = self
            .traits
            .iter()
            .find_map(|it| if let Trait::ListedAs(label) = it { Some(*label) } else { None });
        label.unwrap_or(self.name)
    }
}

/// A key of the table that is parsed into `T`. Write it with [`key!`](crate::key).
#[derive(Debug)]
pub struct Key<T> {
    /// The key's name and meaning.
    pub row: Row,
    /// Whether the key's value differs between two tables.
    pub differs: fn(&T, &T) -> bool,
    /// Formats the key's value, without anything that may be secret.
    pub show: fn(&T) -> String,
}

/// A [`Key`]: its name, default, help and traits; then its value, and how to show that.
///
/// Without a value, its changes are another key's, or are found elsewhere.
#[macro_export]
macro_rules! key {
    ($name:literal, $default:literal, $help:literal, [$($trait:expr),*] $(, $it:ident => $value:expr)? $(=> $show:expr)?) => {
        $crate::keys::Key {
            row: $crate::keys::Row { name: $name, default: $default, help: $help, traits: &[$($trait),*] },
            differs: $crate::key!(@differs $($it, $value)?),
            show: $crate::key!(@show $($it, $value)? $(, $show)?),
        }
    };
    (@differs) => { |_, _| false };
    (@differs $it:ident, $value:expr) => { |$it, other| {
        let own = &$value;
        let $it = other;
        *own != $value
    } };
    (@show $it:ident, $value:expr, $show:expr) => { |$it| $crate::keys::shown(&$value, $show) };
    (@show $($rest:tt)*) => { |_| String::new() };
}

/// For [`key!`](crate::key), so that `show` needs no types.
pub fn shown<V>(value: &V, show: impl Fn(&V) -> String) -> String {
    show(value)
}

/// The keys of one table of a file.
#[derive(Debug)]
pub struct Table<T: 'static> {
    /// The table's heading, as in `[tls]` or `[ticket.NAME]`; empty at the top of the file.
    pub name: &'static str,
    /// The keys, in the order of the manual.
    pub keys: &'static [Key<T>],
}

impl<T> Table<T> {
    /// All keys.
    #[must_use]
    pub fn rows(&self) -> Vec<Row> {
        self.keys.iter().map(|key| key.row).collect()
    }

    /// Records the changes of a reload. `instance` names a table of which there are several.
    pub fn compare(&self, changes: &mut Changes, instance: &str, old: &T, new: &T) {
        for key in self.keys.iter().filter(|key| !key.row.is(Trait::Restart) && (key.differs)(old, new)) {
            changes.differs([self.name, instance, key.row.label()], (key.show)(old), (key.show)(new), None);
        }
    }

    /// The keys that differ, and that a reload cannot change.
    #[must_use]
    pub fn needing_restart(&self, old: &T, new: &T) -> Vec<&'static str> {
        let keys = self.keys.iter().filter(|key| key.row.is(Trait::Restart) && (key.differs)(old, new));
        keys.map(|key| key.row.label()).collect()
    }
}

/// `[log]`, in `member.toml` and `fenced.toml`.
pub const LOG: Table<Log> = Table {
    name: "log",
    keys: &[
        crate::key!(
            "format",
            "`\"journald\"` if standard error is the journal, else `\"text\"`",
            "`\"text\"`, `\"json\"`, or `\"journald\"` for lines with priorities.",
            [Trait::Restart, Trait::ListedAs("log format")],
            it => it.format
        ),
        crate::key!("filter", "`\"info\"`",
            "`error`, `warn`, `info`, `debug` or `trace`, optionally by module: `\"info,sitegate_member=debug\"`. A module \
            without a level logs everything.",
            [], it => it.filter => String::clone),
    ],
};

//! Changes the limits of plans between those that `create` writes for a usual and for a very short failover time.

use serde::{Deserialize, Serialize};
use sitegate_host::diagnostic::{ConfigError, Source};
use toml_edit::{Item, TableLike, value};

use crate::drafts::editable;
use crate::join::kill_is_enough::levels;

/// The drivers whose level only kills, so that a tight plan halves its limit.
const KILLING: [&str; 3] = ["process", "postgres", "replica"];

/// The limits of some tickets' plans. Those that the user has changed stay.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Limits {
    pub(super) tickets: Vec<String>,
    /// Whether they leave fencing no time to spare.
    pub is_tight: bool,
}

impl Limits {
    /// The text of a fenced.toml with these limits. `kill-within` can only be shortened while a ticket is armed.
    pub(super) fn applied(&self, fenced: &Source) -> Result<String, ConfigError> {
        let mut document = editable(fenced)?;
        let has =
            |level: &dyn TableLike, key, wanted: &str| level.get(key).and_then(Item::as_str) == Some(wanted);
        for ticket in &self.tickets {
            let resource = document
                .get_mut("resource")
                .and_then(Item::as_table_like_mut)
                .and_then(|all| all.get_mut(ticket));
            let mut plan = resource
                .and_then(|it| it.as_table_like_mut()?.get_mut("fence"))
                .map(levels)
                .unwrap_or_default();
            let Some(last) = plan.pop().filter(|last| has(&**last, "driver", "reboot")) else { continue };
            let (from, to) = match (self.is_tight, last.get("within").map(Item::as_str)) {
                (true, None) => ("2s", "1s"),
                (false, Some(Some("1s"))) => ("1s", "2s"),
                _ => continue,
            };
            _ = if self.is_tight { last.insert("within", value("1s")) } else { last.remove("within") };
            last.fmt();
            let is_usual = |level: &dyn TableLike| {
                has(level, "within", from) && KILLING.iter().any(|it| has(level, "driver", it))
            };
            for level in plan.into_iter().filter(|level| is_usual(&**level)) {
                level.insert("within", value(to));
            }
        }
        if self.is_tight {
            document.entry("kill-within").or_insert(value("200ms"));
        }
        Ok(document.to_string())
    }
}

#[cfg(test)]
mod tests {
    use sitegate_config::FENCED_FILE;

    use super::*;

    #[test]
    fn limits_of_create_are_changed_and_the_users_stay() {
        let plan = |name, first, last| {
            format!(
                "[resource.{name}]\nfence = [{{ driver = \"process\", within = \"{first}\" }}, {{ driver = \"reboot\"{last} }}]\n"
            )
        };
        let applied = |text: &str, is_tight| {
            Limits { tickets: vec!["a".into(), "b".into(), "gone".into()], is_tight }
                .applied(&Source::new(FENCED_FILE, text))
                .unwrap()
        };
        let usual = plan("a", "2s", "") + &plan("b", "5s", "") + &plan("other", "2s", "");
        let short = ", within = \"1s\"";
        let tight = plan("a", "1s", short) + &plan("b", "5s", short) + &plan("other", "2s", "");
        let kill = "kill-within = \"200ms\"\n";
        assert_eq!(applied(&usual, false), usual);
        assert_eq!(applied(&usual, true), format!("{kill}{tight}"));
        assert_eq!(applied(&applied(&usual, true), false), format!("{kill}{usual}"));
    }
}

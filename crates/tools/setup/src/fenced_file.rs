//! The edits that a set-up command makes to the resources in a fenced.toml.

use std::collections::BTreeMap;

use sitegate_backend::config::{Config as FenceConfig, parse};
use sitegate_fence::backends::registry;
use sitegate_host::diagnostic::{ConfigError, Source};
use toml_edit::{DocumentMut, InlineTable, Item, TableLike, Value, value};

use crate::drafts::editable;

pub(crate) const WITHHELD: &str = "withheld";

/// By ticket: keys for its `postgres` level, or settings for its recipe.
pub(crate) type LevelKeys = BTreeMap<String, BTreeMap<String, String>>;

/// `file` with the plans of the `selected` tickets withheld, or in force.
pub(crate) fn withholding(
    file: &Source,
    is_withheld: bool,
    selected: impl Fn(&str) -> bool,
) -> Result<Source, ConfigError> {
    edited(file, |ticket, resource| match (selected(ticket), is_withheld) {
        (false, _) => {}
        (true, true) => drop(resource.insert(WITHHELD, value(true))),
        (true, false) => drop(resource.remove(WITHHELD)),
    })
}

/// The configuration in `file` with only the `selected` resources, withheld or not.
pub(crate) fn resources(file: &Source, selected: impl Fn(&str) -> bool) -> Result<FenceConfig, ConfigError> {
    let mut fenced = parse(&withholding(file, false, &selected)?, &registry())?;
    fenced.resources.retain(|name, _| selected(name.as_str()));
    Ok(fenced)
}

/// One configuration for each ticket of `fenced`.
pub(crate) fn each(fenced: &FenceConfig) -> impl Iterator<Item = (&str, FenceConfig)> {
    let empty = FenceConfig {
        resources: [].into(),
        withheld: [].into(),
        level_spans: Vec::new(),
        text: String::new(),
        ..fenced.clone()
    };
    fenced.resources.iter().map(move |(name, resource)| {
        (name.as_str(), FenceConfig { resources: [(name.clone(), resource.clone())].into(), ..empty.clone() })
    })
}

/// `file` with `keys` in its levels.
pub(crate) fn with_keys(file: &Source, keys: &LevelKeys) -> Result<Source, ConfigError> {
    edited(file, |ticket, resource| {
        let Some((keys, levels)) =
            keys.get(ticket).zip(resource.get_mut("fence").and_then(Item::as_array_mut))
        else {
            return;
        };
        for level in levels.iter_mut().filter_map(Value::as_inline_table_mut) {
            let table = match level.get("driver").and_then(Value::as_str) {
                Some("postgres") => Some(&mut *level),
                Some("replica") => level.get_or_insert("settings", InlineTable::new()).as_inline_table_mut(),
                _ => continue,
            };
            table
                .into_iter()
                .for_each(|table| table.extend(keys.iter().map(|(key, text)| (key.as_str(), text.as_str()))));
            level.fmt();
        }
    })
}

fn edited(file: &Source, edit: impl Fn(&str, &mut dyn TableLike)) -> Result<Source, ConfigError> {
    let mut document: DocumentMut = editable(file)?;
    let before = document.to_string();
    for (ticket, resource) in document
        .get_mut("resource")
        .and_then(Item::as_table_like_mut)
        .into_iter()
        .flat_map(TableLike::iter_mut)
    {
        resource.as_table_like_mut().into_iter().for_each(|resource| edit(ticket.get(), resource));
    }
    let after = document.to_string();
    Ok(if after == before { file.clone() } else { Source::new(file.file(), after) })
}

#[cfg(test)]
mod tests {
    use sitegate_replica::recipe::levels;

    use super::*;

    fn file() -> Source {
        let plan = r#"fence = [{ driver = "replica", directory = "/a", recipe = "files", within = "2s" }, { driver = "reboot" }]"#;
        Source::new(
            "fenced.toml",
            format!("# mine\n[resource.a]\n{plan}\n\n[resource.b]\nfence = []\nunfenced = true\n"),
        )
    }

    #[test]
    fn withheld_plan_is_unknown_to_the_daemons_and_returns_unchanged() {
        let withheld = withholding(&file(), true, |ticket| ticket == "a").unwrap();
        let in_force = parse(&withheld, &registry()).unwrap();
        assert_eq!(Vec::from_iter(each(&in_force).map(|(ticket, _)| ticket)), ["b"]);
        assert_eq!(withholding(&withheld, false, |_| true).unwrap().text(), file().text());
    }

    #[test]
    fn keys_become_settings_of_the_recipe() {
        let settings = BTreeMap::from([("key-file".to_owned(), "/it's \"100%\"".to_owned())]);
        let edited = with_keys(&file(), &[("a".to_owned(), settings.clone())].into()).unwrap();
        let fenced = resources(&edited, |_| true).unwrap();
        assert_eq!(levels(&fenced).into_values().next().unwrap().1.settings, settings);
    }
}

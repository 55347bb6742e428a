//! Merges two edits of one TOML file, key by key.

use toml::{Table, Value};
use toml_edit::{DocumentMut, Item, TableLike};

/// Why two edits cannot be merged.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Conflict {
    #[error("one of the two is not valid TOML")]
    Invalid,
    #[error("they disagree on `{}`", .0.join("`, `"))]
    Keys(Vec<String>),
}

/// The text with the changes that `ours` and `theirs` have made to `base`. If both have changed it, the
/// layout is that of `theirs`.
pub(super) fn merge(base: &str, ours: &str, theirs: &str) -> Result<String, Conflict> {
    if theirs == base || theirs == ours {
        return Ok(ours.to_owned());
    }
    if ours == base {
        return Ok(theirs.to_owned());
    }
    let (Ok(source), Ok(mut merged)) = (ours.parse::<DocumentMut>(), theirs.parse::<DocumentMut>()) else {
        return Err(Conflict::Invalid);
    };
    let values = [base, ours, theirs].map(|text| text.parse::<Table>().unwrap_or_default());
    let mut conflicts = Vec::new();
    merge_table(values.each_ref(), source.as_table(), merged.as_table_mut(), "", &mut conflicts);
    if conflicts.is_empty() { Ok(merged.to_string()) } else { Err(Conflict::Keys(conflicts)) }
}

/// Copies our changes from `source` into `target`, which is their table at `path`.
fn merge_table(
    [base, ours, theirs]: [&Table; 3],
    source: &dyn TableLike,
    target: &mut dyn TableLike,
    path: &str,
    conflicts: &mut Vec<String>,
) {
    let removed = base.keys().filter(|key| !ours.contains_key(*key));
    for key in ours.keys().chain(removed) {
        let [old, our, their] = [base, ours, theirs].map(|table| table.get(key));
        if our == old || our == their {
            continue;
        }
        let inner = source
            .get(key)
            .and_then(Item::as_table_like)
            .zip(target.get_mut(key).and_then(Item::as_table_like_mut));
        if let (Some(Value::Table(our)), Some(Value::Table(their)), Some((source, target))) =
            (our, their, inner)
        {
            let empty = Table::new();
            let old = old.and_then(Value::as_table).unwrap_or(&empty);
            merge_table([old, our, their], source, target, &format!("{path}{key}."), conflicts);
        } else if their != old {
            conflicts.push(format!("{path}{key}"));
        } else if let Some((name, item)) = source.get_key_value(key) {
            *target.entry_format(name).or_insert(Item::None) = at_the_end(item.clone());
        } else {
            target.remove(key);
        }
    }
}

/// A table remembers its position in the other file. Without one, it follows its parent.
fn at_the_end(mut item: Item) -> Item {
    fn forget_position(table: &mut toml_edit::Table) {
        table.set_position(None);
        table.iter_mut().for_each(|(_, item)| *item = at_the_end(std::mem::take(item)));
    }
    match &mut item {
        Item::Table(table) => forget_position(table),
        Item::ArrayOfTables(tables) => tables.iter_mut().for_each(forget_position),
        Item::None | Item::Value(_) => {}
    }
    item
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use super::*;

    const BASE: &str =
        "name = \"paris\"\n\n[resource.db]\n# Slow.\nfailover-after = \"30s\"\nstart = { unit = \"db\" }\n";

    #[test]
    fn an_edit_on_one_side_is_taken_whole() {
        let edited = format!("# Mine.\r\n{BASE}oops");
        assert_eq!(merge(BASE, BASE, &edited).unwrap(), edited);
        assert_eq!(merge(BASE, &edited, BASE).unwrap(), edited);
    }

    #[test]
    fn edits_of_different_keys_add_up() {
        let ours = BASE.replace("30s", "20s").replace("name = \"paris\"\n", "")
            + "\n# Ours.\n[resource.web]\na = 1\n";
        let theirs =
            BASE.replace(" }", ", user = \"db\" }") + "\n# Theirs.\n[notify]\ncommand = [\"/bin/true\"]\n";
        let expected = "\n[resource.db]\n# Slow.\nfailover-after = \"20s\"\nstart = { unit = \"db\", user = \"db\" }\n\n\
                        # Ours.\n[resource.web]\na = 1\n\n# Theirs.\n[notify]\ncommand = [\"/bin/true\"]\n";
        assert_eq!(merge(BASE, &ours, &theirs).unwrap(), expected);
    }

    #[test]
    fn different_edits_of_one_key_conflict() {
        let keys = |path: &str| Err(Conflict::Keys(vec![path.to_owned()]));
        let ours = BASE.replace("30s", "20s");
        assert_eq!(merge(BASE, &ours, &BASE.replace("30s", "10s")), keys("resource.db.failover-after"));
        assert_eq!(merge(BASE, &ours, "name = \"paris\"\n"), keys("resource"));
        assert_eq!(merge("", &ours, BASE), keys("resource.db.failover-after"));
        assert_eq!(merge(BASE, &ours, "["), Err(Conflict::Invalid));
    }

    #[test]
    fn ten_thousand_tickets_from_each_side_add_up() {
        let with = |prefix: &str| {
            let mut text = BASE.to_owned();
            (0..10_000).for_each(|number| writeln!(text, "[resource.{prefix}{number}]\na = 1").unwrap());
            text
        };
        let merged: Table = merge(BASE, &with("a"), &with("b")).unwrap().parse().unwrap();
        assert_eq!(merged["resource"].as_table().unwrap().len(), 20_001);
    }
}

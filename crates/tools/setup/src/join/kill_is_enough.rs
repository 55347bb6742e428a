//! `--kill-is-enough`: the user's answer to a warning about a unit's stop commands or mounts.

use sitegate_backend::drivers::systemd::with_kind;
use sitegate_host::diagnostic::Rejected;
use toml_edit::{Array, DocumentMut, Item, TableLike, value};

const KEY: &str = "kill-is-enough";
const HINT: &str = "edit fenced.toml instead (docs/fencing.md)";

/// The text of fenced.toml with `unit` listed in its own levels, or else in the only `systemd` level.
pub(super) fn list(text: &str, unit: &str) -> Result<String, Rejected> {
    let unit = with_kind(unit);
    let mut document: DocumentMut =
        text.parse().map_err(|error| Rejected::new(format!("fenced.toml is invalid: {error}"), HINT))?;
    let has =
        |level: &dyn TableLike, key, wanted: &str| level.get(key).and_then(Item::as_str) == Some(wanted);
    let resources = document.get_mut("resource").and_then(Item::as_table_like_mut);
    let plans = resources
        .into_iter()
        .flat_map(TableLike::iter_mut)
        .filter_map(|(_, it)| it.as_table_like_mut()?.get_mut("fence"));
    let mut levels: Vec<_> =
        plans.flat_map(levels).filter(|level| has(&**level, "driver", "systemd")).collect();
    if levels.len() > 1 {
        levels.retain(|level| has(&**level, "unit", &unit));
    }
    if levels.is_empty() {
        return Err(Rejected::new(
            format!("cannot tell which `systemd` level of fenced.toml stops {unit}"),
            HINT,
        ));
    }
    for level in levels {
        let listed = level.entry(KEY).or_insert(value(Array::new())).as_array_mut();
        if let Some(listed) = listed.filter(|listed| listed.iter().all(|it| it.as_str() != Some(&unit))) {
            listed.push(&unit);
        }
    }
    Ok(document.to_string())
}

pub(crate) fn levels(plan: &mut Item) -> Vec<&mut dyn TableLike> {
    match plan {
        Item::ArrayOfTables(tables) => tables.iter_mut().map(|it| it as &mut dyn TableLike).collect(),
        other => {
            let inline = other.as_array_mut().into_iter().flat_map(Array::iter_mut);
            inline.filter_map(|it| Some(it.as_inline_table_mut()? as &mut dyn TableLike)).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_is_listed_once_and_only_where_it_belongs() {
        let inline = "[resource.db]\n# Mine.\nfence = [{ driver = \"systemd\", unit = \"db.service\" }]\n";
        let both = format!("{inline}[[resource.web.fence]]\ndriver = \"systemd\"\nunit = \"web.service\"\n");
        let listed = list(&both, "web").unwrap();
        assert_eq!(listed, format!("{both}kill-is-enough = [\"web.service\"]\n"));
        assert_eq!(list(&listed, "web.service").unwrap(), listed);
        assert!(list(inline, "srv.mount").unwrap().contains("kill-is-enough = [\"srv.mount\"]"));
        for text in [&both, "", "resource = 1"] {
            assert!(list(text, "srv.mount").unwrap_err().cause().contains("cannot tell"));
        }
    }
}

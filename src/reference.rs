//! The manual's tables of keys.

use sitegate_host::keys::{Row, Trait};
use sitegate_test_support::manual::assert_table;

#[test]
fn the_manual_has_every_key() {
    let cells = |row: Row| {
        let name = format!("`{}`{}", row.name, if row.is(Trait::Restart) { " †" } else { "" });
        vec![name, row.default.to_owned(), row.help.to_owned()]
    };
    for (name, rows) in sitegate_setup::keys::tables() {
        assert_table(
            "configuration.md",
            &format!("keys of {name}"),
            &["Key", "Default", "Meaning"],
            rows.into_iter().map(cells),
        );
    }
}

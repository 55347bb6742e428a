//! The tables of the manual that come from the code. `UPDATE_GOLDEN=1` writes them.

use std::fs;

/// Asserts that `page` has this table between `<!-- NAME -->` and `<!-- end -->`.
pub fn assert_table(page: &str, name: &str, heading: &[&str], rows: impl IntoIterator<Item = Vec<String>>) {
    let path = format!("{}/../../../docs/{page}", env!("CARGO_MANIFEST_DIR"));
    let text = fs::read_to_string(&path).unwrap();
    let begin = format!("<!-- {name} -->\n");
    let (before, rest) = text.split_once(&begin).unwrap_or_else(|| panic!("{page} lacks {begin}"));
    let (old, after) = rest.split_once("<!-- end -->\n").unwrap();
    let lines: String = rows.into_iter().map(|cells| ["| ", &cells.join(" | "), " |\n"].concat()).collect();
    let new = format!("\n| {} |\n{}|\n{lines}\n", heading.join(" | "), "|---".repeat(heading.len()));
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(path, format!("{before}{begin}{new}<!-- end -->\n{after}")).unwrap();
    } else {
        assert_eq!(old, new, "{page} is out of date; run the tests with UPDATE_GOLDEN=1");
    }
}

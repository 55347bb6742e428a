//! Points the manual references in messages at the pages installed on this host.

use std::path::Path;

/// Where the packages install the manual.
const INSTALLED: &str = "/usr/share/doc/sitegate/";

/// `text`, with the installed path of each `docs/PAGE.md` that this host has.
pub fn located(text: &str) -> String {
    located_in(INSTALLED, text)
}

fn located_in(directory: &str, text: &str) -> String {
    let locate = |word: &str| {
        let (page, rest) = word.strip_prefix("docs/")?.split_once(".md")?;
        let path = format!("{directory}{page}.md");
        Path::new(&path).exists().then(|| path + rest)
    };
    text.split(' ').map(|word| locate(word).unwrap_or_else(|| word.to_owned())).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_installed_pages_get_a_path() {
        let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/");
        assert_eq!(
            located_in(directory, "see docs/runbooks.md#a, or docs/none.md"),
            format!("see {directory}runbooks.md#a, or docs/none.md")
        );
    }
}

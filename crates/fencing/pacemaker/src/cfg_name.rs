//! The value of `booth-cfg-name` in the CIB, by which pcs finds the tickets of a booth instance.

use std::path::Path;

use serde::Deserialize;
use sitegate_fence_client::wire::Name;
use sitegate_host::diagnostic::Source;

/// Used if no formation.toml is beside the fence daemon's file.
const FALLBACK: &str = "sitegate";

#[derive(Deserialize)]
struct Formation {
    formation: Name,
}

/// The name of the formation whose file is beside `fenced_toml`. `sitegate import booth` names a formation
/// after booth's instance.
pub(crate) fn cfg_name(fenced_toml: &Path) -> String {
    let file = Source::read(&fenced_toml.with_file_name("formation.toml"));
    // Only the key's own line is parsed: that is quick, and a mistake elsewhere in the file does not matter.
    let named = file.iter().flat_map(|file| file.text().lines()).filter(|line| line.contains("formation"));
    let mut named = named.filter_map(|line| Source::new("formation.toml", line).parse::<Formation>().ok());
    named.next().map_or_else(|| FALLBACK.to_owned(), |named| named.formation.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cfg_name_is_the_formations_name() {
        let directory = tempfile::tempdir().unwrap();
        let fenced = directory.path().join("fenced.toml");
        assert_eq!(cfg_name(&fenced), "sitegate");
        let text = "# formation = \"old\"\nformation = \"geo\" # as in booth\n[[member\n";
        std::fs::write(directory.path().join("formation.toml"), text).unwrap();
        assert_eq!(cfg_name(&fenced), "geo");
    }
}

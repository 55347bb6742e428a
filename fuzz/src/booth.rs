//! Fuzzes booth.conf: any text is parsed or rejected, and a parsed one is converted to a formation or
//! rejected.

use std::collections::BTreeMap;

use sitegate_booth::{Choices, Conf, import};
use sitegate_host::diagnostic::{Period, Source};

/// Parses a booth.conf, and converts it to a formation.
///
/// # Panics
/// If a rejection has no message.
pub fn run(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let source = Source::new("/etc/booth/booth.conf", text);
    let choices = Choices { names: BTreeMap::new(), stop_within: Period::from_secs(20) };
    let made = Conf::parse(&source).and_then(|conf| import(&source, &conf, &choices));
    if let Err(error) = made {
        assert!(!error.diagnostics().is_empty() && !error.to_string().is_empty());
    }
}

/// Realistic booth.conf files.
#[must_use]
pub fn seeds() -> Vec<(String, Vec<u8>)> {
    let files = [
        include_str!("../../crates/tools/booth/src/tests/good.txt"),
        include_str!("../../crates/tools/booth/src/tests/broken.txt"),
    ];
    let parts = files.iter().flat_map(|text| text.split("=== ").skip(1));
    parts
        .filter_map(|part| part.split_once('\n'))
        .map(|(name, text)| (name.to_owned(), text.into()))
        .collect()
}

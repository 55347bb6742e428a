//! Reading a booth.conf. booth reads bytes, so its comments may be in any encoding.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use sitegate_host::diagnostic::{ConfigError, FILE_BYTES_MAX, Source};

/// Reads `file`. Bytes that are not UTF-8 become U+FFFD, which [`Conf::parse`](crate::Conf::parse) refuses in
/// values that are kept.
///
/// # Errors
/// The file cannot be read, or is too large.
pub fn read(file: &Path) -> Result<Source, ConfigError> {
    Source::read(file).or_else(|error| lossily(file).ok_or(error))
}

fn lossily(file: &Path) -> Option<Source> {
    file.metadata().ok().filter(|found| found.is_file() && found.len() <= FILE_BYTES_MAX)?;
    let mut bytes = Vec::new();
    File::open(file).ok()?.take(FILE_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    // Binary files keep their short refusal.
    (!bytes.contains(&0)).then(|| Source::new(file, String::from_utf8_lossy(&bytes)))
}

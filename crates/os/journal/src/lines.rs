//! Lists the numbered files of a journal's directory, and reads their lines.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use sitegate_host::durable::DurableError;

/// The longest line that is read; ours are far shorter.
pub(crate) const LINE_BYTES_MAX: u64 = 256 * 1024;

/// The suffix of the files that have every entry.
pub(crate) const SUFFIX: &str = ".jsonl";

/// A whole line without its newline, and how many bytes it took; `None` at the end or where a line was cut
/// short.
pub(crate) fn read_line(reader: &mut impl BufRead) -> std::io::Result<Option<(String, u64)>> {
    let mut line = Vec::new();
    let bytes = reader.take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? as u64;
    if line.pop() != Some(b'\n') {
        return Ok(None);
    }
    let line = String::from_utf8(line)
        .unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned());
    Ok(Some((line, bytes)))
}

/// The files with this `suffix`, oldest first.
pub(crate) fn list(directory: &Path, suffix: &str) -> Result<Vec<PathBuf>, DurableError> {
    let entries = fs::read_dir(directory).map_err(DurableError::on("read", directory))?;
    let mut files = Vec::new();
    for entry in entries {
        let path = entry.map_err(DurableError::on("read", directory))?.path();
        if first_seq(&path, suffix).is_some() {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

pub(crate) fn first_seq(path: &Path, suffix: &str) -> Option<u64> {
    path.file_name()?.to_str()?.strip_suffix(suffix)?.parse().ok()
}

pub(crate) fn for_each_line(path: &Path, mut take: impl FnMut(String) -> bool) -> Result<(), DurableError> {
    let file = match File::open(path) {
        Ok(file) => file,
        // The oldest file may be deleted during the read.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(DurableError::on("open", path)(error)),
    };
    let mut reader = BufReader::new(file);
    while let Some((line, _)) = read_line(&mut reader).map_err(DurableError::on("read", path))? {
        if !take(line) {
            break;
        }
    }
    Ok(())
}

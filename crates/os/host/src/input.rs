//! Reading files that users name, which may be of any size or have no end.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// Reads a whole file of at most `bytes_max` bytes.
///
/// # Errors
/// Those of `open(2)` and `read(2)`, or [`ErrorKind::FileTooLarge`] with the limit in its message.
pub fn read_at_most(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    if file.metadata()?.len() <= bytes_max {
        // Pipes and devices report a length of 0.
        let mut bytes = Vec::new();
        if file.take(bytes_max + 1).read_to_end(&mut bytes)? as u64 <= bytes_max {
            return Ok(bytes);
        }
    }
    Err(io::Error::new(ErrorKind::FileTooLarge, format!("larger than {}", size(bytes_max))))
}

fn size(bytes: u64) -> String {
    let units = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
    let (length, unit) =
        units.into_iter().find(|(length, _)| bytes.is_multiple_of(*length)).unwrap_or((1, "bytes"));
    format!("{} {unit}", bytes / length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_holds_for_files_and_devices() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, [b'x'; 1024]).unwrap();
        assert_eq!(read_at_most(file.path(), 1024).unwrap().len(), 1024);
        assert_eq!(read_at_most(file.path(), 1023).unwrap_err().to_string(), "larger than 1023 bytes");
        assert_eq!(read_at_most(Path::new("/dev/zero"), 2048).unwrap_err().to_string(), "larger than 2 KiB");
    }
}

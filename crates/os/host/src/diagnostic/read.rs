//! Reading a configuration file.

use std::io;
use std::path::Path;

use super::diagnostics::ConfigError;
use super::message::Diagnostic;
use super::source::Source;
use crate::input::read_at_most;

/// The largest configuration file that is read, in bytes: room for ten thousand tickets with all their keys.
pub const FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;

impl Source {
    /// Reads `file`. It must be UTF-8, with or without a byte order mark, and at most [`FILE_BYTES_MAX`]
    /// long.
    pub fn read(file: &Path) -> Result<Self, ConfigError> {
        let mut bytes = read_at_most(file, FILE_BYTES_MAX).map_err(|error| cannot_read(file, &error))?;
        match bytes[..] {
            [0xef, 0xbb, 0xbf, ..] => drop(bytes.drain(..3)),
            [0xff, 0xfe, ..]
            | [0xfe, 0xff, ..]
            | [1..=127, 0, 1..=127, 0, ..]
            | [0, 1..=127, 0, 1..=127, ..] => {
                let utf16 = Diagnostic::of_file(file, "the file is UTF-16 text, not UTF-8");
                return Err(utf16.hint("save the file as UTF-8").into());
            }
            _ => {}
        }
        String::from_utf8(bytes).map(|text| Self::new(file, text)).map_err(|error| {
            let good = error.utf8_error().valid_up_to();
            let text = String::from_utf8_lossy(error.as_bytes()).into_owned();
            Diagnostic::at(&Self::new(file, text), good..good + 1, "not UTF-8 text")
                .hint("save the file as UTF-8")
                .into()
        })
    }
}

fn cannot_read(file: &Path, error: &io::Error) -> ConfigError {
    let hint = match error.kind() {
        io::ErrorKind::FileTooLarge => {
            return Diagnostic::of_file(file, error.to_string())
                .hint("check that this is the right file")
                .into();
        }
        io::ErrorKind::NotADirectory => "give the directory that contains the file",
        io::ErrorKind::NotFound => "create the file, or correct the path",
        io::ErrorKind::PermissionDenied => "make the file readable by the user that runs this program",
        io::ErrorKind::IsADirectory => "give the path of a file, not of a directory",
        _ => "check the file and the disk it is on",
    };
    Diagnostic::of_file(file, format!("cannot be read: {error}")).hint(hint).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_or_names_the_encodings_of_windows_editors() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "\u{feff}a = 1").unwrap();
        assert_eq!(Source::read(file.path()).unwrap().text(), "a = 1");
        std::fs::write(&file, b"\xff\xfea\0").unwrap();
        assert!(Source::read(file.path()).unwrap_err().to_string().contains("UTF-16"));
    }

    #[test]
    fn unreadable_file_is_named() {
        let missing = Source::read(Path::new("/nonexistent/shop.toml")).unwrap_err().to_string();
        assert_eq!(
            missing,
            "error: /nonexistent/shop.toml: cannot be read: No such file or directory (os error 2)\n\
             hint: create the file, or correct the path"
        );
        let directory = Source::read(Path::new("/")).unwrap_err().to_string();
        assert!(directory.ends_with("hint: give the path of a file, not of a directory"), "{directory}");
    }
}

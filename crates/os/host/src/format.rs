//! Distinguishes a file that a later version of sitegate wrote from a damaged one. After a rollback, the two
//! need different remedies.

use std::io;

/// A file has a format that this version does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a later version of sitegate wrote it in format {found}; this version reads formats up to {newest}")]
pub struct LaterFormat {
    found: u32,
    newest: u32,
}

impl From<LaterFormat> for io::Error {
    fn from(later: LaterFormat) -> Self {
        Self::new(io::ErrorKind::InvalidData, later)
    }
}

/// Checks a file that begins with `prefix` and the number of its format. Any other beginning is left to the
/// file's parser.
///
/// # Errors
/// If the number is above `newest`.
pub fn check(bytes: &[u8], prefix: &str, newest: u32) -> Result<(), LaterFormat> {
    let rest = bytes.strip_prefix(prefix.as_bytes()).unwrap_or_default();
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    match String::from_utf8_lossy(&rest[..digits]).parse() {
        Ok(found) if found > newest => Err(LaterFormat { found, newest }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_higher_number_is_a_later_format() {
        for other in ["", "file-", "file-x", "file-1 a", "file-2", "other-3"] {
            assert_eq!(check(other.as_bytes(), "file-", 2), Ok(()), "{other}");
        }
        assert_eq!(check(b"file-10 \xff", "file-", 2), Err(LaterFormat { found: 10, newest: 2 }));
    }
}

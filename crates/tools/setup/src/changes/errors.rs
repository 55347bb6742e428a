//! The errors of work that goes on after a failure.

use std::{fmt, io};

/// All errors so far.
#[derive(Debug, Default)]
pub(crate) struct Errors(Vec<io::Error>);

impl Errors {
    /// Keeps the error of `result`, and returns whether it has succeeded.
    pub(crate) fn note(&mut self, result: io::Result<()>) -> bool {
        result.map_err(|error| self.0.push(error)).is_ok()
    }

    pub(crate) fn into_result(self) -> io::Result<()> {
        if self.0.is_empty() { Ok(()) } else { Err(io::Error::other(self)) }
    }
}

impl FromIterator<io::Result<()>> for Errors {
    fn from_iter<T: IntoIterator<Item = io::Result<()>>>(results: T) -> Self {
        Self(results.into_iter().filter_map(Result::err).collect())
    }
}

impl fmt::Display for Errors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.0.iter().map(ToString::to_string)).join("; "))
    }
}

impl std::error::Error for Errors {}

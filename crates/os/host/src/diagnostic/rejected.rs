//! Why a single value is invalid, in a form that passes through serde.

use std::fmt;
use std::marker::PhantomData;
use std::ops::Range;
use std::path::PathBuf;
use std::str::FromStr;

use serde::de::{self, Deserializer, Visitor};

use super::message::Diagnostic;
use super::source::Source;

/// Why a single value is invalid: the error type of `FromStr` and `TryFrom` of configuration values.
///
/// Through serde it reaches [`Source::parse`] as text and becomes a [`Diagnostic`] with its hint again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejected {
    cause: String,
    hint: Option<String>,
}

/// Separates the cause from the hint where only text can pass.
const HINT_MARK: &str = "\nhint: ";

impl Rejected {
    /// A rejection with a cause, which should quote the value, and a hint on how to write it.
    pub fn new(cause: impl Into<String>, hint: impl Into<String>) -> Self {
        Self { cause: cause.into(), hint: Some(hint.into()) }
    }

    /// The cause, in one sentence.
    pub fn cause(&self) -> &str {
        &self.cause
    }

    /// The hint on how to write the value.
    pub fn advice(&self) -> Option<&str> {
        self.hint.as_deref()
    }

    /// The rejection as a diagnostic about the bytes `span` of `source`.
    pub fn at(self, source: &Source, span: Range<usize>) -> Diagnostic {
        Diagnostic::at(source, span, self.cause).with_advice(self.hint)
    }

    /// The rejection as a diagnostic about a whole file.
    pub fn of_file(self, file: impl Into<PathBuf>) -> Diagnostic {
        Diagnostic::of_file(file, self.cause).with_advice(self.hint)
    }

    pub(super) fn from_text(text: &str) -> Self {
        match text.split_once(HINT_MARK) {
            Some((cause, hint)) => Self::new(cause, hint),
            None => Self { cause: text.to_owned(), hint: None },
        }
    }
}

impl fmt::Display for Rejected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause)?;
        match &self.hint {
            Some(hint) => write!(f, "{HINT_MARK}{hint}"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for Rejected {}

/// The body of `Deserialize` for a value that is written as text and has rules of its own.
///
/// It checks where the text is, so that also in a list the diagnostic points at the very value; serde's
/// `try_from` loses the place there.
pub fn deserialize_text<'de, T, D>(deserializer: D) -> Result<T, D::Error>
where
    T: FromStr<Err = Rejected>,
    D: Deserializer<'de>,
{
    deserializer.deserialize_str(TextVisitor(PhantomData))
}

struct TextVisitor<T>(PhantomData<T>);

impl<T: FromStr<Err = Rejected>> Visitor<'_> for TextVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<T, E> {
        text.parse().map_err(E::custom)
    }
}

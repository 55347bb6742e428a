//! Helpful configuration errors: file, line and column, the line itself with the place marked, the cause, and
//! the fix as a `hint:`.
//!
//! A daemon loads a file in three steps:
//!
//! - [`Source::read`] reads the file.
//! - [`Source::parse`] turns it into the daemon's serde types, which use `#[serde(deny_unknown_fields)]`.
//!   Values with their own rules ([`Period`], names, addresses) check them during parsing, so their errors
//!   have the right place. Wrap a value in [`Spanned`] if a later check may have to point at it.
//! - Checks across values report to [`Diagnostics`], and [`Diagnostics::finish`] returns the value if there
//!   were no errors.
//!
//! Every step reports all the errors that it can find.

mod diagnostics;
mod excerpt;
mod list;
mod lookalike;
mod message;
mod nearest;
mod parse;
mod period;
mod read;
mod rejected;
mod source;
mod tables;

pub use diagnostics::{ConfigError, DIAGNOSTICS_MAX, Diagnostics};
pub use list::List;
pub use lookalike::find as find_lookalike;
pub use message::Diagnostic;
pub use nearest::nearest;
pub use period::{PERIOD_MAX, Period};
pub use read::FILE_BYTES_MAX;
pub use rejected::{Rejected, deserialize_text};
pub use source::Source;
pub use toml::Spanned;

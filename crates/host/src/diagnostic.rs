//! Configuration errors that help: file, line and column, the line itself with the place marked, the cause, and the
//! fix as a `hint:`.
//!
//! How a daemon loads a file:
//!
//! 1. [`Source::read`] takes the file in.
//! 2. [`Source::parse`] turns it into the daemon's own serde types. Values that have rules of their own ([`Period`], names,
//!    addresses) check them while they are parsed, so their errors come with the right place. Wrap in [`Spanned`] whatever a
//!    later check may have to point at. Types say `#[serde(deny_unknown_fields)]`.
//! 3. Checks across values report to [`Diagnostics`]; [`Diagnostics::finish`] gives the value if there were none.
//!
//! Every step reports all the errors it can find, not only the first.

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

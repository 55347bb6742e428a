//! Lines for people on standard output and standard error. Unlike `println!`, these do not panic when the
//! reader has gone (`… | head`), which would replace the program's exit code.

use std::fmt::Arguments;
use std::io::Write;

use crate::journald;
use crate::text::printable;

/// Prints a line on standard output, with control characters escaped.
#[macro_export]
macro_rules! outln {
    ($($text:tt)*) => { $crate::console::write_line(std::io::stdout(), format_args!($($text)*)) };
}

/// Prints a line on standard error, with control characters escaped. In the journal, `error:` and `warning:`
/// set the priority.
#[macro_export]
macro_rules! errln {
    ($($text:tt)*) => { $crate::console::write_diagnostic(format_args!($($text)*)) };
}

/// The body of [`errln!`].
pub fn write_diagnostic(text: Arguments<'_>) {
    if journald::is_stderr() {
        let lines = journald::diagnostics_with_priorities(&text.to_string());
        write_line(std::io::stderr(), format_args!("{}", lines.trim_end()));
    } else {
        write_line(std::io::stderr(), text);
    }
}

/// The body of [`outln!`].
pub fn write_line(mut to: impl Write, text: Arguments<'_>) {
    // There is nowhere to report a failure.
    let _ = to.write_all(printable(&format!("{text}\n")).as_bytes());
}

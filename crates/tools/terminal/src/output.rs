//! Data on standard output.

use std::io::{self, Write};

use serde::Serialize;

use crate::exit::Exit;
use crate::failure::Failure;

/// Discards output after the pipe is closed (`sitegate revoke db --json | head -n 1`). The command runs to
/// its end, so that its exit code is true.
#[derive(Debug)]
pub struct Discarding<W> {
    to: W,
    has_reader: bool,
}

impl<W: Write> Discarding<W> {
    /// Wraps the writer `to`.
    pub const fn new(to: W) -> Self {
        Self { to, has_reader: true }
    }

    fn unless_unread<T>(&mut self, result: io::Result<T>, discarded: T) -> io::Result<T> {
        match result {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                self.has_reader = false;
                Ok(discarded)
            }
            result => result,
        }
    }
}

impl<W: Write> Write for Discarding<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.to.write(bytes);
        self.unless_unread(written, bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let flushed = self.to.flush();
        self.unless_unread(flushed, ())
    }
}

/// Writes `text` unchanged. A closed pipe is not an error.
///
/// # Errors
/// The output cannot be written.
pub fn print(text: &str) -> Result<(), Failure> {
    print_while_read(text).map(drop)
}

/// Like [`print()`], for endless output. Returns false once the pipe is closed.
///
/// # Errors
/// As [`print()`].
pub fn print_while_read(text: &str) -> Result<bool, Failure> {
    let mut out = Discarding::new(io::stdout().lock());
    let written = out.write_all(text.as_bytes()).and_then(|()| out.flush());
    written.map(|()| out.has_reader).map_err(|error| Failure::machine("write the output", &error))
}

/// Writes one indented JSON document.
///
/// # Errors
/// As [`print()`].
pub fn print_json(value: &impl Serialize) -> Result<(), Failure> {
    let json = serde_json::to_string_pretty(value).map_err(|error| not_json(&error))?;
    print(&format!("{json}\n"))
}

/// Writes one JSON document in one line.
///
/// # Errors
/// As [`print()`].
pub fn print_json_line(value: &impl Serialize) -> Result<(), Failure> {
    let json = serde_json::to_string(value).map_err(|error| not_json(&error))?;
    print(&format!("{json}\n"))
}

fn not_json(error: &serde_json::Error) -> Failure {
    Failure::new(Exit::Failed, format!("cannot write the output as JSON: {error}"))
}

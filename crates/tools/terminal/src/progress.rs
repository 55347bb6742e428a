//! Shows what a command is waiting for, on standard error: one rewritten line on a terminal, and plain lines
//! elsewhere.

use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use sitegate_host::text::one_line;

/// The progress display of one wait.
#[derive(Debug)]
pub struct Waiting {
    terminal: bool,
    began: Instant,
    text: String,
    /// Whether `text` was already printed, ignoring its numbers. Unused on a terminal.
    is_printed: bool,
    drawn: bool,
}

/// A command that finishes within this time prints only its result.
const QUIET: Duration = Duration::from_millis(500);

/// Back to the first column; erase the line. See console_codes(4).
const ERASE_LINE: &str = "\r\x1b[2K";
/// A line that is too long is cut rather than wrapped: only one can be erased.
const NO_WRAP: (&str, &str) = ("\x1b[?7l", "\x1b[?7h");

impl Waiting {
    /// Starts the wait, without showing anything yet.
    #[must_use]
    pub fn new() -> Self {
        Self {
            terminal: io::stderr().is_terminal(),
            began: Instant::now(),
            text: String::new(),
            is_printed: false,
            drawn: false,
        }
    }

    /// Shows the current reason for waiting.
    pub fn waits_for(&mut self, text: &str) {
        let text = one_line(text).into_owned();
        self.is_printed &= same_but_for_numbers(&self.text, &text);
        self.text = text;
        self.tick();
    }

    /// Updates the elapsed time. Call it about once a second.
    pub fn tick(&mut self) {
        if self.text.is_empty() || self.began.elapsed() < QUIET {
            return;
        }
        if self.terminal {
            self.draw();
        } else if !self.is_printed {
            say(&format!("{}\n", self.text));
            self.is_printed = true;
        }
    }

    /// Erases the line, to make room for other output.
    pub fn clear(&mut self) {
        if self.drawn {
            say(ERASE_LINE);
            self.drawn = false;
        }
    }

    fn draw(&mut self) {
        let seconds = self.began.elapsed().as_secs();
        let (before, after) = NO_WRAP;
        say(&format!("{ERASE_LINE}{before}[{seconds} s] {}{after}", self.text));
        self.drawn = true;
    }
}

impl Default for Waiting {
    fn default() -> Self {
        Self::new()
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.clear();
    }
}

/// Whether two texts differ only in their numbers, since a log needs no countdown.
fn same_but_for_numbers(a: &str, b: &str) -> bool {
    let words = |text: &str| text.chars().filter(|c| !c.is_ascii_digit()).collect::<String>();
    words(a) == words(b)
}

/// Writes to standard error, and ignores failures.
fn say(text: &str) {
    let mut err = io::stderr().lock();
    let _ = err.write_all(text.as_bytes()).and_then(|()| err.flush());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_countdown_is_one_text() {
        assert!(same_but_for_numbers("the guard ends in 4.6 s", "the guard ends in 12.0 s"));
        assert!(!same_but_for_numbers("the guard of paris ends in 4 s", "the guard of lyon ends in 4 s"));
    }
}

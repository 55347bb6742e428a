//! A running log of the playground's events.

use std::io::{self, Write};
use std::sync::{Arc, Mutex, PoisonError};

use sitegate_host::clock::boot_ns;

/// The output of the timeline. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Timeline {
    began_ns: u64,
    out: Arc<Mutex<Out>>,
}

#[derive(Debug)]
struct Out {
    to: To,
    /// How many lines at the end are rewritten with each change.
    block: usize,
}

/// The stream that the timeline is printed on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum To {
    /// Standard output.
    Data,
    /// Standard error, when standard output carries JSON.
    Talk,
    /// The timeline is not printed.
    Nobody,
}

impl Timeline {
    /// A timeline that starts now.
    pub(crate) fn new(to: To) -> Self {
        Self { began_ns: boot_ns(), out: Arc::new(Mutex::new(Out { to, block: 0 })) }
    }

    /// Logs an event at the current time.
    pub(crate) fn note(&self, text: &str) {
        self.note_at(boot_ns(), text);
    }

    /// Logs an event at a time on `CLOCK_BOOTTIME`.
    pub(crate) fn note_at(&self, at_ns: u64, text: &str) {
        let ms = at_ns.saturating_sub(self.began_ns) / 1_000_000;
        self.say(&format!("{:>4}.{:03} s  {text}\n", ms / 1000, ms % 1000));
    }

    /// Prints a line without a time.
    pub(crate) fn say(&self, text: &str) {
        let mut out = self.out.lock().unwrap_or_else(PoisonError::into_inner);
        let erase = out.erase();
        out.write(&format!("{erase}{text}"));
        out.block = 0;
    }

    /// Shows lines at the end of a terminal, which the next call replaces.
    pub(crate) fn show_block(&self, lines: &[String]) {
        let mut out = self.out.lock().unwrap_or_else(PoisonError::into_inner);
        let erase = out.erase();
        // Wrapping is turned off, so that the number of lines to erase is known.
        let text: String = lines.iter().map(|line| format!("\x1b[?7l{line}\x1b[?7h\n")).collect();
        out.write(&format!("{erase}{text}"));
        out.block = lines.len();
    }
}

impl Out {
    /// The escape sequence that moves to the block's first line and erases from there; see console_codes(4).
    fn erase(&self) -> String {
        if self.block == 0 { String::new() } else { format!("\x1b[{}A\r\x1b[J", self.block) }
    }

    /// Writes `text`. Errors are ignored, since the timeline is only informative.
    fn write(&self, text: &str) {
        let _ = match self.to {
            To::Data => {
                let mut out = io::stdout().lock();
                out.write_all(text.as_bytes()).and_then(|()| out.flush())
            }
            To::Talk => io::stderr().lock().write_all(text.as_bytes()),
            To::Nobody => Ok(()),
        };
    }
}

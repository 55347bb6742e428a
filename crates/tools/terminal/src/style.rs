//! Colour on a terminal, unless it is disabled; see <https://no-color.org>. Colour never carries meaning
//! alone.

use std::io::IsTerminal;

/// Whether output is coloured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Style {
    colour: bool,
}

impl Style {
    /// The style for standard output.
    #[must_use]
    pub fn of_stdout() -> Self {
        Self { colour: std::io::stdout().is_terminal() && wanted() }
    }

    /// The style without colour.
    pub const fn plain() -> Self {
        Self { colour: false }
    }

    /// Emphasises `text`.
    #[must_use]
    pub fn bold(self, text: &str) -> String {
        self.wrapped("1", text)
    }

    /// Marks `text` as healthy.
    #[must_use]
    pub fn good(self, text: &str) -> String {
        self.wrapped("32", text)
    }

    /// Marks `text` as a warning.
    #[must_use]
    pub fn warn(self, text: &str) -> String {
        self.wrapped("33", text)
    }

    /// Marks `text` as a failure.
    #[must_use]
    pub fn bad(self, text: &str) -> String {
        self.wrapped("31", text)
    }

    fn wrapped(self, code: &str, text: &str) -> String {
        if self.colour { format!("\x1b[{code}m{text}\x1b[0m") } else { text.to_owned() }
    }
}

fn wanted() -> bool {
    let refused = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    !refused && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}

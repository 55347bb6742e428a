//! The line that a diagnostic is about.

use std::fmt;
use std::ops::Range;

use super::source::Source;
use crate::text::is_control;

/// How many characters of a long line are shown before the marked place, and how many from there on.
const CONTEXT_CHARS_MAX: usize = 160;

/// A place in a file. Its line and column are worked out only when it is shown, which most of a flood of errors never are.
#[derive(Debug, Clone)]
pub(super) struct Excerpt {
    source: Source,
    pub(super) span: Range<usize>,
    /// Whether the text of the line may be shown.
    pub(super) quoted: bool,
}

impl Excerpt {
    pub(super) fn cut(source: &Source, span: Range<usize>) -> Self {
        let start = source.text().floor_char_boundary(span.start);
        let end = source.text().floor_char_boundary(span.end).max(start);
        Self { source: source.clone(), span: start..end, quoted: true }
    }

    /// Both from 1, the column in characters.
    pub(super) fn line_column(&self) -> (usize, usize) {
        let (number, line) = self.source.line_at(self.span.start);
        (number, self.source.text()[line.start..self.span.start].chars().count() + 1)
    }
}

impl PartialEq for Excerpt {
    fn eq(&self, other: &Self) -> bool {
        (&self.span, self.quoted) == (&other.span, other.quoted)
    }
}

impl Eq for Excerpt {}

impl fmt::Display for Excerpt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (text, start) = (self.source.text(), self.span.start);
        let (number, line) = self.source.line_at(start);
        let before: String = context(text[line.start..start].chars().rev()).chars().rev().collect();
        let rest = context(text[start..line.end].chars());
        let width = text[start..self.span.end.min(line.end)].chars().take(CONTEXT_CHARS_MAX).count();
        let gutter = " ".repeat(number.to_string().len());
        let (indent, carets) = (" ".repeat(before.chars().count()), "^".repeat(width.max(1)));
        write!(f, "{gutter} |\n{number} | {}\n{gutter} | {indent}{carets}", (before + &rest).trim_end())
    }
}

/// The first of `chars`. Control characters become spaces, because they would move the caret or the terminal.
fn context(mut chars: impl Iterator<Item = char>) -> String {
    let first = chars.by_ref().take(CONTEXT_CHARS_MAX);
    let mut shown: String = first.map(|c| if is_control(c) { ' ' } else { c }).collect();
    shown.extend(chars.next().map(|_| '…'));
    shown
}

//! The line that a diagnostic is about.

use std::ops::Range;

use annotate_snippets::{Annotation, AnnotationKind, Snippet};

use super::source::Source;
use crate::text::is_control;

/// How many characters of a long line are shown before the marked place, and how many from there on.
const CONTEXT_CHARS_MAX: usize = 160;

/// A place in a file. Its line and column are worked out only when it is shown, which most of a flood of
/// errors never are.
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

    /// The line and the column, both from 1. The column counts characters.
    pub(super) fn line_column(&self) -> (usize, usize) {
        let (number, line) = self.source.line_at(self.span.start);
        (number, self.source.text()[line.start..self.span.start].chars().count() + 1)
    }

    /// The line with the place marked. A span over several lines is marked to the end of its first line.
    pub(super) fn snippet(&self) -> Snippet<'static, Annotation<'static>> {
        let (number, line) = self.source.line_at(self.span.start);
        let text = self.source.text()[line.clone()].trim_end_matches('\r');
        let [start, end] = [self.span.start, self.span.end].map(|at| (at - line.start).min(text.len()));
        let before: String = context(text[..start].chars().rev()).chars().rev().collect();
        let rest = context(text[start..].chars());
        let marked_chars = text[start..end].chars().take(CONTEXT_CHARS_MAX).count();
        let marked_bytes: usize = rest.chars().take(marked_chars).map(char::len_utf8).sum();
        let mark = AnnotationKind::Primary.span(before.len()..before.len() + marked_bytes);
        Snippet::source(before + &rest).line_start(number).annotation(mark)
    }
}

impl PartialEq for Excerpt {
    fn eq(&self, other: &Self) -> bool {
        (&self.span, self.quoted) == (&other.span, other.quoted)
    }
}

impl Eq for Excerpt {}

/// The first of `chars`, safe to print. The renderer bounds only columns, which combining marks do not take,
/// and it passes some control characters on to the terminal.
fn context(mut chars: impl Iterator<Item = char>) -> String {
    let printable = |c| if is_control(c) && c != '\t' { char::REPLACEMENT_CHARACTER } else { c };
    let mut shown: String = chars.by_ref().take(CONTEXT_CHARS_MAX).map(printable).collect();
    shown.extend(chars.next().map(|_| '…'));
    shown
}

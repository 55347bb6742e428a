//! One error or warning about a configuration, and its rendering.

use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};

use annotate_snippets::{Level, Renderer};

use super::excerpt::Excerpt;
use super::source::Source;
use crate::text::{one_line, shortened};

/// The longest cause or hint, in characters. Only one that quotes an absurd value is longer.
const SENTENCE_CHARS_MAX: usize = 600;
/// Wider than any excerpt, so that a line is shortened only once.
const RENDERER: Renderer = Renderer::plain().term_width(4096);

/// One error or warning about a configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diagnostic {
    severity: Severity,
    file: PathBuf,
    excerpt: Option<Excerpt>,
    cause: String,
    hint: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Severity {
    Error,
    Warning,
}

impl Diagnostic {
    /// A diagnostic about the whole file, such as a missing one.
    pub fn of_file(file: impl Into<PathBuf>, cause: impl Into<String>) -> Self {
        Self {
            severity: Severity::Error,
            file: file.into(),
            excerpt: None,
            cause: sentence(&cause.into()),
            hint: None,
        }
    }

    /// A diagnostic about the bytes `span` of `source`.
    pub fn at(source: &Source, span: Range<usize>, cause: impl Into<String>) -> Self {
        Self { excerpt: Some(Excerpt::cut(source, span)), ..Self::of_file(source.file(), cause) }
    }

    /// Adds a hint: an imperative sentence without a full stop.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(sentence(&hint.into()));
        self
    }

    /// Like [`Self::hint`], for an optional hint.
    pub(super) fn with_advice(self, hint: Option<String>) -> Self {
        Self { hint: hint.map(|hint| sentence(&hint)), ..self }
    }

    /// Makes the diagnostic a warning, for a setting that may be intended.
    #[must_use]
    pub fn warning(self) -> Self {
        Self { severity: Severity::Warning, ..self }
    }

    /// Omits the quoted line, which holds a secret. Its number stays.
    #[must_use]
    pub fn without_text(mut self) -> Self {
        if let Some(excerpt) = &mut self.excerpt {
            excerpt.quoted = false;
        }
        self
    }

    /// The file that the diagnostic is about.
    pub fn file(&self) -> &Path {
        &self.file
    }

    /// Line and column, both from 1, the column in characters; none if it is about the whole file.
    pub fn line_column(&self) -> Option<(usize, usize)> {
        self.excerpt.as_ref().map(Excerpt::line_column)
    }

    /// Orders diagnostics file by file, from the top of each.
    pub(super) fn rank(&self) -> (&Path, Option<usize>, &str) {
        (&self.file, self.excerpt.as_ref().map(|excerpt| excerpt.span.start), &self.cause)
    }

    /// The cause, in one sentence.
    pub fn cause(&self) -> &str {
        &self.cause
    }

    /// The hint, if there is one.
    pub fn advice(&self) -> Option<&str> {
        self.hint.as_deref()
    }
}

fn sentence(text: &str) -> String {
    shortened(&one_line(text), SENTENCE_CHARS_MAX).into_owned()
}

impl fmt::Display for Diagnostic {
    /// Several lines of plain text, without a newline at the end.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let level = match self.severity {
            Severity::Error => Level::ERROR,
            Severity::Warning => Level::WARNING,
        };
        // The place is part of the first line, so that a log that keeps only that line still has it.
        let file = sentence(&self.file.to_string_lossy());
        let place = self.line_column().map(|(line, column)| format!(":{line}:{column}")).unwrap_or_default();
        let title = level.primary_title(format!("{file}{place}: {}", self.cause));
        let snippet = self.excerpt.as_ref().filter(|excerpt| excerpt.quoted).map(Excerpt::snippet);
        f.write_str(&RENDERER.render(&[title.elements(snippet)]))?;
        if let Some(hint) = &self.hint {
            write!(f, "\nhint: {hint}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_characters_not_bytes() {
        let source = Source::new("f.toml", "a = 1\nnäme = \"é\" # x\n");
        let start = source.text().find("\"é").unwrap();
        let shown = Diagnostic::at(&source, start..start + 4, "no").hint("yes").to_string();
        assert_eq!(shown, "error: f.toml:2:8: no\n  |\n2 | näme = \"é\" # x\n  |        ^^^\nhint: yes");
    }

    /// The quoted line and the line of marks, for the first `marked` in `text`.
    fn excerpt(text: &str, marked: &str) -> String {
        let start = text.find(marked).unwrap();
        let shown =
            Diagnostic::at(&Source::new("f.toml", text), start..start + marked.len(), "no").to_string();
        shown.splitn(3, '\n').last().unwrap().to_owned()
    }

    #[test]
    fn marks_stand_below_their_text() {
        for (text, marked, expected) in [
            ("東京 = 大阪", "大阪", "1 | 東京 = 大阪\n  |        ^^^^"),
            ("e\u{301} = x", "x", "1 | e\u{301} = x\n  |     ^"),
            ("\ta = x", "x", "1 |     a = x\n  |         ^"),
            ("\u{feff}a = x", "x", "1 | \u{feff}a = x\n  |     ^"),
            ("a\u{200b} = x", "\u{200b}", "1 | a\u{200b} = x\n  |  ^"),
            ("a = 1\r\nb = x\r\n", "x", "2 | b = x\n  |     ^"),
            ("a =\r\n", "\n", "1 | a =\n  |    ^"),
            ("a = [\r\n1]", "[\r\n1]", "1 | a = [\n  |     ^"),
            (
                "\x1b\r\u{9b}\u{2028}\u{202e}x",
                "x",
                "1 | \u{fffd}\u{fffd}\u{fffd}\u{fffd}\u{fffd}x\n  |      ^",
            ),
        ] {
            assert_eq!(excerpt(text, marked), expected, "{text:?}");
        }
    }

    #[test]
    fn any_span_of_any_line_is_rendered_short_and_printable() {
        for unit in ["東", "\u{301}", "\t", " ", "\u{3000}", "\u{200d}", "\u{9b}", "\r", "👩‍💻"] {
            let text = format!("{0}x{0}", unit.repeat(5000));
            let source = Source::new("f.toml", text.as_str());
            let middle = text.len() / 2;
            let offsets = [0, 1, 100, middle, middle + 1, text.len() - 1, text.len()];
            for (start, end) in offsets.into_iter().flat_map(|start| offsets.map(|end| (start, end))) {
                let shown = Diagnostic::at(&source, start..end, "no").to_string();
                let is_printable = !shown.contains(|c| c != '\n' && crate::text::is_control(c));
                assert!(shown.len() < 3000 && shown.lines().count() == 4 && is_printable, "{shown:?}");
            }
        }
    }

    #[test]
    fn a_secret_is_not_shown() {
        let source = Source::new("f.toml", "a = 1\npassword = \"hunter2\"\n");
        let shown = Diagnostic::at(&source, 6..14, "no").hint("yes").without_text().to_string();
        assert_eq!(shown, "error: f.toml:2:1: no\nhint: yes");
        let shown = Diagnostic::of_file("f.toml", "perhaps").warning().to_string();
        assert_eq!(shown, "warning: f.toml: perhaps");
    }

    #[test]
    fn a_huge_line_gets_a_short_message_without_control_characters() {
        let value = "\x1b[2J".repeat(100_000);
        let source = Source::new("f.toml", format!("{value}here{value}"));
        let shown =
            Diagnostic::at(&source, value.len()..value.len() + 4, format!("`{value}` is wrong")).to_string();
        assert!(shown.len() < 1500 && !shown.contains('\x1b') && shown.contains("` is wrong\n"), "{shown}");
        let lines: Vec<&str> = shown.lines().collect();
        let column = |line: &str, mark| line.split(mark).next().unwrap().chars().count();
        assert_eq!(column(lines[2], "here"), column(lines[3], "^^^^"));
    }

    #[test]
    fn survives_spans_beyond_the_text() {
        let source = Source::new("f.toml", "");
        assert_eq!(Diagnostic::at(&source, 7..9, "no").to_string(), "error: f.toml:1:1: no\n  |\n1 |\n  | ^");
    }
}

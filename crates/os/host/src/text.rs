//! Text from users, files and other programs, made safe for terminals and logs.

use std::borrow::Cow;

/// Whether `c` can move the cursor, start a line or reorder the text around it.
#[must_use]
pub fn is_control(c: char) -> bool {
    // The line and paragraph separators, then the bidirectional embeddings, overrides and isolates.
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// `text` on one line, with control characters written as `\n` or `\u{1b}`.
#[must_use]
pub fn one_line(text: &str) -> Cow<'_, str> {
    escape(text, is_control)
}

/// Like [`one_line`], but keeps line feeds and tabs.
#[must_use]
pub fn printable(text: &str) -> Cow<'_, str> {
    escape(text, |c| is_control(c) && !matches!(c, '\n' | '\t'))
}

/// `text` with its middle replaced by `…` if it has more than `chars_max` characters. A sentence that quotes
/// a long value keeps its beginning and its end.
#[must_use]
pub fn shortened(text: &str, chars_max: usize) -> Cow<'_, str> {
    if text.chars().nth(chars_max).is_none() {
        return text.into();
    }
    let offsets = || text.char_indices().map(|(offset, _)| offset);
    let head = offsets().nth(chars_max / 2).unwrap_or(0);
    let tail = offsets().rev().take(chars_max.saturating_sub(1) / 2).last().unwrap_or(text.len());
    format!("{}…{}", &text[..head], &text[tail..]).into()
}

fn escape(text: &str, needs_escape: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(&needs_escape) {
        return text.into();
    }
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if needs_escape(c) {
            escaped.extend(c.escape_default());
        } else {
            escaped.push(c);
        }
    }
    escaped.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_control_characters_are_escaped() {
        assert_eq!(one_line("é \"日本\" \\ 👩‍💻"), "é \"日本\" \\ 👩‍💻");
        assert_eq!(one_line("a\nb\r\x1b[2J\u{9b}\u{202e}"), r"a\nb\r\u{1b}[2J\u{9b}\u{202e}");
        assert_eq!(printable("a\n\tb\r"), "a\n\tb\\r");
    }

    #[test]
    fn a_long_text_keeps_both_ends() {
        assert_eq!(shortened("äbcdé", 5), "äbcdé");
        assert_eq!(shortened("äbcdéf", 5), "äb…éf");
    }
}

//! One line of a booth.conf: `key = value`, by the rules of booth's own reader.

use std::ops::Range;

use sitegate_host::diagnostic::{Diagnostic, Source, find_lookalike};

/// The longest key or value, in bytes: as long as a whole line of booth's.
const LENGTH_MAX: usize = 1024;

/// A key and its value, with their places in the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry<'s> {
    /// The line's number, from 1.
    pub(crate) line: usize,
    pub(crate) key: &'s str,
    pub(crate) key_at: Range<usize>,
    pub(crate) value: &'s str,
    pub(crate) value_at: Range<usize>,
}

/// All lines with a setting, or an error for each malformed one.
pub(crate) fn entries(source: &Source) -> impl Iterator<Item = Result<Entry<'_>, Diagnostic>> {
    let mut begin = 0;
    let lines = source.text().split_inclusive('\n').enumerate();
    lines.filter_map(move |(index, line)| {
        let at = begin;
        begin += line.len();
        entry(source, index + 1, at, line)
            .map_err(|wrong| find_lookalike(source, at..begin).unwrap_or(wrong))
            .transpose()
    })
}

fn entry<'s>(
    source: &Source,
    number: usize,
    begin: usize,
    line: &'s str,
) -> Result<Option<Entry<'s>>, Diagnostic> {
    let text = line.trim_ascii_end();
    let indent = text.len() - text.trim_ascii_start().len();
    let content = &text[indent..];
    if content.is_empty() || content.starts_with('#') {
        return Ok(None);
    }
    let wrong = |at: Range<usize>, cause: &str, hint: &str| {
        Err(Diagnostic::at(source, begin + at.start..begin + at.end, cause).hint(hint))
    };
    let key = &content
        [..content.find(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c)).unwrap_or(content.len())];
    if key.is_empty() {
        return wrong(indent..text.len(), "no key", "write `key = value`, or `#` before a comment");
    }
    let key_end = indent + key.len();
    let rest = text[key_end..].trim_ascii_start();
    let Some(value) = rest.strip_prefix('=') else {
        return wrong(indent..text.len(), "expected `=` after the key", "write `key = value`");
    };
    let value = value.trim_ascii_start();
    let value_begin = text.len() - value.len();
    let (value, value_begin) = match value.chars().next() {
        None => {
            return wrong(indent..text.len(), "no value", "add a value after the `=`, or remove the line");
        }
        Some(quote @ ('"' | '\'')) => {
            let Some((quoted, after)) = value[1..].split_once(quote) else {
                return wrong(value_begin..text.len(), "unterminated quoted string", "add the closing quote");
            };
            let after = after.trim_ascii_start();
            if !after.is_empty() && !after.starts_with('#') {
                let at = text.len() - after.len()..text.len();
                return wrong(
                    at,
                    "unexpected text after the value",
                    "begin a comment with `#`, or quote the whole value",
                );
            }
            (quoted, value_begin + 1)
        }
        Some(_) => (value, value_begin),
    };
    let value_at = value_begin..value_begin + value.len();
    if key.len() > LENGTH_MAX || value.len() > LENGTH_MAX {
        let at = if key.len() > LENGTH_MAX { indent..key_end } else { value_at };
        return wrong(at, &format!("key or value is longer than {LENGTH_MAX} bytes"), "shorten it");
    }
    let shift = |at: Range<usize>| begin + at.start..begin + at.end;
    Ok(Some(Entry { line: number, key, key_at: shift(indent..key_end), value, value_at: shift(value_at) }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Vec<Result<(String, String), String>> {
        let source = Source::new("booth.conf", text);
        let content = |entry: Result<Entry<'_>, Diagnostic>| match entry {
            Ok(Entry { key, key_at, value, value_at, .. }) => {
                assert_eq!((&text[key_at], &text[value_at]), (key, value));
                Ok((key.to_owned(), value.to_owned()))
            }
            Err(diagnostic) => Err(diagnostic.cause().to_owned()),
        };
        entries(&source).map(content).collect()
    }

    fn good(key: &str, value: &str) -> Result<(String, String), String> {
        Ok((key.into(), value.into()))
    }

    #[test]
    fn pcs_and_crmsh_write_it_differently() {
        let text =
            "# pcs\r\n  expire = 600\n\nticket=\"a b\" # quoted\nname='x'\nsite = 10.0.0.1 # no comment";
        let expected = [
            good("expire", "600"),
            good("ticket", "a b"),
            good("name", "x"),
            good("site", "10.0.0.1 # no comment"),
        ];
        assert_eq!(read(text), expected);
    }

    #[test]
    fn entries_that_booth_refuses_are_recognised() {
        for (line, cause) in [
            ("= 5", "no key"),
            ("expire 600", "expected `=` after the key"),
            ("expire", "expected `=` after the key"),
            ("expire =", "no value"),
            ("ticket = \"a", "unterminated quoted string"),
            ("ticket = \"a\" b", "unexpected text after the value"),
            (&format!("authfile = /{}", "x".repeat(1024)), "key or value is longer than 1024 bytes"),
        ] {
            assert_eq!(read(line), [Err(cause.to_owned())], "{line}");
        }
    }
}

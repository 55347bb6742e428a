//! Characters that come from pasting out of a web page or word processor, and that look like ASCII or like
//! nothing.

use std::ops::Range;

use super::message::Diagnostic;
use super::source::Source;

/// Names the first such character within `span`, where something else has already gone wrong.
#[must_use]
pub fn find(source: &Source, span: Range<usize>) -> Option<Diagnostic> {
    let mut chars = source.text().get(span.clone())?.char_indices();
    chars.find_map(|(offset, c)| {
        let (what, hint) = describe(c)?;
        let start = span.start + offset;
        let cause = format!("{what} (U+{:04X})", u32::from(c));
        Some(Diagnostic::at(source, start..start + c.len_utf8(), cause).hint(hint))
    })
}

fn describe(c: char) -> Option<(&'static str, &'static str)> {
    const SPACE: &str = "replace it with an ordinary space";
    Some(match c {
        '\u{2018}'..='\u{201f}' | '«' | '»' => ("a typographic quotation mark", "use straight quotes: \""),
        '\u{2010}'..='\u{2015}' | '\u{2212}' => ("a typographic dash", "use a hyphen: -"),
        '\u{a0}' | '\u{2007}' | '\u{202f}' => ("a no-break space", SPACE),
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => {
            ("an invisible character", "delete it")
        }
        '\u{ff01}'..='\u{ff5e}' => ("a full-width character", "type it as ASCII"),
        _ if c.is_whitespace() && !c.is_ascii() => ("a typographic space", SPACE),
        _ => return None,
    })
}

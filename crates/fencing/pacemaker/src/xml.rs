//! XML from Pacemaker and from fence agents, read with bounds.

use roxmltree::{Document, ParsingOptions};

/// How deep elements may lie: twice as deep as the deepest that fence agents and Pacemaker write.
const DEPTH_MAX: usize = 32;

/// Why a document cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum XmlError {
    /// The document is nested so deeply that it could exhaust the parser's stack.
    #[error("elements are nested more than {DEPTH_MAX} deep")]
    TooDeep,
    /// The document is not well formed, has a DTD, or is too large.
    #[error("{0}")]
    Syntax(roxmltree::Error),
}

/// Parses a document of at most `nodes_max` elements, attributes and texts, which bounds the memory that it
/// takes.
pub fn document(text: &str, nodes_max: u32) -> Result<Document<'_>, XmlError> {
    shallow(text)?;
    let options = ParsingOptions { allow_dtd: false, nodes_limit: nodes_max, ..ParsingOptions::default() };
    Document::parse_with_options(text, options).map_err(XmlError::Syntax)
}

/// `text` as the value of an attribute in double quotes.
pub fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;")
}

/// Refuses deeply nested XML, because the parser is recursive and could exhaust the stack.
fn shallow(text: &str) -> Result<(), XmlError> {
    let mut depth = 0_usize;
    let mut rest = text;
    while let Some((_, markup)) = rest.split_once('<') {
        let opaque = OPAQUE.iter().find_map(|(open, close)| Some((markup.strip_prefix(open)?, close)));
        if let Some((content, close)) = opaque {
            rest = content.split_once(close).map_or("", |(_, after)| after);
            continue;
        }
        let tag;
        (tag, rest) = markup.split_at(tag_length(markup));
        if tag.starts_with('/') {
            depth = depth.saturating_sub(1);
        } else if !tag.ends_with('/') {
            depth += 1;
        }
        if depth > DEPTH_MAX {
            return Err(XmlError::TooDeep);
        }
    }
    Ok(())
}

/// The delimiters of comments, CDATA sections and processing instructions, whose content is not markup.
const OPAQUE: [(&str, &str); 3] = [("!--", "-->"), ("![CDATA[", "]]>"), ("?", "?>")];

/// The number of bytes before the `>` that ends a tag. A `>` in an attribute value does not end it.
fn tag_length(markup: &str) -> usize {
    let mut quote = None;
    let end = markup.bytes().position(|byte| {
        match quote {
            None if matches!(byte, b'"' | b'\'') => quote = Some(byte),
            Some(open) if open == byte => quote = None,
            _ => {}
        }
        quote.is_none() && byte == b'>'
    });
    end.unwrap_or(markup.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_elements_count_towards_the_depth() {
        for flat in
            ["<!-- Ann's <ann@example.com> -->", "<![CDATA[<a><b>]]>", "<?note <a> ?>", "<b c='>' d=\"'>\"/>"]
        {
            let text = format!("<a>{}</a>", flat.repeat(100));
            assert_eq!(document(&text, 1000).err(), None, "{flat}");
        }
    }

    #[test]
    fn nothing_hides_the_depth() {
        for open in [
            "<a>",
            "<a><!-- </a> -->",
            "<a><!--></a>-->",
            "<a><![CDATA[</a>]]>",
            "<a><?note </a> ?>",
            "<a b='/>'>",
        ] {
            let nested = |depth| open.repeat(depth) + &"</a>".repeat(depth);
            assert_eq!(document(&nested(DEPTH_MAX), 1000).err(), None, "{open}");
            assert!(
                document(&nested(DEPTH_MAX + 1), 1000).unwrap_err().to_string().contains("nested more than"),
                "{open}"
            );
        }
    }
}

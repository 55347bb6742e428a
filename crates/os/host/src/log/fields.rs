//! The message and fields of an event, written so that quoted text cannot pass for another event or control a
//! terminal.

use std::fmt;

use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

use crate::text::printable;

/// Escapes control characters, and indents every line of an event but the first.
#[derive(Clone, Copy, Debug)]
pub(super) struct PrintableFields;

impl<'writer> FormatFields<'writer> for PrintableFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'writer>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&printable(&text).replace('\n', "\n    "))
    }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::fmt;

    use super::*;

    #[test]
    fn quoted_text_cannot_start_an_event() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let log = fmt().fmt_fields(PrintableFields).with_writer(file.reopen().unwrap());
        let log = log.without_time().with_level(false).with_target(false).with_ansi(false).finish();
        tracing::subscriber::with_default(log, || tracing::info!(by = %"\x1b[2J\r", "granted\nfenced"));
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "granted\n    fenced by=\\u{1b}[2J\\r\n");
    }
}

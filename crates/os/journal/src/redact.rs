//! A copy of a journal without certain texts, which `sitegate verify` still reads.

use serde_json::Value;

use crate::chain::{Chain, ChainHash, hash_of, heading, link, read_heading};
use crate::entry::Entry;

/// The `lines` of a whole journal, with `redact` applied to every string of their texts and details, and
/// whether that changed any.
///
/// From the first changed entry on, the copy has a hash chain of its own. A journal that was broken stays
/// broken.
pub fn redacted<'l>(
    lines: impl IntoIterator<Item = &'l str>,
    redact: impl Fn(&str) -> String,
) -> (String, bool) {
    let mut copy = Vec::new();
    let mut original = Chain::default();
    let mut last = ChainHash::FIRST;
    let mut is_changed = false;
    let mut is_broken = false;
    for line in lines {
        let checked = original.take(line);
        is_broken |= checked.is_err();
        let before = checked.ok().flatten().or_else(|| serde_json::from_str::<Entry>(line).ok());
        match (before, read_heading(line)) {
            (Some(before), _) => {
                let mut entry = Entry { text: redact(&before.text), ..before.clone() };
                redact_strings(&mut entry.detail, &redact);
                is_changed |= entry != before;
                if entry != before || is_changed && !is_broken {
                    last = link(if is_broken { ChainHash::FIRST } else { last }, &entry.line(), &mut copy);
                } else {
                    last = hash_of(line).unwrap_or(last);
                    copy.extend_from_slice(line.as_bytes());
                }
            }
            (None, Some(follows)) => {
                last = if is_changed && !is_broken { last } else { follows };
                copy.extend_from_slice(heading(last).as_bytes());
            }
            (None, None) => copy.extend_from_slice(redact(line).as_bytes()),
        }
        copy.push(b'\n');
    }
    (String::from_utf8_lossy(&copy).into_owned(), is_changed)
}

fn redact_strings(value: &mut Value, redact: &impl Fn(&str) -> String) {
    match value {
        Value::String(text) => *text = redact(text),
        Value::Array(all) => all.iter_mut().for_each(|value| redact_strings(value, redact)),
        Value::Object(all) => all.values_mut().for_each(|value| redact_strings(value, redact)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chain::verify;

    const JOURNAL: &str = include_str!("../tests/kinds.jsonl");

    #[test]
    fn a_redacted_journal_is_whole_if_the_original_was() {
        assert_eq!(redacted(JOURNAL.lines(), str::to_owned), (JOURNAL.to_owned(), false));
        let hide = |text: &str| text.replace("paris", "somewhere");
        let (copy, is_changed) = redacted(JOURNAL.lines(), hide);
        assert!(is_changed && copy.contains("somewhere"));
        assert_eq!(verify(copy.lines()), verify(JOURNAL.lines()));
        let tampered = JOURNAL.replace("said \\\"20\\\"", "said nothing");
        assert!(verify(redacted(tampered.lines(), hide).0.lines()).is_err());
    }
}

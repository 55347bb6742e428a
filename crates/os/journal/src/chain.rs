//! The hash chain: the hash at the end of each line, and its verification.

use std::fmt;
use std::io::Write as _;

use ring::digest::{Context, SHA256};
use serde::Serialize;

use crate::entry::{Entry, Line};

/// SHA-256 over a line and the hash before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChainHash([u8; 32]);

/// The text between the rest of a line and its hash.
const BEFORE_HASH: &str = ",\"hash\":\"";
/// The text after a line's hash.
const AFTER_HASH: &str = "\"}";
/// The text between the rest of a file's first line and the hash that the file continues from.
const BEFORE_LINK: &str = ",\"follows\":\"";
const HEX_DIGITS: usize = 64;

impl ChainHash {
    /// The hash before the first entry.
    pub const FIRST: Self = Self([0; 32]);

    fn of(before: Self, text: &[u8]) -> Self {
        let mut context = Context::new(&SHA256);
        context.update(&before.0);
        context.update(text);
        Self(context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }

    fn parse(hex: &str) -> Option<Self> {
        if hex.len() != HEX_DIGITS || !hex.is_ascii() {
            return None;
        }
        let mut bytes = [0; 32];
        for (byte, at) in bytes.iter_mut().zip((0..HEX_DIGITS).step_by(2)) {
            *byte = u8::from_str_radix(&hex[at..at + 2], 16).ok()?;
        }
        Some(Self(bytes))
    }
}

impl fmt::Display for ChainHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (first, last) = self.0.split_at(16);
        let half = |bytes: &[u8]| bytes.iter().fold(0, |sum: u128, byte| (sum << 8) | u128::from(*byte));
        write!(f, "{:032x}{:032x}", half(first), half(last))
    }
}

/// Where and how a journal's chain is broken.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {why}")]
pub struct Broken {
    /// The number of the line in the whole input, from 1.
    pub line: usize,
    /// The line's fault.
    pub why: ChainError,
}

/// The first line of a file, with the hash that the file continues from.
pub(crate) fn heading(follows: ChainHash) -> String {
    format!("{{\"sitegate-journal\":1{BEFORE_LINK}{follows}{AFTER_HASH}")
}

/// The predecessor's hash in a file's first line.
pub(crate) fn read_heading(line: &str) -> Option<ChainHash> {
    split(line, BEFORE_LINK).filter(|(start, _)| *start == "{\"sitegate-journal\":1").map(|(_, hash)| hash)
}

/// Whether this line begins a file of a later format.
pub(crate) fn is_later_heading(line: &str) -> bool {
    sitegate_host::format::check(line.as_bytes(), "{\"sitegate-journal\":", 1).is_err()
}

/// Appends the line of an entry that follows `before` to `lines`, without its newline, and returns its hash.
pub(crate) fn link(before: ChainHash, line: &Line<'_, impl Serialize>, lines: &mut Vec<u8>) -> ChainHash {
    let start = lines.len();
    serde_json::to_writer(&mut *lines, line).expect("entries have nothing that JSON cannot hold");
    lines.pop(); // the bracket, which comes after the hash
    let hash = ChainHash::of(before, &lines[start..]);
    write!(lines, "{BEFORE_HASH}{hash}{AFTER_HASH}").expect("memory takes everything");
    hash
}

/// The hash at the end of a line, whether it is right or not.
pub(crate) fn hash_of(line: &str) -> Option<ChainHash> {
    split(line, BEFORE_HASH).map(|(_, hash)| hash)
}

fn split<'l>(line: &'l str, before: &str) -> Option<(&'l str, ChainHash)> {
    let line = line.strip_suffix(AFTER_HASH)?;
    let at = line.len().checked_sub(HEX_DIGITS).filter(|at| line.is_char_boundary(*at))?;
    let (start, hex) = line.split_at(at);
    Some((start.strip_suffix(before)?, ChainHash::parse(hex)?))
}

/// Checks the lines of a whole journal, its files one after the other, and returns the number of entries.
///
/// # Errors
/// The first line that does not follow from the one before it.
pub fn verify<'l>(lines: impl IntoIterator<Item = &'l str>) -> Result<u64, Broken> {
    let mut chain = Chain::default();
    let mut count = 0;
    for (index, line) in lines.into_iter().enumerate() {
        let entry = chain.take(line).map_err(|why| Broken { line: index + 1, why })?;
        count += u64::from(entry.is_some());
    }
    Ok(count)
}

/// A chain that is followed line by line.
#[derive(Clone, Debug, Default)]
pub struct Chain {
    before: Option<ChainHash>,
    seq: Option<u64>,
}

impl Chain {
    /// Checks the next stored line, and returns its entry; `None` for the first line of a file.
    ///
    /// # Errors
    /// Why the line does not follow from the one before it.
    pub fn take(&mut self, line: &str) -> Result<Option<Entry>, ChainError> {
        if let Some(follows) = read_heading(line) {
            if self.before.is_some_and(|before| before != follows) {
                return Err(ChainError::FileOutOfOrder);
            }
            self.before = Some(follows);
            return Ok(None);
        }
        if is_later_heading(line) {
            return Err(ChainError::LaterFormat);
        }
        let before = self.before.ok_or(ChainError::NoHeading)?;
        let (start, hash) = split(line, BEFORE_HASH).ok_or(ChainError::NotAnEntry)?;
        if ChainHash::of(before, start.as_bytes()) != hash {
            return Err(ChainError::Changed);
        }
        let entry: Entry = serde_json::from_str(line).map_err(|_| ChainError::NotAnEntry)?;
        if self.seq.is_some_and(|seq| entry.seq != seq + 1) {
            return Err(ChainError::Gap);
        }
        self.before = Some(hash);
        self.seq = Some(entry.seq);
        Ok(Some(entry))
    }

    /// Like [`take`](Self::take), for an entry from the API, which omits the files' first lines and may skip
    /// entries. Returns whether the entry could be checked, which needs the entry directly before it.
    ///
    /// # Errors
    /// Why the entry does not follow from that one.
    pub fn take_exported(&mut self, entry: &Entry) -> Result<bool, ChainError> {
        let hash = ChainHash::parse(&entry.hash).ok_or(ChainError::NotAnEntry)?;
        let follows = self.before.filter(|_| self.seq.is_some_and(|seq| entry.seq == seq + 1));
        if self.seq.is_some_and(|seq| entry.seq <= seq) {
            return Err(ChainError::OutOfOrder);
        }
        if follows.is_some_and(|before| link(before, &entry.line(), &mut Vec::new()) != hash) {
            return Err(ChainError::Changed);
        }
        self.before = Some(hash);
        self.seq = Some(entry.seq);
        Ok(follows.is_some())
    }
}

/// Why a line does not follow from the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChainError {
    /// A file's heading names another predecessor.
    #[error("this file does not follow the one before it")]
    FileOutOfOrder,
    /// The file has an unknown format.
    #[error("a later version of sitegate wrote this file, in a format that this version does not read")]
    LaterFormat,
    /// The first line is not a heading.
    #[error("no heading before the first entry")]
    NoHeading,
    /// The line cannot be parsed.
    #[error("not an entry")]
    NotAnEntry,
    /// The hash does not match.
    #[error("the entry or the one before it was changed")]
    Changed,
    /// The sequence numbers have a gap.
    #[error("entries were left out")]
    Gap,
    /// The sequence numbers do not increase.
    #[error("entries are out of order")]
    OutOfOrder,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn journal() -> Vec<String> {
        let mut lines = vec![heading(ChainHash::FIRST)];
        let mut before = ChainHash::FIRST;
        for seq in 1..=5 {
            let entry = Entry {
                seq,
                at: "2026-03-01T12:00:00Z".into(),
                boot_ns: seq * 1000,
                raw_ns: seq * 1000,
                kind: "held".into(),
                ticket: Some("db".into()),
                member: None,
                text: format!("holds db, \"quoted\",\"hash\":\"{}\"", "0".repeat(64)),
                detail: serde_json::json!({ "token": seq }),
                hash: String::new(),
            };
            let mut line = Vec::new();
            before = link(before, &entry.line(), &mut line);
            lines.push(String::from_utf8(line).unwrap());
            if seq == 3 {
                lines.push(heading(before));
            }
        }
        lines
    }

    fn check(lines: &[String]) -> Result<u64, Broken> {
        verify(lines.iter().map(String::as_str))
    }

    #[test]
    fn a_whole_journal_holds() {
        assert_eq!(check(&journal()), Ok(5));
        let entry: Entry = serde_json::from_str(&journal()[1]).unwrap();
        assert_eq!((entry.seq, entry.hash.len()), (1, 64));
    }

    #[test]
    fn partial_chain_is_checked_where_entries_are_consecutive() {
        let entries: Vec<Entry> =
            journal().iter().filter_map(|line| serde_json::from_str(line).ok()).collect();
        let follow = |entries: &[Entry]| {
            let mut chain = Chain::default();
            entries.iter().map(|entry| chain.take_exported(entry)).collect::<Result<Vec<bool>, _>>()
        };
        assert_eq!(follow(&entries), Ok(vec![false, true, true, true, true]));
        assert_eq!(follow(&[entries[0].clone(), entries[2].clone()]), Ok(vec![false, false]));
        let mut changed = entries.clone();
        changed[2].text.push('!');
        assert!(follow(&changed).is_err());
        changed.swap(0, 1);
        assert!(follow(&changed).is_err());
    }

    #[test]
    fn the_oldest_file_may_be_gone() {
        assert_eq!(check(&journal()[4..]), Ok(2));
    }

    #[test]
    fn every_change_shows() {
        let whole = journal();
        for line in 0..whole.len() {
            let mut without = whole.clone();
            without.remove(line);
            // A journal without its last line is merely shorter, and a heading in the middle adds no
            // information.
            let harmless = line == whole.len() - 1 || (line > 0 && read_heading(&whole[line]).is_some());
            assert_eq!(check(&without).is_ok(), harmless, "without line {line}");
            for byte in 0..whole[line].len() {
                let mut changed = whole.clone();
                let mut bytes = changed[line].clone().into_bytes();
                bytes[byte] ^= 1;
                let Ok(text) = String::from_utf8(bytes) else { continue };
                changed[line] = text;
                // The case of a hexadecimal digit is no change.
                assert!(check(&changed).is_err(), "byte {byte} of line {line}: {}", changed[line]);
            }
        }
        let mut swapped = whole.clone();
        swapped.swap(1, 2);
        assert!(check(&swapped).is_err());
    }
}

//! Finds and reads the given journals, groups them by member, and checks each entry against the one before
//! it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use sitegate_journal::content::Process;
use sitegate_journal::{Chain, Content, Entry, History};

/// The largest file that is read, in bytes: a daemon keeps 32 MiB, exports may have been kept for years.
const FILE_BYTES_MAX: u64 = 1 << 30;
/// The longest line, in bytes. An answer of `GET /v1/history` is one line with many entries.
const LINE_BYTES_MAX: u64 = 32 << 20;
/// The extension of a journal's files.
const SUFFIX: &str = "jsonl";

/// One member's journal.
#[derive(Clone, Debug)]
pub struct Journal {
    /// The journal's member. If several members have had the name, it is followed by the number: `lyon#2`.
    pub member: String,
    /// The path that the journal came from.
    pub source: String,
    /// The entries, oldest first.
    pub entries: Vec<Entry>,
    /// How complete and intact the entries are.
    pub condition: Condition,
}

/// How complete and intact a journal is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Every entry from the first on.
    Whole,
    /// Every entry, but the oldest are gone.
    Rotated,
    /// Not every entry could be checked: some were left out of the export.
    Partial,
    /// The chain is broken, for this reason. Entries from there on are not used.
    Broken(String),
}

/// Why a given path cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    /// The path does not exist, or cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Unreadable {
        /// The path.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A directory without a journal.
    #[error("{} has no journal: no file in it ends in .{SUFFIX}", .0.display())]
    NoJournal(PathBuf),
    /// A file beyond the bound.
    #[error("{} is larger than {} MiB", .0.display(), FILE_BYTES_MAX >> 20)]
    TooLarge(PathBuf),
    /// A file with a line, counted from 1, beyond the bound.
    #[error("{}:{}: the line is longer than {} MiB", .0.display(), .1, LINE_BYTES_MAX >> 20)]
    LineTooLong(PathBuf, usize),
    /// A file with a line, counted from 1, that no journal has.
    #[error("{}:{}: not a journal entry", .0.display(), .1)]
    NotALine(PathBuf, usize),
}

impl SourceError {
    fn unreadable(path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::Unreadable { path: path.to_path_buf(), source }
    }
}

impl Journal {
    pub(crate) fn entry(&self, seq: u64) -> Option<&Entry> {
        self.entries.binary_search_by_key(&seq, |entry| entry.seq).ok().map(|at| &self.entries[at])
    }

    /// Whether no entry is missing between the first and the last.
    pub(crate) fn is_whole(&self) -> bool {
        matches!(self.condition, Condition::Whole | Condition::Rotated)
    }
}

/// One parsed file.
#[derive(Debug)]
struct Piece {
    member: String,
    /// The member's number, by the first start in the file, or in its directory.
    id: Option<u8>,
    source: String,
    lines: Vec<Line>,
}

#[derive(Debug)]
enum Line {
    /// A line as it is stored.
    Stored(String),
    /// An entry as the API returns it.
    Exported(Box<Entry>),
}

/// Reads the journals in `arguments`, each of which is `PATH` or `NAME=PATH`.
///
/// # Errors
/// If a path cannot be read, or is no journal.
pub fn read(arguments: &[String]) -> Result<Vec<Journal>, SourceError> {
    let mut named: BTreeMap<String, Vec<Piece>> = BTreeMap::new();
    for argument in arguments {
        for piece in pieces(argument)? {
            named.entry(piece.member.clone()).or_default().push(piece);
        }
    }
    Ok(named.into_iter().flat_map(|(name, pieces)| namesakes(&name, pieces)).collect())
}

/// The journals in the stored `lines` of `member`: more than one if its name has had several members.
#[must_use]
pub fn of_lines(member: &str, lines: Vec<String>) -> Vec<Journal> {
    let starts = lines.iter().filter(|line| Entry::kind_in(line) == Some("started"));
    let id =
        starts.filter_map(|line| start_of(&serde_json::from_str(line).ok()?)).find_map(|start| id_of(&start));
    let lines = lines.into_iter().map(Line::Stored).collect();
    namesakes(member, vec![Piece { member: member.to_owned(), id, source: member.to_owned(), lines }])
}

/// The journals of all members that have had one name. A successor may have a host of its own, or continue in
/// the same files.
fn namesakes(name: &str, pieces: Vec<Piece>) -> Vec<Journal> {
    let first = pieces.iter().find_map(|piece| piece.id);
    let mut hosts: BTreeMap<Option<u8>, Vec<Piece>> = BTreeMap::new();
    pieces.into_iter().for_each(|piece| hosts.entry(piece.id.or(first)).or_default().push(piece));
    let mut members: BTreeMap<Option<u8>, Journal> = BTreeMap::new();
    for (mut id, pieces) in hosts {
        let mut whole = put_together(name.to_owned(), pieces);
        let entries = std::mem::take(&mut whole.entries);
        members.entry(id).or_insert_with(|| whole.clone());
        for entry in entries {
            id = start_of(&entry).and_then(|start| id_of(&start)).or(id);
            let journal = members.entry(id).or_insert_with(|| whole.clone());
            if journal.entries.last().is_none_or(|last| last.seq < entry.seq) {
                journal.entries.push(entry);
            } else {
                journal.condition =
                    Condition::Broken(format!("at entry {}: two hosts have this member's id", entry.seq));
            }
        }
    }
    let is_shared = members.len() > 1;
    let label =
        |id: Option<u8>| id.filter(|_| is_shared).map_or_else(|| name.to_owned(), |id| numbered(name, id));
    members.into_iter().map(|(id, journal)| Journal { member: label(id), ..journal }).collect()
}

/// The name of a member whose name another has also had.
pub(crate) fn numbered(name: &str, id: u8) -> String {
    format!("{name}#{id}")
}

/// The number of the member that has started.
pub(crate) fn id_of(start: &Process) -> Option<u8> {
    start.id.or_else(|| start.members.get(start.member.as_ref()?).copied())
}

fn pieces(argument: &str) -> Result<Vec<Piece>, SourceError> {
    // An existing path wins, even if its name contains `=`.
    let (name, path) = match argument.split_once('=') {
        Some((name, path)) if !Path::new(argument).exists() => (Some(name), path),
        _ => (None, argument),
    };
    let path = Path::new(path);
    let files = if path.is_dir() { files_of(path)? } else { vec![path.to_path_buf()] };
    let mut pieces: Vec<Piece> = Vec::new();
    for file in &files {
        let lines = lines_of(file)?;
        let starts = || lines.iter().filter_map(|line| start_of(&entry_of(line)?));
        let found = name.map(str::to_owned).or_else(|| starts().find_map(|start| start.member));
        let id = starts().find_map(|start| id_of(&start));
        let member = found.or_else(|| pieces.last().map(|piece| piece.member.clone()));
        let member = member.unwrap_or_else(|| name_of(file));
        pieces.push(Piece { member, id, source: argument.to_owned(), lines });
    }
    // The oldest file of a directory may precede the first start that names its member.
    if let Some(member) = pieces.last().map(|piece| piece.member.clone()).filter(|_| path.is_dir()) {
        let id = pieces.iter().find_map(|piece| piece.id);
        pieces.iter_mut().for_each(|piece| (piece.member, piece.id) = (member.clone(), id));
    }
    Ok(pieces)
}

fn files_of(directory: &Path) -> Result<Vec<PathBuf>, SourceError> {
    let unreadable = SourceError::unreadable(directory);
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).map_err(&unreadable)? {
        let path = entry.map_err(&unreadable)?.path();
        if path.extension().is_some_and(|extension| extension == SUFFIX) {
            files.push(path);
        }
    }
    files.sort();
    if files.is_empty() {
        return Err(SourceError::NoJournal(directory.to_path_buf()));
    }
    Ok(files)
}

fn lines_of(file: &Path) -> Result<Vec<Line>, SourceError> {
    let unreadable = SourceError::unreadable(file);
    let open = File::open(file).map_err(&unreadable)?;
    if open.metadata().map_err(&unreadable)?.len() > FILE_BYTES_MAX {
        return Err(SourceError::TooLarge(file.to_path_buf()));
    }
    parse(file, BufReader::new(open))
}

/// Reads line by line, so that a file that is no journal is refused at once. Pipes and devices have no length
/// to check beforehand.
fn parse(file: &Path, from: impl BufRead) -> Result<Vec<Line>, SourceError> {
    let mut from = from.take(FILE_BYTES_MAX + 1);
    let mut lines = Vec::new();
    let mut bytes = Vec::new();
    for number in 1.. {
        bytes.clear();
        let read = from.by_ref().take(LINE_BYTES_MAX + 1).read_until(b'\n', &mut bytes);
        match read.map_err(SourceError::unreadable(file))? as u64 {
            _ if from.limit() == 0 => return Err(SourceError::TooLarge(file.to_path_buf())),
            0 => break,
            1..=LINE_BYTES_MAX => {}
            _ => return Err(SourceError::LineTooLong(file.to_path_buf(), number)),
        }
        let text = String::from_utf8_lossy(&bytes);
        let line = text.trim_start_matches('\u{feff}').trim();
        if line.is_empty() {
            continue;
        } else if line.starts_with("{\"sitegate-journal\"") || is_stored(line) {
            lines.push(Line::Stored(line.to_owned()));
        } else if let Ok(entry) = serde_json::from_str::<Entry>(line) {
            lines.push(Line::Exported(Box::new(entry)));
        } else if let Ok(history) = serde_json::from_str::<History>(line) {
            lines.extend(history.entries.into_iter().map(|entry| Line::Exported(Box::new(entry))));
        } else if text.ends_with('\n') {
            // Only the last line may have been cut short by a power failure.
            return Err(SourceError::NotALine(file.to_path_buf(), number));
        }
    }
    if lines.is_empty() { Err(SourceError::NotALine(file.to_path_buf(), 1)) } else { Ok(lines) }
}

/// Whether `line` is in the stored form. Stored lines have their fields in alphabetical order, and exported
/// ones begin with the number.
fn is_stored(line: &str) -> bool {
    line.starts_with("{\"at\"") && line.ends_with("\"}")
}

fn entry_of(line: &Line) -> Option<Entry> {
    match line {
        Line::Stored(line) => serde_json::from_str(line).ok(),
        Line::Exported(entry) => Some((**entry).clone()),
    }
}

fn start_of(entry: &Entry) -> Option<Process> {
    // Reading the details of all entries would take long.
    match (entry.kind == "started").then(|| entry.content())? {
        Ok(Content::Started(start)) => Some(start),
        _ => None,
    }
}

/// The member's name for a journal that does not record one: the file's name, or that of the directory around
/// `journal`.
fn name_of(file: &Path) -> String {
    let is_number = |name: &str| name.bytes().all(|byte| byte.is_ascii_digit());
    let stem = file.file_stem().and_then(|stem| stem.to_str()).unwrap_or("unnamed");
    let above = file.ancestors().skip(1).filter_map(|path| path.file_name()?.to_str());
    let mut names = std::iter::once(stem).chain(above);
    names.find(|name| *name != "journal" && !is_number(name)).unwrap_or(stem).to_owned()
}

fn put_together(member: String, mut pieces: Vec<Piece>) -> Journal {
    let first = |piece: &Piece| piece.lines.iter().find_map(|line| entry_of(line).map(|entry| entry.seq));
    pieces.sort_by_key(first);
    let mut sources: Vec<&str> = pieces.iter().map(|piece| piece.source.as_str()).collect();
    sources.dedup();
    let source = sources.join(", ");
    let mut chain = Chain::default();
    let mut entries = Vec::new();
    let mut unchecked = 0;
    for line in pieces.into_iter().flat_map(|piece| piece.lines) {
        let taken = match line {
            Line::Stored(line) => chain.take(&line),
            Line::Exported(entry) => chain.take_exported(&entry).map(|checked| {
                unchecked += u32::from(!checked);
                Some(*entry)
            }),
        };
        match taken {
            Ok(entry) => entries.extend(entry),
            Err(why) => {
                let after = entries.last().map_or(0, |entry: &Entry| entry.seq);
                let condition = Condition::Broken(format!("after entry {after}: {why}"));
                return Journal { member, source, entries, condition };
            }
        }
    }
    let condition = match entries.first() {
        // The first entry of an export has no predecessor to be checked against.
        _ if unchecked > 1 => Condition::Partial,
        Some(entry) if entry.seq > 1 => Condition::Rotated,
        _ => Condition::Whole,
    };
    Journal { member, source, entries, condition }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn member_name_falls_back_to_the_path() {
        assert_eq!(name_of(Path::new("/srv/paris/journal/000000000001.jsonl")), "paris");
        assert_eq!(name_of(Path::new("lyon.jsonl")), "lyon");
        assert_eq!(name_of(Path::new("000000000001.jsonl")), "000000000001");
    }

    #[test]
    fn invalid_journal_is_reported_with_its_line() {
        let parse = |bytes: &[u8]| parse(Path::new("j"), bytes);
        assert_matches!(parse(b""), Err(SourceError::NotALine(_, 1)));
        assert_matches!(parse(b"{\"sitegate-journal\":1}\nnonsense\n"), Err(SourceError::NotALine(_, 2)));
        assert_eq!(parse(b"{\"sitegate-journal\":1}\n{\"at\":\"20").unwrap().len(), 1);
    }

    #[test]
    fn a_file_without_an_end_is_refused() {
        let error = read(&["/dev/zero".to_owned()]).unwrap_err();
        assert_eq!(error.to_string(), "/dev/zero:1: the line is longer than 32 MiB");
    }
}

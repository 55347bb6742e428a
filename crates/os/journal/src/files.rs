//! The journal's files: one is written, a bounded number of older ones is kept.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use sitegate_host::durable::{DurableError, sync_parent};
use sitegate_host::modes::{self, PRIVATE_DIRECTORY, PRIVATE_FILE};

use crate::archive;
use crate::chain::{ChainHash, hash_of, heading, is_later_heading, link, read_heading};
use crate::entry::{Draft, Entry, Moment};
use crate::lines::{LINE_BYTES_MAX, SUFFIX, first_seq, for_each_line, list, read_line};

/// How long a file grows before the next is begun, in bytes.
pub const FILE_BYTES_MAX: u64 = 2 * 1024 * 1024;
/// About how many bytes are gathered for one write.
const WRITE_BYTES: usize = 60 * 1024;
/// How many files are kept: with the size of each, some hundred thousand entries, or years of an orderly
/// formation.
pub const FILES_MAX: usize = 16;
/// The journal's files, open for appending.
#[derive(Debug)]
pub(crate) struct Files {
    directory: PathBuf,
    path: PathBuf,
    file: File,
    length: u64,
    seq: u64,
    last: ChainHash,
}

impl Files {
    /// Opens the existing files, and continues after the last whole line.
    pub(crate) fn open(directory: &Path) -> Result<Self, DurableError> {
        modes::ensure_directory(directory, PRIVATE_DIRECTORY)
            .map_err(DurableError::on("create the directory", directory))?;
        modes::correct_directory(directory, PRIVATE_DIRECTORY, PRIVATE_FILE);
        while let Some(newest) = list(directory, SUFFIX)?.pop() {
            let open = File::options().read(true).write(true).open(&newest);
            let mut file = open.map_err(DurableError::on("open", &newest))?;
            let next = first_seq(&newest, SUFFIX).unwrap_or(1);
            let end = find_end(&mut file, next).map_err(DurableError::on("read", &newest))?;
            let length = file.metadata().map_err(DurableError::on("read", &newest))?.len();
            match end {
                Some(end) => return Self::go_on(directory, newest, file, &end),
                // The file was created, but its first line was never written.
                None if length == 0 => {
                    fs::remove_file(&newest).map_err(DurableError::on("remove", &newest))?;
                }
                // The file is not a journal. It stays, and a new chain begins.
                None => return Self::begin(directory, next, ChainHash::FIRST),
            }
        }
        Self::begin(directory, 0, ChainHash::FIRST)
    }

    fn go_on(directory: &Path, path: PathBuf, mut file: File, end: &End) -> Result<Self, DurableError> {
        let cut = file.set_len(end.length).and_then(|()| file.seek(SeekFrom::Start(end.length)));
        cut.map_err(DurableError::on("write", &path))?;
        let directory = directory.to_path_buf();
        Ok(Self { directory, path, file, length: end.length, seq: end.seq, last: end.hash })
    }

    /// A new file for the entries after `seq`.
    fn begin(directory: &Path, seq: u64, last: ChainHash) -> Result<Self, DurableError> {
        let path = directory.join(format!("{:012}{SUFFIX}", seq + 1));
        let mut file = modes::create_file(&path, PRIVATE_FILE).map_err(DurableError::on("create", &path))?;
        let line = heading(last) + "\n";
        file.write_all(line.as_bytes()).map_err(DurableError::on("write", &path))?;
        sync_parent(&path)?;
        let length = line.len() as u64;
        Ok(Self { directory: directory.to_path_buf(), path, file, length, seq, last })
    }

    /// Appends the entries in order, in as few writes as possible.
    pub(crate) fn append(
        &mut self,
        drafts: impl IntoIterator<Item = Draft>,
        moment: Moment,
    ) -> Result<(), DurableError> {
        let mut drafts = drafts.into_iter().peekable();
        let at = moment.wall();
        while drafts.peek().is_some() {
            if self.length >= FILE_BYTES_MAX {
                self.sync()?;
                *self = Self::begin(&self.directory, self.seq, self.last)?;
                self.forget_oldest()?;
            }
            let mut lines = Vec::new();
            let mut seq = self.seq;
            let mut last = self.last;
            while self.length + (lines.len() as u64) < FILE_BYTES_MAX
                && lines.len() < WRITE_BYTES
                && let Some(draft) = drafts.next()
            {
                seq += 1;
                last = link(last, &draft.line(seq, moment, &at), &mut lines);
                lines.push(b'\n');
            }
            self.write(&lines).map_err(DurableError::on("write", &self.path))?;
            self.length += lines.len() as u64;
            self.seq = seq;
            self.last = last;
        }
        Ok(())
    }

    /// Writes all of `lines`, or removes the partial write, so that the next entry follows a whole line.
    fn write(&mut self, lines: &[u8]) -> std::io::Result<()> {
        let written = self.file.write_all(lines);
        if written.is_err() {
            self.file.set_len(self.length)?;
            self.file.seek(SeekFrom::Start(self.length))?;
        }
        written
    }

    /// How many entries there have been.
    pub(crate) const fn seq(&self) -> u64 {
        self.seq
    }

    pub(crate) fn sync(&self) -> Result<(), DurableError> {
        self.file.sync_data().map_err(DurableError::on("sync", &self.path))
    }

    fn forget_oldest(&self) -> Result<(), DurableError> {
        let files = list(&self.directory, SUFFIX)?;
        for oldest in &files[..files.len().saturating_sub(FILES_MAX)] {
            // The next new file repeats the attempt. A full disk bounds the journal meanwhile.
            if let Err(error) = archive::take(&self.directory, oldest) {
                tracing::warn!(%error, source = %error.source, "cannot archive the journal's oldest entries");
                break;
            }
        }
        Ok(())
    }
}

/// Where a file's last whole line ends.
struct End {
    length: u64,
    seq: u64,
    hash: ChainHash,
}

/// The end of a file whose first entry is `next`; `None` if it has no journal line.
fn find_end(file: &mut File, next: u64) -> std::io::Result<Option<End>> {
    let mut lines = Vec::new();
    let mut length = 0;
    let mut reader = BufReader::new(file);
    if read_line(&mut reader)?.is_some_and(|(first, _)| is_later_heading(&first)) {
        return Ok(None);
    }
    reader.rewind()?;
    // Readers go no further than a line that is too long.
    while let bytes @ 1..=LINE_BYTES_MAX = reader.skip_until(b'\n')? as u64 {
        lines.push(length);
        length += bytes;
    }
    // Searched from the end: the last line is nearly always valid, and parsing all would delay the start.
    for start in lines.into_iter().rev() {
        reader.seek(SeekFrom::Start(start))?;
        let Some((line, bytes)) = read_line(&mut reader)? else { continue };
        let length = start + bytes;
        if let Some(hash) = read_heading(&line) {
            return Ok(Some(End { length, seq: next.saturating_sub(1), hash }));
        }
        if let (Ok(entry), Some(hash)) = (serde_json::from_str::<Entry>(&line), hash_of(&line)) {
            return Ok(Some(End { length, seq: entry.seq, hash }));
        }
    }
    Ok(None)
}

/// The newest `limit` entries, oldest first: of one ticket or of all.
///
/// # Errors
/// If a file cannot be read.
pub fn read_newest(directory: &Path, ticket: Option<&str>, limit: usize) -> Result<Vec<Entry>, DurableError> {
    let mut newest: VecDeque<Entry> = VecDeque::new();
    for path in list(directory, SUFFIX)?.iter().rev() {
        if newest.len() >= limit {
            break;
        }
        let mut lines = Vec::new();
        for_each_line(path, |line| {
            if ticket.is_none() || Entry::ticket_in(&line) == ticket {
                lines.push(line);
            }
            true
        })?;
        let entries = lines.iter().rev().filter_map(|line| serde_json::from_str(line).ok());
        entries.take(limit - newest.len()).for_each(|entry| newest.push_front(entry));
    }
    Ok(newest.into())
}

/// Passes the stored lines of the whole journal to `take`, for as long as that returns true. There are at
/// most [`FILES_MAX`] files of about [`FILE_BYTES_MAX`].
///
/// # Errors
/// If a file cannot be read.
pub fn read_all(directory: &Path, take: impl FnMut(String) -> bool) -> Result<(), DurableError> {
    read_since(directory, SystemTime::UNIX_EPOCH, take)
}

/// Like [`read_all`], but begins with the first file that was written to at `since` or later, or else with
/// the newest file.
///
/// # Errors
/// If a file cannot be read.
pub fn read_since(
    directory: &Path,
    since: SystemTime,
    mut take: impl FnMut(String) -> bool,
) -> Result<(), DurableError> {
    let mut files = list(directory, SUFFIX)?;
    let newest = files.pop();
    let is_older =
        |path: &PathBuf| fs::metadata(path).and_then(|file| file.modified()).is_ok_and(|at| at < since);
    for path in files.into_iter().skip_while(is_older).chain(newest) {
        let mut wanted = true;
        for_each_line(&path, |line| {
            wanted = take(line);
            wanted
        })?;
        if !wanted {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use sitegate_protocol::Now;

    use super::*;
    use crate::chain::verify;
    use crate::content::{Content, Nothing};

    fn draft(ticket: &str, text: String) -> Draft {
        Draft::about(ticket, text, Content::Flapping(Nothing {}))
    }

    fn whole(directory: &Path) -> String {
        let mut text = String::new();
        read_all(directory, |line| {
            text += &line;
            text += "\n";
            true
        })
        .unwrap();
        text
    }

    fn fill(files: &mut Files, count: u64, padding: usize) {
        for i in 0..count {
            let ticket = if i % 2 == 0 { "even" } else { "odd" };
            files.append([draft(ticket, "x".repeat(padding))], Moment::new(Now::default())).unwrap();
        }
    }

    #[test]
    fn goes_on_where_it_ended_even_if_cut_short() {
        let directory = tempfile::tempdir().unwrap();
        fill(&mut Files::open(directory.path()).unwrap(), 3, 10);
        let path = list(directory.path(), SUFFIX).unwrap().pop().unwrap();
        let mut file = File::options().append(true).open(&path).unwrap();
        file.write_all(b"{\"seq\":4,\"at\":\"20").unwrap();
        fill(&mut Files::open(directory.path()).unwrap(), 2, 10);
        let text = whole(directory.path());
        assert_eq!(verify(text.lines()), Ok(5));
    }

    #[test]
    fn file_of_a_later_format_is_unchanged() {
        let directory = tempfile::tempdir().unwrap();
        fill(&mut Files::open(directory.path()).unwrap(), 3, 10);
        let path = list(directory.path(), SUFFIX).unwrap().pop().unwrap();
        let later = whole(directory.path()).replace("\"sitegate-journal\":1", "\"sitegate-journal\":2");
        fs::write(&path, &later).unwrap();
        fill(&mut Files::open(directory.path()).unwrap(), 2, 10);
        assert_eq!(fs::read_to_string(&path).unwrap(), later);
        assert!(verify(later.lines()).unwrap_err().why.to_string().contains("a later version"));
    }

    #[test]
    fn goes_on_after_a_disk_that_took_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let mut files = Files::open(directory.path()).unwrap();
        fill(&mut files, 2, 10);
        let only_read = File::open(&files.path).unwrap();
        let good = std::mem::replace(&mut files.file, only_read);
        assert!(files.append([draft("db", String::new())], Moment::new(Now::default())).is_err());
        assert_eq!(files.seq(), 2);
        files.file = good;
        fill(&mut files, 1, 10);
        assert_eq!(verify(whole(directory.path()).lines()), Ok(3));
    }

    #[test]
    fn rotation_bounds_the_size_and_keeps_the_chain() {
        let directory = tempfile::tempdir().unwrap();
        let padding = 200_000;
        let per_file = FILE_BYTES_MAX / padding as u64 + 1;
        let mut files = Files::open(directory.path()).unwrap();
        let count = per_file * (FILES_MAX as u64 + 3);
        fill(&mut files, count, padding);
        assert_eq!(list(directory.path(), SUFFIX).unwrap().len(), FILES_MAX);
        let text = whole(directory.path());
        assert!(verify(text.lines()).unwrap() < count);

        let odd = read_newest(directory.path(), Some("odd"), 20).unwrap();
        let seqs: Vec<u64> = odd.iter().map(|entry| entry.seq).collect();
        let last_odd = count - count % 2;
        assert_eq!(seqs, (0..20).rev().map(|i| last_odd - 2 * i).collect::<Vec<_>>());
    }

    #[test]
    fn a_file_that_was_hardly_begun_does_not_break_the_chain() {
        let directory = tempfile::tempdir().unwrap();
        let path = |seq: u64| directory.path().join(format!("{seq:012}.jsonl"));
        let mut files = Files::open(directory.path()).unwrap();
        fill(&mut files, 2, 1);
        fs::write(path(3), heading(files.last) + "\n").unwrap();
        File::create(path(4)).unwrap();
        fill(&mut Files::open(directory.path()).unwrap(), 2, 1);
        assert_eq!(verify(whole(directory.path()).lines()), Ok(4));
        assert!(path(3).exists() && !path(4).exists());
    }

    #[test]
    fn foreign_files_are_kept() {
        let directory = tempfile::tempdir().unwrap();
        let foreign = directory.path().join("000000000007.jsonl");
        fs::write(&foreign, "garbage\n").unwrap();
        fill(&mut Files::open(directory.path()).unwrap(), 2, 1);
        assert_eq!(read_newest(directory.path(), None, 10).unwrap()[0].seq, 8);
        assert_eq!(fs::read(&foreign).unwrap(), b"garbage\n");
    }
}

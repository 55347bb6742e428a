//! The durable state: one append-only file, because arming thousands of tickets at once must cost one sync
//! and not thousands.
//!
//! Each line is a batch of records that were synced together: the CRC-32 of the rest in hexadecimal, a space,
//! JSON. A last line that is incomplete or damaged was never acknowledged (a crash hit its write) and is cut
//! off; damage anywhere else is [`Loaded::corrupt`]. The newest record of a resource counts. When the file
//! has grown, it is rewritten as a whole.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize, Serializer};
use sitegate_fence_client::wire::{Name, Receipt, Token};
use sitegate_host::durable::{self, DurableError};
use sitegate_host::format;
use sitegate_host::modes::PRIVATE_FILE;
use sitegate_types::Table;

use sitegate_deadman::Record;

/// The name of the file in the state directory.
pub const FILE_NAME: &str = "journal";
/// Begins the first line. The format follows, and then the boot of the machine in which the file was begun.
const HEADER: &str = "sitegate-fenced journal ";
const FORMAT: u32 = 2;
/// The journal is compacted when it is longer than this, in bytes, and twice as long as after its last
/// compaction.
const REWRITE_BYTES: u64 = 1024 * 1024;
/// How many receipts are kept beyond the last one of each resource, for `history`.
pub const RECEIPTS_KEPT: usize = 200;

/// The open journal.
#[derive(Debug)]
pub struct Journal {
    path: PathBuf,
    /// `None` while the state on disk is unknown. A repeated sync could report a false success, so the next write replaces
    /// the file.
    file: Option<File>,
    length: u64,
    rewritten_length: u64,
    records: Table<Name, Record>,
    receipts: VecDeque<Receipt>,
    /// The id of the current boot.
    boot: Arc<str>,
    boots: Boots,
}

/// For each open token, the boot in which it was first recorded.
pub type Boots = Table<Name, (Token, Arc<str>)>;

/// The content of the journal in the state directory.
#[derive(Debug)]
pub struct Loaded {
    /// The newest record of each resource.
    pub records: BTreeMap<Name, Record>,
    /// The last receipts, oldest first.
    pub receipts: VecDeque<Receipt>,
    /// Shows whether the machine has rebooted since each token was armed.
    pub boots: Boots,
    /// The boot in which the journal was last rewritten, if its header is readable. Only that boot has armed
    /// anything since.
    pub begun: Option<String>,
    /// Whether there was no journal at all.
    pub missing: bool,
    /// Whether an unacknowledged last line was cut off.
    pub torn: bool,
    /// The damage, if there is any, with the name under which the damaged file was kept. `records` has those
    /// that could still be read.
    pub corrupt: Option<String>,
}

/// One record of a batch.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry<N = Name, B = String, R = Receipt> {
    resource: N,
    open: Option<Token>,
    /// The boot in which `open` was first recorded.
    #[serde(default = "Option::default", skip_serializing_if = "Option::is_none")]
    boot: Option<B>,
    receipt: Option<R>,
}

/// Reads the journal in `dir`. A damaged one is kept under another name for inspection.
///
/// # Errors
/// If the file exists but cannot be read, or has a later format, which is `InvalidData`. Such a file must not
/// be replaced.
pub fn load(dir: &Path) -> Result<Loaded, DurableError> {
    let path = dir.join(FILE_NAME);
    let Some(bytes) = durable::read(&path)? else { return Ok(Loaded::empty()) };
    format::check(&bytes, HEADER, FORMAT).map_err(|later| DurableError::on("read", &path)(later.into()))?;
    let mut loaded = parse(&bytes);
    if let Some(what) = loaded.corrupt.take() {
        let kept = path.with_extension("corrupt");
        loaded.corrupt = Some(match durable::write_with_mode(&kept, &bytes, PRIVATE_FILE) {
            Ok(()) => format!("{what}; the damaged file is kept as {}", kept.display()),
            Err(error) => format!("{what}; the damaged file is lost: {error}"),
        });
    }
    Ok(loaded)
}

impl Journal {
    /// Replaces the journal in `dir` with the state that was [`load`]ed and perhaps amended. `boot` is the
    /// current boot.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn begin(dir: &Path, loaded: &Loaded, boot: &str) -> Result<Self, DurableError> {
        let mut journal = Self::unwritten(dir, loaded, boot);
        journal.rewrite().map(|()| journal)
    }

    /// Like [`begin`](Self::begin), but leaves the replacement to the first [`append`](Self::append).
    pub(crate) fn unwritten(dir: &Path, loaded: &Loaded, boot: &str) -> Self {
        let records: Table<_, _> =
            loaded.records.iter().map(|(name, record)| (name.clone(), record.clone())).collect();
        let receipts = loaded.receipts.clone();
        let boot = Arc::from(boot);
        let mut boots = loaded.boots.clone();
        for (resource, record) in &records {
            note_boot(&mut boots, resource, record, &boot);
        }
        let path = dir.join(FILE_NAME);
        Self { path, file: None, length: 0, rewritten_length: 0, records, receipts, boot, boots }
    }

    /// Whether the file has all records.
    pub(crate) const fn is_written(&self) -> bool {
        self.file.is_some()
    }

    /// A journal whose next write finds the disk full.
    #[cfg(test)]
    pub(crate) fn on_full_disk(dir: &Path) -> Self {
        let mut journal = Self::begin(dir, &Loaded::empty(), "this boot").unwrap();
        journal.file = append_to(Path::new("/dev/full")).ok();
        journal
    }

    /// A journal whose writes hang until the returned pipe is read.
    #[cfg(test)]
    pub(crate) fn on_hanging_disk(dir: &Path) -> (Self, io::PipeReader) {
        let mut journal = Self::begin(dir, &Loaded::empty(), "this boot").unwrap();
        let (read, write) = io::pipe().unwrap();
        let mut file = File::from(std::os::fd::OwnedFd::from(write));
        rustix::io::ioctl_fionbio(&file, true).unwrap();
        while file.write(&[0; 4096]).is_ok() {}
        rustix::io::ioctl_fionbio(&file, false).unwrap();
        journal.file = Some(file);
        (journal, read)
    }

    /// Adds a batch. On success all of it would survive a power failure.
    ///
    /// # Errors
    /// If writing or syncing fails. The batch may be on disk all the same, or get there with a later one.
    pub fn append<'a>(
        &mut self,
        records: impl Iterator<Item = (&'a Name, &'a Record)> + Clone,
    ) -> Result<(), DurableError> {
        for (resource, record) in records.clone() {
            note_boot(&mut self.boots, resource, record, &self.boot);
        }
        let mut line = Vec::new();
        add_batch(&mut line, records.clone(), &self.boots);
        records.for_each(|(resource, record)| self.remember(resource, record));
        let Some(mut file) = self.file.take() else { return self.rewrite() };
        file.write_all(&line).map_err(DurableError::on("write", &self.path))?;
        file.sync_data().map_err(DurableError::on("sync", &self.path))?;
        self.file = Some(file);
        self.length += line.len() as u64;
        if self.length > REWRITE_BYTES && self.length > 2 * self.rewritten_length {
            self.rewrite()?;
        }
        Ok(())
    }

    fn remember(&mut self, resource: &Name, record: &Record) {
        let before = self.records.insert(resource.clone(), record.clone()).and_then(|r| r.receipt);
        if let Some(receipt) = &record.receipt
            && before.as_ref() != Some(receipt)
        {
            keep_receipt(&mut self.receipts, receipt);
        }
    }

    fn rewrite(&mut self) -> Result<(), DurableError> {
        let text = whole(&self.boot, &self.records, &self.receipts, &self.boots);
        self.file = None;
        durable::write_with_mode(&self.path, &text, PRIVATE_FILE)?;
        self.file = Some(append_to(&self.path)?);
        self.length = text.len() as u64;
        self.rewritten_length = self.length;
        Ok(())
    }
}

impl Loaded {
    /// The state without a journal.
    #[must_use]
    pub fn empty() -> Self {
        Self {
            records: BTreeMap::new(),
            receipts: VecDeque::new(),
            boots: Boots::new(),
            begun: None,
            missing: true,
            torn: false,
            corrupt: None,
        }
    }
}

fn append_to(path: &Path) -> Result<File, DurableError> {
    File::options().append(true).open(path).map_err(DurableError::on("open", path))
}

/// Parses the bytes of a journal.
#[must_use]
pub fn parse(bytes: &[u8]) -> Loaded {
    let mut loaded = Loaded { missing: false, ..Loaded::empty() };
    let Some((begun, batches)) = parse_header(bytes) else {
        // The header is written with the whole file, by a rename: it is never torn.
        loaded.corrupt = Some("the journal's header is invalid".to_owned());
        return loaded;
    };
    loaded.begun = Some(begun);
    let lines: Vec<&[u8]> = batches.split_inclusive(|b| *b == b'\n').collect();
    let mut last_boot: Option<Arc<str>> = None;
    for (index, line) in lines.iter().enumerate() {
        match parse_batch(line) {
            Ok(entries) => {
                for Entry { resource, open, boot, receipt } in entries {
                    let receipt = receipt.map(Arc::new);
                    let known = loaded.records.get(&resource).and_then(|r| r.receipt.as_ref());
                    if let Some(new) = receipt.as_ref().filter(|new| known != Some(new)) {
                        keep_receipt(&mut loaded.receipts, new);
                    }
                    // Thousands of entries name the same boot, and share one string.
                    let boot = boot.map(|boot| {
                        last_boot.take_if(|last| **last != boot);
                        Arc::clone(last_boot.get_or_insert_with(|| boot.into()))
                    });
                    match open.zip(boot) {
                        Some(known) => loaded.boots.insert(resource.clone(), known),
                        None => loaded.boots.remove(&resource),
                    };
                    loaded.records.insert(resource, Record { open, receipt });
                }
            }
            Err(_) if index + 1 == lines.len() => loaded.torn = true,
            // Line 1 is the header.
            Err(error) => loaded.corrupt = Some(format!("line {} is damaged: {error}", index + 2)),
        }
    }
    loaded
}

/// The boot in the header line, and the rest of the file.
fn parse_header(bytes: &[u8]) -> Option<(String, &[u8])> {
    let rest = bytes.strip_prefix(format!("{HEADER}{FORMAT} ").as_bytes())?;
    let (boot, batches) = rest.split_at(rest.iter().position(|b| *b == b'\n')?);
    // No checksum covers the header. If its newline were corrupted, the next line would be taken for part of
    // the boot's id.
    let boot = str::from_utf8(boot).ok()?;
    let is_plain = boot.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == ' ');
    is_plain.then(|| (boot.to_owned(), &batches[1..]))
}

/// Records the boot in which a token is first seen open, which is the boot that armed it.
fn note_boot(boots: &mut Boots, resource: &Name, record: &Record, boot: &Arc<str>) {
    match record.open {
        Some(token) if boots.get(resource).is_some_and(|(known, _)| *known == token) => {}
        Some(token) => drop(boots.insert(resource.clone(), (token, Arc::clone(boot)))),
        None => drop(boots.remove(resource)),
    }
}

fn keep_receipt(receipts: &mut VecDeque<Receipt>, receipt: &Receipt) {
    // A rewritten journal repeats the last receipt of each resource.
    if receipts.contains(receipt) {
        return;
    }
    receipts.push_back(receipt.clone());
    if receipts.len() > RECEIPTS_KEPT {
        receipts.pop_front();
    }
}

fn parse_batch(line: &[u8]) -> io::Result<Vec<Entry>> {
    let damaged = |what: &str| io::Error::new(io::ErrorKind::InvalidData, what.to_owned());
    let line = line.strip_suffix(b"\n").ok_or_else(|| damaged("the line is incomplete"))?;
    let (sum, json) = line.split_at_checked(9).ok_or_else(|| damaged("the line is too short"))?;
    let sum = std::str::from_utf8(sum).ok().and_then(|s| u32::from_str_radix(s.strip_suffix(' ')?, 16).ok());
    if sum != Some(crc32fast::hash(json)) {
        return Err(damaged("its checksum is wrong"));
    }
    Ok(serde_json::from_str(str::from_utf8(json).map_err(|_| damaged("the line is not UTF-8"))?)?)
}

/// Adds a line with these records to `lines`.
fn add_batch<'a>(
    lines: &mut Vec<u8>,
    records: impl Iterator<Item = (&'a Name, &'a Record)> + Clone,
    boots: &Boots,
) {
    let start = lines.len();
    lines.extend_from_slice(b"00000000 ");
    serde_json::to_writer(&mut *lines, &Batch { records, boots })
        .expect("names, numbers and text can be written as JSON");
    let sum = format!("{:08x}", crc32fast::hash(&lines[start + 9..]));
    lines[start..start + 8].copy_from_slice(sum.as_bytes());
    lines.push(b'\n');
}

/// Records on their way to the disk: an array of [`Entry`].
struct Batch<'a, R> {
    records: R,
    boots: &'a Boots,
}

impl<'a, R: Iterator<Item = (&'a Name, &'a Record)> + Clone> Serialize for Batch<'_, R> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.records.clone().map(|(resource, record)| {
            let boot = record.open.and_then(|_| self.boots.get(resource)).map(|(_, boot)| boot.as_ref());
            Entry { resource, open: record.open, boot, receipt: record.receipt.as_deref() }
        }))
    }
}

/// A compacted journal: first the older receipts, then the newest records.
fn whole(boot: &str, records: &Table<Name, Record>, receipts: &VecDeque<Receipt>, boots: &Boots) -> Vec<u8> {
    let past: Vec<(&Name, Record)> = receipts
        .iter()
        .map(|receipt| (&receipt.resource, Record { open: None, receipt: Some(Arc::new(receipt.clone())) }))
        .collect();
    let mut text = format!("{HEADER}{FORMAT} {boot}\n").into_bytes();
    add_batch(&mut text, past.iter().map(|(name, record)| (*name, record)), boots);
    add_batch(&mut text, records.iter(), boots);
    text
}

#[cfg(test)]
mod tests;

//! One pass, which makes the standby's directory equal to the primary's.

use std::collections::{BTreeSet, HashSet};
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use sitegate_host::clock::unix_ms;

use crate::error::{Error, On, Result, fail};
use crate::ledger::{Ledger, NO_KEY};
use crate::rsync::{self, ITEMS, Peer, Pulled, SILENCE_MAX_S, bandwidth, contents, exact};
use crate::site::{OWN, Site, put, read, remove, store};
use crate::theirs::{self, Theirs};
use crate::tree::{entry_at, make_durable, merge, move_file};
use crate::walk::{Entry, Kind, below, hash, walk};
use crate::work::{self, Passed, Work, by_path};
use crate::{kept, owners, removed, volumes};

/// How often rsync compares all files itself, in case a change has left a ctime as it was.
const AUDIT_EVERY_MS: u64 = 24 * 3600 * 1000;
/// The slowest disk that is waited for while the primary reads files for their checksums, in bytes a second.
const READ_RATE_MIN: u64 = 5 << 20;

/// The reason for a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The site is to stay in sync. It must not delete anything to make room, and leaves that to `rejoin`.
    Follow,
    /// The site is out of sync, and has the time to compare any file by content.
    Repair,
}

pub(crate) struct Pass<'p> {
    pub(crate) site: &'p Site,
    pub(crate) theirs: &'p Theirs,
    /// Where deleted and replaced files go, below the recipe's folder. Without one, the pass deletes first, so that it needs no
    /// room beyond the primary's files.
    pub(crate) folder: Option<&'static str>,
    pub(crate) purpose: Purpose,
}

/// The verb `make-room`.
pub(crate) fn make_room(site: &Site) -> Result<()> {
    if site.is_full() { Ok(()) } else { put(&site.full_file(), removed::LAST) }
}

/// The output of the running rsync.
fn changes_file(site: &Site) -> PathBuf {
    site.state.join("changes")
}

/// The bytes that the running pass has fetched.
pub(crate) fn progress(site: &Site) -> u64 {
    let in_transit: u64 = below(&site.own.join("tmp")).unwrap_or_default().iter().map(|it| it.size).sum();
    in_transit
        + rsync::items(&fs::read(changes_file(site)).unwrap_or_default()).map(|it| it.bytes).sum::<u64>()
}

fn options_digest(site: &Site) -> String {
    format!("{:x}", hash(exact(site).join("\n").as_bytes(), &[]))
}

/// Records that the directory matches the other site's under the current settings.
pub(crate) fn note_audit(site: &Site) -> Result<()> {
    put(&site.state.join("audited"), &format!("{} {}", unix_ms(), options_digest(site)))
}

/// Whether the settings have changed since the last audit, or it is old unless the site `is_hurried`.
pub(crate) fn is_audit_due(site: &Site, is_hurried: bool) -> bool {
    let is_valid = |(time, options): (&str, &str)| {
        options == options_digest(site)
            && (is_hurried || time.parse().is_ok_and(|at| unix_ms().abs_diff(at) < AUDIT_EVERY_MS))
    };
    !read(&site.state.join("audited")).is_some_and(|it| it.split_once(' ').is_some_and(is_valid))
}

/// Prepares the directory for a pass, and returns its entries.
pub(crate) fn begin(site: &Site) -> Result<Vec<Entry>> {
    volumes::remember(site)?;
    site.make_own()?;
    removed::roll_back(site)?;
    own_entries(site)
}

fn own_entries(site: &Site) -> Result<Vec<Entry>> {
    Ok(walk(&site.data, Some(&site.excludes), None)?.entries)
}

/// Fails unless the primary's files would fit in place of these.
pub(crate) fn require_room(site: &Site) -> Result<()> {
    let (peer, file) = (Peer::of(site), site.run.join("statistics"));
    let mut command = peer.rsync(SILENCE_MAX_S);
    command.args(exact(site)).args(["--dry-run", "--stats"]).stdout(File::create(&file).on("create", &file)?);
    peer.pull(command.args([peer.path("").into(), contents(&site.data)]))?;
    let total =
        |line: &str| Some(line.strip_prefix("Total file size")?.replace(|it: char| !it.is_ascii_digit(), ""));
    let needed: u64 = read(&file).and_then(|it| it.lines().find_map(total)?.parse().ok()).unwrap_or_default();
    let mut inodes = HashSet::new();
    let entries = below(&site.data)?.into_iter().filter(|it| !it.path.starts_with(b".sitegate/diverged-"));
    let once = entries.filter(|it| it.inode == 0 || inodes.insert(it.inode));
    let used: u64 = once
        .filter_map(|it| site.data.join(it.relative()).symlink_metadata().ok())
        .map(|it| it.blocks() * 512)
        .sum();
    let room = used + volumes::free_bytes(site)?;
    if needed <= room {
        return Ok(());
    }
    fail(format!(
        "the primary has {} MiB of files, and this site has room for {} MiB",
        needed.div_ceil(1 << 20),
        room >> 20
    ))
}

impl Pass<'_> {
    /// `own` are the entries from [`begin`].
    pub(crate) fn run(&self, mut own: Vec<Entry>) -> Result<Passed> {
        let Self { site, theirs, .. } = *self;
        site.forget(if self.folder.is_some() { &["tmp"] } else { &["tmp", "removed"] })?;
        let (before, is_final) = (theirs.stamp.clone(), theirs.is_final());
        let mut passed = Passed { after: before.clone(), before, is_final, is_racy: false, is_exact: false };
        let (mut ledger, mut fetched) = (Ledger::read(&site.own), Vec::new());
        let entries = theirs.entries.as_deref().unwrap_or_default();
        let mut work = Work::of(entries, &own, &ledger);
        let is_trusting = self.purpose == Purpose::Follow && work.has_much_unknown();
        let is_whole = theirs.entries.is_none()
            || self.folder.is_none()
            || is_trusting
            || work.is_mostly_new(entries.len())
            || is_audit_due(site, is_final);
        if is_whole {
            let trusted =
                HashSet::from_iter(work.unknown.iter().filter(|_| is_trusting).map(|it| it.path.clone()));
            own = self.copy_all(&own, &trusted, &mut ledger, &mut passed)?;
            work = Work::of(entries, &own, &ledger);
            // rsync has deleted what the primary lacked after the index was made.
            let there = by_path(entries);
            work.gone.retain(|it| there.contains_key(&*it.path));
        }
        if theirs.entries.is_some() && !work.is_empty() {
            fetched = self.fetch(&work, entries, &mut ledger, &mut passed)?;
        }
        let is_changed = is_whole || !work.is_empty();
        if is_changed {
            passed.after = theirs::look_once(site, false)?.stamp;
            if passed.after.promotion != passed.before.promotion {
                return fail("the primary has changed during the copy");
            }
            // Only then may the old files go, and the ledger count the new ones.
            if is_whole { volumes::sync(site) } else { make_durable(site, &Vec::from_iter(&fetched)) }?;
        }
        if is_changed && theirs.entries.is_some() {
            let listed = HashSet::<u64>::from_iter(entries.iter().map(Entry::id));
            ledger.retain(|id| listed.contains(&id));
            // On a full disk, the next pass repeats the work.
            drop(ledger.write(&site.own));
        }
        if is_whole {
            note_audit(site)?;
        }
        let has_arrived = |it: &&Entry| ledger.pair(it.id()).is_some_and(|pair| pair.contains(&it.key));
        let is_ready =
            owners::compare(site, &BTreeSet::from_iter(own.iter().chain(&fetched).map(|it| it.local.owner)))?;
        passed.is_exact =
            theirs.entries.is_some() && is_ready && !is_whole && work.owed.iter().all(has_arrived);
        self.conclude().map(|()| passed)
    }

    fn conclude(&self) -> Result<()> {
        let file = self.site.own.join("serial");
        match &self.theirs.serial {
            serial if read(&file) == *serial => {}
            Some(serial) => store(&file, serial)?,
            None => remove(&file)?,
        }
        remove(&changes_file(self.site))?;
        remove(&self.site.full_file())
    }

    /// Lets rsync compare all files by size and date, and returns the directory's new entries. Of the files that it has not
    /// fetched, only the `trusted` ones count as equal.
    fn copy_all(
        &self,
        own: &[Entry],
        trusted: &HashSet<Vec<u8>>,
        ledger: &mut Ledger,
        passed: &mut Passed,
    ) -> Result<Vec<Entry>> {
        let delete = if self.folder.is_some() { "--delete-delay" } else { "--delete-before" };
        let output = self.rsync(Peer::of(self.site).rsync(SILENCE_MAX_S).arg(delete), passed)?;
        let (new, now) = (rsync::paths(&output, |it| it.is_new), own_entries(self.site)?);
        let (before, after) = (by_path(own), by_path(&now));
        for entry in self.theirs.entries.iter().flatten() {
            let Some(mine) = after.get(&*entry.path) else { continue };
            let is_copied =
                mine.kind != Kind::File || new.contains(&entry.path) || !before.contains_key(&*entry.path);
            if is_copied || trusted.contains(&entry.path) {
                ledger.record(entry.id(), work::pair(entry, mine));
            }
        }
        Ok(now)
    }

    /// Does the `work`, and returns the entries that it has touched here.
    fn fetch(
        &self,
        work: &Work<'_>,
        theirs: &[Entry],
        ledger: &mut Ledger,
        passed: &mut Passed,
    ) -> Result<Vec<Entry>> {
        let site = self.site;
        work.gone.iter().rev().try_for_each(|it| self.take_away(it))?;
        // A change in a folder changes that folder's date.
        let there = by_path(theirs);
        let folders = work.gone.iter().chain(&work.owed).filter_map(|it| it.relative().parent());
        let folders = folders.filter_map(|it| there.get(it.as_os_str().as_encoded_bytes()).copied());
        let listed = BTreeSet::from_iter(work.owed.iter().copied().chain(folders).map(|it| &*it.path));
        let bytes: u64 = work.owed.iter().map(|it| it.size).sum();
        let mut command = Peer::of(site).rsync(SILENCE_MAX_S + bytes / READ_RATE_MIN);
        command.args(["--checksum", "--files-from=-", "--from0", "--ignore-missing-args", "--force", "-ii"]);
        let handled =
            rsync::paths(&self.rsync(command.stdin(rsync::list(listed.iter().copied())?), passed)?, |_| true);
        let mut touched = Vec::new();
        for entry in listed.into_iter().map(|it| there[it]) {
            passed.is_racy |= !handled.contains(&entry.path);
            if let Some(mine) = entry_at(&site.data, entry.relative())? {
                ledger.record(
                    entry.id(),
                    if handled.contains(&entry.path) { work::pair(entry, &mine) } else { [NO_KEY, mine.key] },
                );
                touched.push(mine);
            }
        }
        Ok(touched)
    }

    /// Moves a file to the pass's folder, or removes a folder that has become empty.
    fn take_away(&self, entry: &Entry) -> Result<()> {
        let path = self.site.data.join(entry.relative());
        match self.folder {
            // It stays if it is a mount point, or has got an excluded file.
            _ if entry.kind == Kind::Folder => fs::remove_dir(path).or(Ok(())),
            _ if entry_at(&self.site.data, entry.relative())?.is_none() => Ok(()),
            Some(folder) => {
                let moved = move_file(&self.site.data, entry.relative(), &self.site.own.join(folder));
                moved.or_else(|error| {
                    if volumes::free_bytes(self.site)? < 1 << 20 {
                        self.run_out_of_room()
                    } else {
                        Err(error)
                    }
                })
            }
            None => remove(&path),
        }
    }

    /// Runs `command` on the two directories, and returns its [`ITEMS`].
    fn rsync(&self, command: &mut Command, passed: &mut Passed) -> Result<Vec<u8>> {
        let (site, peer, changes) = (self.site, Peer::of(self.site), changes_file(self.site));
        command
            .args(exact(site))
            .arg(bandwidth(site))
            .args(ITEMS)
            .stdout(File::create(&changes).on("create", &changes)?);
        if let Some(folder) = self.folder {
            ["tmp", "removed"]
                .iter()
                .try_for_each(|it| fs::create_dir_all(site.own.join(it)))
                .or_else(|_| self.run_out_of_room())?;
            command.args([
                format!("--temp-dir={OWN}/tmp"),
                "--backup".to_owned(),
                format!("--backup-dir={OWN}/{folder}"),
            ]);
        } else if read(&site.full_file()).is_none() && !has_content(&kept::recent_file(site)) {
            // A large file may not fit twice. Kept files share their content with the directory's.
            command.arg("--inplace");
        }
        match peer.attempt(command.args([peer.path("").into(), contents(&site.data)]))? {
            Pulled::OutOfRoom => self.run_out_of_room()?,
            pulled => passed.is_racy |= pulled == Pulled::Racily,
        }
        fs::read(&changes).on("read", &changes)
    }

    /// Aborts the pass on a full volume.
    fn run_out_of_room(&self) -> Result<()> {
        let site = self.site;
        put(&site.full_file(), self.folder.unwrap_or_default())?;
        site.forget(&["tmp"])?;
        if self.folder == Some(removed::LAST) {
            // What the pass has deleted may be the old name of what did not fit.
            merge(&site.own.join(removed::LAST), &site.data)?;
        }
        require_room(site)?;
        let own = site.own.display();
        match self.purpose {
            Purpose::Follow => Err(Error::Cannot),
            Purpose::Repair if site.has("keep") => fail(format!(
                "no room for both the primary's files and those to be kept; save and delete {own}/kept.part and {own}/attempt"
            )),
            Purpose::Repair => fail("the volume has run out of room; trying again with less"),
        }
    }
}

fn has_content(file: &Path) -> bool {
    file.metadata().is_ok_and(|it| it.len() > 0)
}

//! The files that a copy replaces although the primary may never have had them.
//!
//! While the file `keep` has a name for them, each attempt moves them to `attempt`, from where they gather in `kept.part`. A
//! kept directory has those that never reached the primary in `missing`, and the rest in `other`.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::error::{On, Result, fail};
use crate::rsync::{Peer, SILENCE_MAX_S, bandwidth, contents, exact};
use crate::site::{IDENTIFIER, PUBLIC, Site, children, is_there, put, read, remove, replace, store};
use crate::theirs::Theirs;
use crate::tree::{files_below, merge, mirror_folders, move_file, prune};
use crate::volumes;
use crate::walk::{Entry, Kind, walk};

pub(crate) const ATTEMPT: &str = "attempt";
const OTHER: &str = "kept.part/other";

/// The list of the files that the primary may never have had. Without it, that may be any file.
pub(crate) fn recent_file(site: &Site) -> PathBuf {
    site.state.join("recent")
}

fn recent(site: &Site) -> Option<BTreeSet<PathBuf>> {
    let bytes = fs::read(recent_file(site)).ok()?;
    let paths = bytes.split(|it| *it == 0).filter(|it| !it.is_empty());
    Some(paths.map(|it| OsStr::from_bytes(it.strip_prefix(b"./").unwrap_or(it)).into()).collect())
}

/// The files among `entries` that have changed after the time `since`, in microseconds. A folder that has changed,
/// although its entries have not, may have been moved here with all that is in it.
fn changed_since(entries: &[Entry], since: i64) -> Vec<&Entry> {
    let is_moved = |it: &&Entry| {
        it.kind == Kind::Folder
            && !it.path.is_empty()
            && it.local.times.0 <= since
            && it.local.times.1 > since
    };
    let moved = BTreeSet::from_iter(entries.iter().filter(is_moved).map(Entry::relative));
    let has_changed =
        |it: &&Entry| it.local.times.1 > since || it.relative().ancestors().any(|it| moved.contains(it));
    entries.iter().filter(|it| it.kind != Kind::Folder).filter(has_changed).collect()
}

/// The contents of [`recent_file`], if they can be determined.
fn list_recent(site: &Site) -> Result<Option<Vec<u8>>> {
    let theirs = Theirs::read(site, false)?.filter(|it| it.get(IDENTIFIER) == site.data_set());
    let Some(theirs) = theirs else { return Ok(None) };
    if !site.has("stamp") {
        let has_followed = site.stamp("copied").is_some_and(|it| it.promotion == theirs.stamp.promotion);
        return Ok((has_followed && !theirs.has_crashed(site)).then(Vec::new));
    }
    let time = |serial: String| {
        Some(format!("{}s", serial.split_once(' ')?.1).parse::<jiff::SignedDuration>().ok()?.as_micros())
    };
    let Some(since) = theirs.get("inherited").and_then(time).and_then(|it| it.try_into().ok()) else {
        return Ok(None);
    };
    let entries = walk(&site.data, Some(&site.excludes), None)?.entries;
    Ok(Some(
        changed_since(&entries, since)
            .into_iter()
            .flat_map(|it| it.path.iter().copied().chain([0]))
            .collect(),
    ))
}

/// The verb `keep`. The next copy does the work.
pub(crate) fn begin(site: &Site, path: &str) -> Result<()> {
    site.make_own()?;
    if site.is_full() {
        site.forget(&["tmp", "removed"])?;
    }
    remove(&recent_file(site))?;
    list_recent(site)?.map_or(Ok(()), |list| replace(&recent_file(site), &list, PUBLIC, File::sync_data))?;
    store(
        &site.own.join("keep"),
        &format!("diverged-{}", path.rsplit(".diverged-").next().unwrap_or_default()),
    )
}

/// Makes the next pass keep every file that it replaces, unless one is keeping them already.
pub(crate) fn begin_after_crash(site: &Site) -> Result<()> {
    if !site.has("keep") {
        remove(&recent_file(site))?;
        store(&site.own.join("keep"), &jiff::Timestamp::now().strftime("diverged-%Y%m%dT%H%M%SZ"))?;
    }
    gather(site)
}

/// Collects the files that an attempt has replaced. They never overwrite the originals that an earlier attempt has collected.
pub(crate) fn gather(site: &Site) -> Result<()> {
    if site.has(ATTEMPT) {
        let other = site.own.join(OTHER);
        fs::create_dir_all(&other).on("create", &other)?;
        merge(&site.own.join(ATTEMPT), &other)?;
    }
    site.forget(&[ATTEMPT])
}

/// Before a pass that keeps nothing: keeps the recent files, and only those.
pub(crate) fn only_recent(site: &Site) -> Result<()> {
    let (other, recent) = (site.own.join(OTHER), recent(site).unwrap_or_default());
    files_below(&other)?
        .iter()
        .filter(|it| !recent.contains(*it))
        .try_for_each(|it| remove(&other.join(it)))?;
    for path in recent.iter().filter(|it| !is_there(&other.join(it)) && is_there(&site.data.join(it))) {
        mirror_folders(&site.data, path, &other)?;
        fs::hard_link(site.data.join(path), other.join(path)).on("keep", &site.data.join(path))?;
    }
    volumes::sync(site)
}

/// Moves the recent files that the directory now lacks to `missing`. An empty one may have lost its content in a crash.
fn sort(site: &Site) -> Result<()> {
    let (other, recent) = (site.own.join(OTHER), recent(site));
    for path in
        files_below(&other)?.iter().filter(|it| recent.as_ref().is_none_or(|recent| recent.contains(*it)))
    {
        let kept = other.join(path).symlink_metadata().on("read", &other.join(path))?;
        match site.data.join(path).symlink_metadata() {
            Ok(now) if (now.dev(), now.ino()) == (kept.dev(), kept.ino()) => remove(&other.join(path))?,
            Err(_) if kept.len() > 0 => move_file(&other, path, &site.own.join("kept.part/missing"))?,
            _ => {}
        }
    }
    prune(&other)
}

/// Gives the gathered files the name in `keep`, or drops them if there is none.
pub(crate) fn finish(site: &Site) -> Result<()> {
    gather(site)?;
    if let Some(name) = read(&site.own.join("keep")) {
        let (part, note) = (site.own.join("kept.part"), Path::new(".sitegate-note"));
        sort(site)?;
        let count = files_below(&part)?.iter().filter(|it| *it != note).count();
        if count > 0 {
            put(&part.join(note), &format!("{count} file{}", if count == 1 { "" } else { "s" }))?;
            fs::rename(&part, site.own.join(name)).on("rename", &part)?;
        }
    }
    site.forget(&["kept.part", "keep"])?;
    remove(&recent_file(site))?;
    volumes::sync(site)
}

/// Puts back what the interrupted first pass after the primary's crash has taken away.
pub(crate) fn put_back(site: &Site) -> Result<()> {
    gather(site)?;
    merge(&site.own.join(OTHER), &site.data)?;
    finish(site)
}

/// The verb `restore`: brings the folders `missing` of both sites back to the primary.
pub(crate) fn restore(site: &Site) -> Result<()> {
    site.make_own()?;
    let restoring = site.own.join("restoring");
    remove(&restoring)?;
    // Only root may enter this folder. rsync changes the mode of its target, so that is a subfolder.
    DirBuilder::new().mode(0o700).create(&restoring).on("create", &restoring)?;
    let restored = restore_through(site, &restoring.join("kept"));
    remove(&restoring).and(restored)
}

fn restore_through(site: &Site, folder: &Path) -> Result<()> {
    let (peer, only) =
        (Peer::of(site), ["--include=/diverged-*/", "--include=/diverged-*/missing/***", "--exclude=*"]);
    let sources = [
        (peer.rsync(SILENCE_MAX_S), peer.path(".sitegate/").into()),
        (Command::new("rsync"), contents(&site.own)),
    ];
    for (mut command, source) in sources {
        peer.pull(
            command.args(only).args(exact(site)).arg(bandwidth(site)).args([source, contents(folder)]),
        )?;
    }
    let found =
        Vec::from_iter(children(folder).into_iter().map(|it| it.join("missing")).filter(|it| it.is_dir()));
    if found.is_empty() {
        return fail("no kept directory has files that never reached the primary");
    }
    found.iter().rev().try_for_each(|it| merge(it, &site.data))?;
    volumes::sync(site)
}

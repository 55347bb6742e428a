//! The files that recent passes have deleted, in a folder for each pass. A promotion puts them back.
//!
//! A file that one walk misses may have been renamed meanwhile, or its volume may be gone. So its deletion counts only after
//! a pass that has begun under a later stamp, and in which nothing has vanished.

use std::fs;
use std::path::Path;

use crate::error::{On, Result};
use crate::site::{Site, children, is_there, remove, set_flag, sync};
use crate::stamp::Stamp;
use crate::tree::{entry_at, files_below, merge, move_file, prune};
use crate::walk::{Kind, below};
use crate::work::Passed;

/// The folder of the running pass, which also has the files that it has replaced.
pub(crate) const LAST: &str = "removed/last";
/// For how many stamps a deletion stays unconfirmed while files vanish in every pass. There are ten in `max-lag`.
const UNCONFIRMED_MAX: u64 = 40;

pub(crate) fn has_unconfirmed(site: &Site) -> bool {
    !children(&site.own.join("removed")).is_empty()
}

/// If this host has crashed in a pass, the files of that pass may be empty. This puts back those that they have replaced.
pub(crate) fn roll_back(site: &Site) -> Result<()> {
    let (folder, has_passed) = (site.own.join(LAST), site.run.join("has-passed"));
    if !has_passed.exists() {
        for old in below(&folder)?.iter().filter(|it| it.kind == Kind::File) {
            if entry_at(&site.data, old.relative())?.is_some_and(|it| it.kind == Kind::File) {
                move_file(&folder, old.relative(), &site.data)?;
            }
        }
    }
    set_flag(&has_passed, true)
}

/// Undoes the deletions that nothing has confirmed, the newest first. A duplicate is better than a loss.
pub(crate) fn undelete(site: &Site) -> Result<()> {
    roll_back(site)?;
    children(&site.own.join("removed")).iter().rev().try_for_each(|folder| merge(folder, &site.data))?;
    site.forget(&["removed"])
}

/// Whether `passed` confirms the deletions in the folder `name`, which is made of a time and a stamp.
fn is_confirmed(name: &str, passed: &Passed) -> bool {
    let Some((count, promotion)) = name.split_once('.').and_then(|(_, stamp)| stamp.split_once('.')) else {
        return false;
    };
    let count = count.parse().ok().filter(|_| promotion == passed.before.promotion).unwrap_or(0);
    passed.before.count > count + if passed.is_racy { UNCONFIRMED_MAX } else { 0 }
}

/// Drops the deletions that `passed` has confirmed, and files its own.
pub(crate) fn confirm(site: &Site, passed: &Passed) -> Result<()> {
    let (all, last) = (site.own.join("removed"), site.own.join(LAST));
    if !has_unconfirmed(site) {
        return Ok(());
    }
    // Nothing changes at a demoted primary.
    if passed.is_final && !passed.is_racy {
        return remove(&all).and_then(|()| sync(&site.own));
    }
    let name = |folder: &Path| folder.file_name().unwrap_or_default().to_string_lossy().into_owned();
    children(&all).iter().filter(|it| is_confirmed(&name(it), passed)).try_for_each(|it| remove(it))?;
    for replaced in files_below(&last)?.iter().filter(|it| is_there(&site.data.join(it))) {
        remove(&last.join(replaced))?;
    }
    prune(&last)?;
    if last.exists() {
        let Stamp { promotion, count } = &passed.after;
        fs::rename(
            &last,
            all.join(format!("{}.{count}.{promotion}", jiff::Timestamp::now().as_nanosecond())),
        )
        .on("rename", &last)?;
    }
    sync(&all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deletion_needs_a_later_stamp_and_a_calm_pass() {
        for (name, count, is_racy, expected) in [
            ("1.7.p", 7, false, false),
            ("1.7.p", 8, false, true),
            ("1.7.p", 47, true, false),
            ("1.7.p", 48, true, true),
            ("1.7.earlier", 1, false, true),
            ("last", 99, false, false),
        ] {
            let before = Stamp { promotion: "p".into(), count };
            let passed = Passed { after: before.clone(), before, is_racy, is_final: false, is_exact: true };
            assert_eq!(is_confirmed(name, &passed), expected, "{name} at {count}");
        }
    }
}

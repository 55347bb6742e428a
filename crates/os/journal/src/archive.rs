//! What outlives the journal's files: first what explains changes of holders, and in the end only drills.
//!
//! A file is thinned out into a file with the same number and another suffix. Its lines lose their hashes, since the chain
//! has gaps. Each tier has a bound of its own, so that a flapping link never displaces a drill.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use sitegate_host::durable::{self, DurableError};
use sitegate_host::modes::PRIVATE_FILE;

use crate::entry::Entry;
use crate::lines::{SUFFIX, for_each_line, list};

struct Tier {
    suffix: &'static str,
    bytes_max: u64,
    /// Gets a line's kind, and the line.
    keeps: fn(&str, &str) -> bool,
}

/// The tiers, from the newest entries to the oldest.
const TIERS: [Tier; 2] = [
    Tier { suffix: ".leases", bytes_max: 32 << 20, keeps: explains_leases },
    Tier { suffix: ".drills", bytes_max: 4 << 20, keeps: |kind, _| matches!(kind, "drill" | "drilled") },
];

fn explains_leases(kind: &str, line: &str) -> bool {
    match kind {
        "vote" => [r#""register":"ownership/"#, r#""register":"standby/"#].iter().any(|it| line.contains(it)),
        "problem-began" | "problem-ended" => {
            [r#""id":"service-down""#, r#""id":"ticket-not-running""#].iter().any(|it| line.contains(it))
        }
        "candidate" | "parked" | "held" | "fencing" | "receipt" | "renewal-gap" | "peer-started"
        | "clock-off" | "check-failed" => false,
        _ => true,
    }
}

/// Replaces the journal's `file` by what the archive keeps of it. A file whose copy cannot be written stays.
pub(crate) fn take(directory: &Path, file: &Path) -> Result<(), DurableError> {
    let mut leaving = vec![file.to_owned()];
    for tier in &TIERS {
        leaving.iter().try_for_each(|file| thin(file, tier))?;
        leaving = beyond_bound(directory, tier)?;
    }
    leaving.iter().try_for_each(|file| fs::remove_file(file).map_err(DurableError::on("remove", file)))
}

fn thin(file: &Path, tier: &Tier) -> Result<(), DurableError> {
    let mut kept = String::new();
    for_each_line(file, |line| {
        if Entry::kind_in(&line).is_some_and(|kind| (tier.keeps)(kind, &line)) {
            kept.extend(line.rsplit_once(r#","hash":""#).map_or([&*line, "\n"], |(rest, _)| [rest, "}\n"]));
        }
        true
    })?;
    if !kept.is_empty() {
        durable::write_with_mode(&file.with_extension(&tier.suffix[1..]), kept.as_bytes(), PRIVATE_FILE)?;
    }
    fs::remove_file(file).map_err(DurableError::on("remove", file))
}

/// The oldest files of `tier`, without which it fits its bound.
fn beyond_bound(directory: &Path, tier: &Tier) -> Result<Vec<PathBuf>, DurableError> {
    let (mut files, mut bytes) = (list(directory, tier.suffix)?, 0);
    while let Some(newest) = files.last() {
        bytes += fs::metadata(newest).map_err(DurableError::on("read", newest))?.len();
        if bytes > tier.bytes_max {
            break;
        }
        files.pop();
    }
    Ok(files)
}

/// Passes the archive's lines to `take`, oldest first, for as long as that returns true. It skips files that were written
/// before `since`.
///
/// # Errors
/// If a file cannot be read.
pub fn read(
    directory: &Path,
    since: SystemTime,
    mut take: impl FnMut(String) -> bool,
) -> Result<(), DurableError> {
    let mut all = list(directory, SUFFIX)?;
    let journal_files = all.len();
    for tier in &TIERS {
        // A crash may have left a file beside its thinner copy.
        let mut files = list(directory, tier.suffix)?;
        files.retain(|file| all.first().is_none_or(|it| file.file_stem() < it.file_stem()));
        all.splice(..0, files);
    }
    all.truncate(all.len() - journal_files);
    let is_older =
        |path: &PathBuf| fs::metadata(path).and_then(|it| it.modified()).is_ok_and(|at| at < since);
    let mut is_wanted = true;
    for file in all.iter().filter(|it| !is_older(it)) {
        for_each_line(file, |line| {
            is_wanted = take(line);
            is_wanted
        })?;
        if !is_wanted {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(kind: &str, text: &str) -> String {
        format!(r#"{{"detail":{{}},"kind":"{kind}","text":"{text}","ticket":null,"hash":"00"}}"#) + "\n"
    }

    fn kinds(directory: &Path) -> Vec<String> {
        let mut kinds = Vec::new();
        read(directory, SystemTime::UNIX_EPOCH, |line| {
            assert!(line.ends_with(r#""ticket":null}"#));
            kinds.extend(Entry::kind_in(&line).map(str::to_owned));
            true
        })
        .unwrap();
        kinds
    }

    #[test]
    fn a_flapping_link_displaces_no_drill() {
        let directory = tempfile::tempdir().unwrap();
        let archive = |number: u64, text: &str| {
            let file = directory.path().join(format!("{number:012}.jsonl"));
            fs::write(&file, text).unwrap();
            take(directory.path(), &file).unwrap();
        };
        archive(1, &["drill", "renewal-gap", "acquired"].map(|kind| line(kind, "")).concat());
        assert_eq!(kinds(directory.path()), ["drill", "acquired"]);
        let flaps = line("groups", &"x".repeat(200_000)).repeat(10);
        (2..20).for_each(|number| archive(number, &flaps));
        assert_eq!(kinds(directory.path())[..2], ["drill", "groups"]);
        let bytes: u64 =
            fs::read_dir(&directory).unwrap().map(|it| it.unwrap().metadata().unwrap().len()).sum();
        assert!(bytes <= TIERS[0].bytes_max);
    }

    #[test]
    fn a_crash_before_a_removal_repeats_no_entry() {
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str| directory.path().join(name);
        let thinned = line("drill", "").replace(r#","hash":"00""#, "");
        for name in ["000000000001.drills", "000000000001.leases", "000000000005.leases"] {
            fs::write(file(name), &thinned).unwrap();
        }
        fs::write(file("000000000005.jsonl"), line("drill", "")).unwrap();
        assert_eq!(kinds(directory.path()), ["drill"]);
        take(directory.path(), &file("000000000005.jsonl")).unwrap();
        assert_eq!(kinds(directory.path()), ["drill", "drill"]);
    }
}

//! The format of the lease files, and the assignment of resources to them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use sitegate_deadman::Lease;
use sitegate_fence_client::wire::{Activity, Boot, CohortId, Deadline, Incarnation, Name, Raw, Token};

/// The beginning of the file with the boot id. The number of its format follows.
pub(super) const HEADER: &str = "sitegate-leases-";
/// The format that is written.
pub(super) const FORMAT: u32 = 2;
/// The format in which the file with the boot id holds the leases themselves, without cohorts. It is only
/// read.
pub(super) const FORMAT_ONE_FILE: u32 = 1;

pub(super) type Cohorts = BTreeMap<CohortId, Deadline>;

/// The number of the file that has a resource's lease. Names that differ only in their last two characters
/// share a file: bulk changes mostly affect such neighbours, and then write few files.
pub(super) fn bucket_of(resource: &Name) -> u8 {
    let name = resource.as_str().as_bytes();
    name[..name.len().saturating_sub(2)]
        .iter()
        .fold(0, |sum: u8, byte| sum.wrapping_mul(31).wrapping_add(*byte))
}

pub(super) fn bucket_path(path: &Path, bucket: u8) -> PathBuf {
    directory(path).join(format!("{bucket:02x}"))
}

/// The directory of the lease files.
pub(super) fn directory(path: &Path) -> PathBuf {
    path.with_extension("d")
}

pub(super) fn line(name: &Name, lease: &Lease) -> String {
    let Lease { token, incarnation, deadline, cohort, activity } = lease;
    let Deadline { boot: Boot(boot_ns), raw: Raw(raw_ns) } = deadline;
    let cohort = cohort.map(|id| format!(" {}", id.0)).unwrap_or_default();
    format!("{name} {token} {incarnation} {boot_ns} {raw_ns} {}{cohort}\n", word(activity))
}

pub(super) fn parse(line: &str, cohorts: &Cohorts) -> Option<(Name, Lease)> {
    let mut words = line.split(' ');
    let name = Name::new(words.next()?).ok()?;
    let token = Token(number(&mut words)?);
    let incarnation = Incarnation(number(&mut words)?);
    let own = parse_deadline(&mut words)?;
    let activity = activity(words.next()?)?;
    let cohort = words.next().map(|word| word.parse().map(CohortId)).transpose().ok()?;
    let deadline = cohort.and_then(|id| cohorts.get(&id)).copied().unwrap_or(own);
    words.next().is_none().then_some((name, Lease { token, incarnation, deadline, cohort, activity }))
}

pub(super) fn parse_deadline<'w>(words: &mut impl Iterator<Item = &'w str>) -> Option<Deadline> {
    Some(Deadline { boot: Boot(number(words)?), raw: Raw(number(words)?) })
}

pub(super) fn number<'w>(words: &mut impl Iterator<Item = &'w str>) -> Option<u64> {
    words.next()?.parse().ok()
}

fn word(activity: &Activity) -> &'static str {
    match activity {
        Activity::Idle => "idle",
        Activity::Starting => "starting",
        Activity::Started => "started",
        Activity::Stopping => "stopping",
        Activity::Stopped => "stopped",
        Activity::Failed(_) => "failed",
        Activity::Interrupted => "interrupted",
    }
}

fn activity(word: &str) -> Option<Activity> {
    Some(match word {
        "idle" => Activity::Idle,
        "starting" => Activity::Starting,
        "started" => Activity::Started,
        "stopping" => Activity::Stopping,
        "stopped" => Activity::Stopped,
        "failed" => Activity::Failed("before sitegate-fenced was restarted".to_owned()),
        "interrupted" => Activity::Interrupted,
        _ => return None,
    })
}

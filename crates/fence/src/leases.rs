//! The published leases, in the runtime directory: read by the next start of the daemon, and by every keeper before it starts a
//! program (docs/guarantees.md, "The fence daemon", 2).
//!
//! `leases` bears the boot id and the deadlines of cohorts: what each heartbeat changes is this one small file. What is armed stands
//! in `leases.d`, in files by the names of resources, so that whoever asks for one reads few others.
//!
//! ```text
//! leases         sitegate-leases-2 BOOT_ID
//!                COHORT BOOT_NS RAW_NS
//! leases.d/XX    RESOURCE TOKEN INCARNATION BOOT_NS RAW_NS ACTIVITY [COHORT]
//! ```
//!
//! A cohort's deadline stands for that of each resource in it; where there is none yet, the resource's own is good, and no later. So
//! files are replaced one by one, those in `leases.d` first, and read the other way round; without `leases` nothing is armed.

use std::path::Path;

use sitegate_fence_client::wire::{Boot, CohortId, Name, Now, Raw, Token};
use sitegate_host::clock::{boot_id, boot_ns, raw_ns};
use sitegate_host::durable::{self, DurableError};

use sitegate_deadman::{Lease, Leases};

mod format;
mod publish;

use format::{Cohorts, HEADER, bucket_of, bucket_path, number, parse, parse_deadline};
pub use publish::Published;

/// The name of the file in the runtime directory.
pub const FILE_NAME: &str = "leases";

/// Now, on both clocks.
#[must_use]
pub fn now() -> Now {
    Now { boot: Boot(boot_ns()), raw: Raw(raw_ns()) }
}

/// The leases published during this boot; none if the file is missing or of another boot.
///
/// # Errors
/// If they cannot be read, or are none of ours.
pub fn read(path: &Path, boot_id: &str) -> Result<Leases, LeaseError> {
    let Some(cohorts) = read_cohorts(path, boot_id)? else { return Ok(Leases::new()) };
    let mut leases = Leases::new();
    for bucket in 0..=u8::MAX {
        for line in read_text(&bucket_path(path, bucket))?.lines() {
            leases.extend([parse(line, &cohorts).ok_or(LeaseError::Garbled)?]);
        }
    }
    Ok(leases)
}

/// Why the leases could not be read.
#[derive(Debug, thiserror::Error)]
pub enum LeaseError {
    /// A file cannot be read.
    #[error(transparent)]
    File(#[from] DurableError),
    /// It holds something else.
    #[error("the files with the leases are garbled")]
    Garbled,
}

/// Whether a program of (`resource`, `token`) may be executed now.
///
/// # Errors
/// Why not, as a sentence.
pub fn may_exec(path: &Path, resource: &Name, token: Token) -> Result<(), String> {
    let boot_id = boot_id().map_err(|error| format!("cannot read the boot id: {error}"))?;
    let lease = read_one(path, &boot_id, resource)
        .map_err(|error| format!("cannot tell whether it is armed: {error}"))?;
    let leases = lease.into_iter().collect();
    sitegate_deadman::may_exec(&leases, resource, token, now()).map_err(|barred| barred.to_string())
}

fn read_one(path: &Path, boot_id: &str, resource: &Name) -> Result<Option<(Name, Lease)>, LeaseError> {
    let Some(cohorts) = read_cohorts(path, boot_id)? else { return Ok(None) };
    let text = read_text(&bucket_path(path, bucket_of(resource)))?;
    let line = text.lines().find(|line| line.split(' ').next() == Some(resource.as_str()));
    line.map(|line| parse(line, &cohorts).ok_or(LeaseError::Garbled)).transpose()
}

/// The deadlines of cohorts; nothing if nothing is armed.
fn read_cohorts(path: &Path, boot_id: &str) -> Result<Option<Cohorts>, LeaseError> {
    let text = read_text(path)?;
    let Some((header, lines)) = text.split_once('\n') else {
        return if text.is_empty() { Ok(None) } else { Err(LeaseError::Garbled) };
    };
    let boot =
        header.strip_prefix(HEADER).and_then(|rest| rest.strip_prefix(' ')).ok_or(LeaseError::Garbled)?;
    if boot != boot_id {
        return Ok(None);
    }
    let cohort = |line: &str| {
        let mut words = line.split(' ');
        let (id, deadline) = (CohortId(number(&mut words)?), parse_deadline(&mut words)?);
        words.next().is_none().then_some((id, deadline))
    };
    let cohorts = lines.lines().map(cohort).collect::<Option<_>>();
    cohorts.ok_or(LeaseError::Garbled).map(Some)
}

fn read_text(path: &Path) -> Result<String, LeaseError> {
    String::from_utf8(durable::read(path)?.unwrap_or_default()).map_err(|_| LeaseError::Garbled)
}

#[cfg(test)]
pub(crate) mod fixture;

#[cfg(test)]
mod tests {
    use std::fs;

    use sitegate_fence_client::wire::{Activity, Deadline, Span};

    use super::fixture::lease;
    use super::*;

    fn name(name: &str) -> Name {
        Name::new(name).unwrap()
    }

    fn publish(path: &Path, boot_id: &str, leases: &Leases) -> Result<(), DurableError> {
        Published::new(path.to_owned(), boot_id.to_owned()).publish_all(leases)
    }

    #[test]
    fn come_back_on_the_same_boot_only() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE_NAME);
        assert!(read(&path, "boot").unwrap().is_empty());
        let deadline = Deadline { boot: Boot(5), raw: Raw(6) };
        let leases = Leases::from([
            (name("a"), lease(Token(259), Activity::Started, deadline)),
            (name("b"), lease(Token(259), Activity::Interrupted, deadline)),
        ]);
        publish(&path, "boot", &leases).unwrap();
        assert_eq!(read(&path, "boot").unwrap(), leases);
        assert!(read(&path, "another").unwrap().is_empty());
        fs::write(bucket_path(&path, bucket_of(&name("a"))), "a 1 x\n").unwrap();
        assert!(matches!(read(&path, "boot"), Err(LeaseError::Garbled)));
    }

    #[test]
    fn decide_at_exec() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE_NAME);
        let boot = boot_id().unwrap();
        let check = |token| may_exec(&path, &name("db"), token);
        assert!(check(Token(259)).unwrap_err().contains("not armed"));
        let ahead = now().after(Span::from_nanos(3_600_000_000_000));
        let leases = Leases::from([(name("db"), lease(Token(259), Activity::Idle, ahead))]);
        publish(&path, &boot, &leases).unwrap();
        check(Token(259)).unwrap();
        assert!(check(Token(258)).unwrap_err().contains("another token"));
        let past = Deadline { raw: Raw(1), ..ahead };
        publish(&path, &boot, &Leases::from([(name("db"), lease(Token(259), Activity::Idle, past))]))
            .unwrap();
        assert!(check(Token(259)).unwrap_err().contains("passed"));
        publish(&path, "another boot", &leases).unwrap();
        assert!(check(Token(259)).unwrap_err().contains("not armed"));
        fs::write(&path, "x").unwrap();
        assert!(check(Token(259)).unwrap_err().contains("garbled"));
        for _ in 0..2 {
            Published::new(path.clone(), boot.clone()).withdraw_all().unwrap();
        }
        assert!(check(Token(259)).is_err());
    }
}

//! Stores of earlier formats are migrated whole, at whichever step the migration is interrupted.

use std::cell::Cell;
use std::error::Error;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use rustix::process::{Signal, getpid, kill_process};
use sitegate_member::store::{Loaded, OpenError, Store};
use sitegate_protocol::Lsn;
use tempfile::TempDir;

use super::disk::{Disk, Fault, Kept};
use super::kill::{DIRECTORY, rerun};
use super::workload::{Outcome, commit_until, legacy_file, open, open_directory, owner, reopen, state};

const FORMATS: [u32; 3] = [2, 3, 4];
/// The variable with the number of steps that the child process survives.
const STEPS: &str = "SITEGATE_TEST_STEPS";
/// A migration has fewer steps than this.
const STEPS_MAX: u32 = 500;

thread_local! {
    /// Changes to the files that may still succeed.
    static STEPS_LEFT: Cell<u32> = const { Cell::new(0) };
}

fn has_step_left() -> bool {
    STEPS_LEFT.replace(STEPS_LEFT.get().saturating_sub(1)) > 0
}

/// A state directory with a store of an earlier format.
struct Legacy {
    directory: TempDir,
    bytes: Vec<u8>,
    commits: u64,
}

impl Legacy {
    fn new(format: u32) -> Self {
        let (bytes, commits) = legacy_file(format);
        let legacy = Self { directory: tempfile::tempdir().unwrap(), bytes, commits };
        fs::write(legacy.file(), &legacy.bytes).unwrap();
        legacy
    }

    fn path(&self) -> &Path {
        self.directory.path()
    }

    fn file(&self) -> PathBuf {
        self.path().join("store.redb")
    }

    fn is_untouched(&self) -> bool {
        fs::read(self.file()).unwrap() == self.bytes
    }

    fn has_leftover(&self) -> bool {
        self.path().join("store.redb.new").exists()
    }

    /// The store holds all its commits, takes one more, and is a plain database.
    fn assert_whole(&self, what: &str) {
        for commits in [self.commits, self.commits + 1] {
            let Loaded { mut store, durable, lsn } = reopen(self.path());
            assert!(lsn == Lsn(commits) && durable == state(commits), "{what}: {lsn:?}");
            assert_eq!(commit_until(&mut store, commits, commits + 1), commits + 1, "{what}");
        }
        assert!(fs::read(self.file()).unwrap().starts_with(b"redb") && !self.has_leftover(), "{what}");
    }
}

#[test]
fn every_earlier_format_opens_whole() {
    for format in FORMATS {
        Legacy::new(format).assert_whole(&format!("format {format}"));
    }
}

#[test]
fn a_symbolic_link_to_the_store_stays() {
    let legacy = Legacy::new(3);
    let directory = tempfile::tempdir().unwrap();
    let link = directory.path().join("store.redb");
    symlink(legacy.file(), &link).unwrap();
    drop(reopen(directory.path()));
    assert!(link.is_symlink() && !legacy.is_untouched());
    legacy.assert_whole("the target");
}

#[test]
#[ignore = "needs root: gives a file to another user"]
fn owner_group_and_mode_stay() {
    let legacy = Legacy::new(3);
    chown(legacy.file(), Some(4711), Some(4712)).unwrap();
    fs::set_permissions(legacy.file(), Permissions::from_mode(0o640)).unwrap();
    legacy.assert_whole("another user's store");
    let after = legacy.file().metadata().unwrap();
    assert_eq!((after.uid(), after.gid(), after.mode() & 0o7777), (4711, 4712, 0o640));
}

/// The process that is killed.
#[test]
#[ignore = "the other tests start it"]
fn migrates_until_killed() {
    let (Ok(directory), Ok(steps)) = (std::env::var(DIRECTORY), std::env::var(STEPS)) else { return };
    STEPS_LEFT.set(steps.parse().unwrap());
    let dies = || if has_step_left() { Ok(()) } else { Ok(kill_process(getpid(), Signal::KILL)?) };
    open_directory(directory.as_ref(), dies).unwrap();
}

/// Makes `migrate` fail at each of its operations in turn, and finally at none. `check` gets the disk as a
/// power cut would leave it then, and whether the migration had succeeded.
fn cut_power_at_each_operation(
    file: &[u8],
    migrate: impl Fn(Disk) -> Result<Loaded, OpenError>,
    check: impl Fn(&[u8], bool, &dyn Fn() -> String),
) {
    let last = (1..u64::from(STEPS_MAX)).find(|&operation| {
        let disk = Disk::holding(file.to_vec());
        disk.will(operation, Fault::Fails);
        let migrated = migrate(disk.clone());
        for kept in [Kept::All, Kept::Nothing, Kept::Prefix(operation), Kept::Sectors(operation)] {
            check(&disk.after_power_cut(kept), migrated.is_ok(), &|| {
                format!("operation {operation}, {kept:?}")
            });
        }
        assert!(migrated.is_ok() || disk.operations() >= operation, "{:?}", migrated.err());
        disk.operations() < operation
    });
    assert!(last > Some(10), "{last:?}");
}

/// The old file is never written, so only the state of the new one at its rename matters.
#[test]
fn a_copy_is_durable_before_it_can_replace_the_old_file() {
    for (file, commits) in [3, 4].map(legacy_file) {
        cut_power_at_each_operation(
            &[],
            |disk| Store::open_copy(&file, disk, &owner()),
            |left, is_migrated, what| {
                assert!(!is_migrated || open(left, commits, what) == Outcome::Whole, "{}", what());
            },
        );
    }
}

mod slow {
    use super::*;

    #[test]
    fn a_kill_at_any_step_loses_nothing() {
        for format in FORMATS {
            let mut before_rename = 0;
            let mut after_rename = 0;
            let survived = (0..STEPS_MAX).find(|steps| {
                let legacy = Legacy::new(format);
                let mut command = rerun("storage::migration::migrates_until_killed", legacy.path());
                let output = command.env(STEPS, steps.to_string()).output().unwrap();
                let is_killed = output.status.signal() == Some(Signal::KILL.as_raw());
                assert!(is_killed || output.status.success(), "{output:?}");
                before_rename += u32::from(is_killed && legacy.is_untouched() && legacy.has_leftover());
                after_rename += u32::from(is_killed && !legacy.is_untouched());
                legacy.assert_whole(&format!("format {format}, killed after {steps} steps"));
                !is_killed
            });
            println!("format {format}: {survived:?} steps");
            assert!(survived.is_some() && after_rename > 0, "format {format}");
            assert!(format == 2 || before_rename > 10, "format {format}: {before_rename}");
        }
    }

    #[test]
    fn a_disk_that_is_full_at_any_step_loses_nothing_and_is_named() {
        for format in FORMATS {
            let mut failed_migrations = 0;
            let succeeded = (0..STEPS_MAX).any(|steps| {
                let legacy = Legacy::new(format);
                let what = format!("format {format}, full after {steps} steps");
                STEPS_LEFT.set(steps);
                let fills = || if has_step_left() { Ok(()) } else { Err(Errno::NOSPC.into()) };
                let error = open_directory(legacy.path(), fills).err();
                if let Some(error) = &error {
                    let is_migration = matches!(error, OpenError::Migration { .. });
                    let cause = error.source().map(ToString::to_string).unwrap_or_default();
                    assert!(cause.contains("No space left on device"), "{what}: {error:?}");
                    assert!(format == 2 || is_migration == legacy.is_untouched(), "{what}: {error:?}");
                    assert!(!legacy.has_leftover(), "{what}");
                    failed_migrations += u32::from(is_migration);
                }
                legacy.assert_whole(&what);
                error.is_none()
            });
            assert!(succeeded && failed_migrations > 0, "format {format}");
        }
    }

    #[test]
    fn a_power_cut_while_a_backlog_is_merged_loses_nothing() {
        let (file, commits) = legacy_file(2);
        cut_power_at_each_operation(
            &file,
            |disk| Store::open_backend(disk, &owner()),
            |left, _, what| assert_eq!(open(left, commits, what), Outcome::Whole, "{}", what()),
        );
    }
}

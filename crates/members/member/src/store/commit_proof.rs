//! The proof that a disk has every commit: the count of commits, kept in the runtime directory under the id
//! of this boot.
//!
//! It is written after each commit and before its effects. A start finds its disk *proven* if the proof is of
//! this boot and identity, and the disk has at least as many commits: then no effect can depend on anything
//! that the disk lacks. A disk that was restored has no proof, and neither has a host after a reboot, whose
//! disk may have lost synced data. The file matters only within one boot, so it is never synced.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use sitegate_host::modes::{self, PRIVATE_FILE};
use sitegate_protocol::{Identity, Lsn};

/// The file's name in the runtime directory.
const FILE: &str = "proof";

/// The count of commits in this boot, in a file that is held open.
#[derive(Debug)]
pub struct CommitProof {
    file: File,
    path: PathBuf,
    boot_id: String,
    identity: Identity,
}

/// Withdraws the proof that an earlier process left in `runtime_dir`, if any: the member has since run on
/// another host, with another disk.
pub fn withdraw_commit_proof(runtime_dir: &Path) {
    if let Ok(file) = File::options().write(true).open(runtime_dir.join(FILE)) {
        // If this fails, the other members still detect the stale store.
        let _ = file.set_len(0);
    }
}

/// The proof cannot be read or written, by a fault of the host.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} the commit proof {}", path.display())]
pub struct CommitProofError {
    operation: &'static str,
    path: PathBuf,
    source: io::Error,
}

impl CommitProof {
    /// Opens the proof of `identity` in `directory`, for this boot.
    ///
    /// # Errors
    /// If the file can be neither opened nor made.
    pub fn open(directory: &Path, boot_id: &str, identity: Identity) -> Result<Self, CommitProofError> {
        let path = directory.join(FILE);
        modes::correct(&path, PRIVATE_FILE);
        let open = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(PRIVATE_FILE)
            .open(&path);
        match open {
            Ok(file) => Ok(Self { file, path, boot_id: boot_id.to_owned(), identity }),
            Err(source) => Err(CommitProofError { operation: "open", path, source }),
        }
    }

    /// Whether a disk with `lsn` commits has every commit.
    #[must_use]
    pub fn proves(&self, lsn: Lsn) -> bool {
        /// The most bytes to read, more than any proof has.
        const LENGTH_MAX: usize = 256;
        let mut text = [0_u8; LENGTH_MAX];
        let Ok(length) = self.file.read_at(&mut text, 0) else { return false };
        let line = text[..length].split(|byte| *byte == b'\n').next();
        let line = line.filter(|line| line.len() < length).and_then(|line| std::str::from_utf8(line).ok());
        let recorded = line.and_then(|line| line.strip_prefix(&self.heading())?.parse().ok());
        recorded.is_some_and(|recorded: u64| lsn.0 >= recorded)
    }

    /// Records that the disk has `lsn` commits. The record survives a crash of this process.
    ///
    /// # Errors
    /// If it cannot be written. An old proof may remain then, and the process must end.
    pub fn write(&self, lsn: Lsn) -> Result<(), CommitProofError> {
        // The line has a fixed length, so it overwrites the previous one completely.
        let line = format!("{}{:020}\n", self.heading(), lsn.0);
        self.file.write_all_at(line.as_bytes(), 0).map_err(|source| self.failed("write", source))
    }

    /// Removes the proof, so that the next start recovers its state from peers.
    ///
    /// # Errors
    /// If the file cannot be emptied.
    pub fn withdraw(&self) -> Result<(), CommitProofError> {
        self.file.set_len(0).map_err(|source| self.failed("withdraw", source))
    }

    fn heading(&self) -> String {
        format!("{} {:032x} ", self.boot_id, self.identity.0)
    }

    fn failed(&self, operation: &'static str, source: io::Error) -> CommitProofError {
        CommitProofError { operation, path: self.path.clone(), source }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proof_covers_only_this_boot_and_identity() {
        let directory = tempfile::tempdir().unwrap();
        let open =
            |boot: &str, identity| CommitProof::open(directory.path(), boot, Identity(identity)).unwrap();
        let proof = open("boot-1", 7);
        assert!(!proof.proves(Lsn(u64::MAX)), "nothing was proven yet");
        proof.write(Lsn(1_000_000)).unwrap();
        proof.write(Lsn(12)).unwrap();
        let again = open("boot-1", 7);
        assert!(again.proves(Lsn(12)) && again.proves(Lsn(13)) && !again.proves(Lsn(11)));
        assert!(!open("boot-2", 7).proves(Lsn(12)), "another boot");
        assert!(!open("boot-1", 8).proves(Lsn(12)), "another identity");
        again.withdraw().unwrap();
        assert!(!proof.proves(Lsn(12)));
    }

    #[test]
    fn truncated_proof_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let proof = CommitProof::open(directory.path(), "boot", Identity(1)).unwrap();
        proof.write(Lsn(120)).unwrap();
        let whole = proof.file.metadata().unwrap().len();
        for length in 0..whole {
            proof.write(Lsn(120)).unwrap();
            proof.file.set_len(length).unwrap();
            assert!(!proof.proves(Lsn(u64::MAX)), "{length} bytes");
        }
    }
}

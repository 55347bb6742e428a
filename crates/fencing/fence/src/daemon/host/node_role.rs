//! This node's role in a cluster of several. It is the *seat* if `sitegated` runs on it, and its receipts
//! then cover the whole cluster. Otherwise it is a deputy, whose receipts cover only this node.
//!
//! The daemon changes its role by re-executing itself, which is like any restart. Receipts that it gave as a
//! deputy are void from then on.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use sitegate_backend::Roster;
use sitegate_backend::program::OWN_PROGRAM;
use sitegate_deadman::Leases;
use sitegate_fence_client::wire::{Name, Token};
use sitegate_host::causes::with_causes;
use sitegate_host::durable::{self, DurableError};
use sitegate_mutant::planted;
use tracing::{error, info, warn};

use crate::journal::{Boots, Loaded};

/// The file in the runtime directory that marks this node as the seat. It does not survive a reboot.
const SEAT_FILE: &str = "seat";
/// The file in the state directory that marks the stored receipts as possibly a deputy's.
const DEPUTY_FILE: &str = "deputy";
/// The file in the runtime directory with the tokens that were armed before this machine restarted.
const RESTARTED_FILE: &str = "restarted";

/// This node's role in the current process.
#[derive(Debug)]
pub(crate) struct NodeRole {
    runtime_dir: PathBuf,
    state_dir: PathBuf,
    pub(crate) is_seat: bool,
    /// Tokens that were armed before this machine restarted, and not since.
    pub(crate) restarted: BTreeMap<Name, Token>,
    /// The role for the next process, which starts as soon as no work is pending.
    pub(crate) next: Option<bool>,
}

impl NodeRole {
    /// Reads the role that the last process left. The only node of a site is its seat.
    pub(crate) fn read(runtime_dir: &Path, state_dir: &Path, roster: &Roster) -> Result<Self, DurableError> {
        let restarted = durable::read(&runtime_dir.join(RESTARTED_FILE))?.unwrap_or_default();
        let restarted = String::from_utf8_lossy(&restarted).lines().filter_map(parse).collect();
        let is_seat = !roster.is_shared() || durable::read(&runtime_dir.join(SEAT_FILE))?.is_some();
        let runtime_dir = runtime_dir.to_path_buf();
        let state_dir = state_dir.to_path_buf();
        Ok(Self { runtime_dir, state_dir, is_seat, restarted, next: None })
    }

    /// On a seat, drops the receipts that it gave as a deputy, because they cover only one node.
    pub(crate) fn amend(&self, loaded: &mut Loaded) {
        if self.is_seat && self.state_dir.join(DEPUTY_FILE).exists() && !planted!(NodeSpeaksForCluster) {
            loaded.records.values_mut().for_each(|record| record.receipt = None);
        }
    }

    /// Records that the result of [`amend`](Self::amend) is durable.
    pub(crate) fn amended(&self) -> Result<(), DurableError> {
        let file = self.state_dir.join(DEPUTY_FILE);
        match (self.is_seat, file.exists()) {
            (true, true) => remove(&file),
            (false, false) => durable::write(&file, b""),
            _ => Ok(()),
        }
    }

    /// Whether [`amended`](Self::amended) has anything to store.
    pub(crate) fn has_changed(&self) -> bool {
        self.is_seat == self.state_dir.join(DEPUTY_FILE).exists()
    }

    /// After a reboot, a cluster node has nothing to fence: nothing runs here, and the lease may continue on
    /// other nodes. Once the seat answers, the node is armed again under the same token. If the lease is
    /// over, the seat orders a fence, which needs no second reboot.
    pub(crate) fn rejoin(&mut self, loaded: &mut Loaded, leases: &Leases, boot_id: &str) {
        for (name, token) in restarted(&loaded.boots, boot_id) {
            if leases.contains_key(&name) {
                continue;
            }
            info!(ticket = %name, "the ticket was armed before this node rebooted; waiting for its deadline from the active node");
            loaded.boots.remove(&name);
            if let Some(record) = loaded.records.get_mut(&name) {
                record.open = None;
            }
            self.restarted.insert(name, token);
        }
        self.restarted.retain(|name, _| !loaded.boots.contains_key(name) && !leases.contains_key(name));
        let text: String = self.restarted.iter().map(|(name, token)| format!("{name} {token}\n")).collect();
        if let Err(error) = durable::write(&self.runtime_dir.join(RESTARTED_FILE), text.as_bytes()) {
            warn!(
                "cannot record the reboot, so a fence may reboot this machine again: {}",
                with_causes(&error)
            );
        }
    }

    /// Re-executes the daemon in its other role. Returns only if that fails.
    pub(crate) fn change(&self) {
        let Some(seat) = self.next else { return };
        let file = self.runtime_dir.join(SEAT_FILE);
        let written = if seat { durable::write(&file, b"") } else { remove(&file) };
        if let Err(error) = written {
            error!("cannot record whether this is the active node: {}", with_causes(&error));
        }
        let why = Command::new(OWN_PROGRAM).arg0("sitegate-fenced").args(std::env::args_os().skip(1)).exec();
        error!("cannot restart sitegate-fenced: {why}");
    }
}

fn remove(file: &Path) -> Result<(), DurableError> {
    fs::remove_file(file).map_err(DurableError::on("remove", file))
}

/// Parses a line of [`RESTARTED_FILE`].
fn parse(line: &str) -> Option<(Name, Token)> {
    let (name, token) = line.split_once(' ')?;
    Some((Name::new(name).ok()?, token.parse().ok()?))
}

/// The open tokens of earlier boots. The machine has rebooted since, which is all that the driver `reboot`
/// could do for them.
pub(crate) fn restarted(boots: &Boots, boot_id: &str) -> BTreeMap<Name, Token> {
    let earlier = boots.iter().filter(|(_, (_, boot))| **boot != *boot_id);
    earlier.map(|(name, (token, _))| (name.clone(), *token)).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use sitegate_backend::leases::fixture::lease;
    use sitegate_deadman::Record;
    use sitegate_fence_client::wire::{Activity, Boot, Deadline, Now, Proof, Raw, Reason, Receipt};

    use super::*;

    fn db() -> Name {
        Name::new("db").unwrap()
    }

    /// The state of a resource that was armed in the last boot, and fenced once before.
    fn loaded() -> Loaded {
        let proof = Proof { what: "done".to_owned(), unix_ms: 0 };
        let reason = Reason::new("release").unwrap();
        let then = Now { boot: Boot(1), raw: Raw(1) };
        let receipt =
            Receipt { resource: db(), token: Token(5), reason, level: None, proof, began: then, ended: then };
        let record = Record { open: Some(Token(7)), receipt: Some(Arc::new(receipt)) };
        let boots = [(db(), (Token(7), "the last".into()))].into();
        Loaded { records: [(db(), record)].into(), boots, ..Loaded::empty() }
    }

    fn role(dir: &Path) -> NodeRole {
        let roster = Roster { nodes: vec!["a".to_owned(), "b".to_owned()], here: "a".to_owned() };
        NodeRole::read(dir, dir, &roster).unwrap()
    }

    #[test]
    fn node_forgets_armings_after_a_restart_but_records_the_restart() {
        let dir = tempfile::tempdir().unwrap();
        let mut state = loaded();
        let mut first = role(dir.path());
        first.rejoin(&mut state, &Leases::new(), "this boot");
        assert_eq!((state.records[&db()].open, &first.restarted), (None, &[(db(), Token(7))].into()));
        assert_eq!(role(dir.path()).restarted, first.restarted, "known to the next process of this boot");

        let armed = Deadline { boot: Boot(9), raw: Raw(9) };
        let leases = [(db(), lease(Token(7), Activity::Idle, armed))].into();
        let mut state = loaded();
        let mut again = role(dir.path());
        again.rejoin(&mut state, &leases, "this boot");
        assert_eq!(
            (state.records[&db()].open, again.restarted.len()),
            (Some(Token(7)), 0),
            "armed again since"
        );
    }

    #[test]
    fn seat_drops_armings_that_a_deputy_has_proven() {
        let dir = tempfile::tempdir().unwrap();
        let deputy = role(dir.path());
        assert!(!deputy.is_seat);
        deputy.amended().unwrap();
        durable::write(&dir.path().join(SEAT_FILE), b"").unwrap();
        // The same holds if the node is now the only one.
        let alone = NodeRole::read(dir.path(), dir.path(), &Roster::default()).unwrap();
        for (seat, dropped) in [(alone, true), (role(dir.path()), false)] {
            let mut state = loaded();
            assert!(seat.is_seat);
            seat.amend(&mut state);
            assert_eq!(state.records[&db()].receipt.is_none(), dropped);
            seat.amended().unwrap();
        }
    }
}

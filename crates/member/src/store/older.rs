//! A site of several nodes has a store on each. The one on a node that is not the seat is an older one: whoever sees the seat elsewhere marks it,
//! a copy marks itself, and an operator can vouch that it is the newest all the same.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use sitegate_config::Configuration;
use sitegate_host::durable::{self, DurableError};
use sitegate_protocol::{Duty, Incarnation, Record, Store as _};
use tracing::warn;

use crate::store::{CommitError, Loaded, OpenError, Owner, open};

/// In the state directory.
const FILE: &str = "older";

/// Whether the store is an older one cannot be settled.
#[derive(Debug, thiserror::Error)]
pub enum OlderError {
    /// The store cannot be opened: its daemon runs, for example.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The store takes no write.
    #[error(transparent)]
    Commit(#[from] CommitError),
    /// It has never been anything but empty.
    #[error("the store on this disk has never voted, so it cannot be the newest")]
    Empty,
    /// The mark cannot be removed.
    #[error(transparent)]
    File(#[from] DurableError),
}

/// The member has lived on another host since it lived on this one, and is in `incarnation` there, as far as that is known.
///
/// # Errors
/// If that cannot be written down. Mostly the other members find it out as well.
pub fn mark_older(state_dir: &Path, incarnation: Incarnation) -> Result<(), DurableError> {
    if marked(state_dir)? >= Some(incarnation) {
        return Ok(());
    }
    durable::write(&state_dir.join(FILE), incarnation.0.to_string().as_bytes())
}

/// Marks a store that is a copy, unless it is `proven` to have all that was committed: the member may have gone on with the original.
/// Two copies that took themselves for the newest could agree that a tenure had never been (docs/dev/protocol.md, "Recovery").
pub(crate) fn mark_copy(loaded: &Loaded, state_dir: &Path, proven: bool) -> Result<(), OlderError> {
    let own = &loaded.durable.own;
    if !proven && own.formation.is_some() && loaded.store.is_copy()? {
        warn!(
            "the store in {} is a copy and may be stale: recovering state from peers before voting. If too few peers \
             are reachable and the copy was made after the daemon last ran, stop the daemon and run `sitegate site vouch --newest-disk`",
            state_dir.display()
        );
        mark_older(state_dir, own.incarnation)?;
    }
    Ok(loaded.store.adopt_file()?)
}

/// What the mark says, if there is one.
pub fn marked(state_dir: &Path) -> Result<Option<Incarnation>, DurableError> {
    let text = durable::read(&state_dir.join(FILE))?;
    // Whatever cannot be read says no more than that it is there.
    let number = |text: Vec<u8>| String::from_utf8(text).ok()?.trim().parse().ok();
    Ok(text.map(|text| Incarnation(number(text).unwrap_or_default())))
}

/// If the store in `state_dir` is marked, its member begins a later life than any that it has had, looks for witnesses and never trusts the store.
///
/// # Errors
/// [`OlderError`].
pub fn heed_mark(loaded: &mut Loaded, state_dir: &Path) -> Result<(), OlderError> {
    let Some(incarnation) = marked(state_dir)? else { return Ok(()) };
    let own = &mut loaded.durable.own;
    own.incarnation = own.incarnation.max(incarnation);
    if own.duty != Duty::Settle {
        own.duty = Duty::Recover;
    }
    loaded.lsn = loaded.store.commit([Record::Own(own.clone())].iter())?;
    Ok(unmark(state_dir)?)
}

/// Takes the mark away, if there is one.
pub fn unmark(state_dir: &Path) -> Result<(), DurableError> {
    let file = state_dir.join(FILE);
    match fs::remove_file(&file) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(DurableError::on("remove", &file)(error)),
        _ => Ok(()),
    }
}

/// Has the member of `configuration` believe that its disk is its newest, although others have told it of a later life: one that never
/// voted. Gives whether there was any doubt.
///
/// # Errors
/// [`OlderError`]; then nothing is changed.
pub fn vouch(configuration: &Configuration) -> Result<bool, OlderError> {
    let mut loaded = open(&configuration.local.state_dir, &Owner::of(configuration))?;
    mark_copy(&loaded, &configuration.local.state_dir, false)?;
    heed_mark(&mut loaded, &configuration.local.state_dir)?;
    let mut own = loaded.durable.own;
    if own.duty != Duty::Recover {
        return Ok(false);
    }
    if own.formation.is_none() {
        return Err(OlderError::Empty);
    }
    own.duty = Duty::Look;
    loaded.store.commit([Record::Own(own)].iter())?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use sitegate_protocol::{Epoch, Identities, Own};

    use super::*;
    use crate::daemon::init::init;
    use crate::example;

    #[test]
    fn a_disk_that_another_node_has_outlived_counts_again_when_somebody_vouches() {
        let dir = tempfile::tempdir().unwrap();
        let mut paris = example::configuration("paris", "");
        paris.local.state_dir = dir.path().to_path_buf();
        init(&paris).unwrap();
        assert!(!vouch(&paris).unwrap(), "there is no doubt");
        for incarnation in [7, 5] {
            mark_older(dir.path(), Incarnation(incarnation)).unwrap();
        }
        let own = || {
            let mut loaded = open(dir.path(), &Owner::of(&paris)).unwrap();
            heed_mark(&mut loaded, dir.path()).unwrap();
            (loaded.durable.own.duty, loaded.durable.own.incarnation)
        };
        for _ in 0..2 {
            assert_eq!(own(), (Duty::Recover, Incarnation(7)));
        }
        assert!(matches!(vouch(&paris), Err(OlderError::Empty)));
        let mut loaded = open(dir.path(), &Owner::of(&paris)).unwrap();
        let born = Some(Identities { epoch: Epoch(0), of: BTreeMap::new() });
        let voted = Own { formation: born, ..loaded.durable.own };
        loaded.store.commit([Record::Own(voted)].iter()).unwrap();
        drop(loaded);
        assert!(vouch(&paris).unwrap());
        assert_eq!(own().0, Duty::Look);
    }
}

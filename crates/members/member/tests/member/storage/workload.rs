//! A deterministic workload: a store's count of commits determines its whole content.

use std::path::Path;
use std::sync::Arc;

use redb::backends::InMemoryBackend;
use sitegate_member::store::{self, FaultPoint, Loaded, OpenError, Owner, Store};
use sitegate_protocol::{
    Author, Ballot, Durable, Identity, Intent, Key, Lsn, MemberId, Record, Register, Revision, Store as _,
    TicketName, Value, Wanted,
};

use super::disk::Disk;

pub(super) const IDENTITY: Identity = Identity(7);
/// Tickets whose registers change.
const TICKETS: u64 = 40;
/// Registers that change with one commit, at most: some commits are a page, some are many.
const AT_ONCE_MAX: u64 = 12;
/// The commit that first writes to the register of the committed configuration.
const FIRST_OF_FORMAT_4: u64 = 39;

pub(super) fn owner() -> Owner {
    Owner::new("acme", "paris")
}

/// The records that commit `lsn` writes.
pub(super) fn records(lsn: u64) -> Vec<Record> {
    let member = MemberId::new(2).unwrap();
    let mut records = vec![Record::Met(member, Identity(lsn.into()))];
    for i in 0..lsn * lsn % AT_ONCE_MAX {
        let ticket = TicketName::new(&format!("ticket-{:02}", (lsn * 7 + i) % TICKETS)).unwrap();
        let mut register = Register::default();
        let ballot = Ballot::new(lsn, 1);
        register.accept(ballot, &desired(lsn)).unwrap();
        records.push(Record::Register(Key::Intent(ticket), register));
    }
    if lsn == FIRST_OF_FORMAT_4 {
        let mut register = Register::default();
        register.promise(Ballot::new(lsn, 1)).unwrap();
        records.push(Record::Register(Revision::CURRENT, register));
    }
    records
}

/// A desired state that is long enough for a few to fill a page.
fn desired(lsn: u64) -> Value {
    let author = Author { who: "operator alice".into(), via: MemberId::new(3) };
    Value::Intent(Arc::new(Intent {
        version: lsn,
        wanted: Wanted::Managed { preferred: MemberId::new(2) },
        vacate: None,
        attested: None,
        paused: false,
        author,
        reason: "maintenance ".repeat(16),
        request: lsn,
    }))
}

/// The content of a store after commit `lsn`.
pub(super) fn state(lsn: u64) -> Durable {
    let mut durable = Durable::new(IDENTITY);
    (1..=lsn).flat_map(records).for_each(|record| durable.apply(&record));
    durable
}

/// A new store on `disk`, all of it synced.
pub(super) fn begin(disk: &Disk) -> Store {
    Store::in_backend(disk.clone(), &owner(), IDENTITY).unwrap().store
}

/// The file that tests/stores/README.md describes for `format`, and its count of commits.
pub(super) fn legacy_file(format: u32) -> (Vec<u8>, u64) {
    match format {
        2 => (include_bytes!("../../stores/format-2.redb").to_vec(), 25),
        3 => (include_bytes!("../../stores/format-3.redb").to_vec(), 30),
        4 => (include_bytes!("../../stores/format-4.redb").to_vec(), 48),
        _ => panic!("there is no file of format {format}"),
    }
}

/// Opens the store in `directory`.
pub(super) fn open_directory(directory: &Path, fault_point: FaultPoint) -> Result<Loaded, OpenError> {
    store::open_with_faults(directory, &owner(), fault_point)
}

/// The store in `directory`.
pub(super) fn reopen(directory: &Path) -> Loaded {
    open_directory(directory, || Ok(())).unwrap()
}

/// Commits up to `end`, or until a commit fails. Returns the last one that was acknowledged.
pub(super) fn commit_until(store: &mut Store, from: u64, end: u64) -> u64 {
    for lsn in from + 1..=end {
        match store.commit(records(lsn).iter()) {
            Ok(told) => assert_eq!(told, Lsn(lsn)),
            Err(_) => return lsn - 1,
        }
    }
    end
}

/// The state of a store that is opened after a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The store is refused.
    Refused,
    /// The store has all acknowledged commits, and perhaps the next one.
    Whole,
    /// The store has the state and the number of an earlier commit, so neither the proof nor a peer takes it
    /// for current.
    Older,
}

/// Opens `file`, for which `acknowledged` commits were reported durable.
///
/// # Panics
/// If its content is not that of any commit, which would be an undetectable loss.
pub(super) fn open(file: &[u8], acknowledged: u64, what: &dyn Fn() -> String) -> Outcome {
    judge(Store::open_copy(file, InMemoryBackend::new(), &owner()), acknowledged, what)
}

/// [`open`] for a store that has been opened already.
pub(super) fn judge(
    opened: Result<Loaded, OpenError>,
    acknowledged: u64,
    what: &dyn Fn() -> String,
) -> Outcome {
    match opened {
        Ok(Loaded { durable, lsn: Lsn(lsn), .. }) => {
            assert!(lsn <= acknowledged + 1, "{}: commit {lsn} was never begun", what());
            assert!(durable == state(lsn), "{}: not what commit {lsn} left", what());
            if lsn < acknowledged { Outcome::Older } else { Outcome::Whole }
        }
        Err(OpenError::Corrupt { .. } | OpenError::Failed { .. }) => Outcome::Refused,
        Err(error) => panic!("{}: {error:?}", what()),
    }
}

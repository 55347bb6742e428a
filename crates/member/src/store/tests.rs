use std::fs;
use std::path::Path;

use redb::Database;
use redb::backends::FileBackend;
use sitegate_protocol::{
    Author, Ballot, Date, Durable, Identity, Key, Lsn, MemberId, Record, Register, Revision, Slot,
    Store as _, TicketName, Value,
};

use super::contents::read_all;
use super::file::StoreFile;
use super::layout::{
    BLOCK_BYTES, FILE, FILE_NEW, FORMAT_BACKLOG, FORMAT_PLAIN, LOCK, MAGIC, META, META_FORMAT, RECORDS,
    WAL_BLOCKS,
};
use super::records::encode;
use super::*;

const IDENTITY: Identity = Identity(0x1234_5678_9abc_def0_1234_5678_9abc_def0);

fn paris() -> Owner {
    Owner::new("acme", "paris")
}

fn made(directory: &Path) {
    create(directory, &paris(), IDENTITY).unwrap();
}

/// The database alone, behind the store's back.
fn database(directory: &Path) -> Database {
    let file = fs::File::options().read(true).write(true).open(directory.join(FILE)).unwrap();
    Database::builder()
        .create_with_backend(StoreFile::open(FileBackend::new(file).unwrap()).unwrap())
        .unwrap()
}

/// Opens a copy of the file in `directory` as it is now, after `damage`.
fn as_if_killed(directory: &Path, damage: impl FnOnce(&mut Vec<u8>)) -> Result<(Durable, Lsn), OpenError> {
    let (mut bytes, copy) = (fs::read(directory.join(FILE)).unwrap(), tempfile::tempdir().unwrap());
    damage(&mut bytes);
    fs::write(copy.path().join(FILE), bytes).unwrap();
    open(copy.path(), &paris()).map(|loaded| (loaded.durable, loaded.lsn))
}

/// A promise of `round` for ticket `name`.
fn record(name: &str, round: u64) -> Record {
    let mut register = Register::default();
    register.promise(Ballot::new(round, 1)).unwrap();
    Record::Register(Key::Ownership(TicketName::new(name).unwrap()), register)
}

fn fill(store: &mut Store, count: u64) {
    for i in 0..count {
        let records = [record(&format!("ticket-{i}"), i + 1), Record::Touch];
        assert_eq!(store.commit(records.iter()).unwrap(), Lsn(i + 1));
    }
}

#[test]
fn what_was_committed_is_there() {
    let directory = tempfile::tempdir().unwrap();
    made(directory.path());
    let Loaded { mut store, durable, lsn } = open(directory.path(), &paris()).unwrap();
    assert_eq!((durable.clone(), lsn), (Durable::new(IDENTITY), Lsn(0)));
    fill(&mut store, 20);
    let life = MemberId::new(2).unwrap();
    store.commit([Record::Met(life, Identity(9)), record("ticket-3", 77)].iter()).unwrap();
    drop(store);

    let Loaded { durable, lsn, .. } = open(directory.path(), &paris()).unwrap();
    assert_eq!(lsn, Lsn(21));
    assert_eq!(durable.met.get(&life), Some(&Identity(9)));
    assert_eq!(durable.registers.len(), 20);
    let key = Key::Ownership(TicketName::new("ticket-3").unwrap());
    assert_eq!(durable.registers[&key].promised().round(), 77);
}

#[test]
fn the_backlog_is_bounded_keeps_its_order_and_goes_away() {
    let directory = tempfile::tempdir().unwrap();
    made(directory.path());
    let Loaded { mut store, durable: mut expected, .. } = open(directory.path(), &paris()).unwrap();
    let sizes = [records::LARGE; records::BACKLOG_MAX + 3].into_iter().chain([2, 1]);
    for (size, round) in sizes.zip(1..) {
        let records: Vec<_> = (0..size).map(|i| record(&format!("t{i}"), round)).collect();
        records.iter().for_each(|record| expected.apply(record));
        store.commit(records.iter()).unwrap();
        assert!((1..=records::BACKLOG_MAX).contains(&store.tally.backlog));
    }
    let lsn = store.lsn;
    for format in [FORMAT_BACKLOG, FORMAT_PLAIN] {
        assert!(read_all(&store.database).is_ok_and(|contents| contents.format == format));
        drop(store);
        let loaded = open(directory.path(), &paris()).unwrap();
        assert!(loaded.durable == expected && loaded.lsn == lsn);
        store = loaded.store;
        while store.has_backlog() {
            store.tidy().unwrap();
        }
    }
}

#[test]
fn the_write_ahead_log_goes_round_and_loses_nothing() {
    let directory = tempfile::tempdir().unwrap();
    made(directory.path());
    let Loaded { mut store, durable: mut expected, .. } = open(directory.path(), &paris()).unwrap();
    let mut transactions = Vec::new();
    for round in 1..=2 * WAL_BLOCKS as u64 + 5 {
        let record = record(&format!("t{}", round % 7), round);
        expected.apply(&record);
        let lsn = store.commit([record].iter()).unwrap();
        transactions.extend((store.tally.lsn == lsn).then_some(round));
        assert_eq!(as_if_killed(directory.path(), |_| ()).unwrap(), (expected.clone(), lsn));
    }
    assert_eq!(transactions, [1, 34, 67], "the first commit, and each that finds the log full");
}

#[test]
fn only_the_newest_entry_of_the_write_ahead_log_may_be_missing() {
    let directory = tempfile::tempdir().unwrap();
    made(directory.path());
    let mut store = open(directory.path(), &paris()).unwrap().store;
    fill(&mut store, 5);
    let without =
        |lsn: usize| as_if_killed(directory.path(), |bytes| bytes[(1 + lsn) * BLOCK_BYTES + 20] ^= 1);
    assert_eq!(without(5).unwrap().1, Lsn(4));
    for lsn in 2..5 {
        let error = without(lsn).unwrap_err().to_string();
        assert!(
            error.ends_with(&format!("it has commit {}, but not all that came before", lsn + 1)),
            "{error}"
        );
    }
}

#[test]
fn the_write_ahead_log_of_another_history_is_refused() {
    let [ours, other] = [1, 2].map(|round| {
        let directory = tempfile::tempdir().unwrap();
        made(directory.path());
        let mut store = open(directory.path(), &paris()).unwrap().store;
        for name in ["first", "second"] {
            store.commit([record(name, round)].iter()).unwrap();
        }
        (store, directory)
    });
    let other = fs::read(other.1.path().join(FILE)).unwrap();
    let mixed = |bytes: &mut Vec<u8>| bytes[..DATABASE_OFFSET].copy_from_slice(&other[..DATABASE_OFFSET]);
    assert!(matches!(as_if_killed(ours.1.path(), mixed), Err(OpenError::Corrupt { .. })));
}

#[test]
fn a_file_without_a_write_ahead_log_goes_on_without() {
    let directory = tempfile::tempdir().unwrap();
    made(directory.path());
    let file = directory.path().join(FILE);
    fs::write(&file, &fs::read(&file).unwrap()[DATABASE_OFFSET..]).unwrap();
    let mut store = open(directory.path(), &paris()).unwrap().store;
    fill(&mut store, 5);
    assert_eq!(store.tally.lsn, Lsn(5));
    assert_eq!(as_if_killed(directory.path(), |_| ()).unwrap().1, Lsn(5));
    drop(store);
    Database::open(file).expect("earlier builds can still open it");
}

#[test]
fn init_twice_changes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    made(directory.path());
    let before = fs::read(directory.path().join(FILE)).unwrap();
    let error = create(directory.path(), &paris(), Identity(1)).unwrap_err();
    assert!(matches!(error, CreateError::Exists(_)), "{error}");
    assert_eq!(fs::read(directory.path().join(FILE)).unwrap(), before);
    assert_eq!(open(directory.path(), &paris()).unwrap().durable.own.identity, IDENTITY);
}

#[test]
fn an_init_that_was_cut_short_can_be_repeated() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join(FILE_NEW), "half a store").unwrap();
    assert!(matches!(open(directory.path(), &paris()), Err(OpenError::Missing(_))));
    made(directory.path());
    open(directory.path(), &paris()).unwrap();
}

#[test]
fn missing_is_not_corrupt() {
    let directory = tempfile::tempdir().unwrap();
    for missing in [directory.path().to_path_buf(), directory.path().join("nowhere")] {
        let error = open(&missing, &paris()).unwrap_err();
        assert!(matches!(error, OpenError::Missing(_)), "{error}");
        assert!(!missing.join(FILE).exists(), "nothing is made by opening");
    }
    // A directory that cannot be looked into is neither.
    let file = directory.path().join("file");
    fs::write(&file, "").unwrap();
    assert!(matches!(open(&file.join("state"), &paris()), Err(OpenError::Failed { .. })));
    assert!(matches!(create(&file.join("state"), &paris(), IDENTITY), Err(CreateError::File(_))));
}

#[test]
fn a_store_of_somebody_else_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    made(directory.path());
    for other in [Owner::new("acme", "lyon"), Owner::new("other", "paris")] {
        let error = open(directory.path(), &other).unwrap_err();
        assert!(matches!(error, OpenError::NotOurs { .. }), "{error}");
        assert!(error.to_string().contains("belongs to member paris of formation acme"), "{error}");
    }
}

#[test]
fn only_one_process_works_with_it() {
    let directory = tempfile::tempdir().unwrap();
    made(directory.path());
    let held = open(directory.path(), &paris()).unwrap();
    let error = open(directory.path(), &paris()).unwrap_err();
    assert!(error.to_string().contains(&format!("locked by process {}", std::process::id())), "{error}");
    fs::remove_file(directory.path().join(LOCK)).unwrap();
    assert!(
        matches!(open(directory.path(), &paris()), Err(OpenError::Failed { .. })),
        "the file is locked, too"
    );
    drop(held);
    open(directory.path(), &paris()).unwrap();
}

#[test]
fn another_format_is_told() {
    let directory = tempfile::tempdir().unwrap();
    made(directory.path());
    let database = database(directory.path());
    let transaction = database.begin_write().unwrap();
    transaction.open_table(META).unwrap().insert(META_FORMAT, 9_u32.to_le_bytes().as_slice()).unwrap();
    transaction.commit().unwrap();
    drop(database);
    let error = open(directory.path(), &paris()).unwrap_err();
    assert!(matches!(error, OpenError::OtherFormat { found: 9, .. }), "{error}");
    let error = as_if_killed(directory.path(), |bytes| bytes[MAGIC.len()] = 5).unwrap_err();
    assert!(matches!(error, OpenError::OtherFormat { found: 5, .. }), "{error}");
}

#[test]
fn the_format_changes_in_the_commit_that_earlier_releases_cannot_read() {
    let directory = tempfile::tempdir().unwrap();
    made(directory.path());
    let format = |store: &Store| read_all(&store.database).ok().unwrap().format;
    let mut store = open(directory.path(), &paris()).unwrap().store;
    fill(&mut store, 3);
    assert_eq!(format(&store), FORMAT_PLAIN);
    let author = Author::none();
    let revision = Revision {
        version: 1,
        text: "#".repeat(Revision::TEXT_BYTES_MAX),
        author,
        reason: String::new(),
        at: Date(0),
    };
    let mut register = Register::default();
    // A promise alone is small enough for the log.
    register.promise(Ballot::new(1, 1)).unwrap();
    store.commit([Record::Register(Revision::CURRENT, register.clone())].iter()).unwrap();
    assert_eq!(format(&store), FORMAT_VERSION);
    let value = Value::Configuration(revision.into());
    register.accept(Ballot::new(1, 1), &value).unwrap();
    store.commit([Record::Register(Revision::CURRENT, register.clone())].iter()).unwrap();
    drop(store);
    let Loaded { mut store, durable, .. } = open(directory.path(), &paris()).unwrap();
    assert_eq!(durable.registers.get(&Revision::CURRENT), Some(&register));
    store.commit([Record::Touch].iter()).unwrap();
    assert_eq!(format(&store), FORMAT_VERSION, "it never goes back");
}

#[test]
fn what_is_no_store_is_corrupt() {
    let directory = tempfile::tempdir().unwrap();
    made(directory.path());
    fill(&mut open(directory.path(), &paris()).unwrap().store, 5);
    let file = directory.path().join(FILE);
    let whole = fs::read(&file).unwrap();
    let garbage = vec![0x5a; whole.len()];
    for (what, bytes) in [
        ("empty", &[][..]),
        ("short garbage", b"hello"),
        ("garbage", &garbage),
        ("its first page", &whole[..4096]),
        ("all but its database", &whole[..DATABASE_OFFSET]),
        ("the first page of that", &whole[..DATABASE_OFFSET + 4096]),
        ("half of it", &whole[..whole.len() / 2]),
    ] {
        fs::write(&file, bytes).unwrap();
        let error = open(directory.path(), &paris()).unwrap_err();
        assert!(matches!(error, OpenError::Corrupt { .. }), "{what}: {error:?}");
    }
}

#[test]
fn an_entry_that_cannot_be_read_is_corrupt() {
    let directory = tempfile::tempdir().unwrap();
    made(directory.path());
    let database = database(directory.path());
    let transaction = database.begin_write().unwrap();
    let (key, value) = (encode(&Slot::Own), encode(&Record::Touch));
    transaction.open_table(RECORDS).unwrap().insert(key.as_slice(), value.as_slice()).unwrap();
    transaction.commit().unwrap();
    drop(database);
    let error = open(directory.path(), &paris()).unwrap_err();
    assert!(error.to_string().contains("the entry Own holds Touch"), "{error}");
}

#[test]
fn flipped_bits_are_noticed_or_matter_to_nobody() {
    let directory = tempfile::tempdir().unwrap();
    made(directory.path());
    let mut store = open(directory.path(), &paris()).unwrap().store;
    fill(&mut store, 5);
    store.finish().unwrap();
    drop(store);
    let file = directory.path().join(FILE);
    let whole = fs::read(&file).unwrap();
    let Loaded { store, durable: expected, lsn } = open(directory.path(), &paris()).unwrap();
    drop(store);
    let mut noticed = 0;
    for at in (0..whole.len()).filter(|at| whole[*at] != 0).step_by(211) {
        let mut bytes = whole.clone();
        bytes[at] ^= 0x10;
        fs::write(&file, &bytes).unwrap();
        // Whatever it is, it is never another store.
        match open(directory.path(), &paris()) {
            Ok(loaded) => assert_eq!((&loaded.durable, loaded.lsn), (&expected, lsn), "byte {at}"),
            Err(OpenError::Corrupt { .. }) => noticed += 1,
            Err(error) => panic!("byte {at}: {error:?}"),
        }
    }
    assert!(noticed > 0);
}

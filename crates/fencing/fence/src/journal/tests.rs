mod damage;

use std::fs;

use sitegate_fence_client::wire::{Boot, Now, Proof, Raw, Reason};

use super::*;

fn name(name: &str) -> Name {
    Name::new(name).unwrap()
}

fn receipt(resource: &str, token: Token) -> Receipt {
    Receipt {
        resource: name(resource),
        token,
        reason: Reason::deadline(),
        level: Some(1),
        proof: Proof { what: "a \"proof\"\nof two lines".to_owned(), unix_ms: 1_700_000_000_000 },
        began: Now { boot: Boot(1), raw: Raw(2) },
        ended: Now { boot: Boot(3), raw: Raw(4) },
    }
}

fn open(dir: &Path) -> Result<(Journal, Loaded), DurableError> {
    let loaded = load(dir)?;
    Ok((Journal::begin(dir, &loaded, "this boot")?, loaded))
}

fn record(journal: &mut Journal, resource: &str, open: Option<Token>, receipt: Option<Receipt>) {
    journal
        .append([(&name(resource), &Record { open, receipt: receipt.map(Arc::new) })].into_iter())
        .unwrap();
}

#[test]
fn remembers() {
    let dir = tempfile::tempdir().unwrap();
    let (mut journal, loaded) = open(dir.path()).unwrap();
    assert!(loaded.missing && loaded.records.is_empty());
    record(&mut journal, "a", Some(Token(5)), None);
    record(&mut journal, "b", None, Some(receipt("b", Token(7))));
    record(&mut journal, "b", None, Some(receipt("b", Token(9))));
    for _ in 0..3 {
        let (_, loaded) = open(dir.path()).unwrap();
        assert!(!loaded.missing && !loaded.torn && loaded.corrupt.is_none());
        assert_eq!(loaded.records[&name("a")].open, Some(Token(5)));
        assert_eq!(loaded.records[&name("b")].receipt, Some(Arc::new(receipt("b", Token(9)))));
        assert_eq!(loaded.receipts, [receipt("b", Token(7)), receipt("b", Token(9))]);
    }
}

#[test]
fn torn_end_is_cut_off_at_any_offset() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(FILE_NAME);
    let (mut journal, _) = open(dir.path()).unwrap();
    record(&mut journal, "a", Some(Token(5)), None);
    let before = fs::metadata(&path).unwrap().len();
    record(&mut journal, "a", Some(Token(6)), None);
    let bytes = fs::read(&path).unwrap();
    for length in usize::try_from(before).unwrap()..bytes.len() {
        fs::write(&path, &bytes[..length]).unwrap();
        let (_, loaded) = open(dir.path()).unwrap();
        assert!(loaded.corrupt.is_none());
        assert_eq!(loaded.torn, length as u64 > before);
        assert_eq!(loaded.records[&name("a")].open, Some(Token(5)));
    }
}

#[test]
fn notices_damage_and_keeps_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(FILE_NAME);
    let (mut journal, _) = open(dir.path()).unwrap();
    record(&mut journal, "a", Some(Token(5)), None);
    record(&mut journal, "b", Some(Token(6)), None);
    let good = fs::read(&path).unwrap();
    let begin = HEADER.len() + "2 this boot\n".len();
    let first = begin + good[begin..].iter().position(|b| *b == b'5').unwrap();
    let mut bad = good.clone();
    bad[first] = b'4';
    fs::write(&path, &bad).unwrap();
    let (_, loaded) = open(dir.path()).unwrap();
    let why = loaded.corrupt.unwrap();
    assert!(why.contains("checksum") && why.contains("journal.corrupt"), "{why}");
    assert_eq!(loaded.records[&name("b")].open, Some(Token(6)), "what can be read is used");
    assert_eq!(fs::read(path.with_extension("corrupt")).unwrap(), bad);
    let (_, loaded) = open(dir.path()).unwrap();
    assert!(loaded.corrupt.is_none(), "a new one was begun");
    fs::write(&path, "something else\n").unwrap();
    assert!(open(dir.path()).unwrap().1.corrupt.is_some());
}

#[test]
fn journal_is_compacted_when_it_has_grown() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(FILE_NAME);
    let (mut journal, _) = open(dir.path()).unwrap();
    let a = name("a");
    let records: Vec<Record> = (1..=200)
        .map(|token| Record { open: None, receipt: Some(Arc::new(receipt("a", Token(token)))) })
        .collect();
    let mut longest = 0;
    for _ in 0..60 {
        journal.append(records.iter().map(|record| (&a, record))).unwrap();
        longest = longest.max(journal.length);
        assert_eq!(fs::metadata(&path).unwrap().len(), journal.length);
    }
    assert!(longest < 2 * REWRITE_BYTES, "{longest}");
    let (_, loaded) = open(dir.path()).unwrap();
    assert_eq!(loaded.receipts.len(), RECEIPTS_KEPT);
    assert_eq!(loaded.records[&name("a")].receipt, Some(Arc::new(receipt("a", Token(200)))));
}

#[test]
fn unusable_directory_is_reported() {
    let error = open(Path::new("/nonexistent")).unwrap_err();
    assert_eq!(error.to_string(), "cannot create /nonexistent/journal.new");
}

#[test]
fn keeps_the_boot_in_which_a_token_was_first_open() {
    let dir = tempfile::tempdir().unwrap();
    let boot_of = |resource: &str| load(dir.path()).unwrap().boots.get(&name(resource)).cloned();
    let (mut journal, _) = open(dir.path()).unwrap();
    record(&mut journal, "a", Some(Token(5)), None);
    record(&mut journal, "b", Some(Token(5)), None);
    let loaded = load(dir.path()).unwrap();
    let mut journal = Journal::begin(dir.path(), &loaded, "the next").unwrap();
    record(&mut journal, "a", Some(Token(5)), None);
    assert_eq!(boot_of("a"), Some((Token(5), "this boot".into())), "written again is not armed again");
    record(&mut journal, "a", Some(Token(6)), None);
    assert_eq!(boot_of("a"), Some((Token(6), "the next".into())));
    record(&mut journal, "b", None, Some(receipt("b", Token(5))));
    assert_eq!(boot_of("b"), None);
}

/// The checksum must stay the CRC-32 of IEEE 802.3, which the journals of earlier versions use.
#[test]
fn line_checksum_is_stable() {
    assert_eq!(crc32fast::hash(b"123456789"), 0xcbf4_3926);
}

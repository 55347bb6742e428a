//! Reading all of a store, and finding out whether it is what was written.

use redb::{Database, ReadTransaction, ReadableDatabase, ReadableTable, TableError};
use sitegate_protocol::{Durable, Lsn, Record, Slot};

use super::layout::{
    BACKLOG, FORMAT_VERSION, META, META_FORMAT, META_LSN, META_OWNER, META_SUM, RECORDS, is_known,
};
use super::owner::{Owner, OwnerRecord};
use super::records::{Tally, decode_commit};
use super::sum::Sum;

/// What a database says; the format decides whether the rest means anything.
pub(super) struct Contents {
    pub(super) format: u32,
    pub(super) owner: Option<Owner>,
    pub(super) rest: Result<(Durable, Tally), String>,
}

pub(super) enum NotRead {
    Damaged(String),
    Failed(redb::Error),
}

impl<E: Into<redb::Error>> From<E> for NotRead {
    fn from(error: E) -> Self {
        match error.into() {
            redb::Error::Corrupted(why) => Self::Damaged(why),
            error @ (redb::Error::TableDoesNotExist(_) | redb::Error::TableTypeMismatch { .. }) => {
                Self::Damaged(error.to_string())
            }
            error => Self::Failed(error),
        }
    }
}

pub(super) fn read_all(database: &Database) -> Result<Contents, NotRead> {
    let transaction = database.begin_read()?;
    let meta = transaction.open_table(META)?;
    let word = |name: &str| -> Result<Vec<u8>, NotRead> {
        let value = meta.get(name)?.map(|value| value.value().to_vec());
        value.ok_or_else(|| NotRead::Damaged(format!("it has no {name}")))
    };
    let format = u32::from_le_bytes(number(META_FORMAT, &word(META_FORMAT)?)?);
    if !is_known(format) {
        return Ok(Contents { format, owner: None, rest: Err("it has another format".into()) });
    }
    let lsn = word(META_LSN)?;
    let owner_bytes = word(META_OWNER)?;
    let Ok(owner) = postcard::from_bytes::<OwnerRecord>(&owner_bytes) else {
        return Ok(Contents { format, owner: None, rest: Err("it does not say whose it is".into()) });
    };
    let mut sum = Sum::default();
    sum.add((META_LSN.as_bytes(), &lsn));
    sum.add((META_OWNER.as_bytes(), &owner_bytes));
    let mut durable = Durable::new(owner.identity());
    let records = transaction.open_table(RECORDS)?;
    for entry in records.iter()? {
        let (key, value) = entry?;
        sum.add((key.value(), value.value()));
        match decode(key.value(), value.value()) {
            Ok(record) => durable.apply(&record),
            Err(why) => return Ok(Contents { format, owner: Some(owner.owner()), rest: Err(why) }),
        }
    }
    let lsn = Lsn(u64::from_le_bytes(number(META_LSN, &lsn)?));
    let tally = Tally { lsn, sum, backlog: 0, has_newest_format: format == FORMAT_VERSION };
    let tally = read_backlog(&transaction, &mut durable, tally)?;
    let written = Sum::from_bytes(number(META_SUM, &word(META_SUM)?)?);
    let rest = if tally.sum == written {
        Ok((durable, tally))
    } else {
        Err("its entries are not those that were written: their sum is another".into())
    };
    Ok(Contents { format, owner: Some(owner.owner()), rest })
}

/// Adds the backlog to what was read before it.
fn read_backlog(
    transaction: &ReadTransaction,
    durable: &mut Durable,
    mut tally: Tally,
) -> Result<Tally, NotRead> {
    let backlog = match transaction.open_table(BACKLOG) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(tally),
        opened => opened?,
    };
    for entry in backlog.iter()? {
        let (lsn, commit) = entry?;
        tally.sum.add((lsn.value(), commit.value()));
        tally.backlog += 1;
        decode_commit(commit.value())?.iter().for_each(|record| durable.apply(record));
    }
    Ok(tally)
}

fn number<const BYTES: usize>(name: &str, bytes: &[u8]) -> Result<[u8; BYTES], NotRead> {
    bytes
        .try_into()
        .map_err(|_| NotRead::Damaged(format!("its {name} has {} bytes, not {BYTES}", bytes.len())))
}

fn decode(key: &[u8], value: &[u8]) -> Result<Record, String> {
    let slot: Slot = postcard::from_bytes(key).map_err(|e| format!("an entry without a usable key: {e}"))?;
    let record: Record = postcard::from_bytes(value).map_err(|e| format!("the entry {slot:?}: {e}"))?;
    if record.slot() == slot { Ok(record) } else { Err(format!("the entry {slot:?} holds {record:?}")) }
}

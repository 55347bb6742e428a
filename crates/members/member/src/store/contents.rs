//! Reads a whole store, and verifies that it holds what was written.

use redb::{Database, ReadableDatabase, ReadableTable};
use sitegate_protocol::{Durable, Lsn, Record, Slot};

use super::error::ReadError;
use super::layout::{
    FORMAT_CHANGES, FORMAT_PLAIN, FORMAT_VERSION, META, META_FORMAT, META_LSN, META_OWNER, META_SUM, RECORDS,
};
use super::legacy::{FORMAT_BACKLOG, read_backlog, read_log};
use super::owner::{Owner, OwnerRecord};
use super::records::Tally;
use super::sum::Sum;

/// The whole content of a store.
pub(super) struct Contents {
    pub(super) owner: Owner,
    /// The stored state, including `unmerged`.
    pub(super) durable: Durable,
    /// Describes the database without `unmerged`.
    pub(super) tally: Tally,
    /// The records in a backlog and a write-ahead log, oldest first, and the count of commits with them.
    pub(super) unmerged: Option<(Vec<Record>, Lsn)>,
}

/// Reads `database`, and then the write-ahead `log`, which is empty unless the file has format 3.
pub(super) fn read_all(database: &Database, log: &[u8]) -> Result<Contents, ReadError> {
    let transaction = database.begin_read()?;
    let meta = transaction.open_table(META)?;
    let fact = |name: &str| -> Result<Vec<u8>, ReadError> {
        let value = meta.get(name)?.map(|value| value.value().to_vec());
        value.ok_or_else(|| ReadError::Corrupt(format!("the field `{name}` is missing")))
    };
    let format = u32::from_le_bytes(number(META_FORMAT, &fact(META_FORMAT)?)?);
    if !matches!(format, FORMAT_PLAIN | FORMAT_BACKLOG | FORMAT_CHANGES..=FORMAT_VERSION) {
        return Err(ReadError::OtherFormat(format));
    }
    let lsn = fact(META_LSN)?;
    let owner = fact(META_OWNER)?;
    let mut sum = Sum::default();
    sum.add((META_LSN.as_bytes(), &lsn));
    sum.add((META_OWNER.as_bytes(), &owner));
    let lsn = Lsn(u64::from_le_bytes(number(META_LSN, &lsn)?));
    let owner: OwnerRecord = postcard::from_bytes(&owner)
        .map_err(|_| ReadError::Corrupt("the owner record is unreadable".into()))?;
    let mut durable = Durable::new(owner.identity());
    for entry in transaction.open_table(RECORDS)?.iter()? {
        let (key, value) = entry?;
        sum.add((key.value(), value.value()));
        durable.apply(&decode(key.value(), value.value())?);
    }
    let tally = Tally { lsn, sum, format: if format == FORMAT_BACKLOG { FORMAT_PLAIN } else { format } };

    let mut unmerged = read_backlog(&transaction, &mut sum)?;
    if sum != Sum::from_bytes(number(META_SUM, &fact(META_SUM)?)?) {
        return Err(ReadError::Corrupt("checksum mismatch".into()));
    }
    let (logged, newest) = read_log(log, lsn, sum)?;
    unmerged.extend(logged);
    unmerged.iter().for_each(|record| durable.apply(record));
    let unmerged = (sum != tally.sum || newest != lsn).then_some((unmerged, newest));
    Ok(Contents { owner: owner.owner(), durable, tally, unmerged })
}

fn number<const BYTES: usize>(name: &str, bytes: &[u8]) -> Result<[u8; BYTES], ReadError> {
    bytes.try_into().map_err(|_| {
        ReadError::Corrupt(format!("the field `{name}` has {} bytes instead of {BYTES}", bytes.len()))
    })
}

fn decode(key: &[u8], value: &[u8]) -> Result<Record, ReadError> {
    let slot: Slot = postcard::from_bytes(key)
        .map_err(|error| ReadError::Corrupt(format!("an entry has an invalid key: {error}")))?;
    let record: Record = postcard::from_bytes(value)
        .map_err(|error| ReadError::Corrupt(format!("cannot decode the entry {slot:?}: {error}")))?;
    if record.slot() != slot {
        return Err(ReadError::Corrupt(format!("the entry {slot:?} holds {record:?}")));
    }
    Ok(record)
}

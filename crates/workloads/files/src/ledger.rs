//! The pairs of keys, one of each site, whose files are known to be equal.
//!
//! A pair is recorded only once its file is durable, and then stays true for ever. So an old or damaged ledger only costs work,
//! and none is synced. It has no names, and is split like the index.

use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::path::Path;

use crate::error::{On, Result};
use crate::index::{PARTS, part_of};
use crate::site::{PUBLIC, replace};

pub(crate) const FOLDER: &str = "ledger-1";
/// Takes the place of the other site's key if a file may differ from every version there.
pub(crate) const NO_KEY: u64 = 0;
/// An id and two keys.
const RECORD_BYTES: usize = 24;

/// By the ids of paths.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    pairs: HashMap<u64, [u64; 2]>,
    changed_parts: BTreeSet<usize>,
}

impl Ledger {
    pub(crate) fn read(own: &Path) -> Self {
        let mut pairs = HashMap::new();
        for bytes in (0..PARTS).filter_map(|part| fs::read(own.join(format!("{FOLDER}/{part:02x}"))).ok()) {
            let numbers = |record: &[u8; RECORD_BYTES]| {
                [0, 1, 2].map(|index| u64::from_le_bytes(record.as_chunks().0[index]))
            };
            pairs.extend(bytes.as_chunks().0.iter().map(numbers).map(|[id, one, other]| (id, [one, other])));
        }
        Self { pairs, changed_parts: BTreeSet::new() }
    }

    pub(crate) fn write(&mut self, own: &Path) -> Result<()> {
        let (folder, mut parts) = (own.join(FOLDER), vec![Vec::new(); PARTS]);
        for (id, [one, other]) in
            self.pairs.iter().filter(|(id, _)| self.changed_parts.contains(&part_of(**id)))
        {
            parts[part_of(*id)].extend([id, one, other].into_iter().flat_map(|it| it.to_le_bytes()));
        }
        fs::create_dir_all(&folder).on("create", &folder)?;
        let write =
            |part: usize| replace(&folder.join(format!("{part:02x}")), &parts[part], PUBLIC, |_| Ok(()));
        std::mem::take(&mut self.changed_parts).into_iter().try_for_each(write)
    }

    /// The last pair of a path, in either order.
    pub(crate) fn pair(&self, id: u64) -> Option<[u64; 2]> {
        self.pairs.get(&id).copied()
    }

    pub(crate) fn record(&mut self, id: u64, pair: [u64; 2]) {
        if self.pairs.insert(id, pair) != Some(pair) {
            self.changed_parts.insert(part_of(id));
        }
    }

    /// Forgets the paths that the primary no longer has.
    pub(crate) fn retain(&mut self, is_listed: impl Fn(u64) -> bool) {
        self.changed_parts.extend(self.pairs.extract_if(|id, _| !is_listed(*id)).map(|(id, _)| part_of(id)));
    }
}

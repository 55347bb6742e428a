//! A map for per-ticket state, with lookups in constant time.
//!
//! With a `BTreeMap` in its place, a restart with 10 000 tickets misses the benchmark's floor
//! (docs/dev/benchmarks.md).

use alloc::vec::{IntoIter, Vec};
use core::fmt;
use core::hash::{Hash, Hasher};
use core::ops::{Index, RangeBounds};

use indexmap::IndexMap;
use rustc_hash::FxBuildHasher;

/// How much unused capacity a table may always keep, in entries. Beyond that, it frees the memory that a
/// burst has needed.
const SPARE_MAX: usize = 256;

/// A hash map whose entries are stored contiguously.
///
/// Like a `BTreeMap`, it does not reveal the order of insertion: it is compared, hashed and iterated in key
/// order. That takes a sort, so use it for data that is often looked up and seldom listed. The hash is
/// unkeyed, because keys come only from the configuration and from members.
#[derive(Clone)]
pub struct Table<K, V = ()> {
    entries: IndexMap<K, V, FxBuildHasher>,
}

impl<K: Hash + Ord, V> Table<K, V> {
    /// An empty table. It does not allocate.
    #[must_use]
    pub const fn new() -> Self {
        Self { entries: IndexMap::with_hasher(FxBuildHasher) }
    }

    /// Stores the entries in key order, and frees unused capacity. This affects only speed and size.
    pub fn tidy(&mut self) {
        self.entries.sort_unstable_keys();
        self.entries.shrink_to_fit();
    }

    /// The number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the table has no entries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether the table has an entry for `key`.
    pub fn contains_key(&self, key: &K) -> bool {
        self.entries.contains_key(key)
    }

    /// The value of `key`.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.entries.get(key)
    }

    /// The value of `key`, mutably.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.entries.get_mut(key)
    }

    /// The value of `key`. A missing value is inserted as the default.
    pub fn or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.or_insert_with(key, V::default)
    }

    /// The value of `key`. A missing value is inserted from `make`.
    pub fn or_insert_with(&mut self, key: K, make: impl FnOnce() -> V) -> &mut V {
        self.grow();
        self.entries.entry(key).or_insert_with(make)
    }

    /// Sets the value of `key`, and returns the old one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.grow();
        self.entries.insert(key, value)
    }

    /// Removes `key`, and returns its value.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let value = self.entries.swap_remove(key)?;
        shrink(&mut self.entries);
        Some(value)
    }

    /// Removes the entries for which `keep` is false.
    pub fn retain(&mut self, keep: impl Fn(&K, &V) -> bool) {
        self.entries.retain(|key, value| keep(key, value));
        shrink(&mut self.entries);
    }

    /// Grows a large table by an eighth, because doubling would leave megabytes unused.
    fn grow(&mut self) {
        if self.len() >= 8 * SPARE_MAX && self.len() == self.entries.capacity() {
            self.entries.reserve_exact(self.len() / 8);
        }
    }

    /// The values that are stored before the value of `key`, nearest first. Use them only to share memory: no
    /// behaviour may depend on this order.
    pub fn neighbours(&self, key: &K) -> impl Iterator<Item = &V> {
        self.entries[..self.entries.get_index_of(key).unwrap_or(self.len())].values().rev()
    }

    /// The entries within `keys`, in key order. This scans the whole table.
    pub fn range(&self, keys: impl RangeBounds<K>) -> IntoIter<(&K, &V)> {
        sorted(self.entries.iter().filter(|(key, _)| keys.contains(*key)))
    }

    /// The first `count` entries that are `wanted`, in key order. This scans the whole table, but sorts only
    /// the result.
    pub fn first(&self, count: usize, wanted: impl Fn(&K, &V) -> bool) -> IntoIter<(&K, &V)> {
        let mut entries: Vec<_> = self.entries.iter().filter(|(key, value)| wanted(key, value)).collect();
        if count < entries.len() {
            entries.select_nth_unstable_by_key(count, |(key, _)| *key);
        }
        sorted(entries.into_iter().take(count))
    }

    /// All entries in storage order, which saves the sort. Use it only where the order cannot affect the
    /// result.
    pub fn unordered(&self) -> impl Iterator<Item = (&K, &V)> {
        self.entries.iter()
    }

    /// All entries, in key order.
    pub fn iter(&self) -> IntoIter<(&K, &V)> {
        sorted(self.entries.iter())
    }

    /// All entries with mutable values, in key order.
    pub fn iter_mut(&mut self) -> IntoIter<(&K, &mut V)> {
        sorted(self.entries.iter_mut())
    }

    /// All keys, in order.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// All values, in key order.
    pub fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.iter().map(|(_, value)| value)
    }

    /// All values, mutably, in key order.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.iter_mut().map(|(_, value)| value)
    }
}

/// Frees the capacity that a burst of entries has left unused.
pub(crate) fn shrink<K, V>(entries: &mut IndexMap<K, V, FxBuildHasher>) {
    if entries.capacity() > SPARE_MAX + 8 * entries.len() {
        entries.shrink_to(2 * entries.len());
    }
}

pub(crate) fn sorted<K: Ord, V>(entries: impl Iterator<Item = (K, V)>) -> IntoIter<(K, V)> {
    let mut entries: Vec<_> = entries.collect();
    if !entries.is_sorted_by(|(one, _), (other, _)| one <= other) {
        let order = order(entries.iter().map(|(key, _)| key).zip(0..).collect());
        let mut unsorted: Vec<_> = entries.into_iter().map(Some).collect();
        entries = order.into_iter().filter_map(|place| unsorted[place].take()).collect();
    }
    entries.into_iter()
}

/// The indexes, sorted by their keys. It is not generic over values, or each kind of table would add 5 KB of
/// sorting code to the daemons.
fn order<K: Ord>(mut keys: Vec<(&K, usize)>) -> Vec<usize> {
    keys.sort_unstable_by_key(|(key, _)| *key);
    keys.into_iter().map(|(_, place)| place).collect()
}

impl<K: Hash + Ord, V> Default for Table<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Hash + Ord, V: PartialEq> PartialEq for Table<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.entries == other.entries
    }
}

impl<K: Hash + Ord, V: Eq> Eq for Table<K, V> {}

impl<K: Hash + Ord, V: Hash> Hash for Table<K, V> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.iter().as_slice().hash(state);
    }
}

impl<K: Hash + Ord + fmt::Debug, V: fmt::Debug> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: Hash + Ord, V> Index<&K> for Table<K, V> {
    type Output = V;

    fn index(&self, key: &K) -> &V {
        &self.entries[key]
    }
}

impl<K: Hash + Ord, V> FromIterator<(K, V)> for Table<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        Self { entries: entries.into_iter().collect() }
    }
}

impl<K: Hash + Ord, V, const N: usize> From<[(K, V); N]> for Table<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        entries.into_iter().collect()
    }
}

impl<K: Hash + Ord, V> Extend<(K, V)> for Table<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        self.entries.extend(entries);
    }
}

impl<K: Hash + Ord, V> IntoIterator for Table<K, V> {
    type Item = (K, V);
    type IntoIter = IntoIter<Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        sorted(self.entries.into_iter())
    }
}

impl<'t, K: Hash + Ord, V> IntoIterator for &'t Table<K, V> {
    type Item = (&'t K, &'t V);
    type IntoIter = IntoIter<Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

#[cfg(test)]
mod tests {
    use core::hash::BuildHasher;

    use super::*;

    #[test]
    fn nothing_shows_how_it_came_about() {
        let straight = Table::from([(1, 'a'), (2, 'b'), (3, 'c')]);
        let mut winding = Table::from([(7, 'x'), (3, 'c'), (1, 'a'), (2, 'b')]);
        winding.remove(&7);
        assert_eq!(winding, straight);
        assert_eq!(FxBuildHasher.hash_one(&winding), FxBuildHasher.hash_one(&straight));
        assert!(winding.values().eq(&['a', 'b', 'c']));
        assert!(winding.first(1, |key, _| *key > 1).eq([(&2, &'b')]));
        assert!(winding.range(..3).eq([(&1, &'a'), (&2, &'b')]));
    }

    #[test]
    fn memory_is_released_after_a_burst() {
        let mut table: Table<u32> = (0..10_000).map(|key| (key, ())).collect();
        for key in 0..10_000 {
            assert_eq!(table.remove(&key), Some(()));
        }
        assert!(table.entries.capacity() <= SPARE_MAX);
    }

    #[test]
    fn table_agrees_with_a_btree_map() {
        let mut table = Table::new();
        let mut tree = alloc::collections::BTreeMap::new();
        for step in 0..40_000_u32 {
            let key = if step % 3 == 0 { step * 7919 % 5000 } else { step / 4 % 5000 };
            match step % 7 {
                0 => assert_eq!(table.remove(&key), tree.remove(&key)),
                1 | 2 => assert_eq!(table.insert(key, step), tree.insert(key, step)),
                3 => assert_eq!(table.or_default(key), tree.entry(key).or_default()),
                _ if step % 1000 == 0 => table.tidy(),
                _ => assert_eq!(table.get(&key), tree.get(&key)),
            }
        }
        assert!(table.iter().eq(&tree));
    }
}

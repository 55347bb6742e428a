//! What a pass has to do, from the primary's index, the standby's own walk and the ledger. No I/O.

use std::collections::{HashMap, HashSet};

use crate::ledger::{Ledger, NO_KEY};
use crate::stamp::Stamp;
use crate::walk::{Entry, Kind};

/// With more paths than this to create, and more than half of all, one recursive rsync is cheaper than a list.
const LISTED_MAX: usize = 1000;
/// The most bytes of unknown files that a running standby compares by content. More would cost it its mark.
const COMPARED_BYTES_MAX: u64 = 256 << 20;

/// The result of a complete pass.
pub(crate) struct Passed {
    /// The copy has all that was written before this stamp.
    pub(crate) before: Stamp,
    /// Its deletions are from before this one.
    pub(crate) after: Stamp,
    /// Whether a file has vanished on the way.
    pub(crate) is_racy: bool,
    pub(crate) is_final: bool,
    /// Whether every entry of the index is known to have arrived, and its owner means the same here.
    pub(crate) is_exact: bool,
}

/// Entries by their paths.
pub(crate) type ByPath<'e> = HashMap<&'e [u8], &'e Entry>;

pub(crate) fn by_path(entries: &[Entry]) -> ByPath<'_> {
    entries.iter().map(|it| (&*it.path, it)).collect()
}

#[derive(Debug, Default)]
pub(crate) struct Work<'e> {
    /// The standby's entries that have to go first. A folder comes before what is in it.
    pub(crate) gone: Vec<&'e Entry>,
    /// The primary's entries that have to be fetched, whatever their dates.
    pub(crate) owed: Vec<&'e Entry>,
    /// Those of them that both sites have, and that the ledger does not know.
    pub(crate) unknown: Vec<&'e Entry>,
    /// How many of them the standby lacks.
    lacking: usize,
    /// Whether a file that had arrived is gone or has another size.
    pub(crate) has_lost_data: bool,
}

impl<'e> Work<'e> {
    pub(crate) fn of(theirs: &'e [Entry], own: &'e [Entry], ledger: &Ledger) -> Self {
        let (there, here) = (by_path(theirs), by_path(own));
        let (mut work, mut linked) = (Self::default(), HashSet::new());
        for entry in theirs {
            let (mine, pair) = (here.get(&*entry.path), ledger.pair(entry.id()));
            if mine
                .zip(pair)
                .is_some_and(|(mine, pair)| pair == [entry.key, mine.key] || pair == [mine.key, entry.key])
            {
                continue;
            }
            let had_arrived = entry.kind != Kind::Folder && pair.is_some_and(|it| it.contains(&entry.key));
            work.has_lost_data |= had_arrived && mine.is_none_or(|it| it.size != entry.size);
            work.lacking += usize::from(mine.is_none());
            work.unknown.extend((mine.is_some() && pair.is_none()).then_some(entry));
            if entry.inode == 0 { work.owed.push(entry) } else { _ = linked.insert(entry.inode) }
        }
        // rsync links only the names that it gets together.
        work.owed.extend(theirs.iter().filter(|it| linked.contains(&it.inode)));
        let wrongly_linked = wrongly_linked(&there, own);
        let is_gone = |mine: &&Entry| match there.get(&*mine.path) {
            None => !mine.local.holds_excluded,
            Some(entry) => (entry.kind == Kind::Folder) != (mine.kind == Kind::Folder),
        };
        let to_part = Vec::from_iter(
            work.owed
                .iter()
                .filter_map(|it| here.get(&*it.path).copied())
                .filter(|it| wrongly_linked.contains(&it.inode) && !is_gone(it)),
        );
        work.gone = own.iter().filter(is_gone).chain(to_part).collect();
        work
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.gone.is_empty() && self.owed.is_empty()
    }

    /// Whether the unknown files are too large to be compared by content while the site is to stay in sync.
    pub(crate) fn has_much_unknown(&self) -> bool {
        self.unknown.iter().map(|it| it.size).sum::<u64>() > COMPARED_BYTES_MAX
    }

    /// Whether most of the primary's `total` entries are new here.
    pub(crate) const fn is_mostly_new(&self, total: usize) -> bool {
        self.lacking > LISTED_MAX && self.lacking > total / 2
    }
}

/// The standby's inodes whose names are separate files at the primary. rsync does not part links with equal contents.
fn wrongly_linked(there: &ByPath<'_>, own: &[Entry]) -> HashSet<u64> {
    let mut first = HashMap::new();
    let pairs =
        own.iter().filter(|it| it.inode != 0).filter_map(|it| Some((it.inode, there.get(&*it.path)?.inode)));
    let differs = |(mine, theirs): &(u64, u64)| {
        first.insert(*mine, *theirs).is_some_and(|other| other != *theirs || other == 0)
    };
    pairs.filter(differs).map(|(mine, _)| mine).collect()
}

/// The ledger's pair for `theirs`, which rsync has handled, and `mine`. By then, the path may have led to another file.
pub(crate) fn pair(theirs: &Entry, mine: &Entry) -> [u64; 2] {
    let is_same = theirs.kind == mine.kind
        && (mine.kind != Kind::File || (theirs.size, theirs.modified) == (mine.size, mine.modified));
    [if is_same { theirs.key } else { NO_KEY }, mine.key]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::walk::{Local, hash};

    /// Entries such as `a:1 d/:2 b:3=7`: a path, its key, and for a hard link its inode.
    fn entries(text: &str) -> Vec<Entry> {
        let entry = |word: &str| {
            let (path, rest) = word.split_once(':').unwrap();
            let (key, inode) = rest.split_once('=').unwrap_or((rest, "0"));
            Entry {
                path: path.trim_end_matches(['/', '!']).into(),
                kind: if path.contains('/') { Kind::Folder } else { Kind::File },
                key: key.parse().unwrap(),
                size: 1,
                modified: 0,
                inode: inode.parse().unwrap(),
                local: Local { holds_excluded: path.ends_with('!'), ..Local::default() },
            }
        };
        text.split_whitespace().map(entry).collect()
    }

    /// `-` for gone, `+` for owed, `?` for unknown, and `lost`.
    fn work(theirs: &str, own: &str, known: &[(&str, [u64; 2])]) -> String {
        let (theirs, own, mut ledger) = (entries(theirs), entries(own), Ledger::default());
        known.iter().for_each(|(path, pair)| ledger.record(hash(path.as_bytes(), &[]), *pair));
        let work = Work::of(&theirs, &own, &ledger);
        let lists = [('-', work.gone), ('+', work.owed), ('?', work.unknown)];
        let words = lists
            .iter()
            .flat_map(|(sign, all)| all.iter().map(move |it| format!("{sign}{}", it.relative().display())));
        Vec::from_iter(words.chain(work.has_lost_data.then(|| "lost".to_owned()))).join(" ")
    }

    #[test]
    fn a_path_is_owed_unless_both_keys_are_in_the_ledger() {
        let known = [("a", [1, 2])];
        for (theirs, own, expected) in [
            ("a:1", "a:2", ""),
            ("a:2", "a:1", ""),
            ("a:3", "a:2", "+a"),
            ("a:1", "a:3", "+a"),
            ("a:1", "", "+a lost"),
            ("a:3 b:4", "", "+a +b"),
            ("b:4", "a:2 b:5", "-a +b ?b"),
            ("a/:3", "a:2", "-a +a"),
            ("", "d/:6 e/!:7", "-d"),
        ] {
            assert_eq!(work(theirs, own, &known), expected, "{theirs}; {own}");
        }
    }

    #[test]
    fn hard_links_are_fetched_together_and_parted_first() {
        let known = [("a", [1, 2]), ("b", [3, 4])];
        assert_eq!(work("a:1=9 c:5=9", "a:2", &known), "+a +c");
        assert_eq!(work("a:1=9 b:3=9", "a:2=8 b:4=8", &known), "");
        assert_eq!(work("a:6 b:7", "a:2=8 b:4=8", &known), "-a -b +a +b");
        assert_eq!(work("a:6", "a:2=8", &known), "+a");
    }

    #[test]
    fn a_file_that_has_changed_on_its_way_stays_owed() {
        let [theirs, mine] = &entries("a:1 a:2")[..] else { unreachable!() };
        assert_eq!(
            [pair(theirs, mine), pair(theirs, &Entry { size: 2, ..mine.clone() })],
            [[1, 2], [NO_KEY, 2]]
        );
    }
}

//! Whether a standby can follow a primary, by their timeline histories.

use crate::error::{Error, Result};
use crate::wal::Lsn;

/// A server's timeline history and its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lineage {
    /// The earlier timelines, oldest first, each with the position at which the next one forked off.
    pub(crate) forks: Vec<(u32, Lsn)>,
    pub(crate) timeline: u32,
    /// The text of the timeline's history file.
    pub(crate) history: String,
    pub(crate) end: Lsn,
}

/// How a standby relates to a primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
    /// The primary has all of the standby's WAL.
    Follows,
    /// The standby has WAL beyond a fork, which `pg_rewind` can undo.
    Diverged,
    /// Both have used one timeline number for different WAL, or the standby was promoted by hand to a
    /// timeline that the primary does not know. `pg_rewind` can report success for these without undoing
    /// anything.
    Conflicts,
}

impl Lineage {
    /// Parses a lineage. `history` is the text of the timeline's history file, which the first timeline does
    /// not have.
    pub(crate) fn new(timeline: u32, history: &str, end: Lsn) -> Result<Self> {
        let fork = |line: &str| {
            let mut words = line.split_whitespace();
            let parsed = words
                .next()
                .and_then(|word| word.parse().ok())
                .zip(words.next().and_then(|word| word.parse().ok()));
            parsed.ok_or_else(|| Error::Unexpected { what: "a timeline history", text: line.to_owned() })
        };
        let lines = history.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        Ok(Self {
            forks: lines.map(fork).collect::<Result<_>>()?,
            timeline,
            history: history.to_owned(),
            end,
        })
    }

    pub(crate) fn relation_to(&self, primary: &Self) -> Relation {
        let ours = self.spans();
        let theirs = primary.spans();
        let begins_elsewhere = |(timeline, begin, _): &(u32, Lsn, Lsn)| {
            theirs.iter().any(|other| other.0 == *timeline && other.1 != *begin)
        };
        match theirs.iter().find(|(timeline, ..)| *timeline == self.timeline) {
            _ if ours.iter().any(begins_elsewhere) => Relation::Conflicts,
            Some((.., end)) if self.end <= *end => Relation::Follows,
            Some(_) if self.timeline != primary.timeline => Relation::Diverged,
            _ => Relation::Conflicts,
        }
    }

    /// Where this history leaves `timeline`.
    pub(crate) fn fork_from(&self, timeline: u32) -> Option<Lsn> {
        self.forks.iter().find(|(earlier, _)| *earlier == timeline).map(|(_, fork)| *fork)
    }

    /// The lineage of another server that shares this history as far as `timeline`, and has reached `end`
    /// there.
    pub(crate) fn at(&self, timeline: u32, end: Lsn) -> Self {
        let forks = self.forks.iter().copied().filter(|(earlier, _)| *earlier < timeline).collect();
        Self { forks, timeline, history: String::new(), end }
    }

    /// The names of the WAL files, `from` that position on, that earlier timelines have filled before the
    /// next one forked off.
    pub(crate) fn finished_files(&self, from: Lsn, segment_bytes: u64) -> Vec<String> {
        let mut next = from.0 / segment_bytes;
        let mut names = Vec::new();
        for (timeline, fork) in &self.forks {
            while next < fork.0 / segment_bytes {
                names.push(format!("{timeline:08X}{}", Lsn(next * segment_bytes).segment(segment_bytes)));
                next += 1;
            }
        }
        names
    }

    /// Each timeline with its beginning and its end.
    fn spans(&self) -> Vec<(u32, Lsn, Lsn)> {
        let mut begin = Lsn(0);
        let ends = self.forks.iter().copied().chain([(self.timeline, self.end)]);
        ends.map(|(timeline, end)| (timeline, std::mem::replace(&mut begin, end), end)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_segment_of_a_fork_belongs_to_the_later_timeline() {
        let lineage = Lineage::new(4, "1 0/3000100\n2 0/3000200\n3 0/5000000", Lsn(0x700_0000)).unwrap();
        assert_eq!(
            lineage.finished_files(Lsn(0x200_0028), 16 << 20),
            ["000000010000000000000002", "000000030000000000000003", "000000030000000000000004"]
        );
    }

    #[test]
    fn only_wal_beyond_a_fork_diverges() {
        let first = "1\t0/100\tno recovery target specified\n";
        let primary =
            Lineage::new(3, &format!("{first}\n2\t0/200\tno recovery target specified\n"), Lsn(0x300))
                .unwrap();
        let relation =
            |timeline, history, end| Lineage::new(timeline, history, Lsn(end)).unwrap().relation_to(&primary);
        assert_eq!(relation(1, "", 0x100), Relation::Follows);
        assert_eq!(relation(1, "", 0x101), Relation::Diverged);
        assert_eq!(relation(2, first, 0x200), Relation::Follows);
        assert_eq!(relation(2, first, 0x280), Relation::Diverged);
        assert_eq!(relation(4, "1 0/100\n2 0/180", 0x190), Relation::Conflicts);
        assert_eq!(relation(3, "1 0/100\n2 0/200", 0x300), Relation::Follows);
        assert_eq!(relation(3, "1 0/100\n2 0/200", 0x301), Relation::Conflicts);
        assert_eq!(relation(2, "1 0/F0", 0x110), Relation::Conflicts);
        assert!(Lineage::new(2, "garbage", Lsn(0)).is_err());
    }
}

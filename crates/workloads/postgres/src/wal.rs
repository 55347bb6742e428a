//! Positions in the write-ahead log, and the names of its files.

use std::fmt;
use std::str::FromStr;

/// A byte position in the WAL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lsn(pub(crate) u64);

impl Lsn {
    /// The part of this position's WAL file name that follows the timeline. These sort like the positions.
    pub(crate) fn segment(self, segment_bytes: u64) -> String {
        format!("{:08X}{:08X}", self.0 >> 32, (self.0 & u64::from(u32::MAX)) / segment_bytes.max(1))
    }

    /// The position at which a segment begins: the reverse of [`segment`](Self::segment).
    pub(crate) fn of_segment(segment: &str, segment_bytes: u64) -> Option<Self> {
        let number = u64::from_str_radix(segment, 16).ok()?;
        Some(Self((number >> 32 << 32) + (number & u64::from(u32::MAX)) * segment_bytes))
    }

    pub(crate) fn bytes_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl FromStr for Lsn {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let half = |digits| u32::from_str_radix(digits, 16).map(u64::from).map_err(drop);
        let (high, low) = text.split_once('/').ok_or(())?;
        Ok(Self(half(high)? << 32 | half(low)?))
    }
}

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 & u64::from(u32::MAX))
    }
}

/// The timeline and the [segment](Lsn::segment) in the name of a WAL file.
pub(crate) fn split_name(name: &str) -> Option<(u32, &str)> {
    let (timeline, segment) = name.split_at_checked(8)?;
    let is_segment = segment.len() == 16 && segment.bytes().all(|digit| digit.is_ascii_hexdigit());
    u32::from_str_radix(timeline, 16).ok().filter(|_| is_segment).map(|timeline| (timeline, segment))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_names_its_file() {
        let lsn: Lsn = "1A/2F0000D8".parse().unwrap();
        assert_eq!(lsn.to_string(), "1A/2F0000D8");
        assert_eq!(split_name("0000000B0000001A0000002F"), Some((11, &*lsn.segment(16 << 20))));
        assert_eq!([split_name("00000002.history"), split_name("archive_status")], [None, None]);
        assert!("1A".parse::<Lsn>().is_err());
    }
}

//! Why a data directory is overwritten, and which part of it is kept.

use std::fmt;

use sitegate_api::postgres::InSync;

/// The only reasons for a rewind or a clone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    NoData,
    Superseded,
    Forked,
    RewindFailed,
    MarkedDiverged,
    Conflicts,
    Strayed,
    LostOwnWal,
    WalDeleted,
    Requested { is_replicated: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Remedy {
    Rewind,
    /// The old directory only lacks WAL. It stays until the clone has succeeded, as the only other copy.
    ReplaceStale,
    /// The old directory may have commits that the primary lacks, so it stays for the operator.
    ReplaceDiverged,
}

impl Reason {
    /// The remedy for this reason. `mark` is the site's own, from a quorum.
    pub(crate) fn remedy(self, mark: &InSync) -> Remedy {
        match self {
            _ if *mark == InSync::Diverged => Remedy::ReplaceDiverged,
            Self::Forked => Remedy::Rewind,
            Self::WalDeleted | Self::Requested { is_replicated: true } => Remedy::ReplaceStale,
            _ => Remedy::ReplaceDiverged,
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoData => "it has no complete copy of the data",
            Self::Superseded => "the other site's data was chosen",
            Self::Forked => "it has WAL that the primary lacks",
            Self::RewindFailed => "a rewind has not made it follow the primary",
            Self::MarkedDiverged => "the other site was forced or restored",
            Self::Conflicts => "its timeline conflicts with the primary's",
            Self::Strayed => "it has run as a primary of which the other site knew nothing",
            Self::LostOwnWal => "it has lost the WAL of its last checkpoint",
            Self::WalDeleted => "it has replayed all that it has, and the primary has deleted the next WAL",
            Self::Requested { .. } => "an operator has asked for it",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_data_that_the_primary_has_too_is_given_up() {
        for (reason, remedy) in [
            (Reason::Forked, Remedy::Rewind),
            (Reason::WalDeleted, Remedy::ReplaceStale),
            (Reason::Requested { is_replicated: true }, Remedy::ReplaceStale),
            (Reason::Requested { is_replicated: false }, Remedy::ReplaceDiverged),
            (Reason::Strayed, Remedy::ReplaceDiverged),
            (Reason::NoData, Remedy::ReplaceDiverged),
        ] {
            assert_eq!(reason.remedy(&InSync::No), remedy, "{reason}");
            assert_eq!(reason.remedy(&InSync::Diverged), Remedy::ReplaceDiverged, "{reason}");
        }
    }
}

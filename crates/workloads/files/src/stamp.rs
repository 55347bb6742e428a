//! The primary's clock, which ticks with each of its walks.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A word for a promotion, and a counter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stamp {
    pub(crate) promotion: String,
    pub(crate) count: u64,
}

impl Stamp {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (promotion, count) = text.split_once(' ')?;
        Some(Self { promotion: promotion.to_owned(), count: count.trim().parse().ok()? })
    }

    /// The stamp of a site that has copied nothing.
    pub(crate) fn none() -> Self {
        Self { promotion: "none".to_owned(), count: 0 }
    }

    pub(crate) fn next(&self) -> Self {
        Self { count: self.count + 1, ..self.clone() }
    }

    /// Whether this is `other`, or a later stamp of the same promotion.
    pub(crate) fn reaches(&self, other: &Self) -> bool {
        self.promotion == other.promotion && self.count >= other.count
    }
}

impl fmt::Display for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.promotion, self.count)
    }
}

//! The interface between the engine and a replicated product: PostgreSQL, or a recipe.

use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use sitegate_api::postgres::{Copied, KEPT_ADVICE, Mode};

use crate::error::Error;
use crate::store::View;

/// The settings of a pair.
#[derive(Clone, Copy, Debug)]
pub struct Terms {
    /// The lag limit in asynchronous mode, in the product's unit of a lag.
    pub max_lag: Option<u64>,
    /// Whether commits wait for the standby whatever its mark is.
    pub is_strict: bool,
    /// How long commits may wait for the standby.
    pub standby_timeout: Duration,
    /// How long a standby that answers may take to receive the last writes of a stopped primary.
    pub hand_over_within: Duration,
}

impl Terms {
    /// The mode that these terms select.
    #[must_use]
    pub fn mode(&self) -> Mode {
        match self.max_lag {
            Some(_) => Mode::Async,
            None if self.is_strict => Mode::Strict,
            None => Mode::Sync,
        }
    }
}

/// The problems of a server that no pass finds.
#[derive(Debug, Default)]
pub struct Surroundings {
    /// A problem that causes most others, such as a full disk. A standby with it is not ready.
    pub grave: Option<String>,
    /// A problem that leaves the pair working.
    pub lasting: Option<String>,
    /// The oldest copy of diverged data that no operator has deleted, and the problem about it.
    pub kept: Option<(PathBuf, String)>,
}

/// The problem about diverged data that is kept at `place`.
#[must_use]
pub fn kept_problem(place: &impl Display) -> String {
    format!("{place} may have commits that the primary lacks; save what {KEPT_ADVICE}")
}

/// How the other site's data relates to this site's, by what the disks hold now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The other site has writes that this site has lost.
    Ahead,
    /// The other site has nothing that this site lacks, and can follow it from where it is.
    Follows,
    /// The other site does not answer, or the product cannot tell.
    Unknown,
}

/// The server at this site. A *position* is a number that grows with the primary's writes.
///
/// A promotion calls [`admit`](Self::admit), [`drain`](Self::drain), and then [`compare`](Self::compare) and
/// [`fingerprint`](Self::fingerprint) if it needs them, in this order, with the server's lock. Any method may be cancelled.
#[allow(async_fn_in_trait, reason = "each server has a thread of its own, so no future has to be Send")]
pub trait Product {
    /// The product's own error.
    type Error: From<Error> + Display;

    /// The settings of the pair.
    fn terms(&self) -> Terms;

    /// Fails unless the server may be promoted under a mark about the data set `marked`. Returns the identifier
    /// of its data set.
    async fn admit(&self, marked: Option<u64>, is_forced: bool) -> Result<u64, Self::Error>;

    /// The part of a promotion that may fail while the other site keeps its mark.
    async fn drain(&self, is_forced: bool) -> Result<(), Self::Error>;

    /// Compares the standby's data with this site's, which was primary last. Clients are waiting, so the other site
    /// gets only a few seconds.
    async fn compare(&self) -> Standing {
        Standing::Unknown
    }

    /// Whether an operator has restored the data from a backup, so that the other site may have more.
    fn is_restored(&self) -> bool {
        false
    }

    /// A value that changes, durably, before the server acknowledges its first write as a new primary; `None` if
    /// the product has none.
    async fn fingerprint(&self) -> Result<Option<serde_json::Value>, Self::Error>;

    /// Ends a promotion, so that the server accepts no write, and closes the gate.
    async fn abort_promotion(&self) -> Result<(), Self::Error>;

    /// Sets whether commits wait for the standby.
    async fn set_synchronous(&self, is_synchronous: bool) -> Result<(), Self::Error>;

    /// After commits were made to wait: a position beyond which all of them do. `None` if that takes long to
    /// find out; the product then passes it to [`Primary::switched`](crate::primary::Primary::switched).
    async fn synchronous_from(&self) -> Result<Option<u64>, Self::Error>;

    /// The position of a demoted primary's last write.
    async fn last_position(&self) -> Result<u64, Self::Error>;

    /// Tells a standby that copies in passes that the demoted primary waits for `position`.
    async fn announce_last(&self, _position: u64) {}

    /// Whether the standby has received everything up to `position`, by a new query.
    async fn has_received(&self, position: u64) -> Result<bool, Self::Error>;

    /// Whether the other site is known to have every commit that was acknowledged here. A product that finds
    /// this out when it rejoins need not remember it.
    fn is_replicated(&self) -> bool {
        true
    }

    /// Records the value of [`is_replicated`](Self::is_replicated).
    fn set_replicated(&self, _is_replicated: bool) -> Result<(), Self::Error> {
        Ok(())
    }

    /// The files or directories that a restore replaces, and the running server never does.
    fn anchors(&self) -> Vec<PathBuf> {
        Vec::new()
    }

    /// The problems that no pass finds.
    fn surroundings(&self) -> Surroundings;

    /// The attributes that only this product reports.
    fn attributes(&self, view: &View) -> Result<Vec<(&'static str, String)>, Self::Error>;

    /// The progress of the copy that is running.
    async fn copied(&self) -> Option<Copied>;
}

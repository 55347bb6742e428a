//! The claim that makes a site the only one in sync, and its undo after a failed promotion.
//!
//! While the server's fingerprint is as it was before the promotion, nothing was committed here. So the other
//! site still has every commit, and gets its `yes` back.
//!
//! A holder that returns must leave the pair no worse off than if it had stayed away. So it *resumes* where it can:
//! the standby keeps its `yes`, and no write is acknowledged without it until [`conclude`] has seen it follow.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use sitegate_api::postgres::InSync;
use sitegate_host::clock::boot_ns;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::error::Error;
use crate::hand_over::await_position;
use crate::marks::Marks;
use crate::product::Product;
use crate::rules::{Return, is_return, may_take_over, on_return};
use crate::store::{Known, Note, Store};

/// How long the clients of a holder that resumes wait for its standby at most.
pub const RESUME_WITHIN: Duration = Duration::from_secs(10);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(100);

/// The content of [`Note::Claim`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Claim {
    token: u64,
    is_resumed: bool,
    /// When the standby had every write, on the boot clock.
    complete_at_ns: Option<u64>,
}

impl Claim {
    fn of(marks: &Marks<impl Store>, token: u64) -> Option<Self> {
        serde_json::from_value::<Self>(marks.store.note(Note::Claim)?).ok().filter(|it| it.token == token)
    }

    fn record(self, marks: &Marks<impl Store>) -> Result<(), Error> {
        marks.store.set_note(Note::Claim, Some(serde_json::json!(self)))
    }
}

/// Fails if [`claim`] would refuse this site's mark. It changes nothing, and needs no lock.
pub async fn refuse_stale(marks: &Marks<impl Store>, token: u64) -> Result<(), Error> {
    if alone(marks, token).await.is_none() {
        let (own, peer) = marks.store.read().await?;
        marks.claimed(own.mark.as_ref(), peer.mark.is_none())?;
    }
    Ok(())
}

/// Makes this the only site that is in sync, unless it [resumes](is_resumed). Call it with the lock. Afterwards the
/// server may be promoted, and [`finish`] or [`retreat`] follows.
pub async fn claim<P: Product>(product: &P, marks: &Marks<impl Store>, token: u64) -> Result<(), P::Error> {
    let is_resumed = settle_marks(product, marks, token).await?;
    Ok(Claim { token, is_resumed, complete_at_ns: None }.record(marks)?)
}

/// Whether the claim has left the standby its `yes`. Commits must then wait for it from the first one, and
/// [`conclude`] follows the promotion.
#[must_use]
pub fn is_resumed(marks: &Marks<impl Store>, token: u64) -> bool {
    Claim::of(marks, token).is_some_and(|it| it.is_resumed)
}

/// Waits up to `within` for the standby of a holder that has resumed, or else goes on alone. `position` is one after
/// the promotion. Call it with the lock.
pub async fn conclude<P: Product>(
    product: &P,
    marks: &Marks<impl Store>,
    token: u64,
    position: impl Future<Output = Result<u64, P::Error>>,
    within: Duration,
) -> Result<String, P::Error> {
    let peer = &marks.peer;
    let until = Instant::now() + within;
    let position = position.await?;
    let followed =
        tokio::time::timeout_at(until, await_position(product, position, Some(until), ASK_AGAIN_AFTER));
    if let Ok(Ok(())) = followed.await {
        Claim { token, is_resumed: true, complete_at_ns: Some(boot_ns()) }.record(marks)?;
        return Ok(format!("{peer} follows, and stays in sync"));
    }
    marks.disqualify_peer(token, None).await?;
    product.set_replicated(false)?;
    product.set_synchronous(product.terms().is_strict).await?;
    Ok(format!("{peer} has not caught up in time, and is not in sync"))
}

/// How long ago [`conclude`] has found that the standby has every write.
#[must_use]
pub fn complete_since(marks: &Marks<impl Store>, token: u64) -> Option<Duration> {
    Claim::of(marks, token)?.complete_at_ns.map(|at| Duration::from_nanos(boot_ns().saturating_sub(at)))
}

/// Returns whether the site resumes.
async fn settle_marks<P: Product>(
    product: &P,
    marks: &Marks<impl Store>,
    token: u64,
) -> Result<bool, P::Error> {
    if let Some(known) = alone(marks, token).await.filter(|_| !product.is_restored()) {
        product.admit(known.own_system, false).await?;
        product.drain(false).await?;
        return product.set_replicated(false).map(|()| false);
    }
    let (own, peer) = marks.store.read().await?;
    let is_first = own.mark.is_none() && peer.mark.is_none();
    let is_forced = marks.claimed(own.mark.as_ref(), is_first)? == InSync::Forced;
    let system = product.admit(own.system.or(peer.system), is_forced).await?;
    // This comes before the promotion, so that two sites never begin the same history.
    let is_forced = marks.claim(token, own, is_first, system).await? == InSync::Forced;
    product.drain(is_forced).await?;
    let is_wanted = is_forced || product.is_restored() || marks.store.is_replaced();
    if !is_wanted && is_return(token, &peer) {
        match on_return(product.compare().await, marks.store.note(Note::Claim).is_none()) {
            Return::GiveWay => return Err(give_way(marks, token).await.into()),
            Return::Resume => {
                marks.store.set_note(Note::ProvenNo, None)?;
                finish(marks)?;
                return product.set_replicated(product.terms().max_lag.is_none()).map(|()| true);
            }
            Return::Alone => {}
        }
    }
    if is_forced {
        finish(marks)?;
    } else if peer.mark == Some(InSync::Yes) {
        marks.store.set_note(Note::WayBack, product.fingerprint().await?)?;
    }
    // After a restore too, the other site may be the only one with some commits.
    if is_forced || (product.is_restored() && !is_first) {
        marks.overrule_peer(token, peer).await?;
    } else {
        marks.disqualify_peer(token, Some(peer)).await?;
    }
    product.set_replicated(false).map(|()| false)
}

/// Leaves the ticket to a standby that is ahead. Returns the error with which the start fails.
async fn give_way(marks: &Marks<impl Store>, token: u64) -> Error {
    let Marks { site, peer, .. } = marks;
    let why = format!(
        "{site} has lost writes that {peer} has, so {peer} takes over; check the write cache of the disks"
    );
    marks.set_own(Some(token), InSync::No).await.err().unwrap_or(Error::Blocked(why))
}

/// The marks, if this site is the only one in sync under this lease already. Its server then restarts without a
/// quorum.
async fn alone(marks: &Marks<impl Store>, token: u64) -> Option<Known> {
    marks.is_proven_no(token).then_some(())?;
    let known = marks.store.known().await.ok()?;
    (known.own == Some(InSync::Yes) && !may_take_over(known.peer.as_ref())).then_some(known)
}

/// Completes the promotion, which can no longer be undone.
pub fn finish(marks: &Marks<impl Store>) -> Result<(), Error> {
    marks.store.set_note(Note::WayBack, None)
}

/// Restores the other site's mark before the start fails with `error`. This site then looks for a successor instead of
/// trying again.
pub async fn retreat<P: Product>(product: &P, marks: &Marks<impl Store>, error: P::Error) -> P::Error {
    let give_back = async {
        // A server that does not answer may have a fingerprint again once it is restarted.
        if is_open(product, marks).await.is_ok_and(|is_open| !is_open) {
            return Ok(false);
        }
        product.abort_promotion().await?;
        take(product, marks).await
    };
    if !give_back.await.unwrap_or(false) {
        return error;
    }
    let Marks { peer, names, .. } = marks;
    let agent = names.agent;
    let text = format!(
        "the promotion failed before any commit, so {peer} can take over again; see `journalctl -u {agent}`: {error}"
    );
    Error::Blocked(text).into()
}

/// Whether a promotion has ended with neither [`finish`] nor a successful [`retreat`].
#[must_use]
pub fn is_unfinished(marks: &Marks<impl Store>) -> bool {
    marks.store.note(Note::WayBack).is_some()
}

/// The agent's attempt to undo the promotion. Call it with the lock, while the gate is closed. A failure must not keep
/// the standby from starting, so it is only logged.
pub async fn resume_retreat(product: &impl Product, marks: &Marks<impl Store>) {
    let peer = &marks.peer;
    match take(product, marks).await {
        Ok(true) => warn!("the promotion has failed before any commit, so {peer} is in sync again"),
        Ok(false) => {}
        Err(error) => info!("cannot mark {peer} as in sync again yet: {error}"),
    }
}

/// Returns whether the other site may take over again.
async fn take<P: Product>(product: &P, marks: &Marks<impl Store>) -> Result<bool, P::Error> {
    let is_given_back = is_open(product, marks).await? && marks.give_back().await?;
    if is_given_back {
        product.set_replicated(true)?;
    }
    Ok(finish(marks).map(|()| is_given_back)?)
}

async fn is_open<P: Product>(product: &P, marks: &Marks<impl Store>) -> Result<bool, P::Error> {
    let before = marks.store.note(Note::WayBack);
    Ok(before.is_some() && before == product.fingerprint().await?)
}

//! Repairs lost announcements: members compare which ballots they know to be chosen
//! (docs/dev/protocol.md, "Messages").

use alloc::vec::Vec;
use core::ops::Bound;

use crate::ids::{Ballot, MemberId};
use crate::key::Key;
use crate::member::context::Context;
use crate::message::{Body, COMPARE_PAGE};

/// Takes the digest of chosen ballots from an ack of `from`. Starts a comparison if the same two digests
/// differ twice in a row; a single difference may be an announcement in transit. While the digests keep
/// changing, they must differ for longer.
pub(crate) fn on_digest(cx: &mut Context, from: MemberId, theirs: u128) {
    /// How many acks in a row may differ while the digests keep changing.
    const DIFFERS_MAX: u8 = 8;
    let ours = cx.memory.chosen_digest();
    let Some(peer) = cx.peers.get_mut(from) else { return };
    if theirs == ours {
        peer.differed = None;
        return;
    }
    let (last, times) = peer.differed.map_or((None, 0), |(digests, times)| (Some(digests), times));
    if last == Some((ours, theirs)) || times >= DIFFERS_MAX {
        peer.differed = None;
        send_comparison(cx, from);
    } else {
        peer.differed = Some(((ours, theirs), times + 1));
    }
}

fn send_comparison(cx: &mut Context, to: MemberId) {
    let everything = (Bound::Unbounded, Bound::Unbounded);
    let all: Vec<(Key, Ballot)> =
        cx.memory.chosen(everything).map(|(key, ballot)| (key.clone(), ballot)).collect();
    let mut pages = all.chunks(COMPARE_PAGE).peekable();
    if pages.peek().is_none() {
        cx.send(to, Body::Compare { after: None, entries: Vec::new(), last: true });
    }
    let mut after = None;
    while let Some(page) = pages.next() {
        let last = pages.peek().is_none();
        cx.send(to, Body::Compare { after: after.clone(), entries: page.to_vec(), last });
        after = page.last().map(|(key, _)| key.clone());
    }
}

/// Handles a page of a comparison: sends the chosen values that are newer here, and requests those that are
/// newer there.
///
/// Returns the registers of desired state in which this member has accepted a later value than the peer's
/// chosen one. That value may be chosen although no member remembers it, so it has to be completed.
pub(crate) fn on_page(
    cx: &mut Context,
    from: MemberId,
    after: Option<Key>,
    entries: &[(Key, Ballot)],
    last: bool,
) -> Vec<Key> {
    let begin = after.map_or(Bound::Unbounded, Bound::Excluded);
    let end = match entries.last() {
        Some((key, _)) if !last => Bound::Included(key.clone()),
        _ => Bound::Unbounded,
    };
    if !last && entries.is_empty() {
        return Vec::new();
    }
    let theirs = |key: &Key| entries.binary_search_by(|(k, _)| k.cmp(key)).ok().map(|i| entries[i].1);
    let newer: Vec<Key> = cx
        .memory
        .chosen((begin, end))
        .filter(|(key, ballot)| theirs(key).is_none_or(|b| b < *ballot))
        .map(|(key, _)| key.clone())
        .collect();
    let older = |(key, ballot): &&(Key, Ballot)| cx.memory.chosen_at(key).is_none_or(|ours| ours < *ballot);
    let open = |(key, ballot): &(Key, Ballot)| {
        key.is_desired_state() && cx.memory.accepted(key).is_some_and(|ours| ours.ballot > *ballot)
    };
    let older = entries.iter().filter(older).take(COMPARE_PAGE).cloned();
    let (open, older): (Vec<_>, Vec<_>) = older.partition(open);
    let keys: Vec<Key> = older.into_iter().map(|(key, _)| key).collect();
    send_chosen(cx, from, &newer);
    if !keys.is_empty() {
        cx.send(from, Body::Want { keys });
    }
    open.into_iter().map(|(key, _)| key).collect()
}

pub(crate) fn on_want(cx: &mut Context, from: MemberId, keys: &[Key]) {
    send_chosen(cx, from, &keys[..keys.len().min(COMPARE_PAGE)]);
}

fn send_chosen(cx: &mut Context, to: MemberId, keys: &[Key]) {
    for key in keys.iter().filter(|key| cx.is_chosen(key)).cloned().collect::<Vec<_>>() {
        if let Some(accepted) = cx.memory.accepted(&key).cloned() {
            cx.send(to, Body::Chosen { key, ballot: accepted.ballot, value: accepted.value });
        }
    }
}

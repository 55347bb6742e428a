//! Finds changes of holders by comparing snapshots.

use std::collections::BTreeMap;

use sitegate_api::Event;
use sitegate_assess::Snapshot;
use sitegate_protocol::{
    Ballot, Intent, MemberId, MemberStatus, Now, StandbyMode, StandingView, Tenancy, TicketName, TicketView,
    Token, View,
};

use super::account::{Begin, Cause, End, Gap, Lease, Request, author};
use super::transfer::{self, HANDOVER_MS_MAX, SiteOf};

/// The last lease of a ticket that a quorum is known to have chosen.
#[derive(Clone, Copy, Debug, Default)]
struct Known {
    token: Token,
    is_held: bool,
    /// The ticket was revoked during or after the lease.
    was_revoked: bool,
    /// The version of the desired state.
    version: u64,
    takeovers: u32,
}

/// A change of holder.
#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) event: Event,
    /// Whether an operator asked for the change. The snapshot then has its cause.
    pub(crate) is_planned: bool,
}

/// The holders, as of the last snapshot.
#[derive(Debug)]
pub(crate) struct Holders {
    position: u64,
    known: BTreeMap<TicketName, Known>,
    /// Releases that are announced at that time of day, unless a site has acquired the ticket by then.
    released: BTreeMap<TicketName, (u64, Lease)>,
}

impl Holders {
    /// Starts from the first snapshot of a process, whose holders are no news.
    pub(crate) fn new(first: &Snapshot) -> Self {
        let known = first.tickets.into_iter().filter(|(_, ticket)| ticket.view.ownership.token().0 > 0);
        let known = known.map(|(name, ticket)| (name.clone(), Known::of(&ticket.view))).collect();
        Self { position: first.position, known, released: BTreeMap::new() }
    }

    /// Whether any ticket of `snapshot` has changed.
    pub(crate) const fn is_behind(&self, snapshot: &Snapshot) -> bool {
        self.position != snapshot.position
    }

    /// The last lease of `ticket`.
    pub(crate) fn lease_of(&self, ticket: &TicketName) -> Token {
        self.known.get(ticket).map_or_default(|it| it.token)
    }

    /// Whether a later call of [`due`](Self::due) may return something.
    pub(crate) fn is_waiting(&self) -> bool {
        !self.released.is_empty()
    }

    /// The releases that no acquisition has followed in time.
    pub(crate) fn due(&mut self, now_ms: u64, site_of: SiteOf<'_>) -> Vec<Change> {
        let due = self.released.extract_if(.., |_, (at_ms, _)| now_ms.abs_diff(*at_ms) >= HANDOVER_MS_MAX);
        let change = |(_, (at_ms, lease))| Change {
            event: transfer::released(&lease, at_ms, site_of),
            is_planned: false,
        };
        due.map(change).collect()
    }

    /// The changes since the last snapshot.
    pub(crate) fn follow(&mut self, snapshot: &Snapshot, now_ms: u64, site_of: SiteOf<'_>) -> Vec<Change> {
        let seen = std::mem::replace(&mut self.position, snapshot.position);
        let view = &snapshot.view;
        let own = view.membership.as_ref().and_then(|membership| membership.members.get(&view.me));
        let is_catching_up = view.standing != StandingView::Voting
            || own.is_some_and(|own| own.status == MemberStatus::Joining);
        let mut changes = Vec::new();
        for (name, ticket) in snapshot.tickets.into_iter().filter(|(_, ticket)| ticket.position > seen) {
            let ticket = &ticket.view;
            let before = self.known.get(name).copied().unwrap_or_default();
            let now = Known::of(ticket);
            // A free manual ticket has no token.
            let is_news = now.token > before.token || before.is_held && !now.is_held;
            if !ticket.chosen || !is_news {
                if let Some(known) = self.known.get_mut(name) {
                    known.was_revoked |= now.was_revoked && (now.version > known.version || !known.is_held);
                }
                continue;
            }
            let token = now.token.max(before.token);
            // A member may learn of a lease before the grant that it fulfils.
            self.known
                .insert(name.clone(), Known { token, was_revoked: now.was_revoked && !now.is_held, ..now });
            let was_freed = self.released.remove(name).is_some() || !before.is_held;
            if is_catching_up && before.token.0 == 0 {
                continue;
            }
            if let Some(tenancy) = ticket.ownership.held() {
                let mut previous = ended(name, before.token, ticket, view);
                let begin = Begin { at_ms: now_ms, ..begin(before, tenancy, ticket, view, snapshot.at) };
                let is_planned = previous.end.request.is_some() || previous.end.cause.is_some();
                previous.end.freed_at_ms =
                    (was_freed || is_planned && begin.silent.is_none()).then_some(now_ms);
                let is_planned = begin.grant.is_some() || is_planned && previous.end.freed_at_ms.is_some();
                let event = transfer::began(
                    (Some(&previous), None),
                    &Lease::new(name.as_str(), token),
                    &begin,
                    site_of,
                );
                changes.push(Change { event, is_planned });
            } else if now.was_revoked {
                let mut lease = ended(name, token, ticket, view);
                lease.end.cause = Some(Cause::Revoked);
                changes.push(Change { event: transfer::released(&lease, now_ms, site_of), is_planned: true });
            } else {
                self.released.insert(name.clone(), (now_ms, ended(name, token, ticket, view)));
            }
        }
        changes
    }
}

impl Known {
    fn of(ticket: &TicketView) -> Self {
        let is_held = ticket.ownership.held().is_some();
        Self {
            token: ticket.ownership.token(),
            is_held,
            was_revoked: ticket.intent.as_ref().map_or(!is_held, |intent| intent.wanted.forbids_leases()),
            version: ticket.intent.as_ref().map_or(0, |intent| intent.version),
            takeovers: ticket.ownership.takeovers().count,
        }
    }
}

fn holder_of(token: Token) -> Option<MemberId> {
    MemberId::new(Ballot::of(token).member())
}

fn request(intent: &Intent) -> Request {
    let author = author(&intent.author.who, &intent.reason);
    Request { version: intent.version, is_revoke: intent.wanted.forbids_leases(), author, by: String::new() }
}

/// The request of a grant. It has no author while this member has only the desired state from before the
/// grant.
fn grant(intent: &Intent) -> Request {
    let request = request(intent);
    if request.is_revoke { Request { author: String::new(), ..request } } else { request }
}

/// The end of the lease `token`, as far as the desired state explains it.
fn ended(name: &TicketName, token: Token, ticket: &TicketView, view: &View) -> Lease {
    let intent = ticket.intent.as_deref();
    let is_ordered = |intent: &&Intent| intent.vacate == Some(token) || intent.wanted.forbids_leases();
    let is_vacating = holder_of(token).and_then(|site| view.standby.get(&site)) == Some(&StandbyMode::Vacate);
    let end = End {
        request: intent.filter(is_ordered).map(request),
        attestation: intent.filter(|intent| intent.attested == Some(token)).map(request),
        cause: is_vacating.then_some(Cause::Standby),
        ..End::default()
    };
    Lease { end, ..Lease::new(name.as_str(), token) }
}

fn begin(before: Known, tenancy: &Tenancy, ticket: &TicketView, view: &View, now: Now) -> Begin {
    let is_given = |intent: &Intent| {
        intent.gives(tenancy.site, before.token)
            && intent.vacate != Some(before.token)
            && !intent.attests(before.token)
    };
    let grant = match ticket.intent.as_deref() {
        Some(intent) => {
            (before.token.0 == 0 || before.was_revoked || is_given(intent)).then(|| grant(intent))
        }
        None if before.token.0 == 0 || !ticket.claims.is_empty() => Some(grant(&Intent::initial())),
        None => None,
    };
    let silent = holder_of(before.token).and_then(|site| {
        let heard = view.peers.get(&site)?.heard?;
        let ms = now.boot.0.saturating_sub(heard.0) / 1_000_000;
        (ms >= tenancy.expire.as_millis()).then_some(Gap { after: before.token, ms })
    });
    Begin {
        grant,
        silent,
        is_takeover: tenancy.takeovers.count > 0 || before.takeovers > 0,
        ..Begin::default()
    }
}

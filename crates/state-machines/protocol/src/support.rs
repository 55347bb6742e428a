//! The acceptor's side of leases: the tickets that it supports for each site (`H_a[S]` in
//! docs/dev/protocol.md, "Heartbeats"), and how long it guards each lease against other candidates.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use sitegate_mutant::planted;

use crate::digest::{Digest, entry_hash};
use crate::ids::{Ballot, Incarnation, MemberId, Nonce, TicketName, Token};
use crate::message::LIST_PAGE;
use crate::ownership::{Ownership, Tenancy};
use crate::register::Register;
use crate::settings::Settings;
use crate::touched::Touched;
use crate::view::GuardView;
use sitegate_types::{Guard, Now, Span, Table};

/// A page of the leases that an acceptor supports.
#[derive(Clone, Debug)]
pub(crate) struct Page {
    pub(crate) entries: Vec<(TicketName, Ballot)>,
    /// The digest of the whole set.
    pub(crate) digest: Digest,
    pub(crate) last: bool,
}

/// The leases that one acceptor supports and guards, for all sites.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Support {
    nonce: Nonce,
    /// Steps up to this serial are committed.
    committed: u64,
    sites: BTreeMap<MemberId, SiteSupport>,
    guards: Table<TicketName, Lease>,
    /// The leases whose holders have sent `Forgo`, although the registers still show them.
    forgone: Table<TicketName, Ballot>,
    /// The tickets whose guards have changed, other than through heartbeats.
    pub(crate) touched: Touched,
    /// The tickets that have left a set since `take_unsupported` was last called.
    unsupported: Vec<TicketName>,
}

/// The leases that an acceptor supports for one life of a site.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct SiteSupport {
    incarnation: Incarnation,
    last_heartbeat: Option<Now>,
    entries: Table<TicketName, Entry>,
    /// The digest of the committed entries.
    digest: Digest,
    /// The uncommitted entries, by the serial of their step.
    pending: BTreeMap<(u64, TicketName), ()>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Entry {
    ballot: Ballot,
    pending: Option<u64>,
}

/// A lease that an acceptor guards.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Lease {
    holder: MemberId,
    token: Token,
    span: Span,
    /// The newest arrival, not counting heartbeats while the lease is supported.
    arrival: Now,
    /// Whether the lease is in its holder's set, so that heartbeats renew it.
    supported: bool,
}

impl Support {
    pub(crate) fn new(nonce: Nonce) -> Self {
        Self {
            nonce,
            committed: 0,
            sites: BTreeMap::new(),
            guards: Table::new(),
            forgone: Table::new(),
            touched: Touched::default(),
            unsupported: Vec::new(),
        }
    }

    /// Updates support and guard after any change to the ownership register of `ticket`. `arrival` is set if
    /// the change was an Accept from the holder itself, a start, or a transfer of state.
    pub(crate) fn follow(
        &mut self,
        ticket: &TicketName,
        register: &Register,
        arrival: Option<Now>,
        serial: u64,
        settings: &Settings,
    ) {
        self.touched.add(ticket);
        let held = register.accepted().and_then(|a| match a.value.ownership() {
            Some(Ownership::Held(tenancy)) => Some((a, tenancy)),
            _ => None,
        });
        let supported = held.filter(|(a, t)| !a.adopted && register.promised().is_of(t.site));
        self.drop_unless(ticket, supported.map(|(a, t)| (t.site, t.incarnation, a.ballot)));
        match held {
            None => {
                self.guards.remove(ticket);
            }
            Some((_, tenancy)) => self.guard(ticket, tenancy, arrival, settings.guard_span(tenancy)),
        }
        if let Some((accepted, tenancy)) = supported {
            self.insert(ticket, tenancy, accepted.ballot, serial);
        }
    }

    fn guard(&mut self, ticket: &TicketName, tenancy: &Tenancy, arrival: Option<Now>, span: Span) {
        let before = self.guards.get(ticket).map(|lease| lease.arrival);
        // New terms keep the earlier arrivals, even those of another holder, so that no site acquires before
        // their guards end.
        if let Some(arrival) = arrival.into_iter().chain(before).max() {
            let lease = Lease {
                holder: tenancy.site,
                token: tenancy.token,
                span,
                arrival,
                supported: self.guards.get(ticket).is_some_and(|lease| lease.supported),
            };
            self.guards.insert(ticket.clone(), lease);
        }
    }

    fn insert(&mut self, ticket: &TicketName, tenancy: &Tenancy, ballot: Ballot, serial: u64) {
        match self.forgone.get(ticket) {
            Some(forgone) if *forgone == ballot => return,
            Some(_) => drop(self.forgone.remove(ticket)),
            None => {}
        }
        let fresh = || SiteSupport {
            incarnation: tenancy.incarnation,
            last_heartbeat: None,
            entries: Table::new(),
            digest: Digest::default(),
            pending: BTreeMap::new(),
        };
        let incarnation = self.sites.entry(tenancy.site).or_insert_with(fresh).incarnation;
        if incarnation < tenancy.incarnation {
            self.forget_life(tenancy.site);
            self.sites.insert(tenancy.site, fresh());
        } else if incarnation > tenancy.incarnation {
            return; // accept the proposal of an ended life, but do not renew it
        }
        let Some(site) = self.sites.get_mut(&tenancy.site) else { return };
        if site.entries.get(ticket).is_none_or(|entry| entry.ballot != ballot) {
            site.entries.insert(ticket.clone(), Entry { ballot, pending: Some(serial) });
            site.pending.insert((serial, ticket.clone()), ());
        }
        if let Some(lease) = self.guards.get_mut(ticket) {
            lease.supported = true;
        }
    }

    /// Removes the ticket from every set, unless the entry matches `keep` exactly.
    fn drop_unless(&mut self, ticket: &TicketName, keep: Option<(MemberId, Incarnation, Ballot)>) {
        for (&id, site) in &mut self.sites {
            let stays =
                site.entries.get(ticket).is_some_and(|e| keep == Some((id, site.incarnation, e.ballot)));
            if stays {
                continue;
            }
            let Some(entry) = site.entries.remove(ticket) else { continue };
            match entry.pending {
                Some(serial) => drop(site.pending.remove(&(serial, ticket.clone()))),
                None if planted!(AckFromOldState) => {} // not before its commit
                None => site.digest.remove(entry_hash(self.nonce, ticket, entry.ballot)),
            }
            self.touched.add(ticket);
            self.unsupported.push(ticket.clone());
            if let Some(lease) = self.guards.get_mut(ticket) {
                lease.arrival = site.last_heartbeat.map_or(lease.arrival, |at| at.max(lease.arrival));
                lease.supported = false;
            }
        }
    }

    fn forget_life(&mut self, site: MemberId) {
        let Some(old) = self.sites.remove(&site) else { return };
        for ticket in old.entries.keys() {
            self.touched.add(ticket);
            self.unsupported.push(ticket.clone());
            if let Some(lease) = self.guards.get_mut(ticket) {
                lease.arrival = old.last_heartbeat.map_or(lease.arrival, |at| at.max(lease.arrival));
                lease.supported = false;
            }
        }
    }

    /// Notes that all steps up to `serial` are durable.
    pub(crate) fn committed(&mut self, serial: u64) {
        self.committed = self.committed.max(serial);
        for site in self.sites.values_mut() {
            if planted!(AckFromOldState) {
                site.digest = Digest::default();
                for (ticket, entry) in site.entries.iter().filter(|(_, entry)| entry.pending.is_none()) {
                    site.digest.add(entry_hash(self.nonce, ticket, entry.ballot));
                }
            }
            while let Some(first) = site.pending.first_entry().filter(|first| first.key().0 <= self.committed)
            {
                let ((_, ticket), ()) = first.remove_entry();
                if let Some(entry) = site.entries.get_mut(&ticket) {
                    entry.pending = None;
                    site.digest.add(entry_hash(self.nonce, &ticket, entry.ballot));
                }
            }
        }
    }

    /// Takes a heartbeat from this incarnation of `site`, which renews every guard in its set. Returns the
    /// digest of the leases that are supported both on disk and in memory.
    pub(crate) fn heartbeat(&mut self, site: MemberId, incarnation: Incarnation, now: Now) -> Digest {
        if planted!(GuardNotRenewed) {
            return self.sites.get(&site).map_or(Digest::default(), |support| support.digest);
        }
        let newer =
            self.sites.get(&site).is_some_and(|s| s.incarnation < incarnation) && !planted!(LifeNotCounted);
        if newer {
            self.forget_life(site);
        }
        match self.sites.get_mut(&site) {
            Some(support) if planted!(LifeNotCounted) => {
                support.last_heartbeat = Some(now);
                support.digest
            }
            Some(support) if planted!(AckFromNewState) => {
                support.last_heartbeat = Some(now);
                let mut digest = support.digest;
                for (_, ticket) in support.pending.keys() {
                    let ballot = support.entries.get(ticket).map_or(Ballot::ZERO, |entry| entry.ballot);
                    digest.add(entry_hash(self.nonce, ticket, ballot));
                }
                digest
            }
            Some(support) if support.incarnation == incarnation => {
                support.last_heartbeat = Some(now);
                support.digest
            }
            _ => Digest::default(),
        }
    }

    /// Stops supporting these leases of `site`.
    pub(crate) fn forgo(&mut self, site: MemberId, tickets: &[(TicketName, Ballot)]) {
        for (ticket, ballot) in tickets {
            let entry = self.sites.get(&site).and_then(|s| s.entries.get(ticket));
            if entry.is_some_and(|entry| entry.ballot == *ballot) {
                self.drop_unless(ticket, None);
                self.forgone.insert(ticket.clone(), *ballot);
            }
        }
    }

    /// A page of the committed set of `site`.
    pub(crate) fn page(&self, site: MemberId, after: Option<&TicketName>) -> Page {
        let Some(support) = self.sites.get(&site) else {
            return Page { entries: Vec::new(), digest: Digest::default(), last: true };
        };
        let rest = support
            .entries
            .first(LIST_PAGE + 1, |ticket, entry| Some(ticket) > after && entry.pending.is_none());
        let mut entries: Vec<_> = rest.map(|(ticket, entry)| (ticket.clone(), entry.ballot)).collect();
        let last = entries.len() <= LIST_PAGE;
        entries.truncate(LIST_PAGE);
        Page { entries, digest: support.digest, last }
    }

    /// The holder and token of the lease of `ticket`, and its guard.
    pub(crate) fn guard_of(&self, ticket: &TicketName) -> Option<(MemberId, Token, Guard)> {
        let lease = self.guards.get(ticket)?;
        Some((lease.holder, lease.token, Guard::after(self.arrival_of(lease), lease.span)))
    }

    /// The tickets that have lost support since the last call.
    pub(crate) fn take_unsupported(&mut self) -> Vec<TicketName> {
        core::mem::take(&mut self.unsupported)
    }

    /// The site whose heartbeats renew the guard of `ticket`, the arrival of its last heartbeat, and the
    /// guard's length.
    pub(crate) fn renewed_by(&self, ticket: &TicketName) -> Option<(MemberId, Now, Span)> {
        let lease = self.guards.get(ticket).filter(|lease| lease.supported)?;
        Some((lease.holder, self.heartbeat_of(lease.holder)?, lease.span))
    }

    /// When the last heartbeat of `site` arrived.
    pub(crate) fn heartbeat_of(&self, site: MemberId) -> Option<Now> {
        self.sites.get(&site)?.last_heartbeat
    }

    /// When each site's last renewing heartbeat arrived.
    pub(crate) fn heartbeats(&self) -> impl Iterator<Item = (MemberId, Now)> {
        self.sites.iter().filter_map(|(&id, site)| Some((id, site.last_heartbeat?)))
    }

    /// The guard of `ticket`. It counts from `arrival`, or from the holder's last heartbeat if the lease is
    /// `supported` and that is later.
    pub(crate) fn guard_view(&self, ticket: &TicketName) -> Option<GuardView> {
        let Lease { holder, token, span, arrival, supported } = *self.guards.get(ticket)?;
        Some(GuardView { holder, token, span, arrival, supported })
    }

    /// The token of the current or last guarded lease of `ticket`, and the newest arrival that its guard
    /// counts from.
    pub(crate) fn last_arrival(&self, ticket: &TicketName) -> Option<(Token, Now)> {
        let lease = self.guards.get(ticket)?;
        Some((lease.token, self.arrival_of(lease)))
    }

    fn arrival_of(&self, lease: &Lease) -> Now {
        let heartbeat = match self.sites.get(&lease.holder) {
            Some(site) if lease.supported => site.last_heartbeat,
            _ => None,
        };
        heartbeat.map_or(lease.arrival, |at| at.max(lease.arrival))
    }

    /// The sites for which `ticket` is supported, each with the ballot (invariant I6).
    pub(crate) fn all_of(&self, ticket: &TicketName) -> impl Iterator<Item = (MemberId, Ballot)> {
        self.sites.iter().filter_map(|(&id, site)| site.entries.get(ticket).map(|entry| (id, entry.ballot)))
    }
}

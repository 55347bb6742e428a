//! Watches the CIB, and revokes within two seconds any grant that is not armed here. Such a grant can come
//! from a half of a split cluster, a restored CIB, or `crm_ticket -g`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use sitegate_backend::cluster::{ClusterEvent, Notify};
use sitegate_fence_client::wire::{Activity, Name, Token};
use sitegate_host::clock::unix_ms;
use tokio::sync::watch::{Receiver, Sender, channel};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tracing::{error, info, warn};

use crate::change::{Change, What};
use crate::cib::{Tickets, Version};
use crate::error::WriteError;
use crate::gates::Gates;
use crate::reconcile::{Known, Stray, forgotten, judge, taken};
use crate::tools::Tools;
use crate::writer::{Unwritten, Writer, Written, expires_at, read_leases};

const EVERY: Duration = Duration::from_secs(1);
/// `expires` in the CIB is only for people and tools. It is updated when less than this is left, and not more
/// often, because each write makes Pacemaker schedule again.
const RENEW_AT: Duration = Duration::from_secs(10);

/// The handle through which the daemon updates the watcher's state.
#[derive(Clone, Debug)]
pub(crate) struct Watch {
    known: Sender<Known>,
    versions: Receiver<Option<Version>>,
}

impl Watch {
    pub(crate) fn start(
        tools: Tools,
        writer: Writer,
        leases: PathBuf,
        is_seat: bool,
        notify: Notify,
    ) -> Self {
        let (known, watched) = channel(Known::default());
        let (version, versions) = channel(None);
        let watcher = Watcher {
            version,
            tools,
            writer,
            leases,
            is_seat,
            notify,
            seen: None,
            renewed: None,
            trouble: None,
        };
        tokio::spawn(watcher.run(watched));
        Self { known, versions }
    }

    /// The daemon's state, and the CIB's version as of the last second.
    pub(crate) fn subscribe(&self) -> (Receiver<Known>, Receiver<Option<Version>>) {
        (self.known.subscribe(), self.versions.clone())
    }

    pub(crate) fn set_tickets(&self, tickets: BTreeMap<Name, Name>) {
        self.known.send_modify(|known| {
            known.tickets = tickets;
            known.changes += 1;
        });
    }

    pub(crate) fn set_site(&self, site: Option<Name>) {
        self.known.send_modify(|known| known.site = site);
    }

    pub(crate) fn note_revoked(&self, ticket: &Name, token: Token) {
        self.known.send_modify(|known| {
            known.revoked.insert(ticket.clone(), token);
            known.changes += 1;
        });
    }

    pub(crate) fn set_token(&self, resource: &Name, token: Option<Token>) {
        self.known.send_if_modified(|known| {
            let changed = match token {
                Some(token) => known.open.insert(resource.clone(), token) != Some(token),
                None => known.open.remove(resource).is_some(),
            };
            known.changes += u64::from(changed);
            changed
        });
    }
}

struct Watcher {
    version: Sender<Option<Version>>,
    tools: Tools,
    writer: Writer,
    leases: PathBuf,
    /// Whether this node grants the tickets. Otherwise it only records in the CIB that it keeps their
    /// deadlines.
    is_seat: bool,
    notify: Notify,
    /// The last comparison: the CIB's version, the count of changes here, and the earliest `expires` in the
    /// CIB. It need not be repeated until one of them matters.
    seen: Option<(Version, u64, u64)>,
    /// When `expires` was last updated.
    renewed: Option<Instant>,
    /// Why Pacemaker cannot be asked, so that it is logged once.
    trouble: Option<WriteError>,
}

impl Watcher {
    async fn run(mut self, mut watched: Receiver<Known>) {
        let mut ticks = interval(EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while watched.wait_for(|known| !known.tickets.is_empty()).await.is_ok() {
            tokio::select! {
                _ = ticks.tick() => {}
                // The seat's grant waits for this node's confirmation.
                _ = watched.changed(), if !self.is_seat => {}
            }
            let looked = self.look_if_changed(&watched).await;
            self.log_trouble(looked.err());
        }
    }

    async fn look_if_changed(&mut self, watched: &Receiver<Known>) -> Result<(), WriteError> {
        let version = self.tools.version().await?;
        self.version.send_if_modified(|last| last.replace(version) != Some(version));
        let changes = watched.borrow().changes;
        let soon = unix_ms() / 1000 + RENEW_AT.as_secs();
        if self
            .seen
            .is_some_and(|(seen, after, expires)| (seen, after) == (version, changes) && expires >= soon)
        {
            return Ok(());
        }
        self.seen = None;
        let expires = self.look(watched).await?;
        self.seen = Some((version, changes, expires));
        Ok(())
    }

    /// Compares the CIB with the armed resources once. Returns the earliest `expires` in the CIB.
    async fn look(&mut self, watched: &Receiver<Known>) -> Result<u64, WriteError> {
        let states = self.tools.tickets().await?;
        // Read after the CIB, so that every grant of ours that the CIB showed is open here by now.
        let known = watched.borrow().clone();
        let (mut strays, held) = judge(&known, &states);
        let forgotten = forgotten(&known, &states);
        let restored = self.restorable(&forgotten).await;
        // An older grant of a ticket that is armed here needs only the current token. A revoke would stop the service.
        strays.retain(|stray| {
            stray.by_hand || !restored.iter().any(|(resource, ..)| *resource == stray.resource)
        });
        let mut over = u64::MAX;
        strays.iter().for_each(|stray| (self.notify)(ClusterEvent::Granted(stray.resource.clone())));
        if !self.is_seat && !strays.is_empty() {
            // While the seat is alive, it revokes stray grants itself. But it may still hold one that is back.
            let cib = self.tools.cib().await?;
            let now = unix_ms() / 1000;
            let state = |stray: &Stray| &states[stray.change.ticket.as_str()];
            over = strays.iter().map(|stray| state(stray).expires).min().unwrap_or(over);
            strays.retain(|stray| stray.by_hand || stray.is_back || cib.is_over(state(stray), now));
        }
        // The changes are submitted together, so that they share one write.
        let mut writes = JoinSet::new();
        for Stray { change, by_hand, .. } in strays {
            let writer = self.writer.clone();
            writes.spawn(async move { (writer.write(change.clone(), None).await, change.ticket, by_hand) });
        }
        while let Some(written) = writes.join_next().await {
            match written {
                Ok((Ok(Written::Now), ticket, by_hand)) => complain(&ticket, by_hand),
                Ok((Err(Unwritten::Failed(why)), ..)) => return Err(why),
                // The ticket was already revoked, or a later lease has begun meanwhile.
                _ => {}
            }
        }
        if !self.is_seat {
            self.confirm(&known, &states).await?;
            return Ok(over);
        }
        let taken = taken(&known, &states);
        if !taken.is_empty() {
            (self.notify)(ClusterEvent::Revoked(taken));
            // The comparison is repeated until the stray grant is gone.
            return Ok(0);
        }
        self.renew(&held).await?;
        if !forgotten.is_empty() {
            self.grant_again(restored, &known).await?;
            return Ok(0);
        }
        Ok(held.iter().map(|(.., expires)| *expires).min().unwrap_or(u64::MAX))
    }

    /// The `forgotten` grants that the seat writes again, because their resources have started. A deputy cannot know
    /// whether they have started, but it keeps their deadlines.
    async fn restorable(&self, forgotten: &[(Name, Name, Token)]) -> Vec<(Name, Name, Token)> {
        if forgotten.is_empty() || !self.is_seat {
            return forgotten.to_vec();
        }
        let leases = read_leases(&self.leases).await.unwrap_or_default();
        let is_started = |(resource, _, token): &&(Name, Name, Token)| {
            leases
                .get(resource)
                .is_some_and(|lease| lease.token == *token && lease.activity == Activity::Started)
        };
        forgotten.iter().filter(is_started).cloned().collect()
    }

    /// Grants tickets again after the cluster has lost its status, so that their resources keep running.
    async fn grant_again(
        &self,
        forgotten: Vec<(Name, Name, Token)>,
        known: &Known,
    ) -> Result<(), WriteError> {
        let owner = known.site.as_ref().map_or("", Name::as_str);
        let mut writes = JoinSet::new();
        for (resource, ticket, token) in forgotten {
            let (owner, node, gates) = (owner.to_owned(), String::new(), Gates::default());
            let what = What::Grant { owner, node, expires: 0, gates, again: true };
            let writer = self.writer.clone();
            let change = Change { ticket: ticket.clone(), token, what };
            writes.spawn(async move { (writer.write(change, Some(&resource)).await, ticket) });
        }
        for (written, ticket) in writes.join_all().await {
            match written {
                Ok(_) => {
                    warn!(%ticket, "PACEMAKER HAD LOST THE TICKET; granted it again. Did someone run crm_ticket --cleanup or restore the CIB, or did all nodes restart?");
                }
                Err(Unwritten::Failed(why)) => return Err(why),
                Err(Unwritten::Overtaken(_)) => {}
            }
        }
        Ok(())
    }

    /// Records in the CIB that this node keeps the deadlines of the resources that are armed here.
    async fn confirm(&self, known: &Known, states: &Tickets) -> Result<(), WriteError> {
        let me = self.tools.node().await?;
        let mut writes = JoinSet::new();
        for (resource, token) in &known.open {
            let Some(ticket) = known.tickets.get(resource) else { continue };
            let confirmed = states.get(ticket.as_str()).and_then(|state| state.armed.get(&me));
            if confirmed != Some(&token.0) {
                let change =
                    Change { ticket: ticket.clone(), token: *token, what: What::Armed { node: me.clone() } };
                let writer = self.writer.clone();
                let resource = resource.clone();
                writes.spawn(async move { writer.write(change, Some(&resource)).await });
            }
        }
        match writes.join_all().await.into_iter().find_map(Result::err) {
            Some(Unwritten::Failed(why)) => Err(why),
            // A revoked ticket needs no deadline any more.
            _ => Ok(()),
        }
    }

    /// Updates `expires` for all leases, if any is about to look expired.
    async fn renew(&mut self, held: &[(Name, Change, u64)]) -> Result<(), WriteError> {
        let soon = unix_ms() / 1000 + RENEW_AT.as_secs();
        let is_due = held.iter().any(|(.., expires)| *expires < soon);
        if !is_due || self.renewed.is_some_and(|at| at.elapsed() < RENEW_AT) {
            return Ok(());
        }
        let leases = read_leases(&self.leases).await?;
        let node = self.tools.node().await?;
        let mut writes = JoinSet::new();
        for (resource, change, _) in held {
            let Some(lease) = leases.get(resource) else { continue };
            let writer = self.writer.clone();
            let mut change = change.clone();
            change.what =
                What::Renew { node: node.clone(), expires: expires_at(lease), gates: Gates::default() };
            writes.spawn(async move { writer.write(change, None).await });
        }
        // A failed write is retried at the next comparison.
        if writes.join_all().await.iter().all(Result::is_ok) {
            self.renewed = Some(Instant::now());
        }
        Ok(())
    }

    fn log_trouble(&mut self, trouble: Option<WriteError>) {
        match (&self.trouble, &trouble) {
            (None, Some(why)) => {
                warn!("cannot check Pacemaker's CIB for tickets that sitegate did not grant: {why}");
            }
            (Some(_), None) => info!("Pacemaker's CIB can be read again"),
            _ => {}
        }
        self.trouble = trouble;
    }
}

fn complain(ticket: &Name, by_hand: bool) {
    if by_hand {
        error!(%ticket, "THE TICKET WAS GRANTED IN PACEMAKER'S CIB, BUT NOT BY SITEGATE; revoked it. Did someone run crm_ticket -g, or restore the CIB?");
    } else {
        error!(%ticket, "THE TICKET WAS STILL GRANTED IN PACEMAKER'S CIB without being armed here; revoked it. Did this node fail, or was the cluster partitioned?");
    }
}

//! Writes a lease's attributes about replication, through this member's own API. Each method returns whether a quorum
//! has the value, and writes nothing if it had it before.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use sitegate_api::postgres::{IN_SYNC, InSync};
use sitegate_api::replication::{BEHIND, Behind, WATCH, Watch};
use sitegate_api::{AttributeWrite, AttributesQuery, Client, WriteOutcome};
use sitegate_host::clock::unix_ms;
use sitegate_host::text::one_line;
use sitegate_member::event_loop::Handle;
use sitegate_member::state::shared::Shared;
use sitegate_protocol::{Attributes, MemberId, TicketName, Token};
use tracing::{info, warn};

use super::mark::Mark;

const WRITE_WITHIN: Duration = Duration::from_secs(5);

pub(super) struct Store {
    shared: Arc<Shared>,
    handle: Handle,
    client: Client,
    ticket: TicketName,
    token: Token,
    /// The standby's mark that a quorum has confirmed last, unless another write has begun since. Only a write cancels an
    /// earlier one that is still pending.
    confirmed: Option<InSync>,
    /// The cause of `no` is stored once, because a command's output may differ each time.
    is_explained: bool,
    has_claimed: bool,
    has_warned: AtomicBool,
}

impl Store {
    pub(super) fn new(shared: &Arc<Shared>, handle: &Handle, ticket: &TicketName, token: Token) -> Self {
        Self {
            client: Client::unix(shared.configuration.get().local.socket.clone()),
            shared: Arc::clone(shared),
            handle: handle.clone(),
            ticket: ticket.clone(),
            token,
            confirmed: None,
            is_explained: false,
            has_claimed: false,
            has_warned: AtomicBool::new(false),
        }
    }

    /// This member's copy of an attribute.
    fn value(&self, site: MemberId, name: &str) -> Option<String> {
        Some(self.handle.latest()?.ticket(&self.ticket)?.attributes_at(site)?.of.get(name)?.value.clone())
    }

    pub(super) fn standbys(&self) -> Vec<MemberId> {
        let settings = self.shared.settings.get();
        settings
            .sites()
            .filter(|site| *site != settings.me && !settings.excludes(&self.ticket, *site))
            .collect()
    }

    /// Whether a standby is out of sync, and this lease's token may still change that.
    pub(super) fn owes_yes(&self) -> bool {
        let newest = self.handle.latest().and_then(|it| Some(it.ticket(&self.ticket)?.ownership.token()));
        let is_behind = |site| self.value(site, IN_SYNC).as_deref() == Some(InSync::No.as_str());
        newest == Some(self.token) && self.standbys().into_iter().any(is_behind)
    }

    fn setting(&self, site: MemberId, name: &str, value: Option<String>) -> AttributeWrite {
        let write = AttributeWrite::set(self.ticket.as_str(), &self.shared.names.name(site), name, "");
        AttributeWrite { value, token: Some(self.token.0), timeout: WRITE_WITHIN, ..write }
    }

    async fn write(&self, write: AttributeWrite) -> bool {
        let why = match self.client.write_attribute(&write).await {
            Ok(WriteOutcome::Written { .. }) => return true,
            Ok(WriteOutcome::Refused { text, .. } | WriteOutcome::Unknown { text }) => text,
            Err(error) => error.to_string(),
        };
        if !self.has_warned.swap(true, Ordering::Relaxed) {
            warn!(ticket = %self.ticket, name = write.name, why, "cannot store an attribute; trying again");
        }
        false
    }

    /// Sets or deletes [`WATCH`]. The write has no token, so that a ticket without `max-lag` keeps its plain register.
    pub(super) async fn publish(&self, watch: Option<Watch>) -> bool {
        let (me, value) = (self.shared.names.me(), watch.map(|it| it.to_string()));
        self.value(me, WATCH) == value
            || self.write(AttributeWrite { token: None, ..self.setting(me, WATCH, value) }).await
    }

    /// Records that this site's data counts, so that it can take the ticket back.
    pub(super) async fn claim(&mut self) {
        let me = self.shared.names.me();
        if !self.has_claimed {
            self.has_claimed = self.write(self.setting(me, IN_SYNC, Some(InSync::Yes.to_string()))).await
                && self.explain(me, None).await;
        }
    }

    /// Stores the standby's `mark`, if there is one.
    pub(super) async fn mark(&mut self, mark: Option<&Mark>) -> bool {
        let (Some(mark), standbys) = (mark, self.standbys()) else { return true };
        // While a site is replaced, the answer could be about either.
        let ambiguous = Mark::No { current_at: None, why: "the ticket has more than two sites".to_owned() };
        let mark = if standbys.len() > 1 { &ambiguous } else { mark };
        let wanted = if *mark == Mark::Yes { InSync::Yes } else { InSync::No };
        let had_it =
            standbys.iter().all(|site| self.value(*site, IN_SYNC).as_deref() == Some(wanted.as_str()));
        if !had_it || self.confirmed.as_ref() != Some(&wanted) {
            (self.confirmed, self.is_explained) = (None, false);
            for site in &standbys {
                if !self.write_mark(*site, &wanted).await {
                    return false;
                }
            }
            self.confirmed = Some(wanted);
            match mark {
                _ if had_it => {}
                Mark::Yes => info!(ticket = %self.ticket, "the standby is in sync"),
                Mark::No { why, .. } => warn!(ticket = %self.ticket, why, "the standby is out of sync"),
            }
        }
        if !self.is_explained {
            self.is_explained = true;
            for site in standbys {
                // An earlier lease or process may know the copy's age.
                let is_known = had_it
                    && self.value(site, BEHIND).is_some()
                    && matches!(mark, Mark::No { current_at: None, .. });
                self.is_explained &= is_known || self.explain(site, behind(mark)).await;
            }
        }
        true
    }

    /// A `yes` names the version that it replaces, so that it cannot take effect after a later `no`.
    async fn write_mark(&self, site: MemberId, mark: &InSync) -> bool {
        let mut write = self.setting(site, IN_SYNC, Some(mark.to_string()));
        if *mark == InSync::Yes {
            let read = self
                .client
                .attributes(&write.ticket, &AttributesQuery { site: Some(write.site.clone()) })
                .await;
            let Some(version) = read.ok().and_then(|all| Some(all.at(&write.site)?.version)) else {
                return false;
            };
            write.if_version = Some(version);
        }
        self.write(write).await
    }

    async fn explain(&self, site: MemberId, value: Option<String>) -> bool {
        self.value(site, BEHIND) == value || self.write(self.setting(site, BEHIND, value)).await
    }
}

/// The value of [`BEHIND`].
fn behind(mark: &Mark) -> Option<String> {
    let Mark::No { current_at, why } = mark else { return None };
    let current_at = current_at.map(|at| (unix_ms() / 1000).saturating_sub(at.elapsed().as_secs() + 1));
    let mut value = Behind { current_at, why: one_line(why).to_string() }.to_string();
    value.truncate(value.floor_char_boundary(Attributes::VALUE_MAX));
    Some(value)
}

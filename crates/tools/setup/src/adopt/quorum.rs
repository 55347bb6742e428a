//! A site's requests to its own daemons while it takes services over.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use sitegate_api::postgres::{IN_SYNC, InSync, Names};
use sitegate_api::{
    AttributeWrite, AttributesQuery, Client, Command, CommandRequest, Progress, Standing, StartsQuery,
    StatusQuery, TicketAttributes, TicketStatus, Wanted, WriteOutcome,
};
use sitegate_config::Local;
use sitegate_fence_client::client::Client as FenceDaemon;
use sitegate_fence_client::status::ResourceState;
use sitegate_fence_client::wire::Reason;
use sitegate_host::causes::with_causes;
use tokio::time::{Instant, sleep, timeout};

use super::steps::local;
use crate::changes::message::{FirstGrant, Product, Request, data};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// How long a vote may take, and how long a site may refuse a ticket whose plan is new.
const VOTE_WITHIN: Duration = Duration::from_secs(15);
/// More than the `within` of the usual start hooks and stop hooks of a group.
const HOOKS_WITHIN: Duration = Duration::from_mins(25);
/// How long the services must keep running.
const STABLE_FOR: Duration = Duration::from_secs(3);
const POLL_EVERY: Duration = Duration::from_millis(100);
/// How many names fit into a query.
const NAMES_AT_ONCE: usize = 50;

/// Some tickets at this site's member.
pub(crate) struct Tickets {
    pub(crate) local: Local,
    member: Client,
    names: BTreeSet<String>,
}

impl Tickets {
    pub(crate) fn new(directory: &Path, names: BTreeSet<String>) -> Result<Self, Failure> {
        let local = local(directory)?;
        Ok(Self { member: crate::own_site::client(local.socket.clone(), directory.into()), local, names })
    }

    /// These tickets, and all others.
    pub(super) async fn status(&self) -> Result<(Vec<TicketStatus>, Vec<TicketStatus>), Failure> {
        let all = self.member.status_all_pages(&StatusQuery::default()).await?.tickets;
        Ok(all.into_iter().partition(|it| self.names.contains(&it.ticket)))
    }

    /// Only these tickets.
    pub(crate) async fn own(&self) -> Result<Vec<TicketStatus>, Failure> {
        let mut found = Vec::new();
        for names in Vec::from_iter(self.names.iter().cloned()).chunks(NAMES_AT_ONCE) {
            found.append(&mut self.member.status(&StatusQuery::matching(names)).await?.tickets);
        }
        Ok(found)
    }

    /// Fails unless the formation would grant the tickets here, and stores which site has their data.
    pub(super) async fn reserve(&self, request: &Request) -> Result<(), Failure> {
        let (own, others) = retry(VOTE_WITHIN, async || {
            let (own, others) = self.status().await?;
            let is_listed = own.iter().filter(|it| it.listed).count() == self.names.len();
            is_listed
                .then_some((own, others))
                .ok_or_else(|| refused("this member has not learnt of the new tickets"))
        })
        .await?;
        let needed = BTreeSet::from_iter(own.iter().flat_map(|it| it.with.iter().chain(&it.after)));
        if let Some(idle) =
            others.iter().find(|it| request.adopts && it.holder.is_none() && needed.contains(&it.ticket))
        {
            return Err(refused(format!(
                "the service would wait for {}: grant that ticket first",
                idle.ticket
            )));
        }
        // An undo without a quorum leaves its grant behind.
        if own.iter().any(|it| it.wanted != Wanted::Revoked) {
            self.obtain(Command::Revoke).await?;
        }
        let is_replica =
            |ticket: &String| data(ticket, &request.sites).any(|(_, it)| it.product != Product::Project);
        // Each read needs a quorum.
        for ticket in self.names.iter().filter(|it| is_replica(it) || Some(*it) == self.names.first()) {
            let stored = self.attributes(ticket).await?;
            let is_reserved =
                request.sources.get(ticket).is_some_and(|it| it.grant == FirstGrant::OnlySource);
            // A site that is attested dead has reported no data.
            let marked = request
                .sites
                .iter()
                .map(|it| &*it.name)
                .filter(|site| stored.at(site).and_then(|it| it.value(IN_SYNC)).is_some());
            let sites = data(ticket, &request.sites).map(|(site, _)| site);
            for site in BTreeSet::from_iter(sites.chain(marked).filter(|_| is_replica(ticket))) {
                let mark = if site == request.site { InSync::Yes } else { InSync::No };
                self.store_mark(&stored, site, is_reserved.then_some(mark), true).await?;
            }
        }
        Ok(())
    }

    /// Stores that this site's data counts. One that is not in sync is forced, which keeps the other site's data aside.
    pub(super) async fn prefer_own_data(&self, is_forgotten: bool) -> Result<(), Failure> {
        for ticket in &self.names {
            let stored = self.attributes(ticket).await?;
            // The other sites lose their marks first.
            let (own, others): (Vec<_>, Vec<_>) =
                stored.sites.iter().partition(|it| it.site == self.local.name.as_str());
            for at in others.iter().filter(|it| it.value(IN_SYNC).is_some()) {
                self.store_mark(&stored, &at.site, Some(InSync::No), is_forgotten).await?;
            }
            for at in own.iter().filter(|it| it.value(IN_SYNC).is_some()) {
                let mark = if at.value(IN_SYNC) == Some(InSync::Yes.as_str()) {
                    InSync::Yes
                } else {
                    InSync::Forced
                };
                self.store_mark(&stored, &at.site, Some(mark), is_forgotten).await?;
            }
        }
        Ok(())
    }

    /// Gives this site the `attributes` of `ticket`, apart from Pacemaker's and booth's own.
    pub(super) async fn carry_over(
        &self,
        ticket: &str,
        attributes: &BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        for (name, value) in attributes.iter().filter(|(name, _)| !sitegate_protocol::is_foreign(name)) {
            let write =
                async || self.write(AttributeWrite::set(ticket, self.local.name.as_str(), name, value)).await;
            retry(VOTE_WITHIN, write).await?;
        }
        Ok(())
    }

    /// Whether this member was removed from the formation.
    pub(super) async fn is_removed(&self) -> Result<bool, Failure> {
        Ok(self.member.status(&StatusQuery::first(1)).await?.standing == Standing::Retired)
    }

    async fn attributes(&self, ticket: &str) -> Result<TicketAttributes, Failure> {
        retry(VOTE_WITHIN, async || {
            Ok(self.member.attributes(ticket, &AttributesQuery { site: None }).await?)
        })
        .await
    }

    /// Sets or removes the mark of `site`. If `is_unnamed`, it also removes the identifier of the data set.
    async fn store_mark(
        &self,
        stored: &TicketAttributes,
        site: &str,
        mark: Option<InSync>,
        is_unnamed: bool,
    ) -> Result<(), Failure> {
        let identifiers = [Names::POSTGRES.system, Names::RECIPE.system].into_iter().filter(|_| is_unnamed);
        for (name, value) in
            identifiers.map(|name| (name, None)).chain([(IN_SYNC, mark.as_ref().map(InSync::as_str))])
        {
            if stored.at(site).and_then(|it| it.value(name)) != value {
                let write = AttributeWrite::set(&stored.ticket, site, name, "");
                self.write(AttributeWrite { value: value.map(str::to_owned), ..write }).await?;
            }
        }
        Ok(())
    }

    async fn write(&self, write: AttributeWrite) -> Result<(), Failure> {
        match self.member.write_attribute(&AttributeWrite { timeout: VOTE_WITHIN, ..write }).await? {
            WriteOutcome::Written { .. } => Ok(()),
            WriteOutcome::Refused { text, .. } | WriteOutcome::Unknown { text } => Err(refused(text)),
        }
    }

    /// Grants the tickets to this site, and waits until their services serve.
    pub(super) async fn start(&self) -> Result<(), Failure> {
        let grant =
            CommandRequest { site: Some(self.local.name.to_string()), ..CommandRequest::new(Command::Grant) };
        // A follower's grant would keep waiting for a leader that has failed.
        retry(VOTE_WITHIN, async || self.give(grant.clone(), None).await).await?;
        let late = |_| Failure::timed_out(HOOKS_WITHIN, "the services have not started");
        timeout(HOOKS_WITHIN, self.await_starts()).await.map_err(late)?
    }

    async fn await_starts(&self) -> Result<(), Failure> {
        let names = Vec::from_iter(self.names.iter().cloned());
        let (mut unstarted_at, mut working_at) = (Instant::now(), Instant::now());
        while unstarted_at.elapsed() < STABLE_FOR {
            for names in names.chunks(NAMES_AT_ONCE) {
                let query = StartsQuery {
                    site: self.local.name.to_string(),
                    ticket: StatusQuery::matching(names).ticket,
                };
                let starts = self.member.starts(&query).await?;
                if starts.starting > 0 {
                    working_at = Instant::now();
                }
                if starts.failed > 0 || (starts.given_up > 0 && working_at.elapsed() > VOTE_WITHIN) {
                    return Err(Failure::new(Exit::Failed, starts.text));
                }
                if starts.starting + starts.given_up > 0 {
                    unstarted_at = Instant::now();
                }
            }
            sleep(POLL_EVERY).await;
        }
        Ok(())
    }

    /// Gives `command`, and waits for its effect. After a revoke or a hand-back, the tickets run nowhere.
    pub(crate) async fn obtain(&self, command: Command) -> Result<(), Failure> {
        retry(VOTE_WITHIN, async || {
            self.give(CommandRequest::new(command.clone()), Some(4 * VOTE_WITHIN)).await
        })
        .await
    }

    /// Stops the tickets, however long their hooks take, and reserves them for this site.
    pub(crate) async fn hand_back(&self, reason: &str) -> Result<(), Failure> {
        let reason = Some(reason.to_owned());
        self.give(CommandRequest { reason, ..CommandRequest::new(Command::HandBack) }, Some(HOOKS_WITHIN))
            .await
    }

    /// Stops and fences the tickets at this site, which needs no quorum.
    pub(super) async fn fence_here(&self) -> Result<(), Failure> {
        let fence = async {
            let daemon = FenceDaemon::open(&self.local.fence_socket).await?;
            let mut resources = daemon.status().await?.resources;
            resources.retain(|it| self.names.contains(it.name.as_str()));
            for resource in resources {
                if let ResourceState::Arming { token }
                | ResourceState::Armed { token, .. }
                | ResourceState::Fencing { token, .. } = resource.state
                {
                    // The fence covers a stop that fails.
                    let _ = daemon.stop(resource.name.clone(), token).await;
                    daemon
                        .fence(resource.name, token, Reason::new("revoked").expect("this is a reason"))
                        .await?;
                }
            }
            Ok::<_, sitegate_fence_client::client::ClientError>(())
        };
        let fenced = timeout(HOOKS_WITHIN, fence)
            .await
            .map_err(|_| Failure::timed_out(HOOKS_WITHIN, "the fence has not ended"))?;
        fenced.map_err(|error| Failure::new(Exit::Failed, with_causes(&error)))
    }

    /// Waits until the quorum has recorded the command, and then for its effect if that has a time limit.
    async fn give(&self, request: CommandRequest, done_within: Option<Duration>) -> Result<(), Failure> {
        let request = CommandRequest {
            tickets: self.names.iter().cloned().collect(),
            reason: request.reason.or(Some("adoption".to_owned())),
            ..request
        };
        let mut lines = self.member.command(&request).await?;
        let (mut limit, began, mut state) = (VOTE_WITHIN, Instant::now(), "no quorum".to_owned());
        loop {
            match tokio::time::timeout_at(began + limit, lines.next())
                .await
                .map_err(|_| Failure::timed_out(limit, &state))??
            {
                Some(Progress::Recorded) if let Some(within) = done_within => limit = within,
                Some(Progress::Recorded | Progress::Done { .. }) => return Ok(()),
                Some(Progress::Refused { text, code, .. } | Progress::TicketRefused { text, code, .. }) => {
                    return Err(refused(text).with_code(code));
                }
                Some(Progress::Timeout { text }) => return Err(refused(text)),
                Some(Progress::Waiting { text }) => state = text,
                Some(_) => {}
                None => return Err(Failure::new(Exit::Unreachable, "the member has closed the connection")),
            }
        }
    }
}

fn refused(text: impl Into<String>) -> Failure {
    Failure::new(Exit::Refused, text)
}

/// Repeats `work` until it succeeds, or the time is over.
pub(super) async fn retry<T>(
    within: Duration,
    work: impl AsyncFn() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let until = Instant::now() + within;
    loop {
        match work().await {
            Err(_) if Instant::now() < until => sleep(2 * POLL_EVERY).await,
            result => return result,
        }
    }
}

//! What a site asks of its own daemons while it takes services over.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command as Program;
use std::time::Duration;

use sitegate_api::postgres::{IN_SYNC, InSync, Names};
use sitegate_api::{
    AttributeWrite, AttributesQuery, Client, Command, CommandRequest, Progress, StartsQuery, StatusQuery,
    TicketStatus, Wanted, WriteOutcome,
};
use sitegate_config::Local;
use sitegate_fence_client::client::Client as FenceDaemon;
use sitegate_fence_client::status::ResourceState;
use sitegate_fence_client::wire::Reason;
use sitegate_host::causes::with_causes;
use tokio::time::{Instant, sleep, timeout};

use super::choice;
use super::message::{FirstGrant, Product, Request};
use super::programs::output;
use super::steps::local;
use crate::workload::CURL;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// How long a vote may take, and how long a site may refuse a ticket whose plan is new.
const VOTE_WITHIN: Duration = Duration::from_secs(15);
/// More than the `within` of the usual start hooks and stop hooks of a group.
const HOOKS_WITHIN: Duration = Duration::from_mins(25);
/// How long the services must keep running, and how long an HTTP check may fail after their start.
const STABLE_FOR: Duration = Duration::from_secs(3);
const ANSWER_WITHIN: Duration = Duration::from_secs(30);
const POLL_EVERY: Duration = Duration::from_millis(100);
/// How many names fit into a query.
const NAMES_AT_ONCE: usize = 50;

/// The site that has the data of `ticket`: its holder, or else one that is in sync.
#[must_use]
pub fn site_with_data(ticket: &TicketStatus) -> Option<String> {
    let in_sync = ticket.attributes.iter().find(|it| it.name == IN_SYNC && it.value == InSync::Yes.as_str());
    ticket.holder.clone().or(in_sync.map(|it| it.site.clone()))
}

/// Some tickets at this site's member.
pub(crate) struct Tickets {
    pub(crate) local: Local,
    member: Client,
    names: BTreeSet<String>,
}

impl Tickets {
    pub(crate) fn new(directory: &Path, names: BTreeSet<String>) -> Result<Self, Failure> {
        let local = local(directory)?;
        Ok(Self { member: Client::unix(&local.socket), local, names })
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
        let is_replica = |ticket: &String| {
            choice::data(ticket, &request.sites).any(|(_, it)| it.product != Product::Project)
        };
        // Each read needs a quorum.
        for ticket in self.names.iter().filter(|it| is_replica(it) || Some(*it) == self.names.first()) {
            let stored = retry(VOTE_WITHIN, async || {
                Ok(self.member.attributes(ticket, &AttributesQuery { site: None }).await?)
            })
            .await?;
            let is_reserved =
                request.sources.get(ticket).is_some_and(|it| it.grant == FirstGrant::OnlySource);
            // A site that is attested dead has reported no data.
            let marked = request
                .sites
                .iter()
                .map(|it| &*it.name)
                .filter(|site| stored.at(site).and_then(|it| it.value(IN_SYNC)).is_some());
            let sites = choice::data(ticket, &request.sites).map(|(site, _)| site);
            for site in BTreeSet::from_iter(sites.chain(marked).filter(|_| is_replica(ticket))) {
                let mark = if site == request.site { InSync::Yes } else { InSync::No };
                for (name, value) in [
                    (IN_SYNC, is_reserved.then_some(mark.as_str())),
                    (Names::POSTGRES.system, None),
                    (Names::RECIPE.system, None),
                ] {
                    if stored.at(site).and_then(|it| it.value(name)) != value {
                        self.write(AttributeWrite {
                            value: value.map(str::to_owned),
                            ..AttributeWrite::set(ticket, site, name, "")
                        })
                        .await?;
                    }
                }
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
        timeout(HOOKS_WITHIN, self.await_starts()).await.map_err(late)??;
        let own = self.local.tickets.iter().filter(|(name, _)| self.names.contains(name.as_str()));
        for words in
            own.flat_map(|(_, it)| &it.checks).map(|it| &it.hook.command).filter(|words| words[0] == CURL)
        {
            let fetch = || output(Program::new(CURL).args(&words[1..]).args(["--max-time", "5"]));
            retry(ANSWER_WITHIN, async || {
                fetch().map_err(|error| Failure::machine("pass the HTTP check", &error))
            })
            .await?;
        }
        Ok(())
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
    pub(crate) async fn hand_back(&self, reason: Option<&str>) -> Result<(), Failure> {
        let reason = Some(reason.unwrap_or("hand-back").to_owned());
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
                Some(
                    Progress::Refused { text, .. }
                    | Progress::TicketRefused { text, .. }
                    | Progress::Timeout { text },
                ) => return Err(refused(text)),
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

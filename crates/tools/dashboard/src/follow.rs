//! Polls the status of the member that the user chose, and of another member while that one does not answer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::select_ok;
use sitegate_api::{Client, Error, Status, StatusQuery, TicketStatus};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::refusal::describe;

/// The pause between two polls. With the page's own pause, a change shows within a second.
const POLL_EVERY: Duration = Duration::from_millis(400);
/// How long a member may take before the others are asked as well. The first reply wins, so a slow link still
/// works.
const ASK_OTHERS_AFTER: Duration = Duration::from_millis(1500);
/// Replies in a row after which the chosen member is used again. A member that has just started cannot reach
/// the others yet.
const REPLIES_TO_RETURN: usize = 5;
/// Tickets of an unreachable holder that get a countdown at the top of the page.
const COUNTDOWNS_MAX: usize = 3;

/// The members that a dashboard may ask.
pub struct Members {
    /// The member that the user chose.
    pub chosen: Client,
    /// How to reach the other members; `None` without a certificate.
    pub fallback: Option<Fallback>,
}

/// How to reach the other members.
pub struct Fallback {
    /// Addresses that are known before any member has answered, as `HOST:PORT`.
    pub addresses: Vec<String>,
    /// Whether the certificate is the host's own, with which the dashboard sends no commands.
    pub is_read_only: bool,
    /// Makes a client for an address; `None` if the address or the certificate is unusable.
    pub connect: Box<Connect>,
}

type Connect = dyn Fn(&str) -> Option<Client> + Send + Sync;

/// A member to ask.
#[derive(Clone)]
pub(crate) struct Source {
    pub(crate) client: Client,
    /// `None` for the chosen member.
    pub(crate) fallback_address: Option<String>,
    pub(crate) is_read_only: bool,
}

/// The last reply of any member.
pub(crate) struct Reply {
    pub(crate) source: Source,
    pub(crate) received: Instant,
    pub(crate) status: Status,
    /// The first tickets of each unreachable holder.
    pub(crate) stranded: Vec<TicketStatus>,
}

/// The dashboard's latest knowledge of the formation.
#[derive(Clone)]
pub(crate) struct Latest {
    pub(crate) reply: Arc<Reply>,
    /// The name of the chosen member, once it has answered.
    pub(crate) chosen: Option<String>,
    pub(crate) has_fallback: bool,
    /// Why the last poll failed at every member.
    pub(crate) failure: Option<String>,
}

/// The task that polls.
pub(crate) struct Follower {
    members: Members,
    latest: watch::Sender<Latest>,
}

impl Follower {
    /// Polls once. Fails with the chosen member's error if no member answers.
    pub(crate) async fn start(members: Members) -> Result<Self, Error> {
        let addresses = members.fallback.iter().flat_map(|fallback| fallback.addresses.clone()).collect();
        let reply = members.ask_any(members.chosen_source(), addresses).await?;
        let latest = Latest {
            chosen: reply.chosen_name(),
            reply: reply.into(),
            has_fallback: members.fallback.is_some(),
            failure: None,
        };
        Ok(Self { members, latest: watch::Sender::new(latest) })
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Latest> {
        self.latest.subscribe()
    }

    /// Polls forever.
    pub(crate) async fn run(self) {
        loop {
            if self.last_reply().source.fallback_address.is_none() {
                self.poll().await;
                continue;
            }
            tokio::select! {
                reply = self.chosen_is_back() => self.publish(Ok(reply)),
                () = async { while self.last_reply().source.fallback_address.is_some() { self.poll().await; } } => {}
            }
        }
    }

    fn last_reply(&self) -> Arc<Reply> {
        Arc::clone(&self.latest.borrow().reply)
    }

    async fn poll(&self) {
        sleep(POLL_EVERY).await;
        let last = self.last_reply();
        // The member that answered last is tried first anyway, and not again by its addresses.
        let others = last.status.members.iter().filter(|member| member.name != last.status.member);
        let mut addresses: BTreeSet<_> = others.flat_map(|member| member.addresses.clone()).collect();
        if addresses.is_empty() {
            // An older member reports no addresses.
            addresses.extend(self.members.fallback.iter().flat_map(|fallback| fallback.addresses.clone()));
        }
        // The chosen member must come back as the chosen one, with the user's permissions.
        let chosen = last
            .status
            .members
            .iter()
            .filter(|member| Some(&member.name) == self.latest.borrow().chosen.as_ref());
        for address in chosen.flat_map(|member| &member.addresses) {
            addresses.remove(address);
        }
        self.publish(self.members.ask_any(last.source.clone(), addresses).await);
    }

    async fn chosen_is_back(&self) -> Reply {
        let mut replies = 0;
        loop {
            sleep(POLL_EVERY).await;
            match ask(self.members.chosen_source()).await {
                Ok(reply) if replies + 1 >= REPLIES_TO_RETURN => return reply,
                Ok(_) => replies += 1,
                Err(_) => replies = 0,
            }
        }
    }

    fn publish(&self, polled: Result<Reply, Error>) {
        self.latest.send_modify(|latest| match polled {
            Ok(reply) => {
                latest.chosen = reply.chosen_name().or(latest.chosen.take());
                latest.reply = reply.into();
                latest.failure = None;
            }
            Err(error) => latest.failure = Some(describe(&error)),
        });
    }
}

impl Reply {
    fn chosen_name(&self) -> Option<String> {
        self.source.fallback_address.is_none().then(|| self.status.member.clone())
    }
}

impl Members {
    fn chosen_source(&self) -> Source {
        Source { client: self.chosen.clone(), fallback_address: None, is_read_only: false }
    }

    /// Asks `first`, and the members at `addresses` if it fails or is slow. Fails with the error of `first`.
    async fn ask_any(&self, first: Source, addresses: BTreeSet<String>) -> Result<Reply, Error> {
        let mut first = std::pin::pin!(ask(first));
        let mut others = std::pin::pin!(self.ask_others(addresses));
        let result = match tokio::time::timeout(ASK_OTHERS_AFTER, &mut first).await {
            Ok(result) => result,
            Err(_slow) => tokio::select! {
                result = &mut first => result,
                reply = &mut others => return match reply {
                    Some(reply) => Ok(reply),
                    None => first.await,
                },
            },
        };
        match result {
            Ok(reply) => Ok(reply),
            Err(error) => others.await.ok_or(error),
        }
    }

    async fn ask_others(&self, addresses: BTreeSet<String>) -> Option<Reply> {
        let Fallback { connect, is_read_only, .. } = self.fallback.as_ref()?;
        let source = |address: String| {
            Some(Source {
                client: connect(&address)?,
                fallback_address: Some(address),
                is_read_only: *is_read_only,
            })
        };
        let requests: Vec<_> =
            addresses.into_iter().filter_map(source).map(|other| ask(other).boxed()).collect();
        if requests.is_empty() {
            return None;
        }
        select_ok(requests).await.ok().map(|(reply, _slower)| reply)
    }
}

async fn ask(source: Source) -> Result<Reply, Error> {
    let status = source.client.status(&StatusQuery::first(1)).await?;
    let mut stranded = Vec::new();
    let is_lost_holder = |member: &&sitegate_api::MemberStatus| {
        !member.reachable && status.summary.held.contains_key(&member.name)
    };
    for holder in status.members.iter().filter(is_lost_holder) {
        let query = StatusQuery { holder: Some(holder.name.clone()), ..StatusQuery::first(COUNTDOWNS_MAX) };
        stranded.extend(source.client.status(&query).await?.tickets);
    }
    Ok(Reply { source, received: Instant::now(), status, stranded })
}

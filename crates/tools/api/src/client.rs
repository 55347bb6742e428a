//! The client: one method for each route.

use std::future::IntoFuture;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Bytes;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustls::ClientConfig;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use sitegate_host::reload::{self, Allowance};
use sitegate_journal::History;

use crate::attributes::{AttributeWrite, AttributesQuery, TicketAttributes, WriteOutcome};
use crate::command::{CommandRequest, Progress, RefusalCode, SiteVerdict, Starts, StartsQuery};
use crate::event::{EventLine, EventsQuery, NotifyTest, Story, StoryQuery};
use crate::formation::{
    ApplyRequest, CheckRequest, ConfigHistory, ConfigText, MembersRequest, ReloadAnswer, Verdict,
};
use crate::query::{ConfigQuery, HistoryQuery, MetricsQuery, StatusQuery, TicketMetricsQuery, WatchQuery};
use crate::recovery::{DRILL_RECORD_PATH, DrillRecord};
use crate::site::{Departure, DrillReply, DrillRequest, SiteIdentity, Successor};
use crate::status::{Changes, Explanation, Members, Status};

mod connect;
mod error;
mod lines;
mod transport;

pub use connect::{Connect, Connecting, Connection};
use connect::{Tls, Unix};
pub use error::{BoxError, Error};
pub use lines::Lines;
use transport::{Request, Transport};

/// How long a reply may take for which the member has to ask another daemon: longer than the member waits.
const SLOW_REPLY_WITHIN: Duration = Duration::from_secs(40);
/// How much longer than a write's timeout the client waits, so that the member's own timeout reply arrives.
const WRITE_GRACE: Duration = Duration::from_secs(1);
/// The default limit of a reply, in bytes: the status of 10 000 tickets is a tenth of this.
const REPLY_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The longest line of progress, in bytes: a sentence or two.
const PROGRESS_BYTES_MAX: usize = 64 * 1024;
/// The characters that are escaped in a path segment.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// A client of one member. Every request opens a connection of its own, and needs a tokio runtime.
///
/// A plain reply must arrive within 10 seconds, that of a reload, check, story or test within 40. If the
/// member answers 429, the client waits and asks again within that time. Streams have no time limit. Every
/// method fails with an [`Error`]; an arbitrator answers the routes of a site, and an older member the routes
/// that it lacks, with [`Error::is_not_found`].
#[derive(Clone, Debug)]
pub struct Client(Transport);

impl Client {
    /// A client for the member whose Unix socket is at `path`.
    pub fn unix(path: impl Into<PathBuf>) -> Self {
        Self(Transport { keep_alive: false, ..Self::new(Unix(path.into())).0 })
    }

    /// For the member at `address` (`HOST:PORT`), over mutual TLS. `config` must have a client certificate,
    /// and must accept a certificate of the formation's CA for [`MEMBER_DNS_NAME`](crate::MEMBER_DNS_NAME).
    pub fn tls(address: impl Into<String>, config: Arc<ClientConfig>) -> Self {
        Self::new(Tls { address: address.into(), config })
    }

    /// A client for the member that `connector` reaches.
    pub fn new(connector: impl Connect) -> Self {
        Self(Transport {
            connector: Arc::new(connector),
            keep_alive: true,
            has_bundle: false,
            sudo_user: None,
            reply_bytes_max: REPLY_BYTES_MAX,
        })
    }

    /// Names the user on whose behalf the requests are made; see [`SUDO_HEADER`](crate::SUDO_HEADER).
    #[must_use]
    pub fn on_behalf_of(self, sudo_user: Option<String>) -> Self {
        Self(Transport { sudo_user, ..self.0 })
    }

    /// Limits the size of a reply, and of a line of a watch, in bytes. The default is 64 MiB.
    #[must_use]
    pub fn with_reply_limit(self, reply_bytes_max: usize) -> Self {
        Self(Transport { reply_bytes_max, ..self.0 })
    }

    /// Marks the caller as one that sets new hosts up itself: see [`BUNDLE_HEADER`](crate::BUNDLE_HEADER).
    #[must_use]
    pub fn with_bundle(self, has_bundle: bool) -> Self {
        Self(Transport { has_bundle, ..self.0 })
    }

    /// Whether the member accepts a connection.
    pub async fn is_listening(&self) -> bool {
        self.0.connect().await.is_ok()
    }

    /// `GET /v1/status`: one page.
    pub fn status(&self, query: &StatusQuery) -> Call<'_, Status> {
        self.call(Request::get("/v1/status").query(query))
    }

    /// Like [`status`](Self::status), but follows `more` and returns the tickets of all pages.
    pub fn status_all_pages(&self, query: &StatusQuery) -> Call<'_, Status> {
        let mut query = query.clone();
        self.call_with(async move {
            let mut whole = self.status(&query).json().await?;
            while let Some(last) = whole["more"].as_str().filter(|last| query.after.as_deref() < Some(*last))
            {
                query.after = Some(last.to_owned());
                let mut page = self.status(&query).json().await?;
                whole["more"] = page.get_mut("more").map(Value::take).unwrap_or_default();
                if let (Some(Value::Array(all)), Some(Value::Array(next))) =
                    (whole.get_mut("tickets"), page.get_mut("tickets"))
                {
                    all.append(next);
                }
            }
            Ok(whole)
        })
    }

    /// `GET /v1/watch`: the selected tickets, and then their changes.
    pub async fn watch(&self, query: &WatchQuery) -> Result<Lines<Changes>, Error> {
        self.0.stream(&Request::get("/v1/watch").query(query), self.0.reply_bytes_max).await
    }

    /// `GET /v1/explain/TICKET`.
    pub fn explain(&self, ticket: &str) -> Call<'_, Explanation> {
        self.call(Request::get(format!("/v1/explain/{}", utf8_percent_encode(ticket, RESERVED))))
    }

    /// `GET /v1/history`.
    pub fn history(&self, query: &HistoryQuery) -> Call<'_, History> {
        self.call(Request::get("/v1/history").query(query))
    }

    /// `GET /v1/story`.
    pub fn story(&self, query: &StoryQuery) -> Call<'_, Story> {
        self.call(Request::get("/v1/story").query(query).within(SLOW_REPLY_WITHIN))
    }

    /// `GET /v1/events`: changes of holders, and problems that begin or end.
    pub async fn events(&self, query: &EventsQuery) -> Result<Lines<EventLine>, Error> {
        self.0.stream(&Request::get("/v1/events").query(query), self.0.reply_bytes_max).await
    }

    /// `POST /v1/notify/test`.
    pub fn notify_test(&self) -> Call<'_, NotifyTest> {
        self.call(Request::post("/v1/notify/test", &json!({})).within(SLOW_REPLY_WITHIN))
    }

    /// `GET /v1/story/account`: one member's contribution to a story, from its journal. The format of the
    /// lines is internal to the members.
    pub async fn account<T: DeserializeOwned>(&self, query: &StoryQuery) -> Result<Lines<T>, Error> {
        self.0.stream(&Request::get("/v1/story/account").query(query), self.0.reply_bytes_max).await
    }

    /// `GET /v1/members/NAME/journal`: the [`journal`](Self::journal) of any reachable member.
    pub async fn journal_of(&self, member: &str) -> Result<Lines<Value>, Error> {
        let path = format!("/v1/members/{}/journal", utf8_percent_encode(member, RESERVED));
        self.0.stream(&Request::get(path), self.0.reply_bytes_max).await
    }

    /// `GET /v1/members/MEMBER/archive`.
    pub async fn archive_of(&self, member: &str) -> Result<Lines<Value>, Error> {
        let path = format!("/v1/members/{}/archive", utf8_percent_encode(member, RESERVED));
        self.0.stream(&Request::get(path), self.0.reply_bytes_max).await
    }

    /// `GET /v1/journal`. To verify the hash chain, read it with [`Lines::next_bytes`].
    pub async fn journal(&self) -> Result<Lines<Value>, Error> {
        self.0.stream(&Request::get("/v1/journal"), self.0.reply_bytes_max).await
    }

    /// `POST /v1/commands`. Dropping the stream does not cancel a command that is recorded.
    pub async fn command(&self, request: &CommandRequest) -> Result<Lines<Progress>, Error> {
        self.progress("/v1/commands", request).await
    }

    /// `GET /v1/attributes/TICKET`: a quorum read. It shows every write that was complete before it began.
    pub fn attributes(&self, ticket: &str, query: &AttributesQuery) -> Call<'_, TicketAttributes> {
        let path = format!("/v1/attributes/{}", utf8_percent_encode(ticket, RESERVED));
        self.call(Request::get(path).query(query))
    }

    /// `POST /v1/commands` for one attribute, followed to its end. The write is sent once. See [`Error`] for
    /// the errors after which it may have taken effect.
    pub async fn write_attribute(&self, write: &AttributeWrite) -> Result<WriteOutcome, Error> {
        let unknown = |text: &str| WriteOutcome::Unknown { text: text.to_owned() };
        let outcome = async {
            let mut lines = self.command(&write.request()).await?;
            while let Some(progress) = lines.next().await? {
                match progress {
                    Progress::Done { version, .. } => return Ok(WriteOutcome::Written { version }),
                    Progress::Refused { code, text, hint } => {
                        return Ok(WriteOutcome::Refused { code, text, hint });
                    }
                    Progress::Timeout { text } => return Ok(WriteOutcome::Unknown { text }),
                    _ => {}
                }
            }
            Ok::<_, Error>(unknown("the member closed the connection"))
        };
        match tokio::time::timeout(write.timeout.saturating_add(WRITE_GRACE), outcome).await {
            Ok(Err(error)) if error.is_unknown_field(&["token", "if_version"]) => Ok(WriteOutcome::Refused {
                code: RefusalCode::UpgradeNeeded,
                text: "the member runs an older release of sitegate, which lacks conditional writes".into(),
                hint: "upgrade every member first; `sitegate member list` shows their versions".into(),
            }),
            Ok(outcome) => outcome,
            Err(_elapsed) => Ok(unknown("the member has not answered in time")),
        }
    }

    /// `POST /v1/commands/check`.
    pub fn check_command(&self, request: &CommandRequest) -> Call<'_, SiteVerdict> {
        self.call(Request::post("/v1/commands/check", request).within(SLOW_REPLY_WITHIN))
    }

    /// `POST /v1/site/compare`, which lets `site` compare itself with the holder of `tickets`.
    #[doc(hidden)]
    pub fn compare(&self, site: &str, tickets: &[&str]) -> Call<'_, Vec<crate::problem::SiteDifference>> {
        self.call(Request::post("/v1/site/compare", &(site, tickets)).within(SLOW_REPLY_WITHIN))
    }

    /// `POST /v1/site/stand-down`, which members send each other. The reply is why the site has no receipts,
    /// if it has none.
    #[doc(hidden)]
    pub fn stand_down(&self) -> Call<'_, Option<String>> {
        self.call(Request::post("/v1/site/stand-down", &()).within(SLOW_REPLY_WITHIN))
    }

    /// `GET /v1/starts`.
    pub fn starts(&self, query: &StartsQuery) -> Call<'_, Starts> {
        self.call(Request::get("/v1/starts").query(query))
    }

    /// `GET /v1/starts/groups`: like [`starts`](Self::starts), with the tickets' followers that should run.
    pub fn group_starts(&self, query: &StartsQuery) -> Call<'_, Starts> {
        self.call(Request::get("/v1/starts/groups").query(query))
    }

    /// `POST /v1/site/catch-up`, which members send a holder before the move `request`.
    #[doc(hidden)]
    pub async fn catch_up(&self, request: &CommandRequest) -> Result<Lines<Progress>, Error> {
        self.progress("/v1/site/catch-up", request).await
    }

    /// `GET /v1/members`.
    pub fn members(&self) -> Call<'_, Members> {
        self.call(Request::get("/v1/members"))
    }

    /// `POST /v1/members/change`. Dropping the stream cancels the steps that have not begun.
    pub async fn change_members(&self, request: &MembersRequest) -> Result<Lines<Progress>, Error> {
        self.progress("/v1/members/change", request).await
    }

    /// `GET /v1/config`: a version, or else the one in force.
    pub fn config(&self, version: Option<u64>) -> Call<'_, ConfigText> {
        self.call(Request::get("/v1/config").query(&ConfigQuery { version }))
    }

    /// `GET /v1/config/history`.
    pub fn config_history(&self) -> Call<'_, ConfigHistory> {
        self.call(Request::get("/v1/config/history"))
    }

    /// `POST /v1/config/check`.
    pub fn check_config(&self, request: &CheckRequest) -> Call<'_, Verdict> {
        self.call(Request::post("/v1/config/check", request).within(SLOW_REPLY_WITHIN))
    }

    /// `POST /v1/config`. Dropping the stream cancels the steps that have not begun.
    pub async fn apply_config(&self, request: &ApplyRequest) -> Result<Lines<Progress>, Error> {
        self.progress("/v1/config", request).await
    }

    /// `POST /v1/reload`: reloads the member only.
    pub fn reload(&self) -> Call<'_, ReloadAnswer> {
        self.reloading("/v1/reload")
    }

    /// `GET /healthz`. Fails with status 503 if the member does not vote or has suspended renewals.
    pub async fn health(&self) -> Result<(), Error> {
        self.0.bytes(&Request::get("/healthz")).await.map(drop)
    }

    /// `GET /metrics`, in Prometheus's text format.
    pub async fn metrics(&self, query: &MetricsQuery) -> Result<String, Error> {
        self.text(&Request::get("/metrics").query(query)).await
    }

    /// `GET /metrics/tickets`, in Prometheus's text format.
    pub async fn ticket_metrics(&self, query: &TicketMetricsQuery) -> Result<String, Error> {
        self.text(&Request::get("/metrics/tickets").query(query)).await
    }

    /// `GET /v1/fence/status`.
    #[cfg(feature = "fence")]
    pub fn fence_status(&self) -> Call<'_, sitegate_fence_client::status::Status> {
        self.call(Request::get("/v1/fence/status"))
    }

    /// `GET /v1/site/facts`, which a standby sends the holder.
    #[cfg(feature = "fence")]
    #[doc(hidden)]
    pub fn facts(&self, ticket: &str) -> Call<'_, sitegate_fence_client::facts::Report> {
        self.call(Request::get("/v1/site/facts").query(&[("ticket", ticket)]).within(SLOW_REPLY_WITHIN))
    }

    /// `GET /v1/site/replication`, which a holder sends the standby after a stop.
    #[cfg(feature = "fence")]
    #[doc(hidden)]
    pub fn replication(&self, ticket: &str) -> Call<'_, sitegate_fence_client::replication::Replication> {
        self.call(Request::get("/v1/site/replication").query(&[("ticket", ticket)]))
    }

    /// `GET /v1/fence/history`.
    #[cfg(feature = "fence")]
    pub fn fence_history(&self, query: &HistoryQuery) -> Call<'_, crate::site::FenceHistory> {
        self.call(Request::get("/v1/fence/history").query(query))
    }

    /// `GET /v1/fence/deadlines`.
    #[cfg(feature = "fence")]
    pub fn fence_deadlines(&self) -> Call<'_, sitegate_fence_client::status::Deadlines> {
        self.call(Request::get("/v1/fence/deadlines"))
    }

    /// `GET /v1/fence/allowances`.
    pub fn fence_allowances(&self) -> Call<'_, Vec<Allowance>> {
        self.call(Request::get("/v1/fence/allowances"))
    }

    /// `POST /v1/fence/reload`.
    pub fn reload_fence_daemon(&self) -> Call<'_, reload::Outcome> {
        self.reloading("/v1/fence/reload")
    }

    /// `POST /v1/fence/replace-plans`: reloads, and does not defer the new steps of `tickets` until their
    /// next fence.
    pub fn replace_fence_plans(&self, tickets: &[String]) -> Call<'_, reload::Outcome> {
        self.call(Request::post("/v1/fence/replace-plans", &tickets).within(SLOW_REPLY_WITHIN))
    }

    /// `POST /v1/fence/allow`: puts the deferred fence plans in force that fit the running leases.
    pub fn allow_fence_plans(&self) -> Call<'_, reload::Outcome> {
        self.reloading("/v1/fence/allow")
    }

    /// `POST /v1/deputy/reload`.
    pub fn reload_deputy(&self) -> Call<'_, reload::Outcome> {
        self.reloading("/v1/deputy/reload")
    }

    /// `POST /v1/drill`. Only for the ticket's holder.
    pub fn drill(&self, request: &DrillRequest) -> Call<'_, DrillReply> {
        self.call(Request::post("/v1/drill", request))
    }

    /// Records a step of a drill at all reachable members. The reply to its first step has what the member knows of the
    /// ticket.
    pub fn record_drill(&self, record: &DrillRecord) -> Call<'_, DrillRecord> {
        self.call(Request::post(DRILL_RECORD_PATH, record))
    }

    /// `POST /v1/departure`. Only for the site's own hosts.
    pub fn set_departing(&self, departing: bool) -> Call<'_, Departure> {
        self.call(Request::post("/v1/departure", &Departure { departing }))
    }

    /// `POST /v1/site/successor`. Only for the site's own hosts.
    pub fn name_successor(&self, request: &Successor) -> Call<'_, Successor> {
        self.call(Request::post("/v1/site/successor", request))
    }

    /// `GET /v1/site/identity`. Only for the site's own hosts.
    pub fn site_identity(&self) -> Call<'_, SiteIdentity> {
        self.call(Request::get("/v1/site/identity"))
    }

    /// `GET /v1/site/committed`: null if nothing has changed since `tag`. Only for the site's own hosts; the
    /// format belongs to the store.
    pub fn site_committed(&self, tag: &str) -> Call<'_, Value> {
        self.call(Request::get("/v1/site/committed").query(&[("tag", tag)]))
    }

    /// `GET /v1/site/store`: empty unless the store is handed over to `node` within five seconds. Only for
    /// the site's other nodes.
    pub async fn site_store(&self, node: &str) -> Result<Bytes, Error> {
        self.0.bytes(&Request::get("/v1/site/store").query(&[("node", node)])).await
    }

    fn call<T>(&self, request: Request) -> Call<'_, T> {
        self.call_with(async move {
            let bytes = self.0.bytes(&request).await?;
            serde_json::from_slice(&bytes).map_err(|source| Error::Decode { member: self.0.name(), source })
        })
    }

    fn call_with<'c, T>(
        &'c self,
        json: impl Future<Output = Result<Value, Error>> + Send + 'c,
    ) -> Call<'c, T> {
        Call { transport: &self.0, json: Box::pin(json), reply: PhantomData }
    }

    fn reloading<T>(&self, path: &str) -> Call<'_, T> {
        self.call(Request::post(path, &json!({})).within(SLOW_REPLY_WITHIN))
    }

    async fn progress(&self, path: &str, body: &(impl Serialize + Sync)) -> Result<Lines<Progress>, Error> {
        self.0.stream(&Request::post(path, body), PROGRESS_BYTES_MAX).await
    }

    async fn text(&self, request: &Request) -> Result<String, Error> {
        Ok(String::from_utf8_lossy(&self.0.bytes(request).await?).into_owned())
    }
}

type Pending<'c, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 'c>>;

/// A request that has not been sent yet. Await it for the reply as a `T`, or await [`json`](Self::json).
#[must_use = "the request is sent when it is awaited"]
pub struct Call<'c, T> {
    transport: &'c Transport,
    json: Pending<'c, Value>,
    reply: PhantomData<fn() -> T>,
}

impl<T> Call<'_, T> {
    /// The reply as the member sent it, including fields that this release does not know.
    pub async fn json(self) -> Result<Value, Error> {
        self.json.await
    }
}

impl<'c, T: DeserializeOwned + 'c> IntoFuture for Call<'c, T> {
    type Output = Result<T, Error>;
    type IntoFuture = Pending<'c, T>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { transport, json, .. } = self;
        Box::pin(async move {
            serde_json::from_value(json.await?)
                .map_err(|source| Error::Decode { member: transport.name(), source })
        })
    }
}

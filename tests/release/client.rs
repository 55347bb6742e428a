//! A program for the client crates of the last release. The release check compiles it against that release
//! and against this tree.
//!
//! Its matches have no wildcard and its patterns no `..`, because a new variant or field breaks such a
//! program too. Change this file only to add what a new release has added.
#![allow(dead_code, unused_variables)]

use std::collections::BTreeMap;
use std::error::Error;
use std::path::Path;
use std::time::Duration;

use sitegate_client::{Lost, NotHeld, Section, Tenure, Watch, WatchError, now};
use sitegate_fence_client::gate::{Refused, TokenGate};
use sitegate_fence_client::request::{self, FromDaemon, Reply, Request};
use sitegate_fence_client::status::{
    Deadlines, Extended, FencePhase, Found, HistoryEntry, Joined, NotExtended, PlanStatus, ResourceState,
    ResourceStatus, Resetting, Status, TestedLevel, TestedResource, Watched,
};
use sitegate_fence_client::wire::{
    Activity, Boot, CohortId, Deadline, Extension, Incarnation, Name, NameError, Notice, Now, Proof, Raw,
    Reason, Receipt, Refusal, Span, Token, Whose, is_foreign,
};
use sitegate_fence_client::{Client, ClientError, Event, Events, findings, roll, site};

type Outcome = Result<(), Box<dyn Error + Send + Sync>>;

fn main() {
    // Applications move these futures between threads.
    tokio::spawn(follow(Path::new("fenced.sock")));
    tokio::spawn(arm(Path::new("fenced.sock")));
}

async fn follow(socket: &Path) -> Outcome {
    let name: Result<sitegate_client::Name, NameError> = Name::new("db");
    let mut watch = Watch::connect(socket, name?).await?;
    let tenure: Tenure = watch.held().await;
    let Tenure { token, deadline: Deadline { boot: Boot(boot_ns), raw: Raw(raw_ns) } } = tenure;
    let _: (u64, u64, u64) = (token.0, boot_ns, raw_ns);
    let _: (bool, Duration) = (tenure.is_valid(now()), tenure.remaining(now()));
    let _: (Option<Tenure>, Option<Duration>) = (watch.tenure(), watch.join_within());
    let section: Section = watch.enter(Duration::from_secs(1))?;
    let _: (sitegate_client::Token, Duration) = (section.token(), section.remaining());
    section.leave().map_err(|Lost { token }| token.to_string())?;
    watch.changed().await;
    watch.lost(token).await;
    Ok(())
}

async fn arm(socket: &Path) -> Outcome {
    let (db, token, incarnation) = (Name::new("db")?, Token(257), Incarnation(1));
    let (client, mut events, mut status): (Client, Events, Status) =
        Client::connect(socket, None, true).await?;
    let deadline: Deadline =
        client.arm(db.clone(), token, now().after(Span::from_secs(9)), incarnation).await?;
    let _: (bool, u64) = (deadline.has_passed(now()), deadline.earlier(deadline).remaining(now()).as_nanos());
    let set = vec![Extension::each(deadline, vec![(db.clone(), token)])];
    let Extended { refused, cohorts, unknown } = client.extend(incarnation, set).await?;
    for NotExtended { resource, token, refusal, why } in refused {}
    let _: Result<(), String> =
        client.start(db.clone(), token).await?.and(client.stop(db.clone(), token).await?);
    let Watched { now: Now { boot, raw }, resource, join_within_ms } = client.watch(db.clone()).await?;
    let Joined { token, deadline, environment } = client.join(db.clone()).await?;
    client.say(db.clone(), BTreeMap::from([("lag".to_owned(), is_foreign(db.as_str()).to_string())])).await?;
    let deadlines: Deadlines = client.deadlines().await?;
    let _: bool = status.take_over(&deadlines);
    let Deadlines { boot_id, now, revision, cohorts } = deadlines;
    let _: [Status; 2] = [Client::open(socket).await?.status().await?, client.seat(true).await?];
    for TestedResource { name, within_ms, within_all_ms, levels } in client.test(None).await? {
        for TestedLevel { driver, within_ms, took_ms, found } in levels {
            let (Found::Ready { what } | Found::Untested { what } | Found::Failed { why: what }) = found;
        }
    }
    for HistoryEntry { unix_ms, event } in client.history(Some(db.clone()), Some(10)).await? {}
    let Receipt { resource, token, reason, level, proof: Proof { what, unix_ms }, began, ended } =
        client.fence(db, token, Reason::new("test")?).await?;
    client.send(&Request::Status {}, |reply: Result<Reply, ClientError>| ());
    match events.next().await {
        Some(Event::Resource(notice)) => drop::<Name>(notice.resource().clone()),
        Some(Event::Reloaded(_)) | None => {}
    }
    Ok(())
}

fn storage(token: Token) -> Option<Token> {
    let mut gate = [TokenGate::new(), TokenGate::restored(token)].into_iter().last()?;
    match gate.admit(token) {
        Ok(admitted) => return Some(admitted.token()),
        Err(Refused::TooOld { token, greatest }) => {}
        Err(Refused::NoTenure) => {}
    }
    gate.greatest()
}

fn lines(request: &Request) -> Outcome {
    let _: (u32, usize, usize) =
        (request::PROTOCOL_VERSION, request::LINE_BYTES_MAX, request::REPLY_BYTES_MAX);
    match request::parse_from_daemon(request::request_line(1, request)?.as_bytes())? {
        FromDaemon::Reply(id, reply) => drop::<String>(request::reply_line(id, &reply)?),
        FromDaemon::Event(event) => {}
    }
    Ok(())
}

fn status(status: Status) {
    let Status {
        protocol,
        version,
        boot_id,
        now,
        revision,
        site,
        containment,
        concurrency,
        deputy,
        node,
        nodes,
        store_failed,
        resources,
    } = status;
    for ResourceStatus { name, cohort, state, receipt, plan } in resources {
        let PlanStatus { levels, within_ms, within_all_ms, certain, starts, stops } = plan;
        // `Resetting` is `non_exhaustive`.
        let _: bool = matches!(Resetting::of(levels.len(), certain), Some(Resetting::AfterFailure | Resetting::Always));
        match state {
            ResourceState::Unarmed => {}
            ResourceState::Arming { token } => {}
            ResourceState::Armed { token, incarnation, deadline, activity } => {
                use Activity::{Failed, Idle, Interrupted, Started, Starting, Stopped, Stopping};
                let (Idle | Starting | Started | Stopping | Stopped | Failed(_) | Interrupted) = activity;
            }
            ResourceState::Fencing { token, reason, began, rounds, phase } => {
                use FencePhase::{Killing, Level, Paused, Recording, Waiting};
                let (Killing | Waiting | Level(_) | Recording | Paused) = phase;
            }
        }
    }
}

fn messages(request: Request, reply: Reply, notice: Notice, extension: Extension) {
    let Extension { deadline, whose: Whose::Each(_) | Whose::Together(_) | Whose::Cohort(CohortId(_)) } =
        extension;
    match request {
        Request::Hello { site, watch } => {}
        Request::Quiet {} | Request::Status {} | Request::Deadlines {} => {}
        Request::Seat { here } => {}
        Request::Arm { resource, token, deadline, incarnation } => {}
        Request::Extend { incarnation, set } => {}
        Request::Start { resource, token } | Request::Stop { resource, token } => {}
        Request::Fence { resource, token, reason } => {}
        Request::Test { resource } => {}
        Request::Watch { resource } | Request::Join { resource } => {}
        Request::Say { resource, attributes } => {}
        Request::History { resource, limit } => {}
    }
    match reply {
        Reply::Status(_) | Reply::Deadlines(_) | Reply::Extended(_) | Reply::Receipt(_) => {}
        Reply::Watched(_) | Reply::Joined(_) | Reply::Said {} => {}
        Reply::Armed { deadline, nothing_to_start } => {}
        Reply::Started { failed } | Reply::Stopped { failed } => {}
        Reply::History { entries } => {}
        Reply::Tested { resources } => {}
        Reply::Refused { refusal, why } => {}
        Reply::Error { why } => {}
    }
    match notice {
        Notice::Armed { resource, token, deadline } | Notice::Extended { resource, token, deadline } => {}
        Notice::Started { resource, token, failed } | Notice::Stopped { resource, token, failed } => {}
        Notice::Fencing { resource, token, reason } => {}
        Notice::LevelFailed { resource, token, level, why } => {}
        Notice::FenceFailed { resource, token, rounds, why } => {}
        Notice::Receipt(_) => {}
    }
}

fn errors(client: ClientError, refusal: Refusal, watch: WatchError, not_held: NotHeld) {
    match client {
        ClientError::Connect { path, source } => {}
        ClientError::Closed | ClientError::Refused(_) | ClientError::Failed(_) | ClientError::Unexpected => {}
    }
    match refusal {
        Refusal::UnknownResource | Refusal::NotArmed | Refusal::DeadlinePast | Refusal::Stopping => {}
        Refusal::ArmedOtherwise { armed } => {}
        Refusal::BeingFenced { fencing } => {}
        Refusal::AlreadyFenced { receipted } => {}
        Refusal::OlderIncarnation { newest } => {}
        Refusal::NotAllowed { uid } => {}
        Refusal::StoreFailed { cause } => {}
    }
    match watch {
        WatchError::Refused { ticket, source } => {}
        WatchError::Silent { socket } => {}
    }
    match not_held {
        NotHeld::Elsewhere => {}
        NotHeld::TooShort { left, needed } => {}
    }
}

async fn problems(socket: &Path, status: &Status) -> Outcome {
    use findings::{Change, Finding, Kind, Subscription};
    let _: Vec<Duration> = status.resources.iter().map(|resource| status.worst_case(resource)).collect();
    let _: (Duration, findings::Request) = (findings::HEARTBEAT, findings::Request::Findings {});
    let kinds = [
        Kind::StartFailed,
        Kind::ServiceDown,
        Kind::StatusFails,
        Kind::FailoverDue,
        Kind::RunsWithoutTicket,
        Kind::TestFailed,
        Kind::WatchdogFails,
        Kind::LogBlocked,
        Kind::AnnouncementFails,
        Kind::NodeSilent,
        Kind::RollLost,
        Kind::ResetHost,
        Kind::CannotPublish,
        Kind::NoReceipt,
        Kind::ResetDue,
        Kind::WasReset,
        Kind::Unknown,
    ];
    let finding = Finding::new(String::new(), Some(Token(257)));
    let _: String = findings::line(vec![Change::new(kinds[0], None, Some(finding))]);
    // These types are `non_exhaustive`.
    for Change { kind, resource, finding, .. } in Subscription::open(socket).await?.next().await?.unwrap_or_default() {
        let _: Option<(String, Option<Token>)> = finding.map(|finding| (finding.why, finding.token));
    }
    Ok(())
}

async fn nodes(socket: &Path, client: &Client, deadline: Deadline) -> Outcome {
    use roll::{Answer, Node, Report, Standing};
    let (db, token) = (Name::new("db")?, Token(257));
    let standing = Standing::Fenced;
    let (Standing::Enrol(_) | Standing::Armed(_) | Standing::Started(_) | Standing::Fenced) = standing;
    let node = Node { name: "paris1".to_owned(), identity: 7 };
    let report = Report { node, seen: 0, leaves: false, tickets: BTreeMap::from([(db.clone(), standing)]) };
    for request in [roll::Request::Report(report), roll::Request::AttestNodes { nodes: None }] {
        match roll::ask(socket, &request).await? {
            roll::Reply::Answer(Answer { version, tenures, enrolled }) => {
                for roll::Tenure { token, is_open, left, fence_within } in tenures.into_values() {}
            }
            roll::Reply::Attested { nodes } => {}
            // The enum is `non_exhaustive`.
            _ => {}
        }
    }
    client.send_arm_again((db, token, deadline.later(deadline)), |reply: Result<Reply, ClientError>| ());
    Ok(())
}

async fn for_the_site_daemon(client: &Client, request: site::Request, check: site::Check) -> Outcome {
    let site::Check { number, resource, token, reason, command, program, user, within_ms } = check;
    let _ = site::Predecessor { site: String::new(), proof: String::new() };
    let site::Line { id, request } = site::Line { id: 1, request };
    let _: Option<String> = client.run(request).await?;
    Ok(())
}

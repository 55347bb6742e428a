//! The status of this member, the other members and the tickets.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::Json;
use axum::extract::State;
use sitegate_api::{
    FenceDaemon, LinkReport, MemberReport, MemberStatus, Members, Problems, RetiredMember, Standby, Status,
    StatusQuery, Summary, TicketStatus, Vote,
};
use sitegate_assess::{Counts, Quorum, Snapshot, Ticket, Voter, nothing_known};
use sitegate_config::parse_ticket;
use sitegate_host::clock::{boot_ns, unix_ms};
use sitegate_protocol::{
    CommandRefusal, Done, MemberId, Ownership, Reply, Role, StandbyMode, StandingView, TicketName, TicketView,
};

use super::error::ApiError;
use super::members::obstacles::survives;
use super::query::ApiQuery;
use super::selection::Selection;
use super::standing::{standing, suspension};
use super::state::{Api, Observed};
use super::ticket::{Context, ticket_status};
use crate::peers::{LinkState, Version};
use crate::problems::Running;
use crate::state::settings::Names;
use crate::tls::Validity;
use crate::wire::{Extras, VERSION_NEWEST};

/// How many heartbeats a member may miss before it counts as unreachable.
const MISSED_MAX: u64 = 3;
/// A member whose last message is this recent counts as reachable, however short the heartbeat.
const HEARD_LATELY_MS: u64 = 2000;
/// The loop publishes a snapshot at least once a second, except during a commit.
const SNAPSHOT_AGE_MS_MAX: u64 = 1200;

pub(super) async fn status(
    State(api): State<Arc<Api>>,
    ApiQuery(question): ApiQuery<StatusQuery>,
) -> Result<Json<Status>, ApiError> {
    let StatusQuery { consistent, ticket, holder, state, after, limit } = question;
    let parsed = |name: &str| parse_ticket(name).map_err(|error| ApiError::bad_request(error.cause(), ""));
    if let Some(name) = consistent {
        return api.consistent(parsed(&name)?).await.map(Json);
    }
    let names = &api.shared.names;
    let selection = Selection::parse(ticket.as_deref(), holder.as_deref(), state, names)?;
    let after = after.as_deref().map(parsed).transpose()?;
    let observed = api.look().await?;
    let status = api.status(&observed);
    let page = selection.with_outlook(api.monitor.outlook()).page(&observed.snapshot, after.as_ref(), limit);
    let tickets = page.tickets.iter().map(|(name, ticket)| api.ticket(name, ticket, &observed)).collect();
    Ok(Json(Status { tickets, more: page.more, ..status }))
}

pub(super) async fn problems(State(api): State<Arc<Api>>) -> Result<Json<Problems>, ApiError> {
    let problems = api.problems(&api.look().await?).to_vec();
    let names = &api.shared.names;
    Ok(Json(Problems { member: names.name(names.me()), problems }))
}

pub(super) async fn members(State(api): State<Arc<Api>>) -> Result<Json<Members>, ApiError> {
    let observed = api.look().await?;
    let retired = observed.snapshot.view.membership.iter().flat_map(|membership| &membership.retired);
    let retired = retired.map(|(id, profile)| RetiredMember {
        name: profile.name.clone(),
        id: id.get(),
        role: role(Some(profile.role)),
    });
    Ok(Json(Members { members: api.members(&observed), retired: retired.collect() }))
}

/// Whether this member votes and renews, for load balancers and monitoring.
pub(super) async fn healthz(State(api): State<Arc<Api>>) -> Result<&'static str, ApiError> {
    let observed = api.look().await?;
    if let Some(age) = observed.stuck_for() {
        let why = format!("a commit has been hanging for {} s", age.as_millis() / 1000);
        return Err(ApiError::unavailable(why, "check the disk under state-dir"));
    }
    if observed.snapshot.view.standing != StandingView::Voting {
        return Err(ApiError::unavailable(
            api.standing_detail(&observed),
            "run `sitegate status` for details",
        ));
    }
    if let Some(suspension) = observed.snapshot.view.suspension {
        let why = format!("renewals are suspended: {}", crate::journal::suspension_reason(suspension));
        return Err(ApiError::unavailable(why, "run `sitegate status` for details"));
    }
    Ok("ok\n")
}

impl Api {
    /// The status without single tickets. Its cost does not depend on their number, unless some have
    /// problems.
    pub(super) fn status(&self, observed: &Observed) -> Status {
        let configuration = self.shared.configuration.get();
        let names = &self.shared.names;
        let view = &observed.snapshot.view;
        let digest = configuration.digest();
        let links = self.peers.states();
        let differs =
            |link: &LinkState| link.configuration.is_some_and(|theirs| theirs != *digest.as_bytes());
        let problems = self.problems(observed);
        let members = self.members(observed);
        let nodes = self.shared.nodes.get().map(|nodes| nodes.status(&self.shared.site(), &mut Vec::new()));
        let voters = members.iter().filter(|member| member.membership == Vote::Voter).count();
        Status {
            member: names.name(names.me()),
            role: role(names.role(names.me())),
            formation: configuration.formation.name.to_string(),
            version: env!("CARGO_PKG_VERSION").into(),
            standing: standing(&view.standing),
            standing_detail: self.standing_detail(observed),
            store_is_stale: view.is_stale,
            epoch: view.epoch.0,
            incarnation: view.life.incarnation.0,
            config_digest: digest.short(),
            config_version: self.config_version(),
            config_file_outdated: configuration.outdated().is_some(),
            voters,
            survives: survives(voters),
            change_waits_for: self.change_waits_for(observed),
            config_differs: names.list(links.iter().filter(|(_, link)| differs(link)).map(|(id, _)| id)),
            fence: fence_daemon(names.role(names.me()), view.fence_up),
            bar: view.suspension.map(suspension),
            warnings: problems.iter().map(|problem| problem.text.clone()).collect(),
            problems: Some(problems.to_vec()),
            impact: self.impact(observed, &problems),
            members,
            nodes: nodes.unwrap_or_default(),
            summary: summary(&observed.snapshot, names, self.monitor.running(&observed.snapshot)),
            databases: self.monitor.databases(),
            tickets: Vec::new(),
            more: None,
        }
    }

    pub(super) fn members(&self, observed: &Observed) -> Vec<MemberStatus> {
        let links = self.peers.states();
        self.shared.names.all().map(|(id, _)| self.member(id, links.get(&id), observed)).collect()
    }

    /// The missing voters, if the quorum is lost.
    pub(super) fn lacks_majority(&self, observed: &Observed) -> Option<String> {
        let members = self.members_as_believed(observed);
        Quorum::count(self.shared.settings.get().majority(), members.iter().map(Voter::of)).why_lost()
    }

    /// The members, without any standing that may be out of date. Reports trail a bootstrap or a short
    /// recovery.
    pub(super) fn members_as_believed(&self, observed: &Observed) -> Vec<MemberStatus> {
        let mut members = self.members(observed);
        let view = &observed.snapshot.view;
        let outlook = self.monitor.outlook();
        for member in &mut members {
            let (Some(id), Some(report)) = (MemberId::new(member.id), &mut member.report) else { continue };
            let is_believed = outlook.as_ref().is_some_and(|outlook| outlook.lacks_vote_of(id));
            let reported =
                report.standing.take().filter(|it| is_believed && *it != sitegate_api::Standing::Unborn);
            report.standing = if id == view.me { Some(standing(&view.standing)) } else { reported };
        }
        members
    }

    /// How long a member counts as reachable after its last message.
    pub(super) fn reachable_for(&self) -> Duration {
        let heartbeat_ms = self.shared.settings.get().timing.heartbeat.as_millis();
        Duration::from_millis(HEARD_LATELY_MS.max(MISSED_MAX * heartbeat_ms))
    }

    pub(super) fn member(&self, id: MemberId, link: Option<&LinkState>, observed: &Observed) -> MemberStatus {
        let names = &self.shared.names;
        let peer = observed.snapshot.view.peers.get(&id);
        let heard = peer.and_then(|peer| peer.heard);
        let mut heard_ago_ms = heard.map(|at| observed.now.boot.since(at).as_millis());
        // The snapshot stands still while a commit runs, but frames keep arriving.
        if observed.now.since_at_most(observed.snapshot.at).as_millis() > SNAPSHOT_AGE_MS_MAX
            && peer.is_some_and(|peer| !peer.unknown_identity)
        {
            let arrived = link.and_then(|link| u64::try_from(link.heard?.elapsed().as_millis()).ok());
            heard_ago_ms =
                heard_ago_ms.zip(arrived).map(|(handled, arrived)| handled.min(arrived)).or(heard_ago_ms);
        }
        let lately = heard_ago_ms.is_some_and(|ago| Duration::from_millis(ago) <= self.reachable_for());
        // Two arbitrators may exchange no message for hours, so the state of their connection decides.
        let silent = [id, names.me()].iter().all(|id| names.role(*id) == Some(Role::Arbitrator));
        let connected = link.is_some_and(LinkState::is_connected);
        let own = id == names.me();
        let configuration = self.shared.configuration.get();
        let listed = configuration.formation.members.iter().find(|member| member.member_id() == id);
        let ours = configuration.digest();
        let theirs = if own { Some(*ours.as_bytes()) } else { link.and_then(|link| link.configuration) };
        let version = match link {
            Some(link) => link.version.clone(),
            None => Some(Version::new(VERSION_NEWEST, Some(Extras::ours()))),
        };
        MemberStatus {
            name: names.name(id),
            id: id.get(),
            role: role(names.role(id)),
            membership: match observed.snapshot.view.membership.as_ref().and_then(|all| all.status(id)) {
                Some(sitegate_protocol::MemberStatus::Joining) => Vote::Joining,
                Some(sitegate_protocol::MemberStatus::Leaving) => Vote::Leaving,
                Some(sitegate_protocol::MemberStatus::Voter) | None => Vote::Voter,
            },
            reachable: own || if silent { connected } else { lately },
            heard_ago_ms,
            quarantined: if own {
                observed.snapshot.view.standing == StandingView::Quarantined
            } else {
                peer.is_some_and(|peer| peer.unknown_identity)
            },
            clock_off: peer.is_some_and(|peer| peer.clock_off),
            config_digest: theirs.map(|digest| short(&digest)),
            certificate_days_left: self
                .certificate(id, link)
                .map(|validity| validity.days_left(SystemTime::now())),
            standby: observed.snapshot.view.standby.get(&id).map(|mode| standby(*mode)),
            problem: link.and_then(|link| link.refused.clone().or_else(|| link.failure().map(str::to_owned))),
            problem_kind: link.filter(|link| link.failure().is_some()).and_then(|link| link.fault.clone()),
            protocol_version: version.as_ref().map(|version| version.wire),
            version: version.and_then(|version| version.release),
            addresses: listed.iter().flat_map(|member| &member.addresses).map(ToString::to_string).collect(),
            report: self.report(id, link, observed),
        }
    }

    fn report(&self, id: MemberId, link: Option<&LinkState>, observed: &Observed) -> Option<MemberReport> {
        let names = &self.shared.names;
        let (report, clock_ahead_ms) = match link {
            None => (self.monitor.report().filter(|_| id == names.me())?, Some(0)),
            Some(link) => {
                let report = link.report.clone()?;
                // The member's packets relate its boot clock to this one, and its report has the time of day
                // at which that clock began.
                let boot_began_ms = i128::from(unix_ms()) - i128::from(boot_ns() / 1_000_000);
                let ahead_ns = self.shared.suspicion.ahead(id, link.report_boot);
                let ahead_ms =
                    ahead_ns.map(|ns| ns / 1_000_000 + i128::from(report.boot_began_ms) - boot_began_ms);
                (report, ahead_ms.and_then(|ms| i64::try_from(ms).ok()))
            }
        };
        let links = report.links.iter().map(|link| LinkReport {
            member: names.name(link.member),
            reachable: link.reachable,
            round_trip_ms: link.round_trip_us.map(|us| f64::from(us.div_ceil(100)) / 10.0),
        });
        Some(MemberReport {
            fence: fence_daemon(names.role(id), report.fence_up),
            links: links.collect(),
            standing: Some(report.standing.clone()),
            bar: report.suspension.clone(),
            fence_failing: report.fence_failing,
            refusal: self
                .monitor
                .outlook()
                .and_then(|outlook| outlook.why_all_refused(id, &observed.snapshot)),
            clock_ahead_ms,
        })
    }

    /// The validity of this member's certificate, or of the one that another member has shown last.
    pub(super) fn certificate(&self, id: MemberId, link: Option<&LinkState>) -> Option<Validity> {
        if id == self.shared.names.me() {
            return self.shared.tls.get().credentials.reports().first().map(|report| report.validity);
        }
        link?.certificate
    }

    pub(super) fn ticket(&self, name: &TicketName, ticket: &Ticket, observed: &Observed) -> TicketStatus {
        let context = Context {
            names: &self.shared.names,
            settings: &self.shared.settings.get(),
            unfenced: &self.shared.site().unfenced,
            failed_check: self.shared.failed_check(name),
            outlook: self.monitor.outlook(),
            observed,
        };
        ticket_status(name, ticket, &context)
    }

    /// Why the service of `ticket` is down at the holder, in a sentence; `None` unless it is down.
    #[must_use]
    pub fn why_service_down(&self, ticket: &TicketName, observed: &Observed) -> Option<String> {
        self.monitor.outlook()?.why_service_down(ticket, observed.snapshot.tickets.get(ticket)?)
    }

    /// The status of one ticket, from a quorum read.
    async fn consistent(&self, name: TicketName) -> Result<Status, ApiError> {
        let (ownership, intent) = self.inspect(name.clone()).await?;
        let observed = self.look().await?;
        let status = self.status(&observed);
        let known = observed.snapshot.tickets.get(&name).cloned().map(Arc::unwrap_or_clone);
        let mut ticket = known.unwrap_or_else(|| Ticket::new(nothing_known()));
        if ticket.view.ownership.token() != ownership.token() {
            // No report is known to cover a lease that this member has not seen yet.
            ticket.lease_position = u64::MAX;
        }
        ticket.view = TicketView { ownership, intent: Some(Arc::new(intent)), chosen: true, ..ticket.view };
        Ok(Status { tickets: vec![self.ticket(&name, &ticket, &observed)], ..status })
    }

    /// Reads the holder and the desired state of `ticket` from a quorum.
    async fn inspect(&self, ticket: TicketName) -> Result<(Ownership, sitegate_protocol::Intent), ApiError> {
        match self.ask_once(sitegate_protocol::Command::Inspect(ticket)).await? {
            Some(Reply::Done(Done::Inspected { ownership, intent })) => Ok((ownership, intent)),
            other => Err(self.unread(other.as_ref()).await),
        }
    }

    /// Why a quorum read has ended with `reply`, or with none in time.
    pub(super) async fn unread(&self, reply: Option<&Reply>) -> ApiError {
        match reply {
            Some(Reply::Refused(CommandRefusal::NoSuchTicket)) => {
                ApiError::not_found("the formation has no such ticket".into(), "`sitegate status` lists them")
            }
            Some(Reply::Refused(CommandRefusal::Busy)) => {
                ApiError::unavailable("too many commands are waiting".into(), "try again in a moment")
            }
            Some(Reply::Refused(CommandRefusal::Full(limit))) => ApiError::unavailable(
                format!("the read needs a new register, and this member has reached the limit of {limit}"),
                "free the registers of removed tickets with `sitegate ticket forget`",
            ),
            Some(_) => ApiError::unavailable(
                "this member is not voting".into(),
                "ask another member; `sitegate status` shows the reason",
            ),
            None => {
                let missing = self.look().await.ok().and_then(|observed| self.lacks_majority(&observed));
                let missing = missing.map(|who| format!(": {who}")).unwrap_or_default();
                ApiError::unavailable(
                    format!("no quorum answered in time{missing}"),
                    "omit --consistent to see this member's own view",
                )
            }
        }
    }
}

fn summary(snapshot: &Snapshot, names: &Names, running: Option<Running>) -> Summary {
    let (running, unsettled) = running.map(|it| (it.count, it.unsettled)).unzip();
    let Counts { holders, armed, paused, failing, .. } = &snapshot.counts;
    let held: BTreeMap<String, usize> = holders
        .iter()
        .filter(|(_, count)| **count > 0)
        .filter_map(|(site, count)| {
            Some((names.name(site.filter(|site| !snapshot.is_retired(*site))?), *count))
        })
        .collect();
    let tickets: usize = holders.values().sum();
    Summary {
        tickets,
        free: tickets - held.values().sum::<usize>(),
        held,
        armed: *armed,
        running,
        unsettled: unsettled.flatten(),
        unserved: snapshot.not_running(),
        paused: *paused,
        fence_failing: *failing,
    }
}

const fn fence_daemon(role: Option<Role>, is_up: bool) -> FenceDaemon {
    match (role, is_up) {
        (Some(Role::Site), true) => FenceDaemon::Up,
        (Some(Role::Site), false) => FenceDaemon::Down,
        _ => FenceDaemon::None,
    }
}

const fn standby(mode: StandbyMode) -> Standby {
    match mode {
        StandbyMode::Online => Standby::Online,
        StandbyMode::Keep => Standby::Keep,
        StandbyMode::Vacate => Standby::Vacate,
    }
}

fn role(role: Option<Role>) -> sitegate_api::Role {
    match role {
        Some(Role::Site) => sitegate_api::Role::Site,
        Some(Role::Arbitrator) => sitegate_api::Role::Arbitrator,
        None => "unknown".into(),
    }
}

fn short(digest: &[u8; 32]) -> String {
    /// The same length as [`FormationDigest::short`].
    const BYTES: usize = 6;
    digest[..BYTES].iter().map(|byte| format!("{byte:02x}")).collect()
}

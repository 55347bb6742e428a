//! The status of this member and all that it knows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::Json;
use axum::extract::State;
use sitegate_api::{
    FenceDaemon, MemberStatus, Members, RetiredMember, Standby, Standing, Status, StatusQuery, Summary,
    TicketStatus, Vote,
};
use sitegate_protocol::{
    Bar, CommandRefusal, Done, MemberId, Ownership, Reply, Role, StandbyMode, StandingView, TicketName,
    TicketView,
};

use super::error::ApiError;
use super::majority::lacks_majority;
use super::members::obstacles::survives;
use super::query::ApiQuery;
use super::selection::Selection;
use super::state::{Api, Observed};
use super::ticket::{Context, ticket_status};
use crate::config::parse_ticket;
use crate::peers::{LinkState, Version};
use crate::settings::Names;
use crate::snapshot::{Counts, Snapshot, Ticket};
use crate::tls::Validity;
use crate::wire::{Extras, VERSION_NEWEST};

/// Heartbeats that may be missed until a member counts as out of reach.
const MISSED_MAX: u64 = 3;
/// However short the heartbeat: a member that was heard so lately can be reached.
const HEARD_LATELY_MS: u64 = 2000;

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
    let page = selection.page(&observed.snapshot, after.as_ref(), limit);
    let tickets = page.tickets.iter().map(|(name, ticket)| api.ticket(name, ticket, &observed)).collect();
    Ok(Json(Status { tickets, more: page.more, ..api.status(&observed) }))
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

/// Whether this member does its part: for load balancers and monitoring.
pub(super) async fn healthz(State(api): State<Arc<Api>>) -> Result<&'static str, ApiError> {
    let observed = api.look().await?;
    if let Some(age) = observed.stuck_for() {
        let why = format!("has committed nothing for {} s", age.as_millis() / 1000);
        return Err(ApiError::unavailable(why, "check the disk under state-dir"));
    }
    if observed.snapshot.view.standing != StandingView::Voting {
        return Err(ApiError::unavailable(api.standing_detail(&observed), "`sitegate status` says more"));
    }
    if let Some(bar) = observed.snapshot.view.bar {
        let why = format!("sends no heartbeats: {}", crate::journal::barred(bar));
        return Err(ApiError::unavailable(why, "`sitegate status` says more"));
    }
    Ok("ok\n")
}

/// Of a ticket that nobody has heard of.
pub(crate) fn nothing_known() -> TicketView {
    TicketView {
        listed: false,
        ownership: Ownership::NEVER,
        chosen: false,
        intent: None,
        attributes: Vec::new(),
        guard: None,
        parked: Vec::new(),
        local: None,
        round: None,
        claims: Vec::new(),
    }
}

impl Api {
    /// All but single tickets. Costs the same however many there are, unless something is wrong with some.
    pub(super) fn status(&self, observed: &Observed) -> Status {
        let configuration = self.shared.configuration.get();
        let names = &self.shared.names;
        let view = &observed.snapshot.view;
        let digest = configuration.digest();
        let links = self.peers.states();
        let differs =
            |link: &LinkState| link.configuration.is_some_and(|theirs| theirs != *digest.as_bytes());
        let is_site = names.role(names.me()) == Some(Role::Site);
        let members = self.members(observed);
        let fence = match (is_site, view.fence_up) {
            (false, _) => FenceDaemon::None,
            (true, true) => FenceDaemon::Up,
            (true, false) => FenceDaemon::Down,
        };
        let site = self.shared.site();
        let mut warnings = self.warnings(observed, &members, &links);
        let mut findings = Vec::new();
        let nodes =
            self.shared.nodes.get().map(|nodes| nodes.status(&site, &mut findings)).unwrap_or_default();
        warnings.extend(findings.into_iter().map(|finding| finding.text));
        let voters = members.iter().filter(|member| member.membership == Vote::Voter).count();
        Status {
            member: names.name(names.me()),
            role: role(names.role(names.me())),
            formation: configuration.formation.name.to_string(),
            version: env!("CARGO_PKG_VERSION").into(),
            standing: standing(&view.standing),
            standing_detail: self.standing_detail(observed),
            epoch: view.epoch.0,
            incarnation: view.life.incarnation.0,
            config_digest: digest.short(),
            config_version: configuration.version(),
            config_file_outdated: configuration.outdated().is_some(),
            voters,
            survives: survives(voters),
            change_waits_for: self.change_waits_for(observed),
            config_differs: names.list(links.iter().filter(|(_, link)| differs(link)).map(|(id, _)| id)),
            fence,
            bar: view.bar.map(bar),
            warnings,
            problems: None,
            members,
            nodes,
            summary: summary(&observed.snapshot, names),
            tickets: Vec::new(),
            more: None,
        }
    }

    pub(super) fn members(&self, observed: &Observed) -> Vec<MemberStatus> {
        let links = self.peers.states();
        self.shared.names.all().map(|(id, _)| self.member(id, links.get(&id), observed)).collect()
    }

    /// Who is missing, if that is too many for a quorum.
    pub(super) fn lacks_majority(&self, observed: &Observed) -> Option<String> {
        lacks_majority(&self.members(observed), self.shared.settings.get().majority())
    }

    /// How long a member counts as reachable after its last message.
    pub(super) fn reachable_for(&self) -> Duration {
        let heartbeat_ms = self.shared.settings.get().timing.heartbeat.as_millis();
        Duration::from_millis(HEARD_LATELY_MS.max(MISSED_MAX * heartbeat_ms))
    }

    fn member(&self, id: MemberId, link: Option<&LinkState>, observed: &Observed) -> MemberStatus {
        let names = &self.shared.names;
        let peer = observed.snapshot.view.peers.get(&id);
        let heard = peer.and_then(|peer| peer.heard);
        let heard_ago_ms = heard.map(|at| observed.now.boot.since(at).as_millis());
        let lately = heard_ago_ms.is_some_and(|ago| Duration::from_millis(ago) <= self.reachable_for());
        // Two arbitrators have nothing to say to each other for hours: their connections have to tell.
        let silent = [id, names.me()].iter().all(|id| names.role(*id) == Some(Role::Arbitrator));
        let connected = link.is_some_and(LinkState::is_connected);
        let own = id == names.me();
        let ours = self.shared.configuration.get().digest();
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
                peer.is_some_and(|peer| peer.stranger)
            },
            clock_off: peer.is_some_and(|peer| peer.clock_off),
            config_digest: theirs.map(|digest| short(&digest)),
            certificate_days_left: self
                .certificate(id, link)
                .map(|validity| validity.days_left(SystemTime::now())),
            standby: observed.snapshot.view.standby.get(&id).map(|mode| standby(*mode)),
            problem: link.and_then(|link| link.refused.clone().or_else(|| link.failure().map(str::to_owned))),
            protocol_version: version.as_ref().map(|version| version.wire),
            version: version.and_then(|version| version.release),
            addresses: Vec::new(),
            report: None,
        }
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
            observed,
        };
        ticket_status(name, ticket, &context)
    }

    /// The status with what a majority knows of one ticket.
    async fn consistent(&self, name: TicketName) -> Result<Status, ApiError> {
        let (ownership, intent) = self.inspect(name.clone()).await?;
        let observed = self.look().await?;
        let known = observed.snapshot.tickets.get(&name).cloned().map(Arc::unwrap_or_clone);
        let known = known.unwrap_or_else(|| Ticket { view: nothing_known(), failing: false, position: 0 });
        let view = TicketView { ownership, intent: Some(Arc::new(intent)), chosen: true, ..known.view };
        let tickets = vec![self.ticket(&name, &Ticket { view, ..known }, &observed)];
        Ok(Status { tickets, ..self.status(&observed) })
    }

    /// What a majority knows of `ticket`.
    async fn inspect(&self, ticket: TicketName) -> Result<(Ownership, sitegate_protocol::Intent), ApiError> {
        match self.ask_once(sitegate_protocol::Command::Inspect(ticket)).await? {
            Some(Reply::Done(Done::Inspected { ownership, intent })) => Ok((ownership, intent)),
            Some(Reply::Refused(CommandRefusal::NoSuchTicket)) => Err(ApiError::not_found(
                "the formation has no such ticket".into(),
                "`sitegate status` lists them",
            )),
            Some(Reply::Refused(_) | Reply::Recorded | Reply::Done(_)) => Err(ApiError::unavailable(
                "this member does not vote now".into(),
                "`sitegate status` says why; ask another member",
            )),
            None => Err(ApiError::unavailable(
                match self.lacks_majority(&self.look().await?) {
                    Some(who) => format!("no majority has answered in time: {who}"),
                    None => "no majority has answered in time".into(),
                },
                "`sitegate status` without --consistent says what this member knows",
            )),
        }
    }
}

fn summary(snapshot: &Snapshot, names: &Names) -> Summary {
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
        unserved: snapshot.unserved(),
        paused: *paused,
        fence_failing: *failing,
    }
}

const fn standing(standing: &StandingView) -> Standing {
    match standing {
        StandingView::Unborn { .. } => Standing::Unborn,
        StandingView::Recovering => Standing::Recovering,
        StandingView::Settling => Standing::Settling,
        StandingView::Voting => Standing::Voting,
        StandingView::Quarantined => Standing::Quarantined,
        StandingView::Retired => Standing::Retired,
    }
}

const fn bar(bar: Bar) -> sitegate_api::Bar {
    match bar {
        Bar::Disk => sitegate_api::Bar::Disk,
        Bar::Fence => sitegate_api::Bar::Fence,
        Bar::Unheard => sitegate_api::Bar::Unheard,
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
    /// As long as [`FormationDigest::short`].
    const BYTES: usize = 6;
    digest[..BYTES].iter().map(|byte| format!("{byte:02x}")).collect()
}

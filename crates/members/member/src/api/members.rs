//! `POST /v1/members/change`: add, remove or replace a member, or continue without a lost majority.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::JsonRejection;
use axum::extract::{Extension, State};
use axum::http::HeaderMap;
use axum::response::Response;
use sitegate_api::{MembersChange, MembersRequest, Progress, RefusalCode, Wanted};
use sitegate_config::{Address, MemberName};
use sitegate_host::diagnostic::Rejected;
use sitegate_host::few::few;
use sitegate_protocol::{
    Ballot, MemberChange, MemberId, MemberStatus, Membership, Profile, Role, StandbyMode,
};

use super::commands::{caller, no_such_member};
use super::error::ApiError;
use super::series::{Series, Stop};
use super::state::{Api, Observed};
use super::who::Who;

pub(super) mod obstacles;
pub(super) mod steps;

use steps::{Step, voters};

const SEE_MANUAL: &str = "docs/openapi.json describes the request";
/// Every member stores the addresses of all others, and tries each of them.
const ADDRESSES_MAX: usize = 32;

/// A request with valid names and addresses.
enum Change {
    Add(Profile),
    /// The newest member of the name, which may be retired already.
    Remove(MemberId),
    /// The member to replace, found as for `Remove`, and its successor.
    Replace(MemberId, Profile),
    Recover(BTreeSet<MemberId>),
}

pub(super) async fn change(
    State(api): State<Arc<Api>>,
    Extension(who): Extension<Who>,
    headers: HeaderMap,
    body: Result<Json<MembersRequest>, JsonRejection>,
) -> Result<Response, ApiError> {
    let Json(asked) = body.map_err(|error| ApiError::bad_request(error.body_text(), SEE_MANUAL))?;
    let change = parse(&asked, &api.membership(&api.look().await?))?;
    let caller = caller(&who, &headers, asked.reason.as_deref(), asked.request)?;
    let dry_run = asked.dry_run;
    Ok(Series::start(api, &headers, caller, asked.timeout_ms, |series| async move {
        match change {
            Change::Add(profile) => add(&series, profile, dry_run).await,
            Change::Remove(member) => remove(&series, member, dry_run).await,
            Change::Replace(member, profile) => replace(&series, member, profile, dry_run).await,
            Change::Recover(dead) => recover(&series, dead, dry_run).await,
        }
    }))
}

fn parse(asked: &MembersRequest, membership: &Membership) -> Result<Change, ApiError> {
    let missing =
        |field: &str| ApiError::bad_request(format!("{} needs `{field}`", asked.change), SEE_MANUAL);
    let name = || asked.member.as_deref().ok_or_else(|| missing("member"));
    let profile = |role| {
        let name = name()?.parse::<MemberName>().map_err(|error| rejected(&error))?.to_string();
        Ok::<_, ApiError>(Profile { name, role, addresses: addresses(&asked.addresses)? })
    };
    match &asked.change {
        MembersChange::Add => match asked.role {
            Some(sitegate_api::Role::Site) => profile(Role::Site).map(Change::Add),
            Some(sitegate_api::Role::Arbitrator) => profile(Role::Arbitrator).map(Change::Add),
            _ => Err(ApiError::bad_request("`role` must be `site` or `arbitrator`", SEE_MANUAL)),
        },
        MembersChange::Remove => Ok(Change::Remove(newest(name()?, membership)?.0)),
        MembersChange::Replace => {
            let (member, role) = newest(name()?, membership)?;
            Ok(Change::Replace(member, profile(role)?))
        }
        MembersChange::Recover if asked.dead.is_empty() => Err(missing("dead")),
        MembersChange::Recover if asked.reason.as_deref().is_none_or(|reason| reason.trim().is_empty()) => {
            Err(ApiError::bad_request(
                "recover needs a reason",
                "state how you know that the members are gone",
            ))
        }
        MembersChange::Recover => {
            let dead = asked.dead.iter().map(|name| Ok(newest(name, membership)?.0));
            dead.collect::<Result<_, _>>().map(Change::Recover)
        }
        MembersChange::Other(other) => {
            Err(ApiError::bad_request(format!("there is no change `{other}`"), SEE_MANUAL))
        }
    }
}

fn rejected(error: &Rejected) -> ApiError {
    ApiError::bad_request(error.cause(), error.advice().unwrap_or(SEE_MANUAL))
}

/// The addresses in the form that the membership stores.
fn addresses(written: &[String]) -> Result<Vec<String>, ApiError> {
    let parsed = written.iter().map(|address| address.parse::<Address>().map(|address| address.to_string()));
    let parsed: Vec<String> = parsed.collect::<Result<_, _>>().map_err(|error| rejected(&error))?;
    if !(1..=ADDRESSES_MAX).contains(&parsed.len()) || BTreeSet::from_iter(&parsed).len() < parsed.len() {
        let error = format!("a member needs 1 to {ADDRESSES_MAX} different addresses");
        return Err(ApiError::bad_request(error, "give each address once"));
    }
    Ok(parsed)
}

/// The current member of this name, or else the last one that had it.
fn newest(name: &str, membership: &Membership) -> Result<(MemberId, Role), ApiError> {
    let current = || membership.members.iter().map(|(id, entry)| (id, &entry.profile));
    let found = current().chain(membership.retired.iter().rev()).find(|(_, profile)| profile.name == name);
    found.map(|(id, profile)| (*id, profile.role)).ok_or_else(|| {
        no_such_member(name, &current().map(|(_, profile)| profile.name.clone()).collect::<Vec<_>>())
    })
}

async fn add(series: &Series, profile: Profile, dry_run: bool) -> Result<Progress, Stop> {
    series.voting().await?;
    series.may_change(&BTreeSet::new()).await?;
    series.has_own_addresses(&profile).await?;
    let name = profile.name.clone();
    let after = series.change(MemberChange::Add(profile, None), Step::only(dry_run)).await?;
    let verb = if dry_run { "would be" } else { "is" };
    series.done(&format!("{name} {verb} a voter"), voters(&after), dry_run).await
}

async fn remove(series: &Series, member: MemberId, dry_run: bool) -> Result<Progress, Stop> {
    let before = series.api.membership(&series.api.look().await?);
    let name = obstacles::name(member, &before);
    let after = if before.retired.contains_key(&member) {
        before
    } else {
        series.may_change(&BTreeSet::from([member])).await?;
        series.leaves_every_ticket_a_site(member)?;
        series.change(MemberChange::Remove(member), Step::only(dry_run)).await?
    };
    if !dry_run {
        series
            .note(format!(
                "stop the daemons of {name}, and revoke its certificate with `sitegate pki revoke`"
            ))
            .await;
    }
    let verb = if dry_run { "would be" } else { "is" };
    series.done(&format!("{name} {verb} removed"), voters(&after), dry_run).await
}

/// Replaces a member. Two current members cannot share a name, so the old one leaves first.
async fn replace(series: &Series, old: MemberId, profile: Profile, dry_run: bool) -> Result<Progress, Stop> {
    let observed = series.voting().await?;
    series.may_change(&BTreeSet::from([old])).await?;
    series.has_own_addresses(&profile).await?;
    let before = series.api.membership(&observed);
    let name = profile.name.clone();
    let verb = if dry_run { "would be" } else { "is" };
    let result = format!("{name} {verb} a voter at {}", profile.addresses.join(", "));
    let was_replaced = before.retired.values().any(|retired| retired.name == name);
    let is_down = !series.down(std::slice::from_ref(&name)).await?.is_empty();
    let must_leave = match before.members.get(&old).map(|entry| (entry.status, entry.profile == profile)) {
        None | Some((MemberStatus::Joining, _)) => false,
        Some((MemberStatus::Voter, true)) if was_replaced && !is_down => false,
        Some((MemberStatus::Voter, true)) => {
            let hint =
                format!("for a new disk or host at the same address, run `sitegate member readmit {name}`");
            return Err(Stop::refused(
                RefusalCode::SameAddress,
                format!("{name} already has this address"),
                hint,
            ));
        }
        Some(_) => true,
    };
    if must_leave {
        series.is_not_this_member(old)?;
        let mut between = voters(&*series.change(MemberChange::Remove(old), Step::DryRun).await?);
        let down = series.down(&between).await?;
        if series.api.members(&observed).iter().any(|member| member.id == old.get() && member.reachable) {
            let meanwhile = obstacles::tolerance(between.len(), &down);
            let advice = "to avoid that, `member add` the new host under another name, then `member remove` the old one";
            series
                .note(format!(
                    "{name} is still running. Until the new host votes, there are {meanwhile}; {advice}"
                ))
                .await;
        }
        if observed.snapshot.view.standby.get(&old).is_some_and(|mode| *mode != StandbyMode::Online) {
            let advice =
                "start its sitegate-fenced only when it may hold tickets, or put it on standby once it votes";
            series
                .note(format!(
                    "the standby of {name} ends with its old host, and the new one takes tickets: {advice}"
                ))
                .await;
        }
        if dry_run {
            between.push(name);
            return Ok(series.done_with(&result, between, &down, dry_run));
        }
        series.change(MemberChange::Remove(old), Step::Earlier).await?;
        series.note(format!("the old {name} is removed")).await;
    }
    let after = series.change(MemberChange::Add(profile, None), Step::only(dry_run)).await?;
    series.done(&result, voters(&after), dry_run).await
}

async fn recover(series: &Series, dead: BTreeSet<MemberId>, dry_run: bool) -> Result<Progress, Stop> {
    series.may_change(&dead).await?;
    let before = series.api.look().await?;
    warn_of_holders_without_deadline(series, &before, &dead).await;
    let after = series.change(MemberChange::Recover(dead.clone()), Step::only(dry_run)).await?;
    let dead = dead.iter().map(|member| obstacles::name(*member, &after)).collect::<Vec<_>>().join(", ");
    if dry_run {
        return series
            .done(&format!("the formation would continue without {dead}"), voters(&after), true)
            .await;
    }
    report_tickets(series, &before, &after).await?;
    let advice = "the survivors' state may be stale: check each ticket's data, then run `sitegate resume` and `sitegate grant`. \
                  Restore redundancy with `sitegate member add`";
    series.note(advice).await;
    let handed_back = before.snapshot.tickets.into_iter().filter(|(_, it)| it.handed_back().is_some());
    let handed_back = few(handed_back.map(|(name, _)| name));
    if !handed_back.is_empty() {
        let cure =
            "run `sitegate resume` and `sitegate ticket adopt TICKET --data-from SITE` in place of the grant";
        series.note(format!("these tickets are handed back: {handed_back}; {cure}")).await;
    }
    series.done(&format!("the formation continues without {dead}"), voters(&after), false).await
}

/// A recovery waits for the longest lease, which does not stop these holders.
async fn warn_of_holders_without_deadline(series: &Series, observed: &Observed, dead: &BTreeSet<MemberId>) {
    for site in dead {
        let tickets = observed.snapshot.tickets.into_iter();
        let held =
            tickets.filter(|(_, ticket)| ticket.holders_without_deadline().any(|holder| holder == *site));
        let held: Vec<_> = held.map(|(name, _)| name).collect();
        if !held.is_empty() {
            let site = series.api.shared.names.name(*site);
            let held = few(held.iter());
            let warning = format!(
                "WARNING: {site} needs no quorum for {held}, and may still run it: no wait stops that. Make sure that {site} is off"
            );
            series.note(warning).await;
        }
    }
}

/// Reports each ticket's state as the survivors know it. Only the state from `before` the recovery has the
/// lost sites' manual tickets.
async fn report_tickets(series: &Series, before: &Observed, membership: &Membership) -> Result<(), Stop> {
    let observed = series.api.look().await?;
    for (name, ticket) in observed.snapshot.tickets.into_iter().filter(|(_, ticket)| !ticket.is_forgotten()) {
        let status = series.api.ticket(name, ticket, &observed);
        let known = before.snapshot.ticket(name).map(|view| view.ownership.token());
        let token = known.into_iter().fold(ticket.view.ownership.token(), Ord::max);
        // A token is the ballot with which its holder acquired the ticket.
        let last = MemberId::new(Ballot::of(token).member());
        let last_holder = last.map(|site| obstacles::name(site, membership));
        let holder = match &last_holder {
            Some(site)
                if status.holder.is_some() && last.is_some_and(|id| membership.status(id).is_some()) =>
            {
                format!("held by {site} with token {token}")
            }
            Some(site) => format!("last known holder {site}, token {token}"),
            None => "no known holder".to_owned(),
        };
        let desired = match (&status.wanted, &status.preferred) {
            (Wanted::Managed, Some(site)) => format!("granted to {site}"),
            (Wanted::Managed, None) => "granted".to_owned(),
            (Wanted::Unset, _) => "never granted".to_owned(),
            (other, _) => other.to_string(),
        };
        let text = format!("{name}: {holder}; {desired}{}", if status.paused { "; paused" } else { "" });
        let ticket = status.ticket;
        let token = token.0;
        let paused = status.paused;
        series.report(&Progress::Ticket { ticket, last_holder, token, paused, text }).await;
    }
    Ok(())
}

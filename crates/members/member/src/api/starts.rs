//! `GET /v1/starts`: whether a site has started the services of its tickets.
//!
//! Only the site itself knows. Its reports to the other members lag, so a member that is asked about another
//! site forwards the request.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Json;
use axum::extract::{Extension, State};
use sitegate_api::{Starts, StartsQuery};
use sitegate_assess::{Facts, Obstacle, Outcome};
use sitegate_protocol::{LocalState, MemberId, TicketName, TicketView, Token};

use super::error::ApiError;
use super::query::ApiQuery;
use super::selection::Selection;
use super::state::Api;
use super::who::Who;

/// How many followers an answer names.
const FOLLOWERS_MAX: usize = 100;

pub(super) async fn starts(
    State(api): State<Arc<Api>>,
    Extension(who): Extension<Who>,
    ApiQuery(query): ApiQuery<StartsQuery>,
) -> Result<Json<Starts>, ApiError> {
    at_site(&api, &who, &query, false).await
}

pub(super) async fn group_starts(
    State(api): State<Arc<Api>>,
    Extension(who): Extension<Who>,
    ApiQuery(query): ApiQuery<StartsQuery>,
) -> Result<Json<Starts>, ApiError> {
    at_site(&api, &who, &query, true).await
}

async fn at_site(
    api: &Api,
    who: &Who,
    query: &StartsQuery,
    with_followers: bool,
) -> Result<Json<Starts>, ApiError> {
    let names = &api.shared.names;
    let unknown = || {
        let error = format!("no member is named `{}`", query.site.escape_debug());
        ApiError::bad_request(error, "`sitegate member list` shows the members")
    };
    let site = names.id(&query.site).ok_or_else(unknown)?;
    if site == names.me() {
        let starts = api.own_starts(query, with_followers).await?;
        if starts.given_up == 0 || api.handle.flush().await.is_err() {
            return Ok(Json(starts));
        }
        // The published state may have lagged behind the vote that gave this site the ticket.
        let starts = api.own_starts(query, with_followers).await?;
        return Ok(Json(Starts { is_given_up_for_sure: starts.given_up > 0, ..starts }));
    }
    // A request is forwarded only once, so that members with different configurations cannot pass it in a
    // circle.
    let peer = api.clients().of(site).filter(|_| !who.is_member()).ok_or_else(unknown)?;
    let answer = if with_followers { peer.group_starts(query) } else { peer.starts(query) };
    answer.await.map(Json).map_err(|error| {
        let text = format!("cannot ask {} whether its services have started: {error}", query.site);
        if error.is_not_found() {
            ApiError::not_found(text, "upgrade sitegate at that site")
        } else {
            ApiError::unavailable(text, "`sitegate status` shows whether the site is reachable")
        }
    })
}

impl Api {
    async fn own_starts(&self, query: &StartsQuery, with_followers: bool) -> Result<Starts, ApiError> {
        let names = &self.shared.names;
        let selection = Selection::parse(query.ticket.as_deref(), None, None, names)?;
        let observed = self.look().await?;
        let mut starts = Starts::default();
        let mut worst = None;
        let snapshot = &observed.snapshot;
        let named = BTreeSet::from_iter(
            selection.page(snapshot, None, None).tickets.into_iter().map(|(name, _)| name),
        );
        let outlook = with_followers.then(|| self.outlook(&observed)).transpose()?;
        let facts = outlook.as_ref().map(|outlook| outlook.facts(snapshot));
        let followers = facts
            .iter()
            .flat_map(|facts| named.iter().flat_map(move |name| facts.awaited_followers(name, names.me())));
        let all: BTreeSet<&TicketName> = followers.chain(named.iter().copied()).collect();
        starts.followers = all.difference(&named).take(FOLLOWERS_MAX).map(ToString::to_string).collect();
        // The outlook is updated later than the findings, so read the findings.
        let down = sitegate_assess::OwnServices::of(&self.shared.site().findings, BTreeSet::new()).down;
        for (name, ticket) in all.into_iter().filter_map(|name| Some((name, snapshot.tickets.get(name)?))) {
            // The result of a start is recorded before its end, so it is read after the end.
            let is_starting = self.shared.open_start(name) == Some(ticket.view.ownership.token());
            let stage = match Stage::of(&ticket.view, names.me(), self.shared.failed_start(name)) {
                Stage::Started if is_starting => Stage::Starting,
                Stage::Started if let Some(why) = down.get(name) => Stage::Down(why.clone()),
                Stage::Started => self.why_service_down(name, &observed).map_or(Stage::Started, Stage::Down),
                Stage::GivenUp(error)
                    if let Some(facts) = facts.as_ref().filter(|_| !named.contains(name)) =>
                {
                    Stage::of_free_follower(facts, name, names.me(), error)
                }
                stage => stage,
            };
            match stage {
                Stage::Started => continue,
                Stage::Starting => starts.starting += 1,
                Stage::Down(_) | Stage::Failed(_) => starts.failed += 1,
                Stage::Hindered(_) | Stage::GivenUp(_) => starts.given_up += 1,
            }
            if worst.as_ref().is_none_or(|(worst, _)| stage > *worst) {
                worst = Some((stage, name));
            }
        }
        if let Some((stage, ticket)) = worst {
            starts.ticket = Some(ticket.to_string());
            let is_complete = matches!(stage, Stage::Starting | Stage::Down(_));
            let cure = facts.filter(|_| !is_complete).map(|facts| facts.cure(ticket));
            starts.text = stage.describe(&query.site, ticket) + &cure.unwrap_or_default();
        }
        Ok(starts)
    }
}

/// How far a site has come with a ticket that it was given, from best to worst.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Started,
    Starting,
    /// The service has started and died, as this sentence describes.
    Down(String),
    /// The site still holds the ticket. It starts the service again, or hands the ticket over.
    Failed(String),
    /// The site has given the ticket up. The text is the error, if the last start has failed.
    GivenUp(Option<String>),
    /// The site cannot acquire this follower, for this reason.
    Hindered(String),
}

impl Stage {
    fn of(view: &TicketView, site: MemberId, failure: Option<(Token, String)>) -> Self {
        let Some(local) = &view.local else { return Self::GivenUp(None) };
        let is_holder = view.ownership.held().is_some_and(|tenancy| tenancy.site == site);
        let is_current = |(token, _): &(Token, String)| local.token.is_none_or(|own| own == *token);
        let error = failure.filter(is_current).map(|(_, error)| error);
        match (local.state, error) {
            (LocalState::Held, Some(error)) => Self::Failed(error),
            (LocalState::Held, None) if !local.starting => Self::Started,
            (LocalState::Stopped, None) if local.takes_back && is_holder => Self::Starting,
            (LocalState::Stopping | LocalState::Fencing | LocalState::Stopped, error) => Self::GivenUp(error),
            (LocalState::Idle, error) if !is_holder => Self::GivenUp(error),
            _ => Self::Starting,
        }
    }

    /// The stage of a follower that `site` does not hold. `error` is from its last start there.
    fn of_free_follower(facts: &Facts<'_>, name: &TicketName, site: MemberId, error: Option<String>) -> Self {
        match facts.settle(name) {
            Outcome::Nowhere(why @ Obstacle::Follows(_, at, _)) if at == site => {
                Self::Hindered(facts.describe(&why))
            }
            outcome if outcome.site().is_some_and(|other| other != site) => Self::GivenUp(error),
            _ => Self::Starting,
        }
    }

    fn describe(&self, site: &str, ticket: &TicketName) -> String {
        match self {
            Self::Started => format!("{ticket} has started at {site}"),
            Self::Starting => format!("{ticket} is still starting at {site}"),
            Self::Down(text) => text.clone(),
            Self::Failed(error) => format!("{ticket} failed to start at {site}: {error}"),
            Self::GivenUp(Some(error)) => {
                format!("{ticket} failed to start at {site}: {error}; {site} has given the ticket up")
            }
            Self::Hindered(why) => format!("{ticket} does not start: {why}"),
            Self::GivenUp(None) => format!("{site} has given up {ticket} again"),
        }
    }
}

#[cfg(test)]
mod tests {
    use sitegate_protocol::{CheckState, LocalView, Ownership};

    use super::*;
    use crate::example;

    #[test]
    fn only_a_failure_under_the_current_token_counts() {
        let tenancy = example::tenancy();
        let stage = |state, starting, failed: Option<u64>| {
            let token = (state != LocalState::Idle).then_some(tenancy.token);
            let deadline = None;
            let cohort = None;
            let evicted = false;
            let resting = false;
            let check = CheckState::None;
            let local = LocalView {
                takes_back: state == LocalState::Stopped && starting,
                stops_after_failure: false,
                renews_itself: false,
                drill: false,
                state,
                token,
                starting,
                stalled: false,
                deadline,
                cohort,
                evicted,
                resting,
                check,
            };
            let ownership = token.map_or(Ownership::NEVER, |_| Ownership::Held(example::tenancy()));
            let view = TicketView { ownership, local: Some(Box::new(local)), ..example::ticket_view() };
            Stage::of(&view, tenancy.site, failed.map(|token| (Token(token), "no space".into())))
        };
        assert_eq!(stage(LocalState::Held, false, None), Stage::Started);
        assert_eq!(stage(LocalState::Arming, true, None), Stage::Starting);
        assert_eq!(stage(LocalState::Held, true, Some(1)), Stage::Starting);
        assert_eq!(stage(LocalState::Held, true, Some(257)), Stage::Failed("no space".into()));
        assert_eq!(stage(LocalState::Fencing, true, None), Stage::GivenUp(None));
        // The site has lost its lease in an outage, and takes the ticket back.
        assert_eq!(stage(LocalState::Stopped, true, None), Stage::Starting);
        assert_eq!(stage(LocalState::Stopped, false, None), Stage::GivenUp(None));
        assert_eq!(stage(LocalState::Idle, false, Some(257)), Stage::GivenUp(Some("no space".into())));
    }
}

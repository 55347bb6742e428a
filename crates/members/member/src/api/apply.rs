//! `POST /v1/config`: checks a text on every reachable member, changes the members to those that it lists,
//! and commits it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::rejection::JsonRejection;
use axum::extract::{Extension, State};
use axum::http::HeaderMap;
use axum::response::Response;
use sitegate_api::{ApplyRequest, Progress, RefusalCode, Status};
use sitegate_config::{FORMATION_FILE, Formation, profiles};
use sitegate_host::clock::unix_ms;
use sitegate_host::diagnostic::Source;
use sitegate_protocol::{
    Caller, Command, CommandRefusal, Date, Done, Draft, MemberChange, MemberId, Obstacle, Reply, Revision,
};
use tokio::time::{Instant, sleep};

use super::commands::{LOOK_EVERY, caller};
use super::configuration::text_of;
use super::error::ApiError;
use super::members::steps::{Step, voters};
use super::series::{Series, Stop};
use super::state::{Api, Observed};
use super::who::Who;

mod held;
mod manual;
mod others;
mod plan;

use plan::Plan;

/// The reason recorded for version 1, which the first apply creates from the file.
const FILE_BEFORE: &str = "formation.toml before the first apply";

/// How long members may take to exchange their digests after a change of members.
const DIGESTS_WITHIN: Duration = Duration::from_secs(10);

/// A valid configuration text, and the request to apply it.
struct Candidate {
    text: String,
    formation: Formation,
    /// A rollback never changes members.
    is_rollback: bool,
    replaces: u64,
    force: bool,
    dry_run: bool,
}

pub(super) async fn apply(
    State(api): State<Arc<Api>>,
    Extension(who): Extension<Who>,
    headers: HeaderMap,
    body: Result<Json<ApplyRequest>, JsonRejection>,
) -> Result<Response, ApiError> {
    let Json(asked) = body.map_err(|error| ApiError::bad_request(error.body_text(), "see docs/api.md"))?;
    let text = match (asked.text, asked.rollback) {
        (Some(text), None) => text,
        (None, Some(version)) => text_of(version, &api.look().await?)?,
        _ => return Err(ApiError::bad_request("give either `text` or `rollback`", "see docs/api.md")),
    };
    if text.len() > Revision::TEXT_BYTES_MAX {
        let error = format!("the configuration is longer than {} KiB", Revision::TEXT_BYTES_MAX / 1024);
        return Err(ApiError::unprocessable(error, "move repeated keys into [ticket-defaults]"));
    }
    let formation = Formation::parse_candidate(&Source::new(FORMATION_FILE, text.as_str()))
        .map_err(|error| ApiError::unprocessable(error.to_string(), "nothing was changed"))?;
    let reason = match (asked.rollback, asked.reason) {
        (Some(version), Some(reason)) => Some(format!("rollback to version {version}: {reason}")),
        (Some(version), None) => Some(format!("rollback to version {version}")),
        (None, reason) => reason,
    };
    let caller = caller(&who, &headers, reason.as_deref(), asked.request)?;
    let replaces = asked.replaces.unwrap_or_else(|| api.shared.configuration.get().version());
    let candidate = Candidate {
        text,
        formation,
        is_rollback: asked.rollback.is_some(),
        replaces,
        force: asked.force,
        dry_run: asked.dry_run,
    };
    Ok(Series::start(api, &headers, caller, asked.timeout_ms, |series| async move {
        candidate.apply(&series).await
    }))
}

impl Candidate {
    async fn apply(&self, series: &Series) -> Result<Progress, Stop> {
        let api = &series.api;
        let observed = series.with_quorum().await?;
        let plan = if self.is_rollback {
            Plan::default()
        } else {
            Plan::new(&api.membership(&observed), &profiles(&self.formation))?
        };
        if plan.changes.is_empty() && self.is_in_force(api) {
            series.until_applied(|_| true).await?;
            let version = api.config_version();
            let result = format!("version {version} already has this configuration");
            return series.done(&result, voters(&api.membership(&observed)), self.dry_run).await;
        }
        series.may_change(&plan.leaving()).await?;
        self.base(series)?;
        check_plan(series, &plan).await?;
        self.reaches_all_sites_if_manual_changes(series, &observed)?;
        self.spares_held_tickets(series, &observed).await?;
        let silent = others::try_addresses(series, &self.formation.members).await?;
        for note in
            others::check(series, &self.text, &self.formation.members).await?.into_iter().chain(silent)
        {
            series.note(note).await;
        }
        if self.dry_run {
            return self.rehearse(series, &plan).await;
        }
        self.change_members(series, &plan).await?;
        let version = self.commit(series).await?;
        let behind = others::await_version(series, version).await?;
        if !behind.is_empty() {
            series
                .note(format!(
                    "{} has not confirmed version {version} yet; see `sitegate status` there",
                    behind.join(", ")
                ))
                .await;
        }
        let voters = voters(&api.membership(&api.look().await?));
        series.done(&format!("version {version} is in force"), voters, false).await
    }

    async fn change_members(&self, series: &Series, plan: &Plan) -> Result<(), Stop> {
        let mut added = Vec::new();
        for (step, (change, words)) in (1..).zip(&plan.changes) {
            self.base(series)?;
            series.note(format!("step {step} of {}: {words}", plan.changes.len())).await;
            series.change(change.clone(), Step::Earlier).await?;
            if let MemberChange::Add(profile, _) = change {
                added.extend(
                    self.formation
                        .members
                        .iter()
                        .find(|member| member.name.as_str() == profile.name)
                        .cloned(),
                );
            }
        }
        if !added.is_empty() {
            // The added members have not checked the text yet.
            others::check(series, &self.text, &added).await.map_err(after_member_changes)?;
        }
        Ok(())
    }

    async fn rehearse(&self, series: &Series, plan: &Plan) -> Result<Progress, Stop> {
        for (_, words) in &plan.changes {
            series.note(format!("would {words}")).await;
        }
        let voters = if self.is_rollback {
            voters(&series.api.membership(&series.api.look().await?))
        } else {
            self.formation.members.iter().map(|member| member.name.to_string()).collect()
        };
        series.done("every reachable member accepts the configuration", voters, true).await
    }

    fn is_in_force(&self, api: &Api) -> bool {
        let configuration = api.shared.configuration.get();
        let revision = configuration.committed().revision.as_ref();
        revision.is_some_and(|revision| revision.text == self.text || configuration.text() == self.text)
    }

    /// The version to replace. Refuses if another text has been applied since the client read the
    /// configuration.
    fn base(&self, series: &Series) -> Result<u64, Stop> {
        let configuration = series.api.shared.configuration.get();
        let revision = configuration.committed().revision.as_ref();
        // An interrupted first apply has only committed the text that the client saw.
        let is_file =
            revision.is_some_and(|revision| revision.version == 1 && revision.reason == FILE_BEFORE);
        if configuration.version() == self.replaces
            || (self.replaces == 0 && is_file)
            || self.is_in_force(&series.api)
        {
            return Ok(configuration.version());
        }
        Err(overruled(self.replaces))
    }

    /// Commits the text. The first apply commits the file before it, to roll back to, unless a holder has
    /// another file: this member's file is in force everywhere for a moment, and could cost that holder its
    /// tickets.
    async fn commit(&self, series: &Series) -> Result<u64, Stop> {
        let mut replaces = self.base(series)?;
        let configuration = series.api.shared.configuration.get();
        if configuration.committed().revision.as_ref().is_some_and(|revision| revision.text == self.text) {
            return Ok(replaces);
        }
        let file = configuration.text().to_owned();
        if replaces == 0 && file != self.text {
            let differing = holder_with_other_file(series).await?;
            if differing.is_none() && file.len() <= Revision::TEXT_BYTES_MAX {
                let caller = Caller { reason: FILE_BEFORE.to_owned(), ..series.caller.clone() };
                replaces = configure(series, replaces, file, caller).await?;
                series.note(format!("the previous formation.toml is kept as version {replaces}")).await;
            } else {
                let why = differing.map_or_else(
                    || "it is too long".to_owned(),
                    |site| format!("{site} has a different formation.toml"),
                );
                series.note(format!("the previous formation.toml is not kept as a version: {why}")).await;
            }
        }
        let version = configure(series, replaces, self.text.clone(), series.caller.clone()).await?;
        series.until_applied(|_| series.api.config_version() >= version).await?;
        series.recorded().await;
        Ok(version)
    }
}

/// A site that holds tickets and runs with another formation.toml than this member. After a change of
/// members, digests differ until both sides have followed it and reconnected, so a difference counts only if
/// it lasts.
async fn holder_with_other_file(series: &Series) -> Result<Option<String>, Stop> {
    let api = &series.api;
    let members_changed = api.shared.configuration.get().committed().membership.is_some();
    let until = Instant::now() + if members_changed { DIGESTS_WITHIN } else { Duration::ZERO };
    loop {
        let Status { config_differs, summary, .. } = api.status(&api.look().await?);
        match config_differs.into_iter().find(|site| summary.held.contains_key(site)) {
            Some(site) if Instant::now() < until => {
                series.waits_for(format!("comparing formation.toml with {site}")).await;
                sleep(LOOK_EVERY).await;
            }
            differing => return Ok(differing),
        }
    }
}

/// Finds the refusals that can be known before anything is changed.
async fn check_plan(series: &Series, plan: &Plan) -> Result<(), Stop> {
    let leaving: BTreeSet<MemberId> = plan.leaving();
    leaving.iter().try_for_each(|member| series.is_not_this_member(*member))?;
    for profile in &plan.arriving {
        series.has_own_addresses(profile).await?;
    }
    for (index, (change, _)) in plan.changes.iter().enumerate() {
        let Err(obstacle) = series.try_change(change, Step::DryRun).await? else { continue };
        // Earlier steps may clear any other obstacle.
        if index == 0 || matches!((change, &obstacle), (MemberChange::Remove(_), Obstacle::Holds(..))) {
            return Err(series.blocked(change, &obstacle).await?);
        }
    }
    Ok(())
}

async fn configure(series: &Series, replaces: u64, text: String, caller: Caller) -> Result<u64, Stop> {
    let command = Command::Configure(Arc::new(Draft { replaces, text, at: Date(unix_ms()) }));
    let obstacle = |observed: &Observed| {
        series.lacks_quorum(observed).or_else(|| Some(format!("committing version {}", replaces + 1)))
    };
    loop {
        let mut given = series.give(command.clone(), caller.clone()).await?;
        let mut reply = Reply::Recorded;
        while reply == Reply::Recorded {
            reply = series.reply(&mut given, obstacle).await?;
        }
        match reply {
            Reply::Done(Done::Configured(version)) => return Ok(version),
            Reply::Refused(CommandRefusal::Busy) => sleep(LOOK_EVERY / 5).await,
            Reply::Refused(CommandRefusal::NotVoting) => {
                return Err(series.not_voting(&series.api.look().await?));
            }
            Reply::Recorded | Reply::Done(_) | Reply::Refused(_) => return Err(overruled(replaces)),
        }
    }
}

fn overruled(replaces: u64) -> Stop {
    Stop::refused(
        RefusalCode::Overruled,
        format!("the configuration is no longer at version {replaces}, so your change was not applied"),
        "`sitegate config history` shows who changed it; merge your change into the output of `sitegate config show`",
    )
}

fn after_member_changes(stop: Stop) -> Stop {
    match stop {
        Stop::Refused { code, text, .. } => Stop::refused(
            code,
            text,
            "the members are changed, but the configuration is not committed; fix the cause and repeat the command",
        ),
        Stop::Unavailable => stop,
    }
}

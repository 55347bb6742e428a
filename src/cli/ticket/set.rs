//! `sitegate ticket set`.

use std::time::Duration;

use clap::{ArgGroup, Args};
use sitegate_api::{ApplyRequest, Client, Progress, RefusalCode, StatusQuery};
use sitegate_host::diagnostic::Period;
use tokio::time::{sleep, timeout};

use super::sites::Sites;
use super::{ChangeArgs, finish, releases, unchanged};
use crate::api::client::client_of;
use sitegate_setup::gate::{parse_max_lag, parse_url};
use sitegate_setup::ticket::draft::Base;
use sitegate_setup::ticket::edit::SiteEdit;
use sitegate_setup::ticket::http_check::HttpCheck;
use sitegate_setup::ticket::retime::Wanted;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

const PLANS_KNOWN_WITHIN: Duration = Duration::from_secs(15);
const ASK_EVERY: Duration = Duration::from_secs(1);

/// `sitegate ticket set`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("what").required(true).multiple(true))]
#[command(group = ArgGroup::new("at-sites").multiple(true).requires("ssh"))]
pub(crate) struct SetTicketArgs {
    /// Use the timers that a new ticket would get; a follower shares them with its leader
    #[arg(long, groups = ["what", "at-sites"], conflicts_with = "failover_within")]
    default_timers: bool,
    /// The longest failover, from which the timers follow
    #[arg(long, groups = ["what", "at-sites"], value_name = "TIME")]
    failover_within: Option<Period>,
    /// How long fencing may take before the host is reset
    #[arg(long, groups = ["what", "at-sites"], value_name = "TIME")]
    fence_within: Option<Period>,
    /// Count the service as down when this URL fails at the holder; it has to answer there now
    #[arg(long, groups = ["what", "at-sites"], value_name = "URL", value_parser = parse_url)]
    #[arg(conflicts_with_all = ["default_timers", "failover_within", "fence_within"])]
    http_check: Option<String>,
    /// Watch DRBD, or run the ticket's `in-sync`: a standby that has been behind for this long takes over only when forced
    #[arg(long, group = "what", value_name = "TIME", value_parser = parse_max_lag, conflicts_with = "at-sites")]
    max_lag: Option<Period>,
    /// Warn if a failover of its group may take longer; drills are judged by it
    #[arg(long, group = "what", value_name = "TIME", conflicts_with_all = ["at-sites", "max_lag"])]
    rto: Option<Period>,
    /// Warn if a failover of its group may lose the writes of a longer time; drills are judged by it
    #[arg(long, group = "what", value_name = "TIME", conflicts_with_all = ["at-sites", "max_lag"])]
    rpo: Option<Period>,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(crate) async fn run(args: &SetTicketArgs) -> Result<(), Failure> {
    let SetTicketArgs { default_timers, failover_within, fence_within, .. } = *args;
    if let Some(limit) = args.max_lag {
        return super::max_lag::set(limit, &args.change).await;
    }
    let objectives = [("rto", args.rto), ("rpo", args.rpo)];
    let objectives = Vec::from_iter(objectives.into_iter().filter_map(|(key, time)| Some((key, time?))));
    if !objectives.is_empty() {
        return super::objectives::set(&objectives, &args.change).await;
    }
    match &args.http_check {
        Some(url) => set_check(url.clone(), &args.change).await,
        None => {
            retime(Wanted { failover_within, has_defaults: default_timers, fence_within }, &args.change).await
        }
    }
}

async fn set_check(url: String, change: &ChangeArgs) -> Result<(), Failure> {
    let ((wait, old), ticket) = (change.begin(false).await?, change.ticket.clone());
    if !old.formation.tickets.contains_key(&ticket) {
        return Err(Failure::new(Exit::Usage, format!("there is no ticket {ticket}"))
            .hint("`sitegate status` lists the tickets"));
    }
    let status = client_of(wait.place.resolve()?).status(&StatusQuery::first(1)).await?;
    releases::require(&status.members, (0, 5), "`ticket set --http-check`")?;
    let mut sites = Sites::find(&old.formation, &wait.place, change.dry_run)?;
    let summary = format!("{ticket} is checked at {url}");
    let edit = SiteEdit { http_check: Some(HttpCheck { ticket, url }), ..SiteEdit::default() };
    let is_changed = sites.check(&edit).await?;
    if change.dry_run || !is_changed {
        return finish(&wait, &unchanged(&summary, change), is_changed, &[]);
    }
    sites.edit(&edit).await?;
    sites.write_bundles(old.file.text());
    finish(&wait, &summary, true, &[])
}

/// A plan has to fit the timers at every moment, so shorter plans come before them, and longer ones after.
async fn retime(wanted: Wanted, change: &ChangeArgs) -> Result<(), Failure> {
    let (wait, old) = change.begin(false).await?;
    let client = client_of(wait.place.resolve()?);
    let status = client.status(&StatusQuery::first(1)).await?;
    releases::require(&status.members, (0, 7), "this release's `ticket set`")?;
    let mut sites = Sites::find(&old.formation, &wait.place, change.dry_run)?;
    let base = Base {
        file: &old.file,
        formation: &old.formation,
        fenced: sites.any_fenced()?,
        may_run_alone: false,
    };
    let new = base.retime(&change.ticket, wanted, |units| sites.needs(units))?;
    let edit = SiteEdit { limits: Some(new.limits), ..SiteEdit::default() };
    let has_new_timers = new.formation != old.file.text();
    let is_changed = sites.check(&edit).await? || has_new_timers;
    if change.dry_run || !is_changed {
        return finish(&wait, &unchanged(&new.summary, change), is_changed, &[]);
    }
    if new.are_plans_first {
        sites.edit(&edit).await?;
        await_plans(&client, &new.formation).await;
    }
    if has_new_timers {
        change.apply(&wait, &old, new.formation.clone(), "set the timers of").await?;
    }
    if !new.are_plans_first {
        sites.edit(&edit).await?;
    }
    sites.write_bundles(&new.formation);
    finish(&wait, &new.summary, true, &[])
}

/// Waits until the sites accept `formation`. An active node learns of its deputies' shorter plans only from their next polls.
async fn await_plans(client: &Client, formation: &str) {
    let request = ApplyRequest { text: Some(formation.to_owned()), dry_run: true, ..ApplyRequest::default() };
    let is_refused = async || {
        let mut lines = client.apply_config(&request).await.ok()?;
        loop {
            if let Progress::Refused { code, .. } = lines.next_with_json().await.ok()??.0 {
                return (code == RefusalCode::CheckFailed).then_some(());
            }
        }
    };
    let accepted = async {
        while is_refused().await.is_some() {
            sleep(ASK_EVERY).await;
        }
    };
    // The real request reports a refusal that lasts.
    drop(timeout(PLANS_KNOWN_WITHIN, accepted).await);
}

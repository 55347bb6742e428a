//! `sitegate ticket hand-back` and `sitegate ticket adopt` (docs/backups.md).

use std::collections::BTreeSet;

use clap::Args;
use sitegate_api::StatusQuery;
use sitegate_config::{Formation, MemberName};
use sitegate_setup::adopt::{Adopted, GroupCommand, GroupState};
use sitegate_terminal::failure::Failure;

use super::sites::Sites;
use super::{ChangeArgs, finish, releases};
use crate::api::client::client_of;
use crate::cli::adopted;
use crate::cli::command::WaitArgs;

/// `sitegate ticket adopt`.
#[derive(Debug, Args)]
pub(crate) struct AdoptTicketArgs {
    /// After a hand-back: go back to this site's data; the data at the other site is moved aside
    #[arg(long, value_name = "SITE")]
    data_from: Option<MemberName>,
    #[command(flatten)]
    change: ChangeArgs,
}

pub(in crate::cli) async fn hand_back(args: &ChangeArgs) -> Result<(), Failure> {
    let (wait, in_force) = args.begin(true).await?;
    let group = find(args, &wait, &in_force.formation, None).await?;
    let (name, site, all) = (&args.ticket, group.site(), group.listed());
    let mut sites = Sites::find(&in_force.formation, &wait.place, true)?;
    sites.go_on_without(|it| it != site, "it starts nothing when it returns");
    sites.require_all()?;
    let (hosts, reason) = (&sites.hosts[..], args.how.reason.clone());
    GroupCommand { group: &group, hosts, sites: &sites.addresses(), reason, dry_run: args.dry_run }
        .hand_back()?;
    let result = if args.dry_run {
        format!("dry run: {site} would run {all} without sitegate; nothing was changed")
    } else {
        format!("{site} runs {all} without sitegate, until `sitegate ticket adopt {name}`")
    };
    finish(&wait, &result, !group.is_handed_back(), &[])
}

pub(in crate::cli) async fn adopt(
    AdoptTicketArgs { data_from, change: args }: &AdoptTicketArgs,
) -> Result<(), Failure> {
    let (wait, in_force) = args.begin(true).await?;
    let formation = &in_force.formation;
    let (name, data_from) = (&args.ticket, data_from.as_ref().map(MemberName::as_str));
    let group = find(args, &wait, formation, data_from).await?;
    let mut sites = Sites::find(formation, &wait.place, true)?;
    let is_dispensable = |site: &str| group.goes_back(data_from) && Some(site) != data_from;
    sites.go_on_without(is_dispensable, "repeat this command when it is back");
    sites.require_all().map_err(|failure| {
        Failure::new(failure.exit, format!("{}; {}", failure.text(), group.cure_for_dead_host()))
    })?;
    let (hosts, reason) = (&sites.hosts[..], args.how.reason.clone());
    let command =
        GroupCommand { group: &group, hosts, sites: &sites.addresses(), reason, dry_run: args.dry_run };
    let (result, runs) = match command.adopt(data_from)? {
        Adopted::Already => {
            return finish(&wait, &format!("{name} is set up already; nothing was changed"), false, &[]);
        }
        Adopted::Would(finding) => {
            let separator = if finding.is_empty() { "" } else { "; " };
            return finish(&wait, &format!("dry run: {finding}{separator}nothing was changed"), true, &[]);
        }
        Adopted::Repaired => (format!("{name} is set up"), group.is_held()),
        Adopted::Lent(site) => {
            let all = group.listed();
            let result = format!(
                "{site} runs {all} without sitegate; run `sitegate ticket adopt {name}` when the other site is back or replaced"
            );
            return finish(&wait, &result, true, &[]);
        }
        Adopted::At(site) => (format!("{site} runs {} under sitegate", group.listed()), true),
    };
    sites.record();
    sites.write_bundles(in_force.file.text());
    finish(&wait, &result, true, &[])?;
    if wait.no_wait || !runs || sites.hosts.len() < formation.sites().count() {
        return Ok(());
    }
    adopted::watch(&wait.place, &group.replicas(), wait.json).await
}

async fn find(
    args: &ChangeArgs,
    wait: &WaitArgs,
    formation: &Formation,
    chosen: Option<&str>,
) -> Result<GroupState, Failure> {
    let mut status = client_of(wait.place.resolve()?).status_all_pages(&StatusQuery::default()).await?;
    releases::require(&status.members, (0, 5), "this command")?;
    let head = formation.dependencies.head(&args.ticket);
    let names = BTreeSet::from_iter(formation.dependencies.with_followers(head).map(ToString::to_string));
    status.tickets.retain(|it| names.contains(&it.ticket));
    GroupState::new(args.ticket.as_str(), &status.tickets, chosen)
}

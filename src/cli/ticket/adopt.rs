//! `sitegate ticket hand-back` and `sitegate ticket adopt` (docs/backups.md).
//!
//! An adoption always takes running services from an ordinary host. So to go back to the standby's data, or to cure a
//! restore of which sitegate was not told, it first hands the group back to the site whose data counts.

use std::collections::BTreeSet;

use clap::Args;
use sitegate_api::postgres::{DATA_CHECK, DATA_REPLACED, IN_SYNC, InSync, Names, ServerRole};
use sitegate_api::{HandedBack, StatusQuery, TicketStatus, Wanted};
use sitegate_config::{Formation, MemberName};
use sitegate_host::errln;
use sitegate_host::few::few;
use sitegate_replica::store::value;
use sitegate_setup::prepare::site_with_data;
use sitegate_setup::ticket::edit::SiteEdit;
use sitegate_setup::ticket::handed_back::{Action, Order};
use sitegate_terminal::ask::confirm;
use sitegate_terminal::exit::Exit;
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
    let group = Group::find(args, &wait, &in_force.formation).await?;
    let (name, site, all) = (&args.ticket, group.site()?, few(group.names()));
    let mut sites = Sites::find(&in_force.formation, &wait.place, true)?;
    sites.go_on_without(|it| it != site, "it starts nothing when it returns");
    sites.require_all()?;
    let is_new = group.handed_back().is_none_or(|it| it.stopped);
    if args.dry_run {
        group.order(&sites, &site, Action::Check)?;
        return finish(
            &wait,
            &format!("dry run: {site} would run {all} without sitegate; nothing was changed"),
            is_new,
            &[],
        );
    }
    group.order(&sites, &site, Action::Start)?;
    finish(
        &wait,
        &format!("{site} runs {all} without sitegate, until `sitegate ticket adopt {name}`"),
        is_new,
        &[],
    )
}

pub(in crate::cli) async fn adopt(
    AdoptTicketArgs { data_from, change: args }: &AdoptTicketArgs,
) -> Result<(), Failure> {
    let (wait, in_force) = args.begin(true).await?;
    let formation = &in_force.formation;
    let group = Group::find(args, &wait, formation).await?;
    let (name, first, all) = (&args.ticket, group.site()?, few(group.names()));
    let site = data_from.as_ref().map_or(&*first, MemberName::as_str);
    let source = formation.sites().find(|it| it.name.as_str() == site);
    let source = source
        .ok_or_else(|| refused(&format!("there is no site {site}")).hint("name one with --data-from"))?;
    let is_stopped = group.handed_back().is_some_and(|it| it.stopped);
    let is_handed_back = group.handed_back().is_some() || group.replaced_at().is_some();
    let goes_back = site != first;
    if goes_back {
        group.check_way_back(site)?;
    }
    let mut sites = Sites::find(formation, &wait.place, true)?;
    sites.go_on_without(|it| goes_back && is_stopped && it == first, "repeat this command when it is back");
    sites.require_all().map_err(|failure| {
        let way = if goes_back {
            format!("`sitegate attest-dead {first}`")
        } else {
            "`sitegate member replace`".to_owned()
        };
        Failure::new(failure.exit, format!("{}; if the host is dead, run {way} first", failure.text()))
    })?;
    let restarts = goes_back || is_stopped || (is_handed_back && group.handed_back().is_none());
    if restarts {
        group.order(&sites, site, Action::Check)?;
    }
    if restarts && args.dry_run {
        let text = format!(
            "dry run: {all} would restart at {site} without sitegate, and only then be checked and adopted; nothing was changed"
        );
        return finish(&wait, &text, true, &[]);
    }
    // The adoption can list its changes only once the services run at `site`, which is too late to ask.
    if goes_back {
        confirm(&format!(
            "This stops {all} at {first}, and serves the data at {site}, which lacks all changes since the hand-back. \
             The data at {first} is moved aside."
        ))?;
    } else if restarts {
        confirm(&format!("This starts {all} at {site} without sitegate, and then adopts the data there."))?;
    }
    if goes_back {
        group.go_back(&sites, &first, site)?;
    } else if is_handed_back && !args.dry_run {
        group.order(&sites, site, if data_from.is_some() { Action::Insist } else { Action::Start })?;
    }
    let mut preparation = sites.preparation(&SiteEdit::default())?;
    if restarts {
        preparation.set_confirmed();
    }
    preparation.adopt_again(group.names().collect(), &source.name, is_handed_back, args.dry_run)?;
    match (preparation.has_work(), args.dry_run) {
        (false, _) => {
            return finish(&wait, &format!("{name} is set up already; nothing was changed"), false, &[]);
        }
        (true, true) => return finish(&wait, "dry run: nothing was changed", true, &[]),
        (true, false) => {}
    }
    sites.record();
    sites.write_bundles(in_force.file.text());
    let result = if is_handed_back {
        format!("{site} runs {all} under sitegate")
    } else {
        format!("{name} is set up")
    };
    finish(&wait, &result, true, &[])?;
    let runs = is_handed_back || group.tickets[0].holder.is_some();
    if wait.no_wait || !runs || sites.hosts.len() < formation.sites().count() {
        return Ok(());
    }
    let replicas = Vec::from_iter(group.replicas().map(|it| it.ticket.clone()));
    adopted::watch(&wait.place, &replicas, wait.json).await
}

fn refused(text: &str) -> Failure {
    Failure::new(Exit::Refused, format!("{text}; nothing was changed"))
}

/// A ticket with its leaders and followers, the head first. A follower that is revoked stays out.
struct Group<'a> {
    args: &'a ChangeArgs,
    tickets: Vec<TicketStatus>,
}

impl<'a> Group<'a> {
    async fn find(args: &'a ChangeArgs, wait: &WaitArgs, formation: &Formation) -> Result<Self, Failure> {
        let status = client_of(wait.place.resolve()?).status_all_pages(&StatusQuery::default()).await?;
        releases::require(&status.members, (0, 5), "this command")?;
        let head = formation.dependencies.head(&args.ticket);
        let names = BTreeSet::from_iter(formation.dependencies.with_followers(head).map(ToString::to_string));
        let mut tickets = status.tickets;
        tickets.retain(|it| it.listed && names.contains(&it.ticket));
        tickets.sort_by_key(|it| it.with.is_some());
        let is_wanted = |it: &TicketStatus| it.wanted == Wanted::Managed || it.handed_back.is_some();
        if is_wanted(
            tickets
                .first()
                .ok_or_else(|| refused(&format!("the formation has no ticket {}", args.ticket)))?,
        ) {
            tickets.retain(is_wanted);
        }
        Ok(Self { args, tickets })
    }

    fn names(&self) -> impl Iterator<Item = String> {
        self.tickets.iter().map(|it| it.ticket.clone())
    }

    fn replicas(&self) -> impl Iterator<Item = &TicketStatus> {
        self.tickets.iter().filter(|ticket| ticket.attributes.iter().any(|it| it.name == IN_SYNC))
    }

    fn handed_back(&self) -> Option<&HandedBack> {
        self.tickets.iter().find_map(|it| it.handed_back.as_ref())
    }

    fn replaced_at(&self) -> Option<&String> {
        let mut attributes = self.tickets.iter().flat_map(|it| &it.attributes);
        attributes.find(|it| it.name == DATA_CHECK && it.value == DATA_REPLACED).map(|it| &it.site)
    }

    /// The site that has the group's data.
    fn site(&self) -> Result<String, Failure> {
        let (head, name) = (&self.tickets[0], &self.args.ticket);
        let known =
            self.handed_back().map(|it| &it.site).or(self.replaced_at()).or(head.holder.as_ref()).cloned();
        let found = known.or_else(|| self.tickets.iter().find_map(site_with_data)).or(head.preferred.clone());
        found.ok_or_else(|| refused(&format!("no site holds {name}")).hint("grant it first"))
    }

    /// Fails unless `site` has data to go back to.
    fn check_way_back(&self, site: &str) -> Result<(), Failure> {
        let name = &self.args.ticket;
        if self.handed_back().is_none() {
            return Err(refused(&format!("{name} is not handed back"))
                .hint(format!("leave --data-from out, or run `sitegate move {name} --to {site}`")));
        }
        for ticket in self.replicas().filter(|it| value(it, site, IN_SYNC) != Some(InSync::Yes.as_str())) {
            let role = [Names::POSTGRES.role, Names::RECIPE.role]
                .into_iter()
                .find_map(|name| value(ticket, site, name));
            if !matches!(role.map(ServerRole::from), Some(ServerRole::Standby | ServerRole::Stopped)) {
                return Err(refused(&format!("{site} has no complete copy of {}", ticket.ticket)));
            }
            errln!("warning: the copy of {} at {site} may be older than the hand-back", ticket.ticket);
        }
        Ok(())
    }

    /// Passes the hand-back on from the `first` site. If the services do not start at `site`, it returns.
    fn go_back(&self, sites: &Sites<'_>, first: &str, site: &str) -> Result<(), Failure> {
        if sites.hosts.iter().all(|host| host.member().as_str() != first) {
            return self.order(sites, site, Action::Insist);
        }
        self.order(sites, first, Action::Stop)?;
        self.order(sites, site, Action::Insist).map_err(|failure| {
            // The quorum refuses the start unless the other site has stopped, or never began.
            let _ = self.order(sites, site, Action::Stop);
            let state = self
                .order(sites, first, Action::Insist)
                .map_or_else(|it| it.text().to_owned(), |()| format!("{first} runs the group again"));
            Failure::new(failure.exit, format!("{}\n{state}", failure.text()))
        })
    }

    fn order(&self, sites: &Sites<'_>, site: &str, action: Action) -> Result<(), Failure> {
        let host = sites.hosts.iter().find(|host| host.member().as_str() == site);
        let host = host.ok_or_else(|| refused(&format!("{site} is no host that ssh can reach")))?;
        let order = Order { action, tickets: self.names().collect(), reason: self.args.how.reason.clone() };
        let line = serde_json::to_string(&order).expect("it has only strings") + "\n";
        host.run("on-host hand-back", line.as_bytes()).map(|printed| host.tell(&printed.messages))
    }
}

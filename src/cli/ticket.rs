//! `sitegate ticket add`, `remove` and `set`.
//!
//! The formation's configuration names no program, so each site needs its own tables. They come first when a
//! ticket is added, and go last when it is removed: every site can always fence every ticket.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use sitegate_api::{
    ApplyRequest, Command, CommandRequest, ConfigText, MemberStatus, RefusalCode, StatusQuery, Wanted,
};
use sitegate_config::{FORMATION_FILE, Formation, Member, parse_ticket};
use sitegate_host::diagnostic::Source;
use sitegate_host::errln;
use sitegate_protocol::TicketName;

use super::command::{Change, HowArgs, WaitArgs, obtain, too_old};
use crate::api::client::client_of;
use sitegate_setup::adopt::{
    self as engine, AdoptArgs, Group, Left, Preparation, Removal, Undone, site_with_data,
};
use sitegate_setup::cluster::{self, Given, Subject};
use sitegate_setup::environment::directory;
use sitegate_setup::fence_needs;
use sitegate_setup::gate::tables::check_label;
use sitegate_setup::gate::{BalancerArgs, PerTicket, TimingArgs, Workloads};
use sitegate_setup::risk::RiskArgs;
use sitegate_setup::ticket::draft::Base;
use sitegate_setup::ticket::edit::{SiteEdit, without};
use sitegate_setup::workload::{KINDS, Workload, is_live};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json_line};

pub(super) mod adopt;
mod hand_back;
mod max_lag;
mod objectives;
mod releases;
pub(super) mod set;
mod sites;

use sites::{Sites, UNCHANGED};

/// `sitegate ticket add`.
#[derive(Debug, Args)]
pub(crate) struct AddTicketArgs {
    #[command(flatten)]
    workloads: Workloads,
    #[command(flatten)]
    options: PerTicket,
    #[command(flatten)]
    timing: TimingArgs,
    #[command(flatten)]
    balancer: BalancerArgs,
    #[command(flatten)]
    reset: RiskArgs,
    #[command(flatten)]
    preparation: AdoptArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

/// `sitegate ticket remove`.
#[derive(Debug, Args)]
pub(crate) struct RemoveTicketArgs {
    /// Revoke the ticket, and leave its service running at the holder under its own unit; name the site if the ticket
    /// is not held
    #[arg(long, value_name = "SITE", num_args = 0..=1, require_equals = true, default_missing_value = "", requires = "ssh")]
    hand_back: Option<String>,
    #[command(flatten)]
    change: ChangeArgs,
}

/// The arguments that these commands share.
#[derive(Debug, Args)]
pub(crate) struct ChangeArgs {
    /// The ticket's name
    #[arg(value_parser = parse_ticket)]
    ticket: TicketName,
    /// Also edit the files in this directory from `sitegate create` [default: the current or the remembered
    /// one]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Check the sites and show the result, but change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    how: HowArgs,
}

/// `sitegate ticket edit-site`.
#[derive(Debug, Args)]
pub(crate) struct EditSiteArgs {
    /// Only check
    #[arg(long)]
    dry_run: bool,
}

/// The configuration in force.
struct InForce {
    version: u64,
    file: Source,
    formation: Formation,
}

pub(super) async fn add(args: &AddTicketArgs) -> Result<(), Failure> {
    let change = &args.change;
    let name = &args.change.ticket;
    let workload = &mut args.workload()?;
    let prepares = args.preparation.prepares() && workload.kind.on_nodes.is_none();
    let adopts = args.preparation.adopt;
    if adopts && !prepares {
        return Err(Failure::new(Exit::Usage, "--adopt does not apply to --kubernetes"));
    }
    let (mut wait, old) = change.begin(adopts).await?;
    let leader = workload.options.with.as_ref();
    let status = client_of(wait.place.resolve()?)
        .status(&StatusQuery::matching(&[leader.unwrap_or(name).to_string()]))
        .await?;
    args.require_releases(workload, &status.members)?;
    let mut sites = Sites::find(&old.formation, &wait.place, change.dry_run)?;
    if !releases::all_have(&status.members, (0, 4)) {
        (workload.options.is_critical, workload.options.has_stop_delay) = (false, false);
    }
    let mut timing = args.timing.clone();
    let live = workload.cluster_resource().filter(|_| adopts).map(str::to_owned);
    if live.is_some() {
        let subject = Subject { ticket: name.to_string(), resource: live.clone() };
        let has_begun = is_live(&sites.any_fenced()?, name.as_str());
        let kind = if has_begun { Given::Known } else { Given::Nodes };
        let clusters = cluster::of_sites(&mut wait.place.ssh, &old.formation, kind, &[subject])?;
        cluster::fit(std::iter::once((name, &mut *workload)), &mut timing, &clusters);
        sites.leave_out(&wait.place.ssh.away);
    } else {
        sites.needs(&fence_needs::units([(name, &*workload)])).fit(name, workload);
    }
    let leader = workload.options.with.as_ref();
    let may_run_alone = releases::all_have(&status.members, (0, 2));
    let base =
        Base { file: &old.file, formation: &old.formation, fenced: sites.any_fenced()?, may_run_alone };
    let mut draft = base.draft(name, workload, &timing)?;
    draft.tables.health_listen = args.balancer.health_listen;
    draft.summary += &args.balancer.described();
    let (ticket, tables) = (name.to_string(), Some(draft.tables));
    let edit = SiteEdit { ticket, tables, is_unprepared: prepares, ..SiteEdit::default() };
    let is_new = !old.formation.tickets.contains_key(name);
    let mut is_changed = sites.check(&edit).await? || is_new;
    args.reset.settle(std::mem::take(&mut sites.risks))?;
    if !wait.json {
        print(&draft.summary)?;
    }
    let new = Formation::parse_candidate(&Source::new(FORMATION_FILE, &*draft.formation))?;
    let known = status.tickets.iter().find_map(site_with_data);
    let mut site = known
        .clone()
        .or((!workload.kind.replicates && leader.is_none()).then(|| new.tickets[name].order[0].to_string()));
    if prepares {
        AdoptArgs::refuse_old_releases(&sites.hosts)?;
        let mut preparation = sites.preparation(&edit)?;
        let group = Group { tickets: vec![name.to_string()], site: known.filter(|_| leader.is_some()) };
        preparation.set_leaders(&new);
        preparation.set_live(live.map(|resource| (name.to_string(), Some(resource))));
        preparation.plan(&[group], &args.preparation, change.dry_run)?;
        is_changed |= preparation.has_work();
        site = preparation.sources().remove(name.as_str());
        if !change.dry_run {
            change.take_over(&mut preparation, &sites, &edit, &old, &draft.formation).await?;
        }
    }
    if change.dry_run {
        let result = if is_changed { "would be added" } else { "is set up already" };
        return finish(&wait, &format!("dry run: {name} {result}; nothing was changed"), is_changed, &[]);
    }
    sites.edit(&edit).await?;
    sites.write_bundles(&draft.formation);
    let mut lacking = sites.plans(&wait.place, name.as_str()).await;
    lacking.retain(|(site, has)| *has != Some(true) && !new.tickets[name].never.contains(&site.name));
    let names = names(&lacking);
    let again = "repeat this command there as root, or here with --ssh";
    if is_new && !prepares && lacking.iter().any(|(_, has)| has.is_some()) {
        return finish(
            &wait,
            &format!("{name} is added once it is set up at {names} too: {again}"),
            true,
            &lacking,
        );
    }
    if is_new && !prepares {
        change.apply(&wait, &old, draft.formation, "add").await?;
    }
    if !lacking.is_empty() {
        errln!("warning: {name} may not be set up at {names}: {again}");
    }
    finish(&wait, &added(name, site, adopts, is_new, is_changed), is_changed, &lacking)?;
    let replicas = Vec::from_iter(workload.kind.replicates.then(|| name.to_string()));
    if adopts && !wait.no_wait {
        super::adopted::watch(&wait.place, &replicas, wait.json).await
    } else {
        Ok(())
    }
}

impl AddTicketArgs {
    /// What the ticket gates, with its options.
    fn workload(&self) -> Result<Workload, Failure> {
        let (name, mut workloads) = (&self.change.ticket, self.workloads.0.clone());
        self.options.assign(&mut workloads)?;
        self.balancer.assign_stop_delays(std::slice::from_ref(name), &mut workloads);
        let Ok([workload]) = <[Workload; 1]>::try_from(workloads) else {
            let flags = KINDS.map(|kind| format!("--{}", kind.flag)).join(", ");
            return Err(Failure::new(Exit::Usage, format!("say what {name} gates, with one of {flags}")));
        };
        workload.kind.on_nodes.map_or(Ok(()), |_| check_label(name.as_str()))?;
        Ok(workload)
    }

    fn require_releases(&self, workload: &Workload, members: &[MemberStatus]) -> Result<(), Failure> {
        let has_dependencies = workload.options.with.is_some() || !workload.options.after.is_empty();
        has_dependencies.then(|| releases::require(members, (0, 2), "--with and --after")).transpose()?;
        self.balancer
            .health_listen
            .map(|_| releases::require(members, (0, 3), "--health-listen"))
            .transpose()
            .map(drop)
    }
}

/// The result of `ticket add`. `site` is where the ticket starts, if that is known.
fn added(name: &TicketName, site: Option<String>, adopts: bool, is_new: bool, is_changed: bool) -> String {
    match site {
        Some(site) if adopts => format!("{name} runs at {site} under sitegate"),
        Some(site) if is_new => {
            format!("{name} is added; start it with `sitegate grant {name} --site {site}`")
        }
        None if is_new => format!(
            "{name} is added; start it at the site that has the data, with `sitegate grant {name} --site SITE`"
        ),
        _ if is_changed => format!("{name} is set up"),
        _ => format!("{name} is set up already; nothing was changed"),
    }
}

pub(super) async fn remove(
    RemoveTicketArgs { hand_back, change: args }: &RemoveTicketArgs,
) -> Result<(), Failure> {
    let name = &args.ticket;
    let (mut wait, old) = args.begin(false).await?;
    let is_listed = old.formation.tickets.contains_key(name);
    let text = without(&old.file, "ticket", name.as_str())?;
    Formation::parse_candidate(&Source::new(FORMATION_FILE, &*text))?;
    let status = client_of(wait.place.resolve()?).status(&StatusQuery::matching(&[name.to_string()])).await?;
    let is_granted = is_listed
        && status.tickets.iter().any(|ticket| ticket.holder.is_some() || ticket.wanted == Wanted::Managed);
    let heir = hand_back
        .as_deref()
        .map(|named| hand_back::site(name, named, &status, &old.formation))
        .transpose()?;
    let is_handed_back = status.tickets.iter().any(|ticket| ticket.handed_back.is_some());
    if is_handed_back && heir.is_none() {
        return Err(Failure::new(Exit::Refused, format!("{name} is handed back; nothing was changed"))
            .hint("add --hand-back --ssh"));
    }
    if is_granted && heir.is_none() {
        return Err(Failure::new(Exit::Refused, format!("{name} is granted; nothing was changed"))
            .hint(format!("stop it first, with `sitegate revoke {name}`; or keep its service running, with --hand-back --ssh")));
    }
    let mut sites = Sites::find(&old.formation, &wait.place, args.dry_run)?;
    let is_live = heir.is_some() && is_live(&sites.any_fenced()?, name.as_str());
    if is_live {
        cluster::of_sites(&mut wait.place.ssh, &old.formation, Given::Known, &[])?;
        sites.leave_out(&wait.place.ssh.away);
    }
    if let Some(heir) = heir.as_ref().filter(|_| !is_live) {
        errln!(
            "warning: a load balancer that checks /tickets/{name} sends no requests after the hand-back; point it directly at {heir} first"
        );
        sites.go_on_without(
            |site| site != heir,
            &format!("it starts nothing; when it is back, repeat this command with --hand-back={heir}"),
        );
    }
    let token = status.tickets.first().map_or(0, |ticket| ticket.token);
    let hand_back = heir.clone().filter(|_| !is_live);
    let edit = SiteEdit { ticket: name.to_string(), token, hand_back, ..SiteEdit::default() };
    let is_changed = sites.check(&edit).await? || is_listed;
    if let Some(heir) = heir.as_ref().filter(|_| is_live) {
        let mut preparation = sites.preparation(&edit)?;
        preparation.plan_hand_back(name.as_str(), heir)?;
        if !args.dry_run {
            hand_back::announce(name, heir);
            preparation.hand_back_live(heir)?;
        }
    }
    if args.dry_run {
        let result = if is_changed { "would be removed" } else { "is removed already" };
        return finish(&wait, &format!("dry run: {name} {result}; nothing was changed"), is_changed, &[]);
    }
    let unlisted = is_listed.then_some(&*text);
    let leaving = Leaving { args, wait: &wait, old: &old, unlisted, sites: &sites, edit: &edit };
    engine::remove(&leaving, heir.as_deref(), is_listed && !is_handed_back).await?;
    if let Some((site, advice)) =
        heir.as_ref().and_then(|it| Some((it, sites.away.advice(&format!(" with --hand-back={it}"))?)))
    {
        errln!("warning: {advice}");
        return finish(&wait, &handed_back(name, site), is_changed, &[]);
    }
    sites.edit_files(&edit).await?;
    sites.write_bundles(&text);
    let mut left = sites.plans(&wait.place, name.as_str()).await;
    left.retain(|(_, has)| *has == Some(true));
    let result = match (&left[..], is_changed) {
        ([], true) if let Some(site) = heir => handed_back(name, &site),
        ([], true) => format!("{name} is removed"),
        ([], false) => format!("there is no ticket {name}; nothing was changed"),
        _ => format!(
            "{name} is removed, but still set up at {}: repeat this command there as root, or here with --ssh",
            names(&left)
        ),
    };
    finish(&wait, &result, is_changed, &left)
}

fn handed_back(name: &TicketName, site: &str) -> String {
    format!("{name} is removed, and its service runs at {site} without sitegate")
}

/// The formation, as `ticket remove` changes it.
struct Leaving<'a> {
    args: &'a ChangeArgs,
    wait: &'a WaitArgs,
    old: &'a InForce,
    /// The configuration without the ticket, unless that is in force.
    unlisted: Option<&'a str>,
    sites: &'a Sites<'a>,
    edit: &'a SiteEdit,
}

impl Removal for Leaving<'_> {
    async fn revoke(&self, heir: &str) -> Result<(), Failure> {
        let name = &self.args.ticket;
        if self.edit.hand_back.is_some() {
            hand_back::announce(name, heir);
        }
        hand_back::revoke(name, heir, self.wait).await
    }

    async fn unlist(&self) -> Result<(), Failure> {
        if let Some(text) = self.unlisted {
            self.args.apply(self.wait, self.old, text.to_owned(), "remove").await?;
        }
        self.args.forget(self.wait).await
    }

    async fn edit_sites(&self, selected: impl Fn(&str) -> bool) -> Result<(), Failure> {
        // A repeated command needs the withheld plans, to finish with the nodes that are away.
        let is_whole = self.sites.away.advice("").is_none();
        self.sites.edit_hosts(self.edit, |site| is_whole && selected(site))
    }
}

/// A site's part of a command with `--ssh`.
pub(super) async fn edit_site(args: &EditSiteArgs) -> Result<(), Failure> {
    let edit: SiteEdit = serde_json::from_reader(std::io::stdin().lock())
        .map_err(|error| Failure::new(Exit::Usage, format!("cannot read the change: {error}")))?;
    let (is_changed, risks) = edit.on_host(&directory(), args.dry_run).await?;
    risks.iter().try_for_each(print_json_line)?;
    print(&format!("{}\n", if is_changed { "edited and reloaded" } else { UNCHANGED }))
}

impl ChangeArgs {
    async fn begin(&self, implies_ssh: bool) -> Result<(WaitArgs, InForce), Failure> {
        let mut wait = self.how.wait.around(self.dir.as_deref(), None);
        wait.place.ssh.imply(implies_ssh);
        let ConfigText { version, text } =
            client_of(wait.place.resolve()?).config(None).await.map_err(too_old)?;
        let file = Source::new(FORMATION_FILE, text);
        Ok((wait, InForce { version, formation: Formation::parse_candidate(&file)?, file }))
    }

    /// Adds the ticket around its running service, or leaves both as they were. `text` is the new configuration.
    async fn take_over(
        &self,
        preparation: &mut Preparation<'_>,
        sites: &Sites<'_>,
        edit: &SiteEdit,
        old: &InForce,
        text: &str,
    ) -> Result<(), Failure> {
        let mut wait = self.how.wait.around(self.dir.as_deref(), None);
        wait.no_wait = false;
        let is_new = !old.formation.tickets.contains_key(&self.ticket);
        let mut withheld = SiteEdit { withholds: true, ..edit.clone() };
        // A removal would leave the listener behind, so it is added last.
        withheld.tables.iter_mut().for_each(|tables| tables.health_listen = None);
        let added = async {
            preparation.configure()?;
            sites.edit(&withheld).await?;
            if is_new {
                self.apply(&wait, old, text.to_owned(), "add").await?;
            }
            preparation.take_over()
        };
        let Err(failure) = added.await else { return Ok(()) };
        let mut undone = preparation.undo();
        let removed = async {
            let (_, now) = self.begin(true).await?;
            if now.formation.tickets.contains_key(&self.ticket) {
                // The ticket may have changed its leader's timers.
                let is_ours = is_new && now.version == old.version + 1;
                let text = if is_ours {
                    old.file.text().to_owned()
                } else {
                    without(&now.file, "ticket", self.ticket.as_str())?
                };
                self.apply(&wait, &now, text, "remove").await?;
                self.forget(&wait).await?;
            }
            sites.edit(&SiteEdit { ticket: self.ticket.to_string(), ..SiteEdit::default() }).await
        };
        if matches!(undone, Undone::All)
            && let Err(cause) = removed.await
        {
            undone = Undone::Partly(vec![Left::Ticket(cause)]);
        }
        Err(undone.explain(&failure))
    }

    async fn forget(&self, wait: &WaitArgs) -> Result<(), Failure> {
        let forget = CommandRequest {
            ticket: Some(self.ticket.to_string()),
            reason: self.how.reason.clone(),
            ..CommandRequest::new(Command::Forget)
        };
        match obtain(forget, wait).await {
            Err(failure) if failure.code != Some(RefusalCode::NoSuchTicket) => Err(failure),
            _ => Ok(()),
        }
    }

    async fn apply(&self, wait: &WaitArgs, old: &InForce, text: String, verb: &str) -> Result<(), Failure> {
        let reason = self.how.reason.clone().or_else(|| Some(format!("{verb} the ticket {}", self.ticket)));
        let request =
            ApplyRequest { text: Some(text), replaces: Some(old.version), reason, ..ApplyRequest::default() };
        Change::Config(request).give(wait).await
    }
}

fn names(sites: &[(&Member, Option<bool>)]) -> String {
    sites.iter().map(|(site, _)| site.name.as_str()).collect::<Vec<_>>().join(", ")
}

fn unchanged(summary: &str, change: &ChangeArgs) -> String {
    format!("{}{summary}; nothing was changed", if change.dry_run { "dry run: " } else { "" })
}

fn finish(
    wait: &WaitArgs,
    text: &str,
    changed: bool,
    pending: &[(&Member, Option<bool>)],
) -> Result<(), Failure> {
    if !wait.json {
        return wait.print(text);
    }
    let pending: Vec<&str> = pending.iter().map(|(site, _)| site.name.as_str()).collect();
    print_json_line(&json!({ "event": "result", "text": text, "changed": changed, "pending": pending }))
}

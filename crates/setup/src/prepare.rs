//! `--prepare`: the changes that the manual asks for before a service is gated.
//!
//! The workstation runs each stage at all sites before the next. A site works out its steps again each time, from
//! what it still lacks, so an interrupted command can be repeated. Secrets travel only on standard input and output.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use sitegate_config::{Address, MemberName};
use sitegate_host::errln;

use crate::ssh::Host;
use sitegate_terminal::ask::{Questions, is_interactive};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

pub(crate) mod block;
mod mariadb;
mod message;
mod plan;
pub(crate) mod postgres;
mod site;
pub(crate) mod ssh_access;

use message::{Facts, Reply, Request, Site, Stage};
pub use site::on_host;

/// The option `--prepare`.
#[derive(Clone, Copy, Debug, Args)]
pub struct PrepareArgs {
    /// First prepare PostgreSQL, MariaDB, copied files and units at the sites; this lists every change, and asks on
    /// a terminal
    #[arg(long, requires = "ssh")]
    pub prepare: bool,
}

/// Prepares those of `hosts` that belong to `sites`. `fenced` gives the resources that are new to a host, if any are.
///
/// # Errors
/// A site needs something that only the user can provide, the user declines, or a step fails.
pub fn run<'h>(
    hosts: impl IntoIterator<Item = &'h Host>,
    sites: &[(&MemberName, &[Address])],
    fenced: impl Fn(&Host) -> Option<String>,
    dry_run: bool,
) -> Result<(), Failure> {
    let hosts =
        Vec::from_iter(hosts.into_iter().filter(|host| sites.iter().any(|(name, _)| **name == host.member)));
    let site = |(name, addresses): &(&MemberName, &[Address])| Site {
        name: name.to_string(),
        hosts: addresses.iter().map(|address| address.host.to_string()).collect(),
        facts: Facts::default(),
    };
    let sites = sites.iter().map(site).collect();
    let mut request =
        Request { stage: Stage::Plan, site: String::new(), fenced: None, sites, secrets: BTreeMap::new() };
    let ask_all = |request: &mut Request, stage| {
        let ask = |host: &&'h Host| {
            (request.stage, request.site, request.fenced) = (stage, host.member.to_string(), fenced(host));
            let line = serde_json::to_string(request).expect("its keys are strings") + "\n";
            let reply: Option<Reply> = host.ask("on-host prepare", line.as_bytes())?;
            Ok((
                *host,
                reply.ok_or_else(|| {
                    host.failure(Exit::Refused, "--prepare needs sitegate 0.4.0 or newer there")
                })?,
            ))
        };
        hosts.iter().map(ask).collect::<Result<Vec<_>, Failure>>()
    };
    let mut offered = BTreeMap::new();
    for (host, reply) in ask_all(&mut request, Stage::Plan)? {
        offered.extend(reply.offered);
        request.secrets.extend(reply.present);
        if let Some(site) = request.sites.iter_mut().find(|site| site.name == host.member.as_str()) {
            site.facts = reply.facts;
        }
    }
    offered.append(&mut request.secrets);
    request.secrets = offered;
    if !confirm(&ask_all(&mut request, Stage::Plan)?, dry_run)? {
        return Ok(());
    }
    let unfinished = |failure: Failure| {
        failure.hint("correct this, and repeat the command; it goes on where it has stopped")
    };
    for stage in [Stage::Configure, Stage::Stop] {
        ask_all(&mut request, stage).map_err(unfinished)?;
    }
    errln!("the sites are prepared");
    Ok(())
}

/// Lists the plans, and returns whether to carry them out.
fn confirm(plans: &[(&Host, Reply)], dry_run: bool) -> Result<bool, Failure> {
    let needs = plans
        .iter()
        .flat_map(|(host, plan)| plan.needs.iter().map(|need| format!("\n  {}: {need}", host.member)));
    let needs = String::from_iter(needs);
    if !needs.is_empty() {
        let text = format!("no host was changed:{}", sitegate_host::text::printable(&needs));
        return Err(Failure::new(Exit::Refused, text).hint("correct this, and repeat the command"));
    }
    for (host, plan) in plans {
        plan.steps
            .iter()
            .for_each(|step| host.tell(&format!("{} {step}", if dry_run { "would" } else { "will" })));
    }
    for note in BTreeSet::from_iter(plans.iter().flat_map(|(_, plan)| &plan.notes)) {
        errln!("note: {}", sitegate_host::text::one_line(note));
    }
    let has_work = !dry_run && plans.iter().any(|(_, plan)| !plan.steps.is_empty());
    if has_work && is_interactive() {
        let statement = "A service that is stopped stays down until you grant its ticket.".to_owned();
        Questions { statement, questions: vec![("Type `yes` to continue: ".to_owned(), "yes".to_owned())] }
            .ask()?;
    }
    Ok(has_work)
}

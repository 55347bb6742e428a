//! `sitegate create`: the configuration, the CA and the bundles of a new formation.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

use serde_json::json;
use sitegate_backend::drivers::kubernetes::{CANARY, is_label};
use sitegate_check::Checked;
use sitegate_config::{FENCED_FILE, MEMBER_FILE, Role, parse_ticket};
use sitegate_host::diagnostic::{FILE_BYTES_MAX, Source};
use sitegate_host::errln;
use sitegate_host::few::few;
use sitegate_host::text::one_line;

use super::bundle::{bundles_json, bundles_text};
use crate::pki::{NODES_DIRECTORY, SetupDirectory, Written};
use crate::terminal::ask::is_interactive;
use crate::terminal::exit::Exit;
use crate::terminal::failure::Failure;
use crate::terminal::output::{print, print_json};
use crate::workload::Pace;

mod args;
mod draft;
mod interview;
mod timers;

pub(crate) use args::CreateArgs;
use draft::Draft;
use interview::{Interview, MEMBERS_FOR_FAILOVER, missing};

/// How many tickets the summary describes.
const TICKETS_SHOWN_MAX: usize = 10;
/// For `--observe`: booth has sitegate's usual port.
const PORT_BESIDE_BOOTH: u16 = 9930;

/// Writes what is missing of the formation that `args` describe.
///
/// # Errors
/// The arguments are incomplete or contradict each other, the directory holds other files, or it cannot be written.
pub(super) fn run(args: &CreateArgs) -> Result<(), Failure> {
    let args = &completed(args.clone())?;
    let (draft, formation, checked) = timers::fitted(args)?;
    let name = draft.name;
    if let Some(problem) = checked.problems.first() {
        return Err(Failure::new(Exit::Usage, problem));
    }
    let directory = SetupDirectory::new(&args.dir);
    let mut files = vec![(directory.formation_file(), formation)];
    for (member, role) in draft.members() {
        let host = directory.host(&member.name)?;
        files.push((host.join(MEMBER_FILE), draft.member_toml(member, role)));
        files.extend((role == Role::Site).then(|| (host.join(FENCED_FILE), draft.fenced_toml())));
        let on_nodes = draft.node_files(member).into_iter().filter(|_| role == Role::Site);
        files.extend(on_nodes.map(|(name, text)| (host.join(NODES_DIRECTORY).join(name), text)));
    }
    let files = only_missing(files)?;
    let is_new = directory.create(name, draft.members().map(|(member, _)| &member.name), &files)?;
    let bundles = directory.write_bundles(&[])?;
    let changed = is_new || !files.is_empty() || bundles.iter().any(|bundle| bundle.changed);

    let mut warnings = checked.warnings.clone();
    if draft.is_manual() {
        warnings.retain(|warning| !warning.starts_with("with 2 members"));
        warnings.push(
            "two members cannot fail over automatically, so the tickets are manual; add --arbitrator"
                .to_owned(),
        );
    }
    if draft.timers.pace == Pace::Tight && !draft.observes() {
        warnings.push(
            "so short a failover leaves fencing no time to spare: a slow stop resets the host".to_owned(),
        );
    }
    if args.json {
        let tickets = checked.tickets.iter().map(|ticket| {
            json!({
                "name": ticket.name, "expire_ms": ticket.expire_ms, "acquire_after_ms": ticket.acquire_after_ms,
                "failover_ms": ticket.failover_last_ms,
            })
        });
        print_json(&json!({
            "formation": name.as_str(), "changed": changed, "bundles": bundles_json(&bundles),
            "tickets": tickets.collect::<Vec<_>>(), "warnings": warnings,
        }))?;
    } else {
        let result = if changed { "Created" } else { "Nothing was changed: this directory already holds" };
        print(&format!("{result} formation {name}.\n\n{}", summary(&draft, &checked, &directory, &bundles)))?;
    }
    warnings.iter().for_each(|warning| errln!("warning: {}", one_line(warning)));
    Ok(())
}

/// `args` with the answers for what they lack.
fn completed(mut args: CreateArgs) -> Result<CreateArgs, Failure> {
    if is_interactive() {
        Interview { from: io::stdin().lock(), to: io::stderr() }.complete(&mut args)?;
    }
    let missing = missing(&args);
    if !missing.is_empty() {
        return Err(Failure::new(Exit::Usage, format!("missing: {}", missing.join(", "))).hint(
            "`sitegate create --help` has examples; on a terminal, the command asks for what is missing",
        ));
    }
    if args.observe {
        if args.sites.len() + args.arbitrators.len() < MEMBERS_FOR_FAILOVER {
            return Err(Failure::new(
                Exit::Usage,
                "two members never fail over, so there is nothing to observe",
            )
            .hint("add --arbitrator"));
        }
        args.sites
            .iter_mut()
            .chain(&mut args.arbitrators)
            .for_each(|member| member.default_to(PORT_BESIDE_BOOTH));
        args.tickets = args
            .tickets
            .iter()
            .map(|ticket| parse_ticket(&format!("{ticket}.shadow")))
            .collect::<Result<_, _>>()?;
    }
    if args.workloads.0.len() > args.tickets.len() {
        return Err(Failure::new(Exit::Usage, "each ticket gates one unit, resource or command")
            .hint("repeat --ticket, or gate a systemd target or a Pacemaker group"));
    }
    let tickets = args.tickets.iter().map(|ticket| format!("ticket {ticket}"));
    check_kubernetes(&args)?;
    let exclusive = args.workloads.0.iter().filter(|workload| workload.kind.usual_subject.is_none());
    let gated = exclusive.map(|workload| format!("--{} {}", workload.kind.flag, workload.subject));
    let mut seen = BTreeSet::new();
    match tickets.chain(gated).find(|given| !seen.insert(given.clone())) {
        Some(twice) => Err(Failure::new(Exit::Usage, format!("{twice} is given twice"))),
        None => Ok(args),
    }
}

fn check_kubernetes(args: &CreateArgs) -> Result<(), Failure> {
    let in_pods = args.workloads.0.iter().filter(|workload| workload.kind.on_nodes.is_some()).count();
    let refuse = |cause: String, hint| Err(Failure::new(Exit::Usage, cause).hint(hint));
    match args.tickets.iter().find(|ticket| !is_label(ticket.as_str()) || ticket.as_str() == CANARY) {
        _ if in_pods == 0 => Ok(()),
        _ if in_pods < args.workloads.0.len() => refuse(
            "a site that is a Kubernetes cluster can gate nothing but pods".to_owned(),
            "give every ticket --kubernetes; for sites of different kinds, see docs/kubernetes.md",
        ),
        Some(ticket) => refuse(
            format!("pods cannot name the ticket {ticket} in a label"),
            "use letters, digits, `-`, `_` and `.`, with a letter or digit at each end",
        ),
        None => Ok(()),
    }
}

/// Those of `files` that do not exist. Refuses if one exists with another text.
fn only_missing(files: Vec<(PathBuf, String)>) -> Result<Vec<(PathBuf, String)>, Failure> {
    if let Some((path, _)) = files.iter().find(|(_, text)| text.len() as u64 > FILE_BYTES_MAX) {
        let text = format!("{} would be larger than {} MiB", path.display(), FILE_BYTES_MAX >> 20);
        return Err(Failure::new(Exit::Usage, text).hint("use fewer tickets, or shorter commands"));
    }
    let (present, missing): (Vec<_>, _) =
        files.into_iter().partition(|(path, _)| path.symlink_metadata().is_ok());
    let differs =
        |(path, text): &&(PathBuf, String)| !Source::read(path).is_ok_and(|file| file.text() == text);
    let differing = few(present.iter().filter(differs).map(|(path, _)| path.display()));
    if differing.is_empty() {
        return Ok(missing);
    }
    Err(Failure::new(Exit::Refused, format!("other contents are already in {differing}; nothing was written")).hint(
        "to change this formation, edit its files and run `sitegate bundle`; for a new one, choose another directory with --dir",
    ))
}

fn summary(draft: &Draft<'_>, checked: &Checked, directory: &SetupDirectory, bundles: &[Written]) -> String {
    let shown = &draft.gates[..draft.gates.len().min(TICKETS_SHOWN_MAX)];
    let seconds = |ms: u64| ms.div_ceil(1000);
    let mut text = String::new();
    for (kind, gate) in shown {
        let ticket = checked.tickets.iter().find(|ticket| ticket.name == gate.ticket);
        let pods = if draft.has_nodes() { "its pods in the namespace " } else { "" };
        let gates = if draft.observes() { "gates nothing, and has the timers for" } else { "gates" };
        text += &format!("Ticket {} {gates} {pods}{}.\n", gate.ticket, gate.subject);
        if let Some(ms) = ticket.and_then(|ticket| ticket.failover_last_ms).filter(|_| draft.observes()) {
            text += &format!(
                "  Failover  would be within {} s of losing a site; see `sitegate history` and `sitegate tune`\n",
                seconds(ms)
            );
            continue;
        }
        text += &match ticket.and_then(|ticket| Some((ticket, ticket.failover_last_ms?))) {
            None => "  Failover  only by an operator\n".to_owned(),
            Some((ticket, failover_ms)) => format!(
                "  Failover  within {} s of losing a site: a lease of {} s, then {} s for fencing\n  \
                 Network   outages of up to {} s change nothing\n  \
                 Health    the ticket moves when {} for {} s\n",
                seconds(failover_ms),
                seconds(ticket.expire_ms),
                seconds(ticket.acquire_after_ms),
                // It may begin just before one heartbeat and end just after another, and the connection may have to be made again.
                ticket.expire_ms.saturating_sub(3 * draft.timers.heartbeat_ms().unwrap_or(1000)) / 1000,
                if draft.has_nodes() { "the site has had no node" } else { "the service has been down" },
                kind.failover_after.get().as_secs()
            ),
        };
        text += &format!(
            "  Fencing   if a lost ticket is not fenced within {} s, the last level RESETS THE HOST\n",
            gate.fence_within.get().as_secs_f64()
        );
    }
    if shown.len() < draft.gates.len() {
        text += &format!("`sitegate check` shows the other {} tickets.\n", draft.gates.len() - shown.len());
    }
    text += &format!(
        "\n{}{} holds the CA's key. No member needs it: keep it off them, and back it up.\n\nNext:\n",
        bundles_text(bundles),
        one_line(&directory.pki().join("ca").to_string_lossy())
    );
    for (kind, gate) in shown.iter().filter(|_| !draft.observes()) {
        text += &format!("  at each site   {}\n", (kind.preparation)(gate));
    }
    let (site, _) = draft.members().next().expect("a formation has a site");
    text += if draft.has_nodes() {
        "  at each site   helm install sitegate ./charts/sitegate -f NAME.values.yaml\n  \
         arbitrators    sitegate join NAME.bundle\n"
    } else {
        "  on each host   sitegate join NAME.bundle\n"
    };
    text + &format!("  on any host    sitegate grant {} --site {}\n", shown[0].1.ticket, site.name)
}

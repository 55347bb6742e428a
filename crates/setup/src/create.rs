//! `sitegate create`: the configuration, the CA and the bundles of a new formation.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

use serde_json::json;
use sitegate_check::Checked;
use sitegate_config::{FENCED_FILE, MEMBER_FILE, Role, parse_ticket};
use sitegate_host::diagnostic::{FILE_BYTES_MAX, Source};
use sitegate_host::errln;
use sitegate_host::few::few;
use sitegate_host::text::one_line;

use crate::environment::is_workstation;
use crate::gate::fitted;
use crate::gate::tables::{MEMBERS_FOR_FAILOVER, check_label, described};
use crate::pki::{SetupDirectory, Written};
use crate::repack::{bundles_json, bundles_text};
use crate::rollout::bundles::{Purpose, Rehearsal};
use crate::rollout::survey::Survey;
use crate::workload::Pace;
use crate::workstation::remember;
use sitegate_terminal::ask::is_interactive;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json};

mod args;
mod draft;
mod interview;
mod node_tickets;
mod patroni;

pub use args::CreateArgs;
use draft::Draft;
use interview::{Interview, missing};

/// How many tickets the summary describes.
const TICKETS_SHOWN_MAX: usize = 10;
/// The default port with `--observe`, since booth uses sitegate's usual one.
const PORT_BESIDE_BOOTH: u16 = 9930;

/// Writes the missing files of the formation that `args` describe.
///
/// # Errors
/// The arguments are incomplete or contradict each other, the directory holds other files, or it cannot be
/// written.
pub fn run(args: &CreateArgs) -> Result<(), Failure> {
    let args = &completed(args.clone())?;
    let new = args.tickets.iter().zip(&args.workloads.0).collect();
    let ((draft, formation), checked) = fitted(&args.timing, &new, |timers| {
        let draft = Draft::new(args, timers);
        draft.formation().map(|(text, checked)| ((draft, text), checked))
    })?;
    if let Some(problem) = checked.problems.first() {
        return Err(Failure::new(Exit::Usage, problem));
    }
    let directory = SetupDirectory::new(&args.dir);
    let (changed, bundles) =
        if args.dry_run { rehearse(args, &draft, &formation)? } else { carry_out(args, &draft, &formation)? };
    let name = draft.name;

    let mut warnings = checked.warnings.clone();
    if draft.is_manual() {
        warnings = checked.clone().without(sitegate_check::Topic::TwoMembers).warnings;
        warnings.push(
            "two members cannot fail over automatically, so the tickets are manual; add --arbitrator"
                .to_owned(),
        );
    }
    if args.patroni.is_some() {
        warnings.push("replication between the clusters is asynchronous, so a failover loses the commits that the standby lacks".to_owned());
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
        let result = match (changed, args.dry_run) {
            (true, true) => "Dry run: would create",
            (true, false) => "Created",
            (false, _) => "Nothing was changed: this directory already holds",
        };
        let next = if args.dry_run { String::new() } else { next_steps(args, &draft, &directory, &bundles) };
        let summary = summary(&draft, &checked) + &args.balancer.described();
        print(&format!("{result} formation {name}.\n\n{summary}{next}"))?;
    }
    warnings.iter().for_each(|warning| errln!("warning: {}", one_line(warning)));
    Ok(())
}

/// Returns whether anything has changed, and the bundles.
fn carry_out(args: &CreateArgs, draft: &Draft<'_>, formation: &str) -> Result<(bool, Vec<Written>), Failure> {
    let directory = SetupDirectory::new(&args.dir);
    if args.preparation.prepare || args.ssh.is_on() && !directory.is_in_use() {
        // A mistyped address should leave no files that the corrected command refuses.
        rehearse(args, draft, formation)?;
    }
    let (changed, written) = write(&directory, draft, formation)?;
    // A script that asks for JSON selects its own member, so the formation is not remembered.
    if let Some(Err(error)) = (!args.json && is_workstation()).then(|| remember(&directory)) {
        errln!("note: outside this directory, commands need --member: {error}");
    }
    if !args.ssh.is_on() {
        return Ok((changed, written));
    }
    let rehearsal = try_hosts(args, &directory, Purpose::Join)?;
    let changed = changed || rehearsal.is_changed;
    rehearsal.install(&directory).map(|()| (changed, written))
}

fn try_hosts(args: &CreateArgs, directory: &SetupDirectory, purpose: Purpose) -> Result<Rehearsal, Failure> {
    Rehearsal::new(Survey::of_listed(&args.ssh, directory)?, directory, purpose)
}

/// Like `carry_out`, but writes the missing files to a temporary directory. It also does the work of `--prepare`.
fn rehearse(args: &CreateArgs, draft: &Draft<'_>, formation: &str) -> Result<(bool, Vec<Written>), Failure> {
    let real = SetupDirectory::new(&args.dir);
    let is_complete = missing_files(&real, draft, formation)?.is_empty()
        && draft.members().all(|(member, _)| real.bundle_file(&member.name).exists());
    let scratch =
        tempfile::tempdir().map_err(|error| Failure::machine("create a temporary directory", &error))?;
    let directory = if is_complete { real } else { SetupDirectory::new(scratch.path()) };
    if !is_complete {
        write(&directory, draft, formation)?;
    }
    if !args.ssh.is_on() {
        return Ok((!is_complete, Vec::new()));
    }
    let rehearsal = try_hosts(
        args,
        &directory,
        if args.preparation.prepare { Purpose::Unprepared } else { Purpose::Join },
    )?;
    args.reset.settle(rehearsal.risks)?;
    if args.preparation.prepare {
        let sites = draft
            .members()
            .filter(|(_, role)| *role == Role::Site)
            .map(|(site, _)| (&site.name, &site.addresses[..]));
        let fenced = |host: &crate::ssh::Host| directory.fenced_text(&host.member);
        crate::prepare::run(&rehearsal.hosts, &Vec::from_iter(sites), fenced, args.dry_run)?;
    }
    Ok((!is_complete || rehearsal.is_changed, Vec::new()))
}

fn write(
    directory: &SetupDirectory,
    draft: &Draft<'_>,
    formation: &str,
) -> Result<(bool, Vec<Written>), Failure> {
    let files = missing_files(directory, draft, formation)?;
    let is_new = directory.create(draft.name, draft.members().map(|(member, _)| &member.name), &files)?;
    let bundles = directory.write_bundles(&[])?;
    directory.update_formation(formation)?;
    Ok((is_new || !files.is_empty() || bundles.iter().any(|bundle| bundle.changed), bundles))
}

fn missing_files(
    directory: &SetupDirectory,
    draft: &Draft<'_>,
    formation: &str,
) -> Result<Vec<(PathBuf, String)>, Failure> {
    let mut files = vec![(directory.formation_file(), formation.to_owned())];
    for (member, role) in draft.members() {
        let host = directory.host(&member.name)?;
        files.push((host.join(MEMBER_FILE), draft.member_toml(member, role)));
        files.extend((role == Role::Site).then(|| (host.join(FENCED_FILE), draft.fenced_toml(Some(member)))));
        let on_nodes = draft.node_files(member).into_iter().filter(|_| role == Role::Site);
        files.extend(on_nodes.map(|(name, text)| (host.join(name), text)));
    }
    // The user completes this file, so it may differ.
    let settings =
        draft.patroni_conf().map(|(name, text)| (directory.formation_file().with_file_name(name), text));
    files.extend(settings.filter(|(path, _)| !path.exists()));
    only_missing(files)
}

/// `args`, completed by asking the user.
fn completed(mut args: CreateArgs) -> Result<CreateArgs, Failure> {
    if !args.options.is_empty() && (args.observe || args.node_tickets.is_some()) {
        return Err(Failure::new(
            Exit::Usage,
            "--with, --after, --http-check and --max-lag do not apply to --observe or --node-tickets",
        ));
    }
    if let Some(unit) = args.node_tickets.clone() {
        return node_tickets::completed(args, &unit);
    }
    if let Some(file) = args.patroni.clone() {
        patroni::complete(&mut args, file)?;
    }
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
    args.options.assign(&mut args.workloads.0)?;
    args.balancer.assign_stop_delays(&args.tickets, &mut args.workloads.0);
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
    let in_pods = args.workloads.0.iter().filter(|workload| workload.kind.is_in_pods()).count();
    if in_pods == 0 {
        return Ok(());
    }
    if in_pods < args.workloads.0.len() {
        return Err(Failure::new(
            Exit::Usage,
            "a site that is a Kubernetes cluster can gate nothing but pods",
        )
        .hint("give every ticket --kubernetes; for sites of different kinds, see docs/kubernetes.md"));
    }
    args.tickets.iter().try_for_each(|ticket| check_label(ticket.as_str()))
}

/// The `files` that do not exist yet. Refuses if one exists with another text.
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
        "to change this formation, use `sitegate ticket add`, `member add` or `config apply`; for a new one, choose another directory with --dir",
    ))
}

fn summary(draft: &Draft<'_>, checked: &Checked) -> String {
    if draft.has_node_tickets() {
        return node_tickets::summary(&draft.gates[0].1, checked);
    }
    let mut text = String::new();
    for (kind, gate) in draft.gates.iter().take(TICKETS_SHOWN_MAX) {
        let ticket = checked.tickets.iter().find(|ticket| ticket.name == gate.ticket);
        text += &match ticket.and_then(|ticket| ticket.failover_last_ms).filter(|_| draft.observes()) {
            Some(ms) => format!(
                "Ticket {} gates nothing, and has the timers for {}.\n  \
                 Failover  would be within {} s of losing a site; see `sitegate history` and `sitegate tune`\n",
                gate.ticket,
                gate.subject,
                ms.div_ceil(1000)
            ),
            None => described(kind, gate, ticket, checked.heartbeat_ms, draft.runs_alone()),
        };
    }
    if let Some(more) = draft.gates.len().checked_sub(TICKETS_SHOWN_MAX).filter(|more| *more > 0) {
        text += &format!("`sitegate check` shows the other {more} tickets.\n");
    }
    text
}

fn next_steps(
    args: &CreateArgs,
    draft: &Draft<'_>,
    directory: &SetupDirectory,
    bundles: &[Written],
) -> String {
    let is_done = args.ssh.is_on() && !draft.is_in_pods() && args.patroni.is_none();
    let mut text = format!(
        "\n{}{} holds the CA's key. No member needs it: keep it off them, and back it up.\n\nNext:\n",
        if is_done { String::new() } else { bundles_text(bundles) },
        one_line(&directory.pki().join("ca").to_string_lossy())
    );
    let shown = if draft.has_node_tickets() { 1 } else { TICKETS_SHOWN_MAX };
    for (kind, gate) in draft.gates.iter().take(shown).filter(|_| !draft.observes() && !is_done) {
        text += &format!("  at each site   {}\n", (kind.preparation)(gate));
    }
    if draft.is_in_pods() {
        text += "  at each site   helm install sitegate ./charts/sitegate -f NAME.values.yaml\n";
    }
    if !args.ssh.is_on() {
        let hosts = if draft.is_in_pods() { "arbitrators " } else { "on each host" };
        text += &format!("  {hosts}   sitegate join NAME.bundle\n");
    }
    let tickets = Vec::from_iter(draft.gates.iter().map(|(_, gate)| gate.ticket));
    // Each node has its own ticket. Other tickets start together at the preferred site.
    let together = if draft.has_node_tickets() { 1 } else { tickets.len() };
    for (tickets, site) in tickets.chunks(together).zip(&args.sites) {
        let named = if tickets.len() > TICKETS_SHOWN_MAX { "'*'".to_owned() } else { tickets.join(" ") };
        text += &format!("  on any host    sitegate grant {named} --site {}\n", site.name);
    }
    text
}

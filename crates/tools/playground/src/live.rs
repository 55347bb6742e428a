//! The playground without a scenario: a formation that runs until Ctrl-C, with a live display and commands to
//! try.

use std::io::{self, IsTerminal};
use std::time::Duration;

use sitegate_api::{Client, TicketStatus};
use sitegate_config::TlsFiles;
use sitegate_dashboard::{Dashboard, Fallback, Members, Mode};
use sitegate_host::causes::with_causes;
use sitegate_host::clock::boot_ns;
use sitegate_host::process::{self, Stat};
use sitegate_member::tls::{Credentials, Service};
use tokio::time::{MissedTickBehavior, interval};

use crate::directory::{Hooks, MEMBERS, RootDirectory, SITES};
use crate::harness::{Harness, ScenarioError};
use crate::interrupt::interrupted;
use crate::processes::{arguments, of_member};
use crate::timeline::{Timeline, To};
use crate::writers::Writer;
use sitegate_host::clock::length;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// Interval between refreshes.
const EVERY: Duration = Duration::from_millis(300);
/// A write counts as current for this long, in ns: four periods.
const WRITES_NOW_NS: u64 = 200_000_000;

/// Runs a formation until Ctrl-C, and leaves nothing behind.
///
/// # Errors
/// The formation could not be started or stopped.
pub(crate) async fn run(keep: bool) -> Result<(), Failure> {
    let timeline = Timeline::new(To::Data);
    let mut harness = Harness::new(Hooks::Plain, timeline.clone())?;
    let shown = tokio::select! {
        shown = show(&mut harness) => shown,
        result = interrupted() => result.map_err(ScenarioError::from),
    };
    timeline.say("\n");
    let ended =
        harness.clear().await.map_err(|error| Failure::machine("stop the playground's processes", &error))?;
    if keep || shown.is_err() {
        timeline.say(&format!("Stopped {ended} processes and kept {}\n", harness.root.keep().display()));
    } else {
        timeline.say(&format!("Stopped {ended} processes and removed {}\n", harness.root.path().display()));
    }
    shown.map_err(|error| Failure::new(Exit::Refused, error.0))
}

/// The dashboard's way to the other members, for when lyon is down.
fn as_operator(files: TlsFiles) -> Fallback {
    let connect = move |address: &str| {
        Some(Client::tls(address, Credentials::load(&files).ok()?.client_to_any(Service::Api)))
    };
    Fallback { addresses: Vec::new(), is_read_only: false, connect: Box::new(connect) }
}

async fn show(harness: &mut Harness) -> Result<(), ScenarioError> {
    let timeline = harness.timeline.clone();
    timeline
        .say(&format!("Two sites and an arbitrator are starting in {}.\n\n", harness.root.path().display()));
    harness.begin().await?;
    harness.grant("paris").await?;
    let root = &harness.root;
    let members =
        Members { chosen: Client::unix(root.socket("lyon")), fallback: Some(as_operator(root.operator())) };
    let dashboard = Dashboard::start(members, 0, Mode::Operate)
        .await
        .map_err(|error| ScenarioError(with_causes(&error)))?;
    timeline.say(&format!("\nDashboard: {}\n{}", dashboard.url(), commands(root)));
    let report = async {
        if io::stdout().is_terminal() { redraw(harness).await } else { tell_changes(harness).await }
    };
    tokio::join!(report, dashboard.serve()).0
}

/// The commands to try in a second terminal.
fn commands(root: &RootDirectory) -> String {
    let [program, directory] = [root.program(), root.path()].map(|path| path.display().to_string());
    let bin = root.program().parent().unwrap_or(root.path()).display().to_string();
    format!(
        "\nIn a second terminal:\n\n\
         \x20 export SITEGATE_SOCKET={directory}/lyon/member.sock\n\
         \x20 export SITEGATE_CONFIG={directory}/lyon\n\
         \x20 alias sitegate={program}\n\n\
         \x20 sitegate health                     show in one line whether all is well\n\
         \x20 sitegate status                     show who holds each ticket\n\
         \x20 sitegate explain db                 show why, and what happens next\n\
         \x20 sitegate move db --to lyon          stop at paris, then start at lyon\n\
         \x20 sitegate revoke db                  stop db until the next grant\n\
         \x20 sitegate grant db --site paris      start db at paris\n\
         \x20 sitegate history                    show what happened, and why\n\
         \x20 kill -9 $(cat {directory}/paris/sitegated.pid)\n\
         \x20                                     crash paris: it fences db, and lyon takes over\n\
         \x20 {bin}/sitegated --config {directory}/paris\n\
         \x20                                     start paris again\n\
         \x20 kill -STOP $(cat {directory}/lyon/sitegated.pid)\n\
         \x20                                     freeze lyon; kill -CONT resumes it\n\
         \x20 tail -f {directory}/writes\n\
         \x20 sitegate status --member {address} --cert {certificate}\n\n\
         Press Ctrl-C here to stop the playground and clean up.\n\n",
        address = root.address("tiebreak"),
        certificate = root.operator().cert.display(),
    )
}

async fn redraw(harness: &Harness) -> Result<(), ScenarioError> {
    let mut every = interval(EVERY);
    every.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        every.tick().await;
        let mut lines: Vec<String> = MEMBERS.iter().map(|member| member_line(harness, member)).collect();
        lines.push(ticket_line(harness).await);
        harness.timeline.show_block(&lines);
    }
}

async fn tell_changes(harness: &Harness) -> Result<(), ScenarioError> {
    let mut last = String::new();
    loop {
        tokio::time::sleep(EVERY).await;
        // The search reads all of /proc, and this thread also serves the dashboard.
        let root = harness.root.path().to_owned();
        let found = tokio::task::spawn_blocking(move || crate::writers::writers(&root)).await;
        let now = match found.unwrap_or_default().first() {
            Some(writer) => format!("the writer of {} is running", writer.site),
            None => "no writer is running".to_owned(),
        };
        if now != last {
            harness.timeline.note(&now);
            last = now;
        }
    }
}

fn member_line(harness: &Harness, member: &str) -> String {
    let processes = of_member(harness.root.path(), member);
    let daemon = |name: &str| {
        let found = processes.iter().find(|process| is_main(process.pid, name));
        match found {
            None => format!("{name} DOWN"),
            Some(process) if is_stopped(process.pid) => format!("{name} {} STOPPED", process.pid),
            Some(process) => format!("{name} {}", process.pid),
        }
    };
    if !SITES.contains(&member) {
        return format!("{member:10}{}", daemon("sitegate-arbitrator"));
    }
    let daemons = format!("{:24}{:32}", daemon("sitegated"), daemon("sitegate-fenced"));
    format!("{member:10}{daemons}{}", writer_text(harness, member))
}

/// Whether `pid` is the daemon itself, rather than one of the keepers that sitegate-fenced runs beside each
/// program.
fn is_main(pid: i32, name: &str) -> bool {
    let arguments = arguments(pid);
    let [program, option, ..] = &arguments[..] else { return false };
    program.ends_with(name.as_bytes()) && option == b"--config"
}

fn is_stopped(pid: i32) -> bool {
    process::stat(pid).is_some_and(|stat: Stat| matches!(stat.state, b'T' | b't'))
}

fn writer_text(harness: &Harness, site: &str) -> String {
    let writers: Vec<Writer> = harness.writers().into_iter().filter(|writer| writer.site == site).collect();
    let last = harness.last_write(site);
    match (&writers[..], last) {
        ([], _) => "no writer".to_owned(),
        ([writer, ..], Some(write)) if boot_ns().saturating_sub(write.boot_ns) < WRITES_NOW_NS => {
            format!("writer {}, token {}, line {}", writer.process.pid, write.token, write.sequence)
        }
        ([writer, ..], _) => format!("writer {}, SILENT", writer.process.pid),
    }
}

/// The ticket's state at the first member that answers. The holder is asked first, since it knows most.
async fn ticket_line(harness: &Harness) -> String {
    let mut answer = None;
    for member in MEMBERS {
        let Ok(status) = harness.status(member).await else { continue };
        let Some(ticket) = status.tickets.into_iter().next() else { continue };
        let holds = ticket.holder.as_deref() == Some(member);
        if answer.is_none() || holds {
            answer = Some((member, ticket));
        }
        if holds {
            break;
        }
    }
    match answer {
        None => "db        no member answers".to_owned(),
        Some((member, ticket)) => format!("db        {} (according to {member})", ticket_text(&ticket)),
    }
}

fn ticket_text(ticket: &TicketStatus) -> String {
    let Some(holder) = &ticket.holder else { return "no holder".to_owned() };
    let left = ticket.local.as_ref().and_then(|local| local.remaining_ms).or(ticket.guard_remaining_ms);
    let left = left.map(|ms| format!(", lease valid for {}", length(ms))).unwrap_or_default();
    format!("held by {holder}, token {}{left}", ticket.token)
}

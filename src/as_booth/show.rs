//! booth's read-only commands: tickets, members, and whether the daemon runs.

use std::io::ErrorKind;
use std::os::unix::net::UnixStream;

use sitegate_api::{LocalState, Standing, Status, StatusQuery, TicketStatus, Wanted};
use sitegate_config::{Local, MEMBER_FILE};
use sitegate_host::diagnostic::Source;

use super::args::{ShowArgs, StatusArgs};
use super::instance::Instance;
use super::places::Places;
use super::{code, daemon, hints, log};
use crate::api::client::client_of;
use crate::api::place::PlaceArgs;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print;

/// The information available to a command.
enum Known {
    Status(Box<Status>, Places),
    /// `boothd` runs, and its member does not answer yet.
    OnlyConf(sitegate_booth::Conf),
}

async fn ask(args: &ShowArgs) -> Result<Known, Failure> {
    let conf = args.common.conf.as_deref();
    let asked = async {
        let instance = Instance::for_command(conf, args.site.as_deref())?;
        Ok::<_, Failure>(Known::Status(Box::new(all(&instance).await?), instance.places()))
    };
    // A user without permission must not be told that the tickets are free.
    asked.await.or_else(|failure| match failure.exit {
        Exit::Unreachable | Exit::Configuration => {
            let running = Instance::select(conf).ok().filter(|_| daemon::running(conf, None).is_some());
            running.and_then(|instance| instance.conf().ok()).map(Known::OnlyConf).ok_or(failure)
        }
        _ => Err(failure),
    })
}

/// `booth list`.
pub(super) async fn list(args: &ShowArgs) -> Result<u8, Failure> {
    let lines: String = match ask(args).await? {
        Known::Status(status, places) => {
            status.tickets.iter().map(|ticket| line(ticket, &status, &places)).collect()
        }
        Known::OnlyConf(conf) => {
            conf.tickets.iter().map(|ticket| format!("ticket: {}, leader: NONE\n", ticket.name)).collect()
        }
    };
    print(&lines)?;
    Ok(code::OK)
}

fn line(ticket: &TicketStatus, status: &Status, places: &Places) -> String {
    let name = &ticket.ticket;
    let is_manual = ticket.wanted == Wanted::Manual;
    let mode = if is_manual { " [manual mode]" } else { "" };
    // As in booth, upper case means that the holder is not known yet.
    let nobody = if status.standing == Standing::Voting { "none" } else { "NONE" };
    let nobody = format!("ticket: {name}, leader: {nobody}{mode}\n");
    let Some(holder) = &ticket.holder else { return nobody };
    let leader = places.address(holder);
    if is_manual {
        let others =
            ticket.holders.iter().filter(|other| *other != holder).map(|other| places.address(other));
        let others: Vec<String> = others.collect();
        let warning = if others.is_empty() {
            String::new()
        } else {
            format!(
                "WARNING: The ticket {name} is granted to multiple sites: {leader}, {}. Revoke the ticket from the faulty sites.\n",
                others.join(", ")
            )
        };
        return format!("ticket: {name}, leader: {leader}, expires: INF{mode}\n{warning}");
    }
    let own = ticket.local.as_ref().filter(|_| *holder == status.member);
    let pending = own.is_some_and(|local| local.state == LocalState::Arming);
    let lease = match own {
        Some(local) => local.remaining_ms.or(pending.then_some(ticket.expire_ms)),
        None => guarded_ms(ticket, holder).map(|guard| guard.saturating_sub(ticket.acquire_after_ms)),
    };
    // The lease has expired, and no site has taken over yet.
    let Some(lease) = lease.filter(|lease| *lease > 0) else { return nobody };
    let expires = log::at(i64::try_from(lease).unwrap_or(i64::MAX));
    let pending = if pending { format!(" (commit pending until {expires})") } else { String::new() };
    format!("ticket: {name}, leader: {leader}, expires: {expires}{pending}\n")
}

/// The remaining lease of `holder`. A site that has just reconnected has no record of its own, and uses those
/// that other members have reported.
fn guarded_ms(ticket: &TicketStatus, holder: &str) -> Option<u64> {
    let told = ticket.round.iter().flat_map(|round| &round.leased).filter(|leased| leased.holder == holder);
    told.map(|leased| leased.remaining_ms).chain(ticket.guard_remaining_ms).max()
}

/// `booth peers`.
pub(super) async fn peers(args: &ShowArgs) -> Result<u8, Failure> {
    let (status, places) = match ask(args).await? {
        Known::Status(status, places) => (status, places),
        Known::OnlyConf(conf) => {
            let role = |peer: &sitegate_booth::Peer| if peer.is_site { "site" } else { "arbitrator" };
            let line = |peer| format!("{} {}, last recv: never\n", role(peer), peer.host);
            print(&conf.peers.iter().map(line).collect::<String>())?;
            return Ok(code::OK);
        }
    };
    let others = status.members.iter().filter(|member| member.name != status.member);
    let line = |member: &sitegate_api::MemberStatus| {
        let heard = member.heard_ago_ms.and_then(|ago| i64::try_from(ago).ok());
        let heard = heard.map_or_else(|| "never".to_owned(), |ago| log::at(-ago));
        format!("{} {}, last recv: {heard}\n", places.role(&member.name), places.address(&member.name))
    };
    print(&others.map(line).collect::<String>())?;
    Ok(code::OK)
}

/// `booth status`.
pub(super) async fn status(args: &StatusArgs) -> Result<u8, Failure> {
    let conf = args.show.common.conf.as_deref();
    if let Some(held) = daemon::running(conf, args.lock.as_deref()) {
        let pid = held.pid;
        let file = held.file.display();
        print(&format!("booth_lockpid={pid} booth_lockfile='{file}' {}\n", held.line))?;
        return Ok(code::OK);
    }
    let instance = Instance::select(conf)?;
    let member = instance.directory.join(MEMBER_FILE);
    let local = Source::read(&member).and_then(|file| Local::parse(&file, None));
    let Ok(local) = local else { return Ok(code::NOT_RUNNING) };
    let daemon = match UnixStream::connect(&local.socket) {
        Ok(daemon) => daemon,
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            let text = format!("cannot connect to {}: {error}", local.socket.display());
            return Err(hints::of_connection(Failure::new(Exit::Forbidden, text), &instance));
        }
        Err(_) => return Ok(code::NOT_RUNNING),
    };
    let credentials = rustix::net::sockopt::socket_peercred(&daemon);
    let pid =
        credentials.map_err(|error| Failure::machine("get the daemon's process id", &error.into()))?.pid;
    let client = client_of(PlaceArgs::at_socket(local.socket.clone()).resolve()?);
    let status = client
        .status(&StatusQuery::first(1))
        .await
        .map_err(|error| hints::of_connection(error.into(), &instance))?;
    let places = instance.places();
    let state = if status.standing == Standing::Voting { "started" } else { "starting" };
    let id = status.members.iter().find(|member| member.name == status.member).map_or(0, |member| member.id);
    print(&format!(
        "booth_lockpid={pid} booth_lockfile='{}' booth_pid={pid} booth_state={state} booth_type={} booth_cfg_name='{}' booth_id={id} \
         booth_addr_string='{}' booth_port={}\n",
        local.state_dir.join("lock").display(),
        status.role,
        instance.conf().map_or_else(|_| status.formation.clone(), |conf| conf.name),
        places.address(&status.member),
        places.port(&status.member)
    ))?;
    Ok(code::OK)
}

/// `booth version`.
pub(super) fn version() -> Result<u8, Failure> {
    print(&format!("booth {} (sitegate)\n", env!("CARGO_PKG_VERSION")))?;
    Ok(code::OK)
}

/// The status of all tickets, fetched page by page.
async fn all(instance: &Instance) -> Result<Status, Failure> {
    let client = instance.client()?;
    client
        .status_all_pages(&StatusQuery::default())
        .await
        .map_err(|error| hints::of_connection(error.into(), instance))
}

/// The named ticket, or else the only one.
pub(super) async fn ticket(
    instance: &Instance,
    name: Option<&str>,
) -> Result<(Status, TicketStatus), Failure> {
    let mut status = all(instance).await?;
    let mut found = std::mem::take(&mut status.tickets)
        .into_iter()
        .filter(|ticket| name.is_none_or(|name| ticket.ticket == name));
    match (found.next(), found.next(), name) {
        (Some(only), None, _) => Ok((status, only)),
        (_, _, Some(name)) => Err(Failure::new(Exit::Refused, format!("ticket \"{name}\" does not exist"))),
        (_, _, None) => Err(Failure::new(Exit::Usage, "No ticket given.")
            .hint("name a ticket; the name is optional only if there is exactly one ticket")),
    }
}

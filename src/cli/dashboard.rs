//! `sitegate dashboard`: which members the web page may ask, and with which certificate.

use std::path::Path;

use sitegate_config::{Configuration, TlsFiles};
use sitegate_dashboard::{Dashboard, Fallback, Members, Mode, StartError};
use sitegate_host::causes::with_causes;
use sitegate_host::errln;
use sitegate_member::tls::Credentials;

use crate::api::client::client_of;
use crate::api::place::{Place, PlaceArgs};
use sitegate_setup::ssh::args::SshArgs;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output;

const EXAMPLES: &str = "\
The page shows problems, members, tickets, a timeline and the history. It is served on 127.0.0.1
until Ctrl-C. Anyone on this host who knows the printed URL can use it.

Examples:
  sitegate dashboard
  sitegate dashboard --member paris.example.net --operate
  ssh -t -L 8080:127.0.0.1:8080 root@paris sitegate dashboard --port 8080";

/// `sitegate dashboard`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXAMPLES)]
pub(crate) struct DashboardArgs {
    /// Allow move, pause, resume, standby and online from the page, each after a confirmation
    #[arg(long)]
    operate: bool,
    /// Listen on this port of 127.0.0.1 [default: any free port]
    #[arg(long)]
    port: Option<u16>,
    #[command(flatten)]
    place: PlaceArgs,
}

pub(crate) async fn run(args: &DashboardArgs) -> Result<(), Failure> {
    let members = members(&args.place)?;
    let has_fallback = members.fallback.is_some();
    let mode = if args.operate { Mode::Operate } else { Mode::ReadOnly };
    let dashboard = Dashboard::start(members, args.port.unwrap_or(0), mode).await.map_err(not_started)?;
    output::print(&format!("{}\n", dashboard.url()))?;
    let allows = match mode {
        Mode::Operate => "Anyone on this host who knows it can move tickets.",
        Mode::ReadOnly => "The page is read-only; --operate allows commands.",
    };
    errln!("Open this URL in a browser. {allows} Press Ctrl-C to stop.");
    errln!("From another machine, first run: ssh -L {0}:127.0.0.1:{0} THIS_HOST", dashboard.port());
    if !has_fallback {
        errln!(
            "warning: the dashboard cannot switch to another member, because it cannot read this member's certificate\n\
             hint: run it as root with the member's directory in SITEGATE_CONFIG, or use --member with a certificate"
        );
    }
    dashboard.serve().await;
    Ok(())
}

/// The member at `place`, with a way to reach the others if it fails.
fn members(place: &PlaceArgs) -> Result<Members, Failure> {
    let chosen = place.resolve()?;
    let fallback = match &chosen {
        Place::Socket(socket) | Place::Here(socket, _) => with_host_certificate(socket, &place.directory()),
        Place::Member(..) => Some(with_given_certificate(place.clone())),
    };
    Ok(Members { chosen: client_of(chosen), fallback })
}

fn with_given_certificate(place: PlaceArgs) -> Fallback {
    let connect = move |address: &str| {
        let Ok(Place::Member(_, credentials, ssh)) = place.resolve() else { return None };
        Some(client_of(Place::Member(vec![address.parse().ok()?], credentials, ssh)))
    };
    Fallback { addresses: Vec::new(), is_read_only: false, connect: Box::new(connect) }
}

/// A fallback with this host's certificate. `None` unless `directory` configures the member at `socket`,
/// since another instance may belong to another formation.
fn with_host_certificate(socket: &Path, directory: &Path) -> Option<Fallback> {
    let configuration = Configuration::load(directory).ok()?;
    let resolved = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    if resolved(socket) != resolved(&configuration.local.socket) {
        return None;
    }
    let files = configuration.local.tls.clone();
    Credentials::load(&files).ok()?;
    let others =
        configuration.formation.members.iter().filter(|member| member.name != configuration.local.name);
    let addresses = others.flat_map(|member| &member.addresses).map(ToString::to_string).collect();
    Some(Fallback { addresses, is_read_only: true, ..with_certificate(files) })
}

/// Reads the files for every new client, so that a renewed certificate is used without a restart.
fn with_certificate(files: TlsFiles) -> Fallback {
    let connect = move |address: &str| {
        let credentials = Box::new(Credentials::load(&files).ok()?);
        Some(client_of(Place::Member(vec![address.parse().ok()?], credentials, SshArgs::default())))
    };
    Fallback { addresses: Vec::new(), is_read_only: false, connect: Box::new(connect) }
}

fn not_started(error: StartError) -> Failure {
    match error {
        StartError::Member(error) => error.into(),
        StartError::Listen(..) => Failure::new(Exit::Failed, with_causes(&error))
            .hint("choose another port with --port, or omit --port to use any free port"),
        StartError::Random(_) => Failure::new(Exit::Failed, error.to_string()),
    }
}

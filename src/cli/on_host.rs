//! `sitegate on-host`: a host's part in the commands that a workstation runs over ssh. Each reads its
//! arguments from standard input.

use std::io::{self, BufRead, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpStream, ToSocketAddrs};
use std::time::Duration;

use clap::Subcommand;
use serde::de::DeserializeOwned;
use sitegate_config::{Address, Configuration};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::drill;
use sitegate_setup::adopt::on_host;
use sitegate_setup::booth::on_host::Order;
use sitegate_setup::cluster;
use sitegate_setup::environment::directory;
use sitegate_setup::fence_needs::FenceNeeds;
use sitegate_setup::rollout::installed::Installed;
use sitegate_setup::rollout::probe::try_ports;
use sitegate_setup::ssh::tunnel::CONNECTED;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json_line};

/// The longest input line, more than the plans and facts of 10 000 tickets.
const LINE_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// How long the member's port may take to accept a connection from its own host.
const CONNECT_WITHIN: Duration = Duration::from_secs(3);
/// How long a removed member may take to learn of its removal, and how often that is checked.
const RETIRED_WITHIN: Duration = Duration::from_secs(10);
const POLL_EVERY: Duration = Duration::from_millis(200);

#[derive(Debug, Subcommand)]
pub(crate) enum OnHostCommand {
    /// Print this host's configuration files and certificates, without keys
    #[command(hide = true)]
    Show,
    /// Try the ports of other members
    #[command(hide = true)]
    Probe,
    /// Relay standard input and output to this host's member
    #[command(hide = true)]
    Connect,
    /// Run a confirmed drill, and cancel it when standard input ends
    #[command(hide = true)]
    Drill,
    /// Prepare this host's services for their tickets
    #[command(hide = true)]
    Prepare,
    /// Take this host's services over, or undo the attempt; the program of sitegate-take-over.service
    #[command(hide = true)]
    TakeOver {
        /// The attempt in the host's record
        attempt: String,
    },
    /// Start or stop a group under its own units
    #[command(hide = true)]
    HandBack,
    /// The program of sitegate-hand-back.service
    #[command(hide = true)]
    WatchHandBack,
    /// Describe this host's Pacemaker cluster
    #[command(hide = true)]
    Cluster,
    /// Say how much time fencing needs on this host
    #[command(hide = true)]
    FenceNeeds,
    /// Change the list of this site's nodes
    #[command(hide = true)]
    Roster,
    /// Stop the daemons of a node that has left its cluster
    #[command(hide = true)]
    LeaveSite,
    /// Survey, stop or start booth
    #[command(hide = true)]
    Booth,
    /// Remove the member of a formation whose creation has failed
    #[command(hide = true)]
    UndoJoin,
    /// Stop and disable the daemons of a removed member
    #[command(hide = true)]
    Retire,
}

pub(super) async fn run(command: &OnHostCommand) -> Result<(), Failure> {
    match command {
        OnHostCommand::Show => print_json_line(&Installed::read(&directory())?),
        OnHostCommand::Probe => {
            let addresses =
                read_json::<Vec<String>>()?.iter().map(|text| text.parse()).collect::<Result<_, _>>()?;
            print_json_line(&try_ports(addresses).await)
        }
        OnHostCommand::Connect => {
            let address: Address = read_line()?.trim().parse()?;
            connect(&address)
                .and_then(relay)
                .map_err(|error| Failure::new(Exit::Unreachable, error.to_string()))
        }
        OnHostCommand::Drill => drill::run_confirmed(read_json()?, end_of_input()).await,
        OnHostCommand::Prepare => print_json_line(&on_host::prepare(&directory(), read_json()?).await?),
        OnHostCommand::TakeOver { attempt } => on_host::take_over(&directory(), attempt).await,
        OnHostCommand::HandBack => on_host::hand_back(&directory(), &read_json()?).await,
        OnHostCommand::WatchHandBack => on_host::watch(&directory()).await,
        OnHostCommand::Cluster => print_json_line(&cluster::describe(&read_json::<Vec<_>>()?)?),
        OnHostCommand::FenceNeeds => print_json_line(&FenceNeeds::here(&read_json()?)),
        OnHostCommand::Roster => {
            let (roster, dry_run) = read_json()?;
            cluster::nodes::set_roster(&directory(), &roster, dry_run)
        }
        OnHostCommand::LeaveSite => cluster::nodes::leave(&directory()),
        OnHostCommand::Booth => print_json_line(&read_json::<Order>()?.carry_out(&directory())?),
        OnHostCommand::UndoJoin => sitegate_setup::join::undo::run(&directory(), &read_json::<Vec<_>>()?),
        OnHostCommand::Retire => retire().await,
    }
}

fn read_line() -> Result<String, Failure> {
    let mut line = String::new();
    let read = io::stdin().lock().take(LINE_BYTES_MAX).read_line(&mut line);
    read.map(|_| line).map_err(|error| Failure::machine("read standard input", &error))
}

fn read_json<T: DeserializeOwned>() -> Result<T, Failure> {
    serde_json::from_str(&read_line()?)
        .map_err(|error| Failure::new(Exit::Usage, format!("cannot read the arguments: {error}")))
}

async fn end_of_input() {
    let (ended, has_ended) = oneshot::channel();
    std::thread::spawn(move || ended.send(io::copy(&mut io::stdin(), &mut io::sink())));
    let _ = has_ended.await;
}

/// Connects to this host's member. Loopback comes first, because a host behind NAT may not reach its own
/// public address.
fn connect(address: &Address) -> io::Result<TcpStream> {
    let open = |socket: SocketAddr| TcpStream::connect_timeout(&socket, CONNECT_WITHIN);
    let loopback = open((Ipv4Addr::LOCALHOST, address.port).into())
        .or_else(|_| open((Ipv6Addr::LOCALHOST, address.port).into()));
    loopback.or_else(|error| {
        let mut sockets = (address.host.to_string(), address.port).to_socket_addrs()?;
        sockets.find_map(|socket| open(socket).ok()).ok_or(error)
    })
}

/// Copies standard input and output to and from `member`, until either side closes.
fn relay(member: TcpStream) -> io::Result<()> {
    member.set_nodelay(true)?;
    let mut upstream = member.try_clone()?;
    std::thread::spawn(move || {
        let _ = copy_unbuffered(io::stdin().lock(), &mut upstream);
        upstream.shutdown(Shutdown::Both)
    });
    copy_unbuffered(CONNECTED.as_bytes().chain(member), &mut io::stdout().lock())
}

/// Unlike `io::copy`, this leaves nothing in the line buffer of standard output.
fn copy_unbuffered(mut from: impl Read, to: &mut impl Write) -> io::Result<()> {
    let mut buffer = [0; 16 * 1024];
    loop {
        match from.read(&mut buffer)? {
            0 => return Ok(()),
            count => to.write_all(&buffer[..count]).and_then(|()| to.flush())?,
        }
    }
}

/// Stops the daemons, but only if the host's own store shows the removal. A mistyped or reused address must
/// not stop a member.
async fn retire() -> Result<(), Failure> {
    let until = Instant::now() + RETIRED_WITHIN;
    while !Configuration::load(&directory())?.is_retired() {
        if Instant::now() >= until {
            return Err(Failure::new(
                Exit::Unfinished,
                "the member on this host has not learnt of a removal",
            ));
        }
        sleep(POLL_EVERY).await;
    }
    let stopped = sitegate_setup::join::stop_daemons(&directory())?;
    print(&stopped.iter().flat_map(|unit| ["stopped and disabled ", unit, "\n"]).collect::<String>())
}

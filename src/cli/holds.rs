//! `sitegate holds`: the guard for cron jobs. It reads the published leases, so it needs no privilege and no daemon.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use sitegate_backend::config::{DEFAULT_RUNTIME_DIR, load};
use sitegate_backend::leases;
use sitegate_config::{FENCED_FILE, handed_back_file, parse_ticket};
use sitegate_protocol::TicketName;
use sitegate_setup::environment::directory;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

#[derive(Debug, Args)]
pub(crate) struct HoldsArgs {
    /// The ticket
    #[arg(value_parser = parse_ticket)]
    ticket: TicketName,
    /// The `runtime-dir` of fenced.toml
    #[arg(long, value_name = "PATH", default_value = DEFAULT_RUNTIME_DIR)]
    runtime_dir: PathBuf,
}

pub(super) fn run(HoldsArgs { ticket, runtime_dir }: &HoldsArgs) -> Result<ExitCode, Failure> {
    let is_started = leases::is_started(&runtime_dir.join(leases::FILE_NAME), ticket);
    if handed_back_file(&directory(), ticket.as_str()).exists()
        || is_started.map_err(|error| Failure::new(Exit::Failed, error.to_string()))?
    {
        return Ok(Exit::Done.into());
    }
    // Otherwise a mistyped or removed ticket would silence the job at every site.
    let fenced = load(&directory().join(FENCED_FILE), &sitegate_backend::drivers::registry());
    if fenced.is_ok_and(|it| !it.resources.contains_key(ticket) && !it.withheld.contains(ticket)) {
        return Err(Failure::new(Exit::Usage, format!("this site has no ticket {ticket}"))
            .hint("correct or remove this guard"));
    }
    Ok(Exit::Refused.into())
}

//! The subcommands of `sitegate on-host` that run the engine on the host whose configuration is in `directory`.

use std::fs::File;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

use sitegate_host::lock::Locked;
use sitegate_host::modes::{PRIVATE_FILE, PUBLIC_DIRECTORY, ensure_directory};
use sitegate_host::service::ServiceManager;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use tokio::time::{Instant, sleep};

use super::hand_back;
pub use super::hand_back::Order;
use super::machine::{Ledger, Names, Systemd};
use super::own_unit::WATCH;
use super::this_host::{ASKED, REQUEST, ThisHost, note_asked};
use crate::changes::host_file::HostFile;
use crate::changes::message::{Reply, Request, Stage, VERSION};
use crate::join::failed;

/// Keeps the orders of a hand-back and the unit that watches it from acting at once.
const LOCK: &str = "/run/sitegate-hand-back.lock";
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How often the units of the services are looked up again. An upgrade may bring others.
const ORDER_EVERY: Duration = Duration::from_secs(30);

/// Carries out one stage.
///
/// # Errors
/// The workstation's release does not fit, or a step fails.
pub async fn prepare(directory: &Path, request: serde_json::Value) -> Result<Reply, Failure> {
    let is_older = request["version"].as_u64() < Some(VERSION.into());
    let request = serde_json::from_value(request).ok().filter(|it: &Request| it.version == VERSION);
    let cure = if is_older {
        "on the workstation to this host's release"
    } else {
        "here to the workstation's release"
    };
    let request = request.ok_or_else(|| Failure::new(Exit::Refused, format!("upgrade sitegate {cure}")))?;
    if request.stage == Stage::Configure {
        ensure_directory(directory, PUBLIC_DIRECTORY).map_err(failed)?;
    }
    super::site::carry_out(&ThisHost::new(directory), &request).await
}

/// The program of the take-over's unit.
///
/// # Errors
/// The undo fails.
pub async fn take_over(directory: &Path, attempt: &str) -> Result<(), Failure> {
    let host = ThisHost::new(directory);
    // Opening the record waits for the command that has started the unit.
    host.entries()?;
    let file = HostFile::of_root(REQUEST);
    let text = file.text().and_then(|text| file.remove().map(|()| text));
    super::take_over::run(&host, attempt, text.ok().and_then(|text| serde_json::from_str(&text).ok())).await
}

/// Carries out one order of a hand-back.
///
/// # Errors
/// The quorum refuses, or a service does not start or stop.
pub async fn hand_back(directory: &Path, order: &Order) -> Result<(), Failure> {
    let _lock = lock()?;
    order.carry_out(&ThisHost::new(directory)).await
}

/// The program of the unit that watches a hand-back. It ends with the last note.
///
/// # Errors
/// A service does not stop. systemd then runs this again.
pub async fn watch(directory: &Path) -> Result<(), Failure> {
    let is_boot = !Path::new(ASKED).exists();
    let lost = if is_boot { hand_back::boot(&ThisHost::new(directory)).await } else { Names::new() };
    ServiceManager::from_environment().ready();
    if !lost.is_empty() {
        let _lock = lock()?;
        hand_back::stop(&ThisHost::new(directory), &lost).await?;
    }
    note_asked()?;
    let mut ordered_at = Instant::now();
    loop {
        sleep(LOOK_EVERY).await;
        let (_lock, host) = (lock()?, ThisHost::new(directory));
        if !hand_back::watch(&host).await? {
            return WATCH.remove().map_err(failed);
        }
        if ordered_at.elapsed() > ORDER_EVERY && !host.is_taking_over() {
            ordered_at = Instant::now();
            // A restore may be under way. The last order then stays.
            let _ = host.order_boot(&host.noted());
        }
    }
}

fn lock() -> Result<Locked, Failure> {
    let file = File::options().create(true).append(true).mode(PRIVATE_FILE).open(LOCK).map_err(failed)?;
    file.lock().map(|()| Locked(file)).map_err(failed)
}

//! This host's member: a systemd unit where systemd runs, and otherwise a child process.

use std::env;
use std::path::{Path, PathBuf};

use rustix::process::{Pid, Signal, kill_process};
use sitegate_config::{Configuration, Role};
use sitegate_host::message::headline;
use tokio::net::UnixStream;
use tokio::process::{Child, Command};

use super::own::Own;
use super::set_up::set_up;
use super::units::{systemctl, unit};
use crate::api::place::configured_socket;
use sitegate_terminal::failure::Failure;

pub(super) enum Member {
    /// A child process, which ends with this one.
    Child(Box<Child>),
    /// The systemd unit of this name runs the member.
    Unit(String),
    /// The member is running already, and was started by something else.
    Beside,
    /// The member cannot run, for this reason.
    Missing(String),
}

impl Member {
    pub(super) async fn start(own: &Own) -> Self {
        let directory = &own.directory;
        if let Err(failure) = set_up(own, directory) {
            return Self::Missing(failure.to_string());
        }
        let configuration = match Configuration::load(directory) {
            Ok(configuration) => configuration,
            Err(error) => return Self::Missing(not_set_up(own, directory, &error.to_string())),
        };
        let is_site = configuration.me().role == Role::Site;
        let name = if is_site { "sitegated" } else { "sitegate-arbitrator" };
        if let Some(unit) = unit(name, directory) {
            let started = systemctl("start", &unit).await;
            return started
                .map_or_else(|failure| Self::Missing(failure.text().to_owned()), |()| Self::Unit(unit));
        }
        if UnixStream::connect(&configuration.local.socket).await.is_ok() {
            return Self::Beside;
        }
        // Without a parent-death signal, the member would outlive this process if it were killed.
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "TERM", "--"]).arg(program(name)).arg("--config").arg(directory);
        match command.spawn() {
            Ok(child) => Self::Child(Box::new(child)),
            Err(error) => Self::Missing(format!("cannot run setpriv (from util-linux): {error}")),
        }
    }

    /// Reloads the member's configuration.
    pub(super) async fn reload(&self) -> Result<(), Failure> {
        match self {
            Self::Child(child) => pass_on(child, Signal::HUP),
            Self::Unit(name) => systemctl("reload", name).await?,
            Self::Beside | Self::Missing(_) => {}
        }
        Ok(())
    }

    /// Stops the member. Its tickets stay armed until it is back.
    pub(super) async fn stop(self) -> Result<(), Failure> {
        match self {
            Self::Child(mut child) => {
                pass_on(&child, Signal::TERM);
                child
                    .wait()
                    .await
                    .map(drop)
                    .map_err(|error| Failure::machine("wait for the sitegate daemon", &error))
            }
            Self::Unit(name) => systemctl("stop", &name).await,
            Self::Beside | Self::Missing(_) => Ok(()),
        }
    }
}

/// Whether this host has a valid configuration.
pub(super) fn is_set_up(own: &Own) -> bool {
    Configuration::load(&own.directory).is_ok()
}

/// Whether this host's member accepts connections.
pub(super) async fn answers(own: &Own) -> bool {
    UnixStream::connect(configured_socket(&own.directory)).await.is_ok()
}

/// The path of the program `name`: beside this program, or else by `PATH`.
fn program(name: &str) -> PathBuf {
    let beside = env::current_exe().ok().and_then(|own| own.parent().map(|directory| directory.join(name)));
    beside.filter(|path| path.is_file()).unwrap_or_else(|| name.into())
}

fn not_set_up(own: &Own, directory: &Path, why: &str) -> String {
    let why = headline(why);
    format!(
        "sitegate is not set up, so this host cannot vote or hold tickets: {why}. Run `sitegate import booth {} --out \
         DIR` to generate every member's files for {}; see docs/from-booth.md",
        own.file.display(),
        directory.display()
    )
}

fn pass_on(child: &Child, signal: Signal) {
    let pid = child.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw);
    // The child may just have exited.
    let _ = pid.map(|pid| kill_process(pid, signal));
}

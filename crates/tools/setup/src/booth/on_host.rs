//! A host's part in the replacement of booth.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::Path;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use sitegate_backend::config::load;
use sitegate_config::FENCED_FILE;
use sitegate_fence::backends::registry;
use sitegate_pacemaker::adoption::booth;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

use crate::join::{failed, stop_daemons};
use crate::systemctl::{UnitState, systemctl};

/// How long Pacemaker may take to stop booth.
const STOP_WITHIN: Duration = Duration::from_secs(60);
const POLL_EVERY: Duration = Duration::from_millis(100);

/// The input of `sitegate on-host booth`.
#[derive(Debug, Serialize, Deserialize)]
pub struct Order {
    pub(super) action: Action,
    /// The name of booth's configuration.
    pub(super) instance: String,
    pub(super) port: u16,
    /// Each ticket, with the length of its lease.
    pub(super) tickets: BTreeMap<String, Duration>,
    /// Whether this host acts for its whole cluster.
    pub(super) edits_cluster: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Action {
    Survey,
    /// Stop and disable booth, and prove that it does not run here.
    Stop,
    /// Stop sitegate's daemons, which use booth's port.
    MakeWay,
    /// Enable booth again, and start these units.
    Start {
        units: Vec<String>,
    },
    /// Wait until booth runs, and restore the orders that name it.
    RestoreOrders,
}

/// The result of a survey.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Found {
    /// The cluster's resources and this host's units that run booth.
    pub(super) resources: Vec<String>,
    pub(super) units: Vec<String>,
    /// The orders and colocations that name booth.
    #[serde(default)]
    pub(super) constraints: Vec<String>,
    /// Those of the units that are active.
    pub(super) active: Vec<String>,
    pub(super) is_holder: bool,
}

impl Order {
    /// Carries the order out on the host whose configuration is in `directory`.
    ///
    /// # Errors
    /// Pacemaker or systemd refuses, or booth keeps running.
    pub fn carry_out(&self, directory: &Path) -> Result<Found, Failure> {
        let mut found = Found::default();
        let set_enabled =
            |is_on| self.edits_cluster.then(|| booth::set_enabled(&self.instance, is_on)).transpose();
        match &self.action {
            Action::Survey => {
                for (unit, state) in self.units()? {
                    found.active.extend(state.is_active.then(|| unit.clone()));
                    found.units.push(unit);
                }
                if self.edits_cluster {
                    let refused = |error: std::io::Error| {
                        Failure::new(Exit::Refused, format!("{error}; nothing was changed"))
                    };
                    booth::Changes { resources: found.resources, constraints: found.constraints } =
                        booth::survey(&self.instance).map_err(refused)?;
                    found.is_holder = booth::holds_any(&self.tickets).map_err(refused)?;
                }
            }
            Action::Stop => {
                set_enabled(false).map_err(failed)?;
                for (unit, _) in self.units()? {
                    // A unit whose own file is in /etc cannot be masked.
                    let stop = |verb| systemctl(&[verb, "--quiet", "--now", &unit]);
                    stop("mask").or_else(|_| stop("disable")).map_err(failed)?;
                }
                self.await_end()?;
            }
            Action::MakeWay => {
                if load(&directory.join(FENCED_FILE), &registry()).is_ok_and(|it| !it.resources.is_empty()) {
                    return Err(Failure::new(
                        Exit::Refused,
                        "booth stays stopped, because sitegate gates services here",
                    ));
                }
                stop_daemons(directory)?;
            }
            Action::RestoreOrders => {
                self.edits_cluster
                    .then(|| booth::restore_orders(&self.instance))
                    .transpose()
                    .map_err(failed)?;
            }
            Action::Start { units } => {
                self.edits_cluster
                    .then(|| booth::extend_leases(&self.tickets))
                    .transpose()
                    .map_err(failed)?;
                set_enabled(true).map_err(failed)?;
                for (unit, _) in self.units()?.iter().filter(|(_, state)| state.is_masked) {
                    systemctl(&["unmask", "--quiet", unit]).map_err(failed)?;
                }
                for unit in units {
                    let was_disabled = Path::new("/etc/systemd/system").join(unit).is_file();
                    let verb: &[&str] =
                        if was_disabled { &["enable", "--quiet", "--now"] } else { &["start"] };
                    systemctl(&[verb, &[unit]].concat()).map_err(failed)?;
                }
            }
        }
        Ok(found)
    }

    /// The units that run booth now or after a boot, or that an earlier run has masked.
    fn units(&self) -> Result<Vec<(String, UnitState)>, Failure> {
        // Debian's booth.service starts an instance for each configuration.
        let starts_all = UnitState::of("booth.service").map_err(failed)?.is_enabled;
        let plain = (self.instance == "booth").then(|| ("booth-arbitrator.service".to_owned(), false));
        let mut found = Vec::new();
        for (unit, is_wanted) in
            [(format!("booth@{}.service", self.instance), starts_all)].into_iter().chain(plain)
        {
            let state = UnitState::of(&unit).map_err(failed)?;
            if is_wanted || state.is_enabled || state.is_active || state.is_masked {
                found.push((unit, state));
            }
        }
        Ok(found)
    }

    /// Booth holds its UDP port for as long as it runs, whoever has started it. Sitegate uses only TCP.
    fn await_end(&self) -> Result<(), Failure> {
        let any =
            [SocketAddr::from((Ipv4Addr::UNSPECIFIED, self.port)), (Ipv6Addr::UNSPECIFIED, self.port).into()];
        let until = Instant::now() + STOP_WITHIN;
        while any
            .iter()
            .any(|it| UdpSocket::bind(it).is_err_and(|error| error.kind() == ErrorKind::AddrInUse))
        {
            if Instant::now() > until {
                let text = format!(
                    "booth still uses UDP port {}; only its resource and its units are stopped",
                    self.port
                );
                return Err(Failure::new(Exit::Failed, text));
            }
            std::thread::sleep(POLL_EVERY);
        }
        Ok(())
    }
}

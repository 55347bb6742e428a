//! The interface between the adoption engine and a workload.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use sitegate_backend::config::Config as FenceConfig;

use crate::changes::change::Change;
use crate::changes::message::LiveStep;
use crate::changes::plan::Plan;

/// One ticket's service at this host.
pub(crate) struct Service<'a> {
    pub(crate) ticket: &'a str,
    /// The configuration with only that ticket.
    pub(crate) fenced: &'a FenceConfig,
    /// The recorded changes, the oldest first.
    pub(crate) changes: Vec<Change>,
}

/// The lease whose variables a unit keeps at the site where it runs on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastLease<'a> {
    pub(crate) site: &'a str,
    pub(crate) token: u64,
}

/// The parts that have to work when a command ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expected {
    /// The whole service, and all that the adoption has stopped with it.
    Serving,
    /// Only what ran before the changes.
    AsBefore,
}

/// The units that start a handed-back service at boot.
#[derive(Debug, Default)]
pub(crate) struct BootUnits {
    pub(crate) own: BTreeSet<String>,
    /// Those that start other things too, and so must start in any case.
    pub(crate) shared: BTreeSet<&'static str>,
}

/// A workload that sitegate can take over, and hand back.
///
/// A method is called for every ticket, and does nothing unless the ticket uses this workload. Every method can be
/// repeated after an interruption. Those that stop, fence or prove have no default, because their success is relied on.
pub(crate) trait Adoptable: Sync {
    /// The back ends that it covers.
    fn drivers(&self) -> &'static [&'static str] {
        &[]
    }

    // Survey and plan.

    /// Reports the service's facts and obstacles, and adds the steps that this site lacks.
    fn plan(&self, _plan: &mut Plan<'_>, _fenced: &FenceConfig) -> io::Result<()> {
        Ok(())
    }

    /// The replicated subvolume of each ticket, into which other workloads may move.
    fn subvolumes(&self, _fenced: &FenceConfig) -> BTreeMap<String, PathBuf> {
        BTreeMap::new()
    }

    // Location.

    /// The directory in the plan, and another one if the server that has `port` uses that.
    fn locate(&self, _fenced: &FenceConfig, _port: &str) -> Option<(PathBuf, Option<PathBuf>)> {
        None
    }

    /// The port by which [`locate`](Self::locate) finds the server after an upgrade.
    fn port(&self, _fenced: &FenceConfig) -> Option<String> {
        None
    }

    /// The version of the data in `directory`, if both sites need the same.
    fn version_in(&self, _directory: &Path) -> Option<String> {
        None
    }

    // Credentials.

    /// The files with which the service reaches the other site. Several tickets may share one.
    fn credentials(&self, _fenced: &FenceConfig) -> io::Result<Vec<PathBuf>> {
        Ok(Vec::new())
    }

    /// Whether a copy or an upgrade has brought settings that the record does not list.
    fn has_copied_settings(&self, _service: &Service<'_>) -> bool {
        false
    }

    /// Removes sitegate's settings, certificates and access rules without a record.
    fn remove_settings(&self, _fenced: &FenceConfig) -> io::Result<()> {
        Ok(())
    }

    // Undo.

    /// Forgets what an agent knows. The data stays.
    fn forget(&self, _fenced: &FenceConfig) -> io::Result<()> {
        Ok(())
    }

    /// The part of the undo of `change` that needs sitegate's settings still in place. `was_gated` tells whether an
    /// agent may have changed the service.
    fn begin_undo(&self, _change: &Change, _fenced: &FenceConfig, _was_gated: bool) -> io::Result<()> {
        Ok(())
    }

    /// The rest of that undo, once the files are restored: it starts what `change` has stopped.
    fn finish_undo(&self, _change: &Change, _fenced: &FenceConfig, _was_gated: bool) -> io::Result<()> {
        Ok(())
    }

    /// Makes a service that runs under its ticket read the restored files.
    fn reload(&self, _fenced: &FenceConfig) -> io::Result<()> {
        Ok(())
    }

    // Hand-back.

    /// The changes of a hand-back to this site, each to follow "will". Fails if no site could run the service by itself.
    fn survey_hand_back(&self, _service: &Service<'_>) -> io::Result<Vec<String>> {
        Ok(Vec::new())
    }

    /// A setting of the user's that sitegate overrides, and that would spoil a hand-back to this site.
    fn why_spoilt(&self, _fenced: &FenceConfig) -> Option<String> {
        None
    }

    /// The part of a hand-back that needs sitegate's settings still in place.
    fn begin_hand_back(&self, _service: &Service<'_>, _is_holder: bool) -> io::Result<()> {
        Ok(())
    }

    /// Starts the service under its own unit at the site with a `lease`, and keeps it from starting at any other.
    fn finish_hand_back(&self, _service: &Service<'_>, _lease: Option<LastLease<'_>>) -> io::Result<()> {
        Ok(())
    }

    /// Adds the units that start the service at boot while it is handed back.
    fn list_boot_units(&self, _service: &Service<'_>, _units: &mut BootUnits) -> io::Result<()> {
        Ok(())
    }

    /// Lets a [shared](BootUnits::shared) unit start the service in this boot.
    fn admit_at_boot(&self, _fenced: &FenceConfig) -> io::Result<()> {
        Ok(())
    }

    /// Regular care for a service that is handed back. It may be in the middle of a restore.
    fn tend(&self, _fenced: &FenceConfig) {}

    /// Stops a service that is handed back, and keeps the units that its plan does not name from starting it.
    fn stop(&self, service: &Service<'_>) -> io::Result<()>;

    /// Runs the level of the service's plan, and fails without its proof.
    fn fence(&self, fenced: &FenceConfig) -> io::Result<()>;

    // A live service.

    /// Whether the service is adopted and handed back without a stop. It then has no entries in the record.
    fn is_live(&self, _fenced: &FenceConfig) -> bool {
        false
    }

    /// Takes one step for the service of that `name`, whose plan may be `in_force` here. Returns the attributes that
    /// another arbiter has left for its ticket.
    fn live_step(
        &self,
        _step: LiveStep,
        _fenced: &FenceConfig,
        _name: Option<&str>,
        _in_force: bool,
    ) -> io::Result<BTreeMap<String, String>> {
        Ok(BTreeMap::new())
    }

    // The end of every command.

    /// Starts what has no ticket and was stopped with the service, and fails unless all that is `expected` works.
    fn prove(&self, service: &Service<'_>, expected: Expected) -> io::Result<()>;
}

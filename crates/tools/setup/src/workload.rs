//! The kinds of workload that `sitegate create` can put under a ticket.
//!
//! To add a kind, write a module with a [`Kind`] and list it in [`KINDS`]. The flag, its help, the question
//! on a terminal, the timers and the checks of `join` all follow from that. For `--adopt` and the hand-back, add a
//! folder that implements `Adoptable`, and list that in `ADOPTABLE`.

use std::collections::BTreeSet;
use std::path::Path;

use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::replica::BuiltIn;
use sitegate_check::Checked;
use sitegate_fence::backends::compose::host::{differences, unreplicated};
use sitegate_host::diagnostic::{ConfigError, Period, Source};

use crate::drop_ins::DropIns;

pub(crate) mod adoptable;
mod command;
mod compose;
mod files;
mod jobs;
mod kind;
pub(crate) mod kubernetes;
mod mariadb;
pub(crate) mod node;
pub(crate) mod pacemaker;
pub(crate) mod patroni;
mod postgres;
pub mod replica;
mod seat;
mod snapshots;
pub(crate) mod unit;

use adoptable::Adoptable;
pub(crate) use kind::KILL_WITHIN;
pub use kind::{Gate, Kind, Pace, Stop, StopTime, TicketOptions, quoted};

/// The program that runs an HTTP check.
pub(crate) const CURL: &str = "/usr/bin/curl";

/// Every kind, in the order of the help.
pub const KINDS: [&Kind; 9] = [
    &unit::KIND,
    &pacemaker::KIND,
    &command::KIND,
    &postgres::KIND,
    &kubernetes::KIND,
    &mariadb::KIND,
    &files::KIND,
    &compose::KIND,
    &snapshots::KIND,
];

/// Every workload that can be adopted, in the order of their stops: services before the data that they use. They start
/// in the reverse order.
pub(crate) const ADOPTABLE: [&dyn Adoptable; 8] = [
    &pacemaker::adoption::Pacemaker,
    &unit::adoption::Units,
    &compose::adoption::Compose,
    &replica::Recipes,
    &files::adoption::Files,
    &snapshots::adoption::Snapshots,
    &mariadb::adoption::Mariadb,
    &postgres::adoption::Postgres,
];

impl Kind {
    /// Whether the standby of this kind always lags, so that it takes `--max-lag`.
    pub(crate) fn lags(&self) -> bool {
        BuiltIn::named(self.flag).is_some_and(|it| it.is_asynchronous)
    }

    /// Whether the sites of this kind are Kubernetes clusters.
    pub(crate) fn is_in_pods(&self) -> bool {
        self.flag == kubernetes::KIND.flag
    }
}

/// The service that a ticket gates.
#[derive(Clone, Debug)]
pub struct Workload {
    /// The kind of workload, such as a unit or PostgreSQL.
    pub kind: &'static Kind,
    /// The value of the kind's flag, as its `parse` returned it.
    pub(crate) subject: String,
    /// The units that are stopped once their processes are gone.
    pub(crate) kill_is_enough: Vec<String>,
    /// The ticket's dependencies and health check.
    pub options: TicketOptions,
}

impl Workload {
    pub(crate) fn new(kind: &'static Kind, subject: String) -> Self {
        Self { kind, subject, kill_is_enough: Vec::new(), options: TicketOptions::default() }
    }

    /// The name of its resource, if it runs in a Pacemaker cluster.
    #[must_use]
    pub fn cluster_resource(&self) -> Option<&str> {
        (self.kind.flag == pacemaker::KIND.flag).then_some(&self.subject)
    }

    pub(crate) fn is_unit(&self) -> bool {
        self.kind.flag == unit::KIND.flag
    }

    /// The workload under `ticket`. `fence_within` replaces the kind's usual limit.
    pub(crate) fn gate<'a>(
        &'a self,
        ticket: &'a str,
        fence_within: Option<Period>,
        pace: Pace,
        is_manual: bool,
    ) -> Gate<'a> {
        Gate {
            ticket,
            is_manual,
            options: &self.options,
            subject: &self.subject,
            kill_is_enough: &self.kill_is_enough,
            is_chosen: fence_within.is_some(),
            pace,
            fence_within: fence_within
                .or(self.options.stop_time.as_ref().map(StopTime::within))
                .unwrap_or((self.kind.fence_within)(pace, &self.options.stop)),
        }
    }
}

/// Whether the plan of `ticket` in a fenced.toml is that of a service which is adopted and handed back without a stop.
#[must_use]
pub fn is_live(file: &Source, ticket: &str) -> bool {
    let plan = crate::fenced_file::resources(file, |name| name == ticket);
    plan.is_ok_and(|plan| ADOPTABLE.iter().any(|it| it.is_live(&plan)))
}

/// Why this host is not ready to run the resources of `fenced`; see [`Kind::obstacles`].
pub(crate) fn obstacles(fenced: &FenceConfig, is_new: bool) -> Vec<String> {
    KINDS.iter().flat_map(|kind| (kind.obstacles)(fenced, is_new)).collect()
}

/// What could go wrong with the services of `fenced` at two sites, although they work at one.
pub(crate) fn advice(fenced: &FenceConfig) -> Vec<String> {
    [replica::advice(fenced), jobs::ungated(fenced)].concat()
}

/// Lists the data of the `added` resources that stays behind in a failover, and the containers that their start would change.
pub(crate) fn note_unreplicated(added: &FenceConfig, all: &FenceConfig) {
    for note in [unreplicated(added, &all.replicated()), differences(added)].concat() {
        sitegate_host::errln!("note: {}", sitegate_host::text::one_line(&note));
    }
}

/// The services that the resources of `fenced` need beside the daemons.
pub(crate) fn agents(fenced: &FenceConfig) -> Vec<&'static str> {
    all_agents().filter(|agent| fenced.uses(agent.trim_start_matches("sitegate-"))).collect()
}

/// The services that any kind of workload needs beside the daemons.
pub(crate) fn all_agents() -> impl Iterator<Item = &'static str> {
    BTreeSet::from_iter(KINDS.iter().filter_map(|kind| kind.agent)).into_iter()
}

/// Checks the configuration at `path`, and the services that it gates on this host.
pub fn check_on_host(path: &Path) -> Result<Checked, ConfigError> {
    sitegate_check::check_on_host(path, &sitegate_fence::backends::registry(), |fenced, checked| {
        let found = sitegate_postgres::check::check(fenced, false);
        checked.problems.extend(found.problems);
        checked.warnings.extend(found.warnings);
        checked.warnings.extend(replica::obstacles(fenced, false));
        checked.warnings.extend(advice(fenced));
        checked.warnings.extend(mariadb::untested(fenced));
        checked.warnings.extend(sitegate_fence::backends::command_warnings(fenced));
        let directory = if path.is_dir() { path } else { path.parent().unwrap_or(path) };
        checked.warnings.extend(DropIns::of(directory, fenced).warnings());
    })
}

//! A core for tests, with an empty directory and any configuration.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use sitegate_backend::cluster::ClusterSetup;
use sitegate_backend::config::{ContainmentChoice, parse};
use sitegate_backend::leases;
use sitegate_deadman::{Deadman, Leases};
use sitegate_fence_client::wire::{Name, Reason, Token};
use sitegate_host::diagnostic::Source;
use sitegate_sans_io::FencePump;
use sitegate_sans_io::fence::ClientId;
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::access::{Peer, Rights};
use super::announcer::Announcer;
use super::clients::Clients;
use super::clusters::Clusters;
use super::completion::{COMPLETIONS_MAX, Completion};
use super::connection::{Line, OUT_BYTES_MAX, Outbox};
use super::core::{Core, Writers};
use super::failed_tests::FailedTests;
use super::findings::Findings;
use super::history::History;
use super::machine::Machine;
use super::monitor::Monitor;
use super::node_role::NodeRole;
use super::plans::Plans;
use super::queries::Queries;
use super::readiness::Readiness;
use super::requester::Requester;
use super::resets::Resets;
use super::review::Review;
use super::roll::SeatRoll;
use super::room::Room;
use super::runs::Runs;
use super::site_name::SiteName;
use super::status_checks::StatusChecks;
use crate::containment::Containment;
use crate::journal::Journal;
use crate::programs::{Accounts, Places, Programs};
use crate::publisher::Publisher;
use crate::reboot::Restarter;
use crate::records::Records;
use crate::store::Store;
use crate::watchdog::WatchdogControl;

pub(super) fn core(dir: &Path, text: &str, restarter: Restarter) -> (Core, mpsc::Receiver<Completion>) {
    let config = parse(&Source::new("fenced.toml", text), &crate::backends::registry()).unwrap();
    let schedules =
        config.resources.iter().map(|(n, r)| (n.clone(), r.plan.schedule(config.kill_within))).collect();
    let deadman = Deadman::recover(leases::now(), 1, schedules, [].into(), &Leases::new());
    let containment = Containment::set_up(&ContainmentChoice::Tree, dir, dir).unwrap();
    let (leases, kill_within) = (dir.join(leases::FILE_NAME), config.kill_within);
    let setup = ClusterSetup {
        config_file: dir.join("fenced.toml"),
        leases: leases.clone(),
        roster: config.roster.clone(),
        is_seat: true,
        notify: Arc::new(|_| {}),
    };
    let clusters = Clusters::join(&config.backends, &setup);
    let programs = Programs {
        containment,
        leases,
        kill_within,
        places: Places::default(),
        accounts: Accounts::load(dir),
    };
    let (done, ends) = mpsc::channel(COMPLETIONS_MAX);
    let mut findings = Findings::default();
    let core = Core {
        pump: FencePump::new(deadman),
        clients: Clients::new(),
        queries: Queries::default(),
        history: History::new([]),
        runs: Runs::new(programs, done),
        records: Records::new(),
        status_checks: StatusChecks::new(),
        site_checks: super::site_checks::SiteChecks::new(&dir.join("fenced.toml")),
        plan_tries: super::plan_try::PlanTries::default(),
        monitor: Monitor::default(),
        announcer: Announcer::default(),
        failed_tests: FailedTests::load(dir, &mut findings),
        readiness: Readiness::default(),
        resets: Resets::load(dir, "this boot", &mut findings),
        room: Room::default(),
        review: Review::new(&dir.join("fenced.toml")),
        findings,
        testing: Arc::new(Semaphore::new(1)),
        machine: Machine {
            boot_id: "this boot".to_owned(),
            restarted: BTreeMap::new(),
            restarter,
            role: NodeRole::read(dir, dir, &config.roster).unwrap(),
        },
        clusters,
        roll: SeatRoll::open(&config),
        watchdog: WatchdogControl::new(dir, "this boot", config.watchdog.clone()),
        site: SiteName::new(None, dir),
        plans: Plans::new(config),
    };
    (core, ends)
}

pub(super) fn writers(dir: &Path, journal: Journal) -> Writers {
    let publisher = Publisher::start(dir.join(leases::FILE_NAME), "this boot".to_owned()).unwrap();
    Writers { store: Store::start(Ok(journal), dir.into()).unwrap(), publisher }
}

/// Connects a client with all rights, and returns the lines that it is sent.
pub(super) fn connect(core: &mut Core, client: ClientId) -> mpsc::Receiver<Line> {
    let (outbox, told) = Outbox::new(Arc::new(Semaphore::new(OUT_BYTES_MAX)));
    let peer = Peer { uid: 0, process: None, rights: Rights::Everything };
    core.clients.connected(client, peer, outbox, oneshot::channel().0);
    told
}

/// Orders a fence as an anonymous client.
pub(super) fn fence(core: &mut Core, resource: &Name, token: Token) {
    let nobody = Requester::new(ClientId(0), None);
    core.pump.fence(leases::now(), nobody, resource.clone(), token, Reason::not_receipted());
}

/// Carries out the pending orders, including those that wait for the leases to be published.
pub(super) async fn publish(core: &mut Core, writers: &mut Writers) {
    core.carry_out(writers);
    core.published(writers.publisher.outcomes.recv().await.unwrap());
    core.carry_out(writers);
}

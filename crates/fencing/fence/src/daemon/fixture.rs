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

use super::configuration::plans::Plans;
use super::configuration::review::Review;
use super::core::{Core, Writers};
use super::host::clusters::Clusters;
use super::host::machine::Machine;
use super::host::node_role::NodeRole;
use super::host::resets::Resets;
use super::host::roll::SeatRoll;
use super::host::site_name::SiteName;
use super::socket::access::{Peer, Rights};
use super::socket::clients::Clients;
use super::socket::connection::{Line, OUT_BYTES_MAX, Outbox};
use super::socket::findings::Findings;
use super::socket::history::History;
use super::socket::queries::Queries;
use super::socket::requester::Requester;
use super::supervision::announcer::Announcer;
use super::supervision::failed_starts::FailedStarts;
use super::supervision::failed_tests::FailedTests;
use super::supervision::monitor::Monitor;
use super::supervision::readiness::Readiness;
use super::supervision::room::Room;
use super::supervision::status_checks::StatusChecks;
use super::work::completion::{COMPLETIONS_MAX, Completion};
use super::work::runs::Runs;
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
    let leases = dir.join(leases::FILE_NAME);
    let kill_within = config.kill_within;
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
        site_checks: super::supervision::site_checks::SiteChecks::new(&dir.join("fenced.toml")),
        plan_tries: super::supervision::plan_try::PlanTries::default(),
        facts: crate::daemon::supervision::facts::Collector::default(),
        catch_ups: super::supervision::catch_up::CatchUps::default(),
        monitor: Monitor::default(),
        announcer: Announcer::default(),
        failed_starts: FailedStarts::load(dir, &mut findings),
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

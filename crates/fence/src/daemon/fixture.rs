//! A core for tests: with nothing in its directory, and whatever configuration.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use sitegate_deadman::{Deadman, Leases};
use sitegate_fence_client::wire::{Name, Reason, Token};
use sitegate_host::diagnostic::Source;
use sitegate_sans_io::FencePump;
use sitegate_sans_io::fence::ClientId;
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::access::{Peer, Rights};
use super::asker::Asker;
use super::core::{Core, Writers};
use super::ends::{Done, ENDS_MAX};
use super::history::History;
use super::looks::Looks;
use super::machine::Machine;
use super::part::Part;
use super::plans::Plans;
use super::readers::Readers;
use super::runs::Runs;
use super::session::{Line, OUT_BYTES_MAX, Outbox};
use super::sessions::Sessions;
use super::site_name::SiteName;
use crate::config::{Config, ContainmentChoice};
use crate::containment::Containment;
use crate::journal::Journal;
use crate::leases;
use crate::pacemaker::Cluster;
use crate::programs::{Places, Programs};
use crate::publisher::Publisher;
use crate::reboot::Restarter;
use crate::records::Records;
use crate::store::Store;
use crate::watchdog::Guard;

pub(super) fn core(dir: &Path, text: &str, restarter: Restarter) -> (Core, mpsc::Receiver<Done>) {
    let config = Config::from_source(&Source::new("fenced.toml", text)).unwrap();
    let schedules =
        config.resources.iter().map(|(n, r)| (n.clone(), r.plan.schedule(config.kill_within))).collect();
    let deadman = Deadman::recover(leases::now(), 1, schedules, [].into(), &Leases::new());
    let containment = Containment::set_up(&ContainmentChoice::Tree, dir, dir).unwrap();
    let (leases, kill_within) = (dir.join(leases::FILE_NAME), config.kill_within);
    let cluster = Cluster::start(leases.clone(), config.roster.clone(), "acme", true, Box::new(|_| {}));
    let programs = Programs { containment, leases, kill_within, places: Places::default() };
    let (done, ends) = mpsc::channel(ENDS_MAX);
    let core = Core {
        pump: FencePump::new(deadman),
        sessions: Sessions::new(),
        readers: Readers::default(),
        history: History::new([]),
        runs: Runs::new(programs, done),
        records: Records::new(),
        looks: Looks::new(),
        machine: Machine {
            boot_id: "this boot".to_owned(),
            restarted: BTreeMap::new(),
            restarter,
            part: Part::read(dir, dir, &config.roster).unwrap(),
        },
        cluster,
        watchdog: Guard::new(dir, "this boot", config.watchdog.clone()),
        site: SiteName::new(None, dir),
        plans: Plans::new(config),
    };
    (core, ends)
}

pub(super) fn writers(dir: &Path, journal: Journal) -> Writers {
    let publisher = Publisher::start(dir.join(leases::FILE_NAME), "this boot".to_owned()).unwrap();
    Writers { store: Store::start(Ok(journal)).unwrap(), publisher }
}

/// Somebody connects who may do everything; gives what he is told.
pub(super) fn connect(core: &mut Core, client: ClientId) -> mpsc::Receiver<Line> {
    let (outbox, told) = Outbox::new(Arc::new(Semaphore::new(OUT_BYTES_MAX)));
    let peer = Peer { uid: 0, process: None, rights: Rights::Everything };
    core.sessions.connected(client, peer, outbox, oneshot::channel().0);
    told
}

/// Somebody orders a fence.
pub(super) fn fence(core: &mut Core, resource: &Name, token: Token) {
    let nobody = Asker::new(ClientId(0), None);
    core.pump.fence(leases::now(), nobody, resource.clone(), token, Reason::not_receipted());
}

/// Does what is to be done, with what waits for the leases.
pub(super) async fn publish(core: &mut Core, writers: &mut Writers) {
    core.carry_out(writers);
    core.published(writers.publisher.outcomes.recv().await.unwrap());
    core.carry_out(writers);
}

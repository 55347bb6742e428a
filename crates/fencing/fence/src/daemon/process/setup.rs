//! The daemon's start: directories, locks, and the state that the last process left.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use sitegate_backend::cluster::{ClusterSetup, Notify};
use sitegate_backend::config::{Config, ContainmentChoice, Resource};
use sitegate_backend::leases;
use sitegate_deadman::{Deadman, Leases, Record, State};
use sitegate_fence_client::wire::{Name, Receipt, Token};
use sitegate_host::causes::with_causes;
use sitegate_host::clock::boot_id;
use sitegate_host::durable::DurableError;
use sitegate_host::lock::{LockError, LockFile};
use sitegate_host::modes::{self, PRIVATE_DIRECTORY, PUBLIC_DIRECTORY};
use sitegate_host::spawn::check_kernel;
use sitegate_sans_io::FencePump;
use tokio::sync::{Semaphore, mpsc};
use tracing::{error, info, warn};

use super::error::DaemonError;
use super::files::correct_modes;
use super::open_files::raise_open_files;
use crate::containment::{Containment, ContainmentError};
use crate::daemon::configuration::restart::plans_at_start;
use crate::daemon::configuration::review::Review;
use crate::daemon::core::{Core, Writers};
use crate::daemon::host::clusters::Clusters;
use crate::daemon::host::machine::Machine;
use crate::daemon::host::node_role::{NodeRole, restarted};
use crate::daemon::host::resets::Resets;
use crate::daemon::host::roll::SeatRoll;
use crate::daemon::host::site_name::SiteName;
use crate::daemon::socket::clients::Clients;
use crate::daemon::socket::findings::Findings;
use crate::daemon::socket::history::History;
use crate::daemon::socket::queries::Queries;
use crate::daemon::supervision::announcer::Announcer;
use crate::daemon::supervision::failed_starts::FailedStarts;
use crate::daemon::supervision::failed_tests::FailedTests;
use crate::daemon::supervision::monitor::Monitor;
use crate::daemon::supervision::readiness::Readiness;
use crate::daemon::supervision::room::Room;
use crate::daemon::supervision::status_checks::StatusChecks;
use crate::daemon::work::completion::{COMPLETIONS_MAX, Completion};
use crate::daemon::work::runs::{Runs, for_sweeper};
use crate::guard::LOCK_FILE;
use crate::journal::{self, Journal, Loaded};
use crate::programs::{Accounts, Places, Programs};
use crate::publisher::Publisher;
use crate::reboot::{Restarter, restart_machine};
use crate::records::Records;
use crate::store::{Store, Unwritable};
use crate::watchdog::WatchdogControl;

pub(crate) fn set_up(
    config: Config,
    path: &Path,
) -> Result<(Locks, Core, Writers, mpsc::Receiver<Completion>), DaemonError> {
    crate::guard::relieve_stand_in(&config.runtime_dir);
    let runtime = take(&config.runtime_dir, PUBLIC_DIRECTORY)?;
    if let Err(error) = crate::accepted::note_directories(path, &config) {
        info!(
            "a later change of runtime-dir will not be detected, so make it only while nothing is armed: {error}"
        );
    }
    correct_modes(&config);
    for backend in config.backends.entries().filter(|backend| config.uses(backend.descriptor().name)) {
        backend.prepare();
    }
    let boot_id = boot_id().map_err(DaemonError::machine("read the boot id"))?;
    let mut role = NodeRole::read(&config.runtime_dir, &config.state_dir, &config.roster)?;
    let leases_file = config.runtime_dir.join(leases::FILE_NAME);
    let leases = leases::read(&leases_file, &boot_id).unwrap_or_else(|error| {
        error!("fencing all armed tickets, because the leases cannot be read: {}", with_causes(&error));
        Leases::new()
    });
    let Opened { lock, loaded, journal, store_failed } = open_state(&config, &leases, &boot_id, &mut role)?;
    let open = loaded.records.iter().filter(|(_, record)| record.open.is_some());
    let open: BTreeSet<Name> = open.map(|(name, _)| name.clone()).collect();
    let containment = contain(&config, !open.is_empty())?;
    info!(containment = containment.name(), resources = config.resources.len(), "starting");

    let mut restarted = restarted(&loaded.boots, &boot_id);
    restarted.append(&mut role.restarted);
    let armed_in = open.iter().filter_map(|name| Some(loaded.boots.get(name)?.1.to_string())).collect();
    let mut plans = plans_at_start(config, path, &open, &armed_in);
    plans.boots = armed_in;
    plans.boots.insert(boot_id.clone());
    let (records, forgotten) = known_records(loaded.records, &mut plans.config.resources);
    plans.forgotten = forgotten;
    let config = &plans.config;
    let schedules = config
        .resources
        .iter()
        .map(|(name, r)| (name.clone(), r.plan.schedule(config.kill_within)))
        .collect();
    let deadman = Deadman::recover(leases::now(), config.concurrency.get(), schedules, records, &leases);

    let mut pump = FencePump::new(deadman);
    if let Some(why) = store_failed {
        pump.fail_store(why.to_string());
    }

    raise_open_files(config);
    let kill_within = for_sweeper(config.kill_within);
    let places = Places::default();
    let accounts = Accounts::load(&config.state_dir);
    accounts.refresh(config.users());
    let programs = Programs { containment, leases: leases_file.clone(), kill_within, places, accounts };
    crate::programs::follow_inherited(programs.containment.clone());
    let thread = || DaemonError::machine("start a thread");
    let store = Store::start(journal, config.state_dir.clone()).map_err(thread())?;
    let publisher = Publisher::start(leases_file.clone(), boot_id.clone()).map_err(thread())?;
    let restarter = Restarter::start(restart_machine).map_err(thread())?;
    let (done, ends) = mpsc::channel(COMPLETIONS_MAX);
    let told = done.clone();
    // If the queue is full, the cluster's next poll reports the event again.
    let notify: Notify = Arc::new(move |event| drop(told.try_send(Completion::Cluster(event))));
    let setup = ClusterSetup {
        config_file: path.to_path_buf(),
        leases: leases_file,
        roster: config.roster.clone(),
        is_seat: role.is_seat,
        notify,
    };
    let clusters = Clusters::join(&config.backends, &setup);
    let watchdog = WatchdogControl::new(&config.runtime_dir, &boot_id, config.watchdog.clone());
    let mut findings = Findings::default();
    let mut core = Core {
        pump,
        clients: Clients::new(),
        queries: Queries::default(),
        history: History::new(loaded.receipts),
        runs: Runs::new(programs, done),
        records: Records::new(),
        status_checks: StatusChecks::new(),
        site_checks: crate::daemon::supervision::site_checks::SiteChecks::new(path),
        plan_tries: crate::daemon::supervision::plan_try::PlanTries::default(),
        facts: crate::daemon::supervision::facts::Collector::default(),
        catch_ups: crate::daemon::supervision::catch_up::CatchUps::default(),
        monitor: Monitor::default(),
        announcer: Announcer::default(),
        failed_starts: FailedStarts::load(&config.state_dir, &mut findings),
        failed_tests: FailedTests::load(&config.state_dir, &mut findings),
        readiness: Readiness::default(),
        resets: Resets::load(&config.state_dir, &boot_id, &mut findings),
        room: Room::default(),
        review: Review::new(path),
        findings,
        testing: Arc::new(Semaphore::new(1)),
        machine: Machine { boot_id, restarted, restarter, role },
        clusters,
        roll: SeatRoll::open(config),
        watchdog,
        site: SiteName::new(config.site.clone(), &config.state_dir),
        plans,
    };
    if core.is_idle() {
        core.watchdog.try_out().map_err(DaemonError::Watchdog)?;
    }
    resume(&mut core, &leases);
    Ok((Locks { _state: lock, _runtime: runtime }, core, Writers { store, publisher }, ends))
}

/// Brings the parts around the pump in line with what was recovered.
fn resume(core: &mut Core, leases: &Leases) {
    core.resume_watchdog(leases);
    core.reconcile_findings();
    core.clusters.set_site(core.site.get().as_ref());
    core.clusters.set_tickets(&core.plans.config);
    for (name, view) in core.pump.deadman().views() {
        core.clusters.set_token(name, token_of(&view.state));
        core.roll.note_lease(name, &core.plans.config, &core.pump);
    }
}

/// The token under which a resource is armed or being fenced.
const fn token_of(state: &State) -> Option<Token> {
    match state {
        State::Unarmed => None,
        State::Arming { token, .. } | State::Armed { token, .. } | State::Fencing { token, .. } => {
            Some(*token)
        }
    }
}

/// The locks that the daemon holds while it runs.
#[derive(Debug)]
pub(crate) struct Locks {
    /// `None` if the state directory cannot be used, but armed resources must still be fenced.
    _state: Option<LockFile>,
    _runtime: LockFile,
}

/// The state directory, as far as it can be used.
struct Opened {
    lock: Option<LockFile>,
    loaded: Loaded,
    /// The journal, or why it must not be replaced.
    journal: Result<Journal, Unwritable>,
    store_failed: Option<Unwritable>,
}

/// Opens the stored state. An unusable disk ends the start, unless a resource is armed or being fenced:
/// fencing it without receipts is better than not running.
fn open_state(
    config: &Config,
    leases: &Leases,
    boot_id: &str,
    role: &mut NodeRole,
) -> Result<Opened, DaemonError> {
    let mut trouble: Option<DaemonError> = None;
    let lock = match take(&config.state_dir, PRIVATE_DIRECTORY) {
        Ok(lock) => Some(lock),
        Err(held @ DaemonError::Locked(LockError::Held { .. })) => return Err(held),
        Err(error) => {
            trouble = Some(error);
            None
        }
    };
    let mut loaded = journal::load(&config.state_dir).unwrap_or_else(|error| {
        let is_later = error.source.kind() == std::io::ErrorKind::InvalidData;
        trouble.get_or_insert(error.into());
        if is_later { after_later_version(config, leases) } else { Loaded::empty() }
    });
    amend(&mut loaded, config, leases);
    if config.roster.is_shared() {
        role.rejoin(&mut loaded, leases, boot_id);
    }
    role.amend(&mut loaded);
    let may_retry = trouble.is_none() && !role.has_changed();
    let journal = match trouble {
        None => Journal::begin(&config.state_dir, &loaded, boot_id)
            .and_then(|journal| role.amended().map(|()| journal))
            .map_err(DaemonError::from),
        Some(error) => Err(error),
    };
    let (journal, store_failed) = match journal {
        Ok(journal) => (Ok(journal), None),
        Err(error) if loaded.records.values().all(|record| record.open.is_none()) => return Err(error),
        Err(error) => {
            let why = Unwritable::because(&error);
            let restart = if may_retry { "" } else { " and restart sitegate-fenced" };
            error!(
                "THE STATE CANNOT BE WRITTEN: armed tickets are still renewed and fenced, but this site can neither arm tickets nor write receipts; fix the disk{restart}: {why}"
            );
            let journal = may_retry.then(|| Journal::unwritten(&config.state_dir, &loaded, boot_id));
            (journal.ok_or_else(|| why.clone()), Some(why))
        }
    };
    Ok(Opened { lock, loaded, journal, store_failed })
}

/// Sets up containment. If control groups are required and unusable, the start ends, unless a resource is
/// armed or being fenced: the groups of earlier daemons are still searched. The same holds for a kernel that
/// cannot run programs, on which the levels `reboot` and `watchdog` still work.
fn contain(config: &Config, open: bool) -> Result<Containment, DaemonError> {
    match check_kernel() {
        Err(error) if open => error!("ONLY `reboot` AND `watchdog` CAN FENCE THE ARMED TICKETS: {error}"),
        checked => checked?,
    }
    let set_up = |choice| Containment::set_up(choice, &config.state_dir, &config.runtime_dir);
    match set_up(&config.containment) {
        Err(error @ (ContainmentError::Cgroup { .. } | ContainmentError::NoCgroups)) if open => {
            error!(
                "NO CONTROL GROUPS: using process trees, so that armed tickets can still be fenced: {}",
                with_causes(&error)
            );
            Ok(set_up(&ContainmentChoice::Tree)?)
        }
        done => Ok(done?),
    }
}

fn take(directory: &Path, mode: u32) -> Result<LockFile, DaemonError> {
    modes::prepare_directory(directory, mode).map_err(DurableError::on("create the directory", directory))?;
    Ok(LockFile::acquire(&directory.join(LOCK_FILE))?)
}

/// Stands in for a journal of a later format. If that version has run during this boot, it may have left
/// anything running, so every resource counts as armed: it is fenced unless its lease stands.
fn after_later_version(config: &Config, leases: &Leases) -> Loaded {
    let mut loaded = Loaded { missing: false, ..Loaded::empty() };
    if config.runtime_dir.join(leases::FILE_NAME).exists() {
        for resource in config.resources.keys() {
            let token = leases.get(resource).map_or(Token(0), |lease| lease.token);
            loaded.records.entry(resource.clone()).or_default().open = Some(token);
        }
    }
    loaded
}

/// Fills the gaps of a missing or damaged journal. A resource that may have been armed counts as armed: it is
/// fenced, or continues if its lease is still valid.
fn amend(loaded: &mut Loaded, config: &Config, leases: &Leases) {
    if loaded.missing {
        info!("creating a new journal in {}", config.state_dir.display());
    }
    if loaded.torn {
        warn!(
            "the journal's last line was incomplete: it was being written when the machine or the daemon went down"
        );
    }
    for (resource, lease) in leases {
        let record = loaded.records.entry(resource.clone()).or_default();
        if record.open.is_none() && lease.token > receipted(record) {
            error!(ticket = %resource, token = lease.token.0, "the journal has no record of this armed ticket: the state was lost");
            record.open = Some(lease.token);
        }
    }
    if let Some(what) = &loaded.corrupt {
        error!("THE JOURNAL IS DAMAGED; fencing every ticket without a valid lease: {what}");
        for resource in config.resources.keys() {
            let record = loaded.records.entry(resource.clone()).or_default();
            let token = *record.open.get_or_insert(receipted(record));
            // A lost record can only be from the boot in which the journal was begun. If that was an earlier
            // boot, the machine has rebooted since. Without this rule, a disk that takes no writes would
            // cause a reboot at every start.
            let armed_here = leases.get(resource).is_some_and(|lease| lease.token == token);
            if let Some(begun) = loaded.begun.as_deref().filter(|_| !armed_here) {
                loaded.boots.insert(resource.clone(), (token, begun.into()));
            }
        }
    }
}

fn receipted(record: &Record) -> Token {
    record.receipt.as_ref().map_or(Token(0), |receipt| receipt.token)
}

/// The records of configured resources, and the receipts of others. A resource that is open but no longer
/// configured must not be forgotten, so it gets a plan that fails with an explanation.
fn known_records(
    records: BTreeMap<Name, Record>,
    resources: &mut BTreeMap<Name, Resource>,
) -> (BTreeMap<Name, Record>, BTreeMap<Name, Arc<Receipt>>) {
    let mut known = BTreeMap::new();
    let mut forgotten = BTreeMap::new();
    for (name, record) in records {
        if !resources.contains_key(&name) {
            if record.open.is_none() {
                forgotten.extend(record.receipt.map(|receipt| (name, receipt)));
                continue;
            }
            error!(ticket = %name, "the ticket was armed or being fenced, but is no longer in fenced.toml: put it back and reload");
            resources.insert(name.clone(), crate::daemon::configuration::removed::resource());
        }
        known.insert(name, record);
    }
    (known, forgotten)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use sitegate_backend::leases::fixture::lease;
    use sitegate_fence_client::wire::{Activity, Boot, Deadline, Raw};
    use sitegate_host::diagnostic::Source;

    use super::*;

    fn name(name: &str) -> Name {
        Name::new(name).unwrap()
    }

    fn config() -> Config {
        let text = "[resource.a]\nfence = []\nunfenced = true\n[resource.b]\nfence = []\nunfenced = true\n";
        sitegate_backend::config::parse(
            &Source::new("fenced.toml", text),
            &sitegate_backend::drivers::registry(),
        )
        .unwrap()
    }

    fn loaded(records: &[(&str, Option<Token>)], corrupt: bool) -> Loaded {
        let records =
            records.iter().map(|(n, open)| (name(n), Record { open: *open, receipt: None })).collect();
        Loaded { records, missing: false, corrupt: corrupt.then(|| "line 2".to_owned()), ..Loaded::empty() }
    }

    #[test]
    fn only_another_boot_is_a_restart() {
        let boots = [("a", "this boot"), ("b", "the last")];
        let boots = boots.map(|(n, boot)| (name(n), (Token(7), boot.into()))).into();
        assert_eq!(restarted(&boots, "this boot"), [(name("b"), Token(7))].into());
    }

    #[test]
    fn lease_file_restores_an_arming_whose_record_is_lost() {
        let mut state = loaded(&[], false);
        amend(&mut state, &config(), &leases(Token(7)));
        assert_eq!(state.records[&name("a")].open, Some(Token(7)));
        assert!(!state.records.contains_key(&name("b")));
    }

    #[test]
    fn after_damage_everything_counts_as_armed() {
        let mut state = loaded(&[("a", Some(Token(5)))], true);
        amend(&mut state, &config(), &Leases::new());
        assert_eq!(state.records[&name("a")].open, Some(Token(5)));
        assert_eq!(state.records[&name("b")].open, Some(Token(0)));
    }

    #[test]
    fn a_damaged_journal_on_a_disk_that_takes_no_write_restarts_the_machine_once() {
        let dir = tempfile::tempdir().unwrap();
        let config = Config { state_dir: dir.path().to_path_buf(), ..config() };
        Journal::begin(dir.path(), &loaded(&[("a", Some(Token(5)))], false), "the first boot").unwrap();
        let path = dir.path().join(journal::FILE_NAME);
        let text = fs::read_to_string(&path).unwrap();
        fs::write(&path, text.replace("\"open\":5", "\"open\":6") + "\n").unwrap();
        // Blocks the path of the new journal's temporary file.
        fs::create_dir(path.with_extension("new")).unwrap();
        for (boot, has_restarted) in [("the first boot", false), ("the second", true), ("the third", true)] {
            let mut role = NodeRole::read(dir.path(), dir.path(), &config.roster).unwrap();
            let Opened { loaded, store_failed, .. } =
                open_state(&config, &Leases::new(), boot, &mut role).unwrap();
            assert!(store_failed.is_some() && loaded.corrupt.is_some());
            assert!(loaded.records.values().all(|record| record.open.is_some()));
            let restarted = restarted(&loaded.boots, boot);
            assert_eq!(restarted.len(), if has_restarted { 2 } else { 0 }, "{boot}: {restarted:?}");
        }
    }

    #[test]
    fn arming_from_this_boot_does_not_count_as_rebooted_after_journal_damage() {
        let begun = Some("an earlier boot".to_owned());
        let mut state = Loaded { begun, ..loaded(&[], true) };
        amend(&mut state, &config(), &leases(Token(7)));
        assert_eq!(restarted(&state.boots, "this boot").into_keys().collect::<Vec<_>>(), [name("b")]);
    }

    #[test]
    fn armed_resource_missing_from_the_configuration_is_kept() {
        let mut resources = config().resources;
        let state = loaded(&[("gone", Some(Token(5))), ("over", None), ("a", None)], false);
        let (known, _) = known_records(state.records, &mut resources);
        assert_eq!(known.keys().collect::<Vec<_>>(), [&name("a"), &name("gone")]);
        assert!(crate::daemon::configuration::removed::is_removed(&resources[&name("gone")].plan));
        assert!(!resources.contains_key(&name("over")));
    }

    fn leases(token: Token) -> Leases {
        let deadline = Deadline { boot: Boot(u64::MAX), raw: Raw(u64::MAX) };
        Leases::from([(name("a"), lease(token, Activity::Started, deadline))])
    }
}

//! Stops a unit and its members, gracefully or by force.
//!
//! A fence runs in idempotent rounds. Each round looks the members up again, queues their stops, and kills
//! what is left in their control groups, except for stop commands. A queued stop cancels a queued start and
//! ends automatic restarts. Control groups are remembered across rounds, because systemd no longer reports
//! the group of a unit that is down.
//!
//! The fence ends when two consecutive rounds find nothing. PID 1 serves its connections in turn, so before
//! it answers the second round, it has seen every request of a `start` that was killed. The fence has
//! succeeded if the ledger then has proof for each unit.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use sitegate_backend::Verb;
use sitegate_host::causes::with_causes;
use tokio::time::{Instant, sleep, timeout_at};

use super::call::{Call, POLL};
use super::error::SystemdError;
use super::exiting::{Processes, are_only_exiting};
use super::groups::{self, at, populated};
use super::ledger::Ledger;
use super::manager::Manager;
use super::members::{Snapshot, Table, Unit};
use super::skipped::{Progress, Skipped};
use super::{defects, first_kill, ticket};

mod kill;

use kill::{Kill, Phase};

/// How many rounds in a row have to find nothing.
const QUIET_ROUNDS: u32 = 2;
/// How long systemd may fail to answer. This is longer than a re-execution of systemd or a restart of the
/// bus, and far shorter than the limit of a slow stop.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// Stops the units gracefully, and kills nothing. The ticket's file is removed last, because `ExecStop=` may
/// need the token.
///
/// # Errors
/// Names the units that still run at the time limit, or why that is unknown.
pub(super) async fn stop(call: &Call, tickets: &Path, until: Instant) -> Result<String, SystemdError> {
    let members = Stopping::new(call, tickets).carry_through(until).await?;
    release(call, tickets)?;
    Ok(format!("stopped {members}"))
}

/// Ensures that no member runs or is about to. Without the ticket's file nothing starts again, but a stop
/// command cannot run either if that file is the unit's `EnvironmentFile=`. So the file exists only while
/// such commands are due.
///
/// # Errors
/// Names the units that still run at the time limit, or why that is unknown.
pub(super) async fn fence(call: &Call, tickets: &Path, until: Instant) -> Result<String, SystemdError> {
    let mut stopping = Stopping::new(call, tickets);
    if !stopping.ledger.owes_teardown() {
        // Each round does this again, and reports a failure.
        let _ = ticket::withdraw(tickets, &call.resource);
    }
    first_kill::kill(call, tickets, &stopping.ledger.open());
    let members = stopping.carry_through(until).await.inspect_err(|_| {
        // The level has failed already.
        let _ = ticket::withdraw(tickets, &call.resource);
    })?;
    release(call, tickets)?;
    Ok(if stopping.are_exiting {
        format!(
            "{members}: all units are down or stopping, no stop command failed, and their last processes are killed and exiting"
        )
    } else {
        format!(
            "{members}: systemd reports all units down with no job queued and no stop command failed, and their control groups are empty"
        )
    })
}

/// Removes the ticket's file, unless the stop commands of another unit may still need it.
fn release(call: &Call, tickets: &Path) -> Result<(), SystemdError> {
    if call.is_partial { Ok(()) } else { Ok(ticket::release(tickets, &call.resource)?) }
}

/// The state of a stop or fence across its rounds.
#[derive(Debug)]
struct Stopping<'a> {
    call: &'a Call,
    tickets: &'a Path,
    began: Instant,
    ledger: Ledger,
    /// Why the ledger could not be read. The units that systemd knows of are still stopped.
    ledger_error: Option<SystemdError>,
    skipped: Skipped,
    /// The members that any round has found.
    seen: Vec<String>,
    /// Every control group that a member has had, by unit.
    groups: BTreeMap<String, BTreeSet<String>>,
    /// Whether the last round has found nothing but [exiting processes](are_only_exiting).
    are_exiting: bool,
}

/// The findings of one round.
#[derive(Debug, Default)]
struct Round {
    /// The units and processes that are still up.
    left: Vec<String>,
    /// Why there will be no proof even once everything is down.
    unproven: Vec<String>,
}

impl<'a> Stopping<'a> {
    fn new(call: &'a Call, tickets: &'a Path) -> Self {
        let loaded = Ledger::load(tickets, &call.resource);
        let ledger_error = loaded.as_ref().err().cloned();
        let began = Instant::now();
        let ledger = loaded.unwrap_or_default();
        let skipped = Skipped::default();
        Self {
            call,
            tickets,
            began,
            ledger,
            ledger_error,
            skipped,
            seen: Vec::new(),
            groups: BTreeMap::new(),
            are_exiting: false,
        }
    }

    /// Runs rounds until nothing is left, and returns the stopped units.
    async fn carry_through(&mut self, until: Instant) -> Result<String, SystemdError> {
        let mut manager = None;
        let mut quiet = 0;
        let mut why = None;
        let mut answered = Instant::now();
        while Instant::now() < until.min(answered + SILENCE_MAX) {
            let round = async {
                let mut connected = match manager.take() {
                    Some(connected) => connected,
                    None => Manager::connect(self.call).await?,
                };
                // A connection that fails is not used again.
                let round = self.round(&mut connected).await?;
                manager = Some(connected);
                Ok::<_, SystemdError>(round)
            };
            let ended = timeout_at(until.min(answered + SILENCE_MAX), round).await;
            if matches!(ended, Ok(Ok(_))) {
                answered = Instant::now();
            }
            match ended {
                Err(_) => {
                    return Err(
                        why.map_or(SystemdError::Silent, |why| SystemdError::FellSilent(Box::new(why)))
                    );
                }
                Ok(Err(failed)) => (quiet, why) = (0, Some(failed)),
                Ok(Ok(Round { left, unproven })) if left.is_empty() => {
                    quiet += 1;
                    if quiet == QUIET_ROUNDS {
                        return if unproven.is_empty() {
                            Ok(self.seen.join(", "))
                        } else {
                            Err(SystemdError::Units(unproven))
                        };
                    }
                }
                Ok(Ok(Round { left, unproven })) => {
                    quiet = 0;
                    why = Some(SystemdError::Units([left, unproven].concat()));
                }
            }
            sleep(POLL).await;
        }
        Err(why.unwrap_or(SystemdError::Silent))
    }

    /// One round: takes a snapshot, queues stops, kills, and reports what is left.
    async fn round(&mut self, manager: &mut Manager<'_>) -> Result<Round, SystemdError> {
        let snapshot = self.snapshot(manager).await?;
        let table = &snapshot.table;
        let up: Vec<&Unit> =
            self.seen.iter().map(|name| &table[name]).filter(|unit| !unit.is_down()).collect();
        for unit in &up {
            self.ledger.observe(unit);
            if unit.teardown.is_needed() {
                manager.keep_loaded(&unit.id).await;
            }
        }
        // Saved before systemd can forget anything, and again below, where a failure counts.
        let _ = self.save();
        let is_fence = self.call.verb == Verb::Fence;
        let phase = Phase::after(self.began.elapsed(), self.call.within);
        let mut round = Round::default();
        if is_fence {
            let is_due = up.iter().any(|unit| !unit.teardown.commands.is_empty())
                || self.seen.iter().any(|name| self.ledger.is_due(name, &table[name]));
            let change = if is_due { ticket::restore } else { ticket::withdraw };
            round
                .left
                .extend(change(self.tickets, &self.call.resource).err().map(|error| with_causes(&error)));
        }
        let waiting = if phase == Phase::Patient { waiting_for_starts(&up) } else { BTreeSet::new() };
        let mut refused = Vec::new();
        for unit in up.iter().filter(|unit| !waiting.contains(&unit.id)) {
            // Some may only be stopped with others (RefuseManualStop=), and the next round shows whether that
            // worked.
            refused.extend(manager.stop(&unit.id).await.err().map(|error| error.to_string()));
        }
        super::shutdown::unblock(manager, &up).await;
        if is_fence {
            for name in self.groups.keys().filter(|name| !waiting.contains(*name)) {
                self.kill(manager, name, Kill::of(&table[name], phase)).await?;
            }
        }
        // A later part of the level may need the processes to be gone, so the fence waits for that as long as it safely can.
        let is_late = is_fence && phase > Phase::Patient && !self.call.is_partial;
        let processes = |unit: &Unit| Processes::of(unit, self.groups.get(&unit.id).into_iter().flatten());
        let units = Vec::from_iter(self.seen.iter().map(|name| &table[name]));
        // An accepted stop has replaced any other job.
        self.are_exiting = is_late && refused.is_empty() && are_only_exiting(&snapshot, &units, processes);
        self.judge(manager, &snapshot, &mut round).await;
        if !round.left.is_empty() {
            round.left.extend(refused);
        }
        Ok(round)
    }

    /// The current members, and those that earlier rounds have seen.
    async fn snapshot(&mut self, manager: &Manager<'_>) -> Result<Snapshot, SystemdError> {
        let started = if self.call.is_partial { Vec::new() } else { self.ledger.open() };
        let mut snapshot = manager.snapshot(&started).await?;
        for name in &snapshot.found.all {
            if !self.seen.contains(name) {
                self.seen.push(name.clone());
            }
        }
        for name in &self.seen {
            if !snapshot.table.contains_key(name) {
                snapshot.table.insert(name.clone(), manager.unit(name).await?);
            }
            let Unit { cgroup, .. } = &snapshot.table[name];
            if !matches!(cgroup.as_str(), "" | "/") {
                self.groups.entry(name.clone()).or_default().insert(cgroup.clone());
            }
        }
        Ok(snapshot)
    }

    /// Kills through systemd, which finds a main process in any group, and through the kernel, which no
    /// process escapes by forking. The control groups then show the result.
    async fn kill(&self, manager: &Manager<'_>, name: &str, kill: Kill) -> Result<(), SystemdError> {
        let full: Vec<&String> =
            self.groups[name].iter().filter(|group| !matches!(populated(group), Ok(false))).collect();
        match kill {
            _ if full.is_empty() => {}
            Kill::Nothing => {}
            Kill::Container => full.into_iter().for_each(|group| groups::kill_containers(group)),
            Kill::All => {
                let _ = manager.kill(name, "all").await;
                for group in full {
                    let _ = at(group).map(|group| group.kill());
                }
            }
            Kill::AllButStopCommand => {
                // Listed before systemd is asked, so that a stop command that starts later is not on the
                // list.
                let processes: Vec<_> = full.into_iter().flat_map(|group| groups::processes(group)).collect();
                groups::kill_except(&processes, kill::stop_command(&manager.unit(name).await?));
                let _ = manager.kill(name, "main").await;
            }
        }
        Ok(())
    }

    /// Settles the units that are gone, and reports the others.
    async fn judge(&mut self, manager: &Manager<'_>, snapshot: &Snapshot, round: &mut Round) {
        let Snapshot { found, table, .. } = snapshot;
        for name in &self.seen {
            let unit = &table[name];
            if let Some(left) = left(name, table, &self.groups, populated).filter(|_| !self.are_exiting) {
                round.left.push(left);
            } else if self.ledger.is_due(name, unit) {
                // The next round checks whether the unit is proven stopped.
                round.left.push(match self.skipped.run(manager, unit).await {
                    Ok(Progress::Running) => {
                        format!("the ExecStop= of {name}, which systemd skipped, is still running")
                    }
                    Ok(Progress::Succeeded) => {
                        self.ledger.conclude(name, None);
                        let _ = manager.reset(name).await;
                        format!("{name} has only just stopped")
                    }
                    Ok(Progress::Failed(how)) => {
                        self.ledger.conclude(name, Some(how.clone()));
                        format!("{name} did not stop cleanly: {how}")
                    }
                    Err(error) => {
                        format!("cannot run the ExecStop= of {name}, which systemd skipped: {error}")
                    }
                });
            } else if let Err(why) = self.ledger.settle(name, unit) {
                round.unproven.push(why.to_string());
            } else if unit.teardown.is_needed() && unit.teardown.failure.is_some() {
                // A daemon-reload would erase the proof and leave the failure, which would fail the next
                // fence.
                let _ = manager.reset(name).await;
            }
        }
        for unit in found.skipped.iter().map(|name| &table[name]).filter(|unit| !unit.is_down()) {
            // systemd may be stopping the unit through its own dependencies.
            let list = if unit.job == 0 { &mut round.unproven } else { &mut round.left };
            list.push(defects::skipped(unit));
        }
        round.unproven.extend(defects::unknown(snapshot, self.ledger.has_workload()));
        round.unproven.extend(self.save().err().map(|error| error.to_string()));
        round.unproven.extend(manager.check_groups().await.err().map(|error| error.to_string()));
    }

    fn save(&mut self) -> Result<(), SystemdError> {
        self.ledger_error.clone().map_or_else(|| self.ledger.save(), Err)
    }
}

/// The units not to stop yet: those that would skip their stop commands because they are starting or
/// reloading, and all whose stop systemd would pass on to them.
fn waiting_for_starts(up: &[&Unit]) -> BTreeSet<String> {
    let is_busy = |unit: &Unit| {
        matches!(unit.active.as_str(), "activating" | "reloading" | "refreshing")
            && !unit.sub.contains("auto-restart")
    };
    let mut waiting = BTreeSet::new();
    loop {
        let waits = |unit: &&&Unit| {
            unit.teardown.may_be_skipped() && !unit.needs_only_kill() && is_busy(unit)
                || !unit.stops.is_disjoint(&waiting)
        };
        let more: BTreeSet<String> = up.iter().filter(waits).map(|unit| unit.id.clone()).collect();
        if more == waiting {
            return waiting;
        }
        waiting = more;
    }
}

/// Describes a unit that is not down, or a control group of it that is not known to be empty.
fn left(
    name: &str,
    table: &Table,
    groups: &BTreeMap<String, BTreeSet<String>>,
    populated: impl Fn(&str) -> Result<bool, SystemdError>,
) -> Option<String> {
    let Unit { active, sub, job, .. } = &table[name];
    let group = groups.get(name).into_iter().flatten().find_map(|group| match populated(group) {
        Ok(false) => None,
        Ok(true) => Some(format!("has processes in {group}")),
        Err(why) => Some(why.to_string()),
    });
    let state = (!table[name].is_down()).then(|| match job {
        0 => format!("is {active} ({sub})"),
        job => format!("is {active} ({sub}), job {job} is queued"),
    });
    let what: Vec<String> = state.into_iter().chain(group).collect();
    (!what.is_empty()).then(|| format!("{name} {}", what.join(" and ")))
}

#[cfg(test)]
mod tests {
    use super::super::members::tests::{ROOT, table};
    use super::super::teardown::Outcome;
    use super::super::teardown::tests::with;
    use super::*;

    #[test]
    fn no_stop_reaches_a_unit_with_stop_commands_while_it_starts() {
        let mut table = table(
            "vip.service: requires link.service
             link.service: binds-to sitegate-ticket@db.target
             web.service: binds-to sitegate-ticket@db.target",
        );
        table.get_mut("vip.service").unwrap().teardown = with("ExecStop", Outcome::Unrecorded);
        let all = ["link.service", ROOT, "vip.service"];
        for (active, sub, waiting) in [
            ("activating", "start", &all[..]),
            ("reloading", "reload", &all),
            ("activating", "auto-restart", &[]),
        ] {
            table.values_mut().for_each(|unit| (unit.active, unit.sub) = (active.to_owned(), sub.to_owned()));
            assert_eq!(Vec::from_iter(waiting_for_starts(&Vec::from_iter(table.values()))), waiting);
        }
    }

    #[test]
    fn nothing_is_down_that_runs_waits_or_has_processes() {
        let unit = |active: &str, job| Unit {
            active: active.to_owned(),
            sub: "x".to_owned(),
            job,
            ..Unit::default()
        };
        let names = ["a", "b", "c", "d", "e"].map(str::to_owned);
        let units = [
            unit("inactive", 0),
            unit("active", 0),
            unit("failed", 7),
            unit("failed", 0),
            unit("inactive", 0),
        ];
        let table: Table = names.iter().cloned().zip(units).collect();
        let groups =
            ["a", "d", "e"].map(|name| (name.to_owned(), BTreeSet::from([format!("/{name}")]))).into();
        let populated = |group: &str| match group {
            "/a" => Ok(false),
            "/d" => Ok(true),
            _ => Err(SystemdError::Units(vec!["cannot be read".to_owned()])),
        };
        assert_eq!(
            names.iter().filter_map(|name| left(name, &table, &groups, populated)).collect::<Vec<_>>(),
            [
                "b is active (x)",
                "c is failed (x), job 7 is queued",
                "d has processes in /d",
                "e cannot be read"
            ]
        );
    }
}

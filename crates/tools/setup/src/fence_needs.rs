//! Asks the sites' hosts how much time fencing needs there, so that the timers reserve no more.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::reboot::{DEFAULT_WITHIN, Reboot, is_reset_slow};
use sitegate_backend::drivers::systemd::{Systemd, UnitName};
use sitegate_fence::backends::systemd::slow_stop;
use sitegate_protocol::TicketName;

use crate::ssh::Host;
use crate::workload::{KILL_WITHIN, Stop, Workload};

/// The unit of each ticket, with its `kill-is-enough`.
pub type Units = BTreeMap<String, (String, Vec<String>)>;

/// The needs of one host, or the greatest of several.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FenceNeeds {
    /// Whether a kernel lacks sysrq.
    pub(crate) is_reset_slow: bool,
    /// By ticket.
    pub(crate) stops: BTreeMap<String, Stop>,
}

impl FenceNeeds {
    /// The host's part.
    #[must_use]
    pub fn here(units: &Units) -> Self {
        let stop = |ticket: &str, (unit, listed): &(String, Vec<String>)| {
            let kill_is_enough = listed.iter().filter_map(|it| UnitName::of_member(it).ok()).collect();
            let level = Systemd { unit: UnitName::new(unit).ok()?, kill_is_enough };
            Some(slow_stop(&TicketName::new(ticket).ok()?, &level).ok()?.map_or(Stop::Kill, Stop::Commands))
        };
        let stops =
            units.iter().map(|(ticket, unit)| (ticket.clone(), stop(ticket, unit).unwrap_or_default()));
        Self { is_reset_slow: is_reset_slow(), stops: stops.collect() }
    }

    /// A host that gives no answer leaves its units unknown. The command's next step reports its failure.
    #[must_use]
    pub fn of(hosts: &[Host], units: &Units) -> Self {
        let (mut all, question) = (Self::default(), serde_json::to_vec(units).expect("it has only strings"));
        for host in hosts {
            let mut found: Self =
                host.ask("on-host fence-needs", &question).ok().flatten().unwrap_or_default();
            all.is_reset_slow |= found.is_reset_slow;
            for ticket in units.keys() {
                let stop = all.stops.entry(ticket.clone()).or_insert(Stop::Kill);
                *stop = found.stops.remove(ticket).unwrap_or_default().max(stop.clone());
            }
        }
        all
    }

    /// The needs from which `fenced` was written. A repeated command must write the same.
    pub(crate) fn behind(fenced: &FenceConfig) -> Self {
        let plans = || fenced.resources.iter().map(|(name, it)| (name, &it.plan.levels));
        let killed =
            plans().filter(|(_, levels)| levels.first().is_some_and(|it| it.within == KILL_WITHIN.get()));
        Self {
            is_reset_slow: resets(fenced).any(|within| within >= DEFAULT_WITHIN),
            stops: killed.map(|(name, _)| (name.to_string(), Stop::Kill)).collect(),
        }
    }

    pub(crate) fn stop(&self, ticket: &str) -> Stop {
        self.stops.get(ticket).cloned().unwrap_or_default()
    }

    /// Gives `workload` the needs of `ticket`.
    pub fn fit(&self, ticket: &TicketName, workload: &mut Workload) {
        (workload.options.stop, workload.options.is_reset_slow) =
            (self.stop(ticket.as_str()), self.is_reset_slow);
    }
}

/// The units among the workloads of new tickets.
pub fn units<'a>(new: impl IntoIterator<Item = (&'a TicketName, &'a Workload)>) -> Units {
    let units = new.into_iter().filter(|(_, it)| it.is_unit());
    units.map(|(ticket, it)| (ticket.to_string(), (it.subject.clone(), it.kill_is_enough.clone()))).collect()
}

/// Whether a plan gives a reset less time than reboot(2) needs.
pub(crate) fn has_quick_reset(fenced: &FenceConfig) -> bool {
    resets(fenced).any(|within| within < DEFAULT_WITHIN)
}

/// The limits of all `reboot` levels.
fn resets(fenced: &FenceConfig) -> impl Iterator<Item = Duration> {
    let levels = fenced.resources.values().flat_map(|it| &it.plan.levels);
    levels.filter(|it| it.driver.settings::<Reboot>().is_some()).map(|it| it.within)
}

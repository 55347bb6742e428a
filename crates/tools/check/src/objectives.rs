//! Whether the files allow a group to meet its `rto` and `rpo`. `health` also knows the starts and the replication's state.

use std::time::Duration;

use sitegate_api::recovery::{DataLoss, shortfall};
use sitegate_backend::Driver;
use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::replica::Replica;
use sitegate_config::{Formation, Takeover};
use sitegate_member::state::settings::failover_max;
use sitegate_protocol::TicketName;

pub(crate) fn warnings(formation: &Formation, fence: Option<&FenceConfig>) -> Vec<String> {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let max_lag = |name: &TicketName| {
        let mut replicas = fence?.resources.get(name)?.drivers().filter_map(Driver::settings::<Replica>);
        replicas.find_map(|it| it.options.as_ref()?.max_lag)
    };
    let heads =
        formation.tickets.iter().filter(|(_, it)| !it.objectives.is_empty() && it.needs.with.is_none());
    let warnings = heads.filter_map(|(name, terms)| {
        let within = (terms.takeover == Takeover::Timed).then(|| failover_max(formation, terms, false, 0));
        let group = formation.dependencies.with_followers(name);
        let lag = group.filter_map(|it| formation.tickets.get(it)?.max_lag.or_else(|| max_lag(it))).max();
        // A holder that is cut off accepts writes until it is fenced.
        let loss = lag
            .map(|lag| DataLoss::AtMost { bytes: 0, ms: millis(lag + terms.expire + terms.acquire_after) });
        shortfall(name.as_str(), terms.objectives, within.map(millis), loss)
    });
    warnings.collect()
}

//! The regular test of a level. It reads only the CIB, because a view fails during each election.

use std::time::Duration;

use sitegate_backend::Roster;
use sitegate_fence_client::status::Found;
use sitegate_fence_client::wire::Name;

use crate::check::{unenforced, without_daemon};
use crate::cib::Cib;
use crate::error::Unproven;
use crate::proof::gates_something;
use crate::service::Chain;

/// Whether a fence of `ticket` could be proven now.
pub(crate) fn review(cib: &Cib, ticket: &Name, allow_empty: bool) -> Found {
    if let Err(why) = would_prove(cib, ticket, allow_empty) {
        return Found::Failed { why: why.to_string() };
    }
    if cib.is_shielded(ticket) {
        let what = format!(
            "ticket {ticket} stops nothing, because its adoption or hand-back is not finished: repeat that command"
        );
        return Found::Untested { what };
    }
    match cib.constraints_of(ticket).iter().flat_map(|constraint| unenforced(ticket, constraint)).next() {
        Some(what) => Found::Untested { what },
        None => Found::Ready { what: String::new() },
    }
}

/// Why a level that was written for a stop of at most `stop_time` no longer fits. `delay` is what a stop may take now.
pub(crate) fn outdated(cib: &Cib, roster: &Roster, delay: Chain, stop_time: Duration) -> Option<String> {
    if let Some(node) = without_daemon(cib, roster).first() {
        return Some(format!("the node {node} is not in fenced.toml; see `sitegate member add --node`"));
    }
    let (time, id) = delay.filter(|(time, _)| *time > stop_time)?;
    Some(format!(
        "by Pacemaker's timeouts, it may now take {} s until {id} has stopped; run `sitegate check` on a node there",
        time.as_secs()
    ))
}

fn would_prove(cib: &Cib, ticket: &Name, allow_empty: bool) -> Result<(), Unproven> {
    if !cib.has_quorum {
        return Err(Unproven::NoQuorum);
    }
    cib.understands(ticket)?;
    let now = cib.gated_by(ticket);
    if !cib.is_granted(ticket) {
        return gates_something(cib, ticket, &now, allow_empty);
    }
    let gates = cib.gates_of(ticket);
    let runs = |id: &str| {
        cib.nodes.iter().flat_map(|node| node.history_of(id)).any(|it| it.state.is_some() || !it.stopped)
    };
    let released =
        gates.primitives.keys().find(|id| now.of(id).is_none() && cib.agents.contains_key(*id) && runs(id));
    released.map_or_else(
        || gates_something(cib, ticket, &gates, allow_empty),
        |id| Err(Unproven::NoLongerGated(id.clone())),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{running, ticket};
    use crate::gates::Gates;

    #[test]
    fn lost_constraint_fails_the_test_at_holder_and_standby() {
        let mut cib = running().0.cib;
        let why = |cib: &Cib, allow_empty| match review(cib, &ticket(), allow_empty) {
            Found::Failed { why } => why,
            _ => String::new(),
        };
        assert_eq!(why(&cib, false), "");
        cib.tickets.get_mut("T").unwrap().gates = Gates::parse("db");
        cib.gated.clear();
        assert!(why(&cib, true).contains("db has lost its ticket constraint"));
        cib.tickets.get_mut("T").unwrap().granted = false;
        assert!(why(&cib, false).contains("gates nothing"));
        assert_eq!(why(&cib, true), "");
        cib.has_quorum = false;
        assert!(why(&cib, true).contains("quorum"));
    }

    #[test]
    fn further_node_or_longer_timeout_outdates_the_level() {
        let cib = running().0.cib;
        let why = |nodes: &str, seconds| {
            let roster = Roster { nodes: nodes.split(' ').map(str::to_owned).collect(), here: String::new() };
            let delay = Some((Duration::from_secs(seconds), "db".to_owned()));
            outdated(&cib, &roster, delay, Duration::from_secs(25)).unwrap_or_default()
        };
        assert_eq!(why("paris1 paris2", 25), "");
        assert!(why("paris1 paris2", 26).contains("take 26 s until db"));
        assert!(why("paris1", 20).contains("node paris2"));
    }
}

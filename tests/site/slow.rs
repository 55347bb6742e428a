//! Tests that wait for a quorum or for timers.

mod compatibility;
mod deputy;
mod health_check;
mod member_list;
mod modes;
mod nodes;
mod output;
mod reload;
mod services;
mod stray;
mod tickets;

use sitegate_test_support::wait::wait_for;

use crate::fixture::{Fixture, Process, SITES};

/// Starts all sites, and the fence daemons of those in `fenced`.
fn started(fenced: &[&str]) -> (Fixture, Vec<Process>, Vec<Process>) {
    let fixture = Fixture::new();
    let fence_daemons = fenced.iter().map(|site| fixture.start_fenced(site)).collect();
    let sites: Vec<Process> = SITES.iter().map(|site| fixture.start(site)).collect();
    for site in SITES {
        fixture.wait_until_voting(site);
    }
    for site in fenced {
        wait_for_fence_daemon(&fixture, site);
    }
    (fixture, fence_daemons, sites)
}

/// Waits until `site` has connected to its fence daemon. Before that, it declines every ticket.
fn wait_for_fence_daemon(fixture: &Fixture, site: &str) {
    wait_for("the fence daemon", || (fixture.get(site, "/v1/status").json()["fence"] == "up").then_some(()));
}

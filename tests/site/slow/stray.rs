//! A service that runs at a site which has never held its ticket.

use std::fs;

use serde_json::json;
use sitegate_test_support::wait::wait_for;

use crate::fixture::{Fixture, SITES};

#[test]
fn site_takes_the_ticket_after_it_has_connected_during_the_fence_of_a_stray() {
    let fixture = Fixture::new();
    fixture.write_tickets("[ticket.db]\nacquire-after = \"10m\"\n");
    let [runs, hangs] = ["runs", "hangs"].map(|name| fixture.of("paris", name));
    fs::write(&runs, "").unwrap();
    let status = fixture.script("paris", "status", &format!("[ -e {} ] || exit 3", runs.display()));
    let kill =
        format!("touch {0}; while [ -e {0} ]; do sleep 0.02; done; rm {1}", hangs.display(), runs.display());
    let kill = fixture.script("paris", "kill", &kill);
    let fenced = format!(
        "state-dir = \"fstate\"\nruntime-dir = \"frun\"\n[resource.db]\nlast-level-may-fail = true\n\
         status = {{ command = [{status:?}], within = \"1m\" }}\n\
         fence = [{{ driver = \"command\", command = [{kill:?}], within = \"2m\" }}]\n"
    );
    fs::write(fixture.of("paris", "fenced.toml"), fenced).unwrap();
    let _fenced = SITES.map(|site| fixture.start_fenced(site));
    wait_for("the fence", || hangs.exists().then_some(()));
    let _sites = SITES.map(|site| fixture.start(site));
    SITES.iter().for_each(|site| fixture.wait_until_voting(site));
    wait_for("the fence daemon", || {
        (fixture.get("paris", "/v1/status").json()["fence"] == "up").then_some(())
    });
    fs::remove_file(&hangs).unwrap();
    let has_receipt =
        || fs::read_to_string(fixture.of("paris", "fenced.log")).unwrap().contains("no longer runs here");
    wait_for("the receipt", || has_receipt().then_some(()));

    let grant = json!({ "command": "grant", "ticket": "db", "site": "paris", "timeout_ms": 30_000 });
    assert_eq!(fixture.give("paris", &grant)["event"], "done");
}

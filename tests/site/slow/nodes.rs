//! A site of a seat and two plain nodes (docs/nodes.md).

use std::fs;

use rustix::process::Signal;
use serde_json::json;
use sitegate_test_support::wait::wait_for;

use crate::fixture::{Fixture, Process, SITES, sitegate};

const NODES: [&str; 2] = ["one", "two"];
const DIRECTORIES: &str =
    "state-dir = \"fstate\"\nruntime-dir = \"frun\"\ncontainment = \"tree\"\nkill-within = \"200ms\"\n";

/// Runs a command, and returns its exit code and output.
fn run(fixture: &Fixture, line: &str) -> (Option<i32>, String) {
    let output = sitegate().args(line.split(' ')).current_dir(fixture.of("paris", "..")).output().unwrap();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

fn seat_address(fixture: &Fixture) -> String {
    let member = fs::read_to_string(fixture.of("paris", "member.toml")).unwrap();
    member.split('"').find(|word| word.starts_with("127.")).unwrap().to_owned()
}

/// Starts a node's daemons. The resource is the file `running`.
fn start_node(fixture: &Fixture, node: &str) -> [Process; 2] {
    let running = fixture.of(node, "running");
    let seat = seat_address(fixture);
    fs::create_dir_all(fixture.of(node, "")).unwrap();
    let resource = format!(
        "monitor-every = \"500ms\"\n[resource.db]\nlast-level-may-fail = true\n\
         start = {{ command = [\"/bin/touch\", {running:?}], within = \"5s\" }}\n\
         status = {{ command = [\"/bin/sh\", \"-c\", \"test -e $0 || exit 3\", {running:?}], within = \"5s\" }}\n\
         fence = [{{ driver = \"command\", command = [\"/bin/rm\", \"-f\", {running:?}], within = \"1s\" }}]\n"
    );
    fs::write(fixture.of(node, "fenced.toml"), format!("{DIRECTORIES}{resource}")).unwrap();
    let deputy = format!(
        "seat = \"{seat}\"\nnode = \"{node}\"\nstate-dir = \"state\"\nfence-socket = \"frun/fenced.sock\"\n[tls]\n\
         ca = \"../pki/deputy-paris/ca.pem\"\ncert = \"../pki/deputy-paris/paris.pem\"\nkey = \"../pki/deputy-paris/paris.key\"\n"
    );
    fs::write(fixture.of(node, "deputy.toml"), deputy).unwrap();
    [fixture.start_fenced(node), fixture.start_deputy(node)]
}

fn runs(fixture: &Fixture, node: &str) -> bool {
    fixture.of(node, "running").exists()
}

fn seat_plan(within: &str) -> String {
    format!(
        "{DIRECTORIES}monitor-every = \"500ms\"\n[resource.db]\nstart = {{ nodes = true, within = \"30s\" }}\n\
         status = {{ nodes = true, within = \"5s\" }}\n\
         fence = [{{ driver = \"nodes\", at-least = 2, within = \"{within}\" }}]\n"
    )
}

/// Runs db on both nodes of paris. Returns the daemons of the formation, and those of each node.
fn running() -> (Fixture, Vec<Process>, [[Process; 2]; 2]) {
    let fixture = Fixture::new();
    fixture.write_tickets("[ticket.db]\nexpire = \"5s\"\nacquire-after = \"6s\"\ntakeover = \"confirmed\"\n");
    fs::write(fixture.of("paris", "fenced.toml"), seat_plan("2s")).unwrap();
    assert_eq!(run(&fixture, "pki issue --deputy paris").0, Some(0));
    let mut daemons = Vec::from(["paris", "lyon"].map(|site| fixture.start_fenced(site)));
    daemons.extend(SITES.map(|site| fixture.start(site)));
    let nodes = NODES.map(|node| start_node(&fixture, node));
    SITES.iter().for_each(|site| fixture.wait_until_voting(site));

    // The store is older than this plan, so no roll was created with it.
    fixture.wait_for_log("paris", &["roll-incomplete", "missing"]);
    let attest = "fence attest-nodes --fenced-socket paris/frun/fenced.sock --all";
    // A seat takes no attestation in its first 10 s, and nothing shows when those are over.
    std::thread::sleep(std::time::Duration::from_millis(10_100));
    assert_eq!(run(&fixture, attest).0, Some(0));
    assert_eq!(fixture.grant("paris")["event"], "done");
    wait_for("both nodes to start", || NODES.iter().all(|node| runs(&fixture, node)).then_some(()));
    (fixture, daemons, nodes)
}

#[test]
fn a_reload_with_a_wrong_file_changes_nothing_on_a_node() {
    let (fixture, _daemons, [[_fenced, deputy], _other]) = running();
    let right = fs::read_to_string(fixture.of("one", "deputy.toml")).unwrap();
    for (text, printed) in [("nonsense", "not reloaded"), (&right, "only with a restart")] {
        fs::write(fixture.of("one", "deputy.toml"), text).unwrap();
        deputy.hang_up();
        wait_for(printed, || fixture.log("one").contains(printed).then_some(()));
    }
    assert!(runs(&fixture, "one"));
}

#[test]
fn a_service_that_dies_on_a_node_is_a_problem_of_the_site() {
    let (fixture, _daemons, _nodes) = running();
    fs::remove_file(fixture.of("one", "running")).unwrap();
    fixture.wait_for_log("paris", &["service-down", "runs on 1 nodes, and needs 2"]);
}

#[test]
fn site_receipt_needs_the_receipts_of_all_nodes() {
    let (fixture, _daemons, [_first, [_fenced, second_deputy]]) = running();
    let runs = |node| runs(&fixture, node);
    let certificate = format!("--member {} --cert pki/deputy-paris/paris.pem", seat_address(&fixture));
    for command in ["status", "revoke db"] {
        let (code, printed) = run(&fixture, &format!("{command} {certificate}"));
        assert!(code != Some(0) && printed.contains("deputy"), "{command}: {printed}");
    }
    assert_eq!(fixture.api("paris").post("/v1/site/roll", &json!({})).status, 403);

    // The node's fence daemon keeps the deadline, but no deputy hands in the receipt.
    second_deputy.signal(Signal::STOP);
    for member in ["paris", "lyon"] {
        let dry_run =
            || run(&fixture, &format!("move db --to lyon --dry-run --socket {member}/run/sitegate.sock")).1;
        wait_for("the refusal", || dry_run().contains("two may still run a ticket").then_some(()));
        let (code, printed) =
            run(&fixture, &format!("move db --to lyon --socket {member}/run/sitegate.sock"));
        assert!(code == Some(1) && printed.contains("with no start in sight"), "{printed}");
    }
    assert!(runs("one"), "a refused move stops nothing");
    fixture.shown("paris", &["revoke", "db", "--no-wait"]);
    wait_for("both nodes to fence", || (NODES.map(runs) == [false; 2]).then_some(()));
    fixture.shown("paris", &["grant", "db", "--site", "lyon", "--no-wait"]);
    assert_ne!(fixture.ticket("lyon")["local"]["state"], "held");
    second_deputy.signal(Signal::CONT);
    fixture.wait_until_held("lyon");
}

#[test]
fn a_standby_without_enough_nodes_is_no_target() {
    let (fixture, _daemons, [_first, second]) = running();
    fixture.shown("paris", &["move", "db", "--to", "lyon"]);
    drop(second);
    fixture.wait_for_log("lyon", &["no-failover-target", "paris is not ready"]);
    fixture.wait_for_log("paris", &["cannot-acquire", "it needs 2 nodes"]);
}

#[test]
fn a_node_that_has_left_runs_nothing_and_blocks_no_move() {
    let (fixture, _daemons, [first, _second]) = running();
    for (command, is_running) in [("leave", false), ("return", true), ("leave", false)] {
        let (code, printed) = run(&fixture, &format!("site {command} --config one"));
        assert_eq!(code, Some(0), "{printed}");
        wait_for(command, || (runs(&fixture, "one") == is_running).then_some(()));
    }
    drop(first);
    fixture.shown("paris", &["move", "db", "--to", "lyon"]);
}

#[test]
fn a_seat_of_a_manual_ticket_begins_without_a_roll() {
    for (terms, has_roll) in [("manual = true", false), ("acquire-after = \"6s\"", true)] {
        let fixture = Fixture::new();
        fixture.write_tickets(&format!("[ticket.db]\n{terms}\n"));
        fs::write(fixture.of("paris", "fenced.toml"), seat_plan("2s")).unwrap();
        fs::remove_dir_all(fixture.of("paris", "state")).unwrap();
        let (code, printed) = run(&fixture, "init --config paris");
        assert_eq!((code, printed.contains("attest-nodes --all")), (Some(0), !has_roll), "{printed}");
        assert_eq!(fixture.of("paris", "fstate/roll").exists(), has_roll);
    }
}

#[test]
fn a_shorter_plan_of_the_seat_waits_for_the_fence() {
    let (fixture, _daemons, _nodes) = running();
    fs::write(fixture.of("paris", "fenced.toml"), seat_plan("1s")).unwrap();
    let (_, printed) = fixture.reload_host("paris");
    assert!(printed.contains("pending: resource.db.fence"), "{printed}");
}

#[test]
fn idle_node_leaves_without_reaching_the_seat() {
    let fixture = Fixture::new();
    assert_eq!(run(&fixture, "pki issue --deputy paris").0, Some(0));
    drop(start_node(&fixture, "one"));
    let (code, printed) = run(&fixture, "site leave --before removal --config one");
    assert!(code == Some(0) && printed.contains("may still be on the roll"), "{printed}");
}

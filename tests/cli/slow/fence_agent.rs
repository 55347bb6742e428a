//! `fence_sitegate` against real daemons. Their plans fence nothing: the lab's suite `clusters` resets real
//! machines.

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::process::{Child, Stdio};

use sitegate_test_support::formation::{Formation, Setup, TICKETS, installed};
use sitegate_test_support::wait::wait_for;

const NODES: [&str; 2] = ["paris", "lyon"];

fn formation(expire: &str) -> Formation {
    let table = |node| format!("[ticket.\"node/{node}\"]\nonly = \"{node}\"\nexpire = \"{expire}\"\n");
    let stop = r#"stop = { command = ["/bin/sleep", "600"], within = "10m" }"#;
    let resources = format!("[resource.\"node/{{name}}\"]\n{stop}\nfence = []\nunfenced = true\n");
    let usual = Setup::default();
    let tickets = TICKETS.to_owned() + &NODES.map(table).concat();
    // A sound plan would reset this machine, and a site that can see another one gives no proof.
    let fenced_file = "unchecked.toml";
    Formation::start_with(Setup {
        tickets,
        resources: usual.resources.clone() + &resources,
        fenced_file,
        ..usual
    })
}

fn grant(formation: &Formation, node: &str) {
    formation.ok("tiebreak", &format!("grant node/{node} --site {node}"));
}

/// Starts the agent at `host`, as Pacemaker would.
fn begin(formation: &Formation, host: &str, options: &str) -> Child {
    let mut agent = installed("sitegate");
    agent.arg0("fence_sitegate").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut agent = agent.spawn().unwrap();
    let input = format!("socket={}\n{}\n", formation.socket(host).display(), options.replace(' ', "\n"));
    agent.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    agent
}

fn end(agent: Child) -> (i32, String) {
    let output = agent.wait_with_output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[track_caller]
fn expect(formation: &Formation, options: &str, code: i32, words: &str) {
    let (ended, printed) = end(begin(formation, "paris", options));
    assert!(ended == code && printed.contains(words), "{options}: {ended}: {printed}");
}

fn ticket(formation: &Formation, node: &str) -> serde_json::Value {
    let status = formation.ok("tiebreak", &format!("status node/{node} --consistent --json"));
    serde_json::from_str::<serde_json::Value>(&status).unwrap()["tickets"][0].take()
}

#[test]
fn agent_follows_the_fence_agent_api() {
    let formation = formation("8s");
    expect(&formation, "action=metadata", 0, r#"<parameter name="plug""#);
    expect(&formation, "action=list", 0, "paris,\nlyon,\n");
    expect(&formation, "action=monitor", 1, "paris fences nobody");
    grant(&formation, "paris");
    expect(&formation, "action=monitor", 0, "");
    expect(&formation, "action=off plug=lyon", 1, "nothing proves that it has stopped");
    expect(&formation, "action=off plug=rome", 1, "none of the nodes paris, lyon");
    expect(&formation, "action=explode plug=lyon", 1, "possible values");
    grant(&formation, "lyon");
    expect(&formation, "action=status plug=lyon", 0, "Status: ON");
    // The stop hook would take ten minutes.
    for _ in 0..2 {
        expect(&formation, "action=off port=lyon", 0, "proof: receipt");
        expect(&formation, "action=status nodename=lyon", 2, "Status: OFF");
    }
    // After a reset for a `release`, the node would stay out.
    assert!(formation.ok("lyon", "fence history node/lyon --json").contains(r#""revoked""#));
    expect(&formation, "action=on plug=lyon", 0, "lyon may start");
    let old = wait_for("lyon to start", || {
        Some(ticket(&formation, "lyon")).filter(|it| it["holder"] == "lyon")?["token"].as_u64()
    });
    expect(&formation, "plug=lyon", 0, "lyon is off");
    wait_for("lyon to start again", || {
        (ticket(&formation, "lyon")["token"].as_u64() > Some(old)).then_some(())
    });
    formation.fails("paris", &format!("revoke node/lyon --token {old}"), 1, &["is stale"]);
    formation.fails("paris", "grant node/lyon --site paris", 1, &["never holds"]);
}

#[test]
fn no_reboot_undoes_the_revoke_of_an_operator() {
    let formation = formation("8s");
    NODES.iter().for_each(|node| grant(&formation, node));
    formation.ok("paris", "revoke node/lyon --no-stop --reason disks");
    for _ in 0..2 {
        expect(&formation, "action=reboot plug=lyon", 0, "lyon stays off");
    }
    expect(&formation, "action=on plug=lyon", 1, "an operator has revoked node/lyon");
    assert_eq!(ticket(&formation, "lyon")["wanted"], "revoked");
}

#[test]
fn one_of_two_nodes_that_fence_each_other_survives() {
    let formation = formation("8s");
    let rounds = std::env::var("DUELS").map_or(5, |rounds| rounds.parse().unwrap());
    for _ in 0..rounds {
        NODES.iter().for_each(|node| grant(&formation, node));
        let rivals = [("paris", "lyon"), ("lyon", "paris")];
        let rivals = rivals.map(|(at, victim)| begin(&formation, at, &format!("action=off plug={victim}")));
        let ends = rivals.map(end);
        let survives = NODES.map(|node| ticket(&formation, node)["holder"] == node);
        assert!(survives[0] != survives[1], "{ends:?}");
        assert_eq!([ends[0].0 == 0, ends[1].0 == 0], survives, "{ends:?}");
    }
}

#[test]
fn a_winner_that_has_died_before_its_revoke_is_overruled() {
    let formation = formation("10s");
    NODES.iter().for_each(|node| grant(&formation, node));
    let token = &ticket(&formation, "paris")["token"];
    formation.ok("lyon", &format!("attr set node/paris condemned-1 {token} --site paris"));
    expect(&formation, "action=off plug=lyon timeout=4", 1, "another node is fencing paris");
    assert_eq!(ticket(&formation, "lyon")["wanted"], "managed");
    expect(&formation, "action=off plug=lyon", 0, "lyon is off");
}

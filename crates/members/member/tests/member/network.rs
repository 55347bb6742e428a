//! Members on networks that fail: proxies that stall, paths that drop large packets, reloads while nothing
//! new connects.

use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use sitegate_test_support::proxy::Proxy;

use crate::support::formation::{Daemon, Formation, MemberFiles};
use crate::support::http::{ask, post};
use crate::support::wait_for;

/// A formation whose members reach each other only through a proxy, and in which paris holds `db` with a
/// lease of 10 s.
struct Proxied {
    formation: Formation,
    daemons: Vec<Daemon>,
    proxy: Proxy,
    token: Value,
}

impl Proxied {
    fn new(proxy: Proxy) -> Self {
        let formation = Formation::new().with_long_leases();
        for MemberFiles { port, .. } in &formation.members {
            let old = format!(":{port}\"");
            let new = format!(":{}\"", proxy.in_front_of(*port));
            formation.members.iter().for_each(|member| edit(member, "formation.toml", &old, &new));
        }
        let (formation, daemons) = formation.launch();
        let lines = daemons[0].give(&json!({ "command": "grant", "ticket": "db", "site": "paris" }));
        let token = lines.last().unwrap()["token"].clone();
        assert!(token.is_u64(), "{lines:?}");
        let proxied = Self { formation, daemons, proxy, token };
        proxied.wait_for_connections(1);
        proxied
    }

    /// Waits until each member has opened `count` connections to each other member on each lane.
    fn wait_for_connections(&self, count: usize) {
        let members = &self.formation.members;
        for member in members {
            for other in members.iter().filter(|other| other.name != member.name) {
                for lane in ["pulse", "bulk"] {
                    let words = [" connected", &format!("member={}", other.name), lane];
                    let is_meant = |line: &&str| words.iter().all(|word| line.contains(word));
                    wait_for(&format!("{words:?} at {}", member.name), || {
                        (member.log().lines().filter(is_meant).count() >= count).then_some(())
                    });
                }
            }
        }
    }

    /// Paris has kept the ticket, and it can be moved, which needs both lanes.
    fn is_unharmed(&self) {
        let ticket = self.daemons[0].ticket("db");
        assert_eq!((&ticket["local"]["state"], &ticket["token"]), (&json!("held"), &self.token));
        let command = json!({ "command": "move", "ticket": "db", "site": "lyon", "timeout_ms": 25_000 });
        wait_for("every member to reach the others", || {
            let reaches_all = |daemon| {
                status(daemon)["members"].as_array().unwrap().iter().all(|member| member["reachable"] == true)
            };
            self.daemons.iter().all(reaches_all).then_some(())
        });
        let lines = self.daemons[0].give(&command);
        assert_eq!(lines.last().unwrap()["event"], "done", "{lines:?}");
    }

    fn nobody_was_disconnected(&self) {
        for member in &self.formation.members {
            assert!(!member.log().contains("disconnected"), "{}", member.log());
        }
    }
}

fn edit(member: &MemberFiles, file: &str, old: &str, new: &str) {
    let file = member.directory.join(file);
    let text = std::fs::read_to_string(&file).unwrap();
    assert!(text.contains(old), "{text}");
    std::fs::write(file, text.replace(old, new)).unwrap();
}

fn reload(daemon: &Daemon) {
    let answer = daemon.files.api().post("/v1/reload", &json!({}));
    assert_eq!(answer.status, 200, "{}", answer.body);
}

fn status(daemon: &Daemon) -> Value {
    daemon.get("/v1/status").json()
}

fn wait_for_warning(daemon: &Daemon, text: &str, is_there: bool) {
    wait_for(&format!("{text:?} among the warnings: {is_there}"), || {
        (status(daemon)["warnings"].to_string().contains(text) == is_there).then_some(())
    });
}

#[test]
fn a_reload_keeps_connections_until_new_ones_are_open() {
    let proxied = Proxied::new(Proxy::default());
    let paris = &proxied.daemons[0];
    let lyon = &proxied.daemons[1];
    proxied.proxy.with(|faults| faults.refuses = true);
    edit(&paris.files, "member.toml", "[tls]", "[log]\nfilter = \"info,hyper=warn\"\n[tls]");
    reload(paris);
    edit(&paris.files, "formation.toml", "[ticket.db]", "[ticket.web]\n[ticket.db]");
    reload(paris);
    let outdated = "paris reaches lyon only over a connection from before the last reload";
    wait_for_warning(paris, outdated, true);
    proxied.is_unharmed();

    proxied.proxy.with(|faults| faults.refuses = false);
    wait_for_warning(paris, outdated, false);
    wait_for("lyon to learn of the new file", || {
        (status(lyon)["config_differs"] == json!(["paris"])).then_some(())
    });
    proxied.nobody_was_disconnected();
}

#[test]
fn the_others_see_a_renewed_certificate_without_a_break() {
    let mut proxied = Proxied::new(Proxy::default());
    let renewed = proxied.formation.authority.issue("sitegate://acme/member/paris", -1..2000);
    let paris = &proxied.formation.members[0];
    paris.write(&std::fs::read_to_string(paris.directory.join("formation.toml")).unwrap(), &renewed);
    reload(&proxied.daemons[0]);
    wait_for("lyon to see the new certificate", || {
        (status(&proxied.daemons[1])["members"][0]["certificate_days_left"].as_i64()? > 1900).then_some(())
    });
    proxied.is_unharmed();
    proxied.nobody_was_disconnected();
}

#[test]
fn the_status_has_the_version_of_each_member() {
    let (_formation, daemons) = Formation::started();
    for member in status(&daemons[0])["members"].as_array().unwrap() {
        assert_eq!(member["version"], env!("CARGO_PKG_VERSION"));
        assert_eq!(member["protocol_version"], 8);
    }
}

mod slow {
    use super::*;

    #[test]
    fn connections_that_a_proxy_stalls_are_replaced() {
        let proxied = Proxied::new(Proxy::default());
        proxied.proxy.with(|faults| faults.stalled = faults.accepted);
        for member in &proxied.formation.members {
            member.wait_for_log(&["replaced a silent connection"]);
        }
        proxied.wait_for_connections(2);
        proxied.is_unharmed();
    }

    #[test]
    fn a_connection_that_is_only_late_is_kept() {
        let proxied = Proxied::new(Proxy::default());
        proxied.proxy.with(|faults| (faults.is_paused, faults.refuses) = (true, true));
        let problem = || status(&proxied.daemons[0])["members"][1]["problem"].clone();
        wait_for("the silence to be noticed", || problem().is_string().then_some(()));
        proxied.proxy.with(|faults| faults.is_paused = false);
        wait_for("the old connections to be good again", || problem().is_null().then_some(()));
        proxied.is_unharmed();
        proxied.nobody_was_disconnected();
    }

    #[test]
    fn a_path_that_drops_large_packets_is_avoided_and_warned_of() {
        let proxy = Proxy::default();
        proxy.with(|faults| faults.segment_bytes_max = Some(1200));
        let proxied = Proxied::new(proxy);
        wait_for_warning(
            &proxied.daemons[1],
            "the path to tiebreak drops large packets: members get through",
            true,
        );
        proxied.is_unharmed();

        // A new connection has the path checked again.
        proxied.proxy.with(|faults| faults.segment_bytes_max = None);
        edit(&proxied.daemons[1].files, "formation.toml", "[ticket.db]", "[ticket.web]\n[ticket.db]");
        reload(&proxied.daemons[1]);
        wait_for_warning(&proxied.daemons[1], "drops large packets", false);
    }

    #[test]
    fn a_path_that_drops_even_the_packets_of_members_is_warned_of() {
        let proxy = Proxy::default();
        proxy.with(|faults| faults.segment_bytes_max = Some(500));
        let proxied = Proxied::new(proxy);
        wait_for_warning(&proxied.daemons[1], "a failover of many tickets would hang", true);
    }

    #[test]
    fn members_that_refuse_each_other_back_off_and_log_it_once() {
        let formation = Formation::new();
        let proxy = Proxy::default();
        let [paris, lyon, _] = &formation.members[..] else { unreachable!() };
        for (member, other) in [(paris, lyon), (lyon, paris)] {
            let front = proxy.in_front_of(other.port);
            edit(member, "formation.toml", &format!(":{}\"", other.port), &format!(":{front}\""));
        }
        edit(lyon, "formation.toml", "id = 3", "id = 4");
        let began = Instant::now();
        let _daemons = [paris, lyon].map(|member| {
            assert!(member.run(&["init"]).0.success());
            member.start()
        });
        paris.wait_for_log(&["cannot connect", "the peer refused the connection"]);
        // Lets the failures continue for a while. The bounds below hold however long this takes.
        sleep(Duration::from_secs(3));
        let attempts = proxy.with(|faults| faults.accepted) as u64;
        assert!(attempts < 100 + 4 * began.elapsed().as_secs(), "{attempts} attempts");
        assert_eq!(paris.log().matches("refused a member").count(), 1, "{}", paris.log());
    }

    #[test]
    fn a_command_that_waits_gets_empty_lines_only_if_it_asks() {
        let (_formation, mut daemons) = Formation::started();
        daemons.truncate(1);
        let grant = json!({ "command": "grant", "ticket": "db", "site": "lyon", "timeout_ms": 2500 });
        let empty_lines = |request: &str| {
            let answer = ask(daemons[0].files.api().connect().unwrap(), request).unwrap();
            answer.body.lines().filter(|line| line.is_empty()).count()
        };
        let request = post("/v1/commands", &grant);
        assert!(empty_lines(&request.replacen("\r\n", "\r\nSitegate-Keep-Alive: 1\r\n", 1)) >= 1);
        assert_eq!(empty_lines(&request), 0);
    }
}

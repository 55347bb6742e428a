//! Daemons follow the stored members and the committed text, whatever their files contain.

use std::fs;

use serde_json::{Value, json};
use sitegate_test_support::port::free_port;

use super::grant;
use crate::support::formation::{Daemon, Formation, MemberFiles};
use crate::support::wait_for;

fn launch() -> (Formation, [Daemon; 3]) {
    let (formation, daemons) = Formation::new().with_long_leases().launch();
    (formation, <[Daemon; 3]>::try_from(daemons).ok().unwrap())
}

fn shown(at: &Daemon) -> String {
    at.get("/v1/config").json()["text"].as_str().unwrap().to_owned()
}

fn write_formation(host: &MemberFiles, text: &str) {
    fs::write(host.directory.join("formation.toml"), text).unwrap();
}

fn wait_for_standing(of: &Daemon, standing: &str) {
    wait_for(&format!("{} to be {standing}", of.files.name), || {
        let status: Value = serde_json::from_str(&of.files.api().try_get("/v1/status")?.body).ok()?;
        (status["standing"] == standing).then_some(())
    });
}

fn members_of(daemon: &Daemon) -> Vec<(u64, String)> {
    let status = daemon.get("/v1/status").json();
    let member = |it: &Value| (it["id"].as_u64().unwrap(), it["name"].as_str().unwrap().to_owned());
    status["members"].as_array().unwrap().iter().map(member).collect()
}

/// Announces a new arbitrator at `through`, and lays its host out. Returns the request that waits for it.
fn announce(formation: &mut Formation, through: &Daemon, name: &'static str) -> (MemberFiles, Value) {
    let port = free_port();
    let directory = formation.directory.path().join(format!("{name}-{port}"));
    let host = MemberFiles { name, role: "arbitrator", directory, port };
    let request = json!({ "change": "add", "member": name, "role": "arbitrator", "addresses": [format!("127.0.0.1:{port}")] });
    let mut briefly = request.clone();
    briefly["timeout_ms"] = 300.into();
    let text = wait_for("the new member to be listed", || {
        drop(through.files.api().post("/v1/members/change", &briefly));
        Some(shown(through)).filter(|text| text.contains(&format!(":{port}")))
    });
    host.write(&text, &formation.authority.issue(&format!("sitegate://acme/member/{name}"), -1..1000));
    assert!(host.run(&["init"]).0.success());
    (host, request)
}

mod slow {
    use super::*;

    #[test]
    fn a_member_starts_with_an_outdated_file_and_edits_change_nothing() {
        let (mut formation, [paris, lyon, _tiebreak]) = launch();
        let token = grant(&paris, "paris");
        let (host, add) = announce(&mut formation, &lyon, "oslo");
        let _oslo = host.start();
        lyon.change("/v1/members/change", &add);
        let members = members_of(&lyon);
        let files = paris.files.clone();
        assert_eq!(members.len(), 4);

        assert!(paris.stop().success());
        let old = fs::read_to_string(files.directory.join("formation.toml")).unwrap();
        write_formation(&files, &old.replace("tiebreak", "nobody"));
        assert!(files.run(&["check"]).0.success());
        // The store has the original.
        fs::remove_file(files.state_dir().join("committed.json")).unwrap();
        let paris = files.start();
        paris.wait_until_voting();
        assert_eq!(members_of(&paris), members);
        assert!(files.configuration().outdated().is_some());
        assert_eq!(files.api().post("/v1/reload", &json!({})).status, 200);
        wait_for("the ticket to be held again", || {
            (paris.ticket("db")["local"]["token"] == token).then_some(())
        });

        write_formation(&files, &shown(&paris));
        assert_eq!(files.api().post("/v1/reload", &json!({})).status, 200);
        assert!(!paris.get("/v1/status").body.contains("out of date"));
    }

    #[test]
    fn a_committed_text_reaches_a_member_that_was_down_and_overrides_its_file() {
        let (_formation, [paris, lyon, _tiebreak]) = launch();
        let files = lyon.files.clone();
        lyon.kill();
        let text = format!("{}# new\n[ticket.web]\n", shown(&paris));
        paris.change("/v1/config", &json!({ "text": text }));
        let lyon = files.start();
        files.wait_for_log(&["formation.toml is out of date"]);
        wait_for("the text to be in force", || (shown(&lyon) == text).then_some(()));
        assert_eq!(files.configuration().text(), text);

        let reload = || files.api().post("/v1/reload", &json!({}));
        assert_eq!(reload().status, 200, "certificates can be renewed while the file is merely out of date");
        write_formation(&files, &format!("{text}[ticket.mail]\n"));
        let refused = reload();
        assert!(refused.status != 200 && refused.body.contains("sitegate config apply"), "{}", refused.body);

        assert!(lyon.stop().success());
        fs::remove_file(files.directory.join("formation.toml")).unwrap();
        let lyon = files.start();
        lyon.wait_until_voting();
        let done = lyon.give(&json!({ "command": "grant", "ticket": "web", "site": "lyon" }));
        assert_eq!(done.last().unwrap()["holder"], "lyon");
    }

    #[test]
    fn a_replaced_host_stays_retired_even_with_the_file_of_its_successor() {
        let (mut formation, [paris, _lyon, tiebreak]) = launch();
        let old = tiebreak.files.clone();
        tiebreak.kill();
        paris.change("/v1/members/change", &json!({ "change": "remove", "member": "tiebreak" }));
        let (host, add) = announce(&mut formation, &paris, "tiebreak");

        let returned = old.start();
        wait_for_standing(&returned, "retired");
        wait_for("its copy", || old.configuration().is_retired().then_some(()));
        assert!(returned.stop().success());
        write_formation(&old, &shown(&paris));
        let returned = old.start();
        wait_for_standing(&returned, "retired");

        write_formation(&host, &shown(&paris).replace("id = 4", "id = 9"));
        let mistaken = host.start();
        host.wait_for_log(&["has id 4, but formation.toml here says 9"]);
        mistaken.kill();
        write_formation(&host, &shown(&paris));
        let _successor = host.start();
        paris.change("/v1/members/change", &add);
        assert_eq!(members_of(&paris)[2], (4, "tiebreak".to_owned()));
        wait_for_standing(&returned, "retired");
    }

    #[test]
    fn a_member_that_is_behind_learns_from_a_caller_that_it_does_not_know() {
        let (mut formation, [paris, lyon, tiebreak]) = launch();
        let behind = tiebreak.files.clone();
        tiebreak.kill();
        let (host, add) = announce(&mut formation, &paris, "oslo");
        let oslo = host.start();
        paris.change("/v1/members/change", &add);
        oslo.wait_until_voting();
        paris.kill();
        lyon.kill();
        let tiebreak = behind.start();
        behind.wait_for_log(&["connected", "oslo"]);
        assert_eq!(members_of(&tiebreak), members_of(&oslo));
    }
}

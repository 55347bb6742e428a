//! Three members as processes: they form, grant, remember, stop and reload.

mod changes;

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use rustix::process::Signal;
use serde_json::json;

use crate::support::formation::{Daemon, Formation, MemberFiles, formation_toml};
use crate::support::wait_for;

fn events(lines: &[serde_json::Value]) -> Vec<&str> {
    lines.iter().map(|line| line["event"].as_str().unwrap()).filter(|event| *event != "waiting").collect()
}

fn grant(to: &Daemon, site: &str) -> u64 {
    let lines = to.give(&json!({ "command": "grant", "ticket": "db", "site": site }));
    assert_eq!(events(&lines), ["accepted", "recorded", "done"], "{lines:?}");
    let done = lines.last().unwrap();
    assert_eq!(done["holder"], site);
    done["token"].as_u64().unwrap()
}

#[test]
fn a_grant_through_any_member_reaches_the_site_and_outlives_everything() {
    let (formation, daemons) = Formation::new().with_long_leases().launch();
    let [paris, lyon, tiebreak] = <[Daemon; 3]>::try_from(daemons).ok().unwrap();
    let token = grant(&tiebreak, "paris");
    for member in [&paris, &lyon, &tiebreak] {
        let known =
            || (member.ticket("db")["holder"] == "paris").then(|| member.ticket("db")["token"].clone());
        assert_eq!(wait_for("everybody to know", known), token);
    }
    let asked = lyon.get("/v1/status?consistent=db").json();
    assert_eq!(asked["tickets"][0]["holder"], "paris");
    assert_eq!(asked["tickets"].as_array().unwrap().len(), 1);

    // Stopping is not losing: the same token after a restart of its site.
    let status = paris.stop();
    assert!(status.success(), "{status}");
    let log = formation.members[0].log();
    assert!(log.contains("db stays held and keeps running: restart this daemon before"), "{log}");
    let paris = formation.members[0].start();
    paris.wait_until_voting();
    let held = || {
        (paris.ticket("db")["local"]["state"] == "held").then(|| paris.ticket("db")["local"]["token"].clone())
    };
    assert_eq!(wait_for("the ticket to be held again", held), token);

    // After all members are killed at once, none has to recover, because boot and disk are the same. One may
    // have recovered during bootstrapping, if the others finished first.
    let asked = || formation.members[0].log().matches("recovering state from peers before voting").count();
    let before = asked();
    for member in [paris, lyon, tiebreak] {
        member.kill();
    }
    let daemons: Vec<Daemon> = formation.members.iter().map(MemberFiles::start).collect();
    for daemon in &daemons {
        daemon.wait_until_voting();
    }
    wait_for("the ticket to be held after a full restart", || {
        (daemons[1].ticket("db")["holder"] == "paris").then_some(())
    });
    assert_eq!(asked(), before);

    let lines = daemons[1].give(&json!({ "command": "revoke", "ticket": "db", "reason": "done" }));
    assert_eq!(events(&lines).last(), Some(&"done"), "{lines:?}");
    assert_eq!(daemons[1].ticket("db")["wanted"], "revoked");
}

#[test]
fn prerequisites_decide_who_gets_and_keeps_a_ticket() {
    let terms = "prerequisites = [\"manual checked eq yes\", \"always state ne off\"]";
    let (_formation, daemons) = Formation::new().with_terms(terms).launch();
    let last = |via: &Daemon, command: serde_json::Value| via.give(&command).pop().unwrap();
    let set = |via: &Daemon, site: &str, name: &str, value: &str| {
        let command = json!({ "command": "set-attribute", "ticket": "db", "site": site, "attribute": name, "value": value });
        let done = last(via, command);
        assert_eq!(done["text"], format!("`{name}` of db is `{value}` at {site}"), "{done}");
    };
    let grant_paris = json!({ "command": "grant", "ticket": "db", "site": "paris" });
    let refused = last(&daemons[2], grant_paris.clone());
    assert_eq!(refused["code"], "unmet", "{refused}");
    assert_eq!(refused["text"], "paris may not hold db: `checked` is not set there, and must be `yes`");
    set(&daemons[2], "paris", "checked", "yes");
    grant(&daemons[2], "paris");
    let attributes = daemons[1].ticket("db")["attributes"].clone();
    assert_eq!(
        (&attributes[0]["site"], &attributes[0]["name"], &attributes[0]["value"]),
        (&json!("paris"), &json!("checked"), &json!("yes"))
    );

    // `always`: the holder gives it up, and another site takes it by itself, for which `manual` is not asked.
    set(&daemons[1], "paris", "state", "off");
    wait_for("lyon to hold it", || (daemons[2].ticket("db")["holder"] == "lyon").then_some(()));
    let why = daemons[2].get("/v1/explain/db").json()["reasons"].to_string();
    assert!(why.contains("paris cannot take over db: `state` is `off` there, set "), "{why}");
    let gone =
        last(&daemons[0], json!({ "command": "delete-attribute", "ticket": "db", "attribute": "state" }));
    assert_eq!(gone["text"], "`state` of db is no longer set at paris");
    let again =
        last(&daemons[0], json!({ "command": "delete-attribute", "ticket": "db", "attribute": "state" }));
    assert_eq!(
        (&again["event"], &again["text"]),
        (&json!("done"), &json!("`state` of db is not set at paris"))
    );
}

#[test]
fn a_site_that_is_excluded_never_gets_it() {
    let (_formation, daemons) = Formation::new().with_terms("never = [\"paris\"]").launch();
    let refused =
        daemons[0].give(&json!({ "command": "grant", "ticket": "db", "site": "paris" })).pop().unwrap();
    assert_eq!(refused["text"], "paris never holds db", "{refused}");
    assert_eq!(
        daemons[0].give(&json!({ "command": "grant", "ticket": "db", "site": "other" })).pop().unwrap()["holder"],
        "lyon"
    );
}

#[test]
fn history_metrics_and_health_reflect_events() {
    let (_formation, daemons) = Formation::started();
    let token = grant(&daemons[1], "paris");
    wait_for("paris to write it down", || {
        daemons[0].get("/v1/history?ticket=db").body.contains("\"kind\":\"held\"").then_some(())
    });
    let history = daemons[0].get("/v1/history?ticket=db&limit=50").json();
    let kinds: Vec<&str> =
        history["entries"].as_array().unwrap().iter().map(|entry| entry["kind"].as_str().unwrap()).collect();
    for kind in ["intent", "vote", "acquired", "held"] {
        assert!(kinds.contains(&kind), "{kind} is not in {kinds:?}");
    }
    assert_eq!(daemons[0].get("/v1/history?limit=2").json()["entries"].as_array().unwrap().len(), 2);
    let journal = daemons[0].get("/v1/journal").body;
    assert!(sitegate_member::journal::verify(journal.lines()).unwrap() > 5);

    let command = daemons[1].get("/v1/history?ticket=db").json();
    let command = command["entries"]
        .as_array()
        .unwrap()
        .iter()
        .find(|entry| entry["kind"] == "command")
        .unwrap()
        .clone();
    let me = rustix::process::geteuid().as_raw();
    let by = command["detail"]["by"].as_str().unwrap();
    assert!(if me == 0 { by == "root" } else { !by.is_empty() }, "{by}");

    assert_eq!((daemons[0].get("/healthz").status, daemons[0].get("/healthz").body), (200, "ok\n".into()));
    let metrics = wait_for("db to run at paris", || {
        let metrics = daemons[0].get("/metrics").body;
        metrics.contains("\nsitegate_tickets_armed 1\n").then_some(metrics)
    });
    for line in [
        "sitegate_info{member=\"paris\",role=\"site\",formation=\"acme\",version=",
        "sitegate_voting 1",
        "sitegate_tickets_held{site=\"paris\"} 1",
        "sitegate_tickets_unserved 0",
        "sitegate_commit_seconds_count ",
    ] {
        assert!(metrics.lines().any(|have| have.starts_with(line)), "{line} is not in\n{metrics}");
    }
    let single = daemons[0].get("/metrics/tickets?ticket=d*").body;
    for line in [
        "sitegate_ticket_holder{ticket=\"db\",site=\"paris\"} 1",
        &format!("sitegate_ticket_token{{ticket=\"db\"}} {token}"),
    ] {
        assert!(single.lines().any(|have| have == line), "{line} is not in\n{single}");
    }
    let value = |page: &str, series: &str| -> f64 {
        let found = page.lines().find_map(|line| line.strip_prefix(series));
        found.unwrap_or_else(|| panic!("{series} is not in\n{page}")).trim().parse().unwrap()
    };
    let remaining = |unit| value(&single, &format!("sitegate_ticket_remaining_{unit}{{ticket=\"db\"}}"));
    assert!((remaining("seconds") - remaining("milliseconds") / 1000.0).abs() < 0.0005);
    for peer in ["paris", "lyon"] {
        let of_peer = |name| value(&metrics, &format!("sitegate_certificate_{name}{{peer=\"{peer}\"}}"));
        let left_s =
            of_peer("expiry_timestamp_seconds") - std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
        assert!((left_s / 86_400.0 - of_peer("days_left")).abs() < 2.0, "{metrics}");
    }
    let families: Vec<&str> = metrics.lines().filter(|line| line.starts_with("# TYPE")).collect();
    let distinct: std::collections::BTreeSet<&&str> = families.iter().collect();
    assert_eq!(families.len(), distinct.len(), "a family is described twice");
}

/// Reads from `stream` until `what` has come.
fn read_until(stream: &mut UnixStream, what: &str) -> String {
    let mut text = String::new();
    let mut more = [0; 4096];
    while !text.contains(what) {
        let count = stream.read(&mut more).unwrap();
        assert!(count > 0, "{what} has not come, and nothing more will:\n{text}");
        text.push_str(std::str::from_utf8(&more[..count]).unwrap());
    }
    text
}

#[test]
fn a_reload_takes_all_or_nothing() {
    let (formation, daemons) = Formation::started();
    let paris = &daemons[0];
    let file = paris.files.directory.join("formation.toml");
    let reload = || paris.files.api().post("/v1/reload", &json!({}));
    assert_eq!(reload().json(), json!({ "changed": [] }));

    let broken = std::fs::read_to_string(&file).unwrap().replace("expire = \"2s\"", "expire = \"2 sheep\"");
    std::fs::write(&file, &broken).unwrap();
    let answer = reload();
    assert_eq!(answer.status, 422);
    assert!(answer.json()["error"].as_str().unwrap().contains("formation.toml:"), "{}", answer.body);

    let moved = formation_toml(&formation.members, "100ms").replace("\"tiebreak\"", "\"somebody\"");
    std::fs::write(&file, moved).unwrap();
    let answer = reload();
    assert_eq!(answer.status, 422);
    assert!(
        answer.json()["error"].as_str().unwrap().contains("the members in formation.toml differ"),
        "{}",
        answer.body
    );

    // A valid file is accepted, by signal too. The others notice that the files differ now.
    let changed = formation_toml(&formation.members, "100ms") + "[ticket.web]\n";
    std::fs::write(&file, changed).unwrap();
    paris.signal(Signal::HUP);
    wait_for("the new ticket", || {
        let status = paris.get("/v1/status").json();
        (status["tickets"].as_array().unwrap().len() == 2).then_some(())
    });
    wait_for("the others to see that the files differ", || {
        let status = daemons[2].get("/v1/status").json();
        (status["config_differs"] == json!(["paris"])).then_some(())
    });
    grant(paris, "paris");
}

#[test]
fn a_closed_connection_abandons_the_command_and_keeps_the_request() {
    use std::io::{Read, Write};
    let (_formation, mut daemons) = Formation::started();
    let lyon = daemons.remove(1);
    lyon.kill();
    // lyon is down: a grant to it is recorded and waits.
    let body = json!({ "command": "grant", "ticket": "db", "site": "lyon" });
    let mut stream = daemons[0].files.api().connect().unwrap();
    stream.write_all(crate::support::http::post("/v1/commands", &body).as_bytes()).unwrap();
    let mut seen = String::new();
    wait_for("the wish to be recorded", || {
        let mut bytes = [0; 512];
        let count = stream.read(&mut bytes).unwrap();
        seen.push_str(&String::from_utf8_lossy(&bytes[..count]));
        seen.contains("recorded").then_some(())
    });
    drop(stream);
    assert_eq!(daemons[0].ticket("db")["preferred"], "lyon");
    assert_eq!(daemons[0].ticket("db")["intent_version"], 1);
}

/// Copies a directory, and overwrites existing files.
fn copy(from: &std::path::Path, to: &std::path::Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        if entry.file_type().unwrap().is_file() {
            std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    }
}

/// Stops lyon, runs it once more, and then restores its earlier disk.
fn put_back(formation: &Formation, daemons: &mut Vec<Daemon>, with_proof: bool) -> MemberFiles {
    let lyon = formation.members[1].clone();
    let state = lyon.state_dir();
    let run = lyon.directory.join("run");
    let old_state = lyon.directory.join("old-state");
    let old_run = lyon.directory.join("old-run");
    assert!(daemons.remove(1).stop().success());
    copy(&state, &old_state);
    copy(&run, &old_run);
    let once_more = lyon.start();
    once_more.wait_until_voting();
    grant(&once_more, "paris");
    assert!(once_more.stop().success());
    copy(&old_state, &state);
    if with_proof {
        copy(&old_run, &run);
    }
    lyon
}

/// The exit code with which a daemon asks to be started again.
const START_AGAIN: i32 = 75;

/// Starts the daemon as a service manager would, and restarts it on request until it votes.
fn supervise(member: &MemberFiles) -> Daemon {
    /// The most restarts that a recovery takes. Each start learns more from the peers.
    const STARTS_MAX: usize = 4;
    for _ in 0..STARTS_MAX {
        let mut daemon = member.start();
        let ended = wait_for(&format!("{} to vote or to end", member.name), || {
            let votes =
                || (member.api().try_get("/v1/status")?.json()["standing"] == "voting").then_some(None);
            daemon.ended().map(Some).or_else(votes)
        });
        match ended {
            None => return daemon,
            Some(status) => assert_eq!(status.code(), Some(START_AGAIN), "{}", member.log()),
        }
    }
    panic!("{} starts again and again:\n{}", member.name, member.log());
}

#[test]
fn a_disk_that_was_put_back_is_noticed_by_its_proof() {
    let (formation, mut daemons) = Formation::started();
    let lyon = put_back(&formation, &mut daemons, false);
    let again = supervise(&lyon);
    lyon.wait_for_log(&["recovering state from peers before voting"]);
    lyon.wait_for_log(&["recovered state from peers"]);
    wait_for("lyon to know again", || (again.ticket("db")["holder"] == "paris").then_some(()));
}

#[test]
fn copied_store_is_detected_without_peers() {
    let (formation, mut daemons) = Formation::started();
    let lyon = put_back(&formation, &mut daemons, false);
    lyon.state_dir().metadata().unwrap().created().expect("the file system of TMPDIR reports creation times");
    assert!(!lyon.log().contains("is a copy"), "the original is none");
    drop(daemons);
    std::fs::rename(lyon.directory.join("old-state/store.redb"), lyon.state_dir().join("store.redb"))
        .unwrap();
    let _alone = lyon.start();
    lyon.wait_for_log(&["is a copy"]);
    let incarnation =
        wait_for("lyon to answer", || lyon.api().try_get("/v1/status")?.json()["incarnation"].as_u64());
    assert!(incarnation > 1_000_000, "it lives as one that knows its disk to be older");
}

mod slow {
    use super::*;

    #[test]
    fn results_name_members_and_tickets() {
        let (_formation, mut daemons) = Formation::started();
        let token = grant(&daemons[1], "paris");
        let text = |daemon: &Daemon, command| {
            let last = daemon.give(&command).pop().unwrap();
            assert_eq!(last["event"], "done", "{last}");
            last["text"].as_str().unwrap().to_owned()
        };
        for (command, expected) in [
            (json!({ "command": "pause", "ticket": "db" }), "db is paused; paris keeps the ticket"),
            (json!({ "command": "resume", "ticket": "db" }), "db is resumed"),
            (json!({ "command": "standby", "site": "lyon" }), "lyon is on standby and holds nothing"),
            (
                json!({ "command": "standby", "site": "lyon", "keep": true }),
                "lyon is on standby: it keeps its tickets, and takes no new ones",
            ),
            (json!({ "command": "online", "site": "lyon" }), "lyon is online"),
        ] {
            assert_eq!(text(&daemons[1], command), expected);
        }
        daemons.remove(0).kill();
        let attest = json!({ "command": "attest-dead", "site": "paris", "reason": "killed" });
        let attested = wait_for("paris's last words to be read by all", || {
            let last = daemons[0].give(&attest).pop().unwrap();
            (last["code"] != "heard").then_some(last)
        });
        let expected = format!("paris is attested dead for db (token {token})");
        assert!(attested["text"].as_str().unwrap().starts_with(&expected), "{attested}");
        wait_for("lyon to take over", || (daemons[0].ticket("db")["holder"] == "lyon").then_some(()));
        assert_eq!(
            text(&daemons[0], attest),
            "paris was already attested dead, and no longer holds any ticket"
        );
    }

    #[test]
    fn a_command_that_has_succeeded_can_be_repeated() {
        let (_formation, daemons) = Formation::new().with_long_leases().launch();
        for command in [
            json!({ "command": "grant", "tickets": ["db", "d*"], "site": "paris" }),
            json!({ "command": "pause", "ticket": "db" }),
            json!({ "command": "resume", "ticket": "db" }),
            json!({ "command": "delete-attribute", "ticket": "db", "attribute": "lag", "site": "lyon" }),
            json!({ "command": "standby", "site": "lyon" }),
            json!({ "command": "online", "site": "lyon" }),
            json!({ "command": "revoke", "ticket": "db" }),
        ] {
            for member in [&daemons[0], &daemons[2]] {
                let last = member.give(&command).pop().unwrap();
                assert_eq!(last["event"], "done", "{command}: {last}");
            }
        }
        let never_replaced =
            daemons[0].give(&json!({ "command": "readmit", "member": "lyon" })).pop().unwrap();
        assert_eq!(never_replaced["code"], "not-quarantined", "{never_replaced}");
    }

    #[test]
    fn commands_that_cannot_be_are_refused_with_a_hint() {
        let (_formation, daemons) = Formation::started();
        let refused = |body| {
            let answer = daemons[0].files.api().post("/v1/commands", &body);
            (
                answer.status,
                answer.json()["error"].as_str().unwrap().to_owned(),
                answer.json()["hint"].clone(),
            )
        };
        let (status, error, _) = refused(json!({ "command": "conquer", "ticket": "db" }));
        assert_eq!((status, error.as_str()), (400, "there is no command `conquer`"));
        let (_, error, hint) = refused(json!({ "command": "grant", "ticket": "db", "site": "pariss" }));
        assert_eq!((error.as_str(), hint), ("no member is named `pariss`", json!("did you mean paris?")));
        let (_, error, _) = refused(json!({ "command": "grant", "ticket": "db" }));
        assert_eq!(error, "grant needs `site`");
        let (_, error, _) = refused(json!({ "command": "revoke", "ticket": "db", "colour": 1 }));
        assert!(error.contains("unknown field `colour`"), "{error}");
        let (_, error, _) = refused(json!({ "command": "attest-dead", "site": "paris" }));
        assert_eq!(error, "attest-dead needs a reason");
        for path in ["/v1/history?limit=many", "/v1/history?resource=db", "/v1/status?consitent=db"] {
            let answer = daemons[0].get(path);
            let error = answer.json()["error"].as_str().unwrap().to_owned();
            assert_eq!((answer.status, error.contains("query string")), (400, true), "{path}: {error}");
        }

        let outcome = |body| daemons[0].give(&body).pop().unwrap();
        let unknown = outcome(json!({ "command": "revoke", "ticket": "nothing" }));
        assert_eq!((&unknown["event"], &unknown["code"]), (&json!("refused"), &json!("no-such-ticket")));
        grant(&daemons[0], "paris");
        let elsewhere = outcome(json!({ "command": "grant", "ticket": "db", "site": "lyon" }));
        assert_eq!(elsewhere["code"], "held-elsewhere");
        assert!(elsewhere["hint"].as_str().unwrap().contains("sitegate move"), "{elsewhere}");
        let heard = outcome(json!({ "command": "attest-dead", "site": "paris", "reason": "a test" }));
        assert_eq!(heard["code"], "heard");

        assert_eq!(daemons[0].get("/v1/explain/nothing").status, 404);
        assert_eq!(daemons[0].get("/v1/unicorns").status, 404);
        assert_eq!(daemons[2].get("/v1/fence/status").json()["error"], "an arbitrator has no fence daemon");
        assert_eq!(daemons[0].files.api().post("/v1/status", &json!({})).status, 405);
    }

    #[test]
    fn command_without_quorum_times_out_with_the_cause() {
        let (_formation, mut daemons) = Formation::started();
        daemons.truncate(1);
        let lines = daemons[0]
            .give(&json!({ "command": "grant", "ticket": "db", "site": "paris", "timeout_ms": 6000 }));
        let last = lines.last().unwrap();
        assert_eq!(last["event"], "timeout", "{lines:?}");
        assert!(last["text"].as_str().unwrap().contains("may still take effect"), "{last}");
        let waits =
            lines.iter().filter(|line| line["event"] == "waiting").map(|line| line["text"].as_str().unwrap());
        let waits: Vec<&str> = waits.collect();
        assert!(
            waits.iter().any(|text| text.contains("waiting for a quorum: no answer from lyon, tiebreak")),
            "{waits:?}"
        );
        assert_eq!(daemons[0].get("/v1/status?consistent=db").status, 503);
    }

    #[test]
    fn watchers_get_changes_and_frequent_readers_are_throttled() {
        let (_formation, daemons) = Formation::started();
        let paris = &daemons[0];
        let mut watch = paris.files.api().connect().unwrap();
        watch.write_all(b"GET /v1/watch?ticket=db HTTP/1.1\r\nhost: paris\r\n\r\n").unwrap();
        read_until(&mut watch, "\"whole\":true");
        grant(paris, "paris");
        let changes = read_until(&mut watch, "\"holder\":\"paris\"");
        assert!(changes.contains("\"whole\":false"), "{changes}");

        let status = paris.get("/v1/status?holder=paris&limit=1").json();
        assert_eq!(
            (&status["tickets"][0]["ticket"], &status["summary"]["held"]["paris"]),
            (&json!("db"), &json!(1))
        );
        assert_eq!(paris.get("/v1/status?holder=rome").status, 400);

        // Pipelined, since a busy machine does not manage enough handshakes to reach the limit.
        let request = "GET /healthz HTTP/1.1\r\nhost: paris\r\n";
        let burst = format!("{request}\r\n").repeat(99) + request + "connection: close\r\n\r\n";
        wait_for("a refusal", || {
            let mut connection = paris.files.api().connect().unwrap();
            let mut answers = Vec::new();
            connection.write_all(burst.as_bytes()).unwrap();
            connection.read_to_end(&mut answers).unwrap();
            let answers = String::from_utf8(answers).unwrap();
            let [served, refused] = ["HTTP/1.1 200", "HTTP/1.1 429"].map(|it| answers.matches(it).count());
            assert_eq!(served + refused, 100, "{answers}");
            (refused > 0).then_some(())
        });
        wait_for("it may ask again", || (paris.get("/healthz").status == 200).then_some(()));
    }

    #[test]
    fn a_snapshot_that_was_put_back_as_a_whole_is_noticed_by_the_others() {
        let (formation, mut daemons) = Formation::started();
        let lyon = put_back(&formation, &mut daemons, true);
        let status = lyon.start().end();
        assert_eq!(status.code(), Some(START_AGAIN), "{}", lyon.log());
        lyon.wait_for_log(&["ERROR", "ROLLED BACK"]);
        let again = supervise(&lyon);
        lyon.wait_for_log(&["recovered state from peers"]);
        wait_for("lyon to know again", || (again.ticket("db")["holder"] == "paris").then_some(()));
    }

    #[test]
    fn a_command_for_more_tickets_than_one_wave_is_given_for_all() {
        let names: Vec<String> = (0..300).map(|number| format!("customers-postgres-{number}")).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let (_formation, daemons) = Formation::new().with_long_leases().with_tickets(&names).launch();
        let paused = daemons[0].give(&json!({ "command": "pause", "tickets": ["customers-*"] }));
        assert_eq!(paused.last().unwrap()["event"], "done", "{paused:?}");
        assert_eq!(daemons[0].get("/v1/status").json()["summary"]["paused"], 300);
    }

    #[test]
    fn one_command_is_given_for_many_tickets() {
        let (_formation, daemons) =
            Formation::new().with_long_leases().with_tickets(&["web1", "web2", "web3"]).launch();
        let [paris, lyon, _tiebreak] = <[Daemon; 3]>::try_from(daemons).ok().unwrap();
        let grant = json!({ "command": "grant", "tickets": ["web*", "db"], "site": "paris" });
        let granted = lyon.give(&grant);
        assert_eq!(events(&granted), ["accepted", "recorded", "done"], "{granted:?}");
        assert_eq!(granted.last().unwrap()["text"], "paris holds 4 tickets");

        paris.give(&json!({ "command": "pause", "ticket": "web2" }));
        let moved = paris.give(&json!({ "command": "move", "tickets": ["web*"], "site": "lyon" }));
        let refused: Vec<_> = moved.iter().filter(|line| line["event"] == "ticket-refused").collect();
        assert_eq!(refused.len(), 1, "{moved:?}");
        assert_eq!((&refused[0]["ticket"], &refused[0]["code"]), (&json!("web2"), &json!("paused")));
        let last = moved.last().unwrap();
        assert_eq!(last["event"], "refused");
        assert_eq!(last["text"], "1 of 3 tickets was refused; lyon holds 2 tickets");
        assert_eq!(paris.ticket("web2")["holder"], "paris");

        let nothing = json!({ "command": "revoke", "tickets": ["mail*"] });
        let answer = paris.files.api().post("/v1/commands", &nothing);
        assert_eq!(answer.status, 400);
        assert!(answer.body.contains("no ticket matches `mail*`"), "{}", answer.body);
    }
}

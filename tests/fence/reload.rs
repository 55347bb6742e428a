//! Reloading `fenced.toml` while the daemon runs (docs/configuration.md, "Reloading").

use std::assert_matches;
use std::fs;
use std::os::unix::fs::PermissionsExt;

use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use sitegate_fence_client::findings::Kind;
use sitegate_fence_client::status::{ResourceState, Status};
use sitegate_fence_client::wire::{Incarnation, Notice, Refusal, Token};
use sitegate_fence_client::{Client, ClientError, Event, Events};
use sitegate_host::reload::{Accepted, Outcome, Request, ask};

use crate::site::{FAR_MS, Site, ahead, any, db, eventually, extend, is_alive, name, next, receipt, revoked};

/// One level, which writes its own name and its limit.
fn plan(site: &Site, level: &str, within: &str) -> String {
    let script = site.script(level, &format!("echo {level} >> $D/levels"));
    format!("fence = [{{ driver = \"command\", command = [\"{script}\"], within = \"{within}\" }}]\n")
}

fn table(site: &Site, resource: &str, level: &str, within: &str) -> String {
    format!("[resource.{resource}]\nlast-level-may-fail = true\n{}", plan(site, level, within))
}

/// Configures resources that each have a level of their own name, with two fenced at a time.
fn configure_two_at_once(site: &Site, resources: &[(&str, &str)]) {
    let tables = resources.iter().map(|(resource, within)| table(site, resource, resource, within));
    site.configure(&tables.collect::<String>());
    fs::write(site.path("fenced.toml"), format!("concurrency = 2\n{}", site.text("fenced.toml"))).unwrap();
}

async fn reloaded(events: &mut Events) -> Status {
    loop {
        if let Event::Reloaded(status) = any(events).await {
            return *status;
        }
    }
}

fn within_ms(status: &Status) -> u64 {
    status.resources.iter().find(|r| r.name == db()).unwrap().plan.within_ms
}

async fn refusal(client: &Client, token: Token) -> Refusal {
    match client.arm(db(), token, ahead(FAR_MS), Incarnation(1)).await.unwrap_err() {
        ClientError::Refused(refusal) => refusal,
        other => panic!("{other}"),
    }
}

#[tokio::test]
async fn a_client_that_polls_the_deadlines_learns_of_a_new_limit() {
    let mut site = Site::new();
    configure_two_at_once(&site, &[("db", "60s"), ("slowest", "90s")]);
    let (client, _events) = site.up().await;
    let mut known = client.status().await.unwrap();
    configure_two_at_once(&site, &[("db", "40s"), ("slowest", "90s")]);
    site.reload().await;
    assert!(!known.take_over(&client.deadlines().await.unwrap()));
}

#[tokio::test]
async fn a_wrong_file_changes_nothing() {
    let mut site = Site::new();
    site.configure(&table(&site, "db", "first", "60s"));
    let (client, _events) = site.up().await;
    client.arm(db(), Token(1), ahead(FAR_MS), Incarnation(1)).await.unwrap();
    let right = site.text("fenced.toml");
    let missing = right.replace("/first", "/absent");
    let moved = right.replace("/state\"", "/elsewhere\"").replace("\"20s\"", "\"10s\"");
    for (text, why) in [
        ("[resource.db]\nfence = [{ driver = \"reboott\" }]\n", "did you mean `reboot`?"),
        (missing.as_str(), "/absent does not exist"),
        (moved.as_str(), "a reload cannot change: state-dir, kill-within"),
        (moved.as_str(), "move or revoke this site's tickets, then restart"),
    ] {
        // Each invalid file also has a change that would be valid alone.
        fs::write(site.path("fenced.toml"), format!("{text}{}", table(&site, "new", "second", "1s")))
            .unwrap();
        let printed = site.reload().await;
        assert!(
            printed.contains("not reloaded; the old configuration stays in force") && printed.contains(why),
            "{printed}"
        );
        let status = client.status().await.unwrap();
        assert_eq!(status.resources.len(), 1, "{printed}");
    }
    fs::write(site.path("fenced.toml"), right).unwrap();
    assert!(site.reload().await.contains("nothing has changed"));
    assert_eq!(client.fence(db(), Token(1), revoked()).await.unwrap().token, Token(1));
    assert_eq!(site.text("levels"), "first\n");
}

#[tokio::test]
async fn file_limit_grows_with_the_resources() {
    let mut site = Site::new();
    site.configure(&table(&site, "db", "first", "60s"));
    let (_client, mut events) = site.up().await;
    let daemon = Pid::from_raw(site.daemon_pid());
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let limit =
        |current| prlimit(daemon, Resource::Nofile, Rlimit { current: Some(current), maximum }).unwrap();
    limit(512);
    fs::write(site.path("fenced.toml"), site.text("fenced.toml") + &table(&site, "new", "second", "1s"))
        .unwrap();
    site.reload().await;
    reloaded(&mut events).await;
    assert_eq!(limit(600).current, Some(782), "three more for each of two, four for a level of each");
}

#[tokio::test]
async fn resources_come_and_programs_change() {
    let mut site = Site::new();
    site.configure_db("echo one >> $D/started", "exit 0", "exit 0");
    let (client, mut events) = site.running(Token(1)).await;
    let other = site.script("other-stop", "echo two >> $D/started");
    let text = site.text("fenced.toml").replace(&site.path("stop").display().to_string(), &other);
    fs::write(site.path("fenced.toml"), format!("{text}{}", table(&site, "new", "level-2", "1s"))).unwrap();
    let printed = site.reload().await;
    assert!(
        printed.contains("changed=\"resource.db.stop: ") && printed.contains("resource.new: added"),
        "{printed}"
    );
    let status = reloaded(&mut events).await;
    assert_eq!(status.resources.iter().map(|r| &r.name).collect::<Vec<_>>(), [&db(), &name("new")]);
    assert_matches!(status.resources[0].state, ResourceState::Armed { token: Token(1), .. });
    client.arm(name("new"), Token(7), ahead(FAR_MS), Incarnation(1)).await.unwrap();
    client.stop(db(), Token(1)).await.unwrap().unwrap();
    assert_eq!(site.text("started"), "one\ntwo\n");
    assert_eq!(client.fence(name("new"), Token(7), revoked()).await.unwrap().token, Token(7));
}

/// `db` with a step for each address, and a level that takes them down.
fn with_addresses(site: &Site, addresses: &[&str], within: &str) -> String {
    let up = site.script("up", "touch $D/$1");
    let down = site.script("down", "for a; do rm -f $D/$a; done");
    let step = |address| {
        format!("[[resource.db.then]]\nstart = {{ command = [\"{up}\", \"{address}\"], within = \"60s\" }}\n")
    };
    format!(
        "[resource.db]\nlast-level-may-fail = true\nstart = {{ command = [\"/bin/true\"], within = \"60s\" }}\n\
         fence = [{{ driver = \"command\", command = {:?}, within = \"{within}\" }}]\n{}",
        [&[down.as_str()], addresses].concat(),
        addresses.iter().map(step).collect::<String>()
    )
}

#[tokio::test]
async fn started_step_is_fenced_after_its_removal_or_edit() {
    for (now, restarts) in [(&[][..], false), (&["b"], false), (&[], true), (&["b"], true)] {
        let mut site = Site::new();
        site.configure(&with_addresses(&site, &["a"], "60s"));
        drop(site.running(Token(1)).await);
        site.configure(&with_addresses(&site, now, "60s"));
        if !restarts {
            let printed = site.reload().await;
            assert!(printed.contains("waits until what the old steps have started is fenced"), "{printed}");
        }
        // The next daemon must know of the deferred plan, also after a reload.
        eventually("it is on record", || restarts || site.text("run/deferred.json").contains("db")).await;
        assert!(site.terminate().success());
        let (client, mut events) = site.up().await;
        assert!(site.path("a").exists());
        client.fence(db(), Token(1), revoked()).await.unwrap();
        assert!(!site.path("a").exists(), "{now:?}");
        reloaded(&mut events).await;
        client.arm(db(), Token(2), ahead(FAR_MS), Incarnation(1)).await.unwrap();
        client.start(db(), Token(2)).await.unwrap().unwrap();
        assert_eq!((site.path("a").exists(), site.path("b").exists()), (false, !now.is_empty()));
    }
}

#[tokio::test]
async fn a_new_step_does_not_start_before_its_plan_is_in_force() {
    let mut site = Site::new();
    site.configure(&with_addresses(&site, &["a"], "60s"));
    let (client, _events) = site.running(Token(1)).await;
    for (within, starts) in [("61s", false), ("60s", true)] {
        site.configure(&with_addresses(&site, &["a", "b"], within));
        site.reload().await;
        client.stop(db(), Token(1)).await.unwrap().unwrap();
        client.start(db(), Token(1)).await.unwrap().unwrap();
        assert_eq!(site.path("b").exists(), starts);
    }
}

#[tokio::test]
async fn a_new_step_is_not_checked_before_it_could_have_started() {
    for restarts in [false, true] {
        let mut site = Site::new();
        site.configure(&with_addresses(&site, &["a"], "60s"));
        drop(site.running(Token(1)).await);
        let check = site.script("check", "test -e $D/b || touch $D/too-early");
        let status = format!("status = {{ command = [\"{check}\"], within = \"60s\" }}\n");
        site.configure(&(with_addresses(&site, &["a", "b"], "60s") + &status));
        let (client, mut events) = if restarts {
            assert!(site.terminate().success());
            site.up().await
        } else {
            let printed = site.reload().await;
            assert!(printed.contains("revoke it and grant it again"), "{printed}");
            site.connect().await
        };
        client.stop(db(), Token(1)).await.unwrap().unwrap();
        client.start(db(), Token(1)).await.unwrap().unwrap();
        assert!(!site.path("b").exists() && !site.path("too-early").exists());
        client.fence(db(), Token(1), revoked()).await.unwrap();
        reloaded(&mut events).await;
        client.arm(db(), Token(2), ahead(FAR_MS), Incarnation(1)).await.unwrap();
        client.start(db(), Token(2)).await.unwrap().unwrap();
        assert!(site.path("b").exists());
    }
}

#[tokio::test]
async fn a_longer_plan_waits_for_the_end_of_the_tenure_and_a_shorter_one_does_not() {
    let mut site = Site::new();
    site.configure(&table(&site, "db", "first", "60s"));
    let (client, mut events) = site.up().await;
    client.arm(db(), Token(1), ahead(FAR_MS), Incarnation(1)).await.unwrap();
    let before = within_ms(&client.status().await.unwrap());
    site.configure(&table(&site, "db", "shorter", "59s"));
    assert!(site.reload().await.contains("resource.db.fence: command 1m (worst case 100s) -> command 59s"));
    assert_eq!(within_ms(&reloaded(&mut events).await), before - 1000);
    site.configure(&table(&site, "db", "longer", "61s"));
    assert!(site.reload().await.contains("waits until the running lease ends"));
    assert_eq!(within_ms(&client.status().await.unwrap()), before - 1000);
    client.fence(db(), Token(1), revoked()).await.unwrap();
    assert_eq!(site.text("levels"), "shorter\n", "the tenure ends as was counted with");
    eventually("the longer one is in force", || site.text("log").contains("are now in force")).await;
    assert_eq!(within_ms(&client.status().await.unwrap()), before + 1000);
    client.arm(db(), Token(2), ahead(FAR_MS), Incarnation(1)).await.unwrap();
    client.fence(db(), Token(2), revoked()).await.unwrap();
    assert_eq!(site.text("levels"), "shorter\nlonger\n");
}

#[tokio::test]
async fn longer_total_fencing_time_waits_until_nothing_is_armed() {
    let mut site = Site::new();
    configure_two_at_once(&site, &[("db", "60s"), ("web", "30s")]);
    let (client, mut events) = site.up().await;
    let all_ms = |status: &Status| status.resources[0].plan.within_all_ms;
    let before = all_ms(&client.status().await.unwrap());
    client.arm(db(), Token(1), ahead(FAR_MS), Incarnation(1)).await.unwrap();
    // A plan that does not become the longest may become longer, although another resource is armed.
    configure_two_at_once(&site, &[("db", "60s"), ("web", "60s")]);
    assert!(site.reload().await.contains("changed=\"resource.web.fence"));
    assert_eq!(all_ms(&reloaded(&mut events).await), before);
    // The longest plan may not grow, and there may not be more plans than run in one batch.
    configure_two_at_once(&site, &[("db", "60s"), ("web", "61s"), ("more", "1s")]);
    let printed = site.reload().await;
    assert!(printed.contains("not in force yet: resource.more: added"), "{printed}");
    assert!(printed.contains("not in force yet: resource.web.fence"), "{printed}");
    assert_eq!(all_ms(&client.status().await.unwrap()), before);
    let unknown = client.fence(name("more"), Token(1), revoked()).await.unwrap_err().to_string();
    assert!(unknown.contains(&Refusal::UnknownResource.to_string()), "{unknown}");
    client.fence(db(), Token(1), revoked()).await.unwrap();
    while all_ms(&reloaded(&mut events).await) == before {}
    assert_eq!(client.status().await.unwrap().resources.len(), 3);
}

#[tokio::test]
async fn removed_resource_keeps_its_plan_until_fenced_and_its_token_for_good() {
    let mut site = Site::new();
    let both = || {
        let mine = table(&site, "db", "first", "60s");
        let others = table(&site, "other", "second", "60s");
        (format!("{mine}{others}"), others)
    };
    let (both, without) = both();
    site.configure(&both);
    let (client, mut events) = site.up().await;
    client.arm(db(), Token(5), ahead(FAR_MS), Incarnation(1)).await.unwrap();
    site.configure(&without);
    assert!(site.reload().await.contains("keeps its fence plan until it has been fenced"));
    extend(&client, Token(5), 100).await;
    assert_eq!(receipt(&mut events).await.token, Token(5));
    assert_eq!(site.text("levels"), "first\n");
    assert_eq!(reloaded(&mut events).await.resources.len(), 1);
    assert_eq!(refusal(&client, Token(6)).await, Refusal::UnknownResource);
    site.configure(&both);
    site.reload().await;
    assert_eq!(refusal(&client, Token(5)).await, Refusal::AlreadyFenced { receipted: Token(5) });
    // The daemon also remembers the resource after a restart without it.
    site.configure(&without);
    assert!(site.reload().await.contains("resource.db: removed"));
    assert!(site.terminate().success());
    let (client, _events) = site.up().await;
    site.configure(&both);
    site.reload().await;
    assert_eq!(refusal(&client, Token(4)).await, Refusal::AlreadyFenced { receipted: Token(5) });
    client.arm(db(), Token(6), ahead(FAR_MS), Incarnation(1)).await.unwrap();
}

#[tokio::test]
async fn restored_plan_fences_the_resource_that_lacked_one() {
    let mut site = Site::new();
    site.configure_db("setsid sleep 3600 & echo $! > $D/pid", "exit 0", "exit 0");
    drop(site.running(Token(10)).await);
    assert!(site.terminate().success());
    let mine = site.text("fenced.toml");
    for record in ["run/accepted.toml", "state/in-force"] {
        fs::remove_file(site.path(record)).unwrap();
    }
    site.configure("[resource.other]\nfence = []\nunfenced = true\n");
    let (client, mut events) = site.up().await;
    fs::write(site.path("fenced.toml"), &mine).unwrap();
    let printed = site.reload().await;
    let is_changed =
        printed.split_once("changed=").is_some_and(|(_, changed)| changed.contains("resource.db.fence"));
    assert!(is_changed, "at once, though it is longer than none: {printed}");
    extend(&client, Token(10), 50).await;
    assert_eq!(receipt(&mut events).await.token, Token(10));
    assert!(!is_alive(site.pid("pid").unwrap()));
}

/// Configures a resource whose programs are in the folder `version`. Its level logs that it has run.
fn configure_version(site: &Site, version: &str) {
    fs::create_dir(site.path(version)).unwrap();
    let start = site.script(&format!("{version}/start"), "exit 0");
    let level = site.script(&format!("{version}/level"), &format!("echo {version} >> $D/fenced"));
    site.configure(&format!(
        "[resource.db]\nlast-level-may-fail = true\nstart = {{ command = [\"{start}\"], within = \"60s\" }}\n\
         fence = [{{ driver = \"command\", command = [\"{level}\"], within = \"60s\" }}]\n"
    ));
}

#[tokio::test]
async fn old_plan_fences_the_old_step_after_a_power_cut() {
    for edit in ["reloaded", "not reloaded", "invalid"] {
        let mut site = Site::new();
        configure_version(&site, "old");
        drop(site.running(Token(1)).await);
        configure_version(&site, "new");
        match edit {
            "reloaded" => drop(site.reload().await),
            "invalid" => fs::write(site.path("fenced.toml"), "[").unwrap(),
            _ => {}
        }
        site.crash();
        fs::remove_dir_all(site.path("run")).unwrap();
        let (client, _events) = site.up().await;
        client.fence(db(), Token(1), revoked()).await.unwrap();
        assert_eq!(site.text("fenced"), "old\n", "{edit}");
    }
}

#[tokio::test]
async fn an_old_plan_that_cannot_run_is_reported_and_can_be_replaced() {
    let mut site = Site::new();
    configure_version(&site, "old");
    let (client, _events) = site.running(Token(1)).await;
    let mut findings = crate::findings::Findings::of(&site).await;
    configure_version(&site, "new");
    fs::remove_dir_all(site.path("old")).unwrap();
    assert!(!report(&site, &Request::Reload {}).await.pending.is_empty());
    assert!(findings.are(&[Kind::PlanBroken]).await.contains("old/level"));
    let replace = |ticket: &str| Request::ReplacePlans { tickets: vec![ticket.to_owned()] };
    assert!(
        format!("{:?}", ask(&site.socket(), &replace("web")).await).contains("no fence plan is in force")
    );
    assert_eq!(report(&site, &replace("db")).await.pending, []);
    findings.are(&[]).await;
    client.fence(db(), Token(1), revoked()).await.unwrap();
    assert_eq!(site.text("fenced"), "new\n");
}

#[tokio::test]
async fn a_start_with_a_missing_program_is_a_finding_until_a_reload_passes() {
    let mut site = Site::new();
    configure_version(&site, "old");
    fs::remove_dir_all(site.path("old")).unwrap();
    let _connected = site.up().await;
    let mut findings = crate::findings::Findings::of(&site).await;
    assert!(findings.are(&[Kind::ConfigError, Kind::NotReady]).await.contains("old/start"));
    configure_version(&site, "new");
    site.reload().await;
    findings.are(&[]).await;
    fs::remove_dir_all(site.path("new")).unwrap();
    assert!(findings.are(&[Kind::NotReady]).await.contains("new/start"), "an idle site keeps testing");
}

#[tokio::test]
async fn who_may_connect_can_change() {
    let mut site = Site::new();
    site.configure(&table(&site, "db", "first", "60s"));
    let (client, _events) = site.up().await;
    let mode = || fs::metadata(site.socket()).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(), 0o600);
    let text = site.text("fenced.toml");
    fs::write(site.path("fenced.toml"), format!("allow-uid = [12345]\n{text}").replace("info", "warn"))
        .unwrap();
    assert!(site.reload().await.contains("allow-uid"));
    assert_eq!(mode(), 0o666);
    fs::write(site.path("fenced.toml"), text).unwrap();
    site.reload().await;
    assert_eq!(mode(), 0o600);
    client.status().await.unwrap();
}

async fn report(site: &Site, request: &Request) -> Accepted {
    match ask(&site.socket(), request).await {
        Outcome::Reloaded(report) => report,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_longer_plan_takes_effect_only_if_the_armed_lease_allows_it() {
    let mut site = Site::new();
    site.configure(&table(&site, "db", "first", "60s"));
    let (client, _events) = site.up().await;
    client.arm(db(), Token(5), ahead(FAR_MS), Incarnation(1)).await.unwrap();
    site.configure(&table(&site, "db", "longer", "70s"));
    assert_eq!(report(&site, &Request::Reload {}).await.pending[0].key, "resource.db.fence");
    for (token, allowed_ms, in_force_ms) in
        [(4, 200_000, 100_000), (5, 109_999, 100_000), (5, 110_000, 110_000)]
    {
        report(&site, &Request::Allow { leases: vec![("db".to_owned(), token, allowed_ms)] }).await;
        assert_eq!(within_ms(&client.status().await.unwrap()), in_force_ms);
    }
}

#[tokio::test]
async fn restarts_put_nothing_in_force_that_slows_down_fencing_of_an_armed_lease() {
    let mut site = Site::new();
    site.configure(&table(&site, "db", "first", "60s"));
    let (client, _events) = site.up().await;
    client.arm(db(), Token(5), ahead(FAR_MS), Incarnation(1)).await.unwrap();
    let first = site.text("fenced.toml");
    site.configure(&table(&site, "db", "longer", "70s"));
    let longer = site.text("fenced.toml");
    let slower_kills = longer.replace("\"20s\"", "\"30s\"");
    let removed = first.replace("resource.db", "resource.other");
    let wrong = format!("{longer}nonsense");
    for text in [&longer, &longer, &wrong, &slower_kills, &slower_kills, &removed, &longer] {
        assert!(site.terminate().success());
        fs::write(site.path("fenced.toml"), text).unwrap();
        let (client, _events) = site.up().await;
        assert_eq!(within_ms(&client.status().await.unwrap()), 100_000, "{text}");
    }
    let (client, mut events) = site.connect().await;
    client.fence(db(), Token(5), revoked()).await.unwrap();
    assert_eq!(site.text("levels"), "first\n");
    assert_eq!(within_ms(&reloaded(&mut events).await), 110_000);
}

#[tokio::test]
async fn the_directories_move_only_once_nothing_is_armed() {
    for moved in [&["state"][..], &["run"], &["state", "run"]] {
        let mut site = Site::new();
        site.configure_db("setsid sleep 3600 & echo $! > $D/pid", "exit 0", "exit 0");
        let mut text = format!("socket = {:?}\n{}", site.socket(), site.text("fenced.toml"));
        fs::write(site.path("fenced.toml"), &text).unwrap();
        drop(site.running(Token(1)).await);
        for directory in moved {
            text = text.replace(&format!("/{directory}\""), &format!("/{directory}-new\""));
        }
        fs::write(site.path("fenced.toml"), text).unwrap();
        assert!(site.terminate().success());
        let (client, _events) = site.up().await;
        assert_matches!(client.status().await.unwrap().resources[0].state, ResourceState::Armed { .. });
        client.fence(db(), Token(1), revoked()).await.unwrap();
        assert!(!is_alive(site.pid("pid").unwrap()), "{moved:?}");
        assert!(site.terminate().success());
        let _connected = site.up().await;
        assert!(moved.iter().all(|directory| site.path(&format!("{directory}-new/lock")).exists()));
    }
}

#[tokio::test]
async fn a_reply_shows_no_arguments() {
    let mut site = Site::new();
    let with = |arguments: &str| {
        format!(
            "[resource.db]\nunfenced = true\nfence = []\nstop = {{ command = [\"/bin/true\", {arguments}], within = \"1s\" }}\n"
        )
    };
    site.configure(&with("\"secret1\""));
    let _connected = site.up().await;
    for (arguments, expected) in [("\"secret2\"", "resource.db.stop"), ("\"secret3\" 1", "Refused")] {
        site.configure(&with(arguments));
        let printed = format!("{:?}", ask(&site.socket(), &Request::Reload {}).await);
        assert!(printed.contains(expected) && !printed.contains("secret"), "{printed}");
    }
}

#[tokio::test]
async fn a_refused_file_is_not_quoted_in_the_log() {
    let mut site = Site::new();
    site.configure_db("exit 0", "exit 0", "exit 0");
    let _connected = site.up().await;
    for command in [
        r#"["/bin/true", "hunter2"], oops = 1"#,
        r#""/bin/true hunter2""#,
        r#"["true hunter2"]"#,
        r#"["/bin/true hunter2"]"#,
    ] {
        let level = format!("{{ driver = \"command\", command = {command}, within = \"1s\" }}");
        site.configure(&format!("[resource.db]\nlast-level-may-fail = true\nfence = [{level}]\n"));
        let printed = site.reload().await;
        assert!(printed.contains("not reloaded") && !printed.contains("hunter2"), "{printed}");
    }
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn a_plan_that_fails_is_replaced_between_two_rounds() {
        let mut site = Site::new();
        site.configure_db("exit 0", "exit 0", "exit 1");
        let (client, mut events) = site.up().await;
        let fence = tokio::spawn({
            let client = client.clone();
            async move { client.fence(db(), Token(5), revoked()).await }
        });
        while !matches!(next(&mut events).await, Notice::FenceFailed { .. }) {}
        let text = site.text("fenced.toml");
        let (hooks, _) = text.split_once("fence = ").unwrap();
        fs::write(site.path("fenced.toml"), format!("{hooks}{}", plan(&site, "better", "70s"))).unwrap();
        site.reload().await;
        assert_eq!(fence.await.unwrap().unwrap().token, Token(5));
        assert_eq!(site.text("levels"), "better\n");
    }
}

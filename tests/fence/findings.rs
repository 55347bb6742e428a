//! The monitor of started services, the memory of failed tests, and the subscription that reports both.

use std::collections::BTreeMap;
use std::fs;

use sitegate_fence_client::findings::{Kind, Subscription};
use sitegate_fence_client::wire::{Incarnation, Token};
use tokio::time::{Instant, timeout};

use crate::contained;
use crate::site::*;

/// A subscriber's copy of the findings.
pub(crate) struct Findings {
    subscription: Subscription,
    current: BTreeMap<Kind, String>,
    /// Every finding that has begun, in order.
    begun: Vec<Kind>,
}

impl Findings {
    pub(crate) async fn of(site: &Site) -> Self {
        let subscription = Subscription::open(&site.socket()).await.unwrap();
        let mut findings = Self { subscription, current: BTreeMap::new(), begun: Vec::new() };
        findings.receive().await;
        findings
    }

    async fn receive(&mut self) {
        let received = timeout(SOON, self.subscription.next()).await;
        let received = received.expect("the daemon sends a heartbeat");
        for change in received.unwrap().unwrap() {
            self.current.remove(&change.kind);
            if let Some(finding) = change.finding {
                self.begun.push(change.kind);
                self.current.insert(change.kind, finding.why);
            }
        }
    }

    /// Waits until there are exactly these findings, and returns their causes.
    pub(crate) async fn are(&mut self, kinds: &[Kind]) -> String {
        let until = Instant::now() + SOON;
        while !self.current.keys().eq(kinds) {
            assert!(Instant::now() < until, "the findings are still {:?}", self.current);
            self.receive().await;
        }
        self.current.values().cloned().collect()
    }
}

/// A service that runs while the file `running` exists. Its `stop` and `start` each leave it down for several
/// checks.
fn configure(site: &Site, status_within: &str, keys: &str) {
    let start =
        site.script("start", "[ ! -e $D/broken ] || { echo no disk; exit 1; }; sleep 0.4; touch $D/running");
    let stop = site.script("stop", "rm -f $D/running; sleep 0.4");
    let status = site.script(
        "status",
        "echo chatter; [ $SITEGATE_TOKEN != 0 ] || exit 3; echo >> $D/checks; [ ! -e $D/odd ] || exit 5\n\
         [ ! -e $D/hang ] || { echo $$ > $D/hung; exec sleep 1000; }; [ -e $D/running ] || exit 3",
    );
    site.configure(&format!(
        "[resource.db]\nfence = []\nunfenced = true\n{keys}\nstart = {{ command = [\"{start}\"], within = \"60s\" }}\n\
         stop = {{ command = [\"{stop}\"], within = \"60s\" }}\nstatus = {{ command = [\"{status}\"], within = \"{status_within}\" }}\n"
    ));
    fs::write(site.path("fenced.toml"), format!("monitor-every = \"100ms\"\n{}", site.text("fenced.toml")))
        .unwrap();
}

fn set(site: &Site, file: &str, exists: bool) {
    if exists { fs::write(site.path(file), "") } else { fs::remove_file(site.path(file)) }.unwrap();
}

async fn checked_thrice(site: &Site) {
    let checks = || site.text("checks").lines().count();
    let before = checks();
    eventually("three more checks have run", || checks() >= before + 3).await;
}

#[tokio::test]
async fn a_dead_service_is_reported_until_it_runs_again_also_after_a_restart() {
    let mut site = Site::new();
    configure(&site, "60s", "");
    site.running(Token(1)).await;
    set(&site, "running", false);
    let why = Findings::of(&site).await.are(&[Kind::ServiceDown]).await;
    assert!(why.contains("status exited with code 3") && why.ends_with("chatter"), "{why}");
    site.crash();
    site.up().await;
    let mut findings = Findings::of(&site).await;
    findings.are(&[Kind::ServiceDown]).await;
    checked_thrice(&site).await;
    set(&site, "running", true);
    findings.are(&[]).await;
    assert_eq!(findings.begun, [Kind::ServiceDown], "no failover without the key");
    // Each daemon logs one line that quotes the output, and at most one from the check before the arming.
    assert!(site.text("log").matches("chatter").count() <= 3, "{}", site.text("log"));
}

#[tokio::test]
async fn a_status_without_an_answer_is_reported_as_such_and_moves_nothing() {
    let mut site = Site::new();
    configure(&site, "60s", "failover-after = \"0s\"");
    site.running(Token(1)).await;
    let mut findings = Findings::of(&site).await;
    set(&site, "odd", true);
    assert!(findings.are(&[Kind::StatusFails]).await.contains("code 5"));
    set(&site, "odd", false);
    findings.are(&[]).await;
    set(&site, "running", false);
    findings.are(&[Kind::ServiceDown, Kind::FailoverDue]).await;
    assert_eq!(findings.begun, [Kind::StatusFails, Kind::ServiceDown, Kind::FailoverDue]);
    configure(&site, "60s", "");
    assert!(site.reload().await.contains("failover-after"));
    findings.are(&[Kind::ServiceDown]).await;
    set(&site, "hang", true);
    configure(&site, "200ms", "");
    site.crash();
    site.up().await;
    assert!(Findings::of(&site).await.are(&[Kind::StatusFails]).await.contains("200 ms"));
}

contained! {
    async fn a_status_that_hangs_holds_up_no_fence_and_is_killed(site) {
        let mut site = site;
        configure(&site, "1h", "");
        set(&site, "hang", true);
        let (client, _events) = site.running(Token(1)).await;
        eventually("the check hangs", || site.text("hung").ends_with('\n')).await;
        client.fence(db(), Token(1), revoked()).await.unwrap();
        eventually("the check is gone", || !is_alive(site.pid("hung").unwrap())).await;
        assert_eq!(Findings::of(&site).await.begun, []);
    }
}

#[tokio::test]
async fn a_failed_test_is_remembered_until_a_test_passes_or_the_plan_changes() {
    let mut site = Site::new();
    let check = site.script("check", "[ -e $D/good ] || { echo no answer; exit 1; }");
    let configure = |site: &Site, argument: &str| {
        site.configure(&format!(
            "[resource.db]\nlast-level-may-fail = true\n\
             fence = [{{ driver = \"command\", command = [\"/bin/true\", \"{argument}\"], check = [\"{check}\"], within = \"60s\" }}]\n"
        ));
    };
    configure(&site, "one");
    site.up().await.0.test(None).await.unwrap();
    eventually("the result is saved", || site.text("state/failed-tests.json").contains("no answer")).await;
    site.crash();
    let (client, _events) = site.up().await;
    let mut findings = Findings::of(&site).await;
    let why = findings.are(&[Kind::TestFailed]).await;
    assert!(why.starts_with("level 1 (command)") && why.ends_with("no answer"), "{why}");
    set(&site, "good", true);
    client.test(Some(db())).await.unwrap();
    findings.are(&[]).await;
    set(&site, "good", false);
    client.test(None).await.unwrap();
    findings.are(&[Kind::TestFailed]).await;
    configure(&site, "another");
    site.reload().await;
    findings.are(&[]).await;
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn a_start_a_stop_and_a_fence_raise_nothing_but_a_failed_start_does() {
        let mut site = Site::new();
        configure(&site, "60s", "failover-after = \"0s\"");
        let (client, _events) = site.up().await;
        let mut findings = Findings::of(&site).await;
        client.arm(db(), Token(1), ahead(FAR_MS), Incarnation(1)).await.unwrap();
        for _ in 0..2 {
            client.start(db(), Token(1)).await.unwrap().unwrap();
            checked_thrice(&site).await;
            client.stop(db(), Token(1)).await.unwrap().unwrap();
        }
        set(&site, "broken", true);
        client.start(db(), Token(1)).await.unwrap().unwrap_err();
        assert!(findings.are(&[Kind::StartFailed]).await.ends_with("no disk"));
        client.fence(db(), Token(1), revoked()).await.unwrap();
        findings.are(&[Kind::LastStartFailed]).await;
        assert_eq!(findings.begun, [Kind::StartFailed, Kind::LastStartFailed]);
        eventually("the failure is saved", || site.text("state/failed-starts.json").contains("db")).await;
        site.crash();
        let (client, _events) = site.up().await;
        let mut findings = Findings::of(&site).await;
        findings.are(&[Kind::LastStartFailed]).await;
        client.test(Some(db())).await.unwrap();
        findings.are(&[]).await;
    }

    #[tokio::test]
    async fn a_status_that_lags_behind_a_clean_stop_is_a_problem_and_no_reason_to_fence_again() {
        let mut site = Site::new();
        site.configure_db("touch $D/running", "exit 0", "echo >> $D/fences");
        let status = site.script("status", "echo >> $D/checks; [ -e $D/running ] || exit 3");
        let hook = format!("status = {{ command = [\"{status}\"], within = \"60s\" }}\n");
        fs::write(
            site.path("fenced.toml"),
            format!("status-every = \"1h\"\n{}{hook}", site.text("fenced.toml")),
        )
        .unwrap();
        let (client, _events) = site.running(Token(1)).await;
        let mut findings = Findings::of(&site).await;
        client.stop(db(), Token(1)).await.unwrap().unwrap();
        client.fence(db(), Token(1), revoked()).await.unwrap();
        findings.are(&[Kind::RunsWithoutTicket]).await;
        checked_thrice(&site).await;
        set(&site, "running", false);
        findings.are(&[]).await;
        assert_eq!(site.text("fences"), "\n");
    }
}

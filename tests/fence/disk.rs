//! A disk that fills up while the daemon runs, simulated by a file size limit.

use std::fs;
use std::time::Instant;

use rustix::process::{Pid, Resource, getrlimit, prlimit};
use sitegate_fence_client::findings::Kind;
use sitegate_fence_client::status::{FencePhase, ResourceState};
use sitegate_fence_client::wire::{Incarnation, Notice, Token};

use crate::site::{FAR_MS, SOON, Site, ahead, db, extend, is_alive, name, next, receipt, revoked};

#[tokio::test]
async fn full_disk_allows_only_fencing_until_it_is_freed() {
    let mut site = Site::new();
    site.configure_db("setsid sleep 3600 & echo $! > $D/pid", "exit 0", "exit 0");
    let text = site.text("fenced.toml") + "[resource.other]\nfence = []\nunfenced = true\n";
    fs::write(site.path("fenced.toml"), text).unwrap();
    let (client, mut events) = site.up_with_small_files(4096).await;
    client.arm(db(), Token(1), ahead(FAR_MS), Incarnation(1)).await.unwrap();
    client.start(db(), Token(1)).await.unwrap().unwrap();
    // A compacted journal would fit.
    fs::create_dir(site.path("state/journal.new")).unwrap();
    let mut token = Token(0);
    let why = loop {
        token.0 += 1;
        assert!(token < Token(100), "the disk has become full by now");
        match client.fence(name("other"), token, revoked()).await {
            Ok(receipt) => assert_eq!(receipt.token, token),
            Err(error) => break error.to_string(),
        }
    };
    assert!(why.contains("no receipt can be issued") && why.contains("journal"), "{why}");
    let before = client.fence(name("other"), Token(token.0 - 1), revoked()).await.unwrap();
    assert_eq!(before.token, Token(token.0 - 1), "what was receipted stays so");
    let armed = client
        .arm(name("other"), Token(token.0 + 1), ahead(FAR_MS), Incarnation(1))
        .await
        .unwrap_err()
        .to_string();
    assert!(armed.contains("cannot write its state") && armed.contains("journal"), "{armed}");
    assert!(client.status().await.unwrap().store_failed.is_some());
    extend(&client, Token(1), FAR_MS).await;
    assert!(is_alive(site.pid("pid").unwrap()));
    extend(&client, Token(1), 100).await;
    while !matches!(next(&mut events).await, Notice::Fencing { resource, .. } if resource == db()) {}
    let until = Instant::now() + SOON;
    loop {
        let db = client.status().await.unwrap().resources.remove(0);
        assert!(db.receipt.is_none(), "{db:?}");
        if matches!(db.state, ResourceState::Fencing { phase: FencePhase::Recording, .. }) {
            break;
        }
        assert!(Instant::now() < until, "still fencing: {db:?}");
    }
    assert!(!is_alive(site.pid("pid").unwrap()));
    crate::findings::Findings::of(&site).await.are(&[Kind::ReceiptNotStored]).await;
    prlimit(Pid::from_raw(site.daemon_pid()), Resource::Fsize, getrlimit(Resource::Fsize)).unwrap();
    fs::remove_dir(site.path("state/journal.new")).unwrap();
    while receipt(&mut events).await.resource != db() {}
    client.arm(db(), Token(2), ahead(FAR_MS), Incarnation(1)).await.unwrap();
    site.crash();
    let (client, _events) = site.up().await;
    assert_eq!(client.status().await.unwrap().resources[0].receipt.as_ref().unwrap().token, Token(1));
    assert_eq!(client.fence(name("other"), token, revoked()).await.unwrap().token, token);
}

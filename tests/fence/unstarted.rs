//! Resources that have no `start`.

use std::fs;

use sitegate_fence_client::Client;
use sitegate_fence_client::request::{Reply, Request};
use sitegate_fence_client::status::ResourceState;
use sitegate_fence_client::wire::{Activity, Incarnation, Name, Token};
use tokio::sync::oneshot;

use crate::site::{FAR_MS, Site, ahead, db, name};

#[tokio::test]
async fn resource_without_start_counts_as_started_until_stopped() {
    let mut site = Site::new();
    site.configure_db("exit 0", "exit 0", "exit 0");
    let text = site.text("fenced.toml") + "[resource.bare]\nfence = []\nunfenced = true\n";
    fs::write(site.path("fenced.toml"), text).unwrap();
    let (client, ..) = site.up().await;
    assert_eq!(arm(&client, db()).await, (false, Activity::Idle));
    for _ in 0..2 {
        assert_eq!(arm(&client, name("bare")).await, (true, Activity::Started));
    }
    client.stop(name("bare"), Token(1)).await.unwrap().unwrap();
    assert_eq!(arm(&client, name("bare")).await, (false, Activity::Stopped));
}

/// Arms the resource. Returns whether the reply reports nothing to start, and the resulting activity.
async fn arm(client: &Client, name: Name) -> (bool, Activity) {
    let (tell, told) = oneshot::channel();
    let request = Request::Arm {
        resource: name.clone(),
        token: Token(1),
        deadline: ahead(FAR_MS),
        incarnation: Incarnation(1),
    };
    client.send(&request, |reply| drop(tell.send(reply)));
    match (told.await.unwrap().unwrap(), client.watch(name).await.unwrap().resource.state) {
        (Reply::Armed { nothing_to_start, .. }, ResourceState::Armed { activity, .. }) => {
            (nothing_to_start, activity)
        }
        other => panic!("{other:?}"),
    }
}

use super::*;
use crate::fixture::configuration;

/// What DRBD 8.4.11 prints at a primary.
const OF_8: &str = "exists resource name:r0 role:Primary suspended:no
exists connection name:r0 peer-node-id:0 conn-name:peer connection:Connected role:Secondary
exists device name:r0 volume:0 minor:0 disk:UpToDate
exists peer-device name:r0 peer-node-id:0 conn-name:peer volume:0 replication:Established peer-disk:UpToDate resync-suspended:no
exists -";

/// A primary of DRBD 9 with two volumes and one peer in its own cluster. Another resource is broken.
const OF_9: &str = "exists resource name:r0 role:Primary
exists connection name:r0 conn-name:paris2 connection:Connected role:Secondary
exists connection name:r0 conn-name:lyon1 connection:Connecting role:Unknown
exists connection name:r0 conn-name:lyon2 connection:Connected role:Secondary
exists device name:r0 volume:0 disk:UpToDate
exists device name:r0 volume:1 disk:UpToDate
exists peer-device name:r0 conn-name:paris2 volume:0 replication:Established peer-disk:UpToDate
exists peer-device name:r0 conn-name:paris2 volume:1 replication:Established peer-disk:UpToDate
exists peer-device name:r0 conn-name:lyon2 volume:0 replication:VerifyS peer-disk:UpToDate
exists peer-device name:r0 conn-name:lyon2 volume:1 replication:Established peer-disk:UpToDate
exists device name:r00 volume:7 disk:Diskless";

fn standby(events: &str, local: &str) -> Option<Standby> {
    State { name: "r0", events, local: &[local.to_owned()] }.standby(0)
}

fn flaw(events: &str, local: &str) -> String {
    standby(events, local).unwrap().behind.unwrap_or_default().replace("DRBD resource r0 ", "")
}

#[test]
fn only_a_connected_peer_that_gets_every_write_is_current() {
    for (old, new, expected) in [
        ("", "", ""),
        ("connection:Connected", "connection:Connecting", "is not connected"),
        (
            "connection:Connected",
            "connection:StandAlone",
            "does not try to connect (StandAlone), as after a split brain",
        ),
        (
            "Established peer-disk:UpToDate",
            "SyncSource peer-disk:Inconsistent",
            "is SyncSource, and the peer's disk is Inconsistent",
        ),
        ("Established", "Ahead", "is Ahead, and the peer's disk is UpToDate"),
        ("peer-disk:UpToDate", "peer-disk:Diskless", "is Established, and the peer's disk is Diskless"),
        ("exists peer-device", "exists novelty", "has a volume that its peer lacks"),
        ("exists device", "exists novelty", "has no volume"),
        ("exists connection", "exists novelty", "has no peer at another site"),
    ] {
        assert_eq!(flaw(&OF_8.replacen(old, new, 1), "paris1"), expected);
    }
    assert_eq!(flaw(OF_8, PEER_OF_8), "has no peer at another site");
}

#[test]
fn one_node_of_the_other_site_must_have_all_volumes() {
    assert_eq!(flaw(OF_9, "paris2.example.net"), "");
    let partial = OF_9.replace("lyon2 volume:1 replication:Established", "lyon2 volume:1 replication:Off");
    assert_ne!(flaw(&partial, "paris2"), "");
}

#[test]
fn the_primary_speaks_for_its_site() {
    let idle = OF_8.replacen("role:Primary", "role:Secondary", 1);
    assert!(!standby(&idle, "").unwrap().is_written);
    assert_eq!(standby(&idle.replace("Connected role:Secondary", "Connected role:Primary"), ""), None);
    assert_eq!(standby("exists -", ""), None);
    let answers =
        [&idle, &OF_8.replace("Connected", "Connecting")].map(|events| standby(events, "").unwrap());
    assert_eq!(of_nodes("r0", answers.to_vec()), answers[1]);
    assert_eq!(of_resources(answers.to_vec()).as_ref(), Some(&answers[1]));
    assert!(of_nodes("r0", Vec::new()).behind.is_some());
}

#[test]
fn a_broken_link_shows_after_the_longest_ping() {
    let net = |seconds| {
        format!(
            "        ping-int        \t{seconds}; # seconds, default\n        ping-timeout    \t5; # 1/10 seconds\n"
        )
    };
    assert_eq!(
        [net(10), net(10) + &net(20), String::new()].map(|it| notice_ms(&it)),
        [Some(10_500), Some(20_500), None]
    );
}

#[test]
fn the_agent_and_its_resource_may_come_from_a_template() {
    let named = "<instance_attributes><nvpair name='drbd_resource' value='r0'/></instance_attributes>";
    let text = format!(
        "<configuration><resources><template id='t' class='ocf' provider='linbit' type='drbd'/>\
         <master id='m'><primitive id='disk' template='t'>{named}</primitive></master>\
         <master id='n'><primitive id='pg' class='ocf' provider='heartbeat' type='pgsql'>{named}</primitive></master>\
         <primitive id='plain' template='t'>{named}</primitive></resources></configuration>"
    );
    let expected = [("disk".to_owned(), Some("r0".to_owned())), ("pg".to_owned(), None)];
    assert_eq!(configuration(&text, promotable), expected.into());
}

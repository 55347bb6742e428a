//! Fuzzes the stream from an authenticated member: hello, lengths and frames.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, OnceLock};

use sitegate_member::peers::{Inbox, Peers, serve_stream};
use sitegate_member::state::shared::Shared;
use sitegate_member::wire::{Extras, Hello, Lane, PACKET_BYTES_MAX, Sender, encode, encode_greeting};
use sitegate_protocol::{Epoch, Identities, Identity, Membership, Profile, Role};

use crate::fixture::{self, member};

const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// Only validated frames may reach the loop, and the connection must end with the input.
pub fn run(input: &[u8]) {
    static SHARED: OnceLock<Arc<Shared>> = OnceLock::new();
    let shared = SHARED.get_or_init(fixture::shared);
    let (inbox, mut frames) = Inbox::new();
    let peers = Peers::new(Arc::clone(shared), inbox);
    fixture::block_on(async {
        let mut stream = fixture::one_way(input);
        let mut served = std::pin::pin!(serve_stream(&peers, member(2), &mut stream, ADDRESS));
        loop {
            let frame = tokio::select! {
                biased;
                () = &mut served => break,
                frame = frames.prompt.recv() => frame,
                frame = frames.other.recv() => frame,
            };
            let frame = frame.expect("the inbox is open");
            assert_eq!(frame.as_frame().header.from, member(2), "nobody speaks for others");
        }
    });
    for report in peers.states().into_values().filter_map(|state| state.report) {
        assert!(report.problems.iter().all(|problem| !problem.text.contains(char::is_control)), "{report:?}");
    }
    let connected = peers.states().values().any(|state| state.called);
    assert!(!connected, "a connection that has ended is not counted any more");
}

/// A hello, then each of the golden messages; the handshakes of version 3; and a report.
pub fn seeds() -> Vec<(String, Vec<u8>)> {
    let packets = fixture::golden().filter(|(name, _)| name.starts_with("packet"));
    let mut seeds: Vec<(String, Vec<u8>)> =
        packets.map(|(name, bytes)| (name, stream(&[hello(Lane::Bulk), bytes]))).collect();
    seeds.push(("hello".into(), stream(&[hello(Lane::Pulse)])));
    seeds.extend(handshakes().map(|(name, bytes)| (format!("version-3-{name}"), bytes)));
    seeds.push(("version-4-report".into(), report()));
    seeds
}

/// A handshake, then the golden report.
fn report() -> Vec<u8> {
    let (_, report) = fixture::golden().find(|(name, _)| name == "report").expect("it is golden");
    let [(_, hello), ..] = handshakes();
    [hello, report].concat()
}

/// A hello with a sender. A caller whose membership is newer sends that next.
fn handshakes() -> [(&'static str, Vec<u8>); 6] {
    let from = |id, rank| {
        let hello = Hello::new(&fixture::formation(), Lane::Bulk, 7);
        encode_greeting(&hello, &Extras::ours(), Sender { id: member(id), rank })
    };
    let ahead = |membership: &Membership| stream(&[from(2, Some(membership.rank())), encode(membership)]);
    let (_, packet) = fixture::golden().find(|(name, _)| name == "packet-heartbeat").expect("it is golden");
    let newer = membership(&[(1, "paris"), (2, "lyon"), (4, "rome")]);
    [
        ("hello", stream(&[from(2, None), packet])),
        ("newer-membership", ahead(&newer)),
        ("unknown-sender", stream(&[from(9, Some(newer.rank())), encode(&newer)])),
        ("wrong-rank", stream(&[from(2, Some((1, Epoch(9)))), encode(&newer)])),
        ("receiver-missing", ahead(&membership(&[(2, "lyon"), (4, "rome")]))),
        ("receiver-replaced", ahead(&membership(&[(2, "lyon"), (4, "paris")]))),
    ]
}

/// These sites as the voters of a later epoch.
fn membership(sites: &[(u8, &str)]) -> Membership {
    let profile = |name: &str| Profile {
        name: name.into(),
        role: Role::Site,
        addresses: vec![format!("{name}.test:9929")],
    };
    let listed: BTreeMap<_, _> = sites.iter().map(|(id, name)| (member(*id), profile(name))).collect();
    let of = sites.iter().map(|(id, _)| (member(*id), Identity((*id).into()))).collect();
    let membership = Membership::original(Identities { epoch: Epoch(3), of }, &listed);
    assert!(membership.is_valid(), "the handshake would refuse it before looking at its members");
    membership
}

fn hello(lane: Lane) -> Vec<u8> {
    Hello::new(&fixture::formation(), lane, 7).encode()
}

/// The messages, each prefixed with its length.
fn stream(messages: &[Vec<u8>]) -> Vec<u8> {
    let with_length = |message: &Vec<u8>| {
        assert!(message.len() <= PACKET_BYTES_MAX);
        let length = u32::try_from(message.len()).expect("it is short");
        [&length.to_be_bytes()[..], message].concat()
    };
    messages.iter().flat_map(with_length).collect()
}

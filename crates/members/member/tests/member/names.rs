//! Looking names up, with a stand-in for the host's resolver. The lab's `chaos` suite has real name servers.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};

use sitegate_config::Address;
use sitegate_member::net::Resolver;
use sitegate_member::peers::repeats::Repeats;
use sitegate_test_support::wait::{PATIENCE, wait_for};
use tokio::time::{sleep, timeout};

const STAGGER: Duration = Duration::from_millis(10);

fn lyon() -> Address {
    "lyon.test:77".parse().unwrap()
}

fn at(last: u8) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, last], 77))
}

fn down(_name: &str) -> io::Result<Vec<SocketAddr>> {
    Err(io::Error::other("no name server"))
}

/// The first address that would be tried, or why there is none.
async fn first(resolver: &Resolver, address: &Address) -> Result<SocketAddr, String> {
    let reached = resolver.reach(address, STAGGER, |socket| async move { Ok::<_, String>(socket) }).await;
    reached.map_err(|unreached| unreached.describe(String::clone))
}

async fn until_it_is(resolver: &Resolver, expected: SocketAddr) {
    let tries = async {
        while first(resolver, &lyon()).await != Ok(expected) {
            sleep(STAGGER).await;
        }
    };
    timeout(PATIENCE, tries).await.unwrap();
}

fn daemon(directory: &Path, look_up: fn(&str) -> io::Result<Vec<SocketAddr>>) -> Resolver {
    Resolver::with_look_up(Some(directory.join("addresses.json")), look_up)
}

#[tokio::test]
async fn the_last_good_addresses_outlast_an_outage_and_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    until_it_is(&daemon(directory.path(), |_| Ok(vec![at(1)])), at(1)).await;
    wait_for("the file", || directory.path().join("addresses.json").exists().then_some(()));

    let restarted = daemon(directory.path(), down);
    let causes = async {
        loop {
            let refused =
                restarted.reach(&lyon(), STAGGER, |_| async { Err::<(), _>("refused".to_owned()) }).await;
            let cause = refused.unwrap_err().describe(String::clone);
            if cause.contains("no name server") {
                return cause;
            }
        }
    };
    assert_eq!(
        timeout(PATIENCE, causes).await.unwrap(),
        "the DNS lookup failed: no name server; at its last known address 192.0.2.1: refused"
    );
    assert_eq!(first(&restarted, &lyon()).await, Ok(at(1)));
}

#[tokio::test]
async fn a_file_that_cannot_be_used_is_ignored() {
    let directory = tempfile::tempdir().unwrap();
    for text in ["{", r#"{"format":2,"names":{"lyon.test":["192.0.2.1:0"]}}"#] {
        std::fs::write(directory.path().join("addresses.json"), text).unwrap();
        assert!(first(&daemon(directory.path(), down), &lyon()).await.unwrap_err().contains("DNS lookup"));
    }
}

#[tokio::test]
async fn addresses_that_hang_or_fail_are_passed_over() {
    let resolver = Resolver::with_look_up(None, |_| Ok(vec![at(1), at(2), at(3)]));
    let attempt = |socket| async move {
        if socket == at(1) {
            std::future::pending::<()>().await;
        }
        if socket == at(2) { Err("another member") } else { Ok(socket) }
    };
    assert_eq!(resolver.reach(&lyon(), STAGGER, attempt).await.unwrap(), at(3));
}

#[tokio::test]
async fn a_final_dot_and_a_zone_reach_the_resolver() {
    let echo = Resolver::with_look_up(None, |name| Err(io::Error::other(name.to_owned())));
    let absolute = first(&echo, &"lyon.test.:77".parse().unwrap()).await;
    assert_eq!(absolute.unwrap_err(), "the DNS lookup failed: lyon.test.");
    // The host's own resolver, which needs no name server for this.
    let zoned = first(&Resolver::for_command(), &"[fe80::1%lo]:77".parse().unwrap()).await;
    assert_eq!(zoned.unwrap().to_string(), "[fe80::1%1]:77");
}

#[test]
fn a_day_of_failures_with_alternating_reasons_takes_thirty_lines() {
    let mut repeats = Repeats::default();
    let began = Instant::now();
    let logged = (0..86_400_u64).filter(|second| {
        let why = if second % 2 == 0 { "no route" } else { "no answer" };
        repeats.failed(why, began + Duration::from_secs(*second)).is_some()
    });
    let logged: Vec<u64> = logged.collect();
    assert_eq!((&logged[..5], logged.len()), (&[0, 1, 60, 180, 420][..], 30));
    assert_eq!(repeats.succeeded(), 86_400);
    assert!(repeats.failed("no route", began).is_some(), "a new run is logged again");
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn a_slow_lookup_is_named_as_the_cause_runs_once_and_is_used_when_it_ends() {
        let directory = tempfile::tempdir().unwrap();
        let (answer, answers) = mpsc::channel();
        let answers = Mutex::new(answers);
        let lookups = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&lookups);
        let resolver = Resolver::with_look_up(Some(directory.path().join("addresses.json")), move |_| {
            counted.fetch_add(1, Ordering::Relaxed);
            answers.lock().unwrap().recv().map_err(io::Error::other)
        });
        for _ in 0..20 {
            assert_eq!(first(&resolver, &lyon()).await.unwrap_err(), "the DNS lookup is still pending");
        }
        assert_eq!(lookups.load(Ordering::Relaxed), 1);
        answer.send(vec![at(1)]).unwrap();
        until_it_is(&resolver, at(1)).await;
        // The member moves.
        answer.send(vec![at(2)]).unwrap();
        until_it_is(&resolver, at(2)).await;
    }

    #[tokio::test]
    async fn a_command_waits_for_a_slow_lookup() {
        let resolver = Resolver::with_look_up(None, |_| {
            std::thread::sleep(Duration::from_millis(2500));
            Ok(vec![at(1)])
        });
        assert_eq!(first(&resolver, &lyon()).await, Ok(at(1)));
    }
}

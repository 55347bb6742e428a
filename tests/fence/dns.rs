//! Announcements: the DNS back end (docs/clients.md, "DNS"), against BIND on loopback, and the back end
//! `announce`.

use std::fs::{self, File, Permissions};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, Command};
use std::thread;

use sitegate_fence_client::findings::Kind;
use sitegate_fence_client::wire::Token;
use sitegate_test_support::port::free_port;
use tempfile::TempDir;

use crate::findings::Findings;
use crate::site::*;

const KEY: &str = "key \"db\" {\n\talgorithm hmac-sha256;\n\tsecret \"c2l0ZWdhdGUgdGVzdCBrZXkgbnVtYmVyIG9uZSAuLi4=\";\n};\n";
/// Wildcards answer for the name and its TXT record until those exist.
const ZONE: &str = "$TTL 60\n@ SOA ns root 1 60 60 60 60\n@ NS ns\nns A 192.0.2.53\n* A 192.0.2.99\n* TXT wild\nalias CNAME ns\n";

/// Gives `db` the steps `/bin/true` and the DNS update of `name`, in this order or the other.
fn configure(site: &Site, name: &str, address: &str, port: u16, dns_first: bool) {
    let dns = format!(
        "start = {{ dns = \"{name}\", address = {address}, server = \"127.0.0.1:{port}\", key-file = \"key\", within = \"1h\" }}\n"
    );
    let mut steps = ["start = { command = [\"/bin/true\"], within = \"60s\" }\n", &dns];
    steps.rotate_left(dns_first.into());
    site.configure(&format!(
        "[resource.db]\nfence = []\nunfenced = true\n{}",
        steps.join("[[resource.db.then]]\n")
    ));
    if !site.path("key").exists() {
        write_key(site, KEY);
    }
}

/// Writes the key atomically, because the daemon may be reading it.
fn write_key(site: &Site, text: &str) {
    fs::write(site.path("key.new"), text).unwrap();
    fs::set_permissions(site.path("key.new"), Permissions::from_mode(0o600)).unwrap();
    fs::rename(site.path("key.new"), site.path("key")).unwrap();
}

#[tokio::test]
async fn a_silent_server_holds_up_neither_the_start_nor_the_fence() {
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut site = Site::new();
    configure(&site, "db.example.com", "'192.0.2.1'", silent.local_addr().unwrap().port(), false);
    let (client, _events) = site.running(Token(1)).await;
    let (mut update, _) = tokio::time::timeout(SOON, silent.accept()).await.unwrap().unwrap();
    tokio::time::timeout(SOON, client.fence(db(), Token(1), revoked())).await.unwrap().unwrap();
    let mut sink = tokio::io::sink();
    let ended = tokio::time::timeout(SOON, tokio::io::copy(&mut update, &mut sink)).await;
    assert!(ended.is_ok(), "the update is cancelled");
}

#[tokio::test]
async fn a_failed_update_is_a_finding_and_the_next_step_starts() {
    let mut site = Site::new();
    configure(&site, "db.example.com", "'192.0.2.1'", free_port(), true);
    write_key(&site, "hunter2");
    let (client, _events) = site.running(Token(1)).await;
    let mut findings = Findings::of(&site).await;
    let why = findings.are(&[Kind::AnnouncementFails]).await;
    assert!(why.contains("db.example.com") && why.contains("must hold one key"), "{why}");
    client.stop(db(), Token(1)).await.unwrap().unwrap();
    findings.are(&[]).await;
    assert!(!site.text("log").contains("hunter2"));
}

/// The primary server of example.com. It sends no queries of its own.
struct Bind {
    dir: TempDir,
    port: u16,
    named: Child,
}

impl Bind {
    async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let port = free_port();
        let grant = |name, types| format!("grant db name {name}.example.com. {types};");
        let grants = ["db", "alias"]
            .map(|name| grant(name.to_owned(), "A AAAA") + &grant(format!("_sitegate.{name}"), "TXT"));
        let conf = format!(
            "{KEY}controls {{ }};\noptions {{ directory \"{}\"; listen-on port {port} {{ 127.0.0.1; }}; listen-on-v6 {{ none; }};\n\
             recursion no; dnssec-validation no; notify no; pid-file none; session-keyfile none; }};\n\
             zone \"example.com\" {{ type primary; file \"zone\"; update-policy {{ {} }}; }};\n",
            dir.path().display(),
            grants.concat()
        );
        fs::write(dir.path().join("named.conf"), conf).unwrap();
        fs::write(dir.path().join("zone"), ZONE).unwrap();
        let mut named = Command::new("/usr/sbin/named");
        named.args(["-g", "-n", "1", "-c"]).arg(dir.path().join("named.conf"));
        let named = named.stderr(File::create(dir.path().join("log")).unwrap()).spawn().unwrap();
        let bind = Self { dir, port, named };
        eventually("BIND serves the zone", || bind.dig("ns", "A") == "192.0.2.53").await;
        bind
    }

    fn dig(&self, name: &str, rtype: &str) -> String {
        let port = self.port.to_string();
        let name = format!("{name}.example.com");
        let dig =
            Command::new("dig").args(["@127.0.0.1", "-p", &port, "+short", "+tcp", &name, rtype]).output();
        String::from_utf8(dig.unwrap().stdout).unwrap().trim().to_owned()
    }

    async fn points_at(&self, address: &str) {
        eventually(&format!("db is {address}"), || self.dig("db", "A") == address).await;
    }
}

impl Drop for Bind {
    fn drop(&mut self) {
        let _ = self.named.kill();
        let _ = self.named.wait();
        if thread::panicking() {
            eprintln!("BIND's log:\n{}", fs::read_to_string(self.dir.path().join("log")).unwrap_or_default());
        }
    }
}

/// A DNS message with its length.
fn read_message(from: &mut TcpStream) -> Vec<u8> {
    let mut message = vec![0; 2];
    from.read_exact(&mut message).unwrap();
    message.resize(2 + usize::from(u16::from_be_bytes([message[0], message[1]])), 0);
    from.read_exact(&mut message[2..]).unwrap();
    message
}

fn ask(port: u16, message: &[u8]) -> Vec<u8> {
    let mut server = TcpStream::connect(("127.0.0.1", port)).unwrap();
    server.write_all(message).unwrap();
    read_message(&mut server)
}

/// A slow path to `port`, which passes queries on and keeps the first update.
fn delay_update(port: u16) -> (u16, thread::JoinHandle<(TcpStream, Vec<u8>)>) {
    const UPDATE: u8 = 5;
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let own = listener.local_addr().unwrap().port();
    let relay = thread::spawn(move || {
        let (mut client, _) = listener.accept().unwrap();
        for _ in 0..10 {
            let message = read_message(&mut client);
            if message[4] >> 3 == UPDATE {
                return (client, message);
            }
            client.write_all(&ask(port, &message)).unwrap();
        }
        panic!("no update was sent");
    });
    (own, relay)
}

/// A site that holds `db` under `token`.
async fn holder(address: &str, port: u16, token: u64) -> Site {
    let mut site = Site::new();
    configure(&site, "db.example.com", address, port, false);
    site.running(Token(token)).await;
    site
}

#[tokio::test]
#[ignore = "needs BIND"]
async fn the_name_follows_the_token_and_a_late_update_is_refused() {
    const NXRRSET: u8 = 8;
    let bind = Bind::start().await;
    let first = holder("['192.0.2.1', '2001:db8::1']", bind.port, 9).await;
    bind.points_at("192.0.2.1").await;
    assert_eq!(bind.dig("db", "AAAA"), "2001:db8::1");
    first.logged("pointed db.example.com at 192.0.2.1, 2001:db8::1").await;
    drop(first);

    let (slow, relay) = delay_update(bind.port);
    let _second = holder("'192.0.2.2'", slow, 10).await;
    eventually("the second holder has sent its update", || relay.is_finished()).await;
    let (_connection, late) = relay.join().unwrap();
    let third = holder("'192.0.2.3'", bind.port, 11).await;
    bind.points_at("192.0.2.3").await;
    assert_eq!(ask(bind.port, &late)[5] & 0xf, NXRRSET);

    let stale = holder("'192.0.2.4'", bind.port, 2).await;
    assert!(
        Findings::of(&stale)
            .await
            .are(&[Kind::AnnouncementFails])
            .await
            .contains("a later holder (token 11)")
    );
    let records =
        [("db", "A"), ("db", "AAAA"), ("_sitegate.db", "TXT")].map(|(name, rtype)| bind.dig(name, rtype));
    assert_eq!(records, ["192.0.2.3", "", "\"ticket=db token=11\""]);

    configure(&third, "db.example.com", "'192.0.2.5'", bind.port, false);
    third.reload().await;
    bind.points_at("192.0.2.5").await;
}

#[tokio::test]
#[ignore = "needs BIND"]
async fn an_update_that_was_overtaken_by_an_earlier_holder_is_sent_again() {
    let bind = Bind::start().await;
    let (slow, relay) = delay_update(bind.port);
    let _new = holder("'192.0.2.2'", slow, 2).await;
    eventually("the new holder has sent its update", || relay.is_finished()).await;
    let (mut connection, update) = relay.join().unwrap();
    let old = holder("'192.0.2.1'", bind.port, 1).await;
    bind.points_at("192.0.2.1").await;
    drop(old);
    connection.write_all(&ask(bind.port, &update)).unwrap();
    // Three queries, then the second update.
    for _ in 0..4 {
        let reply = ask(bind.port, &read_message(&mut connection));
        connection.write_all(&reply).unwrap();
    }
    assert_eq!(bind.dig("db", "A"), "192.0.2.2");
}

#[tokio::test]
#[ignore = "needs BIND"]
async fn the_check_names_each_cause_and_a_repaired_key_ends_the_finding() {
    let bind = Bind::start().await;
    let mut site = Site::new();
    let check =
        |site: &Site| String::from_utf8(site.command().arg("--check").output().unwrap().stderr).unwrap();
    for (name, key, cause) in [
        ("db.example.com", KEY.to_owned(), ""),
        ("db.example.org", KEY.to_owned(), "not authoritative"),
        ("www.example.com", KEY.to_owned(), "refused the update"),
        ("alias.example.com", KEY.to_owned(), "is a CNAME"),
        ("db.example.com", KEY.replace("\"db\"", "other"), "does not know the TSIG key"),
        ("db.example.com", KEY.replace("c2l0", "AAAA"), "another secret"),
    ] {
        write_key(&site, &key);
        configure(&site, name, "'192.0.2.1'", bind.port, false);
        // The check gives a server only 3 seconds.
        let mut printed = String::new();
        eventually("the server answers the check", || {
            printed = check(&site);
            !printed.contains("in time")
        })
        .await;
        assert!(
            printed.contains(cause) && printed.contains("would fail") != cause.is_empty(),
            "{name}: {printed}"
        );
    }
    assert_eq!(bind.dig("db", "A"), "192.0.2.99", "the check changes nothing");
    site.running(Token(1)).await;
    let mut findings = Findings::of(&site).await;
    assert!(findings.are(&[Kind::AnnouncementFails]).await.contains("another secret"));
    write_key(&site, KEY);
    findings.are(&[]).await;
    assert_eq!(bind.dig("db", "A"), "192.0.2.1");
}

#[tokio::test]
async fn a_program_that_announces_is_retried_and_stops_nothing() {
    let mut site = Site::new();
    let provider = site.path("provider");
    site.configure(&format!(
        "[resource.db]\nfence = []\nunfenced = true\nstart = {{ command = ['/bin/true'], within = '60s' }}\n[[resource.db.then]]\n\
         start = {{ announce = ['/bin/sh', '-c', 'echo $SITEGATE_TOKEN >$0/record', '{}'], within = '60s' }}\n",
        provider.display()
    ));
    let (client, _events) = site.running(Token(7)).await;
    let mut findings = Findings::of(&site).await;
    let why = findings.are(&[Kind::AnnouncementFails]).await;
    assert!(why.contains("provider/record"), "{why}");
    fs::create_dir(&provider).unwrap();
    findings.are(&[]).await;
    assert_eq!(fs::read_to_string(provider.join("record")).unwrap(), "7\n");
    client.stop(db(), Token(7)).await.unwrap().unwrap();
}

//! The member paris of formation acme, without a disk or a network.

use std::future::Future;
use std::sync::Arc;

use sitegate_config::{Configuration, Formation, Local, TlsFiles};
use sitegate_host::diagnostic::Source;
use sitegate_member::state::shared::Shared;
use sitegate_member::tls::MemberTls;
use sitegate_protocol::MemberId;
use tokio::runtime::{Builder, Runtime};

#[path = "../../crates/members/member/tests/support/authority.rs"]
#[allow(dead_code, unreachable_pub, clippy::expect_used, reason = "only some of it is needed here")]
mod authority;

use authority::Authority;

/// Sites paris and lyon, arbitrator tiebreak.
pub(crate) const FORMATION: &str = concat!(
    include_str!("../../crates/members/member/tests/acme.toml"),
    "\n[ticket-defaults]\nacquire-after = \"45s\"\n[ticket.db]\n[ticket.web]\n"
);

/// How many members formation acme has.
pub(crate) const MEMBERS: u8 = 3;

pub(crate) fn formation() -> Formation {
    Formation::parse(&Source::new("formation.toml", FORMATION)).expect("it is good")
}

/// The configuration of `me`, with these files.
pub(crate) fn configuration(me: &str, tls: &TlsFiles) -> Configuration {
    let formation = formation();
    let ca = tls.ca.display();
    let cert = tls.cert.display();
    let key = tls.key.display();
    let local = format!("name = \"{me}\"\n[tls]\nca = \"{ca}\"\ncert = \"{cert}\"\nkey = \"{key}\"\n");
    let local = Local::parse(&Source::new("member.toml", local), Some(&formation)).expect("it is good");
    Configuration::new(formation, local)
}

/// Paths of certificate files that are never read.
pub(crate) fn no_files() -> TlsFiles {
    TlsFiles { ca: "/ca".into(), cert: "/cert".into(), key: "/key".into(), crl: None, strict_expiry: false }
}

/// The shared state of paris, with certificates generated for this process.
pub(crate) fn shared() -> Arc<Shared> {
    let mut authority = Authority::alone();
    let files = authority.member("paris");
    let configuration = configuration("paris", &files);
    let tls = MemberTls::load(&files, &configuration.formation, &configuration.local.name);
    Arc::new(Shared::new(configuration, tls.expect("the files are good"), 1))
}

pub(crate) fn member(id: u8) -> MemberId {
    MemberId::new(id).expect("not 0")
}

/// Runs a future to completion on this thread's own runtime.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    thread_local! {
        static RUNTIME: Runtime = Builder::new_current_thread().enable_all().build().expect("it can be made");
    }
    RUNTIME.with(|runtime| runtime.block_on(future))
}

/// A stream that yields fixed bytes and then ends, and discards all writes.
pub(crate) type OneWay = tokio::io::Join<std::io::Cursor<Vec<u8>>, tokio::io::Sink>;

pub(crate) fn one_way(bytes: &[u8]) -> OneWay {
    tokio::io::join(std::io::Cursor::new(bytes.to_vec()), tokio::io::sink())
}

/// The messages that `crates/members/member/tests/golden` has, by name.
pub(crate) fn golden() -> impl Iterator<Item = (String, Vec<u8>)> {
    let versions = [
        include_str!("../../crates/members/member/tests/golden/version-1.txt"),
        include_str!("../../crates/members/member/tests/golden/version-3.txt"),
        include_str!("../../crates/members/member/tests/golden/version-4.txt"),
    ];
    versions.into_iter().flat_map(str::lines).filter(|line| !line.starts_with('#')).filter_map(|line| {
        let (name, hex) = line.split_once(": ")?;
        let byte = |at: usize| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok();
        let bytes: Option<Vec<u8>> = (0..hex.len()).step_by(2).map(byte).collect();
        Some((name.replace('/', "-"), bytes?))
    })
}

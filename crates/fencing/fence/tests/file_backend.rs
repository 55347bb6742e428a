//! A whole back end in one file: its resource "runs" while a file exists. This is the example to copy for a
//! new one.
//!
//! The daemon runs inside the test, with the test's registry. It takes over the signals and the log of its
//! process, so the test has a program to itself.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use sitegate_backend::config::Config;
use sitegate_backend::{
    Attempt, Backend, BackendError, BoxFuture, CheckContext, Descriptor, Findings, HookSyntax, Keys,
    LevelSpans, Machine, Outcome, Presence, Registry, Reported, Settings, leases,
};
use sitegate_fence_client::Client;
use sitegate_fence_client::status::Found;
use sitegate_fence_client::wire::{Incarnation, Notice, Reason, Span, Token};
use sitegate_host::diagnostic::{ConfigError, Diagnostic};
use sitegate_test_support::terms::{SOON, db, eventually, revoked};
use tokio::fs;

/// `{ file = "PATH", within = "…" }` as a hook, and `{ driver = "file", file = "PATH" }` as a level.
#[derive(Clone, Debug, PartialEq)]
struct Marker(PathBuf);

impl Settings for Marker {
    const DESCRIPTOR: Descriptor = Descriptor {
        hook: Some(HookSyntax { key: "file", example: "\"PATH\"" }),
        ..Descriptor::new("file", &["file"])
    };

    fn level(keys: &mut Keys<'_>, within: Option<Duration>) -> Result<(Self, Duration), Reported> {
        Ok((Self::hook(keys)?, within.unwrap_or(Duration::from_secs(30))))
    }

    fn hook(keys: &mut Keys<'_>) -> Result<Self, Reported> {
        keys.path("file")?.map(Self).ok_or_else(|| keys.refuse("driver \"file\" needs `file`", "add it"))
    }

    fn subject(&self) -> String {
        self.0.display().to_string()
    }
}

struct FileBackend;

impl Backend for FileBackend {
    type Settings = Marker;

    fn start(&self, Marker(path): &Marker, attempt: Attempt) -> Outcome<()> {
        let write = fs::write(path.clone(), attempt.token.to_string());
        bounded(attempt, write)
    }

    fn stop(&self, Marker(path): &Marker, attempt: Attempt) -> Outcome<()> {
        bounded(attempt, remove(path.clone()))
    }

    fn status(&self, Marker(path): &Marker, attempt: Attempt) -> Outcome<Presence> {
        let exists = fs::try_exists(path.clone());
        bounded(attempt, async { Ok(if exists.await? { Presence::Running } else { Presence::Stopped }) })
    }

    fn fence(&self, Marker(path): &Marker, attempt: Attempt, _machine: &mut dyn Machine) -> Outcome<String> {
        let removed = remove(path.clone());
        bounded(attempt, async { removed.await.map(|()| "the file is gone".to_owned()) })
    }

    fn test(&self, _level: &Marker, _attempt: Attempt) -> BoxFuture<Found> {
        Box::pin(async { Found::Ready { what: "would remove the file".to_owned() } })
    }

    fn check(&self, levels: &[(&LevelSpans, &Marker)], context: CheckContext<'_>) -> Findings {
        let wrong = levels.iter().filter(|(_, Marker(path))| !path.parent().is_some_and(Path::is_dir));
        let errors =
            wrong.map(|(level, _)| Diagnostic::at(context.source, level.whole.clone(), "no such directory"));
        Findings { errors: errors.collect(), warnings: Vec::new() }
    }
}

/// Ends `work` at the attempt's limit, or when the attempt is cancelled.
fn bounded<T>(attempt: Attempt, work: impl Future<Output = io::Result<T>> + Send + 'static) -> Outcome<T> {
    Box::pin(async move {
        tokio::select! {
            done = tokio::time::timeout(attempt.within, work) => done.map_err(BackendError::other)?.map_err(BackendError::other),
            _ = attempt.cancel => Err(BackendError::Cancelled),
        }
    })
}

async fn remove(path: PathBuf) -> io::Result<()> {
    fs::remove_file(path)
        .await
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// The line that adds the back end.
fn registry() -> Registry {
    sitegate_fence::backends::registry().with(FileBackend)
}

const FENCED: &str = r#"
state-dir = "state"
runtime-dir = "run"
containment = "tree"
kill-within = "20s"
status-every = "1s"

[resource.db]
start = { file = "db", within = "30s" }
stop = { file = "db", within = "30s" }
status = { file = "db", within = "30s" }
fence = [{ driver = "file", file = "db" }]
last-level-may-fail = true
"#;

fn load(file: &Path, text: &str) -> Result<Config, ConfigError> {
    std::fs::write(file, text).unwrap();
    sitegate_backend::config::load(file, &registry())
}

#[test]
fn the_configuration_knows_its_keys_and_runs_its_check() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("fenced.toml");
    let refused = |from: &str, to: &str| load(&file, &FENCED.replace(from, to)).unwrap_err().to_string();
    assert!(refused("\"file\", file", "\"file\", fiel").contains("did you mean `file`?"));
    assert!(refused("\"db\" }]", "\"web\" }]").contains("the first level of `fence` does not stop it"));
    assert_eq!(load(&file, FENCED).unwrap().findings(&file), Findings::default());
    let findings = load(&file, &FENCED.replace("\"db\"", "\"none/db\"")).unwrap().findings(&file);
    assert_eq!(findings.errors.iter().map(Diagnostic::cause).collect::<Vec<_>>(), ["no such directory"]);
}

#[tokio::test]
async fn the_daemon_starts_stops_watches_and_fences_with_it() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("fenced.toml");
    let config = load(&file, FENCED).unwrap();
    let socket = config.socket.clone();
    let logging = sitegate_host::log::start(&config.log).unwrap();
    let marker = dir.path().join("db");
    tokio::select! {
        ended = sitegate_fence::daemon::run(config, &file, logging.filter()) => panic!("the daemon has ended: {ended:?}"),
        driven = tokio::time::timeout(SOON, drive(&socket, &marker)) => driven.unwrap(),
    }
}

async fn drive(socket: &Path, marker: &Path) {
    eventually("the daemon listens", || std::os::unix::net::UnixStream::connect(socket).is_ok()).await;
    let client = Client::open(socket).await.unwrap();
    let deadline = leases::now().after(Span::from_nanos(3600 * 1_000_000_000));
    let tested = client.test(None).await.unwrap();
    assert_eq!(tested[0].levels[0].found, Found::Ready { what: "would remove the file".to_owned() });

    client.arm(db(), Token(7), deadline, Incarnation(1)).await.unwrap();
    client.start(db(), Token(7)).await.unwrap().unwrap();
    assert_eq!(std::fs::read_to_string(marker).unwrap(), "7");
    client.stop(db(), Token(7)).await.unwrap().unwrap();
    assert!(!marker.exists(), "stop removes it");
    client.fence(db(), Token(7), revoked()).await.unwrap();

    client.arm(db(), Token(8), deadline, Incarnation(1)).await.unwrap();
    client.start(db(), Token(8)).await.unwrap().unwrap();
    assert!(marker.exists());
    let receipt = client.fence(db(), Token(8), revoked()).await.unwrap();
    assert!(!marker.exists() && receipt.proof.what.contains("the file is gone"), "{receipt:?}");

    std::fs::write(marker, "by hand").unwrap();
    eventually("status finds it without its ticket, and it is fenced", || !marker.exists()).await;
    let history = client.history(None, None).await.unwrap();
    assert!(
        history.iter().any(
            |entry| matches!(&entry.event, Notice::Fencing { reason, .. } if *reason == Reason::stray())
        )
    );
}

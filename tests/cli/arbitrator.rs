//! The command line of `sitegate-arbitrator`.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::PathBuf;
use std::process::{Command, Output};

fn run(words: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_sitegate-arbitrator")).args(words).output().expect("the program starts")
}

#[test]
fn a_missing_configuration_is_named() {
    let directory = concat!(env!("CARGO_TARGET_TMPDIR"), "/no-such-arbitrator");
    let output = run(&["--config", directory]);
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains(directory), "{output:?}");
}

#[test]
fn help_and_version_go_to_standard_output() {
    let usage = "Usage: sitegate-arbitrator ";
    let version = concat!("sitegate-arbitrator ", env!("CARGO_PKG_VERSION"), " (");
    for (word, expected) in
        [("-h", usage), ("--help", usage), ("help", usage), ("-V", version), ("--version", version)]
    {
        let output = run(&[word]);
        assert!(output.status.success() && output.stderr.is_empty(), "{word}: {output:?}");
        assert!(String::from_utf8_lossy(&output.stdout).contains(expected), "{word}: {output:?}");
    }
}

#[test]
fn wrong_usage_exits_with_2() {
    for words in
        [&["start"][..], &["--verbose"], &["--config"], &["--config="], &["-c", ""], &["init", "check"]]
    {
        let output = run(words);
        assert_eq!(output.status.code(), Some(2), "{words:?}: {output:?}");
        assert!(
            output.stdout.is_empty() && String::from_utf8_lossy(&output.stderr).contains("--help"),
            "{words:?}: {output:?}"
        );
    }
}

/// A UID that is not in /etc/passwd, so its group is that of the runtime directory.
const USER: u32 = 61_234;

/// The files of an arbitrator as root leaves them, and the runtime directory that systemd has made for
/// `USER`.
struct Host(tempfile::TempDir);

impl Host {
    fn new(state_dir: &str) -> Self {
        let host = Self(tempfile::tempdir().unwrap());
        for directory in ["etc", "etc/pki", "state", "state/journal", "run", "other"] {
            fs::create_dir(host.path(directory)).unwrap();
            host.chmod(directory, 0o700);
        }
        chown(host.path("run"), Some(USER), Some(USER)).unwrap();
        for file in ["etc/pki/a.key", "etc/pki/admin.key", "other/token", "other/secret", "state/journal/1"] {
            fs::write(host.path(file), "").unwrap();
            host.chmod(file, 0o600);
        }
        let member = format!(
            "name = 'a'\nstate-dir = '{state_dir}'\nruntime-dir = '../run'\n\
             [tls]\nca = 'pki/ca.pem'\ncert = 'pki/a.pem'\nkey = 'pki/a.key'\n\
             [notify]\nwebhook = 'https://localhost/'\ntoken-file = '../other/token'\n"
        );
        fs::write(host.path("etc/member.toml"), member).unwrap();
        host
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn chmod(&self, name: &str, mode: u32) {
        fs::set_permissions(self.path(name), Permissions::from_mode(mode)).unwrap();
    }

    fn access(&self, name: &str) -> (u32, u32, u32) {
        let found = fs::metadata(self.path(name)).unwrap();
        (found.uid(), found.gid(), found.mode() & 0o777)
    }

    fn prepare(&self) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_sitegate-arbitrator"));
        command.args(["prepare", "--config"]).arg(self.path("etc"));
        command.env("RUNTIME_DIRECTORY", self.path("run")).output().unwrap()
    }
}

#[test]
#[ignore = "needs root: changes the owners of files"]
fn prepare_grants_access_to_the_named_files_and_the_state_only() {
    let host = Host::new("../state");
    symlink(host.path("other"), host.path("state/link")).unwrap();
    fs::hard_link(host.path("other/secret"), host.path("state/second-name")).unwrap();
    for _ in 0..2 {
        let output = host.prepare();
        assert!(output.status.success(), "{output:?}");
        for (name, expected) in [
            ("etc/pki", (0, USER, 0o710)),
            ("etc/pki/a.key", (0, USER, 0o640)),
            ("etc/pki/admin.key", (0, 0, 0o600)),
            ("other", (0, 0, 0o700)),
            ("other/token", (0, USER, 0o640)),
            ("other/secret", (0, 0, 0o600)),
            ("state", (USER, USER, 0o700)),
            ("state/journal/1", (USER, USER, 0o600)),
        ] {
            assert_eq!(host.access(name), expected, "{name}");
        }
    }
}

#[test]
#[ignore = "needs root: changes the owners of files"]
fn prepare_leaves_shared_files_unchanged() {
    for state_dir in [".", "../other"] {
        let host = Host::new(state_dir);
        host.chmod("other", 0o755);
        chown(host.path("etc/pki/a.key"), None, Some(USER + 1)).unwrap();
        host.chmod("etc/pki/a.key", 0o640);
        fs::write(host.path("etc/formation.toml"), "").unwrap();
        let output = host.prepare();
        assert!(String::from_utf8_lossy(&output.stderr).contains("a directory of its own"), "{output:?}");
        assert_eq!(output.status.code(), Some(1));
        assert_eq!(host.access("etc/pki/a.key"), (0, USER + 1, 0o640));
        assert_eq!((host.access("etc/member.toml").0, host.access("other/secret").0), (0, 0));
    }
}

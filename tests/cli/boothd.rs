//! `boothd`, started the way booth's users start it.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use sitegate_test_support::wait::wait_for;

const CONF: &str = "transport = \"UDP\"\nsite = \"127.0.0.1\"\nsite = \"192.0.2.77\"\nticket = \"db\"\n";

/// booth's programs, and a configuration, on a host that is not set up.
struct Booth(tempfile::TempDir);

impl Booth {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        symlink(env!("CARGO_BIN_EXE_sitegate"), directory.path().join("boothd")).unwrap();
        Self(directory)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// `boothd site` with this configuration.
    fn run(&self, conf: &str, arguments: &[&str]) -> Output {
        fs::write(self.path("geo.conf"), conf).unwrap();
        let mut command = Command::new(self.path("boothd"));
        command
            .arg("site")
            .arg("-c")
            .arg(self.path("geo.conf"))
            .arg("-l")
            .arg(self.path("lock"))
            .args(arguments);
        command.env("SITEGATE_CONFIG", self.path("nothing")).output().unwrap()
    }

    fn refused(&self, conf: &str, why: &str) {
        let output = self.run(conf, &["-S"]);
        let printed = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.code() == Some(1) && printed.contains(why), "{printed}");
    }
}

#[test]
fn boothd_runs_until_it_is_signalled() {
    let booth = Booth::new();
    let begun = booth.run(CONF, &[]);
    assert!(begun.status.success(), "{}", String::from_utf8_lossy(&begun.stderr));
    let line = fs::read_to_string(booth.path("lock")).unwrap();
    let pid: u32 = line.strip_prefix("booth_pid=").unwrap().split(' ').next().unwrap().parse().unwrap();
    let process = PathBuf::from(format!("/proc/{pid}/cmdline"));
    assert!(fs::read_to_string(&process).unwrap().contains("boothd"));
    assert!(
        line.contains("booth_type=site booth_cfg_name='geo' booth_id=1 booth_addr_string='127.0.0.1'"),
        "{line}"
    );
    let another = booth.run(CONF, &["-S"]);
    assert!(String::from_utf8_lossy(&another.stderr).contains("another boothd holds"));
    assert!(Command::new("kill").arg(pid.to_string()).status().unwrap().success());
    wait_for("its end", || {
        (!Path::new(&process).exists() || fs::read_to_string(&process).unwrap().is_empty()).then_some(())
    });
    assert!(!booth.path("lock").exists());
}

/// The expected texts are those that booth's own tests look for.
#[test]
fn wrong_configurations_are_refused_as_by_booth() {
    let booth = Booth::new();
    booth.refused(&CONF.replace("127.0.0.1", "192.0.2.78"), "Cannot find myself in the configuration");
    booth.refused(&CONF.replace("UDP", "SNEAKERNET"), "invalid transport protocol \"SNEAKERNET\"");
    booth.refused(&CONF.replace("\"db\"", "unquoted space"), "ticket name \"unquoted space\" invalid");
    let long = "a".repeat(5000);
    for (option, what) in [("-c", "config name"), ("-l", "lock file")] {
        let output = Command::new(booth.path("boothd")).args(["site", "-S", option, &long]).output().unwrap();
        let printed = String::from_utf8(output.stderr).unwrap();
        assert!(
            printed.contains(&format!("exceeds maximum {what} length")),
            "{}",
            &printed[printed.len() - 200..]
        );
    }
    let long = "a".repeat(63);
    for (site, ticket, what) in [(&long[..], "db", "site"), ("rome", &long, "ticket")] {
        let mut grant = Command::new(booth.path("boothd"));
        let output = grant.args(["client", "grant", "-s", site, "-t", ticket]).output().unwrap();
        let printed = String::from_utf8(output.stderr).unwrap();
        assert!(printed.contains(&format!("'{long}' exceeds maximum {what} name length")), "{printed}");
        assert_eq!(output.status.code(), Some(1));
    }
}

/// Neither command may reach the member that the environment names.
#[test]
fn a_forced_revoke_and_an_unknown_instance_are_refused() {
    let booth = Booth::new();
    for (option, why) in [("-F", "-F is only for `booth grant`"), ("-csecond", "no instance is set up")] {
        let mut revoke = Command::new(booth.path("boothd"));
        revoke.env("SITEGATE_CONFIG", booth.path("main")).env("SITEGATE_SOCKET", booth.path("socket"));
        let output = revoke.args(["revoke", option, "db"]).output().unwrap();
        let printed = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.code() == Some(1) && printed.contains(why), "{printed}");
    }
}

//! The preparation of MariaDB (docs/mariadb.md, "Set up").

use std::collections::BTreeMap;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;
use std::process::Command;
use std::{fs, io};

use sitegate_backend::config::Config as FenceConfig;
use sitegate_host::modes::PUBLIC_FILE;
use sitegate_replica::recipe::levels;

use super::message::Stage;
use super::plan::{Plan, SECRET, output, password, read, require, write};
use super::{block, ssh_access};

/// The lines that a server needs, apart from those for the network. The recipe's `check` insists on most.
const SETTINGS: [&str; 8] = [
    "read_only",
    "skip_slave_start",
    "log_bin = binlog",
    "relay_log = relay",
    "log_slave_updates",
    "gtid_strict_mode",
    "sync_binlog = 1",
    "binlog_format = ROW",
];
/// The file of settings and the directory for certificates, on Debian and then on RHEL and SUSE.
const LAYOUTS: [(&str, &str); 2] = [
    ("/etc/mysql/mariadb.conf.d/60-sitegate.cnf", "/etc/mysql"),
    ("/etc/my.cnf.d/sitegate.cnf", "/etc/my.cnf.d"),
];
const VALID_DAYS: &str = "7300";

pub(super) fn plan(plan: &mut Plan<'_>, fenced: &FenceConfig) -> io::Result<()> {
    for (directory, (_, options)) in
        levels(fenced).into_iter().filter(|(_, (_, options))| options.recipe == "mariadb")
    {
        require(&[
            ("mariadb", "mariadb-server"),
            ("mariadb-backup", "mariadb-backup"),
            ("openssl", "openssl"),
        ])?;
        let setting = |name, default| options.settings.get(name).map_or(default, String::as_str);
        plan.secret(
            "MariaDB's password",
            setting("password-file", "/etc/sitegate/mariadb.password").as_ref(),
            password,
        )?;
        ssh_access::admit(plan, (directory, options), "/etc/sitegate/mariadb.key".as_ref(), "ssh-port")?;
        plan.note_port(setting("port", "3306"));
        let has_directory = |(file, _): &(&str, _)| Path::new(file).parent().is_some_and(Path::is_dir);
        let (file, certificates) = LAYOUTS
            .into_iter()
            .find(has_directory)
            .ok_or_else(|| io::Error::other("MariaDB has no directory for settings"))?;
        let configured = parse(&output(Command::new("my_print_defaults").arg("--mariadbd"))?);
        let mut lacking = unmet(&configured);
        lacking.extend(certify(plan, Path::new(certificates), &configured, directory)?);
        if plan.is_in_use {
            continue;
        }
        if !lacking.is_empty() {
            let lines = [&["[mariadbd]".to_owned()], &lacking[..]].concat();
            plan.step(Stage::Configure, format!("set {} in {file}", lacking.join(", ")), move || {
                let text = read(file.as_ref())?;
                let added = &lines[usize::from(!block::lines(&text).is_empty())..];
                write(file.as_ref(), &block::with_settings(&text, added), PUBLIC_FILE)
            });
        }
        let unit = setting("unit", "mariadb.service").to_owned();
        plan.step(Stage::Stop, format!("restart {unit}, which is then read-only"), move || {
            crate::systemctl::systemctl(&["restart", "--", &unit]).map(drop)
        });
    }
    Ok(())
}

/// The options in the output of `my_print_defaults`, each with its last value.
fn parse(printed: &str) -> BTreeMap<String, String> {
    let options = printed
        .lines()
        .map(|line| line.trim_start_matches("--"))
        .map(|line| line.split_once('=').unwrap_or((line, "")));
    options.map(|(name, value)| (name.replace('-', "_"), value.to_owned())).collect()
}

/// The lines that `configured` lacks. A user's own names of logs and format stay.
fn unmet(configured: &BTreeMap<String, String>) -> Vec<String> {
    let is_met = |line: &&str| {
        let (name, wanted) = line.split_once(" = ").unwrap_or((line, ""));
        configured.get(name).is_some_and(|value| match name {
            "sync_binlog" => value == wanted,
            _ => !["0", "off", "false"].contains(&value.to_lowercase().as_str()),
        })
    };
    let is_local = configured
        .get("bind_address")
        .is_some_and(|it| ["127.0.0.1", "::1", "localhost"].contains(&it.as_str()));
    is_local
        .then_some("bind_address = *")
        .into_iter()
        .chain(SETTINGS.into_iter().filter(|line| !is_met(line)))
        .map(str::to_owned)
        .collect()
}

/// Gives the server a certificate for this site's addresses, unless it has one, and returns the settings for that.
/// The sites share the CA, which is the manual's certificate if they were set up by hand.
fn certify(
    plan: &mut Plan<'_>,
    directory: &Path,
    configured: &BTreeMap<String, String>,
    data_dir: &Path,
) -> io::Result<Vec<String>> {
    let [ca, ca_key, own] =
        ["sitegate.pem", "sitegate.key", "sitegate-host.pem"].map(|name| directory.join(name));
    let present = configured.get("ssl_ca").map(Path::new);
    if present.is_some_and(|file| file != ca) {
        return Ok(Vec::new());
    }
    let scratch = tempfile::tempdir()?;
    let both = String::from_utf8_lossy(&[read(&ca_key)?, read(&ca)?].concat()).into_owned();
    let request =
        |subject| ["req", "-newkey", "rsa:2048", "-nodes", "-subj", subject, "-keyout", "key", "-out", "out"];
    let make = || {
        openssl(scratch.path(), &[&request("/CN=mariadb")[..], &["-x509", "-days", VALID_DAYS]].concat())?;
        Ok(fs::read_to_string(scratch.path().join("key"))? + &fs::read_to_string(scratch.path().join("out"))?)
    };
    let both =
        plan.shared("the CA of MariaDB", Some(both).filter(|_| ca.exists() && ca_key.exists()), make)?;
    if present.is_some() {
        return Ok(Vec::new());
    }
    let hosts = plan.sites().iter().filter(|site| plan.is_own(site)).flat_map(|site| &site.hosts);
    let names = hosts.map(|host| {
        if host.parse::<std::net::IpAddr>().is_ok() { format!("IP:{host}") } else { format!("DNS:{host}") }
    });
    let extension = format!("subjectAltName={}\n", Vec::from_iter(names).join(","));
    let settings = [("ca", &ca), ("cert", &own), ("key", &own)]
        .map(|(name, file)| format!("ssl_{name} = {}", file.display()));
    let owner = data_dir.metadata()?.uid();
    plan.step(
        Stage::Configure,
        format!("write a CA and a certificate to {}", directory.join("sitegate*").display()),
        move || {
            let (key, certificate) = both.split_at(both.find("-----BEGIN CERTIFICATE").unwrap_or_default());
            write(&ca_key, key.as_bytes(), SECRET)?;
            write(&ca, certificate.as_bytes(), PUBLIC_FILE)?;
            let path = |name| scratch.path().join(name);
            fs::write(path("extension"), extension)?;
            fs::write(path("ca"), both)?;
            openssl(scratch.path(), &request("/CN=mariadb server"))?;
            let signing = [
                "x509",
                "-req",
                "-in",
                "out",
                "-CA",
                "ca",
                "-CAkey",
                "ca",
                "-CAcreateserial",
                "-days",
                VALID_DAYS,
                "-extfile",
                "extension",
            ];
            let signed = openssl(scratch.path(), &signing)?;
            write(&own, (signed + &fs::read_to_string(path("key"))?).as_bytes(), SECRET)?;
            chown(&own, Some(owner), None)
        },
    );
    Ok(settings.into())
}

fn openssl(directory: &Path, arguments: &[&str]) -> io::Result<String> {
    output(Command::new("openssl").args(arguments).current_dir(directory))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lacking_settings_are_added() {
        let printed = "--bind-address=0.0.0.0\n--log-bin=mine\n--relay_log=own\n--read-only\n--read_only=OFF\n--sync_binlog=100\n\
                       --binlog_format=MIXED\n--gtid-strict-mode=1\n--log_slave_updates\n--skip-slave-start\n";
        assert_eq!(unmet(&parse(printed)), ["read_only", "sync_binlog = 1"]);
    }

    #[test]
    fn manual_and_recipe_name_the_same_settings() {
        let manual = include_str!("../../../../docs/mariadb.md").split("[mariadbd]\n").nth(1).unwrap();
        let shown = manual
            .lines()
            .take_while(|line| !line.starts_with("ssl_"))
            .map(|line| line.split('#').next().unwrap().trim());
        assert_eq!(Vec::from_iter(shown), unmet(&parse("--bind-address=127.0.0.1")));

        let recipe = include_str!("../../../../conf/recipes/mariadb").split("for wanted in ").nth(1).unwrap();
        for wanted in recipe.split(" ssl-ca;").next().unwrap().split(' ') {
            let wanted = wanted.replace('-', "_").replace('=', " = ");
            assert!(SETTINGS.iter().any(|line| line.starts_with(&wanted)), "{wanted}");
        }
    }
}

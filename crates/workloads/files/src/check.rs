//! The verbs `check` and `advise`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::geteuid;
use sitegate_host::user::User;

use crate::error::{Result, fail};
use crate::site::{Site, read};
use crate::walk::{Entry, Kind, walk};
use crate::{owners, volumes};

/// How long `advise` searches a large directory.
const SEARCH_WITHIN: Duration = Duration::from_secs(5);
/// A database that has not changed for so long is not in use.
const LIVE_WITHIN: Duration = Duration::from_hours(7 * 24);
/// As many as the kernel follows.
const LINKS_MAX: usize = 40;

/// Why `directory` is unfit, if the way to it leads through a link that belongs to another user than root. That user could turn
/// the copying to any directory, so rsync refuses it since 3.5.
#[must_use]
pub fn users_link(directory: &Path) -> Option<String> {
    let mut path = directory.to_owned();
    for _ in 0..LINKS_MAX {
        let link = Vec::from_iter(path.ancestors()).into_iter().rev().find(|it| it.is_symlink())?;
        if ![0, geteuid().as_raw()].contains(&link.symlink_metadata().ok()?.uid()) {
            let real = directory.canonicalize().unwrap_or_else(|_| PathBuf::from("the directory"));
            return Some(format!(
                "the link {} does not belong to root, and rsync writes through no such link; name {} itself, or run `chown -h root {0}`",
                link.display(),
                real.display()
            ));
        }
        path = link
            .parent()?
            .join(link.read_link().ok()?)
            .join(path.strip_prefix(link).ok()?)
            .components()
            .collect();
    }
    None
}

/// Whether this host's rsync is 3.5 or later.
fn refuses_links() -> bool {
    let version = |printed: &str| {
        let mut numbers =
            printed.split_whitespace().nth(2)?.trim_start_matches('v').split('.').map(str::parse::<u32>);
        Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
    };
    Command::new("rsync")
        .arg("--version")
        .output()
        .is_ok_and(|it| version(&String::from_utf8_lossy(&it.stdout)) >= Some((3, 5)))
}

/// Whether `text` is a rate with a unit, such as `1.5M`, or 0.
fn is_rate(text: &str) -> bool {
    let number = text
        .strip_suffix("iB")
        .or_else(|| text.strip_suffix('B'))
        .unwrap_or(text)
        .strip_suffix(['k', 'K', 'm', 'M', 'g', 'G']);
    text == "0"
        || number.is_some_and(|it| {
            it.bytes().all(|it| it.is_ascii_digit() || it == b'.') && it.parse::<f64>().is_ok()
        })
}

pub(crate) fn check(site: &Site) -> Result<()> {
    let is_one_of = |name, values: [&str; 2]| site.variable(name).is_none_or(|it| values.contains(&it));
    let has_rsync =
        std::env::split_paths(site.variable("PATH").unwrap_or_default()).any(|it| it.join("rsync").exists());
    let flaw = match () {
        () if !has_rsync => "rsync is not installed".to_owned(),
        () if !site.data.is_dir() => format!("{} is not a directory", site.data.display()),
        () if !site.is_test() && File::open(site.key_file()).is_err() => {
            format!("the ssh key {} is missing; see docs/files.md", site.key_file().display())
        }
        () if !is_one_of("RECIPE_OWNERS", ["names", "numbers"]) => {
            r#"the setting owners is "names" or "numbers""#.to_owned()
        }
        () if !is_one_of("RECIPE_ACLS", ["yes", "no"]) => r#"the setting acls is "yes" or "no""#.to_owned(),
        () if let Some(rate) = site.variable("RECIPE_BANDWIDTH").filter(|it| !is_rate(it)) => {
            format!("the setting bandwidth is '{rate}'; write bytes a second, such as \"10M\"")
        }
        () if let Some(why) = users_link(&site.data).filter(|_| refuses_links()) => why,
        () if let Some(why) =
            read(&site.run.join(owners::UNREADY)).filter(|_| site.variable("RECIPE_OWNERS").is_none()) =>
        {
            why
        }
        () => return volumes::require(site),
    };
    fail(flaw)
}

pub(crate) fn advice(site: &Site) -> Vec<String> {
    let (mut all, directory) = (Vec::from_iter(broken_rrsync(site)), site.data.to_string_lossy());
    all.extend(users_link(&site.data));
    for pattern in &site.excludes.0 {
        if pattern.contains(';') {
            all.push(format!(
                "the setting exclude has the one pattern '{pattern}'; separate patterns by commas"
            ));
        }
        if let Some(rest) = pattern.strip_prefix(&*directory).filter(|it| it.len() > 1 && it.starts_with('/'))
        {
            all.push(format!(
                "the setting exclude has '{pattern}', but its paths begin at {directory}: write {rest}"
            ));
        }
    }
    let entries = walk(&site.data, Some(&site.excludes), Some(Instant::now() + SEARCH_WITHIN))
        .map(|it| it.entries)
        .unwrap_or_default();
    let torn = BTreeMap::from_iter(entries.iter().rev().filter_map(|it| Some((part_of(site, it)?, it))));
    all.extend(torn.into_iter().map(|(what, entry)| {
        format!(
            "{}{} belongs to a {what}, which a failover can tear while it is in use; move it out, use the setting exclude, or see \
             docs/snapshots.md",
            site.data.join(entry.relative()).display(),
            if entry.kind == Kind::Folder { "/" } else { "" }
        )
    }));
    all
}

fn broken_rrsync(site: &Site) -> Option<String> {
    let keys = User::find(site.user()).ok()?.home.join(".ssh/authorized_keys");
    let text = read(&keys)?;
    let commands =
        text.lines().filter_map(|it| it.split('#').next()?.split_once("command=\"")?.1.split_once(' '));
    let program = commands.map(|(program, _)| program).rfind(|it| it.ends_with("rrsync"))?;
    let runs = Command::new(program).arg("-h").output().is_ok_and(|it| it.status.success());
    (!runs).then(|| format!("{} needs {program}, which does not run; install it and python3", keys.display()))
}

/// The kind of store that `entry` is the sign of, if that store needs all its files from one moment.
fn part_of(site: &Site, entry: &Entry) -> Option<&'static str> {
    let name = entry.relative().file_name()?.to_str()?;
    let path = || site.data.join(entry.relative());
    let is_beside = |names: [&str; 2]| names.iter().all(|it| path().with_file_name(it).is_dir());
    let is_sqlite = || {
        let mut magic = [0; 15];
        File::open(path()).and_then(|mut it| it.read_exact(&mut magic)).is_ok()
            && magic == *b"SQLite format 3"
    };
    let is_live = |end: &str| {
        let age = path()
            .with_file_name(format!("{name}{end}"))
            .metadata()
            .and_then(|it| it.modified())
            .map(|it| it.elapsed());
        age.is_ok_and(|age| age.unwrap_or_default() < LIVE_WITHIN)
    };
    match (entry.kind, name, name.rsplit_once('.').map(|(_, extension)| extension)) {
        (Kind::File, "HEAD", _) => is_beside(["objects", "refs"]).then_some("git repository"),
        (Kind::Folder, "cur", _) => is_beside(["new", "tmp"]).then_some("Maildir"),
        (Kind::File, _, Some("db")) if !is_sqlite() => None,
        (Kind::File, "pg_control" | "ibdata1" | "WiredTiger.wt", _)
        | (Kind::File, _, Some("sqlite" | "sqlite3" | "db")) => {
            ["", "-wal"].into_iter().any(is_live).then_some("live database")
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_has_a_unit() {
        assert!(["0", "10M", "1.5k", ".5GiB", "2MB"].into_iter().all(is_rate));
        assert!(!["10", "M", "10 M", "-1M", "1e3k", "1.2.3M", "10Mi"].into_iter().any(is_rate));
    }
}

//! Finds the cron jobs and timers that seem to belong to a gated service, but run at every site.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use sitegate_backend::config::{Config as FenceConfig, Resource};
use sitegate_backend::drivers::compose::Compose;
use sitegate_backend::drivers::postgres::Postgres;
use sitegate_backend::drivers::replica::Replica;
use sitegate_backend::drivers::systemd::Systemd;
use sitegate_host::cgroup::Cgroup;
use sitegate_host::text::one_line;
use sitegate_host::user::User;

use crate::systemctl::{is_booted, systemctl};

/// The tables whose lines name a user.
const SYSTEM_TABLES: [&str; 2] = ["/etc/crontab", "/etc/cron.d"];
/// The users' own tables on Debian, RHEL and SUSE.
const USER_TABLES: [&str; 3] = ["/var/spool/cron/crontabs", "/var/spool/cron", "/var/spool/cron/tabs"];
const SCRIPTS: [&str; 4] = ["/etc/cron.hourly", "/etc/cron.daily", "/etc/cron.weekly", "/etc/cron.monthly"];
/// A job that mentions one of these is gated.
const GUARDS: [&str; 3] = ["sitegate holds", "sitegate run", "/run/sitegate/tickets/"];
/// Each ticket costs a call of systemctl.
const TICKETS_MAX: usize = 100;

#[derive(Debug, PartialEq, Eq)]
struct Job {
    /// Its file or its timer.
    name: String,
    user: String,
    /// Its command, which may hold a password.
    text: String,
}

/// The users and the directories of one ticket's service.
#[derive(Default)]
struct Footprint {
    users: BTreeSet<String>,
    directories: BTreeSet<PathBuf>,
}

/// One warning for each file or timer, apart from those that a ticket gates or accepts.
pub(crate) fn ungated(fenced: &FenceConfig) -> Vec<String> {
    let footprints =
        fenced.resources.iter().take(TICKETS_MAX).map(|(ticket, resource)| (ticket, Footprint::of(resource)));
    let footprints =
        Vec::from_iter(footprints.filter(|(_, it)| !it.users.is_empty() || !it.directories.is_empty()));
    if footprints.is_empty() {
        return Vec::new();
    }
    let mut settled = super::unit::names(fenced);
    settled.extend(fenced.resources.values().flat_map(|it| it.accepted.iter().cloned()));
    let mut warnings = Vec::new();
    for job in
        cron_jobs().into_iter().chain(timers()).filter(|job| GUARDS.iter().all(|it| !job.text.contains(it)))
    {
        let Some((ticket, why)) = footprints.iter().find_map(|(ticket, it)| Some((ticket, it.claims(&job)?)))
        else {
            continue;
        };
        let name = one_line(&job.name);
        let (kind, cure) = if name.starts_with('/') {
            ("a cron job in", format!("put `/usr/sbin/sitegate holds {ticket} &&` before its command"))
        } else {
            ("the timer", format!("give its service `ExecCondition=/usr/sbin/sitegate holds {ticket}`"))
        };
        warnings.extend(settled.insert(job.name.clone()).then(|| {
            format!("{kind} {name} {why}, and would run at the standby too: {cure}, or add `accept = [{name:?}]` to {ticket} in fenced.toml")
        }));
    }
    warnings
}

impl Footprint {
    fn of(resource: &Resource) -> Self {
        let (mut own, mut owned) = (Self::default(), Vec::new());
        for step in resource.steps() {
            own.users.extend(step.user().map(str::to_owned));
            let data = step
                .settings::<Replica>()
                .map(|it| &it.directory)
                .or(step.settings::<Postgres>().map(|it| &it.data_dir));
            owned.extend(data.cloned());
            own.directories.extend(
                data.cloned().or(step.settings::<Compose>().and_then(|it| Some(it.file.parent()?.into()))),
            );
            for unit in step
                .settings::<Systemd>()
                .iter()
                .flat_map(|it| show("User,WorkingDirectory,ControlGroup", [it.unit.as_str()]))
            {
                own.users.insert(property(&unit, "User").to_owned());
                own.directories.insert(property(&unit, "WorkingDirectory").trim_start_matches('!').into());
                // A web server begins as root, and only its workers have its user.
                let group = Some(property(&unit, "ControlGroup"))
                    .filter(|it| !it.is_empty())
                    .and_then(|it| Cgroup::of(it.as_ref()));
                owned.extend(
                    group.iter().flat_map(Cgroup::pids).map(|pid| PathBuf::from(format!("/proc/{pid}"))),
                );
            }
        }
        let uids = BTreeSet::from_iter(owned.iter().flat_map(fs::metadata).map(|it| it.uid()));
        own.users.extend(uids.iter().flat_map(|uid| User::find(&uid.to_string())).map(|user| user.name));
        own.users.retain(|user| !["", "0", "root", "nobody"].contains(&user.as_str()));
        own.directories.retain(|path| {
            path.is_absolute() && ["/", "/root", "/tmp"].iter().all(|it| path != Path::new(it))
        });
        own
    }

    /// Why `job` seems to belong to the service. Root's jobs often switch to its user.
    fn claims(&self, job: &Job) -> Option<String> {
        let words = Vec::from_iter(job.text.split(|c: char| c.is_whitespace() || "\"'=;&|<>()!".contains(c)));
        let switches =
            ["su", "sudo", "runuser"].iter().any(|it| words.iter().any(|word| Path::new(word).ends_with(it)));
        let user =
            self.users.iter().find(|user| **user == job.user || switches && words.contains(&user.as_str()));
        let directory =
            || self.directories.iter().find(|it| words.iter().any(|word| Path::new(word).starts_with(it)));
        user.map(|user| format!("runs as {user}"))
            .or_else(|| Some(format!("names {}", directory()?.display())))
    }
}

fn cron_jobs() -> Vec<Job> {
    let mut jobs = Vec::from_iter(files(&SYSTEM_TABLES).flat_map(|(name, text)| table(&name, None, &text)));
    jobs.extend(files(&USER_TABLES).flat_map(|(name, text)| table(&name, name.rsplit('/').next(), &text)));
    jobs.extend(files(&SCRIPTS).map(|(name, text)| Job { name, user: String::new(), text }));
    jobs
}

/// The name and the text of each file at or in `places`, without comments. Cron ignores backups.
fn files(places: &[&str]) -> impl Iterator<Item = (String, String)> {
    let inside = |place: &&str| fs::read_dir(place).into_iter().flatten().flatten().map(|it| it.path());
    let paths = BTreeSet::from_iter(places.iter().flat_map(inside).chain(places.iter().map(PathBuf::from)));
    paths.into_iter().filter(|path| path.is_file()).filter_map(|path| {
        let name =
            path.to_str().filter(|name| ["~", ".dpkg-", ".rpm", "/."].iter().all(|it| !name.contains(it)))?;
        let text = String::from_utf8_lossy(&fs::read(&path).ok()?).into_owned();
        Some((
            name.to_owned(),
            Vec::from_iter(text.lines().filter(|line| !line.trim_start().starts_with('#'))).join("\n"),
        ))
    })
}

/// The jobs in a crontab(5). Without an `owner`, each line names its user.
fn table(name: &str, owner: Option<&str>, text: &str) -> Vec<Job> {
    let lines = text
        .lines()
        .map(str::trim)
        .filter(|line| line.starts_with(|c: char| c.is_ascii_digit() || "*@-~".contains(c)));
    let read = |line: &str| {
        let mut words = line.split_whitespace().skip(if line.starts_with('@') { 1 } else { 5 });
        Some(Job {
            name: name.to_owned(),
            user: owner.or_else(|| words.next())?.to_owned(),
            text: Vec::from_iter(words).join(" "),
        })
    };
    lines.filter_map(read).collect()
}

/// The active timers. A unit that belongs to a ticket has one of sitegate's drop-ins.
fn timers() -> Vec<Job> {
    let is_gated = |unit: &String| property(unit, "DropInPaths").contains("sitegate");
    let mut timers = show("Id,Unit,ActiveState,DropInPaths", ["*.timer"]);
    timers.retain(|it| property(it, "ActiveState") == "active" && !is_gated(it));
    let services = show(
        "Id,User,WorkingDirectory,ExecStart,ExecCondition,DropInPaths",
        timers.iter().map(|it| property(it, "Unit")),
    );
    let ungated = timers.iter().zip(services).filter(|(_, service)| !is_gated(service));
    ungated
        .map(|(timer, text)| Job {
            name: property(timer, "Id").to_owned(),
            user: property(&text, "User").to_owned(),
            text,
        })
        .collect()
}

/// A paragraph with the `properties` of each unit; none without systemd.
fn show<'a>(properties: &'a str, units: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let words = Vec::from_iter(["show", "--property", properties, "--"].into_iter().chain(units));
    let shown = is_booted().then(|| systemctl(&words).ok()).flatten().unwrap_or_default();
    shown.split_terminator("\n\n").map(str::to_owned).collect()
}

fn property<'a>(unit: &'a str, name: &str) -> &'a str {
    unit.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('=')).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_belongs_to_a_service_by_its_user_or_its_directory() {
        let own =
            Footprint { users: ["www-data".to_owned()].into(), directories: ["/srv/app".into()].into() };
        let text = "MAILTO=a b c d e www-data\n*/5 *\t* * *  www-data php cron.php\r\n@daily root cd '/srv/app/bin'&&./send\n\
                    0 3 * * * root /usr/bin/sudo -u www-data wp\n0 4 * * * root chown www-data /srv/application";
        let found =
            Vec::from_iter(table("", None, text).iter().map(|job| own.claims(job).unwrap_or_default()));
        assert_eq!(found, ["runs as www-data", "names /srv/app", "runs as www-data", ""]);
        assert!(own.claims(&table("", Some("www-data"), "@hourly true")[0]).is_some());
    }
}

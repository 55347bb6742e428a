//! A site's part of a hand-back: the service runs on at one site under its own unit, and cannot start at the others.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use sitegate_backend::config::{Config as FenceConfig, Resource, parse};
use sitegate_config::FENCED_FILE;
use sitegate_fence::backends::systemd::drop_in::UNITS;
use sitegate_fence::backends::{compose, registry};
use sitegate_host::diagnostic::Source;
use sitegate_host::modes::{PUBLIC_DIRECTORY, PUBLIC_FILE, ensure_directory};
use sitegate_host::{durable, errln};
use sitegate_postgres::installation::{Installation, Unit};
use sitegate_replica::recipe::levels;

use crate::fenced_file::{each, resources};
use crate::join::{failed, refresh_agents};
use crate::prepare::change::Change;
use crate::prepare::host_file::HostFile;
use crate::prepare::location::Moves;
use crate::prepare::note::Note;
use crate::prepare::record::{Entry, Phase, Record};
use crate::prepare::undo::{forget_recipes, start_unit};
use crate::prepare::{leftovers, mariadb, units};
use crate::systemctl::{show, systemctl};
use crate::workload::{replica, unit};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The back ends whose services can be handed back, or that start none.
const KNOWN: [&str; 8] =
    ["systemd", "compose", "postgres", "replica", "reboot", "watchdog", "dns", "announce"];

const KILL_WITHIN: Duration = Duration::from_secs(10);

/// The service of one ticket.
pub(super) struct HandBack {
    directory: PathBuf,
    ticket: String,
    /// fenced.toml with the ticket. A copy is kept until the end, so that an interrupted command can be repeated.
    file: Source,
    copy: PathBuf,
    /// Its configuration, with only that ticket.
    pub(super) fenced: FenceConfig,
}

/// The lease whose variables a unit keeps at the site where it runs on.
#[derive(Clone, Copy)]
pub(super) struct LastLease<'a> {
    pub(super) site: &'a str,
    pub(super) token: u64,
}

impl HandBack {
    /// `None` if this site has handed the ticket back, or never had it.
    ///
    /// # Errors
    /// Nothing could run the service without sitegate.
    pub(super) fn find(directory: &Path, ticket: &str) -> Result<Option<Self>, Failure> {
        let copy = directory.join(format!("hand-back-{}.toml", ticket.replace('/', ":")));
        let file = Source::read(&if copy.exists() { copy.clone() } else { directory.join(FENCED_FILE) })?;
        let record = Record::open(directory).map_err(failed)?;
        // An interrupted adoption has withheld its plan without ever taking the service.
        let own = Vec::from_iter(record.entries.iter().filter(|it| it.ticket == ticket));
        let is_untouched = !own.is_empty()
            && own.iter().all(|it| it.change != Change::Plan)
            && Note::of(directory, ticket).port().is_none();
        if is_untouched && parse(&file, &registry())?.withheld.iter().any(|name| name.as_str() == ticket) {
            return Ok(None);
        }
        let file = Moves::made(directory, &resources(&file, |name| name == ticket)?).applied(&file)?;
        let fenced = resources(&file, |name| name == ticket)?;
        let drivers =
            fenced.resources.values().flat_map(Resource::drivers).map(|driver| driver.descriptor().name);
        let mut obstacles = Vec::from_iter(
            drivers.filter(|name| !KNOWN.contains(name)).map(|name| format!("it uses the back end {name}")),
        );
        let servers =
            Installation::all(&fenced).map_err(|error| Failure::machine("find PostgreSQL", &error))?;
        let recorded = postgres_unit(&record, ticket);
        let without_unit = servers.iter().filter(|server| recorded.is_none() && server.unit().is_none());
        obstacles
            .extend(without_unit.map(|server| format!("no unit starts {}", server.data_dir().display())));
        obstacles.extend(replica::of_each(&fenced, async |server| {
            let lacks_verb = !server.can_hand_back().await.unwrap_or(false);
            Vec::from_iter(lacks_verb.then(|| "its recipe lacks the verb `hand-back`".to_owned()))
        }));
        if let Some(why) = obstacles.first() {
            let hint = "revoke the ticket, remove it without --hand-back, and start the service yourself";
            return Err(
                Failure::new(Exit::Refused, format!("{ticket} cannot be handed back: {why}")).hint(hint)
            );
        }
        Ok((!fenced.resources.is_empty()).then(|| Self {
            directory: directory.into(),
            ticket: ticket.to_owned(),
            file,
            copy,
            fenced,
        }))
    }

    /// Call it before the ticket leaves fenced.toml.
    pub(super) fn remember(&self) -> Result<(), Failure> {
        let written = durable::write_with_mode(&self.copy, self.file.text().as_bytes(), 0o600);
        written.map_err(|error| Failure::machine("keep the ticket's settings", &io::Error::other(error)))
    }

    /// Call it once the fence daemon has let go of the ticket. Only the site at which the service runs on has a `lease`.
    pub(super) fn carry_out(&self, lease: Option<LastLease<'_>>) -> Result<(), Failure> {
        refresh_agents(&self.directory, &self.fenced)?;
        let done = Note::of(&self.directory, &self.ticket)
            .remove()
            .and_then(|()| self.work(lease))
            .and_then(|()| fs::remove_file(&self.copy));
        done.map_err(|error| Failure::machine("hand the service back", &error))
    }

    fn work(&self, lease: Option<LastLease<'_>>) -> io::Result<()> {
        let is_holder = lease.is_some();
        let mut record = Record::open(&self.directory)?;
        let is_recorded =
            record.entries.iter().any(|it| it.ticket == self.ticket && it.change == Change::Plan);
        let mut credentials = leftovers::credentials(&self.fenced)?;
        let shared = pass_on_shared(&self.directory, &mut record, &self.ticket)?;
        credentials.retain(|path| !shared.contains(path));
        let servers = self.let_postgres_go(is_holder)?;

        let is_own = |entry: &Entry| entry.ticket == self.ticket;
        let is_due = |entry: &Entry| match &entry.change {
            // It has become the application's.
            Change::Directory(path) if levels(&self.fenced).contains_key(&**path) => false,
            _ => {
                self.may_undo(entry) && entry.phase != if is_holder { Phase::Inherit } else { Phase::Disable }
            }
        };
        // A base backup or an upgrade has copied such settings.
        let is_copied = servers.iter().any(|(_, server)| {
            let folder = server.config_file().with_file_name("");
            let mut edited =
                record.entries.iter().filter(|it| is_own(it) && matches!(it.change, Change::Lines { .. }));
            folder.starts_with(server.data_dir())
                || edited.any(|it| it.change.path().is_some_and(|path| !path.starts_with(&folder)))
        });
        // The recipe still needs its password. The service starts even if a file cannot be restored.
        let mut restored = record
            .undo_files(|it| is_due(it) && !credentials.iter().any(|path| it.change.path() == Some(path)));
        if !is_recorded || is_copied {
            restored = restored.and(leftovers::remove_settings(&self.fenced));
        }
        self.start(&servers, &record, lease)?;
        restored.and(record.undo_files(is_due))?;
        for path in credentials.iter().filter(|_| !is_recorded) {
            leftovers::remove_credential(path, &self.directory)?;
        }
        record.entries.retain(|it| !is_own(it));
        record.save()
    }

    /// Gives the service to its own units for a while, once its plan is withheld. The settings for the network and for
    /// replication stay, because clients may rely on them by now.
    pub(super) fn lend(&self, lease: LastLease<'_>) -> io::Result<()> {
        let mut record = Record::open(&self.directory)?;
        let servers = self.let_postgres_go(true)?;
        // MariaDB's recipe takes `read_only` out of those lines.
        let is_due = |it: &Entry| {
            self.may_undo(it) && it.phase > Phase::Configure && !matches!(it.change, Change::Lines { .. })
        };
        let restored = record.undo_files(is_due).and(record.save());
        self.start(&servers, &record, Some(lease))
            .inspect_err(|_| drop(forget_recipes(&self.fenced)))
            .and(restored)
    }

    /// Stops the service that was [lent](Self::lend), and keeps it from starting again.
    pub(super) fn stop(&self) -> io::Result<()> {
        for unit in unit::names(&self.fenced) {
            retire_unit(&unit)?;
        }
        compose::host::stop(&self.fenced)?;
        for server in Installation::all(&self.fenced)? {
            match server.unit() {
                Some(Unit { name, start_conf: Some(file) }) => {
                    HostFile::of(&server.options.owner, file).write(b"disabled\n", PUBLIC_FILE)?;
                    systemctl(&["stop", "--", &name])?;
                }
                packaged => {
                    let recorded = postgres_unit(&Record::open(&self.directory)?, &self.ticket);
                    recorded.or(packaged.map(|it| it.name)).iter().try_for_each(|unit| retire_unit(unit))?;
                }
            }
            server.stop()?;
        }
        self.mariadb_units().try_for_each(retire_unit)?;
        // A server may have been started without its unit.
        first_error(replica::of_each(&self.fenced, async |server| {
            Vec::from_iter(server.kill(KILL_WITHIN).await.err().map(|it| it.to_string()))
        }))
    }

    fn mariadb_units(&self) -> impl Iterator<Item = &str> {
        let options = levels(&self.fenced)
            .into_values()
            .map(|(_, options)| options)
            .filter(|it| it.recipe == "mariadb");
        options.map(|it| it.settings.get("unit").map_or(mariadb::UNIT, String::as_str))
    }

    /// Neither a mask nor the note of an earlier hand-back comes back.
    fn may_undo(&self, entry: &Entry) -> bool {
        let is_mask =
            matches!(&entry.change, Change::Link { target, .. } if target == Path::new("/dev/null"));
        entry.ticket == self.ticket && !is_mask && !matches!(entry.change, Change::Removed { .. })
    }

    /// Stops the servers. Each comes with whether it still has to be made ordinary.
    fn let_postgres_go(&self, is_holder: bool) -> io::Result<Vec<(bool, Installation)>> {
        let let_go = |server: Installation| {
            server.let_go().map(|()| (is_holder && server.make_ordinary_offline().is_err(), server))
        };
        Installation::all(&self.fenced)?.into_iter().map(let_go).collect()
    }

    /// Hands the servers, the units and the containers back.
    fn start(
        &self,
        servers: &[(bool, Installation)],
        record: &Record,
        lease: Option<LastLease<'_>>,
    ) -> io::Result<()> {
        systemctl(&["daemon-reload"])?;
        for (is_left, server) in servers {
            hand_back_postgres(server, postgres_unit(record, &self.ticket), lease.is_some())?;
            is_left.then(|| server.make_ordinary()).transpose()?;
        }
        self.mariadb_units().filter(|_| lease.is_some()).try_for_each(unmask)?;
        let failures = replica::of_each(&self.fenced, async |server| {
            Vec::from_iter(server.hand_back(lease.is_some()).await.err().map(|it| it.to_string()))
        });
        first_error(failures)?;
        for unit in unit::names(&self.fenced) {
            if let Some(lease) = lease {
                let members = show(&unit, "ConsistsOf,BoundBy,Triggers")?;
                members
                    .iter()
                    .chain([&unit])
                    .try_for_each(|unit| keep_environment(unit, &self.ticket, lease))?;
            }
            hand_back_unit(&unit, lease.is_some())?;
        }
        // The other sites' containers keep the mount that cannot be satisfied.
        if lease.is_some() { compose::host::start(&self.fenced) } else { Ok(()) }
    }
}

/// Undoes what an interrupted command has configured for a ticket whose plan is withheld. It starts nothing.
pub(super) fn forget_withheld(directory: &Path, ticket: &str) -> Result<(), Failure> {
    let mut record = Record::open(directory).map_err(failed)?;
    pass_on_shared(directory, &mut record, ticket).map_err(failed)?;
    if record.entries.iter().any(|it| it.ticket == ticket && it.phase > Phase::Configure) {
        errln!(
            "warning: the service of {ticket} stays disabled here; the file {}/prepared lists the changes",
            directory.display()
        );
        return Ok(());
    }
    record.undo_files(|it| it.ticket == ticket).and_then(|()| record.save()).map_err(failed)
}

/// Leaves the credentials that other tickets use too to one of those, and returns them all.
fn pass_on_shared(directory: &Path, record: &mut Record, ticket: &str) -> io::Result<Vec<PathBuf>> {
    let staying =
        Source::read(&directory.join(FENCED_FILE)).and_then(|file| resources(&file, |name| name != ticket));
    let mut shared = Vec::new();
    for (other, fenced) in each(&staying.map_err(|error| io::Error::other(error.to_string()))?) {
        for path in leftovers::credentials(&fenced)? {
            let entries =
                record.entries.iter_mut().filter(|it| it.ticket == ticket && it.change.path() == Some(&path));
            entries.for_each(|entry| other.clone_into(&mut entry.ticket));
            shared.push(path);
        }
    }
    Ok(shared)
}

/// The unit that ran PostgreSQL before sitegate.
fn postgres_unit(record: &Record, ticket: &str) -> Option<String> {
    record.entries.iter().rev().filter(|it| it.ticket == ticket).find_map(|it| match &it.change {
        Change::Postgres { unit, .. } => unit.clone(),
        _ => None,
    })
}

/// Gives a unit that reads the ticket's environment file the last values. The file overrides them if the ticket returns.
fn keep_environment(unit: &str, ticket: &str, LastLease { site, token }: LastLease<'_>) -> io::Result<()> {
    let own = format!("/run/sitegate/tickets/{}.env", ticket.replace('/', ":"));
    let listed = systemctl(&["show", "--value", "--property=EnvironmentFiles", "--", unit])?;
    let files = Vec::from_iter(listed.lines().filter_map(|line| line.rsplit_once(" (ignore_errors=")));
    if files.iter().all(|(path, _)| *path != own) {
        return Ok(());
    }
    let mut text = format!(
        "# The unit reads the environment of a ticket that sitegate has handed back.\n[Service]\n\
         Environment=SITEGATE_TICKET={ticket} SITEGATE_TOKEN={token} SITEGATE_SITE={site}\nEnvironmentFile=\n"
    );
    for (path, is_optional) in files {
        text += &format!(
            "EnvironmentFile={}{}\n",
            if path == own || is_optional == "yes)" { "-" } else { "" },
            path.replace('%', "%%")
        );
    }
    // It sorts after the drop-ins whose list it replaces.
    let file = PathBuf::from(format!("{UNITS}/{unit}.d/zz-handed-back.conf"));
    ensure_directory(&file.with_file_name(""), PUBLIC_DIRECTORY)?;
    errln!("{unit} now gets the ticket's variables from {}", file.display());
    HostFile::of_root(file).write(text.as_bytes(), PUBLIC_FILE)
}

fn first_error(errors: Vec<String>) -> io::Result<()> {
    errors.into_iter().try_for_each(|why| Err(io::Error::other(why)))
}

fn unmask(unit: &str) -> io::Result<()> {
    if units::is_masked(unit) { systemctl(&["unmask", "--", unit]).map(drop) } else { Ok(()) }
}

/// Stops `unit` and the sockets and timers that would start it, for good.
fn retire_unit(unit: &str) -> io::Result<()> {
    for name in show(unit, "TriggeredBy")?.iter().map(String::as_str).chain([unit]) {
        systemctl(&["stop", "--", name])?;
    }
    if units::is_masked(unit) {
        Ok(())
    } else {
        systemctl(&["disable", "--", unit]).and_then(|_| hand_back_unit(unit, false))
    }
}

fn hand_back_unit(unit: &str, is_holder: bool) -> io::Result<()> {
    if is_holder {
        unmask(unit)?;
        systemctl(&["enable", "--", unit])?;
        // Without an [Install] section, nothing would start it at boot.
        if show(unit, "UnitFileState,WantedBy,RequiredBy,TriggeredBy")? == ["static"] {
            systemctl(&["add-wants", "multi-user.target", "--", unit])?;
        }
        start_unit("start", unit)?;
        errln!("enabled and started {unit}");
    } else if systemctl(&["mask", "--", unit]).is_ok() {
        errln!("masked {unit}");
    } else {
        errln!("warning: {unit} is disabled, but cannot be masked: delete its file in /etc/systemd/system");
    }
    Ok(())
}

fn hand_back_postgres(server: &Installation, recorded: Option<String>, is_holder: bool) -> io::Result<()> {
    let packaged = server.unit().filter(|it| {
        recorded.as_ref().is_none_or(|unit| *unit == it.name || unit.starts_with("postgresql@"))
    });
    match packaged.as_ref().and_then(|unit| Some((unit, unit.start_conf.as_ref()?))) {
        // start.conf stays `disabled`.
        Some(_) if !is_holder => {}
        Some((unit, file)) => {
            if unit.why_competing().is_none() {
                HostFile::of(&server.options.owner, file).write(b"auto\n", PUBLIC_FILE)?;
            }
            systemctl(&["enable", "postgresql.service"])?;
            start_unit("restart", &unit.name)?;
            errln!("enabled and started {}", unit.name);
        }
        None => recorded
            .or(packaged.map(|it| it.name))
            .iter()
            .try_for_each(|unit| hand_back_unit(unit, is_holder))?,
    }
    Ok(())
}

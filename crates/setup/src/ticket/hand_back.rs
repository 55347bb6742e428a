//! A site's part of `ticket remove --hand-back`: the service runs on at one site under its own unit, and cannot start
//! at the others.

use std::path::{Path, PathBuf};
use std::{fs, io};

use sitegate_backend::config::{Config as FenceConfig, Resource, parse};
use sitegate_config::FENCED_FILE;
use sitegate_fence::backends::{compose, registry};
use sitegate_host::diagnostic::Source;
use sitegate_host::modes::PUBLIC_FILE;
use sitegate_host::{durable, errln};
use sitegate_postgres::installation::Installation;
use sitegate_replica::recipe::levels;

use crate::prepare::{postgres, ssh_access};
use crate::systemctl::{suffix, systemctl};
use crate::workload::{agents, replica, unit};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The back ends whose services can be handed back, or that start none.
const KNOWN: [&str; 8] =
    ["systemd", "compose", "postgres", "replica", "reboot", "watchdog", "dns", "announce"];

/// The service of a ticket that is being removed.
pub(super) struct HandBack {
    directory: PathBuf,
    /// fenced.toml with the ticket. A copy is kept until the end, so that an interrupted command can be repeated.
    file: Source,
    copy: PathBuf,
    /// Its configuration, with only that ticket.
    fenced: FenceConfig,
}

impl HandBack {
    /// `None` if this site has handed the ticket back, or never had it.
    ///
    /// # Errors
    /// Nothing could run the service without sitegate.
    pub(super) fn find(directory: &Path, ticket: &str) -> Result<Option<Self>, Failure> {
        let copy = directory.join(format!("hand-back-{}.toml", ticket.replace('/', ":")));
        let file = Source::read(&if copy.exists() { copy.clone() } else { directory.join(FENCED_FILE) })?;
        let mut fenced = parse(&file, &registry())?;
        fenced.resources.retain(|name, _| name.as_str() == ticket);
        let drivers =
            fenced.resources.values().flat_map(Resource::drivers).map(|driver| driver.descriptor().name);
        let mut obstacles = Vec::from_iter(
            drivers.filter(|name| !KNOWN.contains(name)).map(|name| format!("it uses the back end {name}")),
        );
        let servers =
            Installation::all(&fenced).map_err(|error| Failure::machine("find PostgreSQL", &error))?;
        let without_unit = servers.iter().filter(|server| server.unit().is_none());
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
        Ok((!fenced.resources.is_empty()).then(|| Self { directory: directory.into(), file, copy, fenced }))
    }

    /// Call it before the ticket leaves fenced.toml.
    pub(super) fn remember(&self) -> Result<(), Failure> {
        let written = durable::write_with_mode(&self.copy, self.file.text().as_bytes(), 0o600);
        written.map_err(|error| Failure::machine("keep the ticket's settings", &io::Error::other(error)))
    }

    /// Call it once the fence daemon has let go of the ticket.
    pub(super) fn carry_out(&self, is_holder: bool) -> Result<(), Failure> {
        let done = self.work(is_holder).and_then(|()| fs::remove_file(&self.copy));
        done.map_err(|error| Failure::machine("hand the service back", &error))
    }

    fn work(&self, is_holder: bool) -> io::Result<()> {
        // An agent may not have noticed the edit yet.
        for agent in agents(&self.fenced) {
            systemctl(&[
                "try-restart",
                &format!("{agent}{}.service", suffix(&self.directory).unwrap_or_default()),
            ])?;
        }
        for server in Installation::all(&self.fenced)? {
            hand_back_postgres(&server, is_holder)?;
        }
        let failures = replica::of_each(&self.fenced, async |server| {
            Vec::from_iter(server.hand_back(is_holder).await.err().map(|it| it.to_string()))
        });
        failures.into_iter().try_for_each(|why| Err(io::Error::other(why)))?;
        levels(&self.fenced)
            .into_iter()
            .try_for_each(|(directory, (_, options))| ssh_access::shut_out(directory, options))?;
        unit::names(&self.fenced).iter().try_for_each(|unit| hand_back_unit(unit, is_holder))?;
        // The other sites' containers keep the mount that cannot be satisfied.
        if is_holder { compose::host::start(&self.fenced) } else { Ok(()) }
    }
}

fn hand_back_unit(unit: &str, is_holder: bool) -> io::Result<()> {
    if is_holder {
        systemctl(&["enable", "--now", "--", unit])?;
        errln!("enabled and started {unit}");
    } else if systemctl(&["mask", "--", unit]).is_ok() {
        errln!("masked {unit}");
    } else {
        errln!("warning: {unit} is disabled, but cannot be masked: delete its file in /etc/systemd/system");
    }
    Ok(())
}

fn hand_back_postgres(server: &Installation, is_holder: bool) -> io::Result<()> {
    server.let_go()?;
    if server.config_file().exists() {
        postgres::shut_out(server)?;
    }
    let Some(unit) = server.unit() else { return Ok(()) };
    match &unit.start_conf {
        // start.conf stays `disabled`.
        Some(_) if !is_holder => return Ok(()),
        Some(file) => {
            server.write(file, b"auto\n", PUBLIC_FILE)?;
            systemctl(&["enable", "postgresql.service"])?;
            systemctl(&["restart", "--", &unit.name])?;
            errln!("enabled and started {}", unit.name);
        }
        None => hand_back_unit(&unit.name, is_holder)?,
    }
    if is_holder { server.make_ordinary() } else { Ok(()) }
}

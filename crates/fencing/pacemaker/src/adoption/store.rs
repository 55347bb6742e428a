//! The CIB that an adoption reads and edits: the cluster's, or a copy to try the edits on.

use std::io::{self, Seek, Write};
use std::process::Command;

use tempfile::NamedTempFile;

use super::edits::{Action, Edit};
use super::reading::{Reading, read};
use crate::cib::Cib;
use crate::simulation::{Simulation, with_tickets};
use crate::tools::{DIRECTORY, NO_SUCH};

pub(super) struct Store {
    copy: Option<NamedTempFile>,
}

impl Store {
    pub(super) const fn live() -> Self {
        Self { copy: None }
    }

    pub(super) fn copy(&self) -> io::Result<Self> {
        let mut file = NamedTempFile::new()?;
        file.write_all(self.text()?.as_bytes())?;
        Ok(Self { copy: Some(file) })
    }

    pub(super) fn read<T>(&self, work: impl FnOnce(&Reading<'_, '_>) -> io::Result<T>) -> io::Result<T> {
        let text = self.text()?;
        let status = Self::live().run("crm_simulate", &["--xml-pipe", "--output-as=xml"], &text)?;
        let status = Simulation::parse_section(&status, "cluster_status").map_err(io::Error::other)?;
        read(&text, &Vec::from_iter(status.instances.into_values().flatten()), work)
    }

    /// The resources that the cluster would run once it is idle.
    pub(super) fn simulate(&self) -> io::Result<Simulation> {
        Self::simulate_text(&self.text()?)
    }

    /// The resources that the cluster would run if it lost all its tickets, and then got them.
    pub(super) fn simulate_cold_start(&self) -> io::Result<Simulation> {
        let (text, stopped) = (self.text()?, NamedTempFile::new()?);
        let cib = Cib::parse(&text).map_err(io::Error::other)?;
        let with = |text: &str, is_granted| {
            with_tickets(text, cib.gated.keys().map(|it| (it, is_granted))).map_err(io::Error::other)
        };
        // With this policy, the simulation would lose the nodes too.
        let revoked = with(&text.replace(r#"loss-policy="fence""#, r#"loss-policy="stop""#), false)?;
        Self::live().run(
            "crm_simulate",
            &["--xml-pipe", "-S", "-Q", "--save-output", &stopped.path().to_string_lossy()],
            &revoked,
        )?;
        Self::simulate_text(&with(&std::fs::read_to_string(stopped.path())?, true)?)
    }

    fn simulate_text(text: &str) -> io::Result<Simulation> {
        let output = Self::live().run("crm_simulate", &["--xml-pipe", "-S", "--output-as=xml"], text)?;
        Simulation::parse(&output).map_err(io::Error::other)
    }

    pub(super) fn apply(&self, edits: &[Edit]) -> io::Result<()> {
        for Edit { action, .. } in edits {
            match action {
                Action::Merge { path, xml } => {
                    self.run("cibadmin", &["-M", "-A", path, "-p"], xml).map_err(|error| {
                        let is_overtaken = error.kind() == io::ErrorKind::NotFound;
                        if is_overtaken {
                            io::Error::other(format!("the CIB does not match {path}"))
                        } else {
                            error
                        }
                    })
                }
                Action::Delete(path) => match self.run("cibadmin", &["-D", "-A", path], "") {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                    result => result,
                },
                Action::TargetRole { resource, role } => {
                    let verb =
                        role.map_or(vec!["-d", "target-role"], |role| vec!["-p", "target-role", "-v", role]);
                    self.run(
                        "crm_resource",
                        &[&["--force", "--meta", "-r", resource], &verb[..]].concat(),
                        "",
                    )
                }
            }?;
        }
        Ok(())
    }

    pub(super) fn text(&self) -> io::Result<String> {
        self.run("cibadmin", &["-Q"], "")
    }

    /// The output of a tool. Its error has the kind `NotFound` only if the CIB lacks the object.
    pub(super) fn run(&self, tool: &str, arguments: &[&str], input: &str) -> io::Result<String> {
        let mut stdin = tempfile::tempfile()?;
        stdin.write_all(input.as_bytes()).and_then(|()| stdin.rewind())?;
        let mut command = Command::new(format!("{DIRECTORY}/{tool}"));
        command
            .args(arguments)
            .env("LC_ALL", "C")
            .env_remove("CIB_file")
            .env_remove("CIB_shadow")
            .stdin(stdin);
        command.envs(self.copy.as_ref().map(|file| ("CIB_file", file.path())));
        let output =
            command.output().map_err(|error| io::Error::other(format!("cannot run {tool}: {error}")))?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let kind = if output.status.code() == Some(NO_SUCH) {
            io::ErrorKind::NotFound
        } else {
            io::ErrorKind::Other
        };
        let why = Vec::from_iter(String::from_utf8_lossy(&output.stderr).lines().take(2).map(str::to_owned));
        Err(io::Error::new(kind, format!("{tool} failed: {}", why.join("; "))))
    }
}

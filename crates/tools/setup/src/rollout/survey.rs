//! The first step of a command over ssh: log in, and bring the directory up to date with the hosts.

use std::collections::BTreeMap;

use sitegate_config::{FORMATION_FILE, Formation, Member, MemberName};
use sitegate_host::diagnostic::Source;

use super::follow::{Edits, follow};
use super::installed::Installed;
use crate::pki::SetupDirectory;
use crate::ssh::args::SshArgs;
use crate::ssh::{Host, Reached};
use crate::workstation;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The hosts of some members, with their installed files.
pub struct Survey {
    /// The hosts that were reached, and the failures.
    pub reached: Reached,
    /// All members: those in the directory's formation.toml, and those that the quorum has added since.
    pub members: Vec<Member>,
    /// The installed files by ssh destination. `None` if the host's release is too old to report them.
    installed: BTreeMap<String, Option<Installed>>,
}

impl Survey {
    /// Logs in at the `wanted` members that are not clusters, including those that a colleague has added. In
    /// the directory, only formation.toml may change.
    ///
    /// # Errors
    /// No member is known, or the user has interrupted the command.
    pub fn take(
        args: &SshArgs,
        directory: &SetupDirectory,
        wanted: impl Fn(&MemberName) -> bool,
    ) -> Result<Self, Failure> {
        let mut survey = Self {
            reached: Reached::default(),
            members: first_members(directory)?,
            installed: BTreeMap::new(),
        };
        let is_wanted = |member: &&Member| wanted(&member.name) && !directory.is_cluster(&member.name);
        // The second round reaches the members that the first has discovered.
        for _ in 0..2 {
            for member in survey.members.iter().filter(is_wanted) {
                survey.reached.reach(args, &member.name, &member.addresses)?;
            }
            survey.reached.on_each(|host| {
                if !survey.installed.contains_key(host.destination()) {
                    let found = Installed::on(host);
                    let (installed, result) =
                        found.map_or_else(|failure| (None, Err(failure)), |it| (it, Ok(())));
                    survey.installed.insert(host.destination().to_owned(), installed);
                    return result;
                }
                Ok(())
            });
            survey.learn_members(directory);
        }
        Ok(survey)
    }

    /// Logs in at the members in formation.toml that are not clusters, without fetching their files.
    pub(crate) fn of_listed(args: &SshArgs, directory: &SetupDirectory) -> Result<Self, Failure> {
        let members = directory.formation()?.members;
        let mut reached = Reached::default();
        for member in members.iter().filter(|member| !directory.is_cluster(&member.name)) {
            reached.reach(args, &member.name, &member.addresses)?;
        }
        Ok(Self { reached, members, installed: BTreeMap::new() })
    }

    /// Merges every host's files into the directory. A conflict becomes a failure of that host.
    pub fn follow(&mut self, directory: &SetupDirectory, edits: Edits) {
        self.reached.on_each(|host| match self.installed.get(host.destination()) {
            Some(Some(installed)) => follow(directory, &host.member, host.destination(), installed, edits),
            _ => Ok(()),
        });
    }

    /// The installed files of `host`; `None` if its release is too old to report them.
    pub(crate) fn installed(&self, host: &Host) -> Option<&Installed> {
        self.installed.get(host.destination())?.as_ref()
    }

    /// Takes the newest committed configuration, and forgets the hosts that no longer belong to the
    /// formation.
    fn learn_members(&mut self, directory: &SetupDirectory) {
        let own = self
            .reached
            .hosts
            .iter()
            .filter_map(|host| self.installed(host).filter(|it| !it.is_foreign(&host.member, directory)));
        let committed = own.filter_map(|it| Some((it.rank, it.committed.as_ref()?)));
        let Some((_, newest)) = committed.max_by_key(|(rank, config)| (*rank, config.version)) else {
            return;
        };
        workstation::follow(directory, newest);
        let in_force = Formation::parse_candidate(&Source::new(FORMATION_FILE, &*newest.text));
        let mut members = directory.formation().map(|it| it.members).unwrap_or_default();
        for member in in_force.map(|it| it.members).unwrap_or_default() {
            members.extend(members.iter().all(|listed| listed.name != member.name).then_some(member));
        }
        let is_listed = |host: &Host| {
            let addresses = members.iter().filter(|it| it.name == host.member).flat_map(|it| &it.addresses);
            addresses.map(|address| address.host.to_string()).any(|name| name == host.destination())
        };
        let is_unchanged = |name: &MemberName| {
            let addresses =
                |all: &[Member]| all.iter().find(|it| it.name == *name).map(|it| it.addresses.clone());
            addresses(&members) == addresses(&self.members)
        };
        self.reached.hosts.retain(is_listed);
        self.reached.failures.retain(|(name, _)| is_unchanged(name));
        self.members = members;
    }
}

/// The members to ask first: the directory's, or else those that this user remembers.
fn first_members(directory: &SetupDirectory) -> Result<Vec<Member>, Failure> {
    if directory.formation_file().exists() {
        return Ok(directory.formation()?.members);
    }
    workstation::formation(None).map(|formation| formation.members).ok_or_else(|| {
        Failure::new(Exit::Configuration, format!("{} is missing", directory.formation_file().display()))
            .hint("run `sitegate status --member HOST --ssh` once, or use the directory that `sitegate create` wrote")
    })
}

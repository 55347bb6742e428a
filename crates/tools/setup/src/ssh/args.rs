//! The option `--ssh`, and the logins that have worked with it.

use std::collections::BTreeMap;
use std::fs;

use clap::Args;
use sitegate_host::durable;
use sitegate_host::modes::PUBLIC_FILE;

use super::away::Away;
use super::login::Login;
use crate::own_directory::own_directory;

/// The user for each host, or `""` if ssh's configuration decides.
const LOGINS_FILE: &str = "ssh.toml";

/// The option `--ssh`.
#[derive(Clone, Debug, Default, Args)]
pub struct SshArgs {
    /// Use your ssh: to reach members whose port is closed, and for a command's part on their hosts, with
    /// sudo unless you log in as root
    #[arg(long, value_name = "USER", num_args = 0..=1, require_equals = true, default_missing_value = "")]
    ssh: Option<String>,
    /// The hosts at which the command does not log in.
    #[arg(skip)]
    pub away: Away,
}

impl SshArgs {
    /// Whether the command line has `--ssh`.
    pub const fn is_on(&self) -> bool {
        self.ssh.is_some()
    }

    /// Acts as if the command line had `--ssh`, if another option implies that.
    pub fn imply(&mut self, is_implied: bool) {
        self.ssh = self.ssh.take().or(is_implied.then(String::new));
    }

    /// Whether the option is given, or an earlier command has logged in at `destination`.
    pub fn may_log_in(&self, destination: &str) -> bool {
        self.user(destination).is_some()
    }

    /// The login at `destination`, as the option or else an earlier command has chosen it.
    pub(crate) fn login(&self, destination: &str) -> Login {
        Login::new(destination, self.user(destination).filter(|user| !user.is_empty()))
    }

    /// Lets later commands reach `destination` without the option.
    pub(super) fn remember(&self, destination: &str) {
        let Some(user) = &self.ssh else { return };
        let Logins(mut logins) = Logins::read();
        if logins.insert(destination.to_owned(), user.clone()).as_ref() != Some(user) {
            Logins(logins).write();
        }
    }

    fn user(&self, destination: &str) -> Option<String> {
        self.ssh.clone().or_else(|| Logins::read().0.remove(destination))
    }
}

/// The logins that have worked.
#[derive(Debug, PartialEq, Eq)]
pub struct Logins(BTreeMap<String, String>);

impl Logins {
    /// The logins that this user has recorded.
    #[must_use]
    pub fn read() -> Self {
        let text = own_directory().and_then(|directory| fs::read_to_string(directory.join(LOGINS_FILE)).ok());
        Self(text.and_then(|text| toml::from_str(&text).ok()).unwrap_or_default())
    }

    /// Records these logins, and no others. That is only a convenience, and the user's configuration may be read-only.
    pub fn write(&self) {
        let Some(directory) = own_directory().filter(|_| *self != Self::read()) else { return };
        let file = directory.join(LOGINS_FILE);
        if self.0.is_empty() {
            let _ = fs::remove_file(file).and_then(|()| fs::remove_dir(directory));
        } else {
            let text = toml::to_string(&self.0).expect("a table of strings is valid");
            let _ = fs::create_dir_all(&directory);
            let _ = durable::write_with_mode(&file, text.as_bytes(), PUBLIC_FILE);
        }
    }
}

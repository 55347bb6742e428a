//! The option `--ssh`.

use clap::Args;

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct SshArgs {
    /// Also do the part of each host, with your ssh and its configuration, and with sudo unless you log in as root
    #[arg(long, value_name = "USER", num_args = 0..=1, require_equals = true, default_missing_value = "")]
    ssh: Option<String>,
}

impl SshArgs {
    pub(crate) const fn is_on(&self) -> bool {
        self.ssh.is_some()
    }

    /// The user to log in as, unless ssh's configuration decides.
    pub(super) fn user(&self) -> Option<&str> {
        self.ssh.as_deref().filter(|user| !user.is_empty())
    }
}

//! A site's host, as the workstation reaches it.

use sitegate_config::MemberName;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

use crate::ssh::Host;

/// A host that runs `sitegate on-host`.
pub trait Remote {
    /// The member that this is a host of.
    fn member(&self) -> &MemberName;
    /// Whether this is a further address of its member.
    fn is_further(&self) -> bool;
    /// The port of its sshd, if the user has named one.
    fn ssh_port(&self) -> Option<u16>;
    /// Runs the command with this line of JSON, prints its messages, and returns its output.
    ///
    /// # Errors
    /// The connection or the command fails. The command may have taken effect.
    fn call(&self, command: Call, input: &str) -> Result<String, Failure>;
    /// Prints a line for the operator.
    fn say(text: &str);
    /// Asks the operator, on a terminal.
    ///
    /// # Errors
    /// The operator declines.
    fn confirm(statement: &str) -> Result<(), Failure>;
}

/// The subcommands of `sitegate on-host` that the engine uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    Prepare,
    HandBack,
}

impl Remote for Host {
    fn member(&self) -> &MemberName {
        &self.member
    }

    fn is_further(&self) -> bool {
        self.is_further
    }

    fn ssh_port(&self) -> Option<u16> {
        self.login.port()
    }

    fn call(&self, command: Call, input: &str) -> Result<String, Failure> {
        let words = if command == Call::Prepare { "on-host prepare" } else { "on-host hand-back" };
        let output =
            self.run(words, format!("{input}\n").as_bytes()).map_err(|failure| match failure.exit {
                Exit::Usage => {
                    self.failure(Exit::Refused, "upgrade sitegate there to the workstation's release")
                }
                _ => failure,
            })?;
        self.tell(&output.messages);
        Ok(output.out)
    }

    fn say(text: &str) {
        sitegate_host::errln!("{}", sitegate_host::text::printable(text));
    }

    fn confirm(statement: &str) -> Result<(), Failure> {
        sitegate_terminal::ask::confirm(statement)
    }
}

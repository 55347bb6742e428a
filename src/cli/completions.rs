//! `sitegate completions`.

use clap::builder::Resettable;
use clap::{Command, CommandFactory};
use clap_complete::Shell;

use super::args::Cli;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print;

pub(super) fn run(shell: Shell) -> Result<(), Failure> {
    // clap needs command names with a static lifetime.
    let all = Box::leak(Box::new(Cli::command()));
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut without_hidden(all), "sitegate", &mut script);
    print(&String::from_utf8_lossy(&script))
}

/// Copies a command without its internal subcommands, which clap would offer for completion although they are
/// hidden.
fn without_hidden(command: &'static Command) -> Command {
    let visible = command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set());
    Command::new(command.get_name())
        .about(command.get_about().cloned().unwrap_or_default())
        .version(Resettable::from(command.get_version().map(Into::into)))
        .args(command.get_arguments().cloned())
        .groups(command.get_groups().cloned())
        .subcommands(visible.map(without_hidden))
}

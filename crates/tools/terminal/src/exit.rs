//! All exit codes. `docs/cli.md` and `sitegate --help` list them too.

use std::process::ExitCode;

/// An exit code of the program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// Success.
    Done,
    /// The command was refused or did not succeed.
    Refused,
    /// The command line is wrong.
    Usage,
    /// No member answered; nothing was done.
    Unreachable,
    /// The command timed out or lost its connection, and may still take effect.
    Unfinished,
    /// A configuration, certificate or key is invalid.
    Configuration,
    /// The caller lacks permission.
    Forbidden,
    /// This machine failed, or a service failed to start.
    Failed,
    /// A safety violation was found.
    Violated,
    /// The journals are missing or corrupt.
    Unusable,
    /// The ticket was lost, and the command that ran under it has ended.
    Lost,
    /// The command to run under a ticket cannot be executed.
    Unstartable,
    /// The command to run under a ticket was not found.
    Missing,
    /// The user pressed Ctrl-C.
    Interrupted,
}

impl Exit {
    /// Every code, in ascending order.
    pub const ALL: [Self; 14] = [
        Self::Done,
        Self::Refused,
        Self::Usage,
        Self::Unreachable,
        Self::Unfinished,
        Self::Configuration,
        Self::Forbidden,
        Self::Failed,
        Self::Violated,
        Self::Unusable,
        Self::Lost,
        Self::Unstartable,
        Self::Missing,
        Self::Interrupted,
    ];

    /// The numeric exit code.
    #[must_use]
    pub const fn code(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Refused => 1,
            // clap uses the same code.
            Self::Usage => 2,
            Self::Unreachable => 3,
            Self::Unfinished => 4,
            Self::Configuration => 5,
            Self::Forbidden => 6,
            Self::Failed => 7,
            Self::Violated => 8,
            Self::Unusable => 9,
            // The codes of timeout(1), and of shells for commands that do not start. Commands rarely use them
            // themselves.
            Self::Lost => 124,
            Self::Unstartable => 126,
            Self::Missing => 127,
            // The shells' code for a program that SIGINT ended: 128 + 2.
            Self::Interrupted => 130,
        }
    }

    /// The code's meaning, as in `--help`.
    #[must_use]
    pub const fn meaning(self) -> &'static str {
        match self {
            Self::Done => "success",
            Self::Refused => "refused or unsuccessful",
            Self::Usage => "invalid command line; nothing was changed",
            Self::Unreachable => "no member answered; nothing was changed",
            Self::Unfinished => "timeout or lost connection; the request may still take effect",
            Self::Configuration => "invalid configuration, certificate or key",
            Self::Forbidden => "permission denied",
            Self::Failed => "a local failure, such as a write error; or a service failed to start",
            Self::Violated => "a safety violation was found, such as split brain",
            Self::Unusable => "the journals are missing or corrupt",
            Self::Lost => "run: the ticket was lost, and the command has ended",
            Self::Unstartable => "run: the command cannot be executed",
            Self::Missing => "run: the command was not found",
            Self::Interrupted => "Ctrl-C; a recorded request may still take effect",
        }
    }

    /// The table that ends `sitegate --help`.
    #[must_use]
    pub fn table() -> String {
        let rows = Self::ALL.iter().map(|exit| format!("  {:>3}  {}", exit.code(), exit.meaning()));
        format!("Exit codes:\n{}", rows.collect::<Vec<_>>().join("\n"))
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_every_code() {
        let manual = include_str!("../../../../docs/cli.md");
        for exit in Exit::ALL {
            let row = format!("| {} | {} |", exit.code(), format!("{exit:?}").to_lowercase());
            assert!(manual.contains(&row), "docs/cli.md lacks {row}");
        }
    }
}

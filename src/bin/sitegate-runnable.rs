//! Whether Pacemaker could run resources here: a check before a ticket is acquired.

use std::process::ExitCode;

fn main() -> ExitCode {
    sitegate_pacemaker::commands::runnable::run()
}

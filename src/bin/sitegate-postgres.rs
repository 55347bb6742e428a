//! `sitegate-postgres`: the agent and the hooks of the PostgreSQL back end.

use std::process::ExitCode;

fn main() -> ExitCode {
    sitegate_postgres::command_line::main(sitegate_version::version!())
}

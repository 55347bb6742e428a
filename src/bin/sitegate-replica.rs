//! `sitegate-replica`: the agent and the hooks of the back end for recipes.

use std::process::ExitCode;

fn main() -> ExitCode {
    sitegate_replica::recipe::command_line::main(sitegate_version::version!())
}

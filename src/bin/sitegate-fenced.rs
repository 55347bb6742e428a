//! `sitegate-fenced`: starts, stops and fences resources.

use std::process::ExitCode;

fn main() -> ExitCode {
    sitegate_fence::command_line::main(sitegate_version::version!())
}

//! `sitegate`, the command line.

use std::process::ExitCode;

fn main() -> ExitCode {
    sitegate::main(sitegate_version::version!())
}

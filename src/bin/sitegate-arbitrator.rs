//! `sitegate-arbitrator`: votes on tickets and never holds one.

use std::process::ExitCode;

fn main() -> ExitCode {
    sitegate_arbitrator::main(sitegate_version::version!())
}

//! Beside the seat: lets pods start with their ticket, and shows tickets as objects.

use std::process::ExitCode;

fn main() -> ExitCode {
    sitegate_kubernetes::controller::main(sitegate_version::version!())
}

//! The first process of the node pod.

use std::process::ExitCode;

fn main() -> ExitCode {
    sitegate_kubernetes::node::main(sitegate_version::version!())
}

//! `sitegate-deputy`: keeps a site's deadlines on the cluster nodes that do not run `sitegated`.

use std::process::ExitCode;

fn main() -> ExitCode {
    sitegate_site::deputy::main(&sitegate_site::deputy::pacemaker::Pacemaker, sitegate_version::version!())
}

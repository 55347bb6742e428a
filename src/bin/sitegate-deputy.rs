//! On nodes of a site's cluster without `sitegated`: keeps the deadlines of its tickets.

use std::process::ExitCode;

fn main() -> ExitCode {
    sitegate_site::deputy::main(&sitegate_site::deputy::pacemaker::Pacemaker, sitegate_version::version!())
}

//! `sitegated`: the daemon of a site.

use std::process::ExitCode;

use sitegate_config::Role;
use sitegate_member::daemon::{Program, main as daemon};
use sitegate_site::{attach, check, refusal_to_start};

fn main() -> ExitCode {
    daemon(&Program {
        name: "sitegated",
        version: sitegate_version::version!(),
        what: "Run a site: a member that votes on tickets, holds them, and tells sitegate-fenced to start, stop and fence their resources",
        role: Role::Site,
        check,
        refusal: refusal_to_start,
        attach: Some(attach),
    })
}

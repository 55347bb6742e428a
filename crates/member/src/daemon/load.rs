//! The configuration of a daemon, checked for the program that it is: at its start, and at every reload.

use std::sync::Arc;

use sitegate_config::{Committed, Configuration, Role, Strictness};

use super::exit::Exit;
use super::failure::Failure;
use super::program::Program;
use crate::daemon::arguments::Arguments;

/// What a reload needs to know of the daemon.
#[derive(Clone, Debug)]
pub(super) struct Setup {
    pub(super) program: Program,
    pub(super) arguments: Arc<Arguments>,
}

/// Loads the configuration, checks it, and whether this is the program for it. A running daemon knows what is `committed`.
pub(super) fn load(
    program: &Program,
    arguments: &Arguments,
    strictness: Strictness,
    committed: Option<Committed>,
) -> Result<(Configuration, Vec<String>), Failure> {
    let configuration = match committed {
        Some(committed) => Configuration::load_with(&arguments.directory, committed)?,
        None => Configuration::load(&arguments.directory)?,
    };
    let me = configuration.me();
    if me.role != program.role {
        let text = format!(
            "error: {} is {} {} in formation.toml, but {} is for {}s\nhint: {}",
            me.name,
            article(me.role),
            me.role,
            program.name,
            program.role,
            "run sitegated on sites and sitegate-arbitrator on arbitrators, or correct `role` or `name`",
        );
        return Err(Failure { exit: Exit::Configuration, text });
    }
    let warnings = (program.check)(&arguments.directory, &configuration, strictness)?;
    Ok((configuration, warnings))
}

const fn article(role: Role) -> &'static str {
    match role {
        Role::Site => "a",
        Role::Arbitrator => "an",
    }
}

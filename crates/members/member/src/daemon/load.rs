//! Loads a daemon's configuration and checks it for that program, at the start and at every reload.

use std::sync::Arc;

use sitegate_config::{Committed, Configuration, Role};

use super::exit::Exit;
use super::failure::Failure;
use super::program::Program;
use crate::daemon::arguments::Arguments;

/// The facts about the daemon that a reload needs.
#[derive(Clone, Debug)]
pub(super) struct Setup {
    pub(super) program: Program,
    pub(super) arguments: Arc<Arguments>,
}

/// Like [`load`], and fails on any error of the host's other files. Returns warnings too.
pub(super) fn load_checked(
    program: &Program,
    arguments: &Arguments,
    committed: Option<Committed>,
) -> Result<(Configuration, Vec<String>), Failure> {
    let configuration = load(program, arguments, committed)?;
    let warnings = (program.check)(&arguments.directory, &configuration)?;
    Ok((configuration, warnings))
}

/// Loads the configuration, and checks that this is the program for it. A running daemon knows what is
/// `committed`.
pub(super) fn load(
    program: &Program,
    arguments: &Arguments,
    committed: Option<Committed>,
) -> Result<Configuration, Failure> {
    let configuration = match committed {
        Some(committed) => Configuration::load_with(&arguments.directory, committed)?,
        None => Configuration::load(&arguments.directory)?,
    };
    let me = configuration.me();
    if me.role != program.role {
        let text = format!(
            "{} is {} {} in formation.toml, but {} is for {}s\nhint: {}",
            me.name,
            article(me.role),
            me.role,
            program.name,
            program.role,
            "run sitegated on sites and sitegate-arbitrator on arbitrators, or correct `role` or `name`",
        );
        return Err(Failure { exit: Exit::Configuration, text });
    }
    Ok(configuration)
}

const fn article(role: Role) -> &'static str {
    match role {
        Role::Site => "a",
        Role::Arbitrator => "an",
    }
}

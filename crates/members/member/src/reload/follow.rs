//! The configuration that a new membership or a committed text leads to.

use std::path::Path;

use sitegate_config::{Committed, Configuration, Local, MEMBER_FILE};
use sitegate_host::diagnostic::{ConfigError, Source};
use sitegate_protocol::Durable;
use tracing::{error, warn};

use crate::reload::member_list::OtherMembers;

/// The configuration after `old`, with its copy written; `None` if it stays. Blocks.
///
/// A text that this member cannot use does not keep it from following the members.
pub(crate) fn next(old: &Configuration, reported: &Committed, directory: &Path) -> Option<Configuration> {
    let wanted = old.committed().updated(reported);
    let only_members = Committed { revision: old.committed().revision.clone(), ..wanted.clone() };
    let mut new =
        [wanted, only_members].into_iter().filter(|it| it != old.committed()).find_map(|committed| {
            let version = committed.version();
            usable(old, committed, directory)
                .inspect_err(|why| error!(version, "cannot use the committed configuration:\n{why}"))
                .ok()
        })?;
    if new.version() != old.version() {
        add_hooks(old, &mut new, directory);
    }
    if let Some(outdated) = new.outdated().filter(|_| old.outdated().is_none()) {
        warn!("{outdated}");
    }
    let port = |it: &Configuration| it.me().addresses.first().map(|address| address.port);
    if port(old) != port(&new) {
        warn!(
            "this member's port has changed: restart the daemon, unless it already listens on the new port"
        );
    }
    keep_copy(&new);
    Some(new)
}

fn usable(old: &Configuration, committed: Committed, directory: &Path) -> Result<Configuration, String> {
    let new = old.following(committed, directory).map_err(|error| error.to_string())?;
    if new.formation.name != old.formation.name {
        return Err(format!("the configuration is for formation `{}`", new.formation.name));
    }
    if new.committed().membership.is_none() {
        OtherMembers::between(&old.formation, &new.formation).map_err(|error| error.to_string())?;
    }
    Ok(new)
}

/// Adds the hooks that member.toml has for new tickets, which must not be acquired without them. All else in
/// that file waits for a reload.
fn add_hooks(old: &Configuration, new: &mut Configuration, directory: &Path) {
    match Source::read(&directory.join(MEMBER_FILE)).and_then(|file| Local::parse(&file, None)) {
        Ok(mut written) => {
            let before = &old.formation.tickets;
            let after = &new.formation.tickets;
            written.tickets.retain(|name, _| after.contains_key(name) && !before.contains_key(name));
            new.local.tickets.extend(written.tickets);
        }
        Err(error) => warn!("cannot read the hooks of new tickets:\n{}", error.without_text()),
    }
}

/// The configuration to start with. The store may be ahead of the copy after a crash or a hand-over, and
/// behind it on a node that was not the active one.
pub(crate) fn at_start(
    loaded: Configuration,
    durable: &Durable,
    directory: &Path,
) -> Result<Configuration, ConfigError> {
    let Some(stored) = Committed::newer_in(durable, loaded.committed()) else { return Ok(loaded) };
    let new = loaded.following(stored, directory)?;
    keep_copy(&new);
    Ok(new)
}

fn keep_copy(configuration: &Configuration) {
    if let Err(error) = configuration.committed().write(&configuration.local.state_dir) {
        warn!(%error, "cannot save a copy of the committed configuration; `sitegate check` will use an older version");
    }
}

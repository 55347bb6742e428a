//! The recipe `files`: a directory that the standby copies with rsync over ssh (docs/files.md).
//!
//! The primary walks its directory, syncs what has changed, and publishes an *index* with a key for each path. The key
//! changes whenever the inode does. The standby walks its own directory too, and keeps a *ledger* of the pairs of keys that
//! it knows to be equal. It fetches every path whose pair is not in there.
//!
//! So no history can have a gap: a crash, a lost file or a restore on either side only leaves pairs unknown. The ledger is
//! symmetric, and serves the former primary after a move.
//!
//! | Job | Modules |
//! |---|---|
//! | deciding, without I/O | `work`, `exclude`, `stamp` |
//! | the two roles | `primary`, `standby`, `pass` |
//! | the stored forms (docs/dev/internals.md, "Copied files") | `site`, `index`, `ledger`, `theirs` |
//! | files that a pass takes away | `removed`, `kept` |
//! | the host | `walk`, `tree`, `volumes`, `owners`, `rsync`, `check` |

use std::collections::BTreeMap;

mod check;
mod error;
mod exclude;
mod index;
mod kept;
mod ledger;
mod owners;
mod pass;
mod primary;
mod removed;
mod rsync;
mod site;
mod stamp;
mod standby;
mod theirs;
mod tree;
mod volumes;
mod walk;
mod work;

pub use check::users_link;
pub use error::{Error, Result};
pub use primary::WALK_WITHIN;
use site::Site;

/// The recipe's settings.
pub const SETTINGS: &[&str] = &["acls", "bandwidth", "exclude", "key-file", "owners", "port", "user"];
/// The output of a `follow` after which nothing is owed. The next one may be [`QUIET`], unless the primary has a change.
pub const RESTS: &str = "rests";
/// The argument with which `follow` asks the primary only if this site's own files have changed.
pub const QUIET: &str = "quiet";

/// The answer to a verb that touches no disk with data, so that the agent needs no process for it.
#[must_use]
pub fn at_once(verb: &str, arguments: &[&str], variables: &BTreeMap<String, String>) -> Option<&'static str> {
    Some(match verb {
        "verbs" => {
            "observe compare make-room restore fingerprint progress fetch advise directories hand-back test-kept"
        }
        "role" => Site::new(variables.clone()).role(),
        "guard" if arguments.is_empty() => "none",
        "guard" => "",
        _ => return None,
    })
}

/// Runs a verb of docs/recipes.md with the environment `variables`, and returns its output.
///
/// # Errors
/// The verb has failed, or asks for the next remedy.
pub fn run(verb: &str, arguments: &[&str], variables: BTreeMap<String, String>) -> Result<String> {
    if let Some(answer) = at_once(verb, arguments, &variables) {
        return Ok(answer.to_owned());
    }
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    let site = &Site::new(variables);
    let argument = arguments.first().copied().unwrap_or_default();
    let silent = |done: Result<()>| done.map(|()| String::new());
    match verb {
        "check" => silent(check::check(site)),
        "advise" => Ok(check::advice(site).join("\n")),
        "directories" => {
            Ok(Vec::from_iter(volumes::writable(site)?.iter().map(|it| it.display().to_string())).join("\n"))
        }
        "kill" => silent(site.set_primary(false)),
        "promote" => silent(primary::promote(site)),
        "demote" => silent(primary::demote(site)),
        "position" => primary::position(site).map(|count| count.to_string()),
        "observe" => primary::observe(site).map(|count| format!("none {count}")),
        "peer" => primary::peer(site).map(|count| count.to_string()),
        "compare" => primary::compare(site).map(str::to_owned),
        "fingerprint" => Ok(site.stamp("stamp").map(|it| it.to_string()).unwrap_or_default()),
        "restore" => silent(kept::restore(site)),
        "follow" => {
            standby::follow(site, argument == QUIET).map(|rests| if rests { RESTS } else { "" }.to_owned())
        }
        "rejoin" => silent(standby::rejoin(site)),
        "make-room" => silent(pass::make_room(site)),
        "empty" => silent(if site.has_files()? { Err(Error::Cannot) } else { Ok(()) }),
        // The copy is made in place, so this only finds out whether it can begin.
        "fetch" => silent(theirs::look(site).and_then(|_| volumes::require(site))),
        "keep" => silent(kept::begin(site, argument)),
        "copy" => silent(standby::copy(site)),
        "progress" => Ok(pass::progress(site).to_string()),
        "drain" => silent(standby::drain(site)),
        "hand-back" => silent(standby::hand_back(site, argument == "holder")),
        _ => error::fail(format!("unknown verb {verb}")),
    }
}

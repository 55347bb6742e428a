//! Members of an earlier release, which would hold a ticket without regard to its `with` and `after`.

use sitegate_host::few::few;
use sitegate_protocol::MemberId;

use crate::peers::{LinkState, Peers};
use crate::state::settings::Names;
use crate::wire::VERSION_CONDITIONS;

/// The advice for [`Outdated`] members.
pub(crate) const ADVICE: &str = "upgrade every member first; `sitegate member list` shows their versions";

/// Some members cannot enforce dependencies between tickets.
#[derive(Debug, thiserror::Error)]
#[error("`with` and `after` need a newer release of sitegate on {0}")]
pub(crate) struct Outdated(String);

/// Checks the other members by their last handshake. A member that has not connected yet passes.
pub(crate) fn check(peers: &Peers, names: &Names) -> Result<(), Outdated> {
    let is_outdated = |(_, link): &(MemberId, LinkState)| {
        link.version.as_ref().is_some_and(|version| version.wire < VERSION_CONDITIONS)
    };
    let outdated = few(peers.states().into_iter().filter(is_outdated).map(|(id, _)| names.name(id)));
    if outdated.is_empty() { Ok(()) } else { Err(Outdated(outdated)) }
}

//! The sites that a holder does not hear, and whether others do.

use alloc::collections::BTreeMap;

use sitegate_types::Boot;

use crate::ids::MemberId;
use crate::message::RequestId;

/// The other sites that this one does not hear.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Absences(pub(super) BTreeMap<MemberId, Absence>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Absence {
    /// Of the question whether anybody else hears the site.
    pub(super) id: RequestId,
    /// Since when a quorum has had that question, and nobody has said so.
    pub(super) since: Boot,
    /// Whether that has lasted long enough.
    pub(super) is_silent: bool,
}

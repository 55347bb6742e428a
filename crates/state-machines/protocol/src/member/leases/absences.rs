//! The sites that a holder cannot reach, and whether other members can.

use alloc::collections::BTreeMap;

use sitegate_types::Boot;

use crate::ids::MemberId;
use crate::message::RequestId;

/// The other sites from which this site gets no messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Absences(pub(super) BTreeMap<MemberId, Absence>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Absence {
    /// The id of the `HeardAsk` request about the site.
    pub(super) id: RequestId,
    /// Since when a quorum has had that request without objecting.
    pub(super) since: Boot,
    /// Whether that has lasted long enough for the site to count as down.
    pub(super) is_silent: bool,
}

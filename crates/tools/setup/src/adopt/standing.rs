//! The quorum's state of a ticket, as far as the engine needs it.

use std::collections::{BTreeMap, BTreeSet};

use sitegate_api::postgres::{DATA_CHECK, DATA_REPLACED, IN_SYNC, InSync, Names, ServerRole};
use sitegate_api::{HandedBack, TicketStatus, Wanted};
use sitegate_replica::rules::may_take_over;

/// One ticket.
#[derive(Clone, Debug, Default)]
pub(super) struct Standing {
    pub(super) ticket: String,
    pub(super) is_listed: bool,
    pub(super) is_granted: bool,
    pub(super) holder: Option<String>,
    /// Whether the site of the last lease is attested dead.
    pub(super) is_attested: bool,
    pub(super) preferred: Option<String>,
    pub(super) handed_back: Option<HandedBack>,
    pub(super) token: u64,
    /// For replicated data: whether each site could be promoted.
    pub(super) marks: BTreeMap<String, bool>,
    /// The sites that have reported a complete copy as a standby.
    pub(super) copies: BTreeSet<String>,
    /// The site whose data an operator has replaced.
    pub(super) replaced_at: Option<String>,
}

impl Standing {
    /// Whether the data at `site` may lack writes.
    pub(super) fn is_stale_at(&self, site: &str) -> bool {
        self.marks.get(site) == Some(&false)
    }
}

impl From<&TicketStatus> for Standing {
    fn from(status: &TicketStatus) -> Self {
        let named = |names: &'static [&str]| status.attributes.iter().filter(|it| names.contains(&&*it.name));
        let has_copy = |role: &str| matches!(role.into(), ServerRole::Standby | ServerRole::Stopped);
        Self {
            ticket: status.ticket.clone(),
            is_listed: status.listed,
            is_granted: status.wanted == Wanted::Managed,
            holder: status.holder.clone(),
            is_attested: status.attested,
            preferred: status.preferred.clone(),
            handed_back: status.handed_back.clone(),
            token: status.token,
            marks: named(&[IN_SYNC])
                .map(|it| (it.site.clone(), may_take_over(Some(&(*it.value).into()))))
                .collect(),
            copies: named(&[Names::POSTGRES.role, Names::RECIPE.role])
                .filter(|it| has_copy(&it.value))
                .map(|it| it.site.clone())
                .collect(),
            replaced_at: named(&[DATA_CHECK]).find(|it| it.value == DATA_REPLACED).map(|it| it.site.clone()),
        }
    }
}

/// The site that has the data of `ticket`: its holder, or else one that is in sync.
#[must_use]
pub fn site_with_data(ticket: &TicketStatus) -> Option<String> {
    let in_sync = ticket.attributes.iter().find(|it| it.name == IN_SYNC && it.value == InSync::Yes.as_str());
    ticket.holder.clone().or(in_sync.map(|it| it.site.clone()))
}

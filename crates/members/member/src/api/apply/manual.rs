//! Checks a change of `manual`. A site that misses such a change keeps following the other rules, and a
//! quorum may not know what it does.

use sitegate_api::{RefusalCode, Role};
use sitegate_config::{FORMATION_FILE, Formation};
use sitegate_host::diagnostic::Source;
use sitegate_host::few::few;
use sitegate_protocol::TicketName;

use super::Candidate;
use crate::api::series::{Series, Stop};
use crate::api::state::Observed;

impl Candidate {
    /// Refuses to change `manual` while a site that stays a member is unreachable.
    pub(super) fn reaches_all_sites_if_manual_changes(
        &self,
        series: &Series,
        observed: &Observed,
    ) -> Result<(), Stop> {
        let stays =
            |id: u8| self.is_rollback || self.formation.members.iter().any(|member| member.id.get() == id);
        let members = series.api.members(observed).into_iter();
        let absent = few(members
            .filter(|it| it.role == Role::Site && !it.reachable && stays(it.id))
            .map(|it| it.name));
        if absent.is_empty() {
            return Ok(());
        }
        let configuration = series.api.shared.configuration.get();
        let current = &configuration.formation;
        let mut changed: Vec<&TicketName> = self.changes_manual(current).collect();
        // The site may also have missed the version that dropped a ticket which this text brings back.
        let is_new = |name: &&TicketName| !current.tickets.contains_key(*name);
        if self.formation.tickets.keys().any(|name| is_new(&name)) {
            for revision in &observed.snapshot.view.revisions {
                let earlier =
                    Formation::parse_candidate(&Source::new(FORMATION_FILE, revision.text.as_str()));
                changed
                    .extend(earlier.iter().flat_map(|earlier| self.changes_manual(earlier)).filter(is_new));
            }
        }
        changed.sort_unstable();
        changed.dedup();
        if changed.is_empty() {
            return Ok(());
        }
        Err(Stop::refused(
            RefusalCode::Unreachable,
            format!(
                "`manual` of {} cannot change while a site is unreachable: {absent}",
                few(changed.iter())
            ),
            "repeat the command when the site is back, or remove the site with `sitegate member remove`",
        ))
    }

    /// The tickets that are manual in only one of this text and `earlier`.
    fn changes_manual<'c>(&'c self, earlier: &Formation) -> impl Iterator<Item = &'c TicketName> {
        self.formation.tickets.iter().filter_map(|(name, new)| {
            (earlier.tickets.get(name)?.manual.is_some() != new.manual.is_some()).then_some(name)
        })
    }
}

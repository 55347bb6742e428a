//! The effect of a new configuration on the tickets that are held.

use std::collections::BTreeSet;
use std::sync::Arc;

use sitegate_api::RefusalCode;
use sitegate_assess::Change;
use sitegate_host::few::few;
use sitegate_protocol::Settings;

use super::Candidate;
use crate::api::gate;
use crate::api::series::{Series, Stop};
use crate::api::state::Observed;
use crate::state::settings::tickets;

impl Candidate {
    /// Refuses a text after which a running ticket would run nowhere: that must not happen by accident, as in
    /// a rollback. Notes the tickets that would move.
    pub(super) async fn spares_held_tickets(&self, series: &Series, observed: &Observed) -> Result<(), Stop> {
        let outlook = series.api.outlook(observed)?;
        let snapshot = &*observed.snapshot;
        let old = &*outlook.prospects.settings;
        let dependencies = Arc::clone(&self.formation.dependencies);
        let new = Settings { tickets: tickets(&self.formation), dependencies, ..old.clone() };
        let before = outlook.facts(snapshot);
        let after = outlook.facts(snapshot).with(Change::Settings(&new));

        let changed =
            snapshot.tickets.into_iter().filter(|(name, _)| old.tickets.get(name) != new.tickets.get(name));
        let mut alone = Vec::new();
        let mut abandoned = Vec::new();
        for (name, ticket) in changed.filter(|(_, ticket)| outlook.is_holder_unreachable(ticket)) {
            let held = format!(
                "{name} at {}",
                snapshot.holder(ticket).map(|it| series.api.shared.names.name(it)).unwrap_or_default()
            );
            alone.extend(ticket.has_no_deadline().then(|| held.clone()));
            // An unreachable holder may be running the ticket, and would give it up when it reconnects.
            let is_dropped = !new.tickets.contains_key(name) || new.is_manual(name) != old.is_manual(name);
            abandoned.extend((is_dropped && old.tickets.contains_key(name)).then_some(held));
        }
        if !alone.is_empty() {
            let held = few(alone.iter());
            series
                .note(format!("these tickets may keep running under the old configuration until their holders are reachable, because they need no quorum: {held}"))
                .await;
        }

        let lent = snapshot.tickets.into_iter().filter(|(name, ticket)| {
            ticket.handed_back().is_some()
                && old.tickets.contains_key(*name)
                && !new.tickets.contains_key(*name)
        });
        let lent = few(lent.map(|(name, _)| name));
        if !lent.is_empty() {
            let effect =
                "their services run on, and `sitegate ticket remove --hand-back --ssh` completes the removal";
            series
                .note(format!("this configuration drops tickets that are handed back: {lent}; {effect}"))
                .await;
        }

        let all: BTreeSet<_> = old.tickets.keys().collect();
        let stops = gate::stops(&series.api, (&before, &after), &all, |_| false).await;
        let (moved, stranded): (Vec<_>, Vec<_>) = stops.iter().partition(|stop| stop.is_safe());
        if !stranded.is_empty() || !abandoned.is_empty() {
            let what = if stranded.is_empty() {
                few(abandoned.iter())
            } else {
                gate::describe(&series.api, &outlook, stranded.into_iter())
            };
            let text = format!("this configuration would stop the resources of held tickets: {what}");
            if !self.force {
                return Err(Stop::refused(
                    RefusalCode::HoldsTickets,
                    text,
                    "revoke them first, or add --force",
                ));
            }
            series.note(text).await;
        }
        if !moved.is_empty() {
            let what = gate::describe(&series.api, &outlook, moved.into_iter());
            series.note(format!("this configuration stops, and moves to another site: {what}")).await;
        }
        Ok(())
    }
}

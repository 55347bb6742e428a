//! Whether a site may have a ticket, by configuration and by what is said about the ticket there (docs/dev/protocol.md, "Attributes").

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::context::Context;
use crate::attributes::{Attribute, Attributes, Date, Occasion, Prerequisite};
use crate::ids::{MemberId, TicketName};
use crate::key::Key;
use sitegate_types::{Boot, Now, Span};

/// A prerequisite, and the attribute that it asks for, if that is set.
type Lack<'c> = (&'c Prerequisite, Option<&'c Attribute>);

impl Context {
    /// What is said about `ticket` at `site`.
    pub(super) fn attributes(&self, ticket: &TicketName, site: MemberId) -> Option<&Arc<Attributes>> {
        if !self.memory.has_attributes() {
            return None;
        }
        self.memory.accepted(&Key::Attributes(ticket.clone(), site))?.value.attributes()
    }

    /// The same at all sites.
    pub(super) fn all_attributes(&self, ticket: &TicketName) -> Vec<(MemberId, Arc<Attributes>)> {
        if !self.memory.has_attributes() {
            return Vec::new();
        }
        let said = |&site| Some((site, Arc::clone(self.attributes(ticket, site)?)));
        self.settings.members.keys().filter_map(said).collect()
    }

    /// What `site` lacks to have `ticket` on that occasion, as far as this member knows.
    pub(super) fn unmet(
        &self,
        now: Now,
        ticket: &TicketName,
        site: MemberId,
        occasion: Occasion,
    ) -> Option<Lack<'_>> {
        let prerequisites = self.settings.prerequisites(ticket);
        // Mostly there are none, and this is asked often.
        let said = if prerequisites.is_empty() { None } else { self.attributes(ticket, site) };
        self.lacking(now, ticket, said.map(|said| &**said), occasion)
    }

    /// The same where `said` is what is said there.
    pub(super) fn lacking<'c>(
        &'c self,
        now: Now,
        ticket: &TicketName,
        said: Option<&'c Attributes>,
        occasion: Occasion,
    ) -> Option<Lack<'c>> {
        let today = self.today(now);
        self.asked(ticket, said, occasion)
            .find(|(prerequisite, attribute)| !prerequisite.is_met(*attribute, today))
    }

    /// When something that is young enough now will have become too old.
    pub(super) fn ages_at(
        &self,
        now: Now,
        ticket: &TicketName,
        site: MemberId,
        occasion: Occasion,
    ) -> Option<Boot> {
        let today = self.today(now)?;
        let said = self.attributes(ticket, site).map(|said| &**said);
        let left = self.asked(ticket, said, occasion).filter_map(|(prerequisite, attribute)| {
            let over = attribute?.at.0.checked_add(prerequisite.max_age?.as_millis())?;
            over.checked_sub(today.0)
        });
        left.min().map(|ms| now.boot.plus(Span::from_millis(ms + 1)))
    }

    /// Whether `site` might take `ticket` over, as far as this member knows.
    pub(super) fn could_take(&self, now: Now, ticket: &TicketName, site: MemberId) -> bool {
        !self.settings.excludes(ticket, site) && self.unmet(now, ticket, site, Occasion::Takeover).is_none()
    }

    fn asked<'c>(
        &'c self,
        ticket: &TicketName,
        said: Option<&'c Attributes>,
        occasion: Occasion,
    ) -> impl Iterator<Item = Lack<'c>> {
        let asked = self.settings.prerequisites(ticket).iter().filter(move |asked| asked.applies(occasion));
        asked.map(move |asked| (asked, said.and_then(|said| said.of.get(&asked.name))))
    }

    fn today(&self, now: Now) -> Option<Date> {
        let Date(began) = self.boot_began?;
        Some(Date(began.saturating_add(now.boot.0 / 1_000_000)))
    }
}

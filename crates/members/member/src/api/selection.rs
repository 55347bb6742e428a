//! Selects tickets for a reply, and splits them into pages.

use std::sync::Arc;

use sitegate_api::TicketFilter;
use sitegate_assess::{Outlook, Snapshot, Ticket};
use sitegate_protocol::{MemberId, TicketName};
use wildmatch::WildMatch;

use super::error::ApiError;
use crate::state::settings::Names;

/// A filter for tickets. Without a condition it selects all.
#[derive(Debug, Default)]
pub(super) struct Selection {
    /// Patterns of which a name must match one; empty for all names.
    names: Vec<WildMatch>,
    /// The required holder. `Some(None)` selects free tickets.
    holder: Option<Option<MemberId>>,
    state: Option<TicketFilter>,
    /// Finds the tickets that need attention for reasons beyond the snapshot.
    outlook: Option<Arc<Outlook>>,
}

/// One page of the selected tickets.
pub(super) struct Page<'s> {
    pub(super) tickets: Vec<(&'s TicketName, &'s Ticket)>,
    /// The last name of this page, if there is another.
    pub(super) more: Option<String>,
}

impl Selection {
    /// Parses a query. `ticket` has comma-separated patterns, with `*` and `?`.
    pub(super) fn parse(
        ticket: Option<&str>,
        holder: Option<&str>,
        state: Option<TicketFilter>,
        names: &Names,
    ) -> Result<Self, ApiError> {
        let holder = match holder {
            None => None,
            Some("none") => Some(None),
            Some(site) => Some(Some(names.id(site).ok_or_else(|| {
                let error = format!("no member is named `{}`", site.escape_debug());
                ApiError::bad_request(error, "use the name of a site, or `none`")
            })?)),
        };
        if let Some(TicketFilter::Other(other)) = &state {
            let error = format!("unknown state `{}`", other.escape_debug());
            return Err(ApiError::bad_request(error, "use `held`, `free`, `paused` or `attention`"));
        }
        let patterns = ticket.into_iter().flat_map(|all| all.split(',')).map(WildMatch::new);
        Ok(Self { names: patterns.collect(), holder, state, outlook: None })
    }

    pub(super) fn with_outlook(self, outlook: Option<Arc<Outlook>>) -> Self {
        Self { outlook, ..self }
    }

    pub(super) fn has(&self, snapshot: &Snapshot, name: &TicketName, ticket: &Ticket) -> bool {
        let holder = snapshot.holder(ticket);
        let stands = match self.state {
            None => true,
            Some(TicketFilter::Other(_)) => false,
            Some(TicketFilter::Held) => holder.is_some(),
            Some(TicketFilter::Free) => holder.is_none(),
            Some(TicketFilter::Paused) => ticket.is_paused(),
            Some(TicketFilter::Attention) => {
                ticket.needs_attention()
                    || snapshot.lost_holder(ticket).is_some()
                    || self
                        .outlook
                        .as_ref()
                        .is_some_and(|outlook| outlook.needs_attention(name, ticket, snapshot))
            }
        };
        stands
            && self.holder.is_none_or(|wanted| wanted == holder)
            && (self.names.is_empty() || self.names.iter().any(|pattern| pattern.matches(name.as_str())))
    }

    /// The selected tickets whose names sort behind `after`: all of them, or the first `limit`.
    pub(super) fn page<'s>(
        &self,
        snapshot: &'s Snapshot,
        after: Option<&TicketName>,
        limit: Option<usize>,
    ) -> Page<'s> {
        let limit = limit.unwrap_or(usize::MAX).max(1);
        let behind = |name: &TicketName| after.is_none_or(|after| name > after);
        let is_shown = |name: &TicketName, ticket: &Ticket| {
            behind(name) && !ticket.is_forgotten() && self.has(snapshot, name, ticket)
        };
        let chosen = snapshot.tickets.into_iter().filter(|(name, ticket)| is_shown(name, ticket));
        let mut tickets: Vec<_> =
            chosen.take(limit.saturating_add(1)).map(|(name, ticket)| (name, &**ticket)).collect();
        let more = tickets.len() > limit;
        tickets.truncate(limit);
        Page { more: tickets.last().filter(|_| more).map(|(name, _)| name.to_string()), tickets }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::example;

    #[test]
    fn patterns_holders_and_pages_choose() {
        let names = Names::of(&example::configuration("paris", ""));
        let snapshot = example::snapshot(&["db", "web/a", "web/b", "web/c"]);
        let chosen = |ticket, holder, after: Option<&str>, limit| {
            let selection = Selection::parse(ticket, holder, None, &names).unwrap();
            let after = after.map(|name| TicketName::new(name).unwrap());
            let page = selection.page(&snapshot, after.as_ref(), limit);
            let names: Vec<String> = page.tickets.iter().map(|(name, _)| name.to_string()).collect();
            (names.join(" "), page.more)
        };
        assert_eq!(chosen(None, None, None, None), ("db web/a web/b web/c".into(), None));
        assert_eq!(chosen(Some("web/*"), None, None, Some(2)), ("web/a web/b".into(), Some("web/b".into())));
        assert_eq!(chosen(Some("web/*"), None, Some("web/b"), Some(2)), ("web/c".into(), None));
        assert_eq!(chosen(Some("db,web/?"), Some("none"), None, None).0, "db web/a web/b web/c");
        assert_eq!(chosen(None, Some("paris"), None, None).0, "");
        assert!(Selection::parse(None, Some("rome"), None, &names).is_err());
        assert!(Selection::parse(None, None, Some("odd".into()), &names).is_err());
    }
}

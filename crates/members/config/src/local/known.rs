//! The tickets that `member.toml` may name.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;
use sitegate_host::diagnostic::{Diagnostic, Diagnostics, Source, Spanned, nearest};
use sitegate_protocol::TicketName;

use crate::formation::Formation;
use crate::names::WrittenTicket;

/// The formation's tickets, and those for which this host has a fence plan. A site gets a ticket's plan and
/// hooks before the formation gets the ticket, and loses them afterwards. Any other name is a typo, which
/// would leave the intended ticket without its hooks.
pub(super) struct KnownTickets<'a> {
    /// `None` accepts every name.
    formation: Option<&'a Formation>,
    fenced: Option<&'a Source>,
    /// Parsed on demand, because the file may be large and is rarely needed.
    plans: OnceCell<Plans>,
}

#[derive(Default, Deserialize)]
struct Plans {
    resource: BTreeMap<String, IgnoredAny>,
}

impl<'a> KnownTickets<'a> {
    pub(super) const fn new(formation: Option<&'a Formation>, fenced: Option<&'a Source>) -> Self {
        Self { formation, fenced, plans: OnceCell::new() }
    }

    /// The ticket that a table is about. Adds a diagnostic if the ticket is unknown.
    pub(super) fn resolve(
        &self,
        written: Spanned<WrittenTicket>,
        source: &Source,
        diagnostics: &mut Diagnostics,
    ) -> TicketName {
        let span = written.span();
        let WrittenTicket(name) = written.into_inner();
        // Each suggestion takes a search through all tickets.
        if let Some(formation) = self.formation.filter(|_| !diagnostics.is_full())
            && !formation.tickets.contains_key(&name)
            && !self.has_plan(&name)
        {
            let hint = match nearest(name.as_str(), formation.tickets.keys().map(TicketName::as_str)) {
                Some(near) => format!("did you mean `{near}`?"),
                None => {
                    format!("add [ticket.{name}] to formation.toml on every member, or remove this table")
                }
            };
            let cause = format!("formation.toml has no ticket `{name}`");
            diagnostics.add(Diagnostic::at(source, span, cause).hint(hint));
        }
        name
    }

    /// Mistakes in `fenced.toml` are left for its own parser.
    fn has_plan(&self, name: &TicketName) -> bool {
        let parse = || self.fenced.and_then(|file| file.with_line_feeds().parse().ok()).unwrap_or_default();
        self.plans.get_or_init(parse).resource.contains_key(name.as_str())
    }
}

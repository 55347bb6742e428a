//! Connects the leases with the tasks that watch their replication.

use std::sync::Arc;

use sitegate_protocol::{Order, TicketName, Token};
use sitegate_sans_io::site::{Line, OrderOutcome};

use super::SiteLoop;
use crate::replication::Context;

impl SiteLoop {
    /// Whether `ticket` has `max-lag`.
    pub(super) fn is_watched(&self, ticket: &TicketName) -> bool {
        self.port
            .shared
            .configuration
            .get()
            .formation
            .tickets
            .get(ticket)
            .is_some_and(|it| it.max_lag.is_some())
    }

    /// Begins to watch a leased ticket that may have replicated data.
    pub(super) fn watch_replication(&mut self, ticket: &TicketName, token: Token) {
        let configuration = self.port.shared.configuration.get();
        let has_hook = configuration.local.tickets.get(ticket).is_some_and(|it| it.in_sync.is_some());
        let is_leased = configuration.formation.tickets.get(ticket).is_some_and(|it| it.manual.is_none());
        if is_leased && (has_hook || self.in_cluster.contains(ticket) || self.is_watched(ticket)) {
            self.watchers.begin(ticket, token, || Context {
                shared: Arc::clone(&self.port.shared),
                handle: self.port.handle.clone(),
                clients: self.port.clients.clone(),
                launchers: self.launchers.clone(),
                started: self.started.clone(),
            });
        }
    }

    /// Holds the end of a planned stop back until the standby's mark is right, because the release follows it.
    pub(super) fn await_mark(&mut self, line: Line, order: Order, answer: OrderOutcome) {
        if let Order::Stop(ticket, _) = &order
            && let Some(marked) = self.watchers.after_stop(ticket).filter(|_| self.is_watched(ticket))
        {
            let stopped = self.stopped.0.clone();
            tokio::spawn(async move {
                marked.await;
                stopped.send((line, order, answer))
            });
        } else {
            self.answered(line, order, answer);
        }
    }
}

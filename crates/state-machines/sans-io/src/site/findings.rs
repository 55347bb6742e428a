//! The findings of the fence daemon and of the site itself that change the site's behaviour.

use sitegate_protocol::{Event, NoReceipt, Reviews, Table, TicketName, Token};

/// A finding that the site acts on.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SiteFault {
    /// The fence daemon could not arm any ticket.
    CannotArm,
    /// A stop has failed, and the host is about to be reset.
    ResetDue,
    /// A start of the ticket would fail.
    NotReady(TicketName),
    /// The last start of the ticket has failed.
    StartFailed(TicketName),
    /// A failed stop of the ticket has reset this host.
    ResetHost(TicketName),
    /// A fence of the ticket would end without a receipt.
    NoReceipt(TicketName, NoReceipt),
    /// The cluster manager leaves the service to an operator, so the site does too.
    Maintenance(TicketName),
    /// The fence of this token lacks only a proof that will not come: a silent node's, or a stored receipt.
    AwaitsExpiry(TicketName, Token),
    /// The service has been down for its `failover-after`.
    FailoverDue(TicketName, Token),
    /// The service has crashed, and a failover would lose data.
    RestartDue(TicketName, Token),
}

/// A service that is down under this token, for long enough to act.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Due {
    pub(super) token: Token,
    pub(super) restarts_here: bool,
}

impl Due {
    pub(super) fn event(self, ticket: TicketName) -> Event {
        if self.restarts_here {
            Event::Crashed(ticket, self.token)
        } else {
            Event::Unhealthy(ticket, self.token)
        }
    }
}

/// Sorts `findings` into the protocol's part, and the failovers that are due.
pub(super) fn sort(findings: impl IntoIterator<Item = SiteFault>) -> (Reviews, Table<TicketName, Due>) {
    let mut reviews = Reviews::default();
    let mut failovers = Table::default();
    for finding in findings {
        match finding {
            SiteFault::CannotArm => reviews.cannot_arm = true,
            SiteFault::ResetDue => reviews.is_reset_due = true,
            SiteFault::NotReady(ticket) => reviews.tickets.or_default(ticket).is_unready = true,
            SiteFault::StartFailed(ticket) => reviews.tickets.or_default(ticket).has_failed_start = true,
            SiteFault::ResetHost(ticket) => reviews.tickets.or_default(ticket).has_reset_host = true,
            SiteFault::NoReceipt(ticket, why) => {
                let known = &mut reviews.tickets.or_default(ticket).no_receipt;
                *known = Some(known.map_or(why, |known| known.min(why)));
            }
            SiteFault::Maintenance(ticket) => reviews.tickets.or_default(ticket).is_in_maintenance = true,
            SiteFault::AwaitsExpiry(ticket, token) => {
                reviews.tickets.or_default(ticket).awaits_expiry = Some(token);
            }
            SiteFault::FailoverDue(ticket, token) => {
                failovers.insert(ticket, Due { token, restarts_here: false });
            }
            SiteFault::RestartDue(ticket, token) => {
                failovers.insert(ticket, Due { token, restarts_here: true });
            }
        }
    }
    (reviews, failovers)
}

//! The services that are starting here. One with a health check is starting until that check first passes.

use std::collections::BTreeMap;
use std::time::Duration;

use sitegate_config::Check;
use sitegate_protocol::{TicketName, Token};
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Starting(BTreeMap<TicketName, Start>);

#[derive(Debug)]
struct Start {
    token: Token,
    began: Instant,
    /// Whether the start follows an acquisition. Others may find the service running, and are not measured.
    is_first: bool,
    /// Set once the hook has succeeded.
    serves_by: Option<Instant>,
}

impl Starting {
    /// The `start` hook is requested.
    pub(super) fn begin(&mut self, ticket: &TicketName, token: Token, is_first: bool, now: Instant) {
        self.0.insert(ticket.clone(), Start { token, began: now, is_first, serves_by: None });
    }

    /// The hook has succeeded, or there is none. The service has the rest of the hook's `within` to pass its `check`, but
    /// no less time than a running one has to fail it.
    pub(super) fn await_check(
        &mut self,
        ticket: &TicketName,
        token: Token,
        check: &Check,
        within: Duration,
        now: Instant,
    ) {
        if self.0.get(ticket).is_none_or(|it| it.token != token) {
            self.begin(ticket, token, false, now);
        }
        let least = now + check.every.saturating_mul(check.failures.get()).min(Duration::from_hours(24));
        self.0.entry(ticket.clone()).and_modify(|it| it.serves_by = Some(least.max(it.began + within)));
    }

    /// Until when the check of `ticket` may fail, if the service is starting.
    pub(super) fn serves_by(&self, ticket: &TicketName, token: Token) -> Option<Instant> {
        self.0.get(ticket).filter(|it| it.token == token)?.serves_by
    }

    /// Ends a start, and returns its length if it is measured.
    pub(super) fn end(&mut self, ticket: &TicketName, now: Instant) -> Option<Duration> {
        self.0.remove(ticket).filter(|it| it.is_first).map(|it| now - it.began)
    }
}

#[cfg(test)]
mod tests {
    use sitegate_config::Hook;

    use super::*;

    #[test]
    fn a_service_has_the_rest_of_its_start_but_no_less_than_its_failures() {
        let (db, began, seconds) = (TicketName::new("db").unwrap(), Instant::now(), Duration::from_secs);
        let hook = Hook { command: Vec::new(), user: None, within: seconds(5) };
        let check = Check { hook, every: seconds(10), failures: 3.try_into().unwrap() };
        for (within, expected) in [(120, 120), (10, 34)] {
            let mut starting = Starting::default();
            starting.begin(&db, Token(1), true, began);
            assert_eq!(starting.serves_by(&db, Token(1)), None);
            starting.await_check(&db, Token(1), &check, seconds(within), began + seconds(4));
            assert_eq!(starting.serves_by(&db, Token(1)), Some(began + seconds(expected)));
            assert_eq!(starting.end(&db, began + seconds(9)), Some(seconds(9)));
        }
    }
}

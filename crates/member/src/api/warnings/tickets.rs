//! Troubles with tickets: each is said once, with the first names. Looks at single tickets only where the counts say that there is
//! trouble.

use sitegate_api::MemberStatus;
use sitegate_host::few::few;
use sitegate_protocol::{MemberId, Takeover, TicketName};

use crate::api::state::Observed;
use crate::snapshot::Ticket;

pub(super) fn troubles(observed: &Observed, members: &[MemberStatus]) -> Vec<String> {
    let counts = &observed.snapshot.counts;
    let mut troubles = Vec::new();
    if counts.here > 0 && !observed.snapshot.view.fence_up {
        let token = |ticket: &Ticket| ticket.view.local.as_ref().and_then(|local| local.token);
        let label = |name: &TicketName, ticket: &Ticket| match token(ticket) {
            Some(token) => format!("{name} (token {token})"),
            None => name.to_string(),
        };
        let what = named(observed, Ticket::may_run_here, label);
        let them = if counts.here == 1 { "it" } else { "them" };
        troubles.push(format!(
            "{what} MAY RUN HERE with nothing to fence {them}: sitegate-fenced does not answer; start it"
        ));
    }
    if counts.failing > 0 {
        let what = named(observed, |ticket| ticket.failing, |name, _| name.to_string());
        let of = if counts.failing == 1 { format!(" {what}") } else { String::new() };
        troubles
            .push(format!("FENCING FAILS: {what} may still run here; `sitegate fence history{of}` says why"));
    }
    if counts.twice > 0 {
        let what = named(observed, Ticket::is_held_twice, |name, _| name.to_string());
        troubles.push(format!(
            "GRANTED TWICE: several sites hold {what}. `sitegate explain` says which; have one go on: `sitegate revoke TICKET --site` each other"
        ));
    }
    troubles.extend(
        members.iter().filter(|member| !member.reachable).filter_map(|lost| unconfirmed(observed, lost)),
    );
    troubles
}

/// What nobody takes over before somebody vouches that nothing of it runs at the site that is `lost`.
fn unconfirmed(observed: &Observed, lost: &MemberStatus) -> Option<String> {
    let site = MemberId::new(lost.id)?;
    observed.snapshot.counts.confirmed.get(&site).filter(|count| **count > 0)?;
    let waits = |ticket: &Ticket| {
        let held = ticket.view.ownership.held();
        let guard = ticket.view.guard.as_ref();
        held.is_some_and(|t| t.site == site && t.takeover == Takeover::Confirmed)
            && guard.and_then(|guard| observed.snapshot.view.remaining(guard, observed.now)).is_none()
    };
    let what = named(observed, waits, |name, _| name.to_string());
    (!what.is_empty()).then(|| {
        format!(
            "NOBODY TAKES OVER {what}: {0} is lost, and takeover is `confirmed`. Its fence receipt is awaited; if you know \
             that nothing of it runs there, `sitegate attest-dead {0}`",
            lost.name
        )
    })
}

/// The tickets of which `is` holds.
fn named(
    observed: &Observed,
    is: impl Fn(&Ticket) -> bool,
    label: impl Fn(&TicketName, &Ticket) -> String,
) -> String {
    let all = observed.snapshot.tickets.into_iter().filter(|(_, ticket)| is(ticket));
    few(all.map(|(name, ticket)| label(name, ticket)))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use sitegate_protocol::{GuardView, Ownership, Span, Tenancy, TicketView};

    use super::*;
    use crate::example::{self, member_status};

    fn seen(tickets: &[&str], view: &TicketView, failing: bool) -> Observed {
        let mut snapshot = example::snapshot(&[]);
        for ticket in tickets {
            snapshot.put(&TicketName::new(ticket).unwrap(), view.clone(), failing);
        }
        Observed { snapshot: Arc::new(snapshot), now: example::now(100) }
    }

    #[test]
    fn a_confirmed_takeover_that_waits_is_said() {
        let held = |takeover| TicketView {
            ownership: Ownership::Held(Tenancy { takeover, ..example::tenancy() }),
            ..example::ticket_view()
        };
        let confirmed = held(Takeover::Confirmed);
        let lost = [MemberStatus { reachable: false, ..member_status("paris") }];
        let said = troubles(&seen(&["db"], &confirmed, false), &lost);
        assert!(said.len() == 1 && said[0].starts_with("NOBODY TAKES OVER db: paris is lost"), "{said:?}");
        let many = troubles(&seen(&["a", "b", "c", "d", "e"], &confirmed, false), &lost);
        assert!(many[0].contains("a, b, c and 2 more: paris"), "{many:?}");

        let Tenancy { site, token, .. } = example::tenancy();
        let guard = GuardView {
            holder: site,
            token,
            span: Span::from_secs(9),
            arrival: example::now(99),
            supported: true,
        };
        let guarded = TicketView { guard: Some(guard), ..confirmed.clone() };
        let elsewhere = [MemberStatus { reachable: false, id: 2, ..member_status("lyon") }];
        assert_eq!(troubles(&seen(&["db"], &guarded, false), &lost), [""; 0]);
        assert_eq!(troubles(&seen(&["db"], &held(Takeover::Timed), false), &lost), [""; 0]);
        assert_eq!(troubles(&seen(&["db"], &confirmed, false), &elsewhere), [""; 0]);
        assert_eq!(troubles(&seen(&["db"], &confirmed, false), &[member_status("paris")]), [""; 0]);
    }

    #[test]
    fn fencing_that_fails_is_said_once_for_all() {
        let said = |tickets| troubles(&seen(tickets, &example::ticket_view(), true), &[]);
        assert_eq!(
            said(&["db"]),
            ["FENCING FAILS: db may still run here; `sitegate fence history db` says why"]
        );
        assert_eq!(
            said(&["a", "b", "c", "d"]),
            ["FENCING FAILS: a, b, c and 1 more may still run here; `sitegate fence history` says why"]
        );
    }
}

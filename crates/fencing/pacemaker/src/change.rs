//! Writes to the CIB. One write carries any number of changes, on the condition that no other write of
//! sitegate has come since the state that they were decided on.
//!
//! So a late fence never touches a later lease. A revoke also records the token up to which it holds
//! (`sitegate-revoked`), so a grant that was in flight when a fence began cannot take effect after it.

use sitegate_fence_client::wire::{Name, Token};
use sitegate_mutant::planted;

use crate::cib::{ARMED, TicketState};
use crate::gates::Gates;

/// The advice for a CIB with a higher token. The tokens of one formation only grow, so that is left over from
/// another.
const CLEAN_UP: &str =
    "if that token is from another formation, clear it with `crm_ticket --ticket NAME --cleanup --force`";

/// Withdraws [`What::Settle`]. A merge cannot delete an attribute.
const UNSETTLED: &str = "sitegate-settled=\"no\"";

/// A change of one ticket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) ticket: Name,
    pub(crate) token: Token,
    pub(crate) what: What,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum What {
    /// Grants the ticket to this site. With `again`, only if the cluster has forgotten the grant.
    Grant { owner: String, node: String, expires: u64, gates: Gates, again: bool },
    /// Records the lease's new end, in Unix seconds, and the resources that the ticket gates.
    Renew { node: String, expires: u64, gates: Gates },
    /// Records that a node keeps the ticket's deadline.
    Armed { node: String },
    /// Puts the ticket on standby, so that Pacemaker stops its resources gracefully, whatever the loss
    /// policy.
    Standby,
    /// Revokes the ticket, up to the token.
    Revoke,
    /// Records that the end of the grant with this `last-granted` is [settled](crate::settle).
    Settle(u64),
    /// Both [`Revoke`](Self::Revoke) and [`Settle`](Self::Settle).
    Stopped(u64),
}

impl Change {
    /// Whether there is nothing left to write: a revoke that holds already.
    pub(crate) fn is_done(&self, state: Option<&TicketState>) -> bool {
        let is_revoked =
            |state: &TicketState| !state.granted && state.revoked.is_some_and(|up_to| up_to >= self.token.0);
        self.revokes() && state.is_some_and(is_revoked)
    }

    /// Why the change must no longer be written, if so.
    pub(crate) fn overtaken(&self, state: Option<&TicketState>) -> Option<String> {
        let state = state?;
        let TicketState { granted, token, revoked, .. } = state;
        let ticket = &self.ticket;
        let mine = self.token.0;
        if matches!(self.what, What::Grant { again: true, .. }) && !state.lacks(mine) {
            return Some(format!("ticket {ticket} is back in the CIB"));
        }
        let later = token.filter(|token| *token > mine && (*granted || self.grants()));
        if let Some(later) = later.filter(|_| !planted!(LaterTenureRevoked)) {
            return Some(if *granted {
                format!("ticket {ticket} is granted under the later token {later}")
            } else {
                format!("the CIB records ticket {ticket} under the later token {later}: {CLEAN_UP}")
            });
        }
        let revoked =
            revoked.filter(|revoked| self.grants() && *revoked >= mine && !planted!(RevokedGrantWritten))?;
        Some(format!("ticket {ticket} is revoked up to token {revoked}: {CLEAN_UP}"))
    }

    /// About how many bytes the change takes in a write.
    pub(crate) fn bytes(&self) -> usize {
        self.state(0, "").len()
    }

    fn revokes(&self) -> bool {
        matches!(self.what, What::Revoke | What::Stopped(_))
    }

    fn grants(&self) -> bool {
        matches!(self.what, What::Grant { .. } | What::Renew { .. } | What::Armed { .. })
    }

    fn state(&self, now: u64, cfg_name: &str) -> String {
        let ticket = &self.ticket;
        let token = self.token;
        let revoked = || format!("granted=\"false\" standby=\"false\" sitegate-revoked=\"{token}\"");
        let settled = |grant| format!("sitegate-settled=\"{grant}\"");
        let attributes = match &self.what {
            What::Grant { owner, node, expires, gates, .. } => format!(
                "granted=\"true\" standby=\"false\" last-granted=\"{now}\" owner=\"{owner}\" expires=\"{expires}\" term=\"{token}\" \
                 booth-cfg-name=\"{cfg_name}\" sitegate-node=\"{node}\" sitegate-token=\"{token}\" sitegate-gates=\"{gates}\" {UNSETTLED}"
            ),
            What::Renew { node, expires, gates } => {
                format!("expires=\"{expires}\" sitegate-node=\"{node}\" sitegate-gates=\"{gates}\"")
            }
            What::Armed { node } => format!("{ARMED}{node}=\"{token}\""),
            What::Standby => format!("standby=\"true\" {UNSETTLED}"),
            What::Revoke => format!("{} {UNSETTLED}", revoked()),
            What::Settle(grant) => settled(grant),
            What::Stopped(grant) => format!("{} {}", revoked(), settled(grant)),
        };
        format!("<ticket_state id=\"{ticket}\" {attributes}/>")
    }
}

/// An XPath that matches the CIB only while its tickets are as they were read, and the XML to merge into it.
/// `read` is the mark of the previous write, and `mark` that of this one. A revoke raises the epoch, or a
/// half of a split cluster with more writes would bring the grant back when the halves rejoin.
///
/// The new epoch is spelt out, on the condition that `epoch` is still current: `epoch++` is score arithmetic,
/// which stops at 1 000 000.
pub(crate) fn write(
    changes: &[Change],
    read: Option<&str>,
    epoch: u64,
    mark: &str,
    now: u64,
    cfg_name: &str,
) -> (String, String) {
    let mut xpath = match read {
        Some(read) => format!("/cib[status/tickets/@sitegate-write='{read}']"),
        None => "/cib[not(status/tickets/@sitegate-write)]".to_owned(),
    };
    let revokes = changes.iter().any(Change::revokes);
    let epoch = if revokes && !planted!(GrantReturns) {
        xpath = format!("{xpath}[@epoch={epoch}]");
        format!(" epoch=\"{}\"", epoch.saturating_add(1))
    } else {
        String::new()
    };
    let states: String = changes.iter().map(|change| change.state(now, cfg_name)).collect();
    let xml =
        format!("<cib{epoch}><status><tickets sitegate-write=\"{mark}\">{states}</tickets></status></cib>");
    (xpath, xml)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(ticket: &str, token: u64, what: What) -> Change {
        Change { ticket: Name::new(ticket).unwrap(), token: Token(token), what }
    }

    fn grant() -> What {
        What::Grant {
            owner: "paris".to_owned(),
            node: "paris1".to_owned(),
            expires: 70,
            gates: Gates::parse("db"),
            again: false,
        }
    }

    #[test]
    fn many_changes_are_one_write_on_one_condition() {
        let (xpath, xml) = write(
            &[change("a", 7, What::Revoke), change("b", 9, grant())],
            Some("5-1"),
            1_000_005,
            "5-2",
            50,
            "geo",
        );
        assert_eq!(xpath, "/cib[status/tickets/@sitegate-write='5-1'][@epoch=1000005]");
        let document = crate::xml::document(&xml, 100).unwrap();
        assert_eq!(document.root_element().attribute("epoch"), Some("1000006"));
        let states: Vec<_> =
            document.descendants().filter(|node| node.has_tag_name("ticket_state")).collect();
        assert_eq!(states[0].attribute("granted"), Some("false"));
        assert_eq!(states[1].attribute("booth-cfg-name"), Some("geo"));
        assert_eq!(
            (states[1].attribute("sitegate-gates"), states[1].attribute("last-granted")),
            (Some("db"), Some("50"))
        );
        let (xpath, xml) = write(&[change("b", 9, grant())], None, 3, "5-1", 50, "geo");
        assert!(xpath.contains("not(") && !xpath.contains("epoch") && !xml.contains("epoch"));
    }

    #[test]
    fn changes_spare_later_tokens_and_no_grant_follows_its_revoke() {
        let state = |token, revoked| TicketState { granted: true, token, revoked, ..TicketState::default() };
        for (what, mine, state, overtaken) in [
            (What::Revoke, 7, state(Some(7), None), false),
            (What::Revoke, 7, state(Some(8), None), true),
            (What::Revoke, 7, state(None, Some(9)), false),
            (grant(), 7, state(Some(5), Some(5)), false),
            (grant(), 7, state(Some(5), Some(7)), true),
        ] {
            let change = change("a", mine, what);
            assert_eq!(change.overtaken(Some(&state)).is_some(), overtaken, "{change:?} {state:?}");
        }
        assert_eq!(change("a", 7, grant()).overtaken(None), None);
    }

    #[test]
    fn only_a_ticket_that_the_cib_has_lost_is_granted_again() {
        let What::Grant { owner, node, expires, gates, .. } = grant() else { unreachable!() };
        let again = change("a", 7, What::Grant { owner, node, expires, gates, again: true });
        let blank = TicketState { armed: [("paris2".to_owned(), 7)].into(), ..TicketState::default() };
        assert_eq!(again.overtaken(None), None);
        assert_eq!(again.overtaken(Some(&blank)), None);
        let restored = TicketState { token: Some(5), revoked: Some(5), ..TicketState::default() };
        assert_eq!(again.overtaken(Some(&restored)), None);
        // The ticket is on standby, or was revoked by hand.
        for state in [
            TicketState { standby: true, ..TicketState::default() },
            TicketState { token: Some(7), ..TicketState::default() },
        ] {
            assert!(again.overtaken(Some(&state)).is_some(), "{state:?}");
        }
    }

    #[test]
    fn tokens_of_another_formation_bar_no_revoke() {
        let old = TicketState { token: Some(5000), revoked: Some(5000), ..TicketState::default() };
        assert!(change("a", 7, What::Revoke).is_done(Some(&old)));
        assert!(change("a", 7, grant()).overtaken(Some(&old)).unwrap().contains("--cleanup"));
        let granted = TicketState { granted: true, ..old };
        assert!(!change("a", 7, What::Revoke).is_done(Some(&granted)));
        assert!(change("a", 7, What::Revoke).overtaken(Some(&granted)).is_some());
    }
}

//! When a busy cluster can no longer start the resources of a withheld ticket (docs/dev/internals.md, "The proof").
//!
//! A transition that was computed before the ticket was withheld may have a start left. The change aborts that
//! transition, so that no further action of it begins, but only once the DC's controller has read the change. The end of
//! a grant is *settled* when that is known.

use std::collections::BTreeSet;
use std::time::Duration;

use sitegate_fence_client::wire::Name;
use tokio::time::Instant;

use crate::cib::TicketState;
use crate::gates::{GatedState, Gates};
use crate::proof::{Scope, is_proven_if};
use crate::view::View;

/// The evidence from the views since a ticket was withheld.
#[derive(Debug, Default)]
pub(crate) struct Settling {
    /// An idle DC has no transition left.
    was_idle: bool,
    /// The exclusive resources that still had their state. The controller reads the CIB's changes in order, so it has
    /// aborted before it learns of their stop, for which any start would wait.
    seen: BTreeSet<String>,
    /// Since when the proof has lacked only the record.
    proven_since: Option<Instant>,
}

impl Settling {
    /// Takes the next view. Returns whether the evidence has completed the proof for `patience`, in which most clusters
    /// become idle and need no record.
    pub(crate) fn proves(
        &mut self,
        (now, patience): (Instant, Duration),
        view: &View,
        (ticket, gates): (&Name, &Gates),
        scope: Scope,
    ) -> bool {
        if !view.cib.tickets.get(ticket.as_str()).is_some_and(TicketState::is_withheld) {
            *self = Self::default();
            return false;
        }
        self.was_idle |= view.busy.is_none();
        let seen = gates.primitives.iter().filter(|(id, gate)| has_exclusively(view, id, **gate));
        self.seen.extend(seen.map(|(id, _)| id.clone()));
        let is_settled = self.was_idle || gates.primitives.keys().all(|id| self.seen.contains(id));
        let holds =
            is_settled && view.busy.is_some() && is_proven_if(true, view, ticket, gates, scope).is_ok();
        self.proven_since = holds.then(|| self.proven_since.unwrap_or(now));
        self.proven_since.is_some_and(|since| now >= since + patience)
    }
}

/// Whether `id` has `state` on a live node, and no other node can get it before that one has left it. A start or
/// promotion that is under way does not count: an election can erase its record, which then looks like a stop.
fn has_exclusively(view: &View, id: &str, state: GatedState) -> bool {
    let is_live = |name: &str| view.members.iter().any(|it| it.name == name && it.online && !it.unclean);
    let mut histories =
        view.cib.nodes.iter().filter(|node| is_live(&node.name)).flat_map(|node| node.history_of(id));
    view.cib.exclusive.get(id) == Some(&state)
        && histories.any(|history| {
            history.state == Some(state) && !matches!(history.pending.as_deref(), Some("start" | "promote"))
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{running, stopped, ticket};

    const STARTED: &str = "operation='start' call-id='5' rc-code='0' op-status='0'";

    /// Whether the views prove the stop of `db`. Each letter is a view: `r` runs, `s` stopped, `i` stopped and idle,
    /// `g` runs and is granted, `c` has no history after a cleanup.
    fn proves(views: &str, is_exclusive: bool) -> bool {
        let mut settling = Settling::default();
        let mut take = |letter: char| {
            let (mut view, gates) = if "rg".contains(letter) { running() } else { stopped() };
            view.cib.tickets.entry("T".to_owned()).or_default().granted = letter == 'g';
            view.cib.exclusive.extend(is_exclusive.then(|| ("db".to_owned(), GatedState::Running)));
            view.busy = (letter != 'i').then(String::new);
            view.cib.nodes[1].history.retain(|_| letter != 'c');
            settling.proves((Instant::now(), Duration::ZERO), &view, (&ticket(), &gates), Scope::Cluster)
        };
        views.chars().fold(false, |_, letter| take(letter))
    }

    #[test]
    fn busy_cluster_proves_a_stop_only_after_the_old_transition_is_known_to_be_over() {
        assert!(proves("rs", true) && proves("is", false));
        for views in ["s", "r", "gs", "rgs", "igs", "rc"] {
            assert!(!proves(views, true), "{views}");
        }
        assert!(!proves("rs", false));
    }

    #[test]
    fn promotion_whose_record_an_election_has_erased_proves_nothing() {
        let view = |operation: &str| {
            let node = |name: &str, operation: &str| {
                format!(
                    "<node_state uname='{name}' crmd='online' join='member'><lrm_resource id='db'>\
                     <lrm_rsc_op interval='0' {operation}/></lrm_resource></node_state>"
                )
            };
            let cib = crate::cib::Cib::parse(&format!(
                "<cib have-quorum='1'><configuration><resources><master id='c'><primitive id='db'/></master></resources><constraints>\
                 <rsc_ticket ticket='T' rsc='c' rsc-role='Promoted'/></constraints></configuration><status>{}{}\
                 <tickets><ticket_state id='T' granted='false' last-granted='1'/></tickets></status></cib>",
                node("paris1", operation),
                node("paris2", STARTED)
            ));
            let mut view = View { cib: cib.unwrap(), busy: Some(String::new()), ..running().0 };
            view.resources[0].role = "Unpromoted".to_owned();
            view
        };
        let proves = |first: &str| {
            let (mut settling, gates) = (Settling::default(), Gates::parse("db:promoted"));
            let mut take = |view| {
                settling.proves((Instant::now(), Duration::ZERO), &view, (&ticket(), &gates), Scope::Cluster)
            };
            !take(view(first)) && take(view(STARTED))
        };
        assert!(!proves("operation='promote' call-id='-1' rc-code='193' op-status='-1'"));
        assert!(proves("operation='demote' call-id='-1' rc-code='193' op-status='-1'"));
    }
}

//! The driver `pacemaker`: takes a ticket away in the cluster's CIB, and has succeeded when all that Pacemaker knows proves that nothing
//! that it gates runs any more.

use std::time::Duration;

use sitegate_fence_client::status::Found;
use sitegate_fence_client::wire::{Name, Reason};

use super::configured::Configured;
use super::driver::{Attempt, BoxFuture, Driver, Host, found};
use super::keys::keys;
use crate::config::check::Check;
use crate::config::spans::LevelSpans;
use crate::pacemaker::{Errand, ProofRules};
use crate::verb::Verb;

/// Which ticket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pacemaker {
    /// Its name in Pacemaker.
    pub ticket: Name,
    /// Whether the resources' agents on this node are asked too.
    pub probe: bool,
    /// Whether the ticket counts as fenced if it gates no resource.
    pub allow_empty: bool,
}

keys! {
    "ticket" => ticket: Name,
    "probe" => probe: bool,
    "allow-empty" => allow_empty: bool,
}

impl Configured for Pacemaker {
    type Keys = Keys;

    fn configure(
        keys: Keys,
        within: Option<Duration>,
        level: &mut LevelSpans,
        check: &mut Check<'_>,
    ) -> Option<(Self, Duration)> {
        let (Some(ticket), Some(within)) = (keys.ticket, within) else {
            let hint = "write { driver = \"pacemaker\", ticket = \"TICKET\", within = \"20s\" }";
            check.problem(level.whole.clone(), "driver \"pacemaker\" needs `ticket` and `within`", hint);
            return None;
        };
        let probe = keys.probe.is_some_and(|probe| *probe.get_ref());
        let allow_empty = keys.allow_empty.is_some_and(|allow| *allow.get_ref());
        Some((Self { ticket: ticket.into_inner(), probe, allow_empty }, within))
    }
}

impl Driver for Pacemaker {
    fn programs_at_once(&self) -> usize {
        0
    }

    fn test(&self, attempt: Attempt, _armed: bool) -> BoxFuture<'_, Found> {
        Box::pin(async move { found(self.ask(Verb::Test, attempt).await) })
    }

    fn fence(&self, attempt: Attempt, _host: Host<'_>) -> BoxFuture<'static, Result<String, String>> {
        let pacemaker = self.clone();
        Box::pin(async move { pacemaker.ask(Verb::Fence, attempt).await })
    }
}

impl Pacemaker {
    async fn ask(&self, verb: Verb, attempt: Attempt) -> Result<String, String> {
        let Attempt { resource, token, within, environment, cluster, cancel, .. } = attempt;
        let (ticket, stray) = (self.ticket.clone(), environment.reason == Reason::stray());
        let errand = Errand {
            verb,
            resource,
            ticket,
            token,
            site: environment.site,
            within,
            rules: ProofRules { probe: self.probe, allow_empty: self.allow_empty },
            stray,
        };
        Ok(cluster.carry_out(errand, cancel).await?.said().to_owned())
    }
}

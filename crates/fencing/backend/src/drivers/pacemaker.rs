//! The keys of the back end `pacemaker`, which the package `sitegate-pacemaker` implements.

use std::time::Duration;

use sitegate_fence_client::wire::Name;
use sitegate_host::diagnostic::{Period, Spanned};

use crate::{Descriptor, HookSyntax, Keys, Reach, Reported, Settings};

/// A ticket in Pacemaker, and what counts as proof that its resources have stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pacemaker {
    /// The ticket's name in Pacemaker.
    pub ticket: Name,
    /// Whether the resources' agents on this node are asked too.
    pub probe: bool,
    /// Whether the ticket counts as fenced if it gates no resource.
    pub allow_empty: bool,
    /// The longest stop that the level accepts without a warning; `None` if it was not derived from the cluster.
    pub stop_time: Option<Duration>,
    /// The level's limit; zero in a hook.
    pub within: Duration,
}

impl Pacemaker {
    /// The limit of a `start` without `within`. It ends earlier unless Pacemaker is at work.
    pub const START_WITHIN_MAX: Duration = Duration::from_hours(24);
    /// A level of this length is enough, whatever the cluster's timeouts. Every failover waits for it, and most stops take seconds.
    pub const WITHIN_ENOUGH: Duration = Duration::from_secs(60);
}

impl Settings for Pacemaker {
    const DESCRIPTOR: Descriptor = Descriptor {
        hook: Some(HookSyntax { key: "pacemaker", example: "\"TICKET\"" }),
        start_within: Some(Self::START_WITHIN_MAX),
        is_tested_regularly: true,
        has_facts: true,
        reach: Reach::Cluster,
        public_keys: "pacemaker ticket probe allow-empty stop-time",
        ..Descriptor::new("pacemaker", &["ticket", "probe", "allow-empty", "stop-time"])
    };

    fn level(keys: &mut Keys<'_>, within: Option<Duration>) -> Result<(Self, Duration), Reported> {
        let (Some(ticket), Some(within)) = (keys.get("ticket")?, within) else {
            let hint = "write { driver = \"pacemaker\", ticket = \"TICKET\", within = \"20s\" }";
            return Err(keys.refuse("driver \"pacemaker\" needs `ticket` and `within`", hint));
        };
        let probe = keys.get("probe")?.is_some_and(Spanned::into_inner);
        let allow_empty = keys.get("allow-empty")?.is_some_and(Spanned::into_inner);
        let stop_time = keys.get::<Period>("stop-time")?.map(|it| it.into_inner().get().max(within));
        let stop_time = stop_time.map(|time| if within < Self::WITHIN_ENOUGH { time } else { Duration::MAX });
        Ok((Self { ticket: ticket.into_inner(), probe, allow_empty, stop_time, within }, within))
    }

    fn hook(keys: &mut Keys<'_>) -> Result<Self, Reported> {
        Ok(Self {
            ticket: keys.require("pacemaker")?.into_inner(),
            probe: false,
            allow_empty: false,
            stop_time: None,
            within: Duration::ZERO,
        })
    }

    fn subject(&self) -> String {
        format!("ticket {}", self.ticket)
    }

    fn level_example(&self) -> String {
        format!("driver = \"pacemaker\", ticket = \"{}\", within = \"20s\"", self.ticket)
    }

    fn cluster_ticket(&self) -> Option<&Name> {
        Some(&self.ticket)
    }
}

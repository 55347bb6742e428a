//! A site's fence daemon in the explorer: the real deadman with a modelled disk, runtime directory and
//! resource.

use std::collections::BTreeMap;

use sitegate_deadman::{Leases, Record, RunId};
use sitegate_protocol::{Deadline, FenceReport, Now, Token};
use sitegate_sans_io::FencePump;
use sitegate_types::Name;

use crate::fence_request::{Asked, SITE_PUMP};
use crate::fenced::reports;
use crate::script::db;

/// The fencing state of one machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Site {
    pub(super) pump: Option<FencePump<Asked>>,
    /// The records on disk.
    pub(super) records: BTreeMap<Name, Record>,
    /// The leases published in /run during this boot.
    pub(super) leases: Leases,
    /// The token under which the resource is actually running.
    pub(crate) running: Option<Token>,
    /// The kill in progress, and the last tick in which it may still run.
    pub(super) kill: Option<(RunId, u16)>,
    /// The fence daemon's latest right to run the resource.
    pub(crate) hold: Option<Hold>,
}

/// A site's right to run the ticket's resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Hold {
    pub(crate) token: Token,
    pub(crate) deadline: Deadline,
    /// Whether the resource has certainly stopped under this right.
    pub(crate) over: bool,
}

impl Site {
    pub(crate) fn reports(&self) -> Vec<FenceReport> {
        self.pump.as_ref().map(FencePump::deadman).map(reports).unwrap_or_default()
    }

    /// Closes the connection after the member's process has ended. Pending requests get no reply.
    pub(super) fn hang_up(&mut self) {
        if let Some(pump) = &mut self.pump {
            pump.gone(SITE_PUMP);
        }
    }

    /// The newest receipt on disk.
    pub(crate) fn receipt(&self) -> Option<Token> {
        let record = self.records.get(&db())?;
        record.receipt.as_ref().map(|receipt| receipt.token)
    }

    /// Stops the resource for good. The other members do not know that, and still wait for A.
    pub(crate) fn power_off(&mut self, now: Now) {
        if let Some(hold) = &mut self.hold {
            hold.deadline = hold.deadline.earlier(Deadline { boot: now.boot, raw: now.raw });
        }
        self.pump = None;
        self.leases.clear();
        self.running = None;
        self.kill = None;
    }
}

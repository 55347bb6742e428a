//! The fence daemon of a site, around the real deadman: its disk, its runtime directory, and what runs under it.

use std::collections::BTreeMap;

use sitegate_deadman::{Leases, Record, RunId};
use sitegate_protocol::{Deadline, FenceReport, Now, Token};
use sitegate_sans_io::FencePump;
use sitegate_types::Name;

use crate::fence_request::{Asked, SITE_PUMP};
use crate::fenced::reports;
use crate::script::db;

/// What belongs to fencing on one machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Site {
    pub(super) pump: Option<FencePump<Asked>>,
    /// Durable.
    pub(super) records: BTreeMap<Name, Record>,
    /// In /run, of this boot.
    pub(super) leases: Leases,
    /// What runs in truth.
    pub(crate) running: Option<Token>,
    /// A kill that is under way, and the last tick at which it may be.
    pub(super) kill: Option<(RunId, u16)>,
    /// The right to run, as the fence daemon last had it.
    pub(crate) hold: Option<Hold>,
}

/// A site's right to run the ticket's resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Hold {
    pub(crate) token: Token,
    pub(crate) deadline: Deadline,
    /// Whether nothing runs under it any more, for certain.
    pub(crate) over: bool,
}

impl Site {
    pub(crate) fn reports(&self) -> Vec<FenceReport> {
        self.pump.as_ref().map(FencePump::deadman).map(reports).unwrap_or_default()
    }

    /// The member's process has ended: nobody is answered any more.
    pub(super) fn hang_up(&mut self) {
        if let Some(pump) = &mut self.pump {
            pump.gone(SITE_PUMP);
        }
    }

    /// The newest receipt on the disk.
    pub(crate) fn receipt(&self) -> Option<Token> {
        let record = self.records.get(&db())?;
        record.receipt.as_ref().map(|receipt| receipt.token)
    }

    /// Nothing runs any more, and nothing is taken up again. The others do not know that, and wait for A.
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

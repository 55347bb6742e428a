//! One machine: its disks, its runtime directory, the member's process and the fence daemon.

use std::collections::{BTreeMap, VecDeque};

use sitegate_protocol::{
    Broken, Durable, Event, Identity, Lsn, Member, MemberId, Now, Record, Role, Settings, Store, TicketName,
    Token, Turn, never_regresses,
};
use sitegate_sans_io::{MemberPump, SitePump};

use crate::clock::{Clocks, Time};
use crate::fault::Slow;
use crate::fenced::FenceHost;

/// One machine of the formation.
pub struct Node {
    pub id: MemberId,
    pub(crate) role: Role,
    pub clocks: Clocks,
    pub disk: Disk,
    /// The settings in the machine's files.
    pub settings: Settings,
    /// The number of the current boot. A machine that is down is between two boots.
    pub(crate) boot: u64,
    pub(crate) up: bool,
    /// The store's last commit according to /run, and the boot that wrote it.
    pub proof: Option<(u64, u64)>,
    pub process: Option<Process>,
    /// Identifies the current process. Events for an earlier process are dropped.
    pub(crate) generation: u64,
    pub fence: FenceHost,
    /// The machine is suspended until this time.
    pub(crate) asleep_until: Time,
    /// A slowdown of the disk.
    pub slow_disk: Slow,
    /// Hooks and checks fail more often until this time.
    pub(crate) ill_until: Time,
    /// A ticket whose every start fails here.
    pub broken: Option<sitegate_protocol::TicketName>,
    /// In scenes: the check before acquiring always fails until this time.
    pub unready_until: Time,
    /// Whether every `start` hook fails here.
    pub fails_starts: bool,
    /// Administrators' changes to this machine.
    pub edits: Edits,
}

/// The name of whichever member runs on machine `i`.
pub(crate) fn machine_name(i: usize) -> String {
    char::from(b'a' + u8::try_from(i).unwrap_or(0)).to_string()
}

/// How a machine differs from the formation's plan, because of administrators.
#[derive(Default)]
pub struct Edits {
    /// In scenes: a configuration error voids the machine's receipts.
    pub is_void: bool,
    /// The member list in the machine's formation.toml, while it differs from the formation's.
    pub(crate) members: Option<BTreeMap<MemberId, Role>>,
    /// Whether the longer fence plan is in force.
    pub(crate) long_plan: bool,
    /// Another node of the site that is currently cut off.
    pub(crate) deputy: Option<DeafDeputy>,
}

/// A deputy that misses reloads and renewals.
pub(crate) struct DeafDeputy {
    /// Whether the deputy has the longer fence plan.
    pub(crate) long_plan: bool,
    /// The deputy's leases, each with the true time by which it will have fenced them.
    pub(crate) fenced_by: BTreeMap<TicketName, (Token, Time)>,
}

/// The store of one member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Disk {
    pub durable: Durable,
    pub lsn: u64,
    /// A backup of the store.
    pub(crate) image: Option<Box<(Durable, u64)>>,
    /// Whether the store has lost state since the member last voted.
    pub(crate) suspect: bool,
}

/// The disk on the node to which a seat has moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// An older store, not marked as such.
    Older,
    /// An older store, which the node's deputy has marked with the member's incarnation.
    Marked,
    /// The newest store, which was handed over. The copy left behind is marked.
    Given,
}

impl Disk {
    /// A store as `init` creates it, which is also the first backup.
    pub fn new(identity: Identity) -> Self {
        let durable = Durable::new(identity);
        Self { image: Some(Box::new((durable.clone(), 0))), durable, lsn: 0, suspect: false }
    }
}

/// A running member.
pub struct Process {
    pub(crate) pump: MemberPump,
    /// Relays the member's orders to the fence daemon.
    pub(crate) site_pump: SitePump,
    /// The commit in progress.
    pub committing: Option<Turn>,
    /// Events not yet read, because the process is frozen or its queues are full.
    pub(crate) inbox: VecDeque<Event>,
    pub(crate) frozen_until: Time,
    pub(crate) wake: Option<Time>,
}

impl Process {
    pub(crate) fn new(pump: MemberPump, site_pump: SitePump) -> Self {
        Self { pump, site_pump, committing: None, inbox: VecDeque::new(), frozen_until: 0, wake: None }
    }

    pub const fn member(&self) -> &Member {
        self.pump.member()
    }

    /// Delivers an event, after any that are still waiting.
    pub(crate) fn hear(&mut self, event: Event) {
        if !self.inbox.is_empty() {
            return self.inbox.push_back(event);
        }
        if let Err(event) = self.pump.offer(event) {
            self.inbox.push_back(event);
        }
    }

    /// Reads the waiting events that the queues have room for. Different kinds of frames use separate
    /// connections, and do not block each other.
    pub(crate) fn read(&mut self) {
        for _ in 0..self.inbox.len() {
            let Some(event) = self.inbox.pop_front() else { return };
            if let Err(event) = self.pump.offer(event) {
                self.inbox.push_back(event);
            }
        }
    }
}

/// The original of a cloned machine, still running under the same name.
pub(crate) struct OldMachine {
    pub(crate) node: usize,
    pub(crate) generation: u64,
    pub(crate) process: Process,
    pub(crate) disk: Disk,
}

impl Store for Disk {
    type Error = Broken;

    fn commit<'a>(&mut self, records: impl Iterator<Item = &'a Record>) -> Result<Lsn, Broken> {
        for record in records {
            if let Record::Register(key, register) = record {
                never_regresses(&self.durable, key, register)?;
            }
            self.durable.apply(record);
        }
        self.lsn += 1;
        Ok(Lsn(self.lsn))
    }
}

impl Node {
    pub fn now(&self, time: Time) -> Now {
        self.clocks.now(time)
    }

    pub(crate) const fn is_asleep(&self, time: Time) -> bool {
        self.asleep_until > time
    }

    pub(crate) const fn is_site(&self) -> bool {
        matches!(self.role, Role::Site)
    }

    pub fn votes(&self) -> bool {
        self.process.as_ref().is_some_and(|p| p.member().is_voting())
    }
}

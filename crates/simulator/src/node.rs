//! One machine: disks that survive, a runtime directory that survives processes, the member's process, and the fence
//! daemon's.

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
pub(crate) struct Node {
    pub(crate) id: MemberId,
    pub(crate) role: Role,
    pub(crate) clocks: Clocks,
    pub(crate) disk: Disk,
    /// What its files say.
    pub(crate) settings: Settings,
    /// Which boot the machine is in; a machine that is down is between two.
    pub(crate) boot: u64,
    pub(crate) up: bool,
    /// What /run says that the store has committed, and in which boot.
    pub(crate) proof: Option<(u64, u64)>,
    pub(crate) process: Option<Process>,
    /// Counts processes: what was meant for an older one is lost with it.
    pub(crate) generation: u64,
    pub(crate) fence: FenceHost,
    /// Nothing runs on it before that: it is suspended.
    pub(crate) asleep_until: Time,
    /// Its disk is slow, for a while.
    pub(crate) slow_disk: Slow,
    /// Its resources fare badly, for a while: hooks and checks fail.
    pub(crate) ill_until: Time,
    /// In scenes: its check before acquiring fails for certain until then.
    pub(crate) unready_until: Time,
    /// What administrators have changed on it.
    pub(crate) edits: Edits,
}

/// The name of whichever member runs on machine `i`.
pub(crate) fn machine_name(i: usize) -> String {
    char::from(b'a' + u8::try_from(i).unwrap_or(0)).to_string()
}

/// How a machine differs from the formation's plan, because of administrators.
#[derive(Default)]
pub(crate) struct Edits {
    /// In scenes: an error of its configuration voids its receipts.
    pub(crate) is_void: bool,
    /// The member list in its formation.toml, while that is not the formation's.
    pub(crate) members: Option<BTreeMap<MemberId, Role>>,
    /// Whether the longer fence plan is in force.
    pub(crate) long_plan: bool,
    /// Another node of its site that hears nothing at present.
    pub(crate) deputy: Option<DeafDeputy>,
}

/// A deputy that misses reloads and renewals.
pub(crate) struct DeafDeputy {
    /// The fence plan that it has kept.
    pub(crate) long_plan: bool,
    /// The leases that it has kept, each with the true time by which it has fenced them.
    pub(crate) fenced_by: BTreeMap<TicketName, (Token, Time)>,
}

/// The store of one member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Disk {
    pub(crate) durable: Durable,
    pub(crate) lsn: u64,
    /// An older image of it.
    pub(crate) image: Option<Box<(Durable, u64)>>,
    /// Whether some of it was lost since the member last voted.
    pub(crate) suspect: bool,
}

/// The disk on the node to which a seat has moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    /// An older one. Nobody has said so.
    Older,
    /// An older one, marked by that node's deputy with the life that the member was in.
    Marked,
    /// The newest one: it was handed over, and the one that was left is marked.
    Given,
}

impl Disk {
    /// As `init` makes it; the first image is of that.
    pub(crate) fn new(identity: Identity) -> Self {
        let durable = Durable::new(identity);
        Self { image: Some(Box::new((durable.clone(), 0))), durable, lsn: 0, suspect: false }
    }
}

/// A running member.
pub(crate) struct Process {
    pub(crate) pump: MemberPump,
    /// What its orders go through.
    pub(crate) site_pump: SitePump,
    /// A commit that is under way.
    pub(crate) committing: Option<Turn>,
    /// What has arrived and was not read, as the process is stopped or its queues are full.
    pub(crate) inbox: VecDeque<Event>,
    pub(crate) frozen_until: Time,
    pub(crate) wake: Option<Time>,
}

impl Process {
    pub(crate) fn new(pump: MemberPump, site_pump: SitePump) -> Self {
        Self { pump, site_pump, committing: None, inbox: VecDeque::new(), frozen_until: 0, wake: None }
    }

    pub(crate) const fn member(&self) -> &Member {
        self.pump.member()
    }

    /// Something that happened; in its order.
    pub(crate) fn hear(&mut self, event: Event) {
        if !self.inbox.is_empty() {
            return self.inbox.push_back(event);
        }
        if let Err(event) = self.pump.offer(event) {
            self.inbox.push_back(event);
        }
    }

    /// Reads what has arrived, as far as there is room for it: connections with different kinds of frames do not wait for each
    /// other.
    pub(crate) fn read(&mut self) {
        for _ in 0..self.inbox.len() {
            let Some(event) = self.inbox.pop_front() else { return };
            if let Err(event) = self.pump.offer(event) {
                self.inbox.push_back(event);
            }
        }
    }
}

/// An old machine whose name another has taken.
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
    pub(crate) fn now(&self, time: Time) -> Now {
        self.clocks.now(time)
    }

    pub(crate) const fn is_asleep(&self, time: Time) -> bool {
        self.asleep_until > time
    }

    pub(crate) const fn is_site(&self) -> bool {
        matches!(self.role, Role::Site)
    }

    pub(crate) fn votes(&self) -> bool {
        self.process.as_ref().is_some_and(|p| p.member().is_voting())
    }
}

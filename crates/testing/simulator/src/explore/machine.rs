//! One machine of a world: the real member with its disk, and its inputs.

use sitegate_protocol::{
    Ballot, Command, Duty, Frame, Identity, Key, Member, Note, Now, Reply, Token, Turn, Value,
};
use sitegate_sans_io::{MemberPump, SitePump};

use super::search::Broken;
use super::shared::Shared;
use super::site::Site;
use super::world::World;
use crate::fence_request::Message;
use crate::node::Disk;

/// A machine and all that is on it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Machine {
    pub(crate) disk: Disk,
    /// Counts boots. A machine that was switched off is already in its next one.
    pub(super) boot: u64,
    /// The proof in /run: the store's count of commits, and the boot.
    pub(super) proof: Option<(u64, u64)>,
    /// The number of processes so far. Each has its own nonce.
    pub(super) starts: u64,
    pub(crate) process: Option<Process>,
    /// The fence daemon and the resources; only on sites.
    pub(crate) site: Option<Site>,
}

/// A running member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Process {
    pub(crate) pump: MemberPump,
    /// The pump that the member's orders go through.
    pub(super) site_pump: SitePump,
    /// The fence daemon's messages that the site pump has not read yet.
    pub(super) mail: Vec<Message>,
    /// A turn whose commit is under way, and its votes; its proposals have left.
    pub(super) committing: Option<(Turn, Vec<Vote>)>,
    /// The votes that were handled and are not being committed yet. A register that is written twice has two
    /// votes, and each counts.
    pub(super) votes: Vec<Vote>,
    pub(super) handled: u64,
    pub(super) since: u16,
}

/// A vote: its register, its ballot and its value.
pub(crate) type Vote = (Key, Ballot, Value);

impl Process {
    pub(crate) const fn member(&self) -> &Member {
        self.pump.member()
    }
}

/// Something that a machine reacts to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Input {
    /// Time has passed: the fence daemon does what is due.
    Dawn,
    /// The tick is over.
    Dusk,
    /// The member's process starts, after the fence daemon if that does not run either.
    Start,
    Kill,
    Power,
    KillFenced,
    /// The commit that was under way is done.
    Written,
    /// Timers are due, or the fence daemon has sent a message.
    Wake,
    Frame(Shared<Frame>),
    /// A command, with a number that distinguishes it from earlier ones.
    Command(u64, Command),
}

/// A fault during a reaction: the turn in which it strikes, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Hitch {
    pub(crate) turn: u8,
    pub(crate) how: How,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum How {
    /// Killed before the commit: its proposals may have left, nothing is on the disk.
    Unwritten,
    /// Killed between the commit and its effects.
    Silent,
    /// Killed after the effects.
    Done,
    /// The commit takes until the next tick.
    Slow,
}

/// A machine's new state after one input, and its outputs.
#[derive(Debug)]
pub(crate) struct Reaction {
    pub(crate) machine: Shared<Machine>,
    pub(crate) did: Outputs,
}

/// A machine's outputs for one input.
#[derive(Debug, Default)]
pub(crate) struct Outputs {
    pub(crate) frames: Vec<(usize, Shared<Frame>)>,
    /// For each turn whether it wrote, and whether it had effects.
    pub(crate) turns: Vec<(bool, bool)>,
    /// Whether the fence daemon began a kill, which may take its time.
    pub(crate) kills: bool,
    /// Votes that are on the disk.
    pub(crate) votes: Vec<Vote>,
    /// The tokens under which resources began to run.
    pub(crate) started: Vec<Token>,
    pub(crate) replies: Vec<Reply>,
    pub(crate) notes: Vec<Note>,
    pub(crate) broken: Option<Broken>,
}

impl Reaction {
    /// A reaction that has only broken an invariant.
    pub(super) fn broken(machine: Shared<Machine>, broken: Broken) -> Self {
        Self { machine, did: Outputs { broken: Some(broken), ..Outputs::default() } }
    }
}

impl Machine {
    /// A machine as `init` leaves it.
    pub(crate) fn new(world: &World, i: usize) -> Self {
        let disk = Disk { image: None, ..Disk::new(Identity(i as u128 + 1)) };
        let site = world.is_site(i).then(Site::default);
        Self { disk, boot: 1, proof: None, starts: 0, process: None, site }
    }

    /// Keeps an image of the disk, for worlds in which it is put back.
    pub(crate) fn take_image(&mut self) {
        self.disk.image = Some(Box::new((self.disk.durable.clone(), self.disk.lsn)));
    }

    /// Whether a tick is due, or something waits to be handled.
    pub(crate) fn is_due(&self, now: Now) -> bool {
        let due = |p: &Process| !p.mail.is_empty() || !p.pump.is_idle() || p.member().next_timeout().due(now);
        self.process.as_ref().is_some_and(due)
    }

    pub(crate) fn is_committing(&self) -> bool {
        self.process.as_ref().is_some_and(|p| p.pump.is_committing())
    }

    /// Whether the member votes, and has recovered any state that it may have lost.
    pub(crate) fn is_voting(&self) -> bool {
        let votes = self.process.as_ref().is_some_and(|p| p.member().is_voting());
        votes && self.disk.durable.own.duty == Duty::None
    }
}

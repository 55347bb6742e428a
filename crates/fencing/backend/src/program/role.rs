//! The roles of a resource's programs, which also name their control groups and marks.

/// How the name of every program of a plan begins.
pub const LEVEL_PREFIX: &str = "fence-";

/// How the name of [`Role::Check`] begins.
pub const CHECK_PREFIX: &str = "check-";

/// The name of [`Role::Monitor`].
pub const MONITOR: &str = "monitor";

/// The name of [`Role::Announce`].
pub const ANNOUNCE: &str = "announce";

/// The name of [`Role::CatchUp`].
pub const CATCH_UP: &str = "catch-up";

/// The purpose of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Starts this step of the resource, counted from 0. The processes that it leaves running are kept.
    Start(u8),
    /// Directs clients to this site. It runs outside the resource's containment, and its output is not
    /// logged.
    Announce,
    /// Prepares a hand-over. It runs outside the resource's containment, so that no fence waits for it.
    CatchUp,
    /// Stops the resource gracefully.
    Stop,
    /// Checks a started resource. It runs outside the resource's containment, and its output is not logged.
    Monitor,
    /// A hook of `member.toml`, numbered among those that run at once. It runs outside the resource's
    /// containment.
    Check(u16),
    /// A level of the fence plan. The number of the run keeps a level that cannot be killed apart from the
    /// next.
    Level(u64),
    /// One of several programs of a level. Each has its own control group, whether they run in parallel or in
    /// turn.
    Part {
        /// The level's run.
        run: u64,
        /// The program's number within the run.
        part: u32,
    },
    /// A program that tests a level without fencing, numbered like a part.
    Trial {
        /// The test's run.
        run: u64,
        /// The program's number within the run.
        part: u32,
    },
}

impl Role {
    /// The regular tests of a plan. They share one control group, and their output is not logged.
    pub const REGULAR_TEST: Self = Self::Trial { run: 0, part: 1 };
    /// The programs that print facts. They run one at a time.
    pub const FACTS: Self = Self::Trial { run: 0, part: 2 };

    /// [`Role::Part`].
    pub fn part(run: u64, part: u32) -> Self {
        Self::Part { run, part }
    }

    /// [`Role::Trial`].
    pub fn trial(run: u64, part: u32) -> Self {
        Self::Trial { run, part }
    }

    /// The name of the role's control group.
    pub fn name(self) -> String {
        match self {
            Self::Start(0) => "start".to_owned(),
            Self::Start(step) => format!("start-{step}"),
            Self::Announce => ANNOUNCE.to_owned(),
            Self::CatchUp => CATCH_UP.to_owned(),
            Self::Stop => "stop".to_owned(),
            Self::Monitor => MONITOR.to_owned(),
            Self::Check(slot) => format!("{CHECK_PREFIX}{slot}"),
            Self::Level(run) => format!("{LEVEL_PREFIX}{run}"),
            Self::Part { run, part } => format!("{LEVEL_PREFIX}{run}-{part}"),
            Self::Trial { run, part } => format!("trial-{run}-{part}"),
        }
    }

    /// Whether the program runs under a lease. It then needs a valid one, and all its runs share one control
    /// group. Levels need none, because they run when the lease has ended.
    pub fn of_tenure(self) -> bool {
        matches!(self, Self::Start(_) | Self::Stop)
    }

    /// Whether the processes that the program leaves running are kept.
    pub fn stays(self) -> bool {
        matches!(self, Self::Start(_))
    }

    /// Whether the program runs at intervals beside a started resource, where no fence waits for it.
    pub fn is_routine(self) -> bool {
        matches!(self, Self::Monitor | Self::Announce | Self::REGULAR_TEST | Self::FACTS)
    }

    /// Whether the role belongs to a plan that is being carried out.
    pub fn of_plan(self) -> bool {
        matches!(self, Self::Level(_) | Self::Part { .. })
    }
}

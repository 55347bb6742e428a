//! What the programs of a resource are for, which is also how their control groups and marks are called.

/// How the name of every program of a plan begins.
pub const LEVEL_PREFIX: &str = "fence-";

/// How the name of [`Role::Check`] begins.
pub const CHECK_PREFIX: &str = "check-";

/// The name of [`Role::Monitor`].
pub const MONITOR: &str = "monitor";

/// The name of [`Role::Announce`].
pub const ANNOUNCE: &str = "announce";

/// What a program is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It starts this step of the resource, counted from 0. What it leaves running stays.
    Start(u8),
    /// It tells clients that the resource runs here. It runs outside the resource's containment, and its output is not logged.
    Announce,
    /// It stops the resource gracefully.
    Stop,
    /// It checks a started resource. It runs outside the resource's containment, and its output is not logged.
    Monitor,
    /// It is a hook of `member.toml`, numbered among those that run at once. It runs outside the resource's containment.
    Check(u16),
    /// It is a level of the fence plan; numbered by the run, so that one that would not die is told from the next.
    Level(u64),
    /// It is one of several programs of a level, numbered within the run: each has a place of its own, whether they run at once
    /// or one after the other.
    Part {
        /// The level's run.
        run: u64,
        /// Which of its programs.
        part: u32,
    },
    /// It tries out whether a level would work, without fencing anything; numbered likewise.
    Trial {
        /// The trial.
        run: u64,
        /// Which of its programs.
        part: u32,
    },
}

impl Role {
    /// [`Role::Part`].
    pub fn part(run: u64, part: u32) -> Self {
        Self::Part { run, part }
    }

    /// [`Role::Trial`].
    pub fn trial(run: u64, part: u32) -> Self {
        Self::Trial { run, part }
    }

    /// The name of its control group.
    pub fn name(self) -> String {
        match self {
            Self::Start(0) => "start".to_owned(),
            Self::Start(step) => format!("start-{step}"),
            Self::Announce => ANNOUNCE.to_owned(),
            Self::Stop => "stop".to_owned(),
            Self::Monitor => MONITOR.to_owned(),
            Self::Check(slot) => format!("{CHECK_PREFIX}{slot}"),
            Self::Level(run) => format!("{LEVEL_PREFIX}{run}"),
            Self::Part { run, part } => format!("{LEVEL_PREFIX}{run}-{part}"),
            Self::Trial { run, part } => format!("trial-{run}-{part}"),
        }
    }

    /// Whether it belongs to a tenure: then it needs the lease, and there is one place for all its runs. Levels need none: they
    /// are what comes when there is no lease any more.
    pub fn of_tenure(self) -> bool {
        matches!(self, Self::Start(_) | Self::Stop)
    }

    /// Whether what it leaves running stays.
    pub fn stays(self) -> bool {
        matches!(self, Self::Start(_))
    }

    /// Whether it runs again and again beside a started resource, where no fence waits for it.
    pub fn is_routine(self) -> bool {
        matches!(self, Self::Monitor | Self::Announce)
    }

    /// Whether it belongs to a plan that is being carried out.
    pub fn of_plan(self) -> bool {
        matches!(self, Self::Level(_) | Self::Part { .. })
    }
}

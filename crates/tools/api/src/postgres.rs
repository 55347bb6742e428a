//! A primary and its standby under a ticket: the attributes that their agents keep, and the state that
//! follows from them (docs/postgresql.md, docs/recipes.md).

use serde::{Deserialize, Serialize};

use crate::open_enum::open_enum;

/// The attribute with a site's [`InSync`].
pub const IN_SYNC: &str = "in-sync";
/// The attribute about a holder's data after `pause --unmanaged`. `resume` sets it to [`DATA_ASKED`]. The agent deletes
/// it, or sets it to [`DATA_REPLACED`].
pub const DATA_CHECK: &str = "data-check";
/// See [`DATA_CHECK`].
pub const DATA_ASKED: &str = "asked";
/// See [`DATA_CHECK`].
pub const DATA_REPLACED: &str = "replaced";
/// The attribute with a site's [`ServerRole`].
pub const ROLE: &str = "pg-role";
/// The attribute with the site's [`Mode`].
pub const MODE: &str = "pg-mode";
/// The attribute of the primary with the bytes of WAL that the standby lacks.
pub const LAG: &str = "pg-lag";
/// The attribute of the primary with the bytes of WAL that the standby has received and not replayed.
pub const REPLAY_LAG: &str = "pg-replay-lag";
/// The attribute with the port on which a site's server last listened.
pub const PORT: &str = "pg-port";
/// The attribute with the settings that take effect when a site's server restarts.
pub const RESTART: &str = "pg-restart";
/// The attribute that a site has while its standby streams and answers queries.
pub const READABLE: &str = "pg-readable";
/// The attribute with an operator's last [`Request`] to a site's agent, followed by a space and a unique
/// word.
pub const REQUEST: &str = "pg-request";
/// The attribute in which the agent repeats the request that it has dealt with. If it has failed, a colon, a
/// space and the reason follow.
pub const REPLY: &str = "pg-reply";
/// The attribute with a site's problem that needs an operator.
pub const PROBLEM: &str = "pg-problem";
/// The attribute with the system identifier of the cluster that a site's [`InSync`] is about.
pub const SYSTEM: &str = "pg-system";
/// The attribute with the name of the recipe that runs a site's server.
pub const RECIPE: &str = "replica-recipe";

/// The end of the problem text about kept diverged data. The server still works with that problem.
pub const KEPT_ADVICE: &str = "you need, and delete it";

/// Part of the problem of a server whose disk is full. At the primary, that problem is critical.
pub const WRITES_FAIL: &str = "so writes fail";

/// The names that differ between the agent for PostgreSQL and the agent for recipes.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Names {
    /// The agent's program and unit.
    pub agent: &'static str,
    /// The name of the attribute [`ROLE`] for this kind of agent.
    pub role: &'static str,
    /// The name of the attribute [`MODE`] for this kind of agent.
    pub mode: &'static str,
    /// The attribute with the lag limit in asynchronous mode: in bytes for PostgreSQL, and in milliseconds
    /// for a recipe.
    pub max_lag: &'static str,
    /// The name of the attribute [`REQUEST`] for this kind of agent.
    pub request: &'static str,
    /// The name of the attribute [`REPLY`] for this kind of agent.
    pub reply: &'static str,
    /// The name of the attribute [`PROBLEM`] for this kind of agent.
    pub problem: &'static str,
    /// The name of the attribute [`SYSTEM`] for this kind of agent.
    pub system: &'static str,
    /// The attribute of a standby with the milliseconds that it needs to apply what it has received.
    pub backlog: &'static str,
    /// The attribute of a standby with the bytes that its running copy has fetched. A slash and the total may
    /// follow.
    pub copied: &'static str,
    /// The attribute with the place of the oldest diverged data that is kept. It outlasts other problems.
    pub kept: &'static str,
}

impl Names {
    /// The attribute names of PostgreSQL's agent.
    pub const POSTGRES: Self = Self {
        agent: "sitegate-postgres",
        role: ROLE,
        mode: MODE,
        max_lag: "pg-max-lag",
        request: REQUEST,
        reply: REPLY,
        problem: PROBLEM,
        system: SYSTEM,
        backlog: "pg-backlog",
        copied: "pg-copied",
        kept: "pg-kept",
    };
    /// The attribute names of a recipe's agent.
    pub const RECIPE: Self = Self {
        agent: "sitegate-replica",
        role: "replica-role",
        mode: "replica-mode",
        max_lag: "replica-max-lag",
        request: "replica-request",
        reply: "replica-reply",
        problem: "replica-problem",
        system: "replica-data",
        backlog: "replica-backlog",
        copied: "replica-copied",
        kept: "replica-kept",
    };

    /// The names that a site's attributes use; `None` if no agent has reported there.
    pub fn of<'a>(attribute: impl Fn(&str) -> Option<&'a str>) -> Option<&'static Self> {
        [&Self::POSTGRES, &Self::RECIPE].into_iter().find(|names| attribute(names.role).is_some())
    }
}

/// A primary and its standby.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Database {
    /// The ticket that gates being primary.
    pub ticket: String,
    /// The recipe that runs the servers; null for PostgreSQL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recipe: Option<String>,
    /// The mode of the last primary; null before the first.
    pub mode: Option<Mode>,
    /// How much WAL the standby lacked when the last primary reported it.
    pub lag_bytes: Option<u64>,
    /// How much of the primary's WAL the standby had not replayed at the last measurement.
    #[serde(default)]
    pub replay_lag_bytes: Option<u64>,
    /// The sites.
    pub servers: Vec<Server>,
    /// The other fields in a line.
    pub text: String,
}

/// The server at one site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Server {
    /// The site.
    pub site: String,
    /// The role that its agent last reported; null while the site is unreachable, and before the first
    /// report.
    pub role: Option<ServerRole>,
    /// Whether the server may take over; null before the first grant.
    pub in_sync: Option<InSync>,
    /// The server's problem, if it needs an operator.
    pub problem: Option<String>,
    /// The settings that wait for a restart, with commas between them.
    #[serde(default)]
    pub pending_restart: Option<String>,
    /// How long the standby would need to apply what it has received, if that is a second or more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backlog_ms: Option<u64>,
    /// The progress of a running copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copied: Option<Copied>,
}

/// The progress of a copy of all data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Copied {
    /// The bytes that have arrived.
    pub bytes: u64,
    /// The size of the whole copy, if that is known.
    pub total_bytes: Option<u64>,
}

impl Copied {
    /// Parses the value of the attribute [`Names::copied`].
    #[must_use]
    pub fn of(value: &str) -> Option<Self> {
        let (bytes, total) = value.split_once('/').unwrap_or((value, ""));
        Some(Self { bytes: bytes.parse().ok()?, total_bytes: total.parse().ok() })
    }

    /// The value of the attribute [`Names::copied`].
    #[must_use]
    pub fn value(self) -> String {
        self.total_bytes.map_or_else(|| self.bytes.to_string(), |total| format!("{}/{total}", self.bytes))
    }
}

impl Server {
    /// The server as the attributes of `site` describe it; `None` if no agent has reported there.
    pub fn of<'a>(
        site: &str,
        is_reachable: bool,
        attribute: impl Fn(&str) -> Option<&'a str>,
    ) -> Option<Self> {
        let names = Names::of(&attribute)?;
        let role = ServerRole::from(attribute(names.role)?);
        // The mark describes the site's copy of the cluster, so ignore it if the site has no copy.
        let has_no_copy = matches!(role, ServerRole::Foreign | ServerRole::Empty);
        let in_sync = |mark| match InSync::from(mark) {
            InSync::Yes | InSync::Forced if has_no_copy => InSync::No,
            mark => mark,
        };
        Some(Self {
            site: site.to_owned(),
            in_sync: attribute(IN_SYNC).map(in_sync),
            backlog_ms: attribute(names.backlog).and_then(|ms| ms.parse().ok()),
            copied: attribute(names.copied).filter(|_| role == ServerRole::Cloning).and_then(Copied::of),
            role: is_reachable.then_some(role),
            problem: attribute(names.problem).map(str::to_owned),
            pending_restart: attribute(RESTART).map(str::to_owned),
        })
    }

    /// The note on a pending restart that follows the server's state in a text.
    #[must_use]
    pub fn restart_note(&self) -> String {
        self.pending_restart
            .as_ref()
            .map(|names| format!(" (restart pending for {names})"))
            .unwrap_or_default()
    }

    /// The notes that follow the server's state in a text: its copy, its backlog and a pending restart.
    #[must_use]
    pub fn notes(&self) -> String {
        let copied = self.copied.map(|Copied { bytes, total_bytes }| {
            let total = total_bytes.map(|total| format!(" of {}", size(total))).unwrap_or_default();
            format!(" ({}{total} copied)", size(bytes))
        });
        let backlog = self.backlog_ms.map(|ms| format!(" (needs {} s to apply its backlog)", ms / 1000));
        copied.into_iter().chain(backlog).chain([self.restart_note()]).collect()
    }

    /// The sync state for people.
    #[must_use]
    pub fn sync_state(&self, mode: Option<&Mode>) -> &str {
        match &self.in_sync {
            None => "never granted",
            Some(InSync::Yes) if mode == Some(&Mode::Async) && self.role != Some(ServerRole::Primary) => {
                "within the lag limit"
            }
            Some(InSync::Yes) => "in sync",
            Some(InSync::No) => "NOT IN SYNC",
            Some(InSync::Diverged) => "DIVERGED",
            Some(other) => other.as_str(),
        }
    }
}

impl Database {
    /// Fills in [`text`](Self::text).
    #[must_use]
    pub fn new(ticket: String, mode: Option<Mode>, lag_bytes: Option<u64>, servers: Vec<Server>) -> Self {
        let describe = |server: &Server| match &server.role {
            Some(ServerRole::Primary) => format!("{} primary", server.site),
            role => {
                let role = role.as_ref().map_or("unreachable", ServerRole::as_str);
                format!("{} {role} ({})", server.site, server.sync_state(mode.as_ref()))
            }
        };
        let parts = (servers.iter().map(|server| describe(server) + &server.notes()))
            .chain(mode.as_ref().map(|mode| format!("mode {mode}")))
            .chain(lag_bytes.map(|bytes| format!("lag {}", size(bytes))));
        Self {
            text: parts.collect::<Vec<_>>().join(", "),
            ticket,
            recipe: None,
            mode,
            lag_bytes,
            replay_lag_bytes: None,
            servers,
        }
    }

    /// The names of the attributes that this database's agents write.
    #[must_use]
    pub fn names(&self) -> &'static Names {
        if self.recipe.is_some() { &Names::RECIPE } else { &Names::POSTGRES }
    }

    /// Sets the replay lag, and adds it to the text unless it is zero.
    #[must_use]
    pub fn with_replay_lag(self, replay_lag_bytes: Option<u64>) -> Self {
        Self { text: format!("{}{}", self.text, unreplayed(replay_lag_bytes)), replay_lag_bytes, ..self }
    }
}

/// The note on the replay lag that follows the lag in a text.
#[must_use]
pub fn unreplayed(bytes: Option<u64>) -> String {
    bytes
        .filter(|bytes| *bytes > 0)
        .map(|bytes| format!(", {} not replayed", size(bytes)))
        .unwrap_or_default()
}

/// A number of bytes in PostgreSQL's units, rounded down.
#[must_use]
pub fn size(bytes: u64) -> String {
    let unit = [(30, "GB"), (20, "MB"), (10, "kB")].into_iter().find(|(shift, _)| bytes >> shift >= 10);
    unit.map_or_else(|| format!("{bytes} B"), |(shift, unit)| format!("{} {unit}", bytes >> shift))
}

open_enum! {
    /// Whether a site may become primary.
    InSync {
        /// The site has every acknowledged commit; in asynchronous mode, it is within the lag limit.
        Yes = "yes",
        /// The site may lack acknowledged commits.
        No = "no",
        /// The site may lack acknowledged commits, and an operator has allowed it to become primary.
        Forced = "forced",
        /// The other site was forced, so this site may have acknowledged commits that the primary lacks.
        Diverged = "diverged",
    }
}

open_enum! {
    /// The role of a server.
    ServerRole {
        /// The server accepts writes.
        Primary = "primary",
        /// The server is in recovery.
        Standby = "standby",
        /// The agent is taking a base backup.
        Cloning = "cloning",
        /// The agent is rewinding the server.
        Rewinding = "rewinding",
        /// The server is not running.
        Stopped = "stopped",
        /// The server has no data yet.
        Empty = "empty",
        /// The data directory holds another cluster, which is never promoted.
        Foreign = "foreign",
    }
}

open_enum! {
    /// An operator's request to an agent.
    Request {
        /// Leave the server alone until the next request.
        Maintenance = "maintenance",
        /// Only end the maintenance.
        Resume = "resume",
        /// Clone the standby again.
        Reinit = "reinit",
        /// Restart the standby. A primary only checks that it could restart.
        Restart = "restart",
        /// Make the server read its configuration files again.
        Reload = "reload",
        /// At a primary: bring back the kept files that it lacks.
        Restore = "restore",
    }
}

impl Request {
    /// Parses the value of the attribute [`REQUEST`].
    #[must_use]
    pub fn of(value: &str) -> Self {
        value.split(' ').next().unwrap_or_default().into()
    }
}

/// The outcome of `request`, if `reply` answers that request.
#[must_use]
pub fn outcome<'a>(request: &str, reply: Option<&'a str>) -> Option<Result<(), &'a str>> {
    match reply?.strip_prefix(request)? {
        "" => Some(Ok(())),
        rest => rest.strip_prefix(": ").map(Err),
    }
}

open_enum! {
    /// How a primary replicates.
    Mode {
        /// Commits wait for a standby that is in sync.
        Sync = "sync",
        /// Commits always wait for the standby.
        Strict = "strict",
        /// Commits do not wait.
        Async = "async",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_belongs_to_one_request() {
        let replies =
            ["restart 1", "restart 1: no", "restart 12"].map(|reply| outcome("restart 1", Some(reply)));
        assert_eq!(replies, [Some(Ok(())), Some(Err("no")), None]);
    }

    #[test]
    fn a_database_is_described_in_a_line() {
        let server = |site, is_reachable, role, in_sync| {
            let attribute =
                |name: &str| [(ROLE, role), (IN_SYNC, in_sync)].iter().find(|it| it.0 == name).map(|it| it.1);
            Server::of(site, is_reachable, attribute).unwrap()
        };
        let text = |mode, lag, lyon| {
            Database::new(
                "db".into(),
                Some(mode),
                Some(lag),
                vec![server("paris", true, "primary", "yes"), lyon],
            )
            .text
        };
        assert_eq!(
            text(Mode::Async, 0, server("lyon", true, "standby", "yes")),
            "paris primary, lyon standby (within the lag limit), mode async, lag 0 B"
        );
        assert_eq!(
            text(Mode::Sync, 48 << 20, server("lyon", false, "standby", "no")),
            "paris primary, lyon unreachable (NOT IN SYNC), mode sync, lag 48 MB"
        );
        for role in ["foreign", "empty"] {
            assert_eq!(server("lyon", true, role, "yes").in_sync, Some(InSync::No), "{role}");
        }
        assert_eq!(Server::of("lyon", true, |_| None), None);
        let busy = [(ROLE, "cloning"), ("pg-copied", "20971520/21474836480"), ("pg-backlog", "61000")];
        let lyon = Server::of("lyon", true, |name| busy.iter().find(|it| it.0 == name).map(|it| it.1));
        assert_eq!(lyon.unwrap().notes(), " (20 MB of 20 GB copied) (needs 61 s to apply its backlog)");
    }
}

//! The keys of `fenced.toml`. Those of hooks and levels are in each back end's
//! [`Descriptor`](crate::Descriptor).

use sitegate_host::key;
use sitegate_host::keys::Table;
use sitegate_host::keys::Trait::{ListedAs, Restart, Secret};
use sitegate_host::reload::{list, period};

use super::file::Config;

/// The top of the file.
pub const FENCED: Table<Config> = Table {
    name: "",
    keys: &[
        key!(
            "state-dir",
            "`\"/var/lib/sitegate-fenced\"`",
            "The journal of armings and receipts.",
            [Restart],
            it => it.state_dir
        ),
        key!("runtime-dir", "`\"/run/sitegate-fenced\"`", "Deadlines. Must be in memory.", [Restart], it => it.runtime_dir),
        key!(
            "socket",
            "`fenced.sock` in `runtime-dir`",
            "The [fence socket](dev/fence-socket.md).",
            [Restart],
            it => it.socket
        ),
        key!("site", "set by `sitegated`", "The value of `SITEGATE_SITE`.", [], it => it.site => |all| list(all)),
        key!("concurrency", "`32`", "Plans that run at once.", [Restart], it => it.concurrency),
        key!(
            "kill-within",
            "`\"500ms\"`",
            "Time limit for each kill. It must suffice for all tickets at once.",
            [Restart],
            it => it.kill_within
        ),
        key!(
            "status-every",
            "`\"60s\"`",
            "Interval between `status` checks while the site does not hold the ticket, at least 1s.",
            [Restart],
            it => it.status_every
        ),
        key!("monitor-every", "`\"3s\"`",
            "Interval between `status` checks [while the site holds the ticket](fencing.md#monitor-the-service), 100ms to \
            24h.",
            [], it => it.monitor_every => period),
        key!("allow-uid", "`[]`",
            "Users with full access to the socket, besides root and the daemon's user. Each user can have 64 connections.",
            [], it => it.allow_uid => |all| list(all)),
        key!(
            "containment",
            "`\"auto\"`",
            "`\"cgroup\"` requires control groups; `\"tree\"` uses process trees.",
            [Restart, ListedAs("containment or cgroup-parent")],
            it => it.containment
        ),
        key!("cgroup-parent", "the daemon's group", "Where control groups are created.", [Restart]),
    ],
};

/// `[watchdog]`.
pub const WATCHDOG: Table<()> = Table {
    name: "watchdog",
    keys: &[
        key!("device", "`\"/dev/watchdog\"`", "The [watchdog](fencing.md#the-watchdog).", [Restart]),
        key!("timeout", "required", "Whole seconds, at least 2.", [Restart]),
    ],
};

/// `[pacemaker]`.
pub const ROSTER: Table<()> = Table {
    name: "pacemaker",
    keys: &[
        key!(
            "nodes",
            "this node",
            "The [cluster's nodes](pacemaker-by-hand.md#clusters-of-several-nodes). Every plan then needs a `pacemaker` level.",
            [Restart]
        ),
        key!(
            "node",
            "the host name",
            "This node's name in the cluster. It needs no key if only the domain differs.",
            [Restart]
        ),
        key!(
            "hosts",
            "none",
            "The nodes' names by their hosts' names, where they differ: `{ vm17 = \"paris1\" }`. Unlike `node`, it is the same on all nodes.",
            [Restart]
        ),
        key!(
            "choose-active",
            "`false`",
            "Whether the deputies [choose the active node](pacemaker-reference.md#the-active-node). Otherwise a clone of `ocf:sitegate:site` must do that.",
            []
        ),
    ],
};

/// `[resource.NAME]`. When a change takes effect depends on what is armed.
pub const RESOURCE: Table<()> = Table {
    name: "resource",
    keys: &[
        key!(
            "start",
            "none",
            "A [hook](fencing.md#hooks) that starts the resource: `{ command, within }`, or another back end's key in place \
            of `command`. A `command` may have `user`, and [`adopt`](fencing.md#adopt-a-running-process). With `pacemaker`, `within` is optional.",
            [Secret]
        ),
        key!("stop", "none", "A hook that stops it cleanly.", [Secret]),
        key!("status", "none", "A hook that tells whether it runs.", [Secret]),
        key!(
            "then",
            "none",
            "Up to 15 [further steps](fencing.md#several-things-under-one-ticket), each with `start`, `stop` and `status`.",
            [Secret]
        ),
        key!(
            "failover-after",
            "never",
            "Give the ticket up once `status` has found the service dead for this long. Needs `status`.",
            []
        ),
        key!(
            "join",
            "nobody",
            "`{ uid, within }`: users who may [join](clients.md#joining), and the time between SIGTERM and SIGKILL (default \
            `\"10s\"`).",
            [Secret]
        ),
        key!(
            "fence",
            "required",
            "The [plan](fencing.md#plans), a list of levels. A level may be a list of parts that must all succeed.",
            [Secret]
        ),
        key!(
            "unfenced",
            "`false`",
            "Must be `true` if the plan is empty, so that fencing only kills processes.",
            []
        ),
        key!(
            "last-level-may-fail",
            "`false`",
            "Must be `true` if the last level is neither `reboot` nor `watchdog`.",
            []
        ),
        key!(
            "same-files",
            "none",
            "Files and directories that [must be equal](standby.md#compare-your-own-files) at all sites.",
            []
        ),
        key!(
            "accept",
            "none",
            "The names of [findings](standby.md#accept-a-finding) that are intended, and so raise no problem.",
            []
        ),
        key!(
            "withheld",
            "`false`",
            "Ignore this table: the site cannot get the ticket, and **does not fence** its service. Sitegate sets it during an \
            [adoption](adoption.md#the-steps) or a [hand-back](backups.md).",
            []
        ),
    ],
};

/// A level with `driver = "agent"`.
pub const AGENT: Table<()> = Table {
    name: "fence",
    keys: &[
        key!("agent", "required", "An absolute path, or a name in `/usr/sbin` or `/usr/local/sbin`.", []),
        key!(
            "options",
            "none",
            "A table of strings, integers and booleans (passed as 1 or 0), without `action`.",
            [Secret]
        ),
        key!("options-file", "none", "More options as `key=value` lines, read on each run.", []),
        key!(
            "environment-file",
            "none",
            "Variables for the agent as `NAME=value` lines, read on each run.",
            []
        ),
        key!("plugs", "none", "1 to 16 targets.", []),
        key!("plug-option", "`\"plug\"`", "The option that names a target; older agents use `\"port\"`.", []),
        key!("attempt-within", "a third of `within`", "Time limit for one run of the agent.", []),
        key!("retry-after", "`\"1s\"`", "Pause after a failure, at least 100ms.", []),
    ],
};

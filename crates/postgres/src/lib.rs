//! Fails PostgreSQL over with a ticket: the program `sitegate-postgres` (docs/postgresql.md).
//!
//! The ticket gates being *primary*. The fence daemon runs the `hooks`, which promote, stop and fence. The `agent` is a service of its
//! own: it runs the standby, and at the primary decides whether commits wait for it. Five rules keep acknowledged commits:
//!
//! 1. A site whose attribute `in-sync` is `yes` has every acknowledged commit. Only such a site is promoted.
//! 2. A primary acknowledges a commit that the standby lacks only after a quorum has stored `no` for the standby. Every such write
//!    carries the token and the version, so neither a former primary nor a delayed `yes` can undo it.
//! 3. Every server starts as a standby. It is primary only while the *gate file* exists, which no reboot survives.
//! 4. A site that is `yes` is never rewound or overwritten.
//! 5. A mark is about one cluster, whose system identifier is stored with it. No other cluster is promoted.

mod agent;
mod bypass;
pub mod check;
mod cluster;
pub mod command_line;
mod commits;
mod control;
mod error;
mod hooks;
mod instance;
mod layout;
mod lineage;
mod marks;
mod owner;
mod peer;
mod processes;
mod replication;
mod rules;
mod server;
mod settings;
mod slots;
mod sql;
mod startup;
mod state;
mod wal;
mod way_back;

//! Fails PostgreSQL over with a ticket: the program `sitegate-postgres` (docs/postgresql.md).
//!
//! The ticket gates being *primary*. The fence daemon runs the `hooks`, which promote, stop and fence. The
//! `agent` is a service of its own: it runs the standby, and at the primary decides whether commits wait for
//! it. The rules and the steps that keep acknowledged commits are those of `sitegate_replica`. The data set of a mark is a
//! cluster, named by its system identifier.

mod agent;
mod archive;
mod binding;
mod bypass;
pub mod check;
mod cluster;
pub mod command_line;
mod commits;
mod control;
mod error;
mod facts;
mod hooks;
pub mod installation;
mod instance;
mod kept;
mod layout;
mod lineage;
mod owner;
mod peer;
mod processes;
mod product;
mod replication;
mod requirements;
mod running;
mod server;
mod settings;
mod slots;
mod sql;
mod standing;
mod startup;
mod state;
pub mod tls;
mod unit;
mod wal;

//! The back end for Pacemaker, where a ticket gates resources of a cluster (docs/pacemaker.md).
//!
//! A grant, a stop and a fence are written into the cluster's CIB, and Pacemaker acts on them. A fence is
//! over when Pacemaker's state proves that no gated resource runs any more. Every call to Pacemaker is a
//! process with a time limit.
//!
//! | Job | Modules |
//! |---|---|
//! | the operations | `backend`, `cluster`, `check`, [`drain`] |
//! | calling Pacemaker | `tools`, `turns`, [`while_armed`] |
//! | reading the cluster | `view`, `cached`, `cib`, `history`, `simulation`, `service`, `index`, `constraints`, `gates`, `agents`, `timeouts`, [`xml`] |
//! | judging what was read | `proof`, `settle`, `probe`, `started`, `health`, `disabled`, `maintenance`, `review`, `facts`, `reconcile` |
//! | writing the CIB | `change`, `writer`, `attributes`, `cfg_name` |
//! | following the CIB | `watch`, `operator` |
//! | watching DRBD | `replication`, `drbd` |
//! | taking running resources over | [`adoption`] |
//! | commands for people and hooks | [`commands`] |

pub mod adoption;
mod agents;
mod attributes;
mod backend;
mod cached;
mod cfg_name;
mod change;
mod check;
mod cib;
mod cluster;
pub mod commands;
mod constraints;
mod disabled;
pub mod drain;
mod drbd;
mod error;
mod exclusive;
mod facts;
#[cfg(test)]
mod fixture;
mod gates;
mod health;
mod history;
mod index;
mod maintenance;
mod measured;
mod operator;
mod probe;
mod proof;
mod reconcile;
mod replication;
mod review;
mod service;
mod settle;
mod simulation;
mod started;
mod timeouts;
mod tools;
mod turns;
mod version;
mod view;
mod watch;
pub mod while_armed;
mod writer;
pub mod xml;

pub use backend::PacemakerBackend;
pub use check::forbids_start;
pub use error::PacemakerError;

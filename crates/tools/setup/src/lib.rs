//! Sets formations and hosts up: `sitegate create`, `bundle`, `join` and `pki`, and their rollout over ssh.
//!
//! [`create`] turns a [`workload`] into configuration files, with the timers and tables of [`gate`]. [`pki`]
//! issues the certificates and keeps the operator's directory. Each member's files are packed into a bundle,
//! which [`join`] installs on its host. [`rollout`] does that from a workstation, through [`ssh`]. [`adopt`]
//! takes running services over, and hands them back. [`cluster`] finds a site's nodes, and [`booth`] replaces a running booth.

pub mod adopt;
pub mod booth;
mod bundle;
mod changes;
pub mod cluster;
pub mod create;
mod drafts;
pub mod drop_ins;
pub mod environment;
pub mod fence_needs;
mod fenced_file;
pub mod gate;
pub mod join;
pub mod keys;
pub mod own_directory;
pub mod own_site;
pub mod pki;
pub mod redact;
pub mod repack;
pub mod risk;
pub mod roll;
pub mod rollout;
pub mod ssh;
mod systemctl;
pub mod tentative;
pub mod ticket;
pub mod workload;
pub mod workstation;

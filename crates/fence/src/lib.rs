//! Local fencing: making sure that a resource does not run at this site.
//!
//! [`sitegate_deadman`] decides when (a state machine without I/O, which the simulator runs too), [`plan`] says what, [`config`] reads
//! both from `fenced.toml`. The rest is what the daemon `sitegate-fenced` is made of: [`daemon`] drives the deadman,
//! [`journal`], [`store`], [`leases`] and [`publisher`] keep its state; [`containment`], [`keeper`], [`programs`] and
//! [`strike`] run and kill programs; [`drivers`] run the levels of plans, by what [`agent`], [`pacemaker`], [`reboot`],
//! [`systemd`] and [`watchdog`] can do.

pub mod agent;
mod aside;
pub mod config;
pub mod containment;
pub mod daemon;
pub mod drivers;
pub mod guard;
pub mod journal;
pub mod keeper;
pub mod leases;
pub mod pacemaker;
pub mod plan;
pub mod programs;
pub mod publisher;
pub mod reboot;
mod records;
pub mod roster;
pub mod store;
pub mod strike;
pub mod systemd;
pub mod verb;
mod versions;
pub mod watchdog;
mod xml;

//! A primary with one standby under a ticket (docs/recipes.md).
//!
//! The attribute `in-sync` of a site is its *mark*. Six rules keep acknowledged writes:
//!
//! 1. A site whose mark is `yes` has every acknowledged write. Only such a site is promoted.
//! 2. A primary acknowledges a write that the standby lacks only after a quorum has stored `no` for the
//!    standby. Every such mark carries the token and the version, so neither a former primary nor a delayed
//!    `yes` can undo it.
//! 3. Every server starts as a standby. It is primary only while the *gate file* exists, which no reboot
//!    survives.
//! 4. The data of a site that is `yes` is never overwritten.
//! 5. A mark is about one data set, whose identifier is stored with it. No other data set is promoted.
//! 6. A holder that returns compares its data with the standby's first. It gives way to a standby that is ahead,
//!    and leaves one that can follow its `yes`.
//!
//! [`rules`] and [`policy`] decide, and [`marks`] stores. The engine takes the steps, for any
//! [`Product`](product::Product): [`promotion`], [`primary`], [`catch_up`], [`hand_over`], [`failure`] and [`report`].
//! PostgreSQL is one product. [`recipe`] is the program `sitegate-replica`, for any that a recipe describes.

pub mod backlog;
pub mod catch_up;
mod changes;
pub mod disk;
pub mod error;
pub mod failure;
pub mod files;
pub mod hand_over;
pub mod marks;
pub mod mounts;
pub mod pair;
pub mod policy;
pub mod primary;
pub mod processes;
pub mod product;
pub mod program;
pub mod promotion;
pub mod recipe;
mod replaced;
pub mod report;
pub mod rules;
pub mod service;
pub mod store;
#[cfg(test)]
mod world;

//! Planted bugs, which show that the checkers find faults. `cargo xtask mutants` plants one after the other,
//! and reports the check that killed each.
//!
//! Each bug is a [`planted!`] in the code that it breaks. Without `--cfg sitegate_mutants` that is `false`,
//! and this crate has no list, name or state. It is a `cfg` and not a feature, because cargo unifies the
//! features of a dependency tree, and one careless `cargo build` would ship the bugs.

#![cfg_attr(not(any(sitegate_mutants, test)), no_std)]
#![forbid(unsafe_code)]

#[cfg(any(sitegate_mutants, test))]
mod bugs;

#[cfg(any(sitegate_mutants, test))]
pub use bugs::{Mutant, plant, planted};

/// Whether the bug of this name is planted, as `planted!(GuardIgnored)`.
#[cfg(sitegate_mutants)]
#[macro_export]
macro_rules! planted {
    ($mutant:ident) => {
        $crate::planted($crate::Mutant::$mutant)
    };
}

/// Whether the bug of this name is planted, as `planted!(GuardIgnored)`. In this build it never is. Only a
/// mutant build checks that the name exists.
#[cfg(not(sitegate_mutants))]
#[macro_export]
macro_rules! planted {
    ($mutant:ident) => {
        false
    };
}

//! The fence daemon `sitegate-fenced`, which makes sure that a resource does not run at this site without its
//! ticket.
//!
//! [`sitegate_deadman`] decides when to fence, [`sitegate_backend::config`] defines the plans, and
//! [`backends`] carry them out.
//!
//! | Job | Modules |
//! |---|---|
//! | the loop around the deadman | [`daemon`] |
//! | state | [`journal`], [`store`], [`publisher`], [`accepted`] |
//! | running and killing programs | [`programs`], [`keeper`], [`containment`], [`strike`] |
//! | ending the machine | [`reboot`], [`watchdog`] |
//! | deadlines while the daemon is stopped | [`guard`] |

pub mod accepted;
pub mod backends;
pub mod command_line;
pub mod containment;
pub mod daemon;
mod definition;
mod facts;
pub mod guard;
mod helper;
pub mod journal;
pub mod keeper;
pub mod programs;
pub mod publisher;
pub mod reboot;
mod records;
pub mod store;
pub mod strike;
pub mod watchdog;

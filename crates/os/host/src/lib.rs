//! The services of the host that sitegate's daemons use: clocks, durable files, programs with time limits and
//! their killing, and helpful configuration errors. Linux only.

pub mod causes;
pub mod cgroup;
pub mod clock;
pub mod console;
pub mod diagnostic;
pub mod durable;
pub mod few;
pub mod format;
pub mod harmless;
pub mod input;
pub mod instance;
pub mod journald;
pub mod keys;
pub mod lock;
pub mod log;
pub mod message;
pub mod modes;
pub mod mounts;
pub mod output;
pub mod process;
pub mod program;
mod readiness;
pub mod reload;
pub mod service;
pub mod spawn;
pub mod sweep;
pub mod tested;
pub mod text;
pub mod user;

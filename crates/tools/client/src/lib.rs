//! For applications that check for themselves whether their site holds a ticket: a cluster that must know
//! which site may write, a job that must run at one site, or a service that passes its token to its storage.
//!
//! [`Watch`] follows one ticket on the socket of this site's `sitegate-fenced`. That daemon knows the
//! deadline of the lease ([`Tenure`]), and fences at the deadline even if every other daemon is dead. A
//! [`Section`] can be entered only with enough time left, and reports at its end whether the lease was still
//! valid. The user must be allowed to connect: see `allow-uid` and `join` in `docs/fencing.md`.
//!
//! ```no_run
//! use std::{path::Path, time::Duration};
//!
//! use sitegate_client::{Name, Watch};
//!
//! # async fn store(token: sitegate_client::Token) -> std::io::Result<()> { Ok(()) }
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let mut ticket = Watch::connect(Path::new("/run/sitegate-fenced/fenced.sock"), Name::new("db")?).await?;
//! loop {
//!     let tenure = ticket.held().await;
//!     println!("this site holds db, with token {}", tenure.token);
//!     while let Ok(section) = ticket.enter(Duration::from_secs(2)) {
//!         // Storage that knows a larger token refuses this one.
//!         store(section.token()).await?;
//!         section.leave()?;
//!     }
//! }
//! # }
//! ```
//!
//! What this cannot do is stop the application. A process that is frozen after it has entered a section wakes
//! up in it. Only storage that compares tokens is safe from that, or an application that the fence daemon
//! kills: one that `start` has started, that runs under `sitegate run`, or that has joined
//! (`docs/clients.md`, "Joining").

mod known;
mod section;
mod tenure;
#[cfg(test)]
mod tests;
mod watch;

pub use section::{Lost, NotHeld, Section};
pub use sitegate_fence_client::wire::{Boot, Deadline, Name, NameError, Now, Raw, Span, Token};
pub use tenure::{Tenure, now};
pub use watch::{Watch, WatchError};

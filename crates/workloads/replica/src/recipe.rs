//! The program `sitegate-replica`: hooks and an agent that run a recipe's verbs (docs/recipes.md).
//!
//! The recipe knows the product and nothing of tickets. This module decides when each verb may run.

mod agent;
mod awaited;
mod built_in;
pub mod command_line;
mod hooks;
mod kept;
pub mod mariadb;
pub(crate) mod policy;
mod process;
mod product;
mod rest;
mod role_socket;
mod server;
mod shell;
mod throttle;
pub(crate) mod verbs;

pub use server::{Server, levels};
pub use sitegate_files::users_link;
pub use verbs::Recipe;

//! The daemon's socket: who may connect, and what clients are sent.

pub(super) mod access;
pub(super) mod admission;
pub(super) mod clients;
pub(super) mod connection;
pub(super) mod findings;
pub(super) mod history;
pub(super) mod listen;
pub(super) mod queries;
pub(super) mod requester;
pub(super) mod status;

//! A CA for one formation, without openssl: it issues, renews, shows and revokes the certificates of members,
//! operators and viewers.
//!
//! Everything is in one directory: `ca/` with the CA's key, which belongs on no member, and one certificate
//! directory (a [`Pack`]) for each certificate, with what its owner needs: `ca.pem`, `NAME.pem` and
//! `NAME.key`.
//!
//! Keys are ECDSA on P-256 with SHA-256 rather than Ed25519: TLS libraries, browsers, smart cards and
//! FIPS-bound hosts all take them, so an operator's certificate works wherever it is carried, and a CA
//! outlives many of those.

mod authfile;
mod authority;
mod cli;
mod days;
mod error;
mod files;
mod host_files;
mod hosts;
mod pack;
mod revocation_list;
mod revoke;
mod setup;
mod show;
mod unrepeated;
mod values;

pub use authority::Authority;
pub(crate) use cli::Rollout;
pub use cli::{InitArgs, IssueArgs, PkiCommand, RenewArgs, RevokeArgs, ShowArgs, run};
pub use days::{CA_DAYS, DAYS_MAX, MEMBER_DAYS, PERSON_DAYS};
pub use error::PkiError;
pub(crate) use host_files::{NODES_DIRECTORY, PATRONI_DIRECTORY, member_toml};
pub use hosts::Hosts;
pub use pack::{FormationCertificates, Pack};
pub(crate) use revocation_list::with_list;
pub use setup::{FileTexts, SetupDirectory, Written};
pub use show::{Shown, ShownKey};
pub use values::HELM_UPGRADE;

//! A member's TLS configurations, as of one loading of its files.

use std::sync::Arc;

use rustls::{ClientConfig, ServerConfig};
use sitegate_config::{Formation, MemberName, TlsFiles};
use sitegate_host::diagnostic::ConfigError;

use super::credentials::Credentials;
use super::service::Service;

/// Everything that a member needs to be called and to call.
#[derive(Debug)]
pub struct MemberTls {
    /// Ours.
    pub credentials: Credentials,
    /// For the port that the others connect to.
    pub server: Arc<ServerConfig>,
}

impl MemberTls {
    /// Loads what member `me` of `formation` needs; the error holds everything that is wrong with the files.
    pub fn load(files: &TlsFiles, formation: &Formation, me: &MemberName) -> Result<Self, ConfigError> {
        let credentials = Credentials::load(files)?;
        credentials.expect_member(files, &formation.name, me)?;
        Ok(Self { server: credentials.server(), credentials })
    }

    /// For calling `member` as a peer: the handshake fails if anybody else answers.
    pub fn client(&self, member: &MemberName) -> Arc<ClientConfig> {
        self.credentials.client_to(member, Service::Peer)
    }
}

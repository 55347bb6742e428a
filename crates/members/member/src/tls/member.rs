//! A member's TLS configurations, as of one loading of its files.

use std::sync::Arc;

use rustls::{ClientConfig, ServerConfig};
use sitegate_config::{Formation, MemberName, TlsFiles};
use sitegate_host::diagnostic::ConfigError;

use super::credentials::Credentials;
use super::service::Service;

/// A member's TLS configurations for accepting and opening connections.
#[derive(Debug)]
pub struct MemberTls {
    /// This member's credentials.
    pub credentials: Credentials,
    /// The configuration for accepting connections.
    pub server: Arc<ServerConfig>,
}

impl MemberTls {
    /// Loads the TLS files of member `me` of `formation`. The error lists all their faults.
    pub fn load(files: &TlsFiles, formation: &Formation, me: &MemberName) -> Result<Self, ConfigError> {
        let credentials = Credentials::load(files)?;
        credentials.expect_member(files, &formation.name, me)?;
        Ok(Self { server: credentials.server(), credentials })
    }

    /// The configuration for connecting to `member` as a peer. The handshake fails if another party answers.
    pub fn client(&self, member: &MemberName) -> Arc<ClientConfig> {
        self.credentials.client_to(member, Service::Peer)
    }
}

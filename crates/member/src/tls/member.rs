//! A member's TLS configurations, as of one loading of its files.

use std::collections::BTreeMap;
use std::sync::Arc;

use rustls::{ClientConfig, ServerConfig};
use sitegate_host::diagnostic::ConfigError;

use super::credentials::Credentials;
use super::service::Service;
use crate::config::{Formation, MemberName, TlsFiles};

/// Everything that a member needs to be called and to call.
#[derive(Debug)]
pub struct MemberTls {
    /// Ours.
    pub credentials: Credentials,
    /// For the port that the others connect to.
    pub server: Arc<ServerConfig>,
    clients: BTreeMap<MemberName, Arc<ClientConfig>>,
}

impl MemberTls {
    /// Loads what member `me` of `formation` needs; the error holds everything that is wrong with the files.
    pub fn load(files: &TlsFiles, formation: &Formation, me: &MemberName) -> Result<Self, ConfigError> {
        let credentials = Credentials::load(files)?;
        credentials.expect_member(files, &formation.name, me)?;
        let names = || formation.members.iter().map(|member| member.name.clone());
        Ok(Self {
            server: credentials.server(names().collect()),
            clients: names()
                .map(|name| (name.clone(), credentials.client_to(&name, Service::Peer)))
                .collect(),
            credentials,
        })
    }

    /// For calling `member` as a peer: the handshake fails if anybody else answers. None if the formation has no such member.
    pub fn client(&self, member: &MemberName) -> Option<Arc<ClientConfig>> {
        self.clients.get(member).cloned()
    }
}

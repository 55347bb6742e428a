//! The API of the other members, called with this member's certificate.

use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use sitegate_api::{Client, Connect, Connecting, Connection};

use crate::api::state::{Api, Observed};
use crate::config::Address;
use crate::net::{Resolver, first_success};
use crate::tls::{Service, call, explain};

/// How long a member may take to accept a connection.
const ACCEPT_WITHIN: Duration = Duration::from_secs(5);
/// How long one address is tried alone.
const STAGGER: Duration = Duration::from_millis(300);
/// The longest reply or line, in bytes: 5000 entries of a journal fit.
const REPLY_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Another member's API.
#[derive(Debug)]
pub(in crate::api) struct Remote {
    pub(in crate::api) id: u8,
    pub(in crate::api) name: String,
    pub(in crate::api) addresses: Vec<Address>,
    tls: Arc<ClientConfig>,
    resolver: Resolver,
}

impl Remote {
    /// The other members that are reachable, and the names of the rest.
    pub(in crate::api) fn all(api: &Api, observed: &Observed) -> (Vec<Self>, Vec<String>) {
        let (configuration, statuses) = (api.shared.configuration.get(), api.members(observed));
        let (mut reachable, mut unreachable) = (Vec::new(), Vec::new());
        for member in
            configuration.formation.members.iter().filter(|member| member.id != configuration.me().id)
        {
            if statuses.iter().any(|status| status.id == member.id.get() && status.reachable) {
                reachable.push(Self {
                    id: member.id.get(),
                    name: member.name.to_string(),
                    addresses: member.addresses.clone(),
                    tls: api.shared.tls.get().credentials.client_to(&member.name, Service::Api),
                    resolver: api.peers.resolver().clone(),
                });
            } else {
                unreachable.push(member.name.to_string());
            }
        }
        (reachable, unreachable)
    }

    pub(in crate::api) fn client(self) -> Client {
        Client::new(self).with_reply_limit(REPLY_BYTES_MAX)
    }
}

impl Connect for Remote {
    fn connect(&self) -> Connecting<'_> {
        let connect = |address: &Address| {
            let (resolver, address, tls) = (self.resolver.clone(), address.clone(), Arc::clone(&self.tls));
            async move {
                let called = call(&resolver, &address, tls, ACCEPT_WITHIN).await;
                called.map_err(|error| format!("{address}: {}", explain(&error)))
            }
        };
        let attempts = self.addresses.iter().map(connect).collect();
        Box::pin(async move {
            let stream = first_success(STAGGER, attempts).await.map_err(|errors| errors.join("; "))?;
            Ok(Box::new(stream) as Box<dyn Connection>)
        })
    }

    fn name(&self) -> String {
        self.name.clone()
    }
}

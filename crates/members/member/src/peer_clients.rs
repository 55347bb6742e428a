//! The API of another member, over its members' port and with this member's certificate.

use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use sitegate_api::{Client, Connect, Connecting, Connection};
use sitegate_config::{Address, Member};
use sitegate_protocol::MemberId;

use crate::net::{Resolver, first_success};
use crate::peers::tcp::for_slow_links;
use crate::state::shared::Shared;
use crate::tls::{Credentials, Service, call, explain};

/// How long a member may take to accept a connection.
const ACCEPT_WITHIN: Duration = Duration::from_secs(5);
/// How long one address is tried alone.
const STAGGER: Duration = Duration::from_millis(300);
/// The longest reply, in bytes: a sentence for each of 10 000 tickets fits.
const REPLY_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Makes clients of the other members.
#[derive(Clone, Debug)]
pub struct PeerClients {
    pub(crate) shared: Arc<Shared>,
    pub(crate) resolver: Resolver,
}

impl PeerClients {
    /// A client of the member `id`, at its configured addresses; `None` if the formation has no such member.
    #[must_use]
    pub fn of(&self, id: MemberId) -> Option<Client> {
        let configuration = self.shared.configuration.get();
        let member = configuration.formation.members.iter().find(|member| member.id.get() == id.get())?;
        Some(self.at(member, configuration.addresses_of(member)))
    }

    /// A client of `member`, at `addresses`.
    pub(crate) fn at(&self, member: &Member, addresses: Vec<Address>) -> Client {
        let accept_within = for_slow_links(ACCEPT_WITHIN, &self.shared.configuration.get().formation);
        member_client(member, addresses, &self.shared.tls.get().credentials, &self.resolver, accept_within)
    }
}

/// A client of `member` at `addresses`, which may take `accept_within` to accept a connection.
#[must_use]
pub fn member_client(
    member: &Member,
    addresses: Vec<Address>,
    credentials: &Credentials,
    resolver: &Resolver,
    accept_within: Duration,
) -> Client {
    let tls = credentials.client_to(&member.name, Service::Api);
    let peer =
        Peer { name: member.name.to_string(), addresses, tls, resolver: resolver.clone(), accept_within };
    Client::new(peer).with_reply_limit(REPLY_BYTES_MAX)
}

#[derive(Debug)]
struct Peer {
    name: String,
    addresses: Vec<Address>,
    tls: Arc<ClientConfig>,
    resolver: Resolver,
    accept_within: Duration,
}

impl Connect for Peer {
    fn connect(&self) -> Connecting<'_> {
        let connect = |address: &Address| {
            let resolver = self.resolver.clone();
            let address = address.clone();
            let tls = Arc::clone(&self.tls);
            let accept_within = self.accept_within;
            async move {
                let called = call(&resolver, &address, tls, accept_within).await;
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

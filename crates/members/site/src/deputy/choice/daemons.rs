//! Asks the site's own daemons, and the other members, for their status.

use std::time::Duration;

use sitegate_api::{Client, Error, Standing, Status, StatusQuery, Vote};
use sitegate_config::Configuration;
use sitegate_member::net::Resolver;
use sitegate_member::site::member_client;
use sitegate_member::tls::Credentials;
use sitegate_protocol::{majority, recovery_peers};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::active::NODE_ACCEPTS_WITHIN;

/// How long a daemon may take for a connection, and then again for its status.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(2);

pub(super) struct Daemons<'a> {
    pub(super) configuration: &'a Configuration,
    pub(super) resolver: &'a Resolver,
}

impl Daemons<'_> {
    /// The status of `sitegated` on this node, if it answers.
    pub(super) async fn own(&self) -> Option<Status> {
        ask(Client::unix(&self.configuration.local.socket)).await.flatten()
    }

    /// An entry for each of the site's addresses at which a daemon accepts a connection, with its status if it has sent one.
    pub(super) async fn of_site(&self) -> Result<Vec<Option<Status>>, String> {
        let (me, credentials) = (self.configuration.me(), self.credentials()?);
        let at = |address| member_client(me, vec![address], &credentials, self.resolver, NODE_ACCEPTS_WITHIN);
        Ok(ask_all(me.addresses.iter().cloned().map(at)).await)
    }

    /// Whether any other member reaches this site, and whether enough of them answer to recover a stale store.
    pub(super) async fn ask_members(&self) -> Result<(bool, bool), String> {
        let Self { configuration, resolver } = self;
        let (me, credentials) = (&configuration.local.name, self.credentials()?);
        let others = configuration.formation.members.iter().filter(|member| member.name != *me);
        let clients = others.map(|it| {
            member_client(it, configuration.addresses_of(it), &credentials, resolver, ANSWER_WITHIN)
        });
        let answers = Vec::from_iter(ask_all(clients).await.into_iter().flatten());
        let is_heard =
            answers.iter().flat_map(|it| &it.members).any(|it| it.name == me.as_str() && it.reachable);
        let reported = answers.iter().map(|it| it.voters).max().filter(|voters| *voters > 0);
        let voters = reported.unwrap_or(configuration.formation.members.len());
        let helps = |it: &&Status| {
            !it.store_is_stale
                && it.members.iter().any(|own| own.name == it.member && own.membership == Vote::Voter)
        };
        Ok((is_heard, answers.iter().filter(helps).count() >= recovery_peers(voters).min(voters - 1)))
    }

    fn credentials(&self) -> Result<Credentials, String> {
        Credentials::load(&self.configuration.local.tls).map_err(|error| error.to_string())
    }
}

/// Whether a member votes and has quorum.
pub(super) fn works(status: &Status) -> bool {
    let reached = status.members.iter().filter(|it| it.reachable && it.membership == Vote::Voter);
    status.standing == Standing::Voting && reached.count() >= majority(status.voters)
}

async fn ask_all(clients: impl Iterator<Item = Client>) -> Vec<Option<Status>> {
    JoinSet::from_iter(clients.map(ask)).join_all().await.into_iter().flatten().collect()
}

/// `None` if nothing accepts the connection.
async fn ask(client: Client) -> Option<Option<Status>> {
    match timeout(2 * ANSWER_WITHIN, client.status(&StatusQuery::first(1))).await {
        Ok(Err(Error::Connect { .. })) => None,
        Ok(answer) => Some(answer.ok()),
        Err(_elapsed) => Some(None),
    }
}

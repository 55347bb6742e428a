//! Asks all members about some tickets, because this host's member may have missed a change while the host was off.

use std::path::Path;
use std::time::Duration;

use sitegate_api::{Client, Status, StatusQuery};
use sitegate_config::Configuration;
use sitegate_member::net::Resolver;
use sitegate_member::site::member_client;
use sitegate_member::tls::Credentials;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::machine::{Done, Names, News};
use super::standing::Standing;

/// How long a host that boots keeps its services waiting for members that do not answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// The newest of what the members know. Any change has reached a majority, so it waits for no more answers than that.
pub(super) async fn ask_members(directory: &Path, tickets: &Names) -> Done<News> {
    let configuration = Configuration::load(directory)?;
    let (me, members) = (configuration.me(), &configuration.formation.members);
    let (credentials, resolver) = (Credentials::load(&configuration.local.tls)?, Resolver::for_command());
    let others = members.iter().filter(|it| it.name != me.name);
    let clients = others
        .map(|it| member_client(it, configuration.addresses_of(it), &credentials, &resolver, ANSWER_WITHIN));
    let query = StatusQuery::matching(&Vec::from_iter(tickets.iter().cloned()));
    let mut calls = JoinSet::from_iter(
        clients.chain([Client::unix(&configuration.local.socket)]).map(|it| answer_of(it, query.clone())),
    );
    let mut answers = Vec::new();
    let collect = async {
        while answers.len() <= members.len() / 2
            && let Some(answer) = calls.join_next().await
        {
            answers.extend(answer);
        }
    };
    // After the time limit, the answers so far count.
    let _ = timeout(ANSWER_WITHIN, collect).await;
    let newest = |name: &String| {
        let known = answers.iter().flat_map(|it| &it.tickets).filter(|it| it.ticket == *name);
        known.max_by_key(|it| (it.intent_version, it.token, it.attested)).map(Standing::from)
    };
    let membership = answers.iter().max_by_key(|it| it.epoch);
    Ok(News {
        is_removed: configuration.is_retired()
            || membership.is_some_and(|it| it.members.iter().all(|it| it.id != me.id.get())),
        standings: tickets.iter().filter_map(newest).collect(),
    })
}

/// Keeps asking, since the network may come up late.
async fn answer_of(member: Client, query: StatusQuery) -> Status {
    loop {
        match member.status(&query).await {
            Ok(status) => return status,
            Err(_) => sleep(ASK_AGAIN_AFTER).await,
        }
    }
}

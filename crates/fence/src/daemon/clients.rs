//! What those who are connected say, and what they are told.

use sitegate_deadman::State;
use sitegate_fence_client::request::{Reply, event_line, reply_line};
use sitegate_fence_client::status::{Extended, NotExtended};
use sitegate_fence_client::wire::{CohortId, Name, Notice, Refusal};
use sitegate_sans_io::fence::{ClientId, FenceReply};

use super::access::Peer;
use super::asker::Asker;
use super::core::Core;
use super::session::FromClient;

impl Core {
    pub(super) fn client(&mut self, message: FromClient) {
        match message {
            FromClient::Connected { client, peer, outbox, cut } => {
                self.sessions.connected(client, peer, outbox, cut);
            }
            FromClient::Request { client, id, request, room } => {
                let asker = Asker::new(client, id);
                match self.sessions.get(client).map(|connected| connected.peer) {
                    Some(Peer { rights, .. }) if rights.permit(&request) => {
                        self.request(asker, request, room);
                    }
                    Some(Peer { uid, .. }) => {
                        self.reply(asker, &Reply::refused(Refusal::NotAllowed { uid }));
                    }
                    // It was cut off with requests on their way, and nobody knows any more what it may ask for.
                    None => {}
                }
            }
            FromClient::Reload { client, request, .. } => self.reload_request(client, &request),
            FromClient::Finished { client } => {
                self.sessions.finished(client);
                self.let_go(client);
            }
            FromClient::Gone { client } => {
                self.sessions.remove(client);
                self.pump.gone(client);
            }
        }
    }

    pub(super) fn tell_watchers(&mut self, line: &str) {
        for client in self.sessions.who(|connected| connected.watches) {
            self.send(client, line.to_owned());
        }
    }

    /// From now on `asker` is told all of one resource.
    pub(super) fn watch(&mut self, asker: Asker, resource: Name) {
        let Some(watched) = self.watched(&resource) else {
            return self.reply(asker, &Reply::refused(Refusal::UnknownResource));
        };
        if let Some(connected) = self.sessions.get_mut(asker.client) {
            connected.watched.insert(resource);
        }
        self.reply(asker, &Reply::Watched(Box::new(watched)));
    }

    /// Tells what happened to a resource to those who want to know; `news` to those who watch all.
    pub(super) fn tell(&mut self, notice: &Notice, news: bool) {
        let resource = notice.resource();
        let routine =
            matches!(notice, Notice::Armed { .. } | Notice::Started { .. } | Notice::Stopped { .. });
        let told = self.sessions.who(|connected| {
            (news && connected.watches && !(routine && connected.quiet))
                || connected.watched.contains(resource)
        });
        if told.is_empty() {
            return;
        }
        if let Ok(line) = event_line(notice) {
            told.into_iter().for_each(|client| self.send(client, line.clone()));
        }
    }

    /// Tells those who watch a resource of these cohorts its new deadline.
    pub(super) fn tell_extended(&mut self, cohorts: &[CohortId]) {
        for resource in self.sessions.all_watched() {
            let deadman = self.pump.deadman();
            let is_extended = deadman.cohort_of(&resource).is_some_and(|id| cohorts.contains(&id));
            if let Some(State::Armed { token, deadline, .. }) =
                deadman.view(&resource).filter(|_| is_extended).map(|view| view.state)
            {
                self.tell(&Notice::Extended { resource, token, deadline }, false);
            }
        }
    }

    pub(super) fn answer(&mut self, asker: Asker, answer: FenceReply) {
        self.reply(asker, &reply_of(asker, answer));
    }

    pub(super) fn reply(&mut self, asker: Asker, reply: &Reply) {
        if let Ok(line) = reply_line(asker.id, reply) {
            self.send(asker.client, line);
        }
        self.let_go(asker.client);
    }

    pub(super) fn send(&mut self, client: ClientId, line: String) {
        if !self.sessions.send(client, line) {
            self.pump.gone(client);
        }
    }

    /// A client that asks no more is let go once nothing is left to tell it.
    pub(super) fn let_go(&mut self, client: ClientId) {
        if self.sessions.is_finished(client) && !self.pump.owes(client) {
            self.sessions.remove(client);
        }
    }
}

fn reply_of(asker: Asker, answer: FenceReply) -> Reply {
    match answer {
        FenceReply::Armed(deadline) => Reply::Armed { deadline, nothing_to_start: asker.nothing_to_start },
        FenceReply::Extended(extended) => {
            let refused = extended.refused.into_iter().map(|(resource, token, refusal)| {
                let why = refusal.to_string();
                NotExtended { resource, token, refusal, why }
            });
            let (cohorts, unknown) = (extended.cohorts, extended.unknown);
            Reply::Extended(Extended { refused: refused.collect(), cohorts, unknown })
        }
        FenceReply::Started(failed) => Reply::Started { failed },
        FenceReply::Stopped(failed) => Reply::Stopped { failed },
        FenceReply::Receipt(receipt) => Reply::Receipt(receipt),
        FenceReply::Refused(refusal) => Reply::refused(refusal),
        FenceReply::Failed(why) => Reply::Error { why },
    }
}

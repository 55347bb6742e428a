//! Telling readers how everything stands. The loop looks once for several of them, and their answers are written down on a thread of its
//! own: however many ask, and however often, no deadline waits for more than one look.

use sitegate_fence_client::request::{Reply, reply_line};
use tokio::sync::OwnedSemaphorePermit;

use super::asker::Asker;
use super::core::Core;
use super::ends::{Done, tell};
use super::readers::{EACH_MAX, Question};
use crate::aside::aside;

impl Core {
    /// Has `asker` answered soon.
    pub(super) fn read(&mut self, asker: Asker, question: Question, room: OwnedSemaphorePermit) {
        let Some(connected) = self.sessions.get_mut(asker.client) else { return };
        if connected.reading >= EACH_MAX {
            let why = format!("{EACH_MAX} of your questions wait already: read the answers first");
            return self.reply(asker, &Reply::Error { why });
        }
        connected.reading += 1;
        self.readers.add(asker, question, room);
    }

    /// Begins to answer some of those who wait, unless others are being answered.
    pub(super) fn answer_readers(&mut self) {
        let sessions = &self.sessions;
        let asked = self.readers.next(|client| sessions.get(client).is_some());
        if asked.is_empty() {
            return;
        }
        let askers: Vec<Asker> = asked.iter().map(|reader| reader.asker).collect();
        let (status, history) = (Reply::Status(self.status()), self.history.clone());
        let write = move || asked.iter().map(|reader| reader.answer(&status, &history)).collect();
        match aside("readers", write) {
            Ok(written) => {
                self.readers.writing = true;
                let done = self.runs.done.clone();
                tokio::spawn(async move {
                    let lines = written.await.unwrap_or_default();
                    tell(&done, Done::Read(askers, lines)).await;
                });
            }
            Err(error) => {
                let why = format!("this machine gives no thread to answer with: {error}");
                let line = |asker: &Asker| reply_line(asker.id, &Reply::Error { why: why.clone() });
                let lines = askers.iter().filter_map(|asker| line(asker).ok()).collect();
                self.readers_answered(&askers, lines);
            }
        }
    }

    /// Their answers are written down.
    pub(super) fn readers_answered(&mut self, askers: &[Asker], lines: Vec<String>) {
        self.readers.writing = false;
        for (asker, line) in askers.iter().zip(lines) {
            self.send(asker.client, line);
        }
        for asker in askers {
            if let Some(connected) = self.sessions.get_mut(asker.client) {
                connected.reading -= 1;
            }
            self.let_go(asker.client);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use sitegate_sans_io::fence::ClientId;
    use tokio::sync::Semaphore;

    use super::super::fixture;
    use super::super::readers::AT_ONCE;
    use super::*;
    use crate::reboot::Restarter;

    #[tokio::test]
    async fn a_few_readers_at_a_time_share_one_look() {
        let dir = tempfile::tempdir().unwrap();
        let text = "[resource.db]\nfence = []\nunfenced = true\n";
        let restarter = Restarter::start(|_| String::new()).unwrap();
        let (mut core, mut done) = fixture::core(dir.path(), text, restarter);
        let room = Arc::new(Semaphore::new(20));
        let _told: Vec<_> = (0..20).map(|number| fixture::connect(&mut core, ClientId(number))).collect();
        for number in 0..20 {
            let asker = Asker::new(ClientId(number), Some(number));
            let question = match number {
                0 => Question::History { resource: None, limit: None },
                _ => Question::Status,
            };
            core.read(asker, question, Arc::clone(&room).try_acquire_owned().unwrap());
        }
        core.answer_readers();
        core.answer_readers();
        assert_eq!(core.readers.waiting.len(), 20 - AT_ONCE, "others wait for their turn");
        let Some(Done::Read(askers, lines)) = done.recv().await else { panic!("no answers") };
        assert_eq!((askers.len(), lines.len()), (AT_ONCE, AT_ONCE));
        assert!(lines[0].starts_with("{\"id\":0,\"reply\":\"history\""), "{}", lines[0]);
        assert!(lines[1].starts_with("{\"id\":1,\"reply\":\"status\""), "{}", lines[1]);
        assert_eq!(room.available_permits(), AT_ONCE, "their room is free again");
        // Whoever is gone is not waited for, and nobody asks without end.
        (5..20).for_each(|number| core.sessions.remove(ClientId(number)));
        let asker = Asker::new(ClientId(4), None);
        for _ in 0..2 * EACH_MAX {
            core.read(asker, Question::Status, Arc::clone(&room).try_acquire_owned().unwrap());
        }
        core.done(Done::Read(askers, lines));
        core.answer_readers();
        assert!(core.readers.waiting.is_empty());
    }
}

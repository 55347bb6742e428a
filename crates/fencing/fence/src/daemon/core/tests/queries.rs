//! Queries for status and history.

use std::sync::Arc;

use sitegate_sans_io::fence::ClientId;
use tokio::sync::Semaphore;

use super::super::*;
use crate::daemon::fixture;
use crate::daemon::socket::queries::AT_ONCE;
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
        let requester = Requester::new(ClientId(number), Some(number));
        let question = match number {
            0 => Question::History { resource: None, limit: None },
            _ => Question::Status,
        };
        core.read(requester, question, Arc::clone(&room).try_acquire_owned().unwrap());
    }
    core.answer_queries();
    core.answer_queries();
    assert_eq!(core.queries.waiting.len(), 20 - AT_ONCE, "others wait for their turn");
    let Some(Completion::Read(requesters, lines)) = done.recv().await else { panic!("no answers") };
    assert_eq!((requesters.len(), lines.len()), (AT_ONCE, AT_ONCE));
    assert!(lines[0].starts_with("{\"id\":0,\"reply\":\"history\""), "{}", lines[0]);
    assert!(lines[1].starts_with("{\"id\":1,\"reply\":\"status\""), "{}", lines[1]);
    assert_eq!(room.available_permits(), AT_ONCE, "their room is free again");
    // Clients that are gone are skipped, and each client's queries are bounded.
    (5..20).for_each(|number| core.clients.remove(ClientId(number)));
    let requester = Requester::new(ClientId(4), None);
    for _ in 0..2 * EACH_MAX {
        core.read(requester, Question::Status, Arc::clone(&room).try_acquire_owned().unwrap());
    }
    core.done(Completion::Read(requesters, lines));
    core.answer_queries();
    assert!(core.queries.waiting.is_empty());
}

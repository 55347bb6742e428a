//! Events and notifications of real members.

use std::sync::Arc;

use sitegate_api::{Event, EventKind};
use sitegate_config::Configuration;
use sitegate_host::clock::unix_ms;
use sitegate_member::events::{EVENTS_MAX, time};
use sitegate_member::notify;
use sitegate_member::state::shared::Shared;
use sitegate_member::tls::MemberTls;

use crate::support::formation::{Formation, MemberFiles};
use crate::support::wait_for;

mod receiver;
mod slow;

use receiver::Receiver;

/// Replaces `[notify]` in the member's file.
fn set_notify(member: &MemberFiles, lines: &str) {
    let file = member.directory.join("member.toml");
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(file, format!("{}[notify]\n{lines}", text.split("[notify]").next().unwrap())).unwrap();
}

#[test]
fn a_full_queue_drops_its_oldest_events_and_a_rejected_event_does_not_block_it() {
    let formation = Formation::new();
    let receiver = Receiver::start(&[503]);
    let member = &formation.members[2];
    set_notify(member, &receiver.configure(&member.directory));
    std::fs::create_dir(member.state_dir()).unwrap();
    let configuration = member.configuration();
    let tls = MemberTls::load(&configuration.local.tls, &configuration.formation, &configuration.local.name)
        .unwrap();
    let shared = Arc::new(Shared::new(configuration, tls, 0));
    let event =
        |id: usize| Event::new(id.to_string(), time::format(unix_ms()), EventKind::Test, String::new());
    shared.events.publish(vec![event(0)]);
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let sender = Arc::clone(&shared);
    std::thread::spawn(move || {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            tokio::select! {
                biased;
                () = notify::run(&sender) => {}
                _ = async { (sender.events.publish(vec![event(1)]), stopped.await) } => {}
            }
        });
    });
    wait_for("the first attempt", || receiver.received().pop());
    shared.events.publish((2..EVENTS_MAX + 7).map(event).collect());
    receiver.answer(&[400, 200, 503]);
    wait_for("the attempt for event 8", || receiver.received().into_iter().find(|it| it.event["id"] == "8"));
    let answered = receiver.received().into_iter().filter(|it| it.status != 503);
    let answered: Vec<_> = answered.map(|it| (it.event["id"].clone(), it.status)).collect();
    assert_eq!(answered, [("1".into(), 400), ("7".into(), 200)]);
    assert_eq!((shared.metrics.notifications_sent.get(), shared.metrics.notifications_lost.get()), (1, 6));
    drop(stop);
}

#[test]
fn mistakes_in_notify_are_explained_without_the_secret() {
    let formation = Formation::new();
    let member = &formation.members[0];
    for (lines, cause) in [
        ("webhook = \"http://example.net/s3cret\"", "unencrypted"),
        ("webhook = \"https://ann:s3cret@example.net\"", "user or password"),
        ("webhok = \"https://example.net/s3cret\"", "did you mean `webhook`"),
        ("token = \"s3cret\"", "token"),
        ("token-file = \"t\"", "only to a webhook"),
        ("command = [\"mail\"]", "not an absolute path"),
        ("command = [\"/bin/true\"]\nwithin = \"5m\"", "out of range"),
    ] {
        set_notify(member, lines);
        let error = Configuration::load(&member.directory).unwrap_err().to_string();
        assert!(error.contains(cause) && !error.contains("s3cret"), "{error}");
    }
    std::fs::write(member.directory.join("headers"), "X-Key: a\ns3cret\n").unwrap();
    set_notify(
        member,
        "command = [\"/nowhere\"]\nwebhook = \"http://localhost\"\nheaders-file = \"headers\"",
    );
    let warnings = notify::warnings(&member.configuration().local.notify);
    assert!(
        warnings[0].contains("/nowhere") && warnings[1].ends_with("line 2 is not `Name: value`"),
        "{warnings:?}"
    );
}

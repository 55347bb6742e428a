//! A fake fence daemon inside the member's process, which carries out every order at once. It keeps the armed
//! tickets in a file, so that the next process finds them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use axum::Router;
use sitegate_member::site::{SitePort, SiteTask};
use sitegate_protocol::{
    Boot, CheckResult, Deadline, Event, FenceEvent, FenceReport, Order, Raw, TicketName, Token,
};

type Armed = BTreeMap<TicketName, (Token, Deadline)>;

/// Attaches the stand-in fence daemon to a member.
pub fn attach(mut port: SitePort) -> Router {
    tokio::spawn(async move {
        let file = port.shared.configuration.get().local.state_dir.join("armed");
        let mut armed = read(&file);
        let report = |(ticket, armed): (&TicketName, &(Token, Deadline))| FenceReport {
            ticket: ticket.clone(),
            armed: Some(*armed),
            fencing: None,
            receipt: None,
        };
        let up = FenceEvent::Up(armed.iter().map(report).collect());
        port.events.send(Event::Fence(up)).await.unwrap();
        while let Some(work) = port.work.recv().await {
            let event = match work {
                SiteTask::Check(ticket, check) => Event::Checked(ticket, check, CheckResult::Passed),
                SiteTask::Order(order) => Event::Fence(follow(order, &mut armed)),
                SiteTask::Reload(_) if port.shared.renew_settings() => {
                    Event::Reload(port.shared.settings.get())
                }
                SiteTask::Reload(_)
                | SiteTask::Attributes(..)
                | SiteTask::Predecessor(..)
                | SiteTask::Leaving(..) => continue,
            };
            write(&file, &armed);
            if port.events.send(event).await.is_err() {
                return;
            }
        }
    });
    Router::new()
}

fn follow(order: Order, armed: &mut Armed) -> FenceEvent {
    match order {
        Order::Arm(arming) => {
            armed.insert(arming.resource.clone(), (arming.token, arming.deadline));
            FenceEvent::Armed(arming)
        }
        Order::Extend(extensions) => {
            for extension in &extensions {
                for (ticket, token) in extension.tickets.iter() {
                    armed.insert(ticket.clone(), (*token, extension.deadline));
                }
            }
            FenceEvent::Extended { taken: extensions, refused: Vec::new() }
        }
        Order::Start(ticket, token) => FenceEvent::Started(ticket, token, true),
        Order::Stop(ticket, token) => FenceEvent::Stopped(ticket, token, true),
        Order::Fence(ticket, token, _) => {
            armed.remove(&ticket);
            FenceEvent::Receipt(ticket, token)
        }
    }
}

fn write(file: &PathBuf, armed: &Armed) {
    let line = |(ticket, (token, deadline)): (&TicketName, &(Token, Deadline))| {
        format!("{ticket} {} {} {}\n", token.0, deadline.boot.0, deadline.raw.0)
    };
    std::fs::write(file, armed.iter().map(line).collect::<String>()).unwrap();
}

fn read(file: &Path) -> Armed {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let line = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        let number = |at: usize| words[at].parse::<u64>().unwrap();
        let deadline = Deadline { boot: Boot(number(2)), raw: Raw(number(3)) };
        (TicketName::new(words[0]).unwrap(), (Token(number(1)), deadline))
    };
    text.lines().map(line).collect()
}

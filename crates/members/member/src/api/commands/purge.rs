//! The last step of `ticket forget`: every member deletes the tickets' registers.

use std::time::Duration;

use sitegate_api::Progress;
use sitegate_config::profiles;
use sitegate_protocol::{
    Caller, Command, CommandRefusal, MemberChange, MemberRequest, Obstacle, Ownership, Reply, TicketName,
    TicketView,
};
use tokio::time::{Instant, sleep, timeout};

use super::messages::APPLIED_POLL;
use crate::api::state::Api;

/// How long the purge of all tickets of one command may take.
const PURGED_WITHIN: Duration = Duration::from_secs(60);
/// For how long a purge that has left registers behind is repeated.
const REPEATED_FOR: Duration = Duration::from_secs(5);

/// Why the registers of forgotten tickets are kept.
#[derive(Debug, thiserror::Error)]
enum NotPurged {
    #[error("registers are not freed before the first `sitegate config apply`")]
    NeverApplied,
    #[error("registers are not freed while {member} does not answer: repeat the command later")]
    Unreachable { member: String },
    #[error("registers are not freed yet: repeat the command")]
    Unfinished,
}

/// Purges the tickets if `commands` have forgotten them, and adds to the final line if their registers are
/// kept.
pub(super) async fn after<'a>(
    api: &Api,
    commands: impl Iterator<Item = &'a Command>,
    mut last: Progress,
) -> Progress {
    let forgotten =
        commands.filter(|command| matches!(command, Command::Forget(_))).filter_map(Command::ticket);
    let tickets: Vec<TicketName> = forgotten.cloned().collect();
    if let Progress::Done { text, .. } = &mut last
        && !tickets.is_empty()
        && let Err(why) = purge(api, tickets).await
    {
        text.push_str(&format!("; {why}"));
    }
    last
}

/// A purge skips a register whose last round has not ended here, such as the round that confirmed the
/// `forget` itself.
async fn purge(api: &Api, mut tickets: Vec<TicketName>) -> Result<(), NotPurged> {
    let until = Instant::now() + REPEATED_FOR;
    loop {
        purge_once(api, tickets.clone()).await?;
        api.handle.flush().await.map_err(|_| NotPurged::Unfinished)?;
        let snapshot = api.look().await.map_err(|_| NotPurged::Unfinished)?.snapshot;
        tickets.retain(|ticket| snapshot.ticket(ticket).is_some_and(has_values));
        if tickets.is_empty() {
            return Ok(());
        }
        if Instant::now() >= until {
            return Err(NotPurged::Unfinished);
        }
        sleep(APPLIED_POLL).await;
    }
}

fn has_values(view: &TicketView) -> bool {
    view.intent.is_some() || view.ownership != Ownership::NEVER || !view.attributes.is_empty()
}

async fn purge_once(api: &Api, tickets: Vec<TicketName>) -> Result<(), NotPurged> {
    let configuration = api.shared.configuration.get();
    // A purge stores the member list, and formation.toml must stay in force for those who manage it by hand.
    if !configuration.committed().is_changed() {
        return Err(NotPurged::NeverApplied);
    }

    let request = MemberRequest {
        change: MemberChange::Purge(tickets),
        listed: profiles(&configuration.formation),
        dry_run: false,
    };
    let caller = Caller {
        who: "sitegate".into(),
        reason: "tickets were forgotten".into(),
        request: 0,
        ..Caller::default()
    };
    let (id, mut replies) =
        api.begin(Command::Members(Box::new(request)), caller).await.map_err(|_| NotPurged::Unfinished)?;
    let last_reply = async {
        loop {
            match replies.recv().await {
                Some(Reply::Recorded) => {}
                reply => break reply,
            }
        }
    };
    let reply = timeout(PURGED_WITHIN, last_reply).await;
    api.abandon(id).await;
    match reply {
        Ok(Some(Reply::Done(_))) => Ok(()),
        Ok(Some(Reply::Refused(CommandRefusal::Members(Obstacle::Silent(member))))) => {
            Err(NotPurged::Unreachable { member: api.shared.names.name(member) })
        }
        _ => Err(NotPurged::Unfinished),
    }
}

//! Keeps this host's member running until `boothd` is stopped.

use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use super::follow;
use super::lock::Taken;
use super::member::{Member, answers};
use super::own::Own;
use crate::as_booth::log;
use sitegate_terminal::failure::Failure;

/// The exit code of a member that asks to be restarted.
const START_AGAIN: i32 = 75;
/// The delay before retrying a member that has failed, or a host that is not set up.
const AGAIN: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Runs until SIGTERM or SIGINT. SIGHUP reloads the member.
pub(super) async fn run(own: &Own, mut lock: Taken) -> Result<(), Failure> {
    let listen = |kind| signal(kind).map_err(|error| Failure::machine("listen for signals", &error));
    let mut end = listen(SignalKind::terminate())?;
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut hang_up = listen(SignalKind::hangup())?;
    let changed = follow::take_over(own).await;
    let mut member = Member::start(own).await;
    let mut logged = String::new();
    let mut state = "starting";
    // If only the fence daemon has refused its file, the other files have still changed.
    let failed = changed.is_err();
    if (take(changed) || failed) && matches!(member, Member::Unit(_)) {
        // The member may have been running already, with older files.
        take(member.reload().await);
    }
    loop {
        if let Member::Missing(why) = &member
            && *why != logged
        {
            log::error_text(why);
            logged.clone_from(why);
        }
        let answers = !matches!(member, Member::Missing(_)) && answers(own).await;
        let now = if answers { "started" } else { "starting" };
        if now != state {
            lock.say(now)?;
            state = now;
        }
        tokio::select! {
            ended = ended(&mut member, answers) => if ended {
                member = Member::start(own).await;
            },
            _ = end.recv() => break,
            _ = interrupt.recv() => break,
            _ = hang_up.recv() => {
                take(follow::take_over(own).await);
                take(member.reload().await);
            }
        }
    }
    take(member.stop().await);
    Ok(())
}

/// Waits a moment, and returns whether the member has to be started.
async fn ended(member: &mut Member, answers: bool) -> bool {
    match member {
        Member::Child(child) => {
            let status = tokio::select! {
                status = child.wait() => status,
                () = sleep(LOOK_EVERY) => return false,
            };
            if status.is_ok_and(|status| status.code() == Some(START_AGAIN)) {
                return true;
            }
            log::info("the sitegate daemon exited; restarting it");
            sleep(AGAIN).await;
            true
        }
        Member::Unit(_) | Member::Beside => {
            sleep(if answers { LOOK_EVERY } else { AGAIN }).await;
            !answers
        }
        Member::Missing(_) => {
            sleep(AGAIN).await;
            true
        }
    }
}

/// The result of `done`. A failure is logged, and gives the default.
fn take<T: Default>(done: Result<T, Failure>) -> T {
    done.unwrap_or_else(|failure| {
        log::error(&failure);
        T::default()
    })
}

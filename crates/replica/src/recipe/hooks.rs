//! The programs that the daemons run: the hooks and the level of fenced.toml, and the check before a site
//! acquires the ticket.

use std::time::Duration;

use sitegate_api::postgres::{IN_SYNC, InSync, Names, ServerRole};
use sitegate_host::clock::length;
use tokio::time::{Instant, sleep};

use super::server::{Flag, Instance, QUICK, SLOW, Server};
use super::verbs::Role;
use crate::error::{Error, Result};
use crate::marks::{Marks, View, value};
use crate::program::Answer;
use crate::rules::{claimed, may_take_over};

const POLL_EVERY: Duration = Duration::from_millis(100);
/// How long `ready` waits for the standby to be in sync: a ticket may come straight back to the site that has
/// stopped it.
const READY_WITHIN: Duration = Duration::from_secs(5);
/// How long `start` waits for a stopped server, which the agent starts.
const UP_WITHIN: Duration = Duration::from_secs(10);

/// Makes this the only site that is in sync, and promotes its server.
pub(super) async fn start(instance: &Instance, token: u64) -> Result<String> {
    let server = instance.server();
    let marks = instance.marks();
    if server.gate()?.is_some() {
        if server.gate()? == Some(token) && server.recipe.role(QUICK).await? == Role::Primary {
            return Ok("an earlier run has promoted the server".to_owned());
        }
        fence(&server, QUICK).await?;
    }
    // A refusal must not cancel the agent's copy.
    let (own, peer) = marks.read().await?;
    claimed(own.mark.as_ref(), peer.mark.is_none()).ok_or_else(|| marks.not_in_sync())?;
    await_server(&server).await?;
    let _locks = (server.interrupt(QUICK).await?, server.lock(QUICK).await?);
    let found = marks.read().await?;
    let is_forced = found.0.mark == Some(InSync::Forced);
    let data_set = match refuse_unfit(&server, found.0.system.or(found.1.system), is_forced).await? {
        Some(data_set) => data_set,
        None => server.name_data_set(None)?,
    };
    marks.claim(token, &found, data_set).await?;
    // The other site keeps its mark until this has succeeded, so it can take the ticket back.
    server.recipe.run("drain", if is_forced { &["forced"] } else { &[] }, SLOW).await?;
    server.set(Flag::Rejoining, false)?;
    server.set(Flag::WasPrimary, true)?;
    if is_forced {
        marks.overrule_peer(token, found.1).await?;
    } else {
        marks.disqualify_peer(token, Some(found.1)).await?;
    }
    server.set_gate(Some(token))?;
    server.recipe.run("promote", &[], SLOW).await?;
    Ok(format!("{} is primary, and the only site in sync", instance.pair.site))
}

/// Waits while the server starts, which may include its crash recovery.
async fn await_server(server: &Server) -> Result<()> {
    let began = Instant::now();
    loop {
        match server.recipe.role(QUICK).await {
            Ok(Role::Stopped) if began.elapsed() > UP_WITHIN => return Err(not_running()),
            Err(error) if began.elapsed() > 6 * UP_WITHIN => return Err(error),
            Ok(Role::Stopped) | Err(_) => sleep(POLL_EVERY).await,
            Ok(_) => return Ok(()),
        }
    }
}

fn not_running() -> Error {
    Error::Blocked("the server does not run; see `journalctl -u sitegate-replica`".to_owned())
}

/// Fails if the server does not match its mark. `marked` is the data set of the marks. Returns the data set
/// of the directory.
async fn refuse_unfit(server: &Server, marked: Option<u64>, is_forced: bool) -> Result<Option<u64>> {
    let role = server.recipe.role(QUICK).await?;
    let data_set = server.data_set()?;
    if role == Role::Stopped {
        return Err(not_running());
    }
    if server.has(Flag::Copying) || (marked.is_some() && marked != data_set) {
        return Err(Error::Blocked(format!(
            "{} does not hold the ticket's data",
            server.directory.display()
        )));
    }
    if (role == Role::Detached || server.has(Flag::Rejoining)) && !is_forced {
        return Err(Error::Blocked(
            "the standby has been restarted or detached, and may lack writes that it had confirmed"
                .to_owned(),
        ));
    }
    Ok(data_set)
}

/// Demotes the server, and closes the gate. The server keeps running as the standby.
pub(super) async fn stop(instance: &Instance) -> Result<String> {
    let server = instance.server();
    let marks = instance.marks();
    let Some(token) = server.gate()? else { return Ok("the server is not primary".to_owned()) };
    // The lock is not taken: writes may be waiting for a lost standby, and only the agent can end that.
    if server.recipe.role(QUICK).await? == Role::Primary {
        server.recipe.run("demote", &[], SLOW).await?;
        if let Some(max_lag) = server.options.max_lag {
            hand_over(&server, &marks, token, max_lag).await?;
        }
    }
    let _lock = server.lock(QUICK).await?;
    if server.recipe.role(QUICK).await? == Role::Primary {
        return Err(Error::Blocked("the server is still primary after the recipe's `demote`".to_owned()));
    }
    server.set_gate(None).map(|()| "the server is demoted".to_owned())
}

/// In asynchronous mode: the standby keeps its mark only if it receives the last writes, so that a move loses
/// nothing.
async fn hand_over(server: &Server, marks: &Marks, token: u64, max_lag: Duration) -> Result<()> {
    // This makes the standby follow without a pause.
    let _ = marks.report(Names::RECIPE.role, Some(ServerRole::Standby.to_string())).await;
    // If the data is unreadable here, the standby's copy is the best there is.
    let Ok(last) = server.recipe.number("position", QUICK).await else { return Ok(()) };
    let began = Instant::now();
    let mut answered_at = began;
    while began.elapsed() < max_lag && answered_at.elapsed() < server.options.standby_timeout {
        if marks.view().await.is_ok_and(|view| !may_take_over(view.peer.as_ref())) {
            break;
        }
        match server.recipe.number("peer", server.options.standby_timeout).await {
            Ok(received) if received >= last => return Ok(()),
            Ok(_) => answered_at = Instant::now(),
            Err(_) => {}
        }
        sleep(POLL_EVERY).await;
    }
    marks.disqualify_peer(token, None).await.map(drop)
}

/// Whether there is anything to fence.
pub(super) async fn status(server: &Server) -> Result<Answer> {
    Ok(if server.gate()?.is_some() || server.recipe.role(QUICK).await? == Role::Primary {
        Answer::Yes("the server is primary".to_owned())
    } else {
        Answer::NotRunning("the server is not primary".to_owned())
    })
}

/// Whether the primary works.
pub(super) async fn monitor(server: &Server, within: Duration) -> Result<Answer> {
    Ok(match server.recipe.role(within / 2).await {
        Ok(Role::Primary) => Answer::Yes("the server is primary".to_owned()),
        Ok(Role::Stopped) => Answer::Ended("the server does not run".to_owned()),
        Ok(Role::Standby | Role::Detached) => Answer::Ended("the server has become read-only".to_owned()),
        // A server that hangs is down. Any other failure leaves its state unknown.
        Err(hung @ Error::Verb { code: None, .. }) => Answer::NotRunning(hung.to_string()),
        Err(error) => return Err(error),
    })
}

/// Ends a server that is or may become primary, and closes the gate. A standby survives if it answers.
pub(super) async fn fence(server: &Server, within: Duration) -> Result<String> {
    let directory = server.directory.display();
    let is_harmless = |role: Result<Role>| role.is_ok_and(|role| role != Role::Primary);
    if matches!(server.gate(), Ok(None)) && is_harmless(server.recipe.role(within / 2).await) {
        return Ok(format!("no primary runs in {directory}"));
    }
    server.recipe.run("kill", &[], within).await?;
    server.set_gate(None).map(|()| format!("the recipe has ended the primary in {directory}"))
}

pub(super) async fn test(server: &Server) -> Result<String> {
    server.check(false).await?;
    let effect = if matches!(status(server).await?, Answer::Yes(_)) { "would end the" } else { "finds no" };
    Ok(format!("the recipe {} {effect} primary in {}", server.recipe.name(), server.directory.display()))
}

/// Whether this site could be promoted. Refusing here costs the clients no pause.
pub(super) async fn ready(instance: &Instance) -> Result<String> {
    let server = instance.server();
    let marks = instance.marks();
    let began = Instant::now();
    loop {
        let view = marks.view().await?;
        let fit = match claimed(view.own.as_ref(), view.peer.is_none()) {
            Some(mark) => {
                let marked = view.own_system.or(view.peer_system);
                refuse_unfit(&server, marked, mark == InSync::Forced).await.map(drop)
            }
            None => Err(Error::Blocked(why_not_in_sync(&view, instance))),
        };
        match fit {
            Err(_) if began.elapsed() < READY_WITHIN => sleep(POLL_EVERY).await,
            fit => return fit.map(|()| "this site may become primary".to_owned()),
        }
    }
}

fn why_not_in_sync(view: &View, instance: &Instance) -> String {
    let site = &instance.pair.site;
    let peer = &instance.pair.peer;
    let mark = view.ticket.attributes.iter().find(|it| it.site == *site && it.name == IN_SYNC);
    let since = mark.map(|mark| format!(" for {}", length(mark.age_ms))).unwrap_or_default();
    let problem =
        |site| Some(format!("; {site} reports: {}", value(&view.ticket, site, Names::RECIPE.problem)?));
    let problems = String::from_iter([peer, site].into_iter().filter_map(|site| problem(site.as_str())));
    format!("the standby has not been in sync{since}{problems}")
}

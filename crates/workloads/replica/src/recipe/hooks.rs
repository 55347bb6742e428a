//! The programs that the daemons run: the hooks and the level of fenced.toml, and the check before a site
//! acquires the ticket.

use std::time::Duration;

use sitegate_api::postgres::{IN_SYNC, InSync, Names};
use sitegate_backend::{Fact, Facts};
use sitegate_host::clock::length;
use tokio::time::{Instant, sleep};

use super::product::POLL_EVERY;
use super::server::{Instance, QUICK, SLOW, Server};
use super::verbs::Role;
use super::{awaited, role_socket};
use crate::backlog::APPLY_WITHIN;
use crate::catch_up::{Limits, SHORT, while_gaining};
use crate::disk::Trouble;
use crate::error::{Error, Result};
use crate::failure::{Failure, has_successor, is_failing_over, skip_catch_up};
use crate::hand_over::{PlannedStop, await_position};
use crate::product::Product;
use crate::program::Answer;
use crate::promotion::{self, RESUME_WITHIN};
use crate::rules::{claimed, may_take_over};
use crate::store::{View, value};

/// How long `ready` waits for the standby to be in sync: a ticket may come straight back to the site that has
/// stopped it.
const READY_WITHIN: Duration = Duration::from_secs(5);
const SHOW_LIFE_EVERY: Duration = Duration::from_millis(500);

/// Settles the marks, and promotes the server.
pub(super) async fn start(instance: &Instance, token: u64, within: Duration) -> Result<String> {
    let began = Instant::now();
    let server = instance.server();
    let marks = instance.marks();
    if server.gate()?.is_some() {
        if server.gate()? == Some(token) && server.recipe.role(QUICK).await? == Role::Primary {
            return Ok("an earlier run has promoted the server".to_owned());
        }
        fence(&server, QUICK).await?;
    }
    // A refusal must not cancel the agent's copy.
    promotion::refuse_stale(&marks, token).await?;
    server.await_start().await?;
    let _locks = (server.interrupt(QUICK).await?, server.lock(QUICK).await?);
    promotion::claim(&server, &marks, token).await?;
    let is_resumed = promotion::is_resumed(&marks, token);
    let left = || within.saturating_sub(began.elapsed());
    let promote = async {
        server.set_gate(Some(token))?;
        // Reserve the rest of the time for undoing the promotion.
        server.recipe.run("promote", if is_resumed { &["resumed"] } else { &[] }, left() * 9 / 10).await
    };
    if let Err(error) = promote.await {
        return Err(promotion::retreat(&server, &marks, error).await);
    }
    if is_resumed {
        let within = RESUME_WITHIN.min(left() / 2);
        return tokio::select! {
            outcome = promotion::conclude(&server, &marks, token, server.last_position(), within) => {
                outcome.map(|outcome| format!("{} is primary again; {outcome}", marks.site))
            }
            never = show_life(&server) => match never {},
        };
    }
    promotion::finish(&marks).map(|()| format!("{} is primary, and the only site in sync", marks.site))
}

/// Reads the position regularly, as the agent does when it has the lock. A standby may wait for that sign of life.
async fn show_life(server: &Server) -> ! {
    loop {
        sleep(SHOW_LIFE_EVERY).await;
        // Ignore the result: the start has already read the position that it needs.
        let _ = server.last_position().await;
    }
}

/// Lets the standby receive and apply the primary's writes, until little is left for the stop. A pair that does not
/// work is left to the stop.
pub(super) async fn catch_up(instance: &Instance) -> Result<String> {
    let server = instance.server();
    let marks = instance.marks();
    let is_in_sync = async || marks.view().await.is_ok_and(|view| may_take_over(view.peer.as_ref()));
    if let Some(trouble) = server.disks().trouble().await {
        return skip_catch_up(&trouble, server.options.max_lag.is_some());
    }
    if !is_in_sync().await || server.last_position().await.is_err() {
        return Ok("there is no working pair to catch up".to_owned());
    }
    let limits = Limits { short: SHORT, tolerable: server.terms().hand_over_within };
    let round = async || {
        let position = server.last_position().await?;
        let report = awaited::announce(&marks, position, false);
        tokio::join!(report, await_position(&server, position, None, 2 * POLL_EVERY)).1
    };
    let outcome = limits.converge(round).await?;
    let backlog_ms = async || {
        let view = marks.view().await?;
        Ok::<_, Error>(value(&view.ticket, &marks.peer, Names::RECIPE.backlog).and_then(|ms| ms.parse().ok()))
    };
    while_gaining(APPLY_WITHIN, backlog_ms).await?;
    // A long round has cost the standby its mark, which the agent gives back in its next pass.
    let lacks_mark = async || Ok::<_, Error>((!is_in_sync().await).then_some(1));
    while_gaining(2 * server.pause(Duration::MAX, false), lacks_mark).await.map(|()| outcome)
}

/// Demotes the server, and closes the gate. The server keeps running as the standby.
pub(super) async fn stop(instance: &Instance, within: Duration) -> Result<String> {
    let server = instance.server();
    let marks = instance.marks();
    let Some(token) = server.gate()? else { return Ok("the server is not primary".to_owned()) };
    let is_synchronous = server.options.max_lag.is_none();
    // A demotion would wait for the writes in progress. With a full disk, an asynchronous pair may still save some.
    let trouble = server.disks().trouble().await;
    if trouble.as_ref().is_some_and(|it| is_synchronous || matches!(it, Trouble::Stuck(_))) {
        return server.kill(QUICK).await.map(|()| "killed the server, which could not write".to_owned());
    }
    let works = match server.recipe.role(QUICK).await {
        Err(hung @ Error::Verb { code: None, .. }) => return Err(hung),
        // A server whose role is unknown may accept writes.
        role => role.ok().is_none_or(|role| role == Role::Primary),
    };
    // Synchronous writes may be waiting for a lost standby. Only the agent can end that, and it needs the lock.
    let lock = if is_synchronous { None } else { Some(server.lock(within / 2).await?) };
    let mut outcome = "the server is not primary".to_owned();
    if works {
        let is_followed = marks.view().await.is_ok_and(|view| may_take_over(view.peer.as_ref()));
        let is_failover = is_failing_over(&marks).await;
        let stop = PlannedStop { token, is_synchronous, is_followed, is_failover, quorum_within: within / 6 };
        let demote_within = if trouble.is_some() { QUICK } else { SLOW };
        let demote = async { server.recipe.run("demote", &[], demote_within).await.map(drop) };
        outcome = format!("the server is demoted; {}", stop.run(&server, &marks, demote).await?);
    }
    let _lock = if let Some(lock) = lock { lock } else { server.lock(QUICK).await? };
    if server.recipe.role(QUICK).await? == Role::Primary {
        return Err(Error::Blocked("the server is still primary after the recipe's `demote`".to_owned()));
    }
    server.set_gate(None).map(|()| outcome)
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
    let is_asynchronous = server.options.max_lag.is_some();
    let blame = async |trouble: &Trouble| {
        let has_successor = has_successor(&Instance::published(&server.directory)?.marks()).await;
        Failure::from(trouble).answer(trouble.to_string(), is_asynchronous, has_successor)
    };
    let trouble = server.disks().trouble().await;
    if let Some(stuck @ Trouble::Stuck(_)) = &trouble {
        return blame(stuck).await;
    }
    let why = match role_socket::role(server, within / 2).await {
        Ok(Role::Primary) if let Some(full) = &trouble => return blame(full).await,
        Ok(Role::Primary) => return Ok(Answer::Yes("the server is primary".to_owned())),
        Ok(Role::Stopped | Role::Held) => "the server does not run",
        Ok(Role::Standby | Role::Detached) => "the server has become read-only",
        // A server that hangs is down. Any other failure leaves its state unknown.
        Err(hung @ Error::Verb { code: None, .. }) => return Ok(Answer::NotRunning(hung.to_string())),
        Err(error) => return Err(error),
    };
    Failure::Ended.answer(why.to_owned(), is_asynchronous, true)
}

/// Ends a server that is or may become primary, and closes the gate. A standby survives if it answers.
pub(super) async fn fence(server: &Server, within: Duration) -> Result<String> {
    let directory = server.directory.display();
    let is_harmless = |role: Result<Role>| role.is_ok_and(|role| role != Role::Primary);
    if matches!(server.gate(), Ok(None)) && is_harmless(server.recipe.role(within / 2).await) {
        return Ok(format!("no primary runs in {directory}"));
    }
    server.kill(within).await.map(|()| format!("the recipe has ended the primary in {directory}"))
}

pub(super) async fn test(server: &Server) -> Result<String> {
    server.check(false).await?;
    let effect = if matches!(status(server).await?, Answer::Yes(_)) { "would end the" } else { "finds no" };
    Ok(format!("the recipe {} {effect} primary in {}", server.recipe.name(), server.directory.display()))
}

/// The recipe's facts. A server that is down or has no copy yet has its own problem.
pub(super) async fn facts(server: &Server) -> Result<Facts> {
    let recipe = &server.recipe;
    if !recipe.has("facts", QUICK).await? {
        return Ok(Facts::new());
    }
    if server.data_set()?.is_none() {
        return Ok(Fact::unanswered());
    }
    let printed = match recipe.run("facts", &[], QUICK).await {
        Err(_) if matches!(recipe.role(QUICK).await, Ok(Role::Stopped | Role::Held)) => {
            return Ok(Fact::unanswered());
        }
        printed => printed?,
    };
    let pairs = printed.lines().filter_map(|line| line.split_once('='));
    let values = pairs.map(|(name, value)| (name.trim().to_owned(), value.trim().to_owned())).collect();
    let cure = "configure both servers alike".to_owned();
    Ok([(format!("settings of {}", server.directory.display()), Fact::Values { values, cure })].into())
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
                server.refuse_unfit(marked, mark == InSync::Forced).await.map(drop)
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

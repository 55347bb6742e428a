//! `pause --unmanaged`: an attribute at the holder that counts while the ticket is paused.
//!
//! `pause` sets or deletes it first, and `resume` deletes it last, so the service is never managed in
//! between.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use sitegate_api::{Command as Kind, CommandRequest, Progress, RefusalCode};
use sitegate_protocol::{Caller, Change, Command, Date, OnlyIf, Reply, TicketName, UNMANAGED};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::request_id::random;
use crate::api::error::ApiError;
use crate::api::refusal::refused;
use crate::api::state::Api;
use crate::api::verdict::verdict_of;
use crate::peers::LinkState;

/// The first version of the wire whose sites know the attribute.
const VERSION_UNMANAGED: u16 = 6;
/// How long a pause waits for a holder's warning.
const VERDICT_WITHIN: Duration = Duration::from_secs(2);
/// How often the members' versions are read.
const VERSIONS_EVERY: Duration = Duration::from_secs(1);
/// The pause after a search for unmanaged tickets, for each ticket.
const PAUSE_PER_TICKET: Duration = Duration::from_micros(25);

/// Brings the attribute of each ticket of `commands` in line with a `pause`. Returns the refusal, if that
/// fails.
pub(super) async fn before(
    api: &Api,
    asked: &CommandRequest,
    commands: &[&Command],
    (caller, until): (&Caller, Instant),
) -> Result<Option<Progress>, ApiError> {
    match asked.command {
        Kind::Pause => write(api, commands, asked.unmanaged, (caller, until)).await,
        _ if asked.unmanaged => Err(ApiError::bad_request("`unmanaged` is only for `pause`", "leave it out")),
        _ => Ok(None),
    }
}

/// A warning for each holder that would overlook a service that is started by hand.
pub(super) async fn warnings(
    api: &Api,
    asked: &CommandRequest,
    commands: &[&Command],
) -> Result<Vec<Progress>, ApiError> {
    let snapshot = api.look().await?.snapshot;
    let holder = |command: &&Command| Some(snapshot.ticket(command.ticket()?)?.ownership.held()?.site);
    let mut warnings = Vec::new();
    for site in commands.iter().filter_map(holder).collect::<BTreeSet<_>>() {
        let verdict = timeout(VERDICT_WITHIN, verdict_of(api, site, asked)).await;
        if matches!(verdict, Ok(Ok(verdict)) if verdict.sees_only_own_starts) {
            let text = format!(
                "warning: {} can neither see nor fence a copy of the command that you start by hand. Leave it \
                 stopped: `sitegate resume` starts it.",
                api.shared.names.name(site)
            );
            warnings.push(Progress::Note { text });
        }
    }
    Ok(warnings)
}

/// Deletes the attribute after a `resume`. One that is left has no effect.
pub(super) async fn after<'a>(api: &Api, commands: impl Iterator<Item = &'a Command>, until: Instant) {
    let resumed: Vec<&Command> = commands.filter(|it| matches!(it, Command::Resume(_))).collect();
    if !resumed.is_empty() {
        let caller = Caller {
            who: "sitegate".to_owned(),
            reason: "resumed".to_owned(),
            request: 0,
            ..Caller::default()
        };
        drop(write(api, &resumed, false, (&caller, until)).await);
    }
}

/// Does the work of [`after`] for the tickets of this site, while a member is too old to do it.
pub(crate) async fn follow_older_members(api: Arc<Api>) {
    let is_older = |link: &LinkState| link.version.as_ref().is_some_and(|it| it.wire < VERSION_UNMANAGED);
    let mut handle = api.handle.clone();
    // The unmanaged tickets, each with the version of its desired state.
    let mut unmanaged: BTreeMap<TicketName, u64> = BTreeMap::new();
    loop {
        if !api.peers.states().values().any(is_older) {
            unmanaged.clear();
            sleep(VERSIONS_EVERY).await;
            continue;
        }
        let Ok(snapshot) = handle.next().await else { return };
        let intent = |name: &TicketName| snapshot.ticket(name)?.intent.as_deref();
        // Two versions may be a `resume` and a plain `pause`.
        let resumed = (unmanaged.into_iter())
            .filter(|(name, seen)| intent(name).is_some_and(|it| !it.paused || it.version > seen + 1));
        let resumed: Vec<Command> = resumed.map(|(name, _)| Command::Resume(name)).collect();
        after(&api, resumed.iter(), Instant::now() + VERDICT_WITHIN).await;
        unmanaged = (snapshot.tickets.into_iter())
            .filter(|(_, it)| it.is_unmanaged() && snapshot.holder(it) == Some(snapshot.view.me))
            .filter_map(|(name, _)| Some((name.clone(), intent(name)?.version)))
            .collect();
        sleep(PAUSE_PER_TICKET * u32::try_from(snapshot.tickets.len()).unwrap_or(u32::MAX)).await;
    }
}

async fn write(
    api: &Api,
    commands: &[&Command],
    is_unmanaged: bool,
    (caller, until): (&Caller, Instant),
) -> Result<Option<Progress>, ApiError> {
    let observed = api.look().await?;
    let mut changes = Vec::new();
    let members = api.members(&observed);
    for name in commands.iter().filter_map(|command| command.ticket()) {
        let ticket = observed.snapshot.ticket(name).filter(|_| !api.shared.settings.get().is_manual(name));
        let Some((ticket, lease)) = ticket.and_then(|it| Some((it, it.ownership.held()?))) else { continue };
        let holder = members.iter().find(|member| member.id == lease.site.get());
        if is_unmanaged && holder.and_then(|it| it.protocol_version).is_some_and(|it| it < VERSION_UNMANAGED)
        {
            let holder = api.shared.names.name(lease.site);
            let text = format!("{holder} runs an older release, and would restart the service of {name}");
            return Ok(Some(Progress::Refused {
                code: RefusalCode::UpgradeNeeded,
                text,
                hint: format!("upgrade {holder}"),
            }));
        }
        let value = is_unmanaged.then(|| lease.token.to_string());
        if ticket.attributes_at(lease.site).and_then(|it| it.of.get(UNMANAGED)).map(|it| &it.value)
            != value.as_ref()
        {
            let at = Date(sitegate_host::clock::unix_ms());
            let change = Change { name: UNMANAGED.to_owned(), value, at, only_if: OnlyIf::default() };
            changes.push(Command::Attribute(name.clone(), lease.site, change));
        }
    }
    submit(api, changes, caller, until).await
}

/// Makes `changes` of attributes. Returns the refusal, if one fails.
pub(super) async fn submit(
    api: &Api,
    changes: Vec<Command>,
    caller: &Caller,
    until: Instant,
) -> Result<Option<Progress>, ApiError> {
    for change in changes {
        let (id, mut replies) =
            api.begin(change.clone(), Caller { request: random()?, ..caller.clone() }).await?;
        loop {
            match timeout_at(until, replies.recv()).await {
                Ok(Some(Reply::Recorded)) => {}
                Ok(Some(Reply::Done(_))) => break,
                Ok(Some(Reply::Refused(why))) => return Ok(Some(refused(&change, &why, &api.shared.names))),
                Ok(None) | Err(_) => {
                    api.abandon(id).await;
                    return Ok(Some(Progress::Timeout {
                        text: "no quorum has answered; nothing was paused".into(),
                    }));
                }
            }
        }
    }
    Ok(None)
}

//! One request for many tickets: it is submitted for each ticket, in batches, and reported as one command.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use sitegate_api::Progress;
use sitegate_protocol::{Caller, Command, CommandRefusal, Done, MemberId, Reply, TicketName, TicketRefusal};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, sleep_until};

use super::super::state::Api;
use super::super::stream::Lines;
use super::messages::{self, LOOK_EVERY};
use super::repeated::already_holds;

/// How many commands run at once.
const AT_ONCE: usize = 256;
/// How many commands run at once if they hand tickets to a site, other than by a grant at that site itself.
/// With more, the site would be slow with each, and lose tickets to the next site in the order.
const HANDED_AT_ONCE: usize = 64;
/// Commands begin in waves, to share frames, commits and log lines. The next wave waits this long at most for
/// the slow ones.
const WAVE_WITHIN: Duration = Duration::from_millis(100);
/// The pause when the member has no room for another command.
const BUSY_PAUSE: Duration = Duration::from_millis(100);
/// After this long without progress, the caller is shown what the first pending command waits for.
const STUCK_AFTER: Duration = Duration::from_secs(3);

/// A command for each of many tickets.
pub(super) struct Many {
    api: Arc<Api>,
    lines: Lines,
    commands: Vec<(TicketName, Command)>,
    until: Instant,
    /// How many of the commands a quorum has stored.
    recorded: Arc<AtomicUsize>,
    done: usize,
    refused: usize,
    /// The sites that have not confirmed the revoke of some manual ticket.
    silent: BTreeSet<MemberId>,
}

impl Many {
    pub(super) fn new(
        api: Arc<Api>,
        lines: Lines,
        commands: Vec<(TicketName, Command)>,
        until: Instant,
    ) -> Self {
        Self {
            api,
            lines,
            commands,
            until,
            recorded: Arc::default(),
            done: 0,
            refused: 0,
            silent: BTreeSet::new(),
        }
    }

    pub(super) async fn follow(mut self, caller: Caller, notes: Vec<Progress>) {
        if !self.lines.accept(caller.request, &notes).await {
            return;
        }
        // Dropping the sender abandons the pending commands.
        let (stop, stopped) = watch::channel(());
        let mut under_way = BTreeMap::new();
        let mut tasks = JoinSet::new();
        let mut look = interval_at(Instant::now() + LOOK_EVERY, LOOK_EVERY);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut coming = self.commands.clone().into_iter();
        let mut all_recorded = false;
        let at_once = self.at_once();
        let mut wave = BTreeSet::new();
        let mut next_wave = Instant::now();
        let mut ended_before = 0;
        let mut ended_at = Instant::now();
        let stage_of = self.stages();
        let mut stage = 0;
        let last = loop {
            if tasks.is_empty() {
                stage = coming.as_slice().first().map_or(0, &stage_of);
            }
            let due =
                coming.as_slice().iter().take(at_once).take_while(|next| stage_of(next) <= stage).count();
            let has_room = tasks.len() < at_once && due > 0;
            if has_room && (wave.is_empty() || next_wave <= Instant::now()) {
                wave.clear();
                for (ticket, command) in coming.by_ref().take(due.min(at_once - tasks.len())) {
                    wave.insert(ticket.clone());
                    under_way.insert(ticket.clone(), command.clone());
                    let api = Arc::clone(&self.api);
                    let recorded = Arc::clone(&self.recorded);
                    let awaits_starts = stage > stage_of(&self.commands[0]) && self.refused == 0;
                    let one = One { api, command, recorded, awaits_starts };
                    let caller = caller.clone();
                    let stopped = stopped.clone();
                    tasks.spawn(async move { (ticket, one.follow(caller, stopped).await) });
                }
                next_wave = Instant::now() + WAVE_WITHIN;
                continue;
            }
            tokio::select! {
                ended = tasks.join_next() => {
                    let Some(Ok((ticket, reply))) = ended else { break self.last().await };
                    wave.remove(&ticket);
                    let command = under_way.remove(&ticket);
                    match reply {
                        Some(Reply::Done(Done::Unconfirmed(silent))) => {
                            self.done += 1;
                            self.silent.extend(silent);
                        }
                        Some(Reply::Done(_) | Reply::Recorded) => self.done += 1,
                        Some(Reply::Refused(why)) => self.refuse(&ticket, command, &why).await,
                        None => break self.cut_off(),
                    }
                }
                () = sleep_until(next_wave), if has_room => {}
                () = self.lines.closed() => break self.cut_off(),
                () = sleep_until(self.until) => break self.out_of_time(&under_way).await,
                _ = look.tick() => {
                    if self.ended() != ended_before {
                        ended_before = self.ended();
                        ended_at = Instant::now();
                    }
                    let is_stuck = ended_at.elapsed() >= STUCK_AFTER;
                    let text = if is_stuck { self.obstacle(&under_way).await } else { self.progress() };
                    self.lines.write(&Progress::Waiting { text }).await;
                }
            }
            if !all_recorded && self.are_recorded() {
                all_recorded = true;
                self.lines.write(&Progress::Recorded).await;
            }
        };
        tasks.detach_all();
        drop(stop);
        // The reader may be gone.
        self.lines.write(&last).await;
    }

    /// The stage of each command, in the order of the commands. A move begins once the moves of earlier
    /// stages have ended, because the new site declines a ticket that depends on one that has not arrived.
    fn stages(&self) -> impl Fn(&(TicketName, Command)) -> usize + use<> {
        let dependencies = Arc::clone(&self.api.shared.settings.get().dependencies);
        move |(ticket, command)| {
            if matches!(command, Command::Move(..)) { dependencies.depth(ticket) } else { 0 }
        }
    }

    fn at_once(&self) -> usize {
        match self.commands.first() {
            Some((_, Command::Grant(_, site))) if *site == self.api.shared.names.me() => AT_ONCE,
            Some((_, Command::Grant(..) | Command::GrantUnasked(..) | Command::Move(..))) => HANDED_AT_ONCE,
            _ => AT_ONCE,
        }
    }

    async fn refuse(&mut self, ticket: &TicketName, command: Option<Command>, why: &CommandRefusal) {
        if let Some(command) = &command
            && already_holds(&self.api, command, why).await.is_some()
        {
            self.done += 1;
            return;
        }
        self.refused += 1;
        if let Some(command) = command {
            self.lines.write(&self.api.refusal(&command, why).await.of_ticket(ticket)).await;
        }
    }

    /// Whether a quorum has stored all commands that were not refused.
    fn are_recorded(&self) -> bool {
        self.recorded.load(Ordering::Relaxed) + self.refused >= self.commands.len()
            && self.refused < self.commands.len()
    }

    async fn last(&self) -> Progress {
        let last = messages::many(
            &self.commands[0].1,
            self.done,
            self.refused,
            &self.silent,
            &self.api.shared.names,
        );
        super::unmanaged::after(&self.api, self.commands.iter().map(|(_, command)| command), self.until)
            .await;
        super::purge::after(&self.api, self.commands.iter().map(|(_, command)| command), last).await
    }

    fn ended(&self) -> usize {
        self.done + self.refused
    }

    fn progress(&self) -> String {
        format!("{} of {} tickets done", self.ended(), self.commands.len())
    }

    /// The progress, and what the first pending command waits for.
    async fn obstacle(&self, under_way: &BTreeMap<TicketName, Command>) -> String {
        let text = self.progress();
        let (Some((ticket, command)), Ok(observed)) = (under_way.iter().next(), self.api.look().await) else {
            return text;
        };
        format!(
            "{text}; {ticket}: {}",
            messages::waits_for(&self.api, command, self.are_recorded(), &observed)
        )
    }

    async fn out_of_time(&self, under_way: &BTreeMap<TicketName, Command>) -> Progress {
        messages::out_of_time(&self.commands[0].1, self.are_recorded(), &self.obstacle(under_way).await)
    }

    /// The last line if this member shuts down, or the caller has gone.
    fn cut_off(&self) -> Progress {
        let done = self.done;
        let all = self.commands.len();
        let text = format!(
            "this member is shutting down; {done} of {all} tickets are done, and more requests may be recorded"
        );
        Progress::Timeout { text }
    }
}

/// The command for one of the tickets.
struct One {
    api: Arc<Api>,
    command: Command,
    recorded: Arc<AtomicUsize>,
    /// Whether the tickets that it depends on have just been moved, and may still be starting.
    awaits_starts: bool,
}

impl One {
    /// Runs the command, and returns its last reply; `None` if there will be none.
    async fn follow(self, caller: Caller, mut stopped: watch::Receiver<()>) -> Option<Reply> {
        let mut is_recorded = false;
        loop {
            let (id, mut replies) = self.api.begin(self.command.clone(), caller.clone()).await.ok()?;
            let last = loop {
                let reply = tokio::select! {
                    reply = replies.recv() => reply?,
                    _ = stopped.changed() => {
                        self.api.abandon(id).await;
                        return None;
                    }
                };
                if !is_recorded && !matches!(reply, Reply::Refused(_)) {
                    is_recorded = true;
                    self.recorded.fetch_add(1, Ordering::Relaxed);
                }
                if reply != Reply::Recorded {
                    break reply;
                }
            };
            if is_recorded && matches!(last, Reply::Refused(_)) {
                self.recorded.fetch_sub(1, Ordering::Relaxed);
            }
            let is_early =
                matches!(last, Reply::Refused(CommandRefusal::Unwilling(_, TicketRefusal::Dependency)));
            if last != Reply::Refused(CommandRefusal::Busy) && !(is_early && self.awaits_starts) {
                return Some(last);
            }
            sleep(BUSY_PAUSE).await;
        }
    }
}

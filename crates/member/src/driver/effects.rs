//! Carries out the effects of a committed turn: frames, orders, replies, journal.

use std::sync::Arc;

use sitegate_host::clock::{boot_ns, duration_ns, unix_ms};
use sitegate_protocol::{Caller, Command, CommandId, Date, Effects, Event, Fatal, Note, Now, Reply};
use tokio::time::Instant;
use tracing::{debug, error};

use super::log::{log_commands, log_notes};
use super::{Driver, Ended, now};
use crate::journal::content::{Leap, Until};
use crate::journal::{Content, Draft, Moment, describe, describe_command};
use crate::site::SiteTask;

impl Driver {
    pub(super) fn carry_out(&mut self, effects: Effects) -> Result<(), Ended> {
        let now = now();
        let Effects { frames, orders, checks, replies, notes, fatal } = effects;
        // First, so that whoever gets a reply can wait for the configuration to catch up.
        notes.iter().for_each(|note| self.follow(note));
        self.send(frames);
        if let Some(site) = &self.site {
            site.give(orders.into_iter().map(SiteTask::Order));
            site.give(checks.into_iter().map(|(ticket, check)| SiteTask::Check(ticket, check)));
        }
        if !replies.is_empty() {
            self.reply(replies);
        }
        self.write_notes(notes, now);
        match fatal {
            Some(Fatal::StartAgain) => Err(Ended::StartAgain),
            None => Ok(()),
        }
    }

    fn follow(&self, note: &Note) {
        // An older store passes through memberships that the configuration has left behind.
        if let Note::Membership(membership) = note
            && Some(membership.rank()) >= self.shared.configuration.get().committed().rank()
        {
            self.shared.names.follow(membership);
        }
        self.shared.following.report(note);
    }

    fn reply(&mut self, replies: Vec<(CommandId, Reply)>) {
        self.publish_if_settled();
        let mut ended = Vec::new();
        for (id, reply) in replies {
            let last = !matches!(reply, Reply::Recorded);
            if self.commands.get(&id).is_some_and(|replies| replies.try_send(reply).is_err()) {
                debug!(id = id.0, "nobody waits for a command's reply any more");
            }
            if last {
                self.commands.remove(&id);
                ended.push(id);
            }
        }
        self.batch.ended(&ended, self.requests.len(), Instant::now());
    }

    /// Looks at what has no event of its own.
    pub(super) fn look_around(&mut self) {
        self.service.alive();
        self.shared.suspicion.look_at_wall();
        self.tell_date();
        if self.publisher.burst.is_over() {
            sitegate_sys::trim_heap();
        }
        let Some(leap) = self.shared.suspicion.verdict() else { return };
        error!(?leap, "this machine was paused or restored from a snapshot: all other clocks have moved on");
        let draft = Draft::new(
            format!("this machine was paused for {leap:?}, by at least two other clocks"),
            Content::ClockLeap(Leap { leap_ns: duration_ns(leap) }),
        );
        self.write_down(vec![draft], now());
        // If there is no room for it now, it is found again at the next look.
        let _ = self.pump.offer(Event::Suspect);
    }

    /// Tells the member the time of day, at the start and once somebody has set it.
    fn tell_date(&mut self) {
        /// Steps that matter to the age of attributes, in ms.
        const STEP_MIN: u64 = 1000;
        let boot_began = unix_ms().saturating_sub(boot_ns() / 1_000_000);
        let news = self.boot_began.is_none_or(|told| told.abs_diff(boot_began) >= STEP_MIN);
        if news && self.pump.offer(Event::Dated(Date(boot_began))).is_ok() {
            self.boot_began = Some(boot_began);
        }
    }

    fn write_notes(&mut self, notes: Vec<Note>, now: Now) {
        for note in &notes {
            match note {
                Note::FenceFailing(ticket, _) => self.publisher.fencing(ticket, true),
                Note::Fenced(ticket, _) => self.publisher.fencing(ticket, false),
                _ => {}
            }
        }
        log_notes(&notes, &self.shared.names, now);
        let noted: Vec<_> = notes.into_iter().map(|note| (self.held_until(&note), note)).collect();
        let shared = Arc::clone(&self.shared);
        let drafts = noted.into_iter().map(move |(until, note)| {
            let mut draft = describe(&note, &shared.names, now);
            if let Content::Relinquishing(giving_up) = &mut draft.content {
                giving_up.until = until;
            }
            draft
        });
        self.write_down(drafts, now);
    }

    /// The deadline that is in force when a ticket is given up: until then it is held, whenever that is read.
    fn held_until(&self, note: &Note) -> Option<Until> {
        let Note::Relinquishing(ticket, ..) = note else { return None };
        self.pump.member().ticket_view(ticket).local?.deadline.map(Until::from)
    }

    pub(super) fn write_down(
        &self,
        drafts: impl IntoIterator<Item = Draft, IntoIter: Send + 'static>,
        now: Now,
    ) {
        self.shared.metrics.journal_lost.add(self.journal.write(drafts, Moment::new(now)));
    }

    /// Questions and dry runs are not worth an entry.
    pub(super) fn note_command(&mut self, command: &Command, caller: &Caller) {
        if matches!(command, Command::Inspect(_))
            || matches!(command, Command::Members(request) if request.dry_run)
        {
            return;
        }
        self.commanded.push(describe_command(command, caller, &self.shared.names));
    }

    /// Before anything that they lead to.
    pub(super) fn note_commands(&mut self) {
        if !self.commanded.is_empty() {
            let commanded = std::mem::take(&mut self.commanded);
            log_commands(&commanded);
            self.write_down(commanded, now());
        }
    }
}

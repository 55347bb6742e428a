//! Carries out the effects of a committed turn: frames, orders, replies, journal.

use sitegate_host::clock::{boot_ns, duration_ns, unix_ms};
use sitegate_protocol::{Caller, Command, CommandId, Date, Effects, Event, Fatal, Note, Now, Reply};
use tracing::{debug, error};

use super::log::log;
use super::{Driver, Ended, now};
use crate::journal::content::{Leap, Until};
use crate::journal::{Content, Draft, Moment, describe, describe_command};
use crate::site::Work;

impl Driver {
    pub(super) fn carry_out(&mut self, effects: Effects) -> Result<(), Ended> {
        let now = now();
        let Effects { frames, orders, checks, replies, notes, fatal } = effects;
        self.send(frames);
        if let Some(site) = &self.site {
            site.give(orders.into_iter().map(Work::Order));
            site.give(checks.into_iter().map(|(ticket, check)| Work::Check(ticket, check)));
        }
        for (id, reply) in replies {
            self.reply(id, reply);
        }
        self.write_notes(&notes, now);
        match fatal {
            Some(Fatal::StartAgain) => Err(Ended::StartAgain),
            None => Ok(()),
        }
    }

    fn reply(&mut self, id: CommandId, reply: Reply) {
        self.batch.replied(id);
        let last = !matches!(reply, Reply::Recorded);
        let Some(replies) = self.commands.get(&id) else { return };
        if replies.try_send(reply).is_err() {
            debug!(id = id.0, "nobody waits for a command's reply any more");
        }
        if last {
            self.commands.remove(&id);
        }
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

    fn write_notes(&mut self, notes: &[Note], now: Now) {
        for note in notes {
            match note {
                Note::FenceFailing(ticket, _) => self.publisher.fencing(ticket, true),
                Note::Fenced(ticket, _) => self.publisher.fencing(ticket, false),
                _ => {}
            }
        }
        let drafts: Vec<Draft> = notes.iter().map(|note| self.describe(note, now)).collect();
        log(&drafts);
        self.write_down(drafts, now);
    }

    /// A note, with the deadline that was in force when a ticket is given up: until then it is held, whenever this is read.
    fn describe(&self, note: &Note, now: Now) -> Draft {
        let mut draft = describe(note, &self.shared.names, now);
        if let (Note::Relinquishing(ticket, ..), Content::Relinquishing(giving_up)) =
            (note, &mut draft.content)
        {
            let local = self.pump.member().ticket_view(ticket).local;
            giving_up.until = local.and_then(|local| local.deadline).map(Until::from);
        }
        draft
    }

    pub(super) fn write_down(
        &self,
        drafts: impl IntoIterator<Item = Draft, IntoIter: Send + 'static>,
        now: Now,
    ) {
        self.shared.metrics.journal_lost.add(self.journal.write(drafts, Moment::new(now)));
    }

    /// Questions are not worth an entry.
    pub(super) fn note_command(&mut self, command: &Command, caller: &Caller) {
        if matches!(command, Command::Inspect(_)) {
            return;
        }
        self.commanded.push(describe_command(command, caller, &self.shared.names));
    }

    /// Before anything that they lead to.
    pub(super) fn note_commands(&mut self) {
        if !self.commanded.is_empty() {
            let commanded = std::mem::take(&mut self.commanded);
            log(&commanded);
            self.write_down(commanded, now());
        }
    }
}

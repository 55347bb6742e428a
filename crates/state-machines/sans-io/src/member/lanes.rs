//! A member's bounded event queues, one for each kind of event, and the order in which they are served.

use alloc::collections::VecDeque;

use sitegate_protocol::Event;

/// The capacity of each queue of frames. When one is full, the readers block, and so the network does.
pub const FRAMES_MAX: usize = 64;
/// The capacity of the queue of commands and related requests.
pub const REQUESTS_MAX: usize = 64;
/// The capacity of the queue of site events. Further events stay in the site pump, which can drop outdated
/// ones.
pub const SITE_EVENTS_MAX: usize = 256;

/// The queue that an event belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Heartbeats and their replies, which are handled even during a commit.
    Prompt,
    /// Events from the fence daemon and from checks. Reloads share this queue, so that those events cannot
    /// overtake one.
    Site,
    /// Commands and other local requests.
    Requests,
    /// All other frames.
    Other,
}

impl Lane {
    const ALL: [Self; 4] = [Self::Prompt, Self::Site, Self::Requests, Self::Other];

    /// The lane of `event`.
    #[must_use]
    pub fn of(event: &Event) -> Self {
        match event {
            Event::Frame(_) if event.is_prompt() => Self::Prompt,
            Event::Frame(_) => Self::Other,
            Event::Fence(_)
            | Event::Checked(..)
            | Event::Unhealthy(..)
            | Event::Crashed(..)
            | Event::Reload(_)
            | Event::Reviewed(_) => Self::Site,
            Event::Command(..)
            | Event::Abandon(_)
            | Event::Membership(_)
            | Event::Suspect
            | Event::Dated(_)
            | Event::Departing(_)
            | Event::Drill(..)
            | Event::CheckRecovered(_)
            | Event::Pulse
            | Event::Tick => Self::Requests,
        }
    }

    const fn bound(self) -> usize {
        match self {
            Self::Prompt | Self::Other => FRAMES_MAX,
            Self::Site => SITE_EVENTS_MAX,
            Self::Requests => REQUESTS_MAX,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Lanes {
    queues: [VecDeque<Event>; 4],
    /// The lane to serve next, round robin.
    next: usize,
}

impl Lanes {
    #[expect(clippy::result_large_err, reason = "whoever offers it keeps it for later")]
    pub(super) fn offer(&mut self, event: Event) -> Result<(), Event> {
        let lane = Lane::of(&event);
        if !self.has_room(lane) {
            return Err(event);
        }
        self.queues[lane as usize].push_back(event);
        Ok(())
    }

    pub(super) fn has_room(&self, lane: Lane) -> bool {
        self.queues[lane as usize].len() < lane.bound()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queues.iter().all(VecDeque::is_empty)
    }

    /// Takes an event that need not wait for the running commit: a heartbeat, which writes nothing, or
    /// [`Event::Suspect`], which ends the process so that the commit's effects never happen.
    pub(super) fn take_urgent(&mut self) -> Option<Event> {
        let requests = &mut self.queues[Lane::Requests as usize];
        match requests.iter().position(|event| *event == Event::Suspect) {
            Some(place) => requests.remove(place),
            None => self.queues[Lane::Prompt as usize].pop_front(),
        }
    }

    /// Takes the fence daemon's next event if it `is_prompt`. That event may overtake the results of checks,
    /// but not a reload.
    pub(super) fn take_from_fence(&mut self, is_prompt: impl Fn(&Event) -> bool) -> Option<Event> {
        let site = &mut self.queues[Lane::Site as usize];
        let place = site.iter().position(|event| matches!(event, Event::Fence(_) | Event::Reload(_)))?;
        is_prompt(&site[place]).then(|| site.remove(place))?
    }

    /// Restarts the round robin, so that each turn begins with heartbeats.
    pub(super) const fn begin_turn(&mut self) {
        self.next = 0;
    }

    /// The next event, from each lane in turn.
    pub(super) fn take(&mut self) -> Option<Event> {
        if self.is_empty() {
            return None;
        }
        for _ in Lane::ALL {
            let lane = self.next;
            self.next = (self.next + 1) % Lane::ALL.len();
            if let Some(event) = self.queues[lane].pop_front() {
                return Some(event);
            }
        }
        None
    }
}

//! What clients ask for, and the answers that can be given at once.

use sitegate_deadman::State;
use sitegate_fence_client::request::{Reply, Request};
use sitegate_fence_client::wire::{Activity, Extension, Incarnation, Name, Whose};
use tokio::sync::OwnedSemaphorePermit;
use tracing::info;

use super::access::Rights;
use super::asker::Asker;
use super::core::Core;
use super::readers::Question;
use super::sessions::Connected;
use crate::leases;

impl Core {
    /// `room` is its share of what all clients of its kind may ask at once, until it is done with.
    pub(super) fn request(&mut self, asker: Asker, request: Request, room: OwnedSemaphorePermit) {
        if let Request::Arm { resource, .. } | Request::Fence { resource, .. } = &request {
            self.looks.forget(resource);
        }
        match request {
            Request::Hello { site, watch } => self.hello(asker, site, watch, room),
            Request::Quiet {} => {
                if let Some(connected) = self.sessions.get_mut(asker.client) {
                    connected.quiet = true;
                }
                self.reply(asker, &Reply::Said {});
            }
            Request::Status {} if self.follows(asker) => self.show(asker),
            Request::Deadlines {} => {
                let deadlines = Reply::Deadlines(self.deadlines());
                self.reply(asker, &deadlines);
            }
            Request::Status {} => self.read(asker, Question::Status, room),
            Request::Watch { resource } => self.watch(asker, resource),
            Request::Join { resource } => self.join(asker, resource),
            Request::Say { resource, attributes } => {
                if let Some(ticket) = self.plans.config.pacemaker_ticket(&resource) {
                    self.cluster.say(ticket.clone(), attributes);
                }
                self.reply(asker, &Reply::Said {});
            }
            Request::Seat { here } => self.seat(asker, here),
            Request::Test { resource } => self.test(asker, resource.as_ref()),
            Request::History { resource, limit } => {
                self.read(asker, Question::History { resource, limit }, room);
            }
            Request::Arm { resource, token, deadline, incarnation } => {
                self.hold_strike(&resource);
                if let Err(why) = self.watchdog.count() {
                    let why = format!("nothing can be armed without the watchdog: {why}");
                    return self.reply(asker, &Reply::Error { why });
                }
                let asker = Asker { nothing_to_start: self.has_nothing_to_start(&resource), ..asker };
                self.pump.arm(leases::now(), asker, resource.clone(), token, deadline, incarnation);
                if asker.nothing_to_start {
                    self.pump.skip_start(&resource);
                }
            }
            Request::Extend { incarnation, set } => self.extend(asker, incarnation, &set),
            Request::Start { resource, token } => self.pump.start(leases::now(), asker, resource, token),
            Request::Stop { resource, token } => self.pump.stop(leases::now(), asker, resource, token),
            Request::Fence { resource, token, reason } => {
                self.pump.fence(leases::now(), asker, resource, token, reason);
            }
        }
    }

    /// After a `stop` there is: nobody can join until `start` has been asked for.
    fn has_nothing_to_start(&self, name: &Name) -> bool {
        let state = self.pump.view(name).map(|view| view.state);
        matches!(state, Some(State::Unarmed | State::Armed { activity: Activity::Started, .. }))
            && self.plans.config.resources.get(name).is_some_and(|resource| resource.start.is_none())
    }

    /// Whether `asker` may do everything and watches, as a site daemon does: it is shown how everything stands at once, and what it is
    /// told from then on follows from that.
    fn follows(&self, asker: Asker) -> bool {
        let follows =
            |connected: &Connected| connected.watches && connected.peer.rights == Rights::Everything;
        self.sessions.get(asker.client).is_some_and(follows)
    }

    pub(super) fn show(&mut self, asker: Asker) {
        let status = Reply::Status(self.status());
        self.reply(asker, &status);
    }

    fn hello(&mut self, asker: Asker, site: Option<Name>, watch: bool, room: OwnedSemaphorePermit) {
        let Some(connected) = self.sessions.get_mut(asker.client) else { return };
        connected.watches = watch;
        if site.is_none() && !self.follows(asker) {
            return self.read(asker, Question::Status, room);
        }
        let config = &self.plans.config;
        if let Some(site) =
            site.filter(|site| config.site.is_none() && self.site.get().as_ref() != Some(site))
        {
            info!(%site, "the site's name, as a client says");
            self.site.set(site);
            self.site.remember(&config.state_dir);
        }
        self.show(asker);
    }

    /// `sitegated` runs here, or somewhere else.
    pub(super) fn seat(&mut self, asker: Asker, here: bool) {
        let roster = &self.plans.config.roster;
        if roster.is_shared() && self.machine.part.is_seat != here {
            if here && !roster.nodes.contains(&roster.here) {
                let why = format!(
                    "`nodes` in fenced.toml does not have {}, this host: add it, or write `node` if the cluster has another name for it",
                    roster.here
                );
                return self.reply(asker, &Reply::Error { why });
            }
            if self.machine.part.next.is_none() {
                info!(here, "sitegated runs on another node than before: starting anew");
            }
            self.machine.part.next = Some(here);
        } else {
            self.machine.part.next = None;
        }
        self.show(asker);
    }

    fn extend(&mut self, asker: Asker, incarnation: Incarnation, set: &[Extension]) {
        for extension in set {
            match &extension.whose {
                Whose::Each(resources) | Whose::Together(resources) => {
                    resources.iter().for_each(|(resource, _)| self.hold_strike(resource));
                }
                Whose::Cohort(id) => self.runs.programs.containment.striker().hold_cohort(*id),
            }
        }
        // Read after all strikes are held: what has passed by now is not extended.
        self.pump.extend(leases::now(), asker, incarnation, set);
    }

    fn hold_strike(&self, resource: &Name) {
        self.runs.programs.containment.striker().hold(resource);
    }
}

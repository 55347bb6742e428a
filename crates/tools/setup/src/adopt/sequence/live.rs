//! The stages for services that never stop, and may have several hosts at a site.
//!
//! **A service is shielded only while every other site's plans are withheld.** It then runs regardless of its ticket.
//! So no step has a deadline, and no host undoes anything by itself: an interrupted command leaves the service running,
//! and resumes when it is repeated.
//!
//! A host that is *away* runs nothing, and keeps whatever plan it had. Only an interrupted command, or a hand-back, goes
//! on without it.

use std::collections::BTreeMap;

use sitegate_host::few::few;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

use super::Preparation;
use crate::adopt::machine::{Done, Names};
use crate::adopt::remote::Remote;
use crate::changes::message::{LiveStep, Service, Stage, services};
use crate::ssh::away::Away;

impl<R: Remote> Preparation<'_, R> {
    /// Names the tickets whose services are live, each with the name of its service. A ticket without one comes from
    /// another arbiter. Call it before [`plan`](Self::plan).
    pub fn set_live(&mut self, live: impl IntoIterator<Item = (String, Option<String>)>) {
        self.request.live = live.into_iter().collect();
    }

    /// Names the hosts that the run goes on without. Call it before [`plan`](Self::plan).
    pub fn set_away(&mut self, away: &Away) {
        self.away = away.clone();
    }

    /// Checks that a live service can go back to `heir`. It changes nothing.
    ///
    /// # Errors
    /// A host is missing, or the service would run at another site too.
    pub fn plan_hand_back(&mut self, ticket: &str, heir: &str) -> Done {
        let tickets = Names::from([ticket.to_owned()]);
        self.set_live([(ticket.to_owned(), None)]);
        self.scope = Some(tickets.clone());
        self.gather()?;
        let runs_elsewhere =
            services(ticket, &self.request.sites).find(|(site, it)| *site != heir && it.is_running);
        let rival = runs_elsewhere.map(|(site, _)| format!("{ticket} runs at {site}"));
        if let Some(obstacle) = self.unreached_hosts().into_iter().chain(rival).next() {
            return Err(Failure::new(Exit::Refused, format!("{obstacle}; nothing was changed")));
        }
        self.on_hosts(|site, is_first| site != heir && is_first, Stage::Live(LiveStep::TryUngate), &tickets)
            .map_err(|failure| {
                Failure::new(Exit::Refused, format!("nothing was changed: {}", failure.text()))
            })
    }

    /// Gives the service back after [`plan_hand_back`](Self::plan_hand_back). It runs on, and all its plans are withheld.
    ///
    /// # Errors
    /// A step fails. The service keeps running.
    pub fn hand_back_live(&mut self, heir: &str) -> Done {
        let tickets = Names::from_iter(self.request.live.keys().cloned());
        self.shield(heir, &tickets)?;
        self.on_hosts(|site, is_first| site != heir && is_first, Stage::Live(LiveStep::Ungate), &tickets)?;
        self.release(heir, &tickets)
    }

    fn service(&self, ticket: &str, site: &str) -> Option<&Service> {
        services(ticket, &self.request.sites).find(|(at, _)| *at == site).map(|(_, it)| it)
    }

    pub(super) fn runs_at(&self, site: &str, tickets: &Names) -> bool {
        !self.running(site, tickets).is_empty()
    }

    fn running(&self, site: &str, tickets: &Names) -> Names {
        tickets.iter().filter(|it| self.service(it, site).is_some_and(|it| it.is_running)).cloned().collect()
    }

    /// A ticket that another arbiter has granted nowhere gets no source.
    pub(super) fn keep_idle_tickets_revoked(&mut self) {
        let request = &mut self.request;
        let is_idle = |ticket: &str| services(ticket, &request.sites).all(|(_, it)| !it.is_running);
        request.sources.retain(|ticket, _| !(request.live.get(ticket) == Some(&None) && is_idle(ticket)));
    }

    pub(super) fn unreached_hosts(&self) -> Vec<String> {
        let lacking = self.request.sites.iter().filter_map(|site| {
            let needed = site.facts.services.values().filter_map(|it| Some(it.live.as_ref()?.hosts)).max()?;
            let reached = self.hosts.iter().filter(|it| it.host.member().as_str() == site.name).count();
            (reached + self.away.at(&site.name) < needed).then(|| {
                format!(
                    "{} has {needed} nodes, but ssh has reached only {reached} of its addresses",
                    site.name
                )
            })
        });
        lacking.collect()
    }

    /// The live tickets that do not gate their services yet, by their source.
    pub(super) fn unfinished_live(&self) -> BTreeMap<String, Names> {
        let mut found: BTreeMap<_, Names> = BTreeMap::new();
        for (ticket, source) in &self.request.sources {
            let live = self.service(ticket, &source.site).and_then(|it| it.live.as_ref());
            if live.is_some_and(|it| source.is_new || it.is_shielded) {
                found.entry(source.site.clone()).or_default().insert(ticket.clone());
            }
        }
        found
    }

    /// Puts the plans in force at the sources.
    pub(super) fn begin_live(&mut self) -> Done {
        for (site, tickets) in self.unfinished_live() {
            self.begun.insert(site.clone(), tickets.clone());
            let running = self.running(&site, &tickets);
            self.shield(&site, &running)?;
            self.on_first(&site, Stage::Live(LiveStep::Gate), &(&tickets - &running))?;
            self.on_hosts(|at, _| at == site, Stage::Follow, &tickets)?;
        }
        Ok(())
    }

    /// Grants the tickets, ties the services to them, and tests the result.
    pub(super) fn finish_live(&mut self) -> Done {
        for stage in [Stage::Grant, Stage::Live(LiveStep::Gate), Stage::Prove] {
            self.begun.clone().iter().try_for_each(|(site, tickets)| self.on_first(site, stage, tickets))?;
        }
        for (site, tickets) in std::mem::take(&mut self.begun) {
            R::say(&format!("{site}: serves {}", few(tickets.iter())));
            self.served.extend(tickets);
        }
        Ok(())
    }

    pub(super) fn gate_standbys(&mut self) -> Done {
        let tickets = self.request.live.keys().cloned().collect();
        self.on_hosts(|_, is_first| is_first, Stage::Live(LiveStep::Gate), &tickets)
    }

    pub(super) fn undo_live(&mut self) -> Done {
        for (site, tickets) in self.begun.clone() {
            // The last step may have gated the services, although it has failed.
            self.shield(&site, &self.running(&site, &tickets))?;
            self.release(&site, &tickets)?;
        }
        // The tickets and their tables have to stay, so that the next command can reach the remaining plans.
        let left = self.away.advice("").filter(|_| !self.begun.is_empty());
        left.map_or(Ok(()), |advice| Err(Failure::new(Exit::Unfinished, format!("a node: {advice}"))))
    }

    fn shield(&mut self, site: &str, tickets: &Names) -> Done {
        self.on_hosts(|at, _| at != site, Stage::Withhold, tickets)?;
        self.on_first(site, Stage::Live(LiveStep::Shield), tickets)
    }

    /// A host whose plan is in force would revoke a grant by hand, so all plans go first.
    fn release(&mut self, site: &str, tickets: &Names) -> Done {
        self.on_hosts(|at, _| at == site, Stage::Withdraw, tickets)?;
        let step = if self.away.at(site) > 0 { LiveStep::Untie } else { LiveStep::Ungate };
        self.on_first(site, Stage::Live(step), tickets)
    }

    fn on_first(&mut self, site: &str, stage: Stage, tickets: &Names) -> Done {
        self.on_hosts(|at, is_first| at == site && is_first, stage, tickets)
    }

    /// `selected` gets a host's site, and whether the host acts for the whole site.
    fn on_hosts(&mut self, selected: impl Fn(&str, bool) -> bool, stage: Stage, tickets: &Names) -> Done {
        for index in (0..self.hosts.len()).filter(|_| !tickets.is_empty()) {
            let host = self.hosts[index].host;
            if selected(host.member().as_str(), !host.is_further()) {
                self.ask(index, stage, Some(tickets))?;
            }
        }
        Ok(())
    }
}

//! A fake host with a fake workload. It runs the real engine for each call of the workstation.

use std::cell::{RefCell, RefMut};
use std::path::PathBuf;

use sitegate_config::MemberName;
use sitegate_terminal::failure::Failure;

use super::world::at_once;
use super::world::{Runs, SITES, Site, TICKET, Wanted, World, failure};
use crate::adopt::hand_back::{self, Order, watch};
use crate::adopt::machine::{
    Done, Gate, Ledger, Machine, Names, News, Progress, Quorum, Services, Systemd, Vote,
};
use crate::adopt::remote::{Call, Remote};
use crate::adopt::standing::Standing;
use crate::adopt::{site, take_over};
use crate::changes::change::Change;
use crate::changes::host_file::HostFile;
use crate::changes::message::{
    Contents, Data, FirstGrant, Gated, LiveStep, Occasion, Product, Reply, Request, Service,
};
use crate::changes::record::{Entry, Phase};
use crate::workload::adoptable::{Expected, LastLease};

pub(super) struct FakeHost<'w> {
    world: &'w RefCell<World>,
    pub(super) site: usize,
    name: MemberName,
}

/// Lets the units, the members and the operator's deploys run until nothing changes.
pub(super) fn settle(world: &RefCell<World>) {
    for _ in 0..3 {
        for host in [0, 1].map(|site| FakeHost::new(world, site)).iter().filter(|it| it.state().is_up) {
            if host.state().is_waiting {
                let lost = at_once(hand_back::boot(host));
                if std::mem::take(&mut host.state().is_waiting) {
                    drop(host.start_own());
                }
                drop(at_once(hand_back::stop(host, &lost)));
            }
            let due = host
                .state()
                .take_over
                .as_mut()
                .filter(|(_, is_due)| *is_due)
                .map(|it| (it.1 = false, it.0.clone()));
            due.into_iter().for_each(|((), attempt)| drop(at_once(take_over::run(host, &attempt, None))));
            if host.state().is_watching && at_once(watch(host)) == Ok(false) {
                host.state().is_watching = false;
            }
        }
        world.borrow_mut().arbitrate();
    }
    // A deploy (docs/routine.md) restarts the unit at both sites.
    let mut world = world.borrow_mut();
    for site in 0..2 {
        if world.has_been_protected && world.is_listed && world.is_startable(site) {
            world.start(site, Runs::Own);
        }
    }
}

/// Starts the units of take-overs whose undo has failed.
pub(super) fn restart_units(world: &RefCell<World>) {
    world
        .borrow_mut()
        .sites
        .iter_mut()
        .flat_map(|it| &mut it.take_over)
        .for_each(|(_, is_due)| *is_due = true);
    settle(world);
}

fn names(has_ticket: bool) -> Names {
    has_ticket.then(|| TICKET.to_owned()).into_iter().collect()
}

impl<'w> FakeHost<'w> {
    pub(super) fn new(world: &'w RefCell<World>, site: usize) -> Self {
        Self { world, site, name: SITES[site].parse().unwrap() }
    }

    fn state(&self) -> RefMut<'w, Site> {
        RefMut::map(self.world.borrow_mut(), |it| &mut it.sites[self.site])
    }

    /// One step at this host.
    fn step<T>(&self, work: impl FnOnce(&mut World) -> T) -> Done<T> {
        let world = &mut *self.world.borrow_mut();
        world.step(self.site).map(|()| work(world))
    }

    fn change(&self, work: impl FnOnce(&mut Site)) -> Done {
        self.step(|world| work(&mut world.sites[self.site]))
    }

    /// A step that the workstation takes.
    fn commanded(&self, work: impl FnOnce() -> Done) -> Done {
        let is_alive = || if self.world.borrow().is_killed { Err(failure("killed")) } else { Ok(()) };
        is_alive().and_then(|()| work()).and_then(|()| is_alive())
    }

    /// Records a change, and then makes it.
    fn recorded(
        &self,
        request: &Request,
        phase: Phase,
        change: Change,
        work: impl FnOnce(&mut Site),
    ) -> Done {
        let entry = Entry { ticket: TICKET.to_owned(), attempt: request.attempt.clone(), phase, change };
        self.change(|site| site.entries.push(entry))?;
        self.change(work)
    }

    fn start_own(&self) -> Done {
        self.step(|world| world.is_startable(self.site).then(|| world.start(self.site, Runs::Own))).map(drop)
    }

    pub(super) fn install(&self) -> Done {
        self.commanded(|| self.change(|site| site.gate = site.gate.or(Some(Gate::Open))))
    }

    pub(super) fn list(&self, is_listed: bool) -> Done {
        let list = |world: &mut World| {
            world.is_listed = is_listed;
            world.wanted = if is_listed { world.wanted } else { Wanted::Revoked };
        };
        self.commanded(|| self.step(list))
    }

    pub(super) fn revoke(&self) -> Done {
        self.commanded(|| self.step(|world| world.vote(self.site, Vote::Revoke))?)
    }

    /// Takes the plan away. With an `heir`, the service goes to its own unit there.
    pub(super) fn uninstall(&self, heir: Option<usize>) -> Done {
        self.commanded(|| {
            self.change(|site| (site.gate, site.note) = (None, None))?;
            let Some(is_heir) = heir.map(|it| it == self.site) else { return Ok(()) };
            self.change(|site| {
                (site.is_enabled, site.is_masked, site.entries) = (is_heir, !is_heir, Vec::new());
            })?;
            self.start_own()
        })
    }
}

impl Remote for FakeHost<'_> {
    fn member(&self) -> &MemberName {
        &self.name
    }

    fn is_further(&self) -> bool {
        false
    }

    fn ssh_port(&self) -> Option<u16> {
        None
    }

    fn call(&self, command: Call, input: &str) -> Done<String> {
        let mut output = String::new();
        self.commanded(|| {
            self.change(|_| {})?;
            if command == Call::HandBack {
                at_once(serde_json::from_str::<Order>(input).unwrap().carry_out(self))?;
            } else {
                output = serde_json::to_string(&at_once(site::carry_out(
                    self,
                    &serde_json::from_str(input).unwrap(),
                ))?)
                .unwrap();
            }
            // The reply may be lost too.
            self.change(|_| {})
        })?;
        Ok(output)
    }

    fn say(_text: &str) {}

    fn confirm(_statement: &str) -> Done {
        Ok(())
    }
}

impl Machine for FakeHost<'_> {
    fn say(&self, _text: &str) {}
}

impl Quorum for FakeHost<'_> {
    fn site(&self) -> Done<String> {
        Ok(self.name.to_string())
    }

    async fn standings(&self, _tickets: &Names) -> Done<Vec<Standing>> {
        self.step(|world| vec![world.standing()])
    }

    async fn is_removed(&self) -> Done<bool> {
        Ok(self.state().is_removed)
    }

    async fn ask_members(&self, tickets: &Names) -> Done<News> {
        Ok(News { is_removed: self.is_removed().await?, standings: self.standings(tickets).await? })
    }

    async fn vote(&self, _tickets: &Names, vote: Vote<'_>) -> Done {
        self.step(|world| world.vote(self.site, vote))??;
        self.change(|_| {})
    }

    async fn reserve(&self, tickets: &Names, request: &Request) -> Done {
        if matches!(self.world.borrow().wanted, Wanted::Granted(_)) {
            self.world.borrow_mut().vote(self.site, Vote::Revoke)?;
        }
        let is_reserved = request.sources[TICKET].grant == FirstGrant::OnlySource;
        if is_reserved { self.prefer_own_data(tickets, true).await } else { self.change(|_| {}) }
    }

    async fn prefer_own_data(&self, _tickets: &Names, _is_forgotten: bool) -> Done {
        let mark = |site: usize| {
            self.step(|it| it.sites[site].is_in_sync = it.is_replicated.then_some(site == self.site))
        };
        mark(1 - self.site).and_then(|()| mark(self.site))
    }

    async fn grant(&self, _tickets: &Names) -> Done {
        self.step(|world| world.grant(self.site))??;
        self.change(|_| {})
    }
}

impl Services for FakeHost<'_> {
    fn in_force(&self) -> Names {
        names(self.state().gate == Some(Gate::InForce))
    }

    async fn set_gate(&self, _tickets: &Names, gate: Gate) -> Done {
        self.step(|world| {
            let site = &mut world.sites[self.site];
            match (site.gate, gate) {
                (Some(Gate::InForce), Gate::InForce) => {}
                (_, Gate::InForce) if site.is_enabled || site.runs != Runs::No => {
                    return Err(failure("the host is not ready"));
                }
                _ if site.runs == Runs::Leased => return Err(failure("the plan is in use")),
                _ => site.gate = Some(gate),
            }
            world.arbitrate();
            Ok(())
        })?
    }

    async fn withdraw(&self, tickets: &Names, is_confirmed: bool) -> Done {
        if tickets.is_empty() {
            return Ok(());
        }
        self.change(|site| {
            site.runs = if !is_confirmed && site.runs == Runs::Leased { Runs::No } else { site.runs }
        })?;
        self.set_gate(tickets, Gate::Open).await
    }

    async fn survey(&self, request: &Request) -> Done<Reply> {
        self.step(|world| {
            let (site, standing) = (&world.sites[self.site], world.standing());
            let is_gated = site.gate == Some(Gate::InForce) && request.occasion != Occasion::HandedBack;
            let in_sync = standing.marks.into_iter().find(|(_, is_yes)| *is_yes).map(|(site, _)| site);
            let contents = if site.has_data { Contents::Filled } else { Contents::Empty };
            let service = Service {
                is_running: site.runs != Runs::No,
                is_enabled: site.is_enabled,
                gated: is_gated.then(|| Gated { site: standing.holder.or(in_sync), is_recorded: true }),
                data: world.is_replicated.then(|| Data {
                    product: Product::Mariadb,
                    contents,
                    ..Data::default()
                }),
                ..Service::default()
            };
            let mut reply =
                Reply { steps: Vec::from_iter((!site.is_configured).then(String::new)), ..Reply::default() };
            reply.facts.services.insert(TICKET.to_owned(), service);
            reply
        })
    }

    fn locate(&self, _request: &Request) -> Done<Reply> {
        Ok(Reply::default())
    }

    fn configure(&self, request: &Request) -> Done {
        if self.state().is_configured {
            return Ok(());
        }
        self.recorded(request, Phase::Configure, Change::Directory(PathBuf::new()), |site| {
            site.is_configured = true;
        })
    }

    fn try_keys(&self, _request: &Request) -> Done {
        self.change(|_| {})
    }

    fn stop_own(&self, request: &Request) -> Done<Names> {
        let site = self.state().clone();
        if site.gate == Some(Gate::InForce) || (site.note.is_some() && !request.is_again()) {
            return Ok(Names::new());
        }
        if site.is_enabled {
            let link = Change::Link { path: PathBuf::new(), target: PathBuf::new() };
            self.recorded(request, Phase::Disable, link, |site| site.is_enabled = false)?;
        }
        if site.note == Some(Progress::Started) {
            let removed = Change::Removed { file: HostFile::of_root(""), text: String::new() };
            self.recorded(request, Phase::Stop, removed, |site| site.note = None)?;
        }
        if site.runs == Runs::Own {
            self.recorded(request, Phase::Stop, Change::Stopped(Vec::new()), |site| site.runs = Runs::No)?;
        }
        // A new member's host gets its plans only when it joins.
        Ok(names(site.gate.is_some()))
    }

    fn forget(&self, _tickets: &Names) -> Done {
        self.change(|_| {})
    }

    fn restore(&self, attempt: &str) -> Done {
        let entries = Vec::from_iter(self.state().entries.iter().filter(|it| it.attempt == attempt).cloned());
        for entry in &entries {
            match entry.change {
                Change::Directory(_) => self.change(|site| site.is_configured = false)?,
                Change::Link { .. } => self.change(|site| site.is_enabled = true)?,
                Change::Removed { .. } => self.change(|site| site.note = Some(Progress::Started))?,
                _ => {}
            }
        }
        entries
            .iter()
            .filter(|it| matches!(it.change, Change::Stopped(_)))
            .try_for_each(|_| self.start_own())?;
        self.change(|site| site.entries.retain(|it| it.attempt != attempt))
    }

    fn survey_hand_back(&self, _tickets: &Names) -> Done<Vec<(String, Vec<String>)>> {
        self.step(|_| vec![(TICKET.to_owned(), Vec::new())])
    }

    fn lend(&self, _ticket: &str, _lease: LastLease<'_>) -> Done {
        self.change(|site| site.is_enabled = true)?;
        self.start_own()
    }

    fn tend_lent(&self, _tickets: &Names) {}

    fn stop_lent(&self, _tickets: &Names) -> Done {
        self.change(|site| site.runs = Runs::No)
    }

    async fn live_step(&self, _step: LiveStep, _request: &Request) -> Done {
        unreachable!("`clusters` has the live services")
    }

    fn prove(&self, tickets: &Names, entries: &[Entry], expected: Expected) -> Done {
        let has_run = entries.iter().any(|it| matches!(it.change, Change::Stopped(_)));
        let is_due = !tickets.is_empty() && (expected == Expected::Serving || has_run);
        let runs = self.step(|world| world.sites[self.site].runs != Runs::No)?;
        if is_due && !runs { Err(failure("the service does not run")) } else { Ok(()) }
    }
}

impl Ledger for FakeHost<'_> {
    fn entries(&self) -> Done<Vec<Entry>> {
        self.step(|world| world.sites[self.site].entries.clone())
    }

    fn reassign(&self, attempt: &str, selected: &dyn Fn(&Entry) -> bool) -> Done {
        self.change(|site| {
            site.entries
                .iter_mut()
                .filter(|it| selected(it))
                .for_each(|it| attempt.clone_into(&mut it.attempt));
        })
    }

    fn record_plans(&self, _tickets: &Names, attempt: &str) -> Done {
        let entry = Entry {
            ticket: TICKET.to_owned(),
            attempt: attempt.to_owned(),
            phase: Phase::Stop,
            change: Change::Plan,
        };
        self.change(|site| site.entries.push(entry))
    }

    fn noted(&self) -> Names {
        names(self.state().note.is_some())
    }

    fn note(&self, _ticket: &str) -> Option<Progress> {
        self.state().note
    }

    fn set_note(&self, _ticket: &str, note: Option<Progress>) -> Done {
        self.change(|site| site.note = note)
    }
}

impl Systemd for FakeHost<'_> {
    fn is_taking_over(&self) -> bool {
        self.state().take_over.is_some()
    }

    async fn launch_take_over(&self, request: &Request) -> Done {
        self.change(|site| (site.take_over, site.outcome) = (Some((request.attempt.clone(), false)), None))?;
        let copy = serde_json::from_value(serde_json::json!(request)).unwrap();
        drop(take_over::run(self, &request.attempt, Some(copy)).await);
        self.state().outcome.clone().unwrap_or_else(|| Err(failure("the take-over was interrupted")))
    }

    fn report(&self, failure: Option<&Failure>) -> Done {
        self.change(|site| site.outcome = Some(failure.cloned().map_or(Ok(()), Err)))
    }

    fn acknowledge(&self) -> Done {
        self.change(|site| site.outcome = None)
    }

    async fn await_acknowledgement(&self) -> Done {
        unreachable!("only --prepare waits for it")
    }

    fn end_take_over(&self) -> Done {
        self.change(|site| site.take_over = None)
    }

    fn start_watch(&self) -> Done {
        self.change(|site| site.is_watching = true)
    }

    fn order_boot(&self, _tickets: &Names) -> Done {
        self.change(|site| site.is_ordered = true)
    }

    fn decide_boot(&self, _ticket: &str, may_start: bool) -> Done {
        self.change(|site| site.is_waiting &= may_start)
    }
}

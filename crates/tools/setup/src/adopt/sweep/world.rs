//! Two sites with one service, and a quorum that follows docs/dev/protocol.md.

use std::collections::BTreeSet;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use sitegate_api::{HandedBack, RefusalCode};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

use crate::adopt::machine::{Done, Gate, Progress, Vote};
use crate::adopt::standing::Standing;
use crate::changes::record::Entry;

pub(super) const TICKET: &str = "db";
pub(super) const SITES: [&str; 2] = ["paris", "lyon"];
pub(super) const PARIS: usize = 0;
pub(super) const LYON: usize = 1;

/// The fake never waits.
pub(super) fn at_once<T>(work: impl Future<Output = T>) -> T {
    match pin!(work).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => unreachable!(),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Fails,
    /// The workstation takes no further step. The hosts finish theirs.
    Killed,
    Lost(usize),
    LostForGood(usize),
}

/// A mistake that the sweep must notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mistake {
    /// A withheld plan never keeps the service from starting.
    ReleaseOpensGate,
    /// An attestation counts only during a hand-back.
    AttestationUnknown,
    /// A refusal looks like a lost quorum.
    RefusalUnknown,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Runs {
    #[default]
    No,
    /// Under its own unit.
    Own,
    Leased,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wanted {
    Revoked,
    Granted(usize),
    HandedBack { to: usize, stopped: bool },
}

#[derive(Clone, Debug, Default)]
pub(super) struct Site {
    pub(super) is_up: bool,
    pub(super) is_removed: bool,
    pub(super) runs: Runs,
    pub(super) is_enabled: bool,
    pub(super) is_masked: bool,
    /// `None` without a plan.
    pub(super) gate: Option<Gate>,
    pub(super) has_data: bool,
    pub(super) is_in_sync: Option<bool>,
    pub(super) note: Option<Progress>,
    pub(super) entries: Vec<Entry>,
    pub(super) is_configured: bool,
    /// The attempt of the take-over's unit, and whether that unit is due to run.
    pub(super) take_over: Option<(String, bool)>,
    pub(super) outcome: Option<Done>,
    pub(super) is_watching: bool,
    /// Whether the service waits for the watching unit at boot, and whether it does so now.
    pub(super) is_ordered: bool,
    pub(super) is_waiting: bool,
}

#[derive(Debug)]
pub(super) struct World {
    pub(super) sites: [Site; 2],
    pub(super) is_replicated: bool,
    pub(super) mistake: Option<Mistake>,
    pub(super) is_listed: bool,
    pub(super) wanted: Wanted,
    pub(super) holder: Option<usize>,
    is_attested: bool,
    /// Whether both sites have been gated, so that the operator deploys at both.
    pub(super) has_been_protected: bool,
    pub(super) steps: u32,
    fault: Option<(u32, Fault)>,
    pub(super) is_killed: bool,
    pub(super) violation: Option<&'static str>,
}

pub(super) fn failure(text: &str) -> Failure {
    Failure::new(Exit::Failed, text)
}

impl World {
    /// The service runs at paris, without sitegate.
    pub(super) fn new(is_replicated: bool, mistake: Option<Mistake>) -> Self {
        let lyon = Site { is_up: true, ..Site::default() };
        let paris = Site { runs: Runs::Own, is_enabled: true, has_data: true, ..lyon.clone() };
        Self {
            sites: [paris, lyon],
            is_replicated,
            mistake,
            is_listed: false,
            wanted: Wanted::Revoked,
            holder: None,
            is_attested: false,
            has_been_protected: false,
            steps: 0,
            fault: None,
            is_killed: false,
            violation: None,
        }
    }

    pub(super) fn arm(&mut self, fault: Option<(u32, Fault)>) {
        (self.steps, self.fault) = (0, fault);
    }

    /// Begins a step at `site`, which fails if the fault says so or the host is down.
    pub(super) fn step(&mut self, site: usize) -> Done {
        self.steps += 1;
        match self.fault.take_if(|(at, _)| *at == self.steps).map(|(_, fault)| fault) {
            Some(Fault::Fails) => return Err(failure("the step has failed")),
            Some(Fault::Killed) => self.is_killed = true,
            Some(Fault::Lost(lost) | Fault::LostForGood(lost)) => {
                (self.sites[lost].is_up, self.sites[lost].runs) = (false, Runs::No);
            }
            None => {}
        }
        if self.sites[site].is_up { Ok(()) } else { Err(failure("the host is down")) }
    }

    pub(super) fn start(&mut self, site: usize, how: Runs) {
        if self.sites[1 - site].runs != Runs::No && self.sites[site].runs == Runs::No {
            self.violation = self.violation.or(Some("the service starts at a second site"));
        }
        if self.is_replicated && !self.sites[site].has_data {
            self.violation = self.violation.or(Some("the service starts without its data"));
        }
        self.sites[site].runs = how;
    }

    /// Whether `systemctl start` would start the service.
    pub(super) fn is_startable(&self, site: usize) -> bool {
        let site = &self.sites[site];
        let is_closed = site.gate == Some(Gate::Closed) && self.mistake != Some(Mistake::ReleaseOpensGate);
        site.is_up && !site.is_masked && site.gate != Some(Gate::InForce) && !is_closed
    }

    pub(super) fn boot(&mut self, index: usize) {
        let was_up = std::mem::replace(&mut self.sites[index].is_up, true);
        let starts = !was_up && self.is_startable(index);
        let site = &mut self.sites[index];
        site.take_over.iter_mut().for_each(|(_, is_due)| *is_due = true);
        site.is_waiting |= starts && site.is_enabled && site.is_ordered && site.is_watching;
        if starts && site.is_enabled && !site.is_waiting {
            self.start(index, Runs::Own);
        }
    }

    /// Returns whether there was anything to attest.
    pub(super) fn attest(&mut self, site: usize) -> bool {
        if let Wanted::HandedBack { to, stopped } = &mut self.wanted
            && *to == site
        {
            *stopped = true;
            return true;
        }
        self.is_attested |= self.holder == Some(site);
        self.is_attested
    }

    /// Puts a new host without data at `site`. Its packages may have enabled and started the service.
    pub(super) fn replace(&mut self, site: usize, is_started: bool) {
        self.sites[site] = Site {
            is_up: true,
            is_enabled: is_started,
            runs: if is_started { Runs::Own } else { Runs::No },
            is_in_sync: self.sites[site].is_in_sync,
            ..Site::default()
        };
    }

    pub(super) fn has_stale_standby(&self, site: usize) -> bool {
        let standby = &self.sites[site];
        self.holder == Some(1 - site)
            && standby.gate == Some(Gate::InForce)
            && standby.is_in_sync == Some(false)
    }

    pub(super) fn standing(&self) -> Standing {
        let name = |site: usize| SITES[site].to_owned();
        let marks = (0..2).filter_map(|site| Some((name(site), self.sites[site].is_in_sync?)));
        Standing {
            ticket: TICKET.to_owned(),
            is_listed: self.is_listed,
            is_granted: matches!(self.wanted, Wanted::Granted(_)),
            holder: self.holder.map(name),
            is_attested: self.is_attested && self.mistake != Some(Mistake::AttestationUnknown),
            preferred: if let Wanted::Granted(site) = self.wanted { Some(name(site)) } else { None },
            handed_back: match self.wanted {
                Wanted::HandedBack { to, stopped } => Some(HandedBack { site: name(to), stopped }),
                _ => None,
            },
            token: 1,
            marks: marks.collect(),
            copies: BTreeSet::from_iter((0..2).filter(|site| self.sites[*site].has_data).map(name)),
            replaced_at: None,
        }
    }

    fn refuse(&self, code: RefusalCode) -> Done {
        let refusal = Failure::new(Exit::Refused, format!("refused: {code}"));
        Err(if self.mistake == Some(Mistake::RefusalUnknown) { refusal } else { refusal.with_code(code) })
    }

    pub(super) fn vote(&mut self, site: usize, vote: Vote<'_>) -> Done {
        let lent =
            if let Wanted::HandedBack { to, stopped } = self.wanted { Some((to, stopped)) } else { None };
        let is_own = lent.is_some_and(|(to, _)| to == site);
        self.wanted = match vote {
            _ if !self.is_listed => return self.refuse(RefusalCode::NoSuchTicket),
            Vote::Revoke if lent.is_none() => Wanted::Revoked,
            Vote::HandBack(_) | Vote::KeepHandBack
                if self.holder.is_some_and(|it| it != site) && !self.is_attested =>
            {
                return self.refuse(RefusalCode::HeldElsewhere);
            }
            Vote::HandBack(_) | Vote::KeepHandBack if is_own || lent.is_none_or(|(_, stopped)| stopped) => {
                Wanted::HandedBack { to: site, stopped: false }
            }
            Vote::Suspend if is_own => Wanted::HandedBack { to: site, stopped: true },
            Vote::EndHandBack if is_own => Wanted::Revoked,
            Vote::EndHandBack if lent.is_none() => self.wanted,
            _ => return self.refuse(RefusalCode::HandedBack),
        };
        self.arbitrate();
        Ok(())
    }

    pub(super) fn grant(&mut self, site: usize) -> Done {
        if matches!(self.wanted, Wanted::HandedBack { .. }) {
            return self.refuse(RefusalCode::HandedBack);
        }
        self.wanted = Wanted::Granted(site);
        self.arbitrate();
        if self.sites[site].runs == Runs::Leased { Ok(()) } else { self.refuse(RefusalCode::Unwilling) }
    }

    /// The members and the agents do what is due.
    pub(super) fn arbitrate(&mut self) {
        let is_able = |it: &Site| it.is_up && it.gate == Some(Gate::InForce) && it.is_in_sync != Some(false);
        let preferred = if let Wanted::Granted(site) = self.wanted { Some(site) } else { None };
        let candidates =
            preferred.into_iter().flat_map(|site| self.holder.into_iter().chain([site, 1 - site]));
        let next = Vec::from_iter(candidates).into_iter().find(|site| is_able(&self.sites[*site]));
        for (index, site) in self.sites.iter_mut().enumerate() {
            if (site.runs == Runs::Leased || site.gate == Some(Gate::InForce)) && next != Some(index) {
                site.runs = Runs::No;
            }
        }
        // The lease of a lost host stays in the register until another site takes over.
        if next.is_some() || preferred.is_none() || self.holder.is_some_and(|it| self.sites[it].is_up) {
            (self.holder, self.is_attested) = (next, false);
        }
        let Some(holder) = next else { return };
        self.start(holder, Runs::Leased);
        let standby = &mut self.sites[1 - holder];
        let follows = standby.is_up && standby.gate == Some(Gate::InForce);
        self.has_been_protected |= follows;
        if self.is_replicated {
            (standby.is_in_sync, standby.has_data) = (Some(follows), standby.has_data || follows);
            self.sites[holder].is_in_sync = Some(true);
        }
    }
}

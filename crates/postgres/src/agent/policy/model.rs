//! Two servers, a quorum and random faults, driven by the agent's decisions.
//!
//! WAL is a list of unique records. Writes of marks may be delayed or lost, and are conditional on their
//! version, as at the members.

use std::time::Duration;

use sitegate_api::postgres::InSync;
use sitegate_replica::primary::{Action, Facts, Phase};
use sitegate_replica::rules::{claimed, dispensable, given_back, may_take_over};

use super::rebuild::{Reason, Remedy};
use super::standby::tests::FOLLOWS;
use super::standby::{Comparison, Local, Observed, Step};
use crate::lineage::Relation;
use crate::replication::Receiving;

const SEEDS: u64 = 2000;
const STEPS: usize = 300;

/// A mistake that the model must notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    ProofOutlivesYes,
    WayBackAfterPromotion,
    WriteWithoutVersion,
}

#[derive(Clone, Debug, Default)]
struct Site {
    wal: Vec<u32>,
    mark: Option<InSync>,
    version: u64,
    /// Whether it has taken the other site's `yes` for a promotion that never began.
    has_way_back: bool,
}

#[derive(Debug)]
struct Primary {
    site: usize,
    phase: Phase,
    is_synchronous: bool,
    is_proven_no: bool,
    /// The first record that it has not deleted.
    oldest: usize,
}

#[derive(Debug, Default)]
struct Pair {
    dice: u64,
    mistake: Option<Mistake>,
    is_strict: bool,
    sites: [Site; 2],
    primary: Option<Primary>,
    is_attached: bool,
    is_cut: bool,
    lacks_quorum: bool,
    /// The pending writes of marks: the site, the version that they replace, and the mark.
    delayed: Vec<(usize, u64, InSync)>,
    records: u32,
    /// The last acknowledged record.
    acknowledged: Option<u32>,
}

impl Pair {
    fn roll(&mut self, sides: u64) -> usize {
        self.dice = self.dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from((self.dice >> 33) % sides).unwrap()
    }

    fn land(&mut self, (site, version, mark): (usize, u64, InSync)) {
        if self.sites[site].version == version || self.mistake == Some(Mistake::WriteWithoutVersion) {
            self.sites[site].mark = Some(mark);
            self.sites[site].version += 1;
        }
    }

    /// Writes a mark, and returns whether the quorum has confirmed the write.
    fn write(&mut self, site: usize, mark: InSync) -> bool {
        let write = (site, self.sites[site].version, mark);
        if self.lacks_quorum {
            self.delayed.push(write);
        } else {
            self.land(write);
        }
        !self.lacks_quorum
    }

    fn promote(&mut self, site: usize, fails: bool) {
        let [own, peer] = [site, 1 - site].map(|site| self.sites[site].mark.clone());
        let Some(mark) = claimed(own.as_ref(), own.is_none() && peer.is_none()) else { return };
        self.sites[site].has_way_back |= peer == Some(InSync::Yes);
        if !self.write(site, mark) || !self.write(1 - site, InSync::No) || fails {
            return;
        }
        self.sites[site].has_way_back &= self.mistake == Some(Mistake::WayBackAfterPromotion);
        self.is_attached = false;
        let is_synchronous = self.is_strict;
        self.primary =
            Some(Primary { site, phase: Phase::Unknown, is_synchronous, is_proven_no: true, oldest: 0 });
    }

    fn take_way_back(&mut self, site: usize) {
        let mark = given_back(self.sites[site].mark.as_ref(), self.sites[1 - site].mark.as_ref());
        if self.sites[site].has_way_back && self.write(1 - site, mark) {
            self.sites[site].has_way_back = false;
        }
    }

    fn is_streaming(&self, primary: &Primary) -> bool {
        self.is_attached && !self.is_cut && self.sites[1 - primary.site].wal.len() >= primary.oldest
    }

    fn commit(&mut self, primary: &Primary, is_sent: bool) {
        self.records += 1;
        self.sites[primary.site].wal.push(self.records);
        let is_sent = is_sent && self.is_streaming(primary);
        if is_sent {
            self.sites[1 - primary.site].wal = self.sites[primary.site].wal.clone();
        }
        if is_sent || !primary.is_synchronous {
            self.acknowledged = Some(self.records);
        }
    }

    fn primary_pass(&mut self, primary: &mut Primary) {
        let peer = 1 - primary.site;
        let [flushed, received] = [primary.site, peer].map(|site| self.sites[site].wal.len() as u64);
        if primary.phase == Phase::Switching {
            primary.phase = Phase::Waiting(flushed);
        }
        let facts = Facts {
            max_lag: None,
            is_strict: self.is_strict,
            phase: primary.phase,
            mark: self.sites[peer].mark.clone(),
            is_proven_no: primary.is_proven_no,
            is_synchronous: primary.is_synchronous,
            standby: self.is_streaming(primary).then_some(received),
            lag: Some(flushed.saturating_sub(received)),
            is_gone: !self.is_streaming(primary),
            is_in_doubt: false,
        };
        match facts.action() {
            Some(action @ (Action::Disqualify | Action::GoAlone)) => {
                if action == Action::GoAlone || self.write(peer, InSync::No) {
                    primary.phase = Phase::Alone;
                    primary.is_synchronous = self.is_strict;
                    primary.is_proven_no = true;
                }
            }
            Some(Action::Switch) => (primary.phase, primary.is_synchronous) = (Phase::Switching, true),
            Some(Action::Qualify) => {
                primary.phase = Phase::Qualified;
                primary.is_proven_no &= self.mistake == Some(Mistake::ProofOutlivesYes);
                self.write(peer, InSync::Yes);
            }
            Some(Action::Release) | None => {}
        }
    }

    fn standby_pass(&mut self, primary: &Primary, is_paused: bool) -> Result<(), &'static str> {
        let site = 1 - primary.site;
        let theirs = self.sites[primary.site].wal.clone();
        let receiving = Receiving {
            is_streaming: self.is_streaming(primary),
            is_paused,
            is_starved: !is_paused,
            ..Receiving::default()
        };
        let observed = Observed {
            local: Local::Up(receiving),
            is_peer_holder: true,
            still_for: Duration::MAX,
            ..Observed::default()
        };
        if self.is_cut || !observed.needs_comparison() {
            return Ok(());
        }
        let own = &self.sites[site].wal;
        let common = own.iter().zip(&theirs).take_while(|(own, theirs)| own == theirs).count();
        let relation = if common == own.len() { Relation::Follows } else { Relation::Diverged };
        let compared = Comparison { relation, is_next_wal_deleted: own.len() < primary.oldest, ..FOLLOWS };
        let Step::Rebuild(reason) = observed.step(&compared) else {
            self.is_attached = true;
            return Ok(());
        };
        if reason == Reason::WalDeleted && is_paused {
            return Err("a paused standby is replaced");
        }
        let mark =
            dispensable(self.sites[site].mark.as_ref(), self.sites[1 - site].mark.as_ref(), self.is_strict);
        if let Some(mark) = mark.filter(|mark| self.write(site, mark.clone())) {
            let kept = if reason.remedy(&mark) == Remedy::Rewind { common } else { theirs.len() };
            self.sites[site].wal = theirs[..kept].to_vec();
        }
        Ok(())
    }

    fn step(&mut self, has_faults: bool) -> Result<(), &'static str> {
        let kind = self.roll(if has_faults { 14 } else { 8 });
        let site = self.roll(2);
        let is_odd = self.roll(3) == 0;
        let mut primary = self.primary.take();
        match (kind, &mut primary) {
            (0..4, None) => self.promote(site, has_faults && is_odd),
            (4..8, None) => self.take_way_back(site),
            (0..3, Some(primary)) => self.commit(primary, !is_odd),
            (3..6, Some(primary)) => self.primary_pass(primary),
            (6..8, Some(primary)) => self.standby_pass(primary, has_faults && is_odd)?,
            (8, _) => self.is_cut = is_odd,
            (9, _) => self.lacks_quorum = is_odd,
            (10, _) => self.delayed.pop().into_iter().for_each(|write| self.land(write)),
            (11, Some(primary)) => primary.phase = Phase::Unknown,
            (12, Some(primary)) if is_odd => primary.oldest = self.sites[primary.site].wal.len(),
            (13, _) if is_odd => primary = None,
            _ => {}
        }
        self.primary = self.primary.take().or(primary);
        let lacks = |site: &Site| self.acknowledged.is_some_and(|record| !site.wal.contains(&record));
        if self.sites.iter().any(|site| may_take_over(site.mark.as_ref()) && lacks(site)) {
            return Err("a site that may take over lacks an acknowledged commit");
        }
        Ok(())
    }
}

fn play(seed: u64, mistake: Option<Mistake>) -> Result<(), &'static str> {
    let mut pair = Pair { dice: seed, mistake, is_strict: seed.is_multiple_of(4), ..Pair::default() };
    (0..STEPS).try_for_each(|_| pair.step(true))?;
    pair.is_cut = false;
    pair.lacks_quorum = false;
    (0..STEPS).try_for_each(|_| pair.step(false))?;
    let is_whole = pair.primary.is_some() && pair.sites.iter().all(|site| site.mark == Some(InSync::Yes));
    is_whole.then_some(()).ok_or("the pair does not heal")
}

#[test]
fn no_site_in_sync_lacks_a_commit_and_the_pair_heals() {
    for seed in 0..SEEDS {
        assert_eq!(play(seed, None), Ok(()), "seed {seed}");
    }
}

#[test]
fn the_model_notices_mistakes() {
    for mistake in [Mistake::ProofOutlivesYes, Mistake::WayBackAfterPromotion, Mistake::WriteWithoutVersion] {
        assert!((0..SEEDS).any(|seed| play(seed, Some(mistake)).is_err()), "{mistake:?}");
    }
}

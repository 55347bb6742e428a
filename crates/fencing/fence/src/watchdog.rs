//! The daemon's use of the hardware watchdog: it runs while anything is armed or being fenced, and is petted
//! until the *cutoff*, the last moment from which its reset still comes in time
//! (docs/fencing.md, "The watchdog").
//!
//! The kernel pets the device on open and on close too. So the cutoff survives restarts of the daemon, the
//! device is closed at the cutoff, and no daemon opens it again until the fence has succeeded.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use sitegate_backend::WatchdogConfig;
use sitegate_fence_client::wire::Name;
use sitegate_host::causes::with_causes;
use sitegate_host::clock::{boot_ns, duration_ns};
use tokio::time::Instant;
use tracing::{error, info, warn};

pub mod device;
mod held;
pub(crate) mod record;

use device::{WatchdogError, describe};
use held::Held;
use record::Record;

/// How often the device is petted within its timeout, so that one turn of the daemon may be late.
const PETS_PER_TIMEOUT: u32 = 4;
/// How soon a change is acted on. Each review visits all resources, so changes within this time share one.
const REVIEW_WITHIN: Duration = Duration::from_millis(50);
/// How late the last pet may be with the full timeout: half of the margin in [`WatchdogConfig::within`].
const LAST_PET_LATE: Duration = Duration::from_millis(500);

/// The watchdog, if there is one. All cutoffs are nanoseconds on `CLOCK_BOOTTIME`, and `u64::MAX` is none.
#[derive(Debug)]
pub struct WatchdogControl {
    config: Option<WatchdogConfig>,
    device: Option<Held>,
    /// Devices of an earlier configuration that cannot be stopped, and so must be petted.
    former: Vec<Held>,
    /// Whether the configured device is counting down, open or not.
    running: bool,
    /// Whether the cutoff has passed.
    abandoned: bool,
    /// The cutoff of the earliest deadline at the last review. A fence that is noticed late gets no later
    /// one.
    armed: u64,
    /// The cutoff of each unfinished fence, and the extra time that it includes.
    fences: BTreeMap<Name, (u64, u64)>,
    due: Option<Instant>,
    runtime_dir: PathBuf,
    saved: Record,
    /// Why the device could not be opened or relied on at the last attempt.
    failure: Option<Arc<WatchdogError>>,
}

impl WatchdogControl {
    /// Takes over from the previous daemon of this boot. The configured device is not opened yet.
    #[must_use]
    pub fn new(runtime_dir: &Path, boot_id: &str, config: Option<WatchdogConfig>) -> Self {
        let saved = Record::read(runtime_dir, boot_id);
        let found = config.as_ref().and_then(|config| describe(&config.device).ok());
        let (same, others): (Vec<_>, Vec<_>) = saved.running.iter().partition(|earlier| {
            describe(&earlier.device)
                .is_ok_and(|earlier| found.as_ref().is_some_and(|found| found.id == earlier.id))
        });
        let adopt = |earlier| {
            Held::open(earlier)
                .inspect_err(|why| error!("cannot stop the previous watchdog: {}", with_causes(why)))
                .ok()
        };
        Self {
            config,
            device: None,
            former: others.into_iter().filter_map(adopt).collect(),
            running: found.and_then(|found| found.running).unwrap_or(!same.is_empty()),
            abandoned: false,
            armed: saved.cutoff_ns,
            fences: BTreeMap::new(),
            due: None,
            runtime_dir: runtime_dir.to_owned(),
            saved,
            failure: None,
        }
    }

    /// Checks that the device can be used, by starting and stopping it. One that may not stop is checked at
    /// the first arming.
    ///
    /// # Errors
    /// Why it cannot be used.
    pub fn try_out(&mut self) -> Result<(), Arc<WatchdogError>> {
        let Some(config) = &self.config else { return Ok(()) };
        if describe(&config.device)?.stoppable != Some(true) {
            info!(
                "{} may be impossible to stop (nowayout): it is started when a ticket is armed",
                config.device.display()
            );
            return Ok(());
        }
        let held = Held::open(config)?;
        let flaw = held.flaw.clone();
        self.device = held.stop();
        self.running = self.device.is_some();
        flaw.map_or(Ok(()), Err)
    }

    /// Why the device could not be opened or relied on at the last attempt.
    #[must_use]
    pub fn failure(&self) -> Option<&WatchdogError> {
        self.failure.as_deref()
    }

    /// When [`keep`](Self::keep) is due, if at all.
    #[must_use]
    pub fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Brings [`keep`](Self::keep) forward, because a resource has changed its state.
    pub fn review_soon(&mut self) {
        self.due = self.due.map(|due| due.min(Instant::now() + REVIEW_WITHIN));
    }

    /// Starts the device, before anything is armed.
    ///
    /// # Errors
    /// Why the device cannot be relied on. Nothing may be armed then.
    pub fn ensure_running(&mut self) -> Result<(), Arc<WatchdogError>> {
        if self.abandoned {
            // The device is running, and opening it would postpone the reset.
            return Ok(());
        }
        self.open()?;
        let Some(held) = &mut self.device else { return Ok(()) };
        // Some drivers start only with the first write.
        if !held.guarding {
            held.pet();
        }
        let flaw = held.flaw.clone();
        self.review_soon();
        flaw.map_or(Ok(()), Err)
    }

    /// Notes the cutoff of a deadline that passed while no daemon was running.
    pub fn missed(&mut self, cutoff: u64) {
        self.armed = self.armed.min(cutoff);
    }

    /// Fences a resource through the watchdog: petting stops until the resource has been fenced in another
    /// way.
    pub fn trip(&mut self, resource: Name) {
        let (cutoff, extra) = self.fences.entry(resource).or_insert((self.armed, 0));
        // No renewal postpones this.
        (*cutoff, *extra) = (boot_ns().min(*cutoff), u64::MAX);
        self.guard();
    }

    /// Records that a resource is fenced, so it no longer limits the petting.
    pub fn spare(&mut self, resource: &Name) {
        self.fences.remove(resource);
    }

    /// Pets the device until the earliest cutoff, of `armed` resources and of `fences`; stops it when nothing
    /// `needs` it. Each fence has a cutoff, and the extra time that its lease allows so far.
    pub fn keep(&mut self, needs: bool, armed: u64, mut fences: BTreeMap<Name, (u64, u64)>) {
        for (name, (cutoff, extra)) in &mut fences {
            let (known, included) = self.fences.get(name).copied().unwrap_or((self.armed.min(*cutoff), 0));
            (*cutoff, *extra) = (known.saturating_add(extra.saturating_sub(included)), included.max(*extra));
        }
        self.armed = armed;
        self.fences = fences;
        self.former = std::mem::take(&mut self.former).into_iter().filter_map(Held::stop).collect();
        if needs {
            self.guard();
        } else {
            self.stop();
        }
        self.save();
        let timeouts = self.device.iter().chain(&self.former).map(|held| held.timeout);
        let period = timeouts.chain(self.config.iter().map(|config| config.timeout)).min();
        let left = Duration::from_nanos(self.cutoff().saturating_sub(boot_ns()));
        let left = if self.abandoned { Duration::MAX } else { left.max(REVIEW_WITHIN) };
        self.due = period.map(|period| Instant::now() + left.min(period / PETS_PER_TIMEOUT));
    }

    /// Prepares for the daemon's exit. If resources stay armed, the watchdog keeps running, and the next
    /// daemon must start in time.
    pub fn leave(&mut self, needed: bool) {
        if !needed {
            self.stop();
            self.save();
        }
        let Some(config) = self.config.as_ref().filter(|_| self.running) else { return };
        let seconds = self.device.as_ref().map_or(config.timeout, |held| held.timeout).as_secs();
        if needed {
            warn!(
                "THE WATCHDOG KEEPS RUNNING: it resets the machine unless sitegate-fenced is back within {seconds} s"
            );
        } else {
            warn!(
                "if the watchdog has nowayout, it resets the machine unless sitegate-fenced is back within {seconds} s"
            );
        }
    }

    fn cutoff(&self) -> u64 {
        self.fences.values().map(|(cutoff, _)| *cutoff).fold(self.armed, u64::min)
    }

    fn open(&mut self) -> Result<(), Arc<WatchdogError>> {
        let Some(config) = self.config.as_ref().filter(|_| self.device.is_none()) else { return Ok(()) };
        let held =
            Held::open(config).map_err(Arc::new).inspect_err(|why| self.failure = Some(Arc::clone(why)))?;
        self.failure.clone_from(&held.flaw);
        match &held.flaw {
            None => {
                info!(device = %config.device.display(), timeout_s = held.timeout.as_secs(), "the watchdog is running");
            }
            Some(flaw) => error!("THE WATCHDOG IS UNRELIABLE: {}", with_causes(flaw)),
        }
        self.device = Some(held);
        self.running = true;
        self.save();
        Ok(())
    }

    /// Pets the device before the cutoff, and abandons it afterwards.
    fn guard(&mut self) {
        let Some(timeout) = self.config.as_ref().map(|config| config.timeout) else { return };
        // Without the record, each restart of the daemon would give an inherited fence more time.
        let unbounded = !self.save() && self.due.is_none() && !self.fences.is_empty();
        let now = boot_ns();
        let cutoff = self.cutoff();
        let overdue = now >= cutoff || unbounded;
        if !(overdue && self.running)
            && let Err(why) = self.open()
        {
            error!("NO WATCHDOG although tickets are armed: {}", with_causes(&why));
        }
        let until_reset =
            Duration::from_nanos(cutoff.saturating_add(duration_ns(timeout)).saturating_sub(now));
        if overdue {
            if let Some(mut held) = self.device.take() {
                held.limit(until_reset + LAST_PET_LATE);
                if !held.guarding {
                    held.pet();
                }
            }
        } else if let Some(held) = &mut self.device {
            // If the daemon hangs now and is killed just before the timeout, the close pets the device again:
            // leave room for two.
            held.limit(until_reset / 2);
            held.pet();
        }
        let abandoned = overdue && self.running;
        if abandoned && !self.abandoned {
            error!(
                "THE WATCHDOG IS NO LONGER PETTED: it will reset the machine, because a ticket was not fenced in time"
            );
        } else if self.abandoned && !abandoned {
            warn!("the watchdog is petted again: the overdue tickets are fenced");
        }
        self.abandoned = abandoned;
    }

    /// Stops the device, whichever daemon started it, or pets it if it may not stop.
    fn stop(&mut self) {
        self.abandoned = false;
        if self.running
            && let Err(why) = self.open()
        {
            return error!(
                "the watchdog is running and can be neither stopped nor petted: {}",
                with_causes(&why)
            );
        }
        self.device = self.device.take().and_then(Held::stop);
        self.running = self.device.is_some();
    }

    /// Writes the record if it has changed. Returns whether it is up to date.
    fn save(&mut self) -> bool {
        let former = self.former.iter().map(|held| &held.config);
        let running: Vec<_> = self.config.iter().filter(|_| self.running).chain(former).cloned().collect();
        let cutoff_ns = if self.config.is_some() { self.cutoff() } else { u64::MAX };
        let record = Record { boot_id: self.saved.boot_id.clone(), cutoff_ns, running };
        if record != self.saved {
            if let Err(why) = record.write(&self.runtime_dir) {
                error!("cannot record the state of the watchdog: {}", with_causes(&why));
                return false;
            }
            self.saved = record;
        }
        true
    }
}

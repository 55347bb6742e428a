//! Decides whether the watchdog is petted.

use std::collections::BTreeMap;

use sitegate_backend::config::Config;
use sitegate_backend::leases;
use sitegate_deadman::{Leases, State};
use sitegate_fence_client::status::FencePhase;
use sitegate_host::clock::duration_ns;

use super::machine::Machine;
use crate::daemon::pump::{Pump, is_idle};
use crate::watchdog::WatchdogControl;

/// Prepares the first review after a start. A fence counts from its deadline, even if no daemon was running
/// then.
pub(crate) fn resume(watchdog: &mut WatchdogControl, config: &Config, leases: &Leases) {
    let now = leases::now();
    let petted_ns = duration_ns(config.petted_for());
    for lease in leases.values().filter(|lease| lease.deadline.has_passed(now)) {
        watchdog.missed(lease.deadline.boot.0.saturating_add(petted_ns));
    }
}

/// Pets the watchdog, unless something should be fenced by now and is not.
pub(crate) fn review(watchdog: &mut WatchdogControl, config: &Config, pump: &Pump, machine: &Machine) {
    let petted_ns = duration_ns(config.petted_for());
    let mut armed = u64::MAX;
    let mut fences = BTreeMap::new();
    for (name, view) in pump.deadman().views() {
        match view.state {
            State::Armed { deadline, .. } => armed = armed.min(deadline.boot.0.saturating_add(petted_ns)),
            // A fence that is being recorded has succeeded. After a reset, a second one would prove no more.
            State::Fencing { token, began, phase, .. }
                if phase != FencePhase::Recording && !machine.has_restarted(name, token) =>
            {
                let cutoff = began.boot.0.saturating_add(petted_ns);
                fences.insert(name.clone(), (cutoff, pump.extra_time(name).as_nanos()));
            }
            _ => {}
        }
    }
    watchdog.keep(!is_idle(pump), armed, fences);
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::Read;
    use std::os::unix::fs::OpenOptionsExt;

    use rustix::fs::{CWD, Mode, OFlags, mkfifoat};
    use sitegate_fence_client::wire::{Name, Span, Token};

    use super::*;
    use crate::daemon::fixture;
    use crate::reboot::Restarter;

    #[tokio::test]
    async fn the_watchdog_is_petted_until_a_fence_should_be_over() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("watchdog");
        mkfifoat(CWD, &path, Mode::RUSR | Mode::WUSR).unwrap();
        let flags = OFlags::NONBLOCK.bits().cast_signed();
        let mut device = File::options().read(true).custom_flags(flags).open(&path).unwrap();
        let mut pets = move || {
            let mut told = [0; 16];
            device.read(&mut told).unwrap_or(0)
        };
        let text = format!(
            "kill-within = \"200ms\"\n[watchdog]\ndevice = \"{}\"\ntimeout = \"10s\"\n[resource.db]\nfence = []\nunfenced = true\n",
            path.display()
        );
        let restarter = Restarter::start(|_| String::new()).unwrap();
        let (mut core, _ends) = fixture::core(dir.path(), &text, restarter);
        let db = Name::new("db").unwrap();
        fixture::fence(&mut core, &db, Token(1));
        core.keep_watchdog();
        assert_ne!(pets(), 0);
        let State::Fencing { began, .. } = core.pump.view(&db).unwrap().state else { panic!() };
        let over = began.after(Span::from_nanos(duration_ns(core.plans.config.over_within())));
        while !over.has_passed(leases::now()) {
            tokio::time::sleep(std::time::Duration::from_nanos(over.remaining(leases::now()).as_nanos()))
                .await;
        }
        core.keep_watchdog();
        assert_eq!(pets(), 0);

        // The next daemon begins the fence again, but gets no more time for it.
        drop(core);
        let (mut core, _ends) =
            fixture::core(dir.path(), &text, Restarter::start(|_| String::new()).unwrap());
        fixture::fence(&mut core, &db, Token(1));
        core.resume_watchdog(&Leases::new());
        assert_eq!(pets(), 0);
    }
}

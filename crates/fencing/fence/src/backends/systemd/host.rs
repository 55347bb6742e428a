//! Runs the `stop` hooks and the levels of units without the daemon, which knows no plan that is withheld.

use std::io;
use std::path::Path;

use sitegate_backend::config::Config;
use sitegate_backend::drivers::systemd::Systemd;
use sitegate_backend::{Step, Verb, report_by};
use sitegate_fence_client::wire::Name;

use super::call::Call;
use super::ticket;

/// Runs the `stop` hooks of `config` that name a unit.
///
/// # Errors
/// A unit does not stop in time.
pub fn stop(config: &Config) -> io::Result<()> {
    let mut hooks = config.resources.iter().filter_map(|(name, it)| Some((name, it.stop.as_ref()?)));
    hooks.try_for_each(|(name, hook)| run(Verb::Stop, name, hook.parts()))
}

/// Runs the first level of each plan that names a unit, or else fences the units that `start` names.
///
/// # Errors
/// A unit that the ticket has started is not proven stopped.
pub fn fence(config: &Config) -> io::Result<()> {
    config.resources.iter().try_for_each(|(name, resource)| {
        let has_unit = |parts: &&[Step]| parts.iter().any(|it| it.driver.settings::<Systemd>().is_some());
        let levels = resource.plan.levels.iter().map(Step::parts);
        let mut candidates = levels.chain(resource.start.iter().map(|it| it.parts()));
        candidates.find(has_unit).map_or(Ok(()), |parts| run(Verb::Fence, name, parts))
    })
}

fn run(verb: Verb, name: &Name, parts: &[Step]) -> io::Result<()> {
    let work = async || {
        let calls =
            parts.iter().filter_map(|it| Some(Call::new(verb, name, it.driver.settings()?, it.within)));
        let mut calls = calls.peekable();
        while let Some(call) = calls.next() {
            let call = Call { is_partial: calls.peek().is_some(), ..call };
            let (tickets, until) = (Path::new(ticket::DIRECTORY), report_by(call.within));
            let done = if verb == Verb::Stop {
                super::stop::stop(&call, tickets, until).await
            } else {
                super::stop::fence(&call, tickets, until).await
            };
            done.map_err(|error| io::Error::other(error.to_string()))?;
        }
        Ok(())
    };
    // A thread of its own, because the caller may be inside a runtime.
    let blocking = || tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work());
    std::thread::scope(|scope| scope.spawn(blocking).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

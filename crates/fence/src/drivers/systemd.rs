//! The driver `systemd`: stops and kills a unit and all that belongs to it, until systemd and the kernel say that nothing is left.

use std::time::Duration;

use sitegate_fence_client::status::Found;
use sitegate_host::diagnostic::List;

use super::configured::Configured;
use super::driver::{Attempt, BoxFuture, Driver, Host, found};
use super::keys::keys;
use crate::config::check::Check;
use crate::config::spans::LevelSpans;
use crate::systemd::{Call, UnitName};
use crate::verb::Verb;

/// What is stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Systemd {
    /// The unit.
    pub unit: UnitName,
    /// The units that are stopped once their processes are gone, whatever becomes of their stop commands.
    pub kill_is_enough: Vec<UnitName>,
}

keys! {
    "unit" => unit: String,
    "kill-is-enough" => kill_is_enough: List<String>,
}

impl Configured for Systemd {
    type Keys = Keys;

    fn configure(
        keys: Keys,
        within: Option<Duration>,
        level: &mut LevelSpans,
        check: &mut Check<'_>,
    ) -> Option<(Self, Duration)> {
        let (Some(unit), Some(within)) = (keys.unit, within) else {
            let hint =
                "write { driver = \"systemd\", unit = \"sitegate-ticket@TICKET.target\", within = \"8s\" }";
            check.problem(level.whole.clone(), "driver \"systemd\" needs `unit` and `within`", hint);
            return None;
        };
        let mut kill_is_enough = Vec::new();
        for name in keys.kill_is_enough.iter().flat_map(|list| list.get_ref().get_ref()) {
            match UnitName::of_member(name.get_ref()) {
                Ok(unit) => kill_is_enough.push(unit),
                Err(why) => {
                    check.problem(name.span(), why, "write full unit names, as in [\"mydb.service\"]");
                }
            }
        }
        Some((Self { unit: check.unit(&unit)?, kill_is_enough }, within))
    }
}

impl Driver for Systemd {
    fn test(&self, attempt: Attempt, _armed: bool) -> BoxFuture<'_, Found> {
        Box::pin(async move { found(self.ask(Verb::Test, attempt).await) })
    }

    fn fence(&self, attempt: Attempt, _host: Host<'_>) -> BoxFuture<'static, Result<String, String>> {
        let systemd = self.clone();
        Box::pin(async move { systemd.ask(Verb::Fence, attempt).await })
    }
}

impl Systemd {
    /// Has a process of its own speak to systemd; gives what that says.
    async fn ask(&self, verb: Verb, attempt: Attempt) -> Result<String, String> {
        let (resource, unit) = (attempt.resource.clone(), self.unit.clone());
        let call = Call {
            verb,
            resource,
            unit,
            within: attempt.within,
            kill_is_enough: self.kill_is_enough.clone(),
        };
        let exited = attempt.run(call.command(), call.shown()).await?;
        Ok(exited.said().to_owned())
    }
}

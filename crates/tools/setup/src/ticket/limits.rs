//! Changes the limits in the plans of tickets that exist.

use serde::{Deserialize, Serialize};
use sitegate_backend::drivers::pacemaker::Pacemaker;
use sitegate_host::diagnostic::{ConfigError, Period, Source};
use toml_edit::{Item, TableLike, value};

use crate::drafts::editable;
use crate::fence_needs::FenceNeeds;
use crate::gate::{RESET_WITHIN, kill_within};
use crate::join::kill_is_enough::levels;
use crate::workload::{Pace, Stop, unit};

/// The new limits of a group's plans.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Limits {
    pub(super) tickets: Vec<String>,
    /// If the plans get no more than these needs. Limits that the user has changed stay.
    pub(super) needs: Option<FenceNeeds>,
    /// Whether a `pacemaker` level gets no more than a new one would.
    pub(super) caps_clusters: bool,
    /// A ticket, and the limit that the user has chosen for its first level.
    pub(super) chosen: Option<(String, String)>,
}

impl Limits {
    /// The text of a fenced.toml with these limits.
    pub(super) fn applied(&self, fenced: &Source) -> Result<String, ConfigError> {
        let mut document = editable(fenced)?;
        let Some(resources) = document.get_mut("resource").and_then(Item::as_table_like_mut) else {
            return Ok(document.to_string());
        };
        for ticket in &self.tickets {
            let plan = resources.get_mut(ticket).and_then(|it| it.as_table_like_mut()?.get_mut("fence"));
            for (number, level) in plan.map(levels).unwrap_or_default().into_iter().enumerate() {
                let chosen = self.chosen.as_ref().filter(|(name, _)| name == ticket && number == 0);
                let shorter = || Some(self.shorter(ticket, level)?.to_string());
                if let Some(within) = chosen.map(|(_, within)| within.clone()).or_else(shorter) {
                    level.insert("within", value(within));
                    level.fmt();
                }
            }
        }
        if let Some(within) = kill_within(resources.len()).filter(|_| self.needs.is_some()) {
            document.entry("kill-within").or_insert(value(within.to_string()));
        }
        Ok(document.to_string())
    }

    fn shorter(&self, ticket: &str, level: &dyn TableLike) -> Option<Period> {
        let text = |key| level.get(key).and_then(Item::as_str);
        let within = text("within").map(str::parse::<Period>).transpose().ok()?;
        let usual = |pace| Some(unit::fence_within(pace, &Stop::Unknown));
        let is_usual = within == usual(Pace::Quick) || within == usual(Pace::Relaxed);
        match (text("driver")?, &self.needs) {
            ("pacemaker", _) if self.caps_clusters && within?.get() > Pacemaker::WITHIN_ENOUGH => {
                Some(Period::from_secs(Pacemaker::WITHIN_ENOUGH.as_secs()))
            }
            ("systemd" | "compose", Some(needs)) if is_usual => {
                Some(unit::fence_within(Pace::Quick, &needs.stop(ticket)))
            }
            ("reboot", Some(needs))
                if within.is_none() && !needs.is_reset_slow && text("method") != Some("syscall") =>
            {
                Some(RESET_WITHIN)
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use sitegate_config::FENCED_FILE;

    use super::*;

    const QUICK: &str = ", within = \"1s\"";

    fn plan(name: &str, driver: &str, first: &str, last: &str) -> String {
        format!(
            "[resource.{name}]\nfence = [{{ driver = \"{driver}\", within = \"{first}\" }}, {{ driver = \"reboot\"{last} }}]\n"
        )
    }

    fn applied(text: &str, limits: Limits) -> String {
        let tickets = ["a", "b", "c", "gone"].map(str::to_owned).into();
        Limits { tickets, ..limits }.applied(&Source::new(FENCED_FILE, text)).unwrap()
    }

    #[test]
    fn limits_of_create_are_shortened_to_the_needs_and_the_users_stay() {
        let plans = |[a, b]: [&str; 2], last| {
            let own = [
                plan("a", "systemd", a, last),
                plan("b", "systemd", b, last),
                plan("c", "systemd", "5s", last),
            ];
            own.concat() + &plan("other", "systemd", "8s", "")
        };
        for (is_reset_slow, last) in [(false, QUICK), (true, "")] {
            let stops = [("a".into(), Stop::Kill), ("c".into(), Stop::Kill)].into();
            let limits = Limits { needs: Some(FenceNeeds { is_reset_slow, stops }), ..Limits::default() };
            let short = format!("kill-within = \"200ms\"\n{}", plans(["2s", "8s"], last));
            assert_eq!(applied(&plans(["8s", "15s"], ""), limits.clone()), short);
            assert_eq!(applied(&short, limits), short);
        }
    }

    #[test]
    fn a_cluster_gets_the_cap_or_the_chosen_limit() {
        let plans = |a, b| plan("a", "pacemaker", a, "") + &plan("b", "pacemaker", b, "");
        let capped = Limits { caps_clusters: true, ..Limits::default() };
        assert_eq!(applied(&plans("335s", "25s"), capped), plans("1m", "25s"));
        let chosen = Limits { chosen: Some(("b".into(), "90s".into())), ..Limits::default() };
        assert_eq!(applied(&plans("335s", "25s"), chosen), plans("335s", "90s"));
    }
}

//! The keys of the back end `systemd`, which `sitegate_fence::backends::systemd` implements.

use std::time::Duration;

use sitegate_host::diagnostic::Spanned;

use crate::{Descriptor, HookSyntax, Keys, Reported, Settings};

mod unit;

pub use unit::{UnitName, UnitNameError, is_special, is_systemds, kind, with_kind};

/// The unit of a hook or level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Systemd {
    /// The unit.
    pub unit: UnitName,
    /// The units that are stopped once their processes are gone, whatever becomes of their stop commands.
    pub kill_is_enough: Vec<UnitName>,
}

impl Settings for Systemd {
    const DESCRIPTOR: Descriptor = Descriptor {
        hook: Some(HookSyntax { key: "unit", example: "\"….service\"" }),
        public_keys: "unit kill-is-enough",
        is_tested_regularly: true,
        has_facts: true,
        ..Descriptor::new("systemd", &["unit", "kill-is-enough"])
    };

    fn level(keys: &mut Keys<'_>, within: Option<Duration>) -> Result<(Self, Duration), Reported> {
        let (Some(unit), Some(within)) = (keys.get("unit")?, within) else {
            let hint =
                "write { driver = \"systemd\", unit = \"sitegate-ticket@TICKET.target\", within = \"8s\" }";
            return Err(keys.refuse("driver \"systemd\" needs `unit` and `within`", hint));
        };
        let mut kill_is_enough = Vec::new();
        for name in keys.list::<String>("kill-is-enough")?.into_iter().flat_map(Spanned::into_inner) {
            match UnitName::of_member(name.get_ref()) {
                Ok(unit) => kill_is_enough.push(unit),
                Err(error) => {
                    keys.problem(
                        name.span(),
                        error.to_string(),
                        "write full unit names, as in [\"mydb.service\"]",
                    );
                }
            }
        }
        Ok((Self { unit: unit_name(&unit, keys)?, kill_is_enough }, within))
    }

    fn hook(keys: &mut Keys<'_>) -> Result<Self, Reported> {
        Ok(Self { unit: unit_name(&keys.require("unit")?, keys)?, kill_is_enough: Vec::new() })
    }

    fn subject(&self) -> String {
        self.unit.to_string()
    }

    fn level_example(&self) -> String {
        format!("driver = \"systemd\", unit = \"{}\", within = \"8s\"", self.unit)
    }

    /// A hook follows the `kill-is-enough` of the first level with its unit.
    fn with_levels(&self, levels: &[&Self]) -> Self {
        levels.iter().copied().find(|level| level.unit == self.unit).unwrap_or(self).clone()
    }

    fn programs_at_once(&self) -> usize {
        1
    }
}

pub(super) fn unit_name(written: &Spanned<String>, keys: &mut Keys<'_>) -> Result<UnitName, Reported> {
    let hint = "use the full unit name, such as \"sitegate-ticket@db.target\" or \"mydb.service\"";
    UnitName::new(written.get_ref()).map_err(|error| keys.problem(written.span(), error.to_string(), hint))
}

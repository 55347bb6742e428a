//! The keys of the back end `cluster-node`, which `sitegate_fence::backends::cluster_node` implements.

use std::time::Duration;

use super::systemd::{UnitName, unit_name};
use crate::{Descriptor, HookSyntax, Keys, Reported, Settings, Verb};

/// The cluster software of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterNode {
    /// The unit that runs the node's cluster software.
    pub unit: UnitName,
}

impl Settings for ClusterNode {
    const DESCRIPTOR: Descriptor = Descriptor {
        hook: Some(HookSyntax { key: "cluster-node", example: "\"pacemaker.service\"" }),
        public_keys: "cluster-node unit",
        ..Descriptor::new("cluster-node", &["unit"])
    };

    fn level(keys: &mut Keys<'_>, within: Option<Duration>) -> Result<(Self, Duration), Reported> {
        let (Some(unit), Some(within)) = (keys.get("unit")?, within) else {
            let hint = "write { driver = \"cluster-node\", unit = \"pacemaker.service\", within = \"3s\" }";
            return Err(keys.refuse("driver \"cluster-node\" needs `unit` and `within`", hint));
        };
        Ok((Self { unit: unit_name(&unit, keys)? }, within))
    }

    fn hook(keys: &mut Keys<'_>) -> Result<Self, Reported> {
        if keys.verb() == Verb::Status {
            return Err(
                keys.refuse("`cluster-node` has no `status` hook", "write `unit` in place of `cluster-node`")
            );
        }
        Ok(Self { unit: unit_name(&keys.require("cluster-node")?, keys)? })
    }

    fn subject(&self) -> String {
        self.unit.to_string()
    }

    fn level_example(&self) -> String {
        format!("driver = \"cluster-node\", unit = \"{}\", within = \"3s\"", self.unit)
    }

    fn programs_at_once(&self) -> usize {
        1
    }
}

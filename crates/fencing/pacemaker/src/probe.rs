//! Asking the agents of resources whether they run on this node.

use std::collections::BTreeSet;

use crate::agents::Agent;
use crate::error::ProbeError;
use crate::gates::{GatedState, Gates, primitive_of};
use crate::tools::Tools;
use crate::view::{Resource, View};

/// Exit codes of resource agents: `OCF_NOT_RUNNING` and `OCF_ERR_INSTALLED`.
const AGENT_NOT_RUNNING: i32 = 7;
const AGENT_NOT_INSTALLED: i32 = 5;
/// `OCF_RUNNING_PROMOTED`.
const AGENT_PROMOTED: i32 = 8;
/// The exit code of `crm_resource` for a class that it cannot run (`CRM_EX_UNIMPLEMENT_FEATURE`).
const UNSUPPORTED: i32 = 3;
/// These paths exist with and without a merged `/usr`.
const SYSTEMCTL: &str = "/bin/systemctl";
const IP: &str = "/sbin/ip";

/// Asks the agents of all resources whether they run on this node. That is the only way to find resources
/// that were started by hand.
pub(crate) async fn probe_all(tools: &Tools, view: &View, gates: &Gates) -> Result<(), ProbeError> {
    // Each instance of a unique clone has an id of its own; those of other clones share one.
    let mut probed = BTreeSet::new();
    for Resource { id, .. } in &view.resources {
        let Some(gate) = gates.of(id).filter(|_| probed.insert(id)) else { continue };
        match view.cib.agents.get(primitive_of(id)) {
            // The resource is a part of a bundle, or was deleted and has no agent to ask.
            None | Some(Agent::FenceDevice | Agent::Remote | Agent::Bundled(_)) => {}
            Some(agent @ (Agent::Script | Agent::Service(_))) => {
                match (tools.run("crm_resource", &["--force-check", "-r", id], "").await?.code, agent) {
                    (Some(UNSUPPORTED), Agent::Service(unit)) => probe_unit(tools, id, unit).await?,
                    (Some(0), _) if gate == GatedState::Promoted => {}
                    (code, _) => is_down(id, code)?,
                }
            }
            Some(Agent::Unit(unit)) => probe_unit(tools, id, unit).await?,
            Some(Agent::Unsupported(class)) => {
                return Err(ProbeError::Unknown {
                    id: id.clone(),
                    why: format!("resources of class {class} cannot be probed"),
                });
            }
        }
    }
    for (id, part) in bundle_parts(view, gates)? {
        match part {
            Part::Container { agent, image } => {
                let name = format!("name={id}");
                let image = format!("image={image}");
                let arguments = [
                    "--force-check",
                    "--class",
                    "ocf",
                    "--provider",
                    "heartbeat",
                    "--agent",
                    agent,
                    "--option",
                    &name,
                    "--option",
                    &image,
                ];
                is_down(id, tools.run("crm_resource", &arguments, "").await?.code)?;
            }
            // IPaddr2 would report "not running" unless it is given the right interface and netmask.
            Part::Address(address) => {
                if !tools.stdout(IP, &["-oneline", "address", "show", "to", address]).await?.trim().is_empty()
                {
                    return Err(ProbeError::Runs {
                        id: id.to_owned(),
                        evidence: format!("it has the address {address}"),
                    });
                }
            }
        }
    }
    Ok(())
}

/// A resource that Pacemaker creates for a bundle.
#[derive(Debug, PartialEq, Eq)]
enum Part<'v> {
    Container { agent: &'v str, image: &'v str },
    Address(&'v str),
}

/// The containers and addresses of bundles that must not run here. A resource inside a bundle is down only if
/// all of the containers are.
fn bundle_parts<'v>(view: &'v View, gates: &Gates) -> Result<Vec<(&'v str, Part<'v>)>, ProbeError> {
    let around = gates.primitives.keys().filter_map(|id| match view.cib.agents.get(id) {
        Some(Agent::Bundled(bundle)) => Some(bundle),
        _ => None,
    });
    let bundles: BTreeSet<&String> = around.chain(&gates.bundles).collect();
    let mut parts = Vec::new();
    for Resource { id, agent, bundle, .. } in &view.resources {
        let Some((bundle, image)) = bundle.as_ref().filter(|(bundle, _)| bundles.contains(bundle)) else {
            continue;
        };
        let address = id.strip_prefix(bundle.as_str()).and_then(|rest| rest.strip_prefix("-ip-"));
        match (agent.rsplit(':').next().unwrap_or_default(), address) {
            _ if view.cib.agents.contains_key(primitive_of(id)) => {}
            ("remote", _) => {}
            (agent @ ("docker" | "podman" | "rkt"), _) => {
                parts.push((id.as_str(), Part::Container { agent, image }));
            }
            ("IPaddr2", Some(address)) => parts.push((id.as_str(), Part::Address(address))),
            _ => {
                return Err(ProbeError::Unknown {
                    id: id.clone(),
                    why: format!("{agent} cannot be probed in a bundle"),
                });
            }
        }
    }
    Ok(parts)
}

/// Judges the exit code of an agent's monitor action.
fn is_down(id: &str, code: Option<i32>) -> Result<(), ProbeError> {
    match code {
        Some(AGENT_NOT_RUNNING | AGENT_NOT_INSTALLED) => Ok(()),
        Some(code @ (0 | AGENT_PROMOTED)) => Err(ProbeError::Runs {
            id: id.to_owned(),
            evidence: format!("its agent's monitor exits with code {code}"),
        }),
        code => {
            let end = code.map_or("was killed".to_owned(), |code| format!("exited with code {code}"));
            Err(ProbeError::Unknown { id: id.to_owned(), why: format!("crm_resource {end}") })
        }
    }
}

async fn probe_unit(tools: &Tools, id: &str, unit: &str) -> Result<(), ProbeError> {
    let properties = "--property=ActiveState,Job,ControlGroup,TasksCurrent,RemainAfterExit";
    let shown = tools.stdout(SYSTEMCTL, &["show", properties, "--", unit]).await;
    let shown = shown.map_err(|why| ProbeError::Unknown { id: id.to_owned(), why: why.to_string() })?;
    unit_is_down(&shown).map_err(|state| ProbeError::UnitNotDown {
        id: id.to_owned(),
        unit: unit.to_owned(),
        state,
    })
}

/// Judges the output of `systemctl show`. The error is the unit's state.
fn unit_is_down(shown: &str) -> Result<(), String> {
    let value = |name: &str| {
        shown.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('=')).unwrap_or_default()
    };
    match value("ActiveState") {
        // The state of such a unit, an address for example, outlives its processes.
        "failed" if value("RemainAfterExit") != "no" => {
            Err("has failed, and may not have undone its start".to_owned())
        }
        "inactive" | "failed" if !matches!(value("Job"), "" | "0") => Err("has a job queued".to_owned()),
        "inactive" | "failed" if !value("ControlGroup").is_empty() && value("TasksCurrent") != "0" => {
            Err("has processes left".to_owned())
        }
        "inactive" | "failed" => Ok(()),
        "" => Err("has no known state".to_owned()),
        state => Err(format!("is {state}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::stopped;

    #[test]
    fn a_unit_is_down_only_without_jobs_and_processes() {
        for (shown, down) in [
            ("ActiveState=inactive Job= ControlGroup=", true),
            ("ActiveState=failed RemainAfterExit=no", true),
            ("ActiveState=failed RemainAfterExit=yes", false),
            ("ActiveState=inactive Job=12", false),
            ("ActiveState=inactive ControlGroup=/a TasksCurrent=1", false),
            ("ActiveState=active", false),
            ("ActiveState=refreshing", false),
            ("", false),
        ] {
            assert_eq!(unit_is_down(&shown.replace(' ', "\n")).is_ok(), down, "{shown}");
        }
    }

    #[test]
    fn a_bundle_is_probed_by_its_containers_and_addresses() {
        let (mut view, gates) = stopped();
        view.cib.agents.insert("db".to_owned(), Agent::Bundled("b".to_owned()));
        let bundle = Some(("b".to_owned(), "pg".to_owned()));
        let part = |(id, agent): (&str, &str)| Resource {
            id: id.to_owned(),
            agent: agent.to_owned(),
            bundle: bundle.clone(),
            ..view.resources[0].clone()
        };
        let all = [
            ("db", "ocf:heartbeat:pgsql"),
            ("b-0", "ocf:pacemaker:remote"),
            ("b-podman-0", "ocf:heartbeat:podman"),
            ("b-ip-192.0.2.1", "ocf:heartbeat:IPaddr2"),
        ];
        view.resources = all.map(part).into();
        let parts: Vec<Part<'_>> =
            bundle_parts(&view, &gates).unwrap().into_iter().map(|(_, part)| part).collect();
        assert_eq!(parts, [Part::Container { agent: "podman", image: "pg" }, Part::Address("192.0.2.1")]);
        view.resources[2].agent = "ocf:heartbeat:novelty".to_owned();
        assert!(bundle_parts(&view, &gates).unwrap_err().to_string().contains("cannot be probed"));
    }
}

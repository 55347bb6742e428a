//! The arguments and the summary of `create --node-tickets`.

use sitegate_check::Checked;
use sitegate_config::{node_ticket, parse_ticket};

use super::args::CreateArgs;
use crate::gate::tables::MEMBERS_FOR_FAILOVER;
use crate::workload::{Gate, Workload, node};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// `args` with a ticket for each site.
pub(super) fn completed(mut args: CreateArgs, unit: &str) -> Result<CreateArgs, Failure> {
    let usage = |text: &str, hint: &str| Err(Failure::new(Exit::Usage, text).hint(hint));
    if let Some(other) = args.workloads.0.first() {
        return usage(
            &format!("--node-tickets gates its own unit, and no --{}", other.kind.flag),
            "leave that out",
        );
    }
    if args.name.is_none() || args.sites.len() < 2 {
        return usage(
            "missing: the formation's name, or a --site for each node",
            "`sitegate create --help` has examples",
        );
    }
    if args.sites.len() + args.arbitrators.len() < MEMBERS_FOR_FAILOVER {
        return usage("of two nodes, neither could fence the other without a third vote", "add --arbitrator");
    }
    for site in &args.sites {
        args.tickets.push(parse_ticket(&node_ticket(site.name.as_str()))?);
        args.workloads.0.push(Workload::new(&node::KIND, unit.to_owned()));
    }
    if args.timing.failover_within.is_none() {
        args.timing.expire.get_or_insert(node::EXPIRE);
    }
    Ok(args)
}

pub(super) fn summary(gate: &Gate<'_>, checked: &Checked) -> String {
    let (expire_ms, lease_ms) =
        checked.tickets.first().map_or((0, 0), |it| (it.expire_ms, it.expire_ms + it.acquire_after_ms));
    format!(
        "Each node runs {} under its ticket node/NAME.\n  \
         Fencing   `fence_sitegate` needs about {} s, and its caller must allow {} s\n  \
         Resets    a node RESETS ITSELF when it is fenced, or has had no quorum for {} s\n",
        gate.subject,
        lease_ms.div_ceil(1000),
        (2 * lease_ms).div_ceil(1000) + 30,
        expire_ms.div_ceil(1000)
    )
}

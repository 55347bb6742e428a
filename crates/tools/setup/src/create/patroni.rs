//! The arguments that `create --patroni` implies.

use super::args::CreateArgs;
use crate::workload::{Workload, patroni};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// Makes the cluster with the configuration `file` the only workload.
pub(super) fn complete(args: &mut CreateArgs, file: String) -> Result<(), Failure> {
    if !args.workloads.0.is_empty() || args.tickets.len() > 1 {
        return Err(Failure::new(Exit::Usage, "--patroni takes one ticket, and nothing else to gate")
            .hint("add further tickets later, with `sitegate ticket add`"));
    }
    args.workloads.0.push(Workload::new(&patroni::KIND, file));
    if args.timing.failover_within.is_none() {
        args.timing.expire.get_or_insert(patroni::EXPIRE);
    }
    Ok(())
}

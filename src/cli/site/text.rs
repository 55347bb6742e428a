//! The longer texts of `sitegate site --help`.

pub(super) const STATUS: &str = "\
Example:
  sitegate site status

Exit codes: 0 success, 1 the site is a single host, 3 no member answers.";

pub(super) const JOIN_ABOUT: &str = "\
Add this node to its site

Fetches the site's identity from the active node, and creates a store for this node. Run this on a node that is new or has \
lost its disk. Never copy a store instead: sitegate cannot detect that a copy is stale.";

pub(super) const JOIN: &str = "\
Example:
  sitegate site join

Exit codes: 0 the store is ready, 1 a damaged or foreign store exists, 3 the active node does not answer, 5 the \
configuration is invalid, 7 the store cannot be written.";

pub(super) const SEAT_ABOUT: &str = "\
Move sitegated to another node of this site

The store moves with sitegated. The site keeps its tickets, and their resources keep running. The site needs `choose-active`, \
or a clone of ocf:sitegate:site, as described in docs/pacemaker.md. Before you switch a node off, you need not run this: the role \
moves by itself.";

pub(super) const TAKE: &str = "\
Example:
  sitegate site take

Exit codes: 0 sitegated votes on this node, 1 refused, 3 no member answers, 4 timed out, 7 a Pacemaker command failed.";

pub(super) const GIVE: &str = "\
Examples:
  sitegate site give
  sitegate site give paris2

Exit codes: 0 sitegated votes on the new node, 1 refused, 3 no member answers, 4 timed out, 7 a Pacemaker command failed.";

pub(super) const LEAVE_ABOUT: &str = "\
Hand this site's tickets over before this host goes down

systemd runs this at shutdown and before Pacemaker stops, and dpkg runs it before the package is removed. The site stops its resources and releases \
its tickets, which does not count as a takeover. It takes no ticket until this host reboots or `sitegate site return` is run. Manual tickets stay. \
If other nodes of the site's cluster keep running, the tickets stay too, and only this node's resources move away. \
For maintenance that lasts across reboots, use `sitegate standby`.";

pub(super) const LEAVE: &str = "\
Example:
  sitegate site leave

Exit codes: 0 done, or nothing to hand over; 1 refused; 3 the fence daemon does not answer; 4 timed out; 7 this machine failed.";

pub(super) const RETURN: &str = "\
Example:
  sitegate site return

Exit codes: 0 done, 7 this machine failed.";

pub(super) const VOUCH_ABOUT: &str = "\
Declare that this node has the site's newest store

Each node of a site has its own store. If the active nodes of two sites change at once, both new nodes wait to recover state \
from each other. Stop sitegated on all nodes of the site. Run this command on the node where `sitegate status` last showed \
`voting`, and start sitegated there. Vouching for an older store can cause split brain.";

pub(super) const VOUCH: &str = "\
Example:
  sitegate site vouch --newest-disk

Exit codes: 0 done, or the store was not in doubt; 5 the configuration is invalid; 7 the daemon is running, or the store \
cannot be written.";

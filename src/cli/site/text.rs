//! What `sitegate site` says of itself.

pub(super) const STATUS: &str = "\
Example:
  sitegate site status

Exit codes: 0 shown, 1 the site is a single host, 3 nobody answers.";

pub(super) const JOIN_ABOUT: &str = "\
Let this node be one more of the site, or one again

It gets the identity of the site from the node that runs sitegated, and a store of its own. Run it on a node that is new, or has lost its disk. Never \
copy a store that was in use: its copy does not know that it is one.";

pub(super) const JOIN: &str = "\
Example:
  sitegate site join

Exit codes: 0 done, 1 there is a store already, 3 nobody answers for the site, 5 the configuration is invalid, 7 it could not be written.";

pub(super) const SEAT_ABOUT: &str = "\
Have sitegated run on another node

Pacemaker moves it, and it takes its store along: the site goes on with the same tickets, and nothing that they gate is stopped. This is for a \
cluster that runs ocf:sitegate:site, as in docs/pacemaker.md. Before you switch a node off, rather put it on standby in Pacemaker.";

pub(super) const TAKE: &str = "\
Example:
  sitegate site take

Exit codes: 0 sitegated votes here, 1 refused, 3 nobody answers, 4 not in time, 7 Pacemaker's tools have failed.";

pub(super) const GIVE: &str = "\
Examples:
  sitegate site give
  sitegate site give paris2

Exit codes: 0 sitegated votes there, 1 refused, 3 nobody answers, 4 not in time, 7 Pacemaker's tools have failed.";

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
Say that this node has the newest disk of its site

A site may be a cluster of nodes, each with a disk of its own. If the seats of two sites have moved at once, their new nodes wait for \
each other, as nobody can tell them what they have forgotten. Stop sitegated on all nodes of the site, and run this on the one where \
it ran and voted last: `sitegate status` said `voting` there. Then start it there. With an older disk two sites might run a ticket.";

pub(super) const VOUCH: &str = "\
Examples:
  sitegate site vouch --newest-disk

Exit codes: 0 done, or there was no doubt; 5 the configuration is invalid, 7 the daemon runs, or the store cannot be written.";

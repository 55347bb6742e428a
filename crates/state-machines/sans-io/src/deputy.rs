//! The deadline on a node whose site's member runs on another node
//! (docs/dev/protocol.md, "Sites of several nodes").

use sitegate_protocol::{Deadline, Drift, Now, Span};

/// Converts the seat's deadline to this node's clocks. `asked` is when the request left, and `left` is the
/// time that remained at the seat when it replied.
///
/// The time counts from the request, not from the reply. So the node's deadline is never later than the
/// seat's, whatever the network delay and the clock drift.
#[must_use]
pub fn deadline(asked: Now, left: Span, drift: Drift) -> Deadline {
    // Drift applies twice: the seat's clock may be fast, and this node's may be slow.
    Deadline::after(asked, drift.at_most(drift.at_most(left)))
}

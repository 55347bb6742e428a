//! The deadline that a node of a site keeps while the site's member runs on another one (docs/dev/protocol.md, "Sites of several nodes").

use sitegate_protocol::{Deadline, Drift, Now, Span};

/// `asked`: when the seat was asked, by this node's clocks. `left`: of its deadline, when it answered.
///
/// What is left counts from the question, and not from when the answer came: so it is never later here than there, whatever the way took, and
/// however the clocks differ.
#[must_use]
pub fn deadline(asked: Now, left: Span, drift: Drift) -> Deadline {
    // Once for the seat's clock, which may be fast, and once for this node's, which may be slow.
    Deadline::after(asked, drift.at_most(drift.at_most(left)))
}

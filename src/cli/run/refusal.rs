//! Messages for the fence daemon's refusals to join.

use std::time::Duration;

use sitegate_fence_client::wire::Refusal;

use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// How long sitegate-fenced may take to answer.
pub(super) const ANSWER_MAX: Duration = Duration::from_secs(5);

pub(super) fn refused(refusal: &Refusal, text: String) -> Failure {
    match refusal {
        Refusal::NotAllowed { .. } => Failure::new(Exit::Forbidden, text),
        _ => Failure::new(Exit::Refused, text),
    }
}

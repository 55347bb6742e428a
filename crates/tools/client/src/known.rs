//! The state of a watched ticket, as the fence daemon last reported it.

use std::time::Duration;

use sitegate_fence_client::status::{ResourceState, Watched};
use sitegate_fence_client::wire::Notice;

use crate::tenure::Tenure;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Known {
    pub(crate) tenure: Option<Tenure>,
    pub(crate) join_within: Option<Duration>,
}

impl Known {
    /// Applies an event. Returns whether the state has changed.
    pub(crate) fn hear(&mut self, notice: &Notice) -> bool {
        let tenure = match notice {
            Notice::Armed { token, deadline, .. } | Notice::Extended { token, deadline, .. } => {
                Some(Tenure { token: *token, deadline: *deadline })
            }
            Notice::Fencing { .. } => None,
            // The daemon may repeat the receipt of an earlier lease.
            Notice::Receipt(_)
            | Notice::Started { .. }
            | Notice::Stopped { .. }
            | Notice::LevelFailed { .. }
            | Notice::FenceFailed { .. } => return false,
        };
        std::mem::replace(&mut self.tenure, tenure) != tenure
    }
}

impl From<&Watched> for Known {
    fn from(found: &Watched) -> Self {
        let tenure = match &found.resource.state {
            ResourceState::Armed { token, deadline, .. } => {
                Some(Tenure { token: *token, deadline: *deadline })
            }
            ResourceState::Unarmed | ResourceState::Arming { .. } | ResourceState::Fencing { .. } => None,
        };
        Self { tenure, join_within: found.join_within_ms.map(Duration::from_millis) }
    }
}

#[cfg(test)]
mod tests {
    use sitegate_fence_client::wire::{Boot, Deadline, Name, Now, Proof, Raw, Reason, Receipt, Token};

    use super::*;

    #[test]
    fn only_a_fence_ends_a_tenure() {
        let resource = Name::new("db").unwrap();
        let instant = Now { boot: Boot(1), raw: Raw(1) };
        let deadline = Deadline { boot: Boot(100), raw: Raw(100) };
        let mut known = Known::default();
        assert!(known.hear(&Notice::Armed { resource: resource.clone(), token: Token(7), deadline }));
        assert!(
            !known.hear(&Notice::Extended { resource: resource.clone(), token: Token(7), deadline }),
            "no news"
        );
        // An old receipt that a client has requested again.
        let old = Receipt {
            resource: resource.clone(),
            token: Token(6),
            reason: Reason::deadline(),
            level: None,
            proof: Proof { what: "killed".to_owned(), unix_ms: 1 },
            began: instant,
            ended: instant,
        };
        assert!(!known.hear(&Notice::Receipt(old)));
        assert!(!known.hear(&Notice::Stopped { resource: resource.clone(), token: Token(7), failed: None }));
        assert_eq!(known.tenure, Some(Tenure { token: Token(7), deadline }));
        assert!(known.hear(&Notice::Fencing { resource, token: Token(7), reason: Reason::deadline() }));
        assert_eq!(known.tenure, None);
    }
}

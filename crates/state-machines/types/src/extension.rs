//! Requests that extend the deadlines of armed resources.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::name::Name;
use crate::time::Deadline;
use crate::token::Token;

/// Identifies a cohort: armed resources whose shared deadline is extended by one request. An id is not reused
/// until the host reboots, even if the fence daemon restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CohortId(pub u64);

/// A new deadline for several armed resources.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "Form", into = "Form")]
pub struct Extension {
    /// The deadline to set.
    pub deadline: Deadline,
    /// The resources that get the deadline.
    pub whose: Whose,
}

/// The resources that an [`Extension`] applies to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Whose {
    /// These resources, each with its armed token.
    Each(Vec<(Name, Token)>),
    /// These resources, which become a cohort. The reply has the cohort's id.
    Together(Vec<(Name, Token)>),
    /// The members of this cohort.
    Cohort(CohortId),
}

impl Extension {
    /// Sets the deadline of each resource, which is given with its armed token.
    #[must_use]
    pub const fn each(deadline: Deadline, resources: Vec<(Name, Token)>) -> Self {
        Self { deadline, whose: Whose::Each(resources) }
    }

    /// The resources that the request lists; none for a cohort.
    #[must_use]
    pub fn named(&self) -> &[(Name, Token)] {
        match &self.whose {
            Whose::Each(resources) | Whose::Together(resources) => resources,
            Whose::Cohort(_) => &[],
        }
    }
}

/// The serialized form of an [`Extension`].
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Form {
    deadline: Deadline,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    resources: Option<Vec<(Name, Token)>>,
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    together: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cohort: Option<CohortId>,
}

impl From<Extension> for Form {
    fn from(Extension { deadline, whose }: Extension) -> Self {
        let (resources, together, cohort) = match whose {
            Whose::Each(resources) => (Some(resources), false, None),
            Whose::Together(resources) => (Some(resources), true, None),
            Whose::Cohort(id) => (None, false, Some(id)),
        };
        Self { deadline, resources, together, cohort }
    }
}

/// The client has named both resources and a cohort, or neither.
#[derive(Debug, thiserror::Error)]
#[error("a deadline is set for either \"resources\" or a \"cohort\"")]
struct NoSingleTarget;

impl TryFrom<Form> for Extension {
    type Error = NoSingleTarget;

    fn try_from(Form { deadline, resources, together, cohort }: Form) -> Result<Self, NoSingleTarget> {
        let whose = match (resources, cohort) {
            (Some(resources), None) if together => Whose::Together(resources),
            (Some(resources), None) => Whose::Each(resources),
            (None, Some(id)) if !together => Whose::Cohort(id),
            _ => return Err(NoSingleTarget),
        };
        Ok(Self { deadline, whose })
    }
}

//! Deadlines as clients of the fence daemon set them.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::name::Name;
use crate::time::Deadline;
use crate::token::Token;

/// Names a cohort: armed resources that share a deadline, which is set for all of them at once. No number is given twice between two
/// boots of the machine, whether or not the fence daemon is restarted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CohortId(pub u64);

/// One deadline for a number of armed resources.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "Form", into = "Form")]
pub struct Extension {
    /// The deadline to set.
    pub deadline: Deadline,
    /// Whose.
    pub whose: Whose,
}

/// Resources that get the same deadline.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Whose {
    /// These, each with its armed token.
    Each(Vec<(Name, Token)>),
    /// These, which are a cohort from now on. The answer says which.
    Together(Vec<(Name, Token)>),
    /// Those of this cohort.
    Cohort(CohortId),
}

impl Extension {
    /// Sets the deadline of each of these, with its armed token.
    #[must_use]
    pub const fn each(deadline: Deadline, resources: Vec<(Name, Token)>) -> Self {
        Self { deadline, whose: Whose::Each(resources) }
    }

    /// The resources that it names.
    #[must_use]
    pub fn named(&self) -> &[(Name, Token)] {
        match &self.whose {
            Whose::Each(resources) | Whose::Together(resources) => resources,
            Whose::Cohort(_) => &[],
        }
    }
}

/// As it is written.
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

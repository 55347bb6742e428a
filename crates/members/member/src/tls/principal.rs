//! The identity in a certificate.

use std::fmt;
use std::str::FromStr;

use sitegate_config::{FormationName, MemberName, PersonName};
use sitegate_host::diagnostic::Rejected;

/// The beginning of every identity URI.
const SCHEME: &str = "sitegate://";

/// An identity within a formation. Its kind decides its rights.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Principal {
    /// A daemon that votes.
    Member(MemberName),
    /// A person or program that may give commands.
    Operator(PersonName),
    /// A person or program that may only read.
    Viewer(PersonName),
    /// The nodes of this site. They may only ask its seat for deadlines, enrol, and hand in receipts.
    Deputy(MemberName),
}

impl Principal {
    /// The kind as it appears in the URI: `member`, `operator`, `viewer` or `deputy`.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Member(_) => "member",
            Self::Operator(_) => "operator",
            Self::Viewer(_) => "viewer",
            Self::Deputy(_) => "deputy",
        }
    }

    /// The name without the kind.
    pub fn name(&self) -> &str {
        match self {
            Self::Member(name) | Self::Deputy(name) => name.as_str(),
            Self::Operator(name) | Self::Viewer(name) => name.as_str(),
        }
    }
}

impl fmt::Display for Principal {
    /// Formats the principal as in "operator alice".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind(), self.name())
    }
}

/// An identity with its formation: the URI `sitegate://FORMATION/KIND/NAME`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Subject {
    /// The formation.
    pub formation: FormationName,
    /// The identity within the formation.
    pub principal: Principal,
}

impl fmt::Display for Subject {
    /// The URI.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}/{}/{}", self.formation, self.principal.kind(), self.principal.name())
    }
}

impl FromStr for Subject {
    type Err = Rejected;

    fn from_str(uri: &str) -> Result<Self, Rejected> {
        let wrong = || {
            let hint = format!(
                "identities are {SCHEME}FORMATION/member/NAME, …/operator/NAME, …/viewer/NAME and …/deputy/SITE"
            );
            Rejected::new(format!("`{}` is not a valid identity", uri.escape_debug()), hint)
        };
        let rest = uri.strip_prefix(SCHEME).ok_or_else(wrong)?;
        let [formation, kind, name] =
            <[&str; 3]>::try_from(rest.split('/').collect::<Vec<_>>()).map_err(|_| wrong())?;
        let principal = match kind {
            "member" => Principal::Member(name.parse()?),
            "operator" => Principal::Operator(name.parse()?),
            "viewer" => Principal::Viewer(name.parse()?),
            "deputy" => Principal::Deputy(name.parse()?),
            _ => return Err(wrong()),
        };
        Ok(Self { formation: formation.parse()?, principal })
    }
}

/// Whether `uri` is a sitegate identity. Other URIs in a certificate are ignored.
pub(super) fn is_identity(uri: &str) -> bool {
    uri.starts_with(SCHEME)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principal_round_trips() {
        for uri in [
            "sitegate://acme/member/paris",
            "sitegate://a.c-m_e/operator/alice",
            "sitegate://acme/viewer/grafana",
        ] {
            assert_eq!(uri.parse::<Subject>().unwrap().to_string(), uri);
        }
    }

    #[test]
    fn refuses_everything_else() {
        for uri in [
            "",
            "https://acme/member/paris",
            "sitegate://acme/member",
            "sitegate://acme/member/paris/",
            "sitegate://acme/Member/paris",
            "sitegate://acme/admin/paris",
            "sitegate://acme/member/",
            "sitegate:///member/paris",
            "sitegate://acme/member/pa%72is",
            "sitegate://acme/member/paris\n",
        ] {
            assert!(uri.parse::<Subject>().is_err(), "{uri:?}");
        }
    }
}

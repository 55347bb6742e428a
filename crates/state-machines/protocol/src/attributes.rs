//! A ticket's attributes at one site, and the prerequisites that they must meet for that site to hold the
//! ticket (docs/dev/protocol.md, "Attributes").

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};
use sitegate_mutant::planted;

use crate::ids::{MemberId, Token};
use sitegate_types::Span;

/// The attribute that `pause --unmanaged` sets at the holder. Its value is the holder's token, so it ends
/// with the lease.
pub const UNMANAGED: &str = "sitegate-unmanaged";

/// Whether the holder of `token` leaves the service to the operator, given the holder's `attributes`.
#[must_use]
pub fn is_unmanaged(is_paused: bool, token: Token, attributes: Option<&Attributes>) -> bool {
    is_paused
        && attributes.and_then(|it| it.of.get(UNMANAGED)).is_some_and(|it| it.value.parse() == Ok(token.0))
}

/// The attribute with which an agent or a job reports that a site could not run the ticket's service. Its
/// value has no meaning.
pub const UNREADY: &str = "sitegate-unready";

/// The attribute with the length of the service's last start at a site, in seconds. A quick start removes it.
pub const SLOW_START: &str = "sitegate-slow-start";

/// Wall-clock time in ms since 1970. Only the age of attributes depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Date(pub u64);

/// All attributes of one ticket at one site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Attributes {
    /// Increases with every write.
    pub version: u64,
    /// The attributes, by name.
    pub of: BTreeMap<String, Attribute>,
    /// The id of the request that wrote this version.
    pub request: u64,
}

/// One attribute's value and date.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Attribute {
    /// Opaque text, except for prerequisites that compare numbers.
    pub value: String,
    /// When the attribute was last set, by the clock of the member that took the command, unless that clock
    /// is ahead of most members' clocks.
    pub at: Date,
}

/// A change of one attribute.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Change {
    /// The attribute's name.
    pub name: String,
    /// The new value; `None` deletes the attribute.
    pub value: Option<String>,
    /// When the change was requested.
    pub at: Date,
    /// The conditions under which the change is made.
    pub only_if: OnlyIf,
}

/// The conditions of a write (docs/dev/protocol.md, "Conditional writes").
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct OnlyIf {
    /// The writer's token, which must be the newest one.
    pub token: Option<Token>,
    /// The version that the write replaces.
    pub version: Option<u64>,
}

impl OnlyIf {
    /// An unconditional write.
    pub const NONE: Self = Self { token: None, version: None };

    /// Whether there is any condition.
    #[must_use]
    pub const fn is_conditional(self) -> bool {
        self.token.is_some() || self.version.is_some()
    }
}

/// The history of writers that a register of attributes keeps from its first conditional write on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Writers {
    /// The greatest token that has written the register.
    pub token: Option<Token>,
    /// The requests that made the versions before the current one, newest first.
    pub earlier: Vec<u64>,
}

impl Writers {
    /// How many earlier requests are kept: enough for the writes that overtake one retry, and small beside
    /// the attributes.
    pub const EARLIER_MAX: usize = 15;

    /// The writers after a write with `token` has replaced `replaced`.
    pub(crate) fn after(&self, replaced: &Attributes, token: Option<Token>) -> Self {
        let earlier = core::iter::once(replaced.request).chain(self.earlier.iter().copied());
        let token = if planted!(TokenLostByPlainWrite) { token } else { self.token.max(token) };
        Self { token, earlier: earlier.take(Self::EARLIER_MAX).collect() }
    }

    /// The version that `request` made, if that is `current` or one of the remembered versions before it.
    #[must_use]
    pub fn version_by(&self, current: &Attributes, request: u64) -> Option<u64> {
        let requests = core::iter::once(&current.request).chain(&self.earlier);
        let mut versions = (1..=current.version).rev().zip(requests);
        versions.find(|(_, by)| request != 0 && **by == request).map(|(version, _)| version)
    }
}

impl Attributes {
    /// The most bytes of names and values that one ticket may have at one site. Every member stores them, and
    /// sends them to peers that recover.
    pub const BYTES_MAX: usize = 1000;
    /// The longest value, in bytes.
    pub const VALUE_MAX: usize = 255;
    /// The overhead of one attribute, in bytes.
    const EACH: usize = 16;

    /// Applies `change`. Returns `None` if the result is too large, or if an unconditional delete finds
    /// nothing to delete.
    pub(crate) fn changed(mut self, change: &Change, request: u64) -> Option<Self> {
        match &change.value {
            Some(value) => {
                let attribute = Attribute { value: value.clone(), at: change.at };
                self.of.insert(change.name.clone(), attribute);
            }
            // A conditional delete always makes a new version, so that a late write of the attribute is
            // refused.
            None if change.only_if.is_conditional() => drop(self.of.remove(&change.name)),
            None => drop(self.of.remove(&change.name)?),
        }
        let version = self.version + 1;
        self.are_bounded().then_some(Self { version, request, ..self })
    }

    /// Whether the attributes fit into [`Attributes::BYTES_MAX`].
    pub(crate) fn are_bounded(&self) -> bool {
        let bytes = self.of.iter().map(|(name, attribute)| name.len() + attribute.value.len() + Self::EACH);
        bytes.sum::<usize>() <= Self::BYTES_MAX
    }
}

/// The configured limits on which sites may hold a ticket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Conditions {
    /// The sites that never hold the ticket.
    pub never: Vec<MemberId>,
    /// The conditions that a site's attributes must meet.
    pub prerequisites: Vec<Prerequisite>,
}

impl Conditions {
    /// The first prerequisite that these `attributes` do not meet, and the attribute that it tests.
    pub(crate) fn unmet<'a>(
        &'a self,
        occasion: Occasion,
        attributes: Option<&'a Attributes>,
        today: Option<Date>,
    ) -> Option<(&'a Prerequisite, Option<&'a Attribute>)> {
        let unmet = self.prerequisites.iter().find(|it| it.is_unmet(occasion, attributes, today))?;
        Some((unmet, attributes.and_then(|all| all.of.get(&unmet.name))))
    }
}

/// A condition on an attribute that a site must meet to hold the ticket.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Prerequisite {
    /// When the prerequisite applies.
    pub asked: Asked,
    /// The attribute's name.
    pub name: String,
    /// The operator.
    pub comparison: Comparison,
    /// The value that the attribute is compared with.
    pub value: String,
    /// How long ago the attribute may have been set.
    pub max_age: Option<Span>,
}

/// When a prerequisite applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Asked {
    /// On a grant or move to the site: booth's `manual`.
    Granted,
    /// On an automatic takeover: booth's `auto`.
    Takeover,
    /// On every acquisition, and for as long as the site holds the ticket.
    Always,
}

/// How an attribute is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Comparison {
    /// The texts are equal.
    Equal,
    /// The texts differ, or the attribute is not set.
    NotEqual,
    /// The attribute is a smaller number.
    Less,
    /// The attribute is a greater number.
    Greater,
}

/// The situation in which a site tests its prerequisites.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// An administrator has granted or moved the ticket to the site.
    Granted,
    /// The site would take the ticket over automatically.
    Takeover,
    /// The site holds the ticket, or is taking it back.
    Held,
}

impl Prerequisite {
    /// A date in the future counts as fresh within this margin, or within `max-age` if that is longer. Beyond
    /// that, its age is unknown.
    const CLOCKS_DIFFER_MAX: Span = Span::from_secs(5);

    /// Whether the prerequisite applies on this occasion.
    #[must_use]
    pub fn applies(&self, occasion: Occasion) -> bool {
        match self.asked {
            Asked::Granted => occasion == Occasion::Granted,
            Asked::Takeover => occasion == Occasion::Takeover,
            Asked::Always => true,
        }
    }

    /// Whether the prerequisite applies on this occasion, and these `attributes` fail it.
    #[must_use]
    pub fn is_unmet(&self, occasion: Occasion, attributes: Option<&Attributes>, today: Option<Date>) -> bool {
        self.applies(occasion) && !self.is_met(attributes.and_then(|all| all.of.get(&self.name)), today)
    }

    /// Whether `attribute` meets the prerequisite at the time `today`. If the time is unknown, every
    /// `max-age` fails.
    #[must_use]
    pub fn is_met(&self, attribute: Option<&Attribute>, today: Option<Date>) -> bool {
        if planted!(UnmetOverlooked) {
            return true;
        }
        let young = self.max_age.is_none_or(|age| {
            attribute.zip(today).is_some_and(|(attribute, today)| {
                let limit = if attribute.at > today { age.max(Self::CLOCKS_DIFFER_MAX) } else { age };
                today.0.abs_diff(attribute.at.0) <= limit.as_millis()
            })
        });
        let text = attribute.map(|attribute| attribute.value.as_str());
        young
            && match self.comparison {
                Comparison::Equal => text == Some(&*self.value),
                Comparison::NotEqual => text != Some(&*self.value),
                Comparison::Less => self.compared(text).is_some_and(|(ours, bound)| ours < bound),
                Comparison::Greater => self.compared(text).is_some_and(|(ours, bound)| ours > bound),
            }
    }

    fn compared(&self, text: Option<&str>) -> Option<(f64, f64)> {
        Some((text?.trim().parse().ok()?, self.value.parse().ok()?))
    }
}

impl fmt::Display for Prerequisite {
    /// Formats the prerequisite as in the configuration: `auto lag lt 30 max-age 60s`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { asked, name, comparison, value, max_age } = self;
        write!(f, "{asked} {name} {comparison} {value}")?;
        match max_age.map(Span::as_millis) {
            None => Ok(()),
            Some(ms) if ms % 1000 == 0 => write!(f, " max-age {}s", ms / 1000),
            Some(ms) => write!(f, " max-age {ms}ms"),
        }
    }
}

impl fmt::Display for Asked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Granted => "manual",
            Self::Takeover => "auto",
            Self::Always => "always",
        })
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Equal => "eq",
            Self::NotEqual => "ne",
            Self::Less => "lt",
            Self::Greater => "gt",
        })
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    fn set(value: &str, at: u64) -> Attribute {
        Attribute { value: value.into(), at: Date(at) }
    }

    fn needs(comparison: Comparison, value: &str, max_age: Option<Span>) -> Prerequisite {
        let asked = Asked::Takeover;
        let name = "lag".into();
        Prerequisite { asked, name, comparison, value: value.into(), max_age }
    }

    #[test]
    fn unset_attribute_is_unequal_and_not_numeric() {
        let met = |comparison| needs(comparison, "5", None).is_met(None, None);
        assert!(met(Comparison::NotEqual));
        assert!(![Comparison::Equal, Comparison::Less, Comparison::Greater].into_iter().any(met));
    }

    #[test]
    fn numbers_are_compared_as_numbers() {
        let less = needs(Comparison::Less, "10", None);
        assert!(less.is_met(Some(&set("9.5", 0)), None) && !less.is_met(Some(&set("10", 0)), None));
        assert!(!less.is_met(Some(&set("unknown", 0)), None) && !less.is_met(Some(&set("NaN", 0)), None));
    }

    #[test]
    fn an_old_value_is_none() {
        let young = needs(Comparison::Less, "10", Some(Span::from_secs(60)));
        let three = set("3", 100_000);
        let met = |today: Option<u64>| young.is_met(Some(&three), today.map(Date));
        assert!(met(Some(160_000)) && !met(Some(160_001)) && !met(None));
        assert!(met(Some(99_000)), "the clocks of two members may differ a little");
        assert!(
            met(Some(40_000)) && !met(Some(39_999)),
            "a date far in the future says nothing about the age"
        );
        assert_eq!(young.to_string(), "auto lag lt 10 max-age 60s");
    }

    #[test]
    fn attributes_are_limited_in_size() {
        let mut all = Attributes::default();
        let change = |name: usize, value: Option<&str>| Change {
            name: name.to_string(),
            value: value.map(Into::into),
            at: Date(0),
            only_if: OnlyIf::NONE,
        };
        while let Some(more) = all.clone().changed(&change(all.of.len(), Some("x")), 1) {
            all = more;
        }
        assert!((50..60).contains(&all.of.len()));
        assert!(all.clone().changed(&change(99, Some("x")), 1).is_none());
        assert!(all.clone().changed(&change(99, None), 1).is_none(), "there is nothing to delete");
        let next = all.version + 1;
        let version = all.changed(&change(0, None), 1).unwrap().version;
        assert_eq!(version, next);
    }
}

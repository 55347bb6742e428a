//! The keys of `formation.toml` that keep sites from holding a ticket: `prerequisites` and `never`.

use std::str::FromStr;

use serde::{Deserialize, Deserializer};
use sitegate_host::diagnostic::{Period, Rejected, deserialize_text};
use sitegate_protocol::{Asked, Attributes, Comparison, Prerequisite, Span};

use super::names::parse_attribute;

/// A prerequisite: `auto NAME eq VALUE`, as in booth, and more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct WrittenPrerequisite(pub(super) Prerequisite);

const SHAPE: &str = "write `auto`, `manual` or `always`, the attribute, `eq`, `ne`, `lt` or `gt`, and a value, as in \
                     \"auto replica eq ok\" or \"auto lag lt 30 max-age 1m\"";

impl FromStr for WrittenPrerequisite {
    type Err = Rejected;

    fn from_str(text: &str) -> Result<Self, Rejected> {
        let wrong = |what: String| {
            Rejected::new(format!("\"{}\" is not a valid prerequisite: {what}", text.escape_debug()), SHAPE)
        };
        let words: Vec<&str> = text.split_whitespace().collect();
        let (asked, name, comparison, value, max_age) = match words[..] {
            [asked, name, comparison, value] => (asked, name, comparison, value, None),
            [asked, name, comparison, value, "max-age", age] => (asked, name, comparison, value, Some(age)),
            _ => {
                return Err(wrong(
                    "expected four words, optionally followed by max-age and a duration".into(),
                ));
            }
        };
        let asked = match asked {
            "manual" => Asked::Granted,
            "auto" => Asked::Takeover,
            "always" => Asked::Always,
            other => return Err(wrong(format!("unknown scope `{other}`"))),
        };
        let comparison = match comparison {
            "eq" => Comparison::Equal,
            "ne" => Comparison::NotEqual,
            "lt" => Comparison::Less,
            "gt" => Comparison::Greater,
            other => return Err(wrong(format!("unknown operator `{other}`"))),
        };
        let number = value.parse::<f64>().is_ok_and(f64::is_finite);
        if matches!(comparison, Comparison::Less | Comparison::Greater) && !number {
            return Err(wrong(format!("`{value}` is not a number")));
        }
        check_value(value)?;
        let name = parse_attribute(name)?;
        let max_age = max_age.map(Period::from_str).transpose()?.map(|age| {
            // A period is a year at most.
            Span::from_millis(u64::try_from(age.get().as_millis()).unwrap_or(u64::MAX))
        });
        Ok(Self(Prerequisite { asked, name, comparison, value: value.into(), max_age }))
    }
}

impl<'de> Deserialize<'de> for WrittenPrerequisite {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserialize_text(deserializer)
    }
}

/// Checks the value of an attribute: one line of text that is not too long.
///
/// # Errors
/// If the value is invalid.
pub fn check_value(value: &str) -> Result<(), Rejected> {
    let hint = format!("write one line of at most {} bytes", Attributes::VALUE_MAX);
    if value.len() > Attributes::VALUE_MAX {
        return Err(Rejected::new(format!("the attribute value is too long ({} bytes)", value.len()), hint));
    }
    match value.chars().find(|c| c.is_control()) {
        Some(bad) => Err(Rejected::new(
            format!("invalid character `{}` in the attribute value", bad.escape_debug()),
            hint,
        )),
        None => Ok(()),
    }
}

/// Checks that an attribute can be set to this value, and reaches Pacemaker's CIB unchanged.
///
/// # Errors
/// If the name or the value is unsuitable.
pub fn check_assignment(name: &str, value: &str) -> Result<(), Rejected> {
    check_value(value)?;
    if name == "xmlns" {
        return Err(Rejected::new("XML reserves the attribute name `xmlns`", "choose another name"));
    }
    if value.strip_prefix(name).is_some_and(|rest| rest.starts_with("++") || rest.starts_with("+=")) {
        let cause = format!("Pacemaker would read `{value}` as an increment of `{name}`");
        return Err(Rejected::new(
            cause,
            "do not start the value with the attribute's name and `++` or `+=`",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prerequisite_round_trips_through_text() {
        for text in [
            "auto replica eq ok",
            "manual checked ne no",
            "always state ne maintenance",
            "auto lag lt 30.5 max-age 90s",
            "auto free gt 10 max-age 1500ms",
        ] {
            assert_eq!(text.parse::<WrittenPrerequisite>().unwrap().0.to_string(), text);
        }
    }

    #[test]
    fn attribute_that_pacemaker_would_change_is_rejected() {
        for (name, value) in [("build", "build++"), ("lag", "lag+=5"), ("xmlns", "urn:x")] {
            assert!(check_assignment(name, value).is_err(), "{name} {value}");
        }
        for (name, value) in [("build", "c++"), ("lag", "lag+5"), ("xmlnsx", "<a b=\"c\">")] {
            assert_eq!(check_assignment(name, value), Ok(()));
        }
    }

    #[test]
    fn invalid_condition_is_rejected() {
        for (text, expected) in [
            ("auto replica ok", "four words"),
            ("sometimes replica eq ok", "`sometimes`"),
            ("auto replica is ok", "`is`"),
            ("auto lag lt few", "`few` is not a number"),
            ("auto lag lt inf", "`inf` is not a number"),
            ("auto a=b eq ok", "`=` in the name of an attribute"),
            ("auto lag lt 3 max-age 5", "unit"),
            ("auto lag lt 3 min-age 5s", "four words"),
        ] {
            let error = format!("{:?}", text.parse::<WrittenPrerequisite>().unwrap_err());
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}

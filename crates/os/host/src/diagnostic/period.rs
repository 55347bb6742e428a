//! Lengths of time as configuration files write them.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use jiff::SpanRelativeTo;
use jiff::fmt::friendly::SpanParser;
use serde::de::{self, Deserialize, Deserializer, Visitor};

use super::rejected::Rejected;

/// The longest period in a configuration: a year. A longer one is probably a wrong unit.
pub const PERIOD_MAX: Duration = Duration::from_secs(366 * 24 * 3600);

/// A length of time in whole milliseconds, written as `"300ms"`, `"1.5s"`, `"2min"` or `"1h 30m"`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Period(Duration);

impl Period {
    /// A period of `millis` milliseconds.
    pub const fn from_millis(millis: u64) -> Self {
        Self(Duration::from_millis(millis))
    }

    /// A period of `secs` seconds.
    pub const fn from_secs(secs: u64) -> Self {
        Self(Duration::from_secs(secs))
    }

    /// The period as a [`Duration`].
    pub const fn get(self) -> Duration {
        self.0
    }
}

impl From<Period> for Duration {
    fn from(period: Period) -> Self {
        period.0
    }
}

const UNITS: &str = "the units are ms, s, m, h and d";

impl FromStr for Period {
    type Err = Rejected;

    fn from_str(text: &str) -> Result<Self, Rejected> {
        let plain = text.trim().replace(char::is_whitespace, " ");
        let rejected = |cause: &str, hint: &str| Rejected::new(format!("\"{text}\" {cause}"), hint);
        let malformed = || {
            rejected("is not a duration", &format!("write it like \"30s\", \"1.5s\" or \"1m30s\"; {UNITS}"))
        };
        if plain.starts_with(|c: char| c.is_ascii_digit())
            && plain.chars().all(|c| c.is_ascii_digit() || c == '.')
        {
            return Err(no_unit(&plain));
        }
        // jiff reads "1,500s" as one and a half seconds, which is not what every writer means.
        if plain.split(',').skip(1).any(|after| !after.starts_with(' ')) {
            return Err(rejected(
                "has an ambiguous comma",
                "use a decimal point, and no thousands separator",
            ));
        }
        let span = SpanParser::new().parse_span(&plain).map_err(|_| malformed())?;
        let length = span.to_duration(SpanRelativeTo::days_are_24_hours());
        let length = length.map_err(|_| rejected("counts months or years, whose length varies", UNITS))?;
        let length = Duration::try_from(length).map_err(|_| malformed())?;
        if length > PERIOD_MAX {
            return Err(rejected("is longer than a year", &format!("check the unit; {UNITS}")));
        }
        if !length.subsec_nanos().is_multiple_of(1_000_000) {
            return Err(rejected("is not a whole number of milliseconds", "round it"));
        }
        Ok(Self(length))
    }
}

fn no_unit(number: impl fmt::Display) -> Rejected {
    Rejected::new(
        format!("the duration {number} has no unit"),
        format!("write \"{number}s\" if you mean seconds; {UNITS}"),
    )
}

impl fmt::Display for Period {
    /// In the largest unit that leaves a whole number; it parses to the same period again.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = self.0.as_millis();
        let (number, unit) = [(3_600_000, "h"), (60_000, "m"), (1000, "s")]
            .into_iter()
            .find(|(length, _)| millis.is_multiple_of(*length) && millis > 0)
            .map_or((millis, "ms"), |(length, unit)| (millis / length, unit));
        write!(f, "{number}{unit}")
    }
}

impl<'de> Deserialize<'de> for Period {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(PeriodVisitor)
    }
}

struct PeriodVisitor;

impl Visitor<'_> for PeriodVisitor {
    type Value = Period;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a duration such as \"30s\"")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Period, E> {
        text.parse().map_err(E::custom)
    }

    // A bare number is the most common mistake, so the error names the missing unit.
    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Period, E> {
        Err(match u64::try_from(number) {
            Ok(number) => E::custom(no_unit(number)),
            Err(_) => E::invalid_value(de::Unexpected::Signed(number), &self),
        })
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<Period, E> {
        Err(E::custom(no_unit(number)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_and_writes() {
        for (text, millis) in [("300ms", 300), ("8s", 8000), ("5m", 300_000), ("1h", 3_600_000), ("0ms", 0)] {
            let period: Period = text.parse().unwrap();
            assert_eq!(period.get(), Duration::from_millis(millis));
            assert_eq!(period.to_string(), text);
        }
        assert_eq!("90s".parse::<Period>().unwrap().to_string(), "90s");
        assert_eq!("60s".parse::<Period>().unwrap().to_string(), "1m");
        assert_eq!("7 s".parse::<Period>().unwrap(), Period::from_secs(7));
    }

    #[test]
    fn unambiguous_periods_are_accepted() {
        for (text, millis) in [
            ("1m30s", 90_000),
            ("1 minute, 30 seconds", 90_000),
            ("1.5s", 1500),
            ("2min", 120_000),
            (" 30\u{a0}sec ", 30_000),
            ("2 days", 172_800_000),
            ("31622400000ms", 31_622_400_000),
        ] {
            assert_eq!(text.parse(), Ok(Period::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn teaches_units() {
        for (text, cause, hint) in [
            ("30", "the duration 30 has no unit", "write \"30s\" if you mean seconds"),
            ("1.5", "the duration 1.5 has no unit", "write \"1.5s\""),
            ("1,500s", "\"1,500s\" has an ambiguous comma", "decimal point"),
            ("5us", "\"5us\" is not a whole number of milliseconds", "round it"),
            ("1mo", "\"1mo\" counts months or years, whose length varies", "the units are"),
            ("1M", "\"1M\" is not a duration", "the units are"),
            ("1m30", "\"1m30\" is not a duration", "\"1m30s\""),
            ("-5s", "\"-5s\" is not a duration", "write it like"),
            ("5s ago", "\"5s ago\" is not a duration", "write it like"),
            ("", "\"\" is not a duration", "write it like"),
            ("99999999h", "\"99999999h\" is longer than a year", "check the unit"),
        ] {
            let rejected = text.parse::<Period>().unwrap_err();
            assert_eq!(rejected.cause(), cause);
            assert!(rejected.advice().unwrap().contains(hint), "{text}: {rejected}");
        }
    }
}

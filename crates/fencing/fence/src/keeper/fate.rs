//! A keeper's one-line report to the daemon on how the program ended.

use std::fmt;

/// How a program ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The program was not started, because the lease is not valid for this reason.
    Refused(String),
    /// The program could not be started, for this reason.
    NotStarted(String),
    /// The program exited with this code.
    Exited(i32),
    /// The program was killed by this signal.
    Signalled(i32),
}

impl Fate {
    pub(super) fn not_started(what: &str, error: &dyn fmt::Display) -> Self {
        Self::NotStarted(format!("{what}: {error}"))
    }

    /// Parses the line that `Display` writes.
    #[must_use]
    pub fn parse(line: &str) -> Option<Self> {
        let (word, rest) = line.trim_end().split_once(' ')?;
        Some(match word {
            "refused" => Self::Refused(rest.to_owned()),
            "not-started" => Self::NotStarted(rest.to_owned()),
            "exited" => Self::Exited(rest.parse().ok()?),
            "signalled" => Self::Signalled(rest.parse().ok()?),
            _ => return None,
        })
    }
}

impl fmt::Display for Fate {
    /// Always one line, without its newline, whatever the texts contain.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(why) => write!(f, "refused {}", one_line(why)),
            Self::NotStarted(why) => write!(f, "not-started {}", one_line(why)),
            Self::Exited(code) => write!(f, "exited {code}"),
            Self::Signalled(signal) => write!(f, "signalled {signal}"),
        }
    }
}

fn one_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comes_back_from_its_line() {
        for report in [
            Fate::Refused("a b".to_owned()),
            Fate::NotStarted("x".to_owned()),
            Fate::Exited(3),
            Fate::Signalled(9),
        ] {
            assert_eq!(Fate::parse(&format!("{report}\n")), Some(report));
        }
        assert_eq!(Fate::NotStarted("a\nb".to_owned()).to_string(), "not-started a b");
        for garbage in ["", "exited", "exited x", "hello world"] {
            assert_eq!(Fate::parse(garbage), None);
        }
    }
}

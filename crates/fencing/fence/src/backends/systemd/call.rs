//! An operation on units, encoded as the command line of the helper process.

use std::ffi::OsString;
use std::time::Duration;

use sitegate_backend::Verb;
use sitegate_backend::drivers::systemd::{Systemd, UnitName};
use sitegate_backend::program::OWN_PROGRAM;
use sitegate_fence_client::wire::Name;

/// The hidden subcommand.
pub const SUBCOMMAND: &str = "systemd";
/// The flag for a partial stop. No unit can have this name.
const PARTIAL: &str = "--partial";
/// The flag for a regular test.
const REGULAR: &str = "--regular";
/// The polling interval while a unit is starting or stopping.
pub(super) const POLL: Duration = Duration::from_millis(50);

/// An operation on a unit, for the helper process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Call {
    /// The operation.
    pub(super) verb: Verb,
    /// The resource that the unit belongs to.
    pub(super) resource: Name,
    /// The unit.
    pub(super) unit: UnitName,
    /// The time limit.
    pub(super) within: Duration,
    /// The units whose stop commands do not matter.
    pub(super) kill_is_enough: Vec<UnitName>,
    /// Whether another unit of the ticket is stopped after this one. The last call removes the ticket's file
    /// and stops everything else that the ticket has started.
    pub(super) is_partial: bool,
    /// Whether a test is the regular one, which also reports the units whose crash may make the level fail.
    pub(super) is_regular: bool,
}

impl Call {
    pub(super) fn new(verb: Verb, resource: &Name, settings: &Systemd, within: Duration) -> Self {
        let Systemd { unit, kill_is_enough } = settings.clone();
        Self {
            verb,
            resource: resource.clone(),
            unit,
            within,
            kill_is_enough,
            is_partial: false,
            is_regular: false,
        }
    }

    /// Program and arguments.
    #[must_use]
    pub(super) fn command(&self) -> Vec<String> {
        let within_ms = self.within.as_millis().to_string();
        let words = [OWN_PROGRAM, SUBCOMMAND, self.verb.name(), self.resource.as_str(), self.unit.as_str()];
        let listed = self.kill_is_enough.iter().map(UnitName::as_str);
        let partial = self.is_partial.then_some(PARTIAL);
        words
            .into_iter()
            .chain([within_ms.as_str()])
            .chain(partial)
            .chain(self.is_regular.then_some(REGULAR))
            .chain(listed)
            .map(str::to_owned)
            .collect()
    }

    /// The call's name in the log.
    #[must_use]
    pub(super) fn shown(&self) -> String {
        format!("systemd {} {}", self.verb, self.unit)
    }

    /// Parses the arguments after the subcommand.
    pub(super) fn from_arguments(mut arguments: impl Iterator<Item = OsString>) -> Option<Self> {
        let mut next = || arguments.next()?.into_string().ok();
        let verb = next()?;
        let verb = Verb::ALL.into_iter().find(|known| known.name() == verb)?;
        let resource = Name::new(&next()?).ok()?;
        let unit = UnitName::new(&next()?).ok()?;
        let within = Duration::from_millis(next()?.parse().ok()?);
        let mut arguments = arguments.peekable();
        let is_partial = arguments.next_if(|word| word == PARTIAL).is_some();
        let is_regular = arguments.next_if(|word| word == REGULAR).is_some();
        let listed = arguments.map(|name| UnitName::of_member(name.to_str()?).ok());
        Some(Self {
            verb,
            resource,
            unit,
            within,
            kill_is_enough: listed.collect::<Option<_>>()?,
            is_partial,
            is_regular,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &[&str]) -> Option<Call> {
        Call::from_arguments(words.iter().map(OsString::from))
    }

    #[test]
    fn comes_back_from_its_command_line() {
        for verb in Verb::ALL {
            let call = Call {
                verb,
                resource: Name::new("a/x").unwrap(),
                unit: UnitName::new("sitegate-ticket@a:x.target").unwrap(),
                within: Duration::from_millis(1500),
                kill_is_enough: vec![UnitName::new("a.service").unwrap()],
                is_partial: verb == Verb::Stop,
                is_regular: verb == Verb::Test,
            };
            let command = call.command();
            assert_eq!(command[..2], [OWN_PROGRAM, SUBCOMMAND]);
            assert_eq!(Call::from_arguments(command.into_iter().skip(2).map(OsString::from)), Some(call));
        }
    }

    #[test]
    fn nothing_else_is_taken_for_one() {
        assert!(parse(&["fence", "db", "db.service", "100"]).is_some());
        for words in [
            &[][..],
            &["fence", "db", "db.service"],
            &["fence", "db", "db.service", "x"],
            &["fence", "db", "db", "100"],
            &["fence", "d b", "db.service", "100"],
            &["mask", "db", "db.service", "100"],
            &["fence", "db", "db.service", "100", "more"],
        ] {
            assert_eq!(parse(words), None, "{words:?}");
        }
    }
}

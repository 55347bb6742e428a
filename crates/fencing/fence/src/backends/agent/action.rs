//! The actions of a fence agent, and the input that requests them.

use std::fmt;

use sitegate_backend::drivers::agent::Agent;

use super::options::Options;

/// An action of a fence agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Switches the plug off.
    Off,
    /// Reports whether the plug is on, with the exit code [`Action::IS_ON`] or [`Action::IS_OFF`].
    Status,
    /// Prints the agent's metadata.
    Metadata,
}

impl Action {
    /// The exit code of `status` for a plug that is on. For the other actions it means success.
    pub(super) const IS_ON: i32 = 0;
    /// The exit code of `status` for a plug that is off. Agents also use it for bad arguments, whatever the
    /// action.
    pub(super) const IS_OFF: i32 = 2;

    /// The action's name in the agent's input.
    #[must_use]
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Status => "status",
            Self::Metadata => "metadata",
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The targets to switch off: each plug, or else the single device that the options name.
pub(super) fn targets(agent: &Agent) -> Vec<Option<String>> {
    if agent.plugs.is_empty() { vec![None] } else { agent.plugs.iter().cloned().map(Some).collect() }
}

/// The agent's input. If an option occurs twice, agents use the last value.
pub(super) fn input(agent: &Agent, secrets: &Options, action: Action, plug: Option<&str>) -> Vec<u8> {
    let mut lines = String::new();
    let options =
        agent.options.iter().chain(secrets.iter()).map(|(name, value)| (name.as_str(), value.as_str()));
    let plug = plug.map(|plug| (agent.plug_option.as_str(), plug));
    for (name, value) in options.chain(plug).chain([("action", action.name())]) {
        lines.extend([name, "=", value, "\n"]);
    }
    lines.into_bytes()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::Path;

    use super::super::fixture;
    use super::*;

    #[test]
    fn plug_and_action_come_last() {
        let agent = Agent {
            options: BTreeMap::from([("ip".to_owned(), "192.0.2.7".to_owned())]),
            ..fixture::agent("/x", &["1", "2"])
        };
        let secrets = Options::parse("action=on\npassword=a=b\n").unwrap_or_default();
        assert_eq!(secrets, Options::default(), "an action is not for a file to say");
        let secrets = Options::parse("password=a=b\n").unwrap();
        let input = String::from_utf8(input(&agent, &secrets, Action::Off, Some("2"))).unwrap();
        assert_eq!(input, "ip=192.0.2.7\npassword=a=b\nplug=2\naction=off\n");
    }

    #[test]
    fn a_bare_name_is_looked_up() {
        assert_eq!(fixture::agent("/opt/x", &[]).program(), Path::new("/opt/x"));
        assert_eq!(
            fixture::agent("fence_nonexistent", &[]).program(),
            Path::new("/usr/sbin/fence_nonexistent")
        );
    }
}

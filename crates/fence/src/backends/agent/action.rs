//! What a fence agent is asked to do, and the input that tells it so.

use std::fmt;

use sitegate_backend::drivers::agent::Agent;

use super::options::Options;

/// What an agent is asked to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Switch it off.
    Off,
    /// Tell whether it is on: exit code [`Action::IS_ON`] or [`Action::IS_OFF`].
    Status,
    /// Describe itself.
    Metadata,
}

impl Action {
    /// The exit code of `status` that says on; that of success for the others.
    pub(super) const IS_ON: i32 = 0;
    /// The exit code of `status` that says off. Agents also exit with it for bad arguments, whatever the action.
    pub(super) const IS_OFF: i32 = 2;

    /// As it is written on stdin.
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

/// What is switched off one by one: the plugs, or the one thing that the options name.
pub(super) fn targets(agent: &Agent) -> Vec<Option<String>> {
    if agent.plugs.is_empty() { vec![None] } else { agent.plugs.iter().cloned().map(Some).collect() }
}

/// What it reads on stdin. Of an option that stands twice, agents take the last.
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

//! Validates a level's options against those that its agent knows.

use std::collections::BTreeSet;

use sitegate_host::diagnostic::nearest;

use super::OfLevel;
use crate::backends::agent::action::Action;
use crate::backends::agent::metadata::Metadata;
use crate::backends::agent::options::Options;

impl OfLevel<'_> {
    /// Checks the level's options against the metadata. `secrets` is `None` if their file cannot be used. No
    /// option is then reported as missing.
    pub(super) fn options(&mut self, metadata: &Metadata, secrets: Option<&Options>) {
        self.actions(metadata);
        self.plug(metadata);
        let agent = self.agent;
        for name in agent.options.keys() {
            if !metadata.parameters.contains_key(name) {
                let at = self.at(&format!("options.{name}"));
                self.unknown(metadata, at, name, "");
            }
        }
        for (name, _) in secrets.into_iter().flat_map(Options::iter) {
            if !metadata.parameters.contains_key(name) {
                let at = self.at("options-file");
                self.unknown(metadata, at, name, " in the options file");
            }
        }
        if let Some(secrets) = secrets {
            let file = secrets.iter().map(|(name, _)| name.as_str());
            let plug = (!agent.plugs.is_empty()).then_some(agent.plug_option.as_str());
            let given = agent.options.keys().map(String::as_str).chain(file).chain(plug).collect();
            self.missing(metadata, &given);
        }
    }

    fn actions(&mut self, metadata: &Metadata) {
        for action in [Action::Off, Action::Status] {
            if !metadata.actions.contains(action.name()) {
                let cause = format!("{} does not support the action `{action}`", self.agent.name);
                let hint =
                    "use an agent that supports `off` and `status`, or a level with driver \"command\"";
                self.refuse(self.at("agent"), &cause, hint);
            }
        }
    }

    fn plug(&mut self, metadata: &Metadata) {
        let agent = self.agent;
        if agent.plugs.is_empty() || metadata.parameters.contains_key(&agent.plug_option) {
            return;
        }
        let cause = format!("{} has no option `{}` for naming a plug", agent.name, agent.plug_option);
        let other =
            ["plug", "port", "nodename"].into_iter().find(|name| metadata.parameters.contains_key(*name));
        let hint = other.map_or_else(
            || "omit `plugs`: this agent takes its target from its options".to_owned(),
            |other| format!("write plug-option = \"{other}\""),
        );
        let at = self.spans.key("plug-option").unwrap_or_else(|| self.at("plugs"));
        self.refuse(at, &cause, &hint);
    }

    fn unknown(&mut self, metadata: &Metadata, at: std::ops::Range<usize>, name: &str, place: &str) {
        let cause = format!("{} does not know the option `{name}`{place}", self.agent.name);
        let hint = if name.starts_with("pcmk_") {
            "remove it: it is for Pacemaker, not for the agent".to_owned()
        } else if let Some(meant) = nearest(name, metadata.parameters.keys().map(String::as_str)) {
            format!("did you mean `{meant}`?")
        } else {
            format!("see the agent's options: man {}", self.agent.name)
        };
        self.refuse(at, &cause, &hint);
    }

    fn missing(&mut self, metadata: &Metadata, given: &BTreeSet<&str>) {
        // The level supplies `action` itself.
        let required = metadata.parameters.iter().filter(|(name, p)| p.required && *name != "action");
        let missing: Vec<&str> = required
            .map(|(name, _)| name.as_str())
            .filter(|name| metadata.names(name).is_disjoint(given))
            .collect();
        for name in missing {
            let cause = format!("{} needs the option `{name}`", self.agent.name);
            let hint = if name == self.agent.plug_option {
                "list the targets in plugs = [\"…\"]".to_owned()
            } else {
                format!("write options = {{ {name} = \"…\" }}, or {name}=… into the options file")
            };
            self.refuse(self.at("agent"), &cause, &hint);
        }
    }
}

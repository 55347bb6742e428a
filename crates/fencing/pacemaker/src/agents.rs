//! How each configured resource can be probed on this node. `crm_resource --force-check` runs OCF and LSB
//! agents only, and none in a bundle.

use std::collections::BTreeMap;

use crate::index::Index;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Agent {
    /// `crm_resource` runs the agent.
    Script,
    /// systemd knows the state of this unit.
    Unit(String),
    /// Class `service`: an LSB script if there is one, or else this unit.
    Service(String),
    /// The resource runs in the containers of this bundle.
    Bundled(String),
    /// A fence device. It exists only inside Pacemaker, so it cannot be started by hand.
    FenceDevice,
    /// The connection to the remote node of the same name, which cannot be started by hand.
    Remote,
    /// A resource of this class, which nothing here can probe.
    Unsupported(String),
}

/// The agent of each primitive, by its id.
pub(crate) fn agents(index: &Index<'_, '_>) -> BTreeMap<String, Agent> {
    let agents = index.all("primitive").map(|(id, primitive)| {
        let definition = index.template(primitive).unwrap_or(primitive);
        let [class, provider, kind] =
            ["class", "provider", "type"].map(|name| definition.attribute(name).unwrap_or_default());
        let bundle = primitive
            .parent()
            .filter(|parent| parent.has_tag_name("bundle"))
            .and_then(|bundle| bundle.attribute("id"));
        let agent = match (bundle, class.to_ascii_lowercase().as_str()) {
            (Some(bundle), _) => Agent::Bundled(bundle.to_owned()),
            (_, "ocf") if (provider, kind) == ("pacemaker", "remote") => Agent::Remote,
            (_, "stonith") => Agent::FenceDevice,
            (_, "ocf" | "lsb") => Agent::Script,
            (_, "systemd") => Agent::Unit(unit(kind)),
            (_, "service") => Agent::Service(unit(kind)),
            _ => Agent::Unsupported(class.to_owned()),
        };
        (id.to_owned(), agent)
    });
    agents.collect()
}

/// The unit that Pacemaker starts for a resource's `type` (`systemd_service_name`).
fn unit(kind: &str) -> String {
    let typed = kind
        .rsplit_once('.')
        .filter(|(_, suffix)| ["service", "socket", "mount", "timer", "path"].contains(suffix));
    let (name, suffix) = typed.unwrap_or((kind, "service"));
    format!("{name}{}.{suffix}", if name.ends_with('@') { "pacemaker" } else { "" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::configuration;

    #[test]
    fn each_class_has_its_own_probe() {
        let text = "<configuration><resources><template id='t' class='systemd' type='pg@15.main'/><primitive id='a' template='t'/>
            <primitive id='b' class='service' type='data.mount'/><primitive id='c' class='lsb' type='x'/><primitive id='d' class='stonith' type='x'/>
            <primitive id='e' class='nagios' type='x'/><bundle id='web'><primitive id='f' class='ocf'/></bundle></resources></configuration>";
        let expected = [
            Agent::Unit("pg@15.main.service".to_owned()),
            Agent::Service("data.mount".to_owned()),
            Agent::Script,
            Agent::FenceDevice,
            Agent::Unsupported("nagios".to_owned()),
            Agent::Bundled("web".to_owned()),
        ];
        assert_eq!(configuration(text, agents).into_values().collect::<Vec<_>>(), expected);
    }
}

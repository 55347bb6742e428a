//! Writes a formation's files as text that is meant for further editing.

use std::fmt::{self, Write as _};

use sitegate_config::{Host, MemberName, PORT_DEFAULT};
use sitegate_host::diagnostic::Period;
use sitegate_protocol::TicketName;

use crate::conf::Peer;

/// A member with its name in sitegate.
pub(crate) struct Named<'c> {
    pub(crate) peer: &'c Peer,
    pub(crate) name: MemberName,
}

/// One ticket's terms.
pub(crate) struct Terms<'c> {
    pub(crate) name: &'c TicketName,
    pub(crate) expire: Period,
    pub(crate) acquire_after: Period,
    pub(crate) prerequisites: &'c [String],
    /// Whether only operators grant the ticket.
    pub(crate) manual: bool,
}

/// A program that is run before acquiring.
pub(crate) struct Handler<'c> {
    pub(crate) ticket: &'c TicketName,
    pub(crate) command: Vec<String>,
    pub(crate) within: Period,
    pub(crate) every: Period,
}

/// `text` as a quoted TOML string.
pub(crate) fn quoted(text: &str) -> String {
    toml::Value::String(text.to_owned()).to_string()
}

fn list(items: &[String]) -> String {
    format!("[{}]", items.iter().map(|item| quoted(item)).collect::<Vec<_>>().join(", "))
}

fn key(ticket: &TicketName) -> String {
    if ticket.as_str().contains(['/', '.']) { quoted(ticket.as_str()) } else { ticket.to_string() }
}

pub(crate) fn formation(
    name: &str,
    heartbeat: Period,
    port: u16,
    members: &[Named<'_>],
    tickets: &[Terms<'_>],
) -> Result<String, fmt::Error> {
    let mut text = String::from(
        "# Settings shared by all members: keep this file identical everywhere. docs/configuration.md explains each key.\n",
    );
    write!(text, "formation = {}\nheartbeat = \"{heartbeat}\"\n", quoted(name))?;
    for (id, Named { peer, name }) in (1..).zip(members) {
        let role = if peer.is_site { "site" } else { "arbitrator" };
        let address = match &peer.host {
            host if port == PORT_DEFAULT => host.to_string(),
            Host::Ip(ip) if ip.is_ipv6() => format!("[{ip}]:{port}"),
            host => format!("{host}:{port}"),
        };
        write!(
            text,
            "\n[[member]]\nid = {id}\nname = \"{name}\"\nrole = \"{role}\"\naddress = [{}]\n",
            quoted(&address)
        )?;
    }
    for Terms { name, expire, acquire_after, prerequisites, manual } in tickets {
        writeln!(text, "\n[ticket.{}]", key(name))?;
        if *manual {
            text.push_str("manual = true\n");
        } else {
            writeln!(text, "expire = \"{expire}\"\nacquire-after = \"{acquire_after}\"")?;
        }
        if !prerequisites.is_empty() {
            writeln!(text, "prerequisites = {}", list(prerequisites))?;
        }
    }
    Ok(text)
}

/// The text of a member.toml. Its paths are relative, so it works in the directory of any instance.
pub(crate) fn member(
    Named { peer, name }: &Named<'_>,
    handlers: &[Handler<'_>],
    floating: &[&Named<'_>],
) -> Result<String, fmt::Error> {
    let mut text = format!("# Settings of this host.\nname = \"{name}\"\n");
    if peer.is_site {
        text.push_str("# For Hawk. It gives every user in this group full control of the tickets:\n# socket-group = \"haclient\"\n");
    }
    if !floating.is_empty() {
        let pair =
            |it: &&Named<'_>| format!("{} = {}", quoted(it.name.as_str()), quoted(&it.peer.host.to_string()));
        let pairs = Vec::from_iter(floating.iter().map(pair)).join(", ");
        writeln!(
            text,
            "# The addresses by which booth's commands know the sites.\nbooth-addresses = {{ {pairs} }}"
        )?;
    }
    write!(
        text,
        "\n[tls]\nca = \"pki/ca.pem\"\ncert = \"pki/{name}.pem\"\nkey = \"pki/{name}.key\"\n\n[log]\nformat = \"journald\"\n"
    )?;
    for Handler { ticket, command, within, every } in handlers {
        write!(text, "\n[ticket.{}]\n", key(ticket))?;
        let command = list(command);
        writeln!(
            text,
            "before-acquire = {{ command = {command}, within = \"{within}\", every = \"{every}\", failures = 1 }}"
        )?;
    }
    Ok(text)
}

/// The text of a fenced.toml with these plans.
pub(crate) fn fenced(plans: &[(&TicketName, String)]) -> Result<String, fmt::Error> {
    /// The default `concurrency`. With more tickets than that, `acquire-after` has to be longer.
    const AT_ONCE: usize = 32;
    let mut text = String::from(
        "# How this site fences: revoke the ticket in Pacemaker, and reboot this host unless Pacemaker confirms in time that\n\
         # all resources have stopped. See docs/pacemaker.md and docs/fencing.md.\n\
         # Booth allows tickets that no constraint names, and so does a level with `allow-empty`.\n",
    );
    if plans.len() > AT_ONCE {
        writeln!(text, "concurrency = {}", plans.len())?;
    }
    text.push_str("\n[log]\nformat = \"journald\"\n");
    plans.iter().try_for_each(|(ticket, plan)| write!(text, "\n[resource.{}]\n{plan}", key(ticket)))?;
    Ok(text)
}

/// The plan with which `boothd` does only what booth does: a failed service moves no ticket.
pub(crate) fn plan(ticket: &TicketName, stop_within: Period) -> String {
    let name = quoted(ticket.as_str());
    format!(
        "start = {{ pacemaker = {name} }}\nstop = {{ pacemaker = {name}, within = \"5m\" }}\n\
         status = {{ pacemaker = {name}, within = \"5s\" }}\nfence = [\n  {{ driver = \"pacemaker\", ticket = {name}, within = \"{stop_within}\", allow-empty = true }},\n  \
         {{ driver = \"reboot\" }},\n]\n"
    )
}

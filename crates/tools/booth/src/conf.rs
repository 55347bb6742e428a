//! A whole booth.conf.

use std::collections::BTreeSet;
use std::str::FromStr;

use sitegate_config::{Address, Host, PORT_DEFAULT};
use sitegate_host::diagnostic::{ConfigError, Diagnostic, Diagnostics, Source, find_lookalike, nearest};
use sitegate_protocol::TicketName;

use crate::entry::{Entry, entries};
use crate::ticket::{Draft, Ticket};

/// The most members that booth takes.
const PEERS_MAX: usize = 16;

/// The parsed content of a booth.conf.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conf {
    /// `name`, or that of the file.
    pub name: String,
    /// booth's port: UDP for the daemons, TCP for clients.
    pub port: u16,
    /// The sites and arbitrators, in the order of the file.
    pub peers: Vec<Peer>,
    /// The tickets, in the order of the file.
    pub tickets: Vec<Ticket>,
    /// Every line with a setting.
    pub(crate) setting_lines: Vec<SettingLine>,
}

/// A member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Whether the peer may hold tickets.
    pub is_site: bool,
    /// The peer's address.
    pub host: Host,
}

/// A line with a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SettingLine {
    pub(crate) line: usize,
    pub(crate) key: String,
    pub(crate) value: String,
    /// The ticket that it is about.
    pub(crate) ticket: Option<TicketName>,
}

/// The keys that belong to no ticket.
const GLOBAL: [&str; 14] = [
    "transport",
    "port",
    "name",
    "authfile",
    "maxtimeskew",
    "enable-authfile",
    "debug",
    "site",
    "arbitrator",
    "ticket",
    "site-user",
    "site-group",
    "arbitrator-user",
    "arbitrator-group",
];
const OF_TICKETS: [&str; 9] = [
    "expire",
    "timeout",
    "retries",
    "renewal-freq",
    "acquire-after",
    "before-acquire-handler",
    "attr-prereq",
    "mode",
    "weights",
];

impl Conf {
    /// The path of the key that all members share.
    #[must_use]
    pub fn authfile(&self) -> Option<&str> {
        self.setting_lines
            .iter()
            .find(|setting_line| setting_line.key == "authfile")
            .map(|setting_line| setting_line.value.as_str())
    }

    /// Reads a file as booth does, but for names of hosts, which are not looked up.
    ///
    /// # Errors
    /// Every line that cannot be understood.
    pub fn parse(source: &Source) -> Result<Self, ConfigError> {
        let mut reading = Reading::new(source);
        for entry in entries(source) {
            let take = |entry: Entry<'_>| {
                let line = entry.key_at.start..entry.value_at.end;
                reading.take(&entry).map_err(|wrong| find_lookalike(source, line).unwrap_or(wrong))
            };
            if let Err(diagnostic) = entry.and_then(take) {
                reading.diagnostics.add(diagnostic);
            }
        }
        reading.finish()
    }
}

/// A file that is being read.
struct Reading<'s> {
    source: &'s Source,
    diagnostics: Diagnostics,
    conf: Conf,
    defaults: Draft,
    /// The ticket that the following lines belong to; `None` for the defaults.
    ticket: Option<Draft>,
    /// Whether a `ticket` line has been read.
    begun: bool,
    names: BTreeSet<TicketName>,
}

impl<'s> Reading<'s> {
    fn new(source: &'s Source) -> Self {
        let name =
            source.file().file_stem().map(|stem| stem.to_string_lossy().into_owned()).unwrap_or_default();
        let conf = Conf {
            name,
            port: PORT_DEFAULT,
            peers: Vec::new(),
            tickets: Vec::new(),
            setting_lines: Vec::new(),
        };
        Self {
            source,
            diagnostics: Diagnostics::new(),
            conf,
            defaults: Draft::new(),
            ticket: None,
            begun: false,
            names: BTreeSet::new(),
        }
    }

    fn take(&mut self, entry: &Entry<'_>) -> Result<(), Diagnostic> {
        if GLOBAL.contains(&entry.key) {
            self.take_global(entry)?;
        } else if !self.begun {
            return Err(self.unknown(entry, "Unexpected"));
        } else {
            let draft = self.ticket.as_mut().unwrap_or(&mut self.defaults);
            if !draft.set(self.source, entry)? {
                return Err(self.unknown(entry, "Unknown"));
            }
        }
        let ticket = self.ticket.as_ref().and_then(|draft| draft.name.as_ref()).map(|(name, _)| name.clone());
        let key = entry.key.to_owned();
        let value = entry.value.to_owned();
        self.conf.setting_lines.push(SettingLine { line: entry.line, key, value, ticket });
        Ok(())
    }

    fn take_global(&mut self, entry: &Entry<'_>) -> Result<(), Diagnostic> {
        let at = |cause: String| Diagnostic::at(self.source, entry.value_at.clone(), cause);
        match entry.key {
            "transport" if ["udp", "sctp"].contains(&entry.value.to_ascii_lowercase().as_str()) => {}
            "transport" => {
                let cause = format!("invalid transport protocol \"{}\"", entry.value.escape_debug());
                return Err(at(cause).hint("write UDP, or remove the line"));
            }
            // Like booth, this ignores anything after the number.
            "port" => match entry.value[..digits(entry.value)].parse() {
                Ok(port @ 1..) => self.conf.port = port,
                _ => {
                    let cause = format!("`{}` is not a valid port", entry.value.escape_debug());
                    return Err(at(cause).hint("write 1 to 65535"));
                }
            },
            "name" if entry.value.is_empty() => {}
            "name" => entry.value.clone_into(&mut self.conf.name),
            "site" => self.add_peer(entry, true)?,
            "arbitrator" => self.add_peer(entry, false)?,
            "ticket" => self.begin_ticket(entry)?,
            _ => {}
        }
        Ok(())
    }

    fn add_peer(&mut self, entry: &Entry<'_>, is_site: bool) -> Result<(), Diagnostic> {
        let at = |cause: String| Diagnostic::at(self.source, entry.value_at.clone(), cause);
        // booth has no ports for single members.
        let host = match Address::from_str(entry.value) {
            Ok(address) if !entry.value.contains('[') && entry.value.matches(':').count() != 1 => {
                address.host
            }
            _ => {
                let cause = format!("`{}` is not a valid address", entry.value.escape_debug());
                return Err(
                    at(cause).hint("write an IP address, without a port, brackets or a trailing comment")
                );
            }
        };
        if self.conf.peers.iter().any(|peer| peer.host == host) {
            return Err(at(format!("{host} is listed twice")).hint("list each member once"));
        }
        if self.conf.peers.len() == PEERS_MAX {
            return Err(at(format!("more than {PEERS_MAX} members"))
                .hint("remove members to stay within booth's limit"));
        }
        self.conf.peers.push(Peer { is_site, host });
        Ok(())
    }

    fn begin_ticket(&mut self, entry: &Entry<'_>) -> Result<(), Diagnostic> {
        self.begun = true;
        self.end_ticket();
        if entry.value == "__defaults__" {
            return Ok(());
        }
        let at = |cause: String| Diagnostic::at(self.source, entry.value_at.clone(), cause);
        let valid = |c: char| c.is_ascii_alphanumeric() || "-/".contains(c);
        let name = TicketName::new(entry.value)
            .ok()
            .filter(|_| entry.value.len() < 64 && entry.value.chars().all(valid));
        let Some(name) = name else {
            let cause = format!("ticket name \"{}\" invalid", entry.value.escape_debug());
            // The following lines belong to this invalid ticket, and are still checked.
            self.ticket = TicketName::new("invalid")
                .ok()
                .map(|name| Draft::begin(&self.defaults, name, entry.value_at.clone()));
            return Err(at(cause).hint("use 1 to 63 letters, digits, `-` and `/`"));
        };
        self.ticket = Some(Draft::begin(&self.defaults, name.clone(), entry.value_at.clone()));
        if !self.names.insert(name) {
            return Err(
                at(format!("ticket name \"{}\" used again", entry.value)).hint("name each ticket once")
            );
        }
        Ok(())
    }

    fn end_ticket(&mut self) {
        self.conf.tickets.extend(self.ticket.take().and_then(Draft::finish));
    }

    fn unknown(&self, entry: &Entry<'_>, how: &str) -> Diagnostic {
        let cause = format!("{how} keyword \"{}\"", entry.key);
        let hint = if OF_TICKETS.contains(&entry.key) {
            "move the key below the `ticket = …` line that it belongs to".to_owned()
        } else {
            match nearest(entry.key, GLOBAL.iter().chain(&OF_TICKETS).copied()) {
                Some(near) => format!("did you mean `{near}`?"),
                None => "booth has no such key: remove the line".to_owned(),
            }
        };
        Diagnostic::at(self.source, entry.key_at.clone(), cause).hint(hint)
    }

    fn finish(mut self) -> Result<Conf, ConfigError> {
        self.end_ticket();
        self.diagnostics.finish(Some(self.conf))
    }
}

/// How many digits `text` begins with.
fn digits(text: &str) -> usize {
    text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len())
}

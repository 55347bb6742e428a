//! `member.toml`: one host's own configuration.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use sitegate_host::diagnostic::{ConfigError, Diagnostic, Diagnostics, List, Source, Spanned, nearest};
use sitegate_host::instance::default_path;
use sitegate_host::log::{Log, LogFormat, parse_filter};
use sitegate_protocol::TicketName;

use super::address::{Address, Host, PORT_DEFAULT};
use super::formation::Formation;
use super::member::{Member, Role};
use super::names::{MemberName, WrittenTicket};

mod group;
mod hooks;
mod known;
mod notify;
mod writers;

pub use group::{GroupError, SocketGroup};
use hooks::LocalTicketEntry;
pub use hooks::{Check, Hook, LocalTicket};
use known::KnownTickets;
use notify::NotifySection;
pub use notify::{BodyFormat, Notified, Notify, Target, Url, Webhook};
use writers::WriterEntry;
pub use writers::{AttributeWriters, attribute_socket};

const STATE_DIR_DEFAULT: &str = "/var/lib/sitegate";
const RUNTIME_DIR_DEFAULT: &str = "/run/sitegate";
/// The default name of the API's socket in the runtime directory.
const SOCKET_DEFAULT: &str = "sitegate.sock";
/// The default socket of `sitegate-fenced`.
pub const FENCE_SOCKET_DEFAULT: &str = "/run/sitegate-fenced/fenced.sock";
const LOG_FILTER_DEFAULT: &str = "info";
/// The longest socket path. `sun_path` has 108 bytes including the final zero; see unix(7).
const SOCKET_PATH_BYTES_MAX: usize = 107;

/// One host's own configuration: its member, its directories and sockets, its certificate, and the hooks of
/// its tickets.
///
/// Relative paths are taken from the directory of the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Local {
    /// Which member of the formation this host is.
    pub name: MemberName,
    /// The directory of the identity and the store. It must survive a reboot.
    pub state_dir: PathBuf,
    /// The directory of sockets, and of state that is valid for one boot. It should not survive a reboot.
    pub runtime_dir: PathBuf,
    /// The Unix socket of the API.
    pub socket: PathBuf,
    /// The group that may use the socket, if not the daemon's own.
    pub socket_group: Option<SocketGroup>,
    /// The addresses by which booth's commands know members.
    pub booth_addresses: BTreeMap<MemberName, Host>,
    /// The users who may only write attributes.
    pub attribute_writers: AttributeWriters,
    /// The Unix socket of sitegate-fenced. Only sites use it.
    pub fence_socket: PathBuf,
    /// Where to listen for members and for API clients with a certificate.
    pub listen: Listen,
    /// Where a site answers the health checks of load balancers, in plain HTTP; nowhere by default.
    pub health_listen: Vec<SocketAddr>,
    /// The host's certificate, key and CA.
    pub tls: TlsFiles,
    /// The log's level and format.
    pub log: Log,
    /// Where events are sent.
    pub notify: Notify,
    /// Hooks, by ticket. A ticket without an entry has none.
    pub tickets: BTreeMap<TicketName, LocalTicket>,
}

/// Where to listen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Listen {
    /// This port on every address of the host, IPv6 and IPv4. It is the default.
    Everywhere(u16),
    /// These addresses, of which there is at least one.
    On(Vec<SocketAddr>),
}

impl Listen {
    /// The addresses that no interface has now; none if that is true of all of them.
    pub fn missing(&self) -> Vec<SocketAddr> {
        let Self::On(addresses) = self else { return Vec::new() };
        let is_missing = |address: &SocketAddr| {
            let mut any_port = *address;
            any_port.set_port(0);
            addresses.len() > 1
                && UdpSocket::bind(any_port).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
        };
        let missing: Vec<SocketAddr> = addresses.iter().copied().filter(is_missing).collect();
        if missing.len() < addresses.len() { missing } else { Vec::new() }
    }
}

/// The PEM files of `[tls]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// The certificate of the formation's CA.
    pub ca: PathBuf,
    /// This host's certificate.
    pub cert: PathBuf,
    /// The certificate's private key.
    pub key: PathBuf,
    /// The file with the revocation lists, if there is one.
    pub crl: Option<PathBuf>,
    /// Whether an expired certificate of a member cuts it off.
    pub strict_expiry: bool,
}

impl Local {
    /// Whether the file itself has the URL of a webhook, which is often all that protects it.
    #[must_use]
    pub fn has_secret(&self) -> bool {
        self.notify.webhook.as_ref().is_some_and(|webhook| !matches!(webhook.target, Target::File(_)))
    }

    /// Reads and checks a member file, also against `formation` if there is one that could be read.
    pub fn parse(source: &Source, formation: Option<&Formation>) -> Result<Self, ConfigError> {
        Self::parse_beside(source, formation, None)
    }

    /// Like [`Self::parse`], but also accepts hooks for tickets that only the host's `fenced.toml` has, as
    /// while a ticket is added or removed.
    pub fn parse_beside(
        source: &Source,
        formation: Option<&Formation>,
        fenced: Option<&Source>,
    ) -> Result<Self, ConfigError> {
        let source = &source.with_line_feeds();
        let file = LocalFile::parse(source)?;
        let mut diagnostics = Diagnostics::new();
        let me = formation.and_then(|formation| file.find_me(formation, source, &mut diagnostics));
        file.resolve(source, me, &KnownTickets::new(formation, fenced), diagnostics)
    }

    /// Reads and checks the file of a member that knows who it is. Its hooks are checked against the tickets
    /// of `formation` and `fenced`.
    pub(super) fn parse_as(
        source: &Source,
        me: &Member,
        formation: Option<&Formation>,
        fenced: Option<&Source>,
    ) -> Result<Self, ConfigError> {
        let source = &source.with_line_feeds();
        let file = LocalFile::parse(source)?;
        let mut diagnostics = Diagnostics::new();
        if *file.name.get_ref() != me.name {
            let cause = format!("the store in state-dir belongs to member `{}`", me.name);
            diagnostics
                .add(Diagnostic::at(source, file.name.span(), cause).hint("correct `name` or `state-dir`"));
        }
        file.resolve(source, Some(me), &KnownTickets::new(formation, fenced), diagnostics)
    }
}

/// The file as written.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct LocalFile {
    name: Spanned<MemberName>,
    state_dir: Option<PathBuf>,
    runtime_dir: Option<PathBuf>,
    socket: Option<Spanned<PathBuf>>,
    socket_group: Option<Spanned<SocketGroup>>,
    #[serde(default)]
    booth_addresses: BTreeMap<MemberName, Address>,
    fence_socket: Option<Spanned<PathBuf>>,
    listen: Option<List<String>>,
    health_listen: Option<List<String>>,
    tls: TlsSection,
    #[serde(default)]
    log: LogSection,
    #[serde(default)]
    notify: NotifySection,
    #[serde(default)]
    attribute_writer: Vec<WriterEntry>,
    #[serde(default)]
    ticket: BTreeMap<Spanned<WrittenTicket>, LocalTicketEntry>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct TlsSection {
    ca: PathBuf,
    cert: PathBuf,
    key: PathBuf,
    crl: Option<PathBuf>,
    strict_expiry: Option<bool>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct LogSection {
    #[serde(default)]
    format: LogFormat,
    filter: Option<Spanned<String>>,
}

impl LocalFile {
    /// Errors reach the log, so they do not quote a line that may hold the URL or token of a webhook.
    fn parse(source: &Source) -> Result<Self, ConfigError> {
        let may_be_secret = |(number, _): (usize, usize)| {
            let line = source.text().lines().nth(number.saturating_sub(1)).unwrap_or_default().to_lowercase();
            ["://", "webhook", "token", "bearer", "header"].iter().any(|word| line.contains(word))
        };
        source.parse().or_else(|error: ConfigError| {
            let mut diagnostics = Diagnostics::new();
            for diagnostic in error.diagnostics().iter().cloned() {
                let is_hidden = diagnostic.line_column().is_some_and(may_be_secret);
                diagnostics.add(if is_hidden { diagnostic.without_text() } else { diagnostic });
            }
            diagnostics.finish(None)
        })
    }

    fn resolve(
        self,
        source: &Source,
        me: Option<&Member>,
        known: &KnownTickets<'_>,
        mut diagnostics: Diagnostics,
    ) -> Result<Local, ConfigError> {
        if me.is_some_and(|me| me.role == Role::Arbitrator) {
            self.check_arbitrator(source, &mut diagnostics);
        }
        let base = source.file().parent().unwrap_or(Path::new(""));
        let path = |written: PathBuf| base.join(written);
        let runtime_dir = path(self.runtime_dir.unwrap_or_else(|| default_path(RUNTIME_DIR_DEFAULT, base)));
        let socket = resolve_socket(self.socket, runtime_dir.join(SOCKET_DEFAULT), source, &mut diagnostics);
        let fence_socket = resolve_socket(
            self.fence_socket,
            default_path(FENCE_SOCKET_DEFAULT, base),
            source,
            &mut diagnostics,
        );
        let listen = resolve_listen(self.listen, me, source, &mut diagnostics);
        let local = Local {
            name: self.name.into_inner(),
            state_dir: path(self.state_dir.unwrap_or_else(|| default_path(STATE_DIR_DEFAULT, base))),
            runtime_dir,
            socket,
            socket_group: self.socket_group.map(Spanned::into_inner),
            booth_addresses: self.booth_addresses.into_iter().map(|(name, it)| (name, it.host)).collect(),
            attribute_writers: resolve_writers(self.attribute_writer, known, source, &mut diagnostics),
            fence_socket,
            health_listen: resolve_health_listen(
                self.health_listen.as_ref(),
                &listen,
                source,
                &mut diagnostics,
            ),
            listen,
            tls: TlsFiles {
                ca: path(self.tls.ca),
                cert: path(self.tls.cert),
                key: path(self.tls.key),
                crl: self.tls.crl.map(path),
                strict_expiry: self.tls.strict_expiry.unwrap_or(false),
            },
            log: resolve_log(self.log, source, &mut diagnostics),
            notify: self.notify.resolve(source, &mut diagnostics),
            tickets: resolve_tickets(self.ticket, known, source, &mut diagnostics),
        };
        diagnostics.finish(Some(local))
    }

    fn find_me<'f>(
        &self,
        formation: &'f Formation,
        source: &Source,
        diagnostics: &mut Diagnostics,
    ) -> Option<&'f Member> {
        let name = self.name.get_ref();
        let me = formation.member(name);
        if me.is_none() {
            let names: Vec<&str> = formation.members.iter().map(|member| member.name.as_str()).collect();
            let hint = match nearest(name.as_str(), names.iter().copied()) {
                Some(near) => format!("did you mean `{near}`?"),
                None => format!("its members are {}", names.join(", ")),
            };
            let cause = format!("no member of formation `{}` is named `{name}`", formation.name);
            diagnostics.add(Diagnostic::at(source, self.name.span(), cause).hint(hint));
        }
        me
    }

    fn check_arbitrator(&self, source: &Source, diagnostics: &mut Diagnostics) {
        let name = self.name.get_ref();
        if let Some(written) = &self.fence_socket {
            let cause = format!("`{name}` is an arbitrator and has no fence daemon");
            diagnostics.add(Diagnostic::at(source, written.span(), cause).hint("remove fence-socket"));
        }
        if let Some(written) = &self.socket_group {
            // The arbitrator's unit forbids chown(2).
            let cause = format!("`{name}` is an arbitrator and cannot change the group of its socket");
            let hint = "remove socket-group, and set Group= in a drop-in for sitegate-arbitrator.service";
            diagnostics.add(Diagnostic::at(source, written.span(), cause).hint(hint));
        }
        if let Some(written) = &self.health_listen {
            let cause = format!("`{name}` is an arbitrator and holds no tickets");
            diagnostics.add(Diagnostic::at(source, written.span(), cause).hint("remove health-listen"));
        }
        if let Some(ticket) = self.ticket.keys().next() {
            let cause = format!("`{name}` is an arbitrator and runs no hooks");
            diagnostics.add(Diagnostic::at(source, ticket.span(), cause).hint("remove every [ticket.…]"));
        }
    }
}

fn resolve_socket(
    written: Option<Spanned<PathBuf>>,
    default: PathBuf,
    source: &Source,
    diagnostics: &mut Diagnostics,
) -> PathBuf {
    let base = source.file().parent().unwrap_or(Path::new(""));
    let (path, at) = match written {
        Some(written) => (base.join(written.get_ref()), Some(written.span())),
        None => (default, None),
    };
    let length = path.as_os_str().len();
    if length > SOCKET_PATH_BYTES_MAX {
        let cause = format!(
            "{} is {length} bytes long; the path of a socket has at most {SOCKET_PATH_BYTES_MAX}",
            path.display()
        );
        let diagnostic = match at {
            Some(at) => Diagnostic::at(source, at, cause),
            None => Diagnostic::of_file(source.file(), cause),
        };
        diagnostics.add(diagnostic.hint("choose a shorter path, for example in /run"));
    }
    path
}

fn resolve_listen(
    written: Option<List<String>>,
    me: Option<&Member>,
    source: &Source,
    diagnostics: &mut Diagnostics,
) -> Listen {
    let port = me.and_then(|me| me.addresses.first()).map_or(PORT_DEFAULT, |address| address.port);
    let Some(written) = written else { return Listen::Everywhere(port) };
    if written.get_ref().is_empty() {
        let hint = "write addresses as in `listen = [\"192.0.2.10:9929\"]`, or omit the key to listen on all addresses";
        diagnostics.add(Diagnostic::at(source, written.span(), "nothing to listen on").hint(hint));
    }
    let mut addresses = Vec::new();
    for text in written.get_ref() {
        let without_port = |_| text.get_ref().parse().map(|ip| SocketAddr::new(ip, port));
        match text.get_ref().parse::<SocketAddr>().or_else(without_port) {
            Ok(address) => addresses.push(address),
            Err(_) => {
                let cause = format!("\"{}\" is not an IP address and port to listen on", text.get_ref());
                let hint = "write \"192.0.2.10:9929\", \"[2001:db8::3]:9929\" or, for all, \"[::]:9929\"";
                diagnostics.add(Diagnostic::at(source, text.span(), cause).hint(hint));
            }
        }
    }
    Listen::On(addresses)
}

fn resolve_health_listen(
    written: Option<&List<String>>,
    members: &Listen,
    source: &Source,
    diagnostics: &mut Diagnostics,
) -> Vec<SocketAddr> {
    let mut taken = match members {
        Listen::Everywhere(port) => vec![SocketAddr::from(([0, 0, 0, 0], *port))],
        Listen::On(addresses) => addresses.clone(),
    };
    let before = taken.len();
    for text in written.iter().flat_map(|list| list.get_ref()) {
        let overlap = |a: &SocketAddr, b: &SocketAddr| {
            a.port() == b.port() && (a.ip() == b.ip() || a.ip().is_unspecified() || b.ip().is_unspecified())
        };
        let (cause, hint) =
            match text.get_ref().parse::<SocketAddr>().ok().filter(|address| address.port() != 0) {
                Some(address) if taken.iter().any(|other| overlap(&address, other)) => (
                    format!("the daemon already listens on {address}"),
                    "choose another port; \"[::]:9930\" covers IPv4 and IPv6",
                ),
                Some(address) => {
                    taken.push(address);
                    continue;
                }
                None => (
                    format!("{:?} is not an IP address and port to listen on", text.get_ref()),
                    "write \"192.0.2.10:9930\" or, for all addresses, \"[::]:9930\"",
                ),
            };
        diagnostics.add(Diagnostic::at(source, text.span(), cause).hint(hint));
    }
    taken.split_off(before)
}

fn resolve_log(section: LogSection, source: &Source, diagnostics: &mut Diagnostics) -> Log {
    if let Some(filter) = &section.filter
        && let Err(error) = parse_filter(filter.get_ref())
    {
        let hint = "write a level (error, warn, info, debug, trace), or per module as in \"info,sitegate_member=debug\"";
        diagnostics
            .add(Diagnostic::at(source, filter.span(), format!("not a log filter: {error}")).hint(hint));
    }
    let filter = section.filter.map_or_else(|| LOG_FILTER_DEFAULT.to_owned(), Spanned::into_inner);
    Log { format: section.format, filter }
}

fn resolve_tickets(
    entries: BTreeMap<Spanned<WrittenTicket>, LocalTicketEntry>,
    known: &KnownTickets<'_>,
    source: &Source,
    diagnostics: &mut Diagnostics,
) -> BTreeMap<TicketName, LocalTicket> {
    let resolve = |(written, entry): (_, LocalTicketEntry)| {
        (known.resolve(written, source, diagnostics), entry.resolve(source, diagnostics))
    };
    entries.into_iter().map(resolve).collect()
}

fn resolve_writers(
    entries: Vec<WriterEntry>,
    known: &KnownTickets<'_>,
    source: &Source,
    diagnostics: &mut Diagnostics,
) -> AttributeWriters {
    let mut writers = AttributeWriters::default();
    for WriterEntry { user, ticket } in entries {
        writers.0.entry(user).or_default().insert(known.resolve(ticket, source, diagnostics));
    }
    writers
}

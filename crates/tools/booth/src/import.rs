//! Converts a booth.conf into sitegate's files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use sitegate_check::check_sources;
use sitegate_config::timing::RenewalBudget;
use sitegate_config::{ClockDrift, Formation, FormationName, Host, Local, MemberName};
use sitegate_host::diagnostic::{ConfigError, Diagnostic, Diagnostics, Period, Source};
use sitegate_protocol::TicketName;

use crate::conf::{Conf, Peer, SettingLine};
use crate::files::{self, Handler, Named, Terms};
use crate::ticket::Ticket;

/// The choices that booth.conf leaves open.
#[derive(Clone, Debug)]
pub struct Choices {
    /// The members' names. Members that are not listed get numbers.
    pub names: BTreeMap<Host, MemberName>,
    /// How long Pacemaker may take to stop a ticket's resources.
    pub stop_within: Period,
}

/// The files of a formation that does what booth did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Imported {
    /// `formation.toml`.
    pub formation: String,
    /// Each member's own files.
    pub members: Vec<MemberFiles>,
    /// The conversion of each line.
    pub became: Vec<Became>,
}

/// The files of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberFiles {
    /// The member's name.
    pub name: MemberName,
    /// `member.toml`.
    pub member: String,
    /// `fenced.toml`, at a site.
    pub fenced: Option<String>,
}

/// A line of booth.conf, and its conversion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Became {
    /// The line's number, from 1.
    pub line: usize,
    /// The line as written, without quotes.
    pub setting_line: String,
    /// The line's equivalent in sitegate, or why it is not kept.
    pub now: String,
    /// Whether an operator should review the line.
    pub attention: bool,
}

const RTT_MAX: Duration = Duration::from_millis(250);

/// What a migration adds to booth.conf.
pub struct Additions<'a> {
    /// The keys of a ticket's plan at a site. The flag says whether the ticket is manual.
    pub plan: &'a dyn Fn(&MemberName, &TicketName, bool) -> String,
    /// Whether the sites will get other addresses than those in booth.conf.
    pub replaces_addresses: bool,
}

impl std::fmt::Debug for Additions<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Additions").finish_non_exhaustive()
    }
}

/// Makes the files from `conf`, which was read from `source`.
///
/// # Errors
/// The settings that sitegate cannot reproduce.
pub fn import(source: &Source, conf: &Conf, choices: &Choices) -> Result<Imported, ConfigError> {
    let plan = |_: &MemberName, ticket: &TicketName, _| files::plan(ticket, choices.stop_within);
    import_with(source, conf, choices, &Additions { plan: &plan, replaces_addresses: false })
}

/// Like [`import`], with `additions`. The levels of all sites must have the same limits.
///
/// # Errors
/// The settings that sitegate cannot reproduce.
pub fn import_with(
    source: &Source,
    conf: &Conf,
    choices: &Choices,
    additions: &Additions<'_>,
) -> Result<Imported, ConfigError> {
    let mut diagnostics = Diagnostics::new();
    let file = source.file();
    let mut wrong = |cause: String, hint: &str| diagnostics.add(Diagnostic::of_file(file, cause).hint(hint));
    if FormationName::from_str(&conf.name).is_err() {
        wrong(
            format!("`{}` is not a valid formation name", conf.name.escape_debug()),
            "write `name = …` with letters, digits, `-`, `_`, `.`",
        );
    }
    if conf.peers.len() < 2 || !conf.peers.iter().any(|peer| peer.is_site) {
        wrong(
            "a formation needs at least two members, and one must be a site".into(),
            "list the sites and the arbitrator",
        );
    }
    let named = name_all(conf, choices, &mut wrong);
    let heartbeat = diagnostics.take(heartbeat(source, conf));
    let (Some(heartbeat), true) = (heartbeat, diagnostics.is_empty()) else {
        return diagnostics.finish(None);
    };
    let fenced_of = |Named { peer, name }: &Named<'_>| {
        let plans = conf.tickets.iter().map(|it| (&it.name, (additions.plan)(name, &it.name, it.manual)));
        // Without tickets there is nothing to fence.
        (peer.is_site && !conf.tickets.is_empty())
            .then(|| files::fenced(&Vec::from_iter(plans)).expect(WRITES))
    };
    let fenced = named.iter().find_map(fenced_of);
    let floating = Vec::from_iter(named.iter().filter(|it| it.peer.is_site && additions.replaces_addresses));
    let formation = |acquire_after: &dyn Fn(&Ticket) -> Period| {
        let tickets: Vec<Terms<'_>> =
            conf.tickets.iter().map(|ticket| terms(ticket, acquire_after(ticket))).collect();
        files::formation(&conf.name, heartbeat, conf.port, &named, &tickets).expect(WRITES)
    };
    // The fence plan determines how long other sites have to wait.
    let least = match &fenced {
        Some(fenced) => least_acquire_after(&formation(&|_| Period::from_secs(3600)), fenced)?,
        None => BTreeMap::new(),
    };
    let acquire_after = |ticket: &Ticket| {
        least.get(ticket.name.as_str()).copied().unwrap_or(ticket.acquire_after).max(ticket.acquire_after)
    };
    let by_name: BTreeMap<_, _> = conf.tickets.iter().map(|ticket| (&ticket.name, ticket)).collect();
    let ticket_of =
        |setting_line: &SettingLine| setting_line.ticket.as_ref().and_then(|name| by_name.get(name).copied());
    let became = conf
        .setting_lines
        .iter()
        .map(|setting_line| became(setting_line, ticket_of(setting_line), conf, &named, &acquire_after))
        .collect();
    let members = named.iter().map(|member| MemberFiles {
        name: member.name.clone(),
        member: files::member(member, &handlers(conf, member), &floating).expect(WRITES),
        fenced: fenced_of(member),
    });
    let imported = Imported { members: members.collect(), formation: formation(&acquire_after), became };
    // The files are for other hosts, so member.toml is only parsed: the certificates and programs of this
    // host do not matter.
    let written = Source::new("formation.toml", imported.formation.as_str());
    let parsed = Formation::parse(&written)?;
    for member in &imported.members {
        Local::parse(
            &Source::new(format!("{}/member.toml", member.name), member.member.as_str()),
            Some(&parsed),
        )?;
    }
    let fenced = fenced.map(|text| Source::new("fenced.toml", text));
    if let Some(problem) = check_sources(&written, None, fenced.as_ref())?.problems.first() {
        return Err(Diagnostic::of_file(file, problem.clone()).hint("change it in booth.conf").into());
    }
    Ok(imported)
}

const WRITES: &str = "writing to a String cannot fail";

fn name_all<'c>(conf: &'c Conf, choices: &Choices, wrong: &mut impl FnMut(String, &str)) -> Vec<Named<'c>> {
    let known = |host: &&Host| !conf.peers.iter().any(|peer| peer.host == **host);
    for host in choices.names.keys().filter(known) {
        wrong(format!("there is no member {host}"), "use an address that booth.conf lists");
    }
    let mut sites = 0;
    let mut arbitrators = 0;
    let mut taken = BTreeSet::new();
    let name = |peer: &'c Peer| {
        let (what, count) =
            if peer.is_site { ("site", &mut sites) } else { ("arbitrator", &mut arbitrators) };
        *count += 1;
        let numbered =
            || MemberName::from_str(&format!("{what}{count}")).expect("it has only letters and digits");
        let name = choices.names.get(&peer.host).cloned().unwrap_or_else(numbered);
        if !taken.insert(name.clone()) {
            wrong(format!("two members are named {name}"), "give each member a unique name");
        }
        Named { peer, name }
    };
    conf.peers.iter().map(name).collect()
}

/// The longest heartbeat that the shortest `expire` allows.
fn heartbeat(source: &Source, conf: &Conf) -> Result<Period, ConfigError> {
    let Some(shortest) =
        conf.tickets.iter().filter(|ticket| !ticket.manual).min_by_key(|ticket| ticket.expire)
    else {
        return Ok(Period::from_secs(1));
    };
    let holds = |heartbeat: &Period| {
        RenewalBudget::new(shortest.expire.get(), heartbeat.get(), RTT_MAX, ClockDrift::DEFAULT).holds()
    };
    let found = [1000, 500, 250, 100, 50].map(Period::from_millis).into_iter().find(holds);
    found.ok_or_else(|| {
        let cause = format!(
            "ticket {}: an expire of {} is too short to tell a lost site from a slow network",
            shortest.name, shortest.expire
        );
        Diagnostic::at(source, shortest.at.clone(), cause).hint("raise `expire` to 1 or more").into()
    })
}

fn least_acquire_after(formation: &str, fenced: &str) -> Result<BTreeMap<String, Period>, ConfigError> {
    let checked = check_sources(
        &Source::new("formation.toml", formation),
        None,
        Some(&Source::new("fenced.toml", fenced)),
    )?;
    let least = checked.tickets.into_iter().filter_map(|ticket| {
        let seconds = ticket.fencing?.acquire_after_min_ms.div_ceil(1000);
        Some((ticket.name, Period::from_secs(seconds)))
    });
    Ok(least.collect())
}

fn terms(ticket: &Ticket, acquire_after: Period) -> Terms<'_> {
    let Ticket { name, expire, prerequisites, manual, .. } = ticket;
    Terms { name, expire: *expire, acquire_after, prerequisites, manual: *manual }
}

fn handlers<'c>(conf: &'c Conf, member: &Named<'_>) -> Vec<Handler<'c>> {
    const HOUR: Period = Period::from_secs(3600);
    let tickets = conf.tickets.iter().filter(|ticket| member.peer.is_site && is_usable(&ticket.handler));
    let handler = |ticket: &'c Ticket| Handler {
        ticket: &ticket.name,
        command: command(&ticket.handler),
        within: handler_within(ticket),
        every: ticket.renewal.min(HOUR),
    };
    tickets.map(handler).collect()
}

/// The handler's time limit. booth lets it run for as long as the ticket is valid.
fn handler_within(ticket: &Ticket) -> Period {
    let half = u64::try_from(ticket.renewal.get().as_millis() / 2).unwrap_or(u64::MAX);
    Period::from_millis(half).min(Period::from_secs(60))
}

fn is_usable(handler: &[String]) -> bool {
    handler.first().is_some_and(|path| path.starts_with('/'))
}

/// The handler's command. booth's `service-runnable` never succeeds with Pacemaker 2.1, so sitegate's
/// replaces it.
fn command(handler: &[String]) -> Vec<String> {
    let mut command = handler.to_vec();
    if is_service_runnable(handler) {
        RUNNABLE.clone_into(&mut command[0]);
    }
    command
}

fn is_service_runnable(handler: &[String]) -> bool {
    Path::new(&handler[0]).ends_with("service-runnable")
}

pub(crate) const RUNNABLE: &str = "/usr/sbin/sitegate-runnable";

fn became(
    setting_line: &SettingLine,
    ticket: Option<&Ticket>,
    conf: &Conf,
    named: &[Named<'_>],
    acquire_after: &impl Fn(&Ticket) -> Period,
) -> Became {
    let SettingLine { line, key, value, .. } = setting_line;
    let (now, attention) = match (key.as_str(), ticket) {
        ("transport", _) => ("not needed: members use TLS over TCP".into(), false),
        ("port", _) => (format!("the members' addresses: TCP {}", conf.port), false),
        ("name", _) => (format!("formation = {}", files::quoted(value)), false),
        ("authfile" | "enable-authfile", _) => {
            ("not kept: members authenticate with certificates from `sitegate pki init`".into(), true)
        }
        ("maxtimeskew", _) => ("not needed: the members' clocks need not be synchronized".into(), false),
        ("debug", _) => ("not kept: see `filter` under [log] in member.toml".into(), false),
        ("site-user" | "site-group" | "arbitrator-user" | "arbitrator-group", _) => ("ignored, as in booth".into(), false),
        ("site" | "arbitrator", _) => {
            let member = named.iter().find(|member| member.peer.host.to_string() == *value || host_is(&member.peer.host, value));
            (member.map_or_else(String::new, |member| format!("member {}", member.name)), false)
        }
        ("expire" | "acquire-after", Some(Ticket { manual: true, .. })) => ("not needed: a manual ticket has no lease".into(), false),
        ("ticket", Some(ticket)) if !ticket.manual && ticket.acquire_after == Period::from_millis(0) => {
            let now = acquire_after(ticket);
            (format!("[ticket.{}], with acquire-after = \"{now}\" instead of booth's 0", ticket.name), true)
        }
        ("ticket", Some(ticket)) => (format!("[ticket.{}]", ticket.name), false),
        ("ticket", None) => ("applied to each ticket below".into(), false),
        ("before-acquire-handler" | "attr-prereq" | "renewal-freq", None) => {
            ("ignored, as in booth: set it for each ticket".into(), true)
        }
        ("renewal-freq", Some(ticket)) if is_usable(&ticket.handler) => ("`every` of before-acquire in member.toml".into(), false),
        ("timeout" | "retries" | "renewal-freq", _) => ("not needed: one heartbeat renews all tickets".into(), false),
        ("weights", _) => ("not kept: the ticket's `order` sets which site takes over first".into(), true),
        (_, None) => ("applied to each ticket below".into(), false),
        ("expire", Some(ticket)) => (format!("expire = \"{}\"", ticket.expire), false),
        ("acquire-after", Some(ticket)) => {
            let now = acquire_after(ticket);
            let raised = now > ticket.acquire_after;
            let why = if raised { ": raised to cover the fence plan's worst case" } else { "" };
            (format!("acquire-after = \"{now}\"{why}"), raised)
        }
        ("before-acquire-handler", Some(ticket)) if !is_usable(&ticket.handler) => {
            ("not kept: the handler's path is not absolute".into(), true)
        }
        ("before-acquire-handler", Some(ticket)) => {
            let within = handler_within(ticket);
            let now = format!("before-acquire in each site's member.toml, with a timeout of {within}; of booth's variables, only BOOTH_TICKET is set");
            (now, !is_service_runnable(&ticket.handler))
        }
        ("attr-prereq", Some(_)) => ("added to the ticket's `prerequisites`; set the attribute again".into(), true),
        ("mode", Some(Ticket { manual: true, .. })) => (
            "manual = true: only operators move the ticket. Unlike in booth, if two sites hold it at once, one of them fences".into(),
            true,
        ),
        ("mode", Some(_)) => ("automatic, the default".into(), false),
        (_, Some(_)) => ("ignored, as in booth".into(), false),
    };
    Became { line: *line, setting_line: format!("{key} = {value}"), now, attention }
}

fn host_is(host: &Host, written: &str) -> bool {
    sitegate_config::Address::from_str(written).is_ok_and(|address| address.host == *host)
}

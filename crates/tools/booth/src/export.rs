//! The way back: a formation as booth.conf.

use std::fmt::Write as _;

use sitegate_config::{Formation, GrantedTwice, Host, Local, Member, Role, Takeover, Terms};
use sitegate_protocol::{Asked, Comparison, Prerequisite, TicketName};

use crate::import::RUNNABLE;

/// booth's equivalent of `sitegate-runnable`.
const SERVICE_RUNNABLE: &str = "/usr/share/booth/service-runnable";

const AUTHFILE: &str = "/etc/booth/authkey";

/// A booth.conf, and the features that it cannot express.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exported {
    /// The file.
    pub conf: String,
    /// One sentence for each feature that is lost.
    pub lost: Vec<String>,
}

/// Writes `formation` for booth. `local` is a site's member.toml.
#[must_use]
pub fn export(formation: &Formation, local: Option<&Local>) -> Exported {
    let mut writing = Exported { conf: String::new(), lost: Vec::new() };
    writing.say("name", formation.name.as_str());
    let port = formation.members.first().map_or(0, |member| member.addresses[0].port);
    writing.say("port", &port.to_string());
    for member in &formation.members {
        writing.member(member, port, local.and_then(|it| it.booth_addresses.get(&member.name)));
    }
    writing.say("authfile", AUTHFILE);
    writing
        .lost
        .push(format!("authfile: sitegate does not have booth's key; create {AUTHFILE} with booth-keygen"));
    for (name, terms) in &formation.tickets {
        writing.ticket(name, terms, formation);
        let hook =
            local.and_then(|local| local.tickets.get(name)).and_then(|ticket| ticket.before_acquire.as_ref());
        if let Some(hook) = hook {
            writing.say("before-acquire-handler", &handler(&hook.command));
        }
    }
    writing
}

impl Exported {
    fn say(&mut self, key: &str, value: &str) {
        // Without quotes, booth reads the value to the end of the line.
        let quote = if value.contains('"') { "" } else { "\"" };
        writeln!(self.conf, "{key} = {quote}{value}{quote}").expect("writing to a String cannot fail");
        if value.len() > 64 {
            self.lost.push(format!("{key} is longer than the 64 bytes that booth reads: {value}"));
        }
    }

    fn member(&mut self, member: &Member, port: u16, floating: Option<&Host>) {
        let key = if member.role == Role::Site { "site" } else { "arbitrator" };
        self.say(key, &floating.unwrap_or(&member.addresses[0].host).to_string());
        if member.addresses.iter().any(|address| address.port != port) {
            self.lost.push(format!("{}: booth requires the same port for all members", member.name));
        }
        if member.addresses.len() > 1 && floating.is_none() {
            self.lost.push(format!(
                "{}: booth supports one address per member; give a cluster a floating address",
                member.name
            ));
        }
    }

    fn ticket(&mut self, name: &TicketName, terms: &Terms, formation: &Formation) {
        self.conf.push('\n');
        self.say("ticket", name.as_str());
        if let Some(twice) = terms.manual {
            self.say("mode", "manual");
            if twice == GrantedTwice::Fence {
                self.lost.push(format!("{name}: booth only warns if two sites hold the ticket at once"));
            }
        }
        self.say("expire", &time(terms.expire.as_millis()));
        self.say("acquire-after", &time(terms.acquire_after.as_millis()));
        // The number of retries, chosen so that booth's resending takes less than half of `expire`.
        const RETRIES: u128 = 5;
        let resend = (terms.expire.as_millis() / 2).saturating_sub(1) / (RETRIES + 1);
        self.say("timeout", &time(resend.clamp(1, 5000)));
        self.say("retries", &RETRIES.to_string());
        for prerequisite in &terms.prerequisites {
            self.prerequisite(name, prerequisite);
        }
        if !name.as_str().chars().all(|c| c.is_ascii_alphanumeric() || "-/".contains(c)) {
            self.lost
                .push(format!("{name}: booth allows only letters, digits, `-` and `/` in a ticket name"));
        }
        if terms.takeover == Takeover::Confirmed && terms.manual.is_none() {
            self.lost.push(format!(
                "{name}: booth fails over without proof that the lost site has stopped its resources"
            ));
        }
        let by_id = formation.sites().map(|site| &site.name).eq(&terms.order);
        for (is_lost, what) in [
            (!by_id, "order"),
            (!terms.never.is_empty(), "never"),
            (terms.failback, "failback"),
            (terms.needs.with.is_some(), "with"),
            (!terms.needs.after.is_empty(), "after"),
        ] {
            if is_lost {
                self.lost.push(format!("{name}: booth has no `{what}`"));
            }
        }
    }

    fn prerequisite(&mut self, ticket: &TicketName, prerequisite: &Prerequisite) {
        let known = matches!(prerequisite.comparison, Comparison::Equal | Comparison::NotEqual);
        if known && prerequisite.asked != Asked::Always && prerequisite.max_age.is_none() {
            self.say("attr-prereq", &prerequisite.to_string());
        } else {
            self.lost.push(format!("{ticket}: booth cannot express the prerequisite `{prerequisite}`"));
        }
    }
}

fn time(ms: u128) -> String {
    if ms.is_multiple_of(1000) { (ms / 1000).to_string() } else { format!("{ms}ms") }
}

fn handler(command: &[String]) -> String {
    let words = command.iter().map(|word| if word == RUNNABLE { SERVICE_RUNNABLE } else { word });
    words.collect::<Vec<_>>().join(" ")
}

//! The formation of the unit tests: acme, as `tests/acme.toml` has it.

use sitegate_api::{CheckState, LocalState, LocalStatus, TicketStatus, Wanted};
pub(crate) use sitegate_assess::example::*;
use sitegate_config::{Configuration, Formation, Local};
use sitegate_host::diagnostic::Source;

/// Sites paris and lyon, arbitrator tiebreak; no tickets.
pub(crate) const MEMBERS: &str = include_str!("../tests/acme.toml");

/// The example's tickets, which follow [`MEMBERS`] in the file.
const TICKETS: &str = r#"
[ticket-defaults]
acquire-after = "45s"
[ticket.db]
order = ["lyon", "paris"]
[ticket.web]
"#;

/// Parses a formation file that must be valid.
pub(crate) fn formation(text: &str) -> Formation {
    Formation::parse(&Source::new("formation.toml", text)).unwrap()
}

/// The configuration of member `me`, with tickets db and web, and `hooks` at the end of its member.toml.
pub(crate) fn configuration(me: &str, hooks: &str) -> Configuration {
    let formation = formation(&format!("{MEMBERS}{TICKETS}"));
    let local = format!("name = \"{me}\"\n[tls]\nca = \"ca\"\ncert = \"cert\"\nkey = \"key\"\n{hooks}");
    let local = Local::parse(&Source::new("member.toml", local), Some(&formation)).unwrap();
    Configuration::new(formation, local)
}

/// The status at lyon of a ticket that paris holds.
pub(crate) fn ticket_status(name: &str) -> TicketStatus {
    let local = LocalStatus {
        state: LocalState::Idle,
        token: None,
        starting: false,
        remaining_ms: None,
        refusal: None,
        check: CheckState::Passed,
        check_failed: None,
        fence_failing: false,
        unfenced: false,
        drill: false,
        stops_after_failure: false,
    };
    TicketStatus {
        ticket: name.into(),
        listed: true,
        wanted: Wanted::Managed,
        preferred: Some("paris".into()),
        paused: false,
        attested: false,
        handed_back: None,
        unmanaged: false,
        intent_version: 3,
        intent_by: "alice".into(),
        intent_reason: String::new(),
        holder: Some("paris".into()),
        lost_holder: None,
        service: None,
        condition: None,
        forecast: None,
        holders: Vec::new(),
        token: 257,
        proof: None,
        takeovers: 0,
        takeover: sitegate_api::Takeover::Timed,
        no_deadline: false,
        expire_ms: 3000,
        acquire_after_ms: 2000,
        chosen: true,
        guard_remaining_ms: Some(4200),
        parked: Vec::new(),
        local: Some(local),
        round: None,
        attributes: Vec::new(),
        with: None,
        critical: false,
        moves_group_to: None,
        after: Vec::new(),
    }
}

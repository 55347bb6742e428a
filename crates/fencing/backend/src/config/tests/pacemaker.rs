use super::*;
use crate::drivers::pacemaker::Pacemaker;

const LEVEL: &str = "{ driver = \"pacemaker\", ticket = \"ticket-A\", within = \"20s\" }";
const START: &str = "start = { pacemaker = \"ticket-A\", within = \"60s\" }";

fn with(resources: &str) -> Result<Config, ConfigError> {
    load(&format!("[resource.db]\nlast-level-may-fail = true\n{resources}\n"))
}

#[test]
fn reads_tickets_of_pacemaker() {
    let config = with(&format!("{START}\nfence = [{LEVEL}]")).unwrap();
    let resource = &config.resources[&db()];
    let (ticket, within) = (Name::new("ticket-A").unwrap(), Duration::from_secs(20));
    let settings = Pacemaker {
        ticket: ticket.clone(),
        probe: false,
        allow_empty: false,
        stop_time: None,
        within: Duration::ZERO,
    };
    assert_eq!(resource.start.as_ref().unwrap().driver.settings(), Some(&settings));
    assert_eq!(levels(&resource.plan.levels), [(Pacemaker { within, ..settings }, within)]);
    assert_eq!(config.cluster_tickets("pacemaker"), [(db(), ticket)].into());
}

#[test]
fn invalid_pacemaker_ticket_is_rejected() {
    let other = LEVEL.replace("ticket-A", "ticket-B");
    for (resources, cause) in [
        (format!("{START}\nfence = [{other}]"), "the first level of `fence` does not stop it"),
        (
            format!("{START}\nfence = [{{ driver = \"reboot\" }}]"),
            "the first level of `fence` does not stop it",
        ),
        (format!("{START}\nfence = [{LEVEL}, {other}]"), "more than one ticket"),
        (
            format!("fence = [{LEVEL}]\n[resource.web]\nlast-level-may-fail = true\nfence = [{LEVEL}]"),
            "two resources, db and web",
        ),
        ("fence = [{ driver = \"pacemaker\", within = \"8s\" }]".to_owned(), "needs `ticket` and `within`"),
    ] {
        let error = with(&resources).unwrap_err().to_string();
        assert!(error.contains(cause), "{resources}\n\n{error}");
    }
}

#[test]
fn reads_who_keeps_the_deadlines() {
    let plan = format!("fence = [{LEVEL}]");
    let roster = |text: &str| with(&format!("{plan}\n[pacemaker]\n{text}"));
    let found = roster("nodes = [\"a.example\", \"b\"]\nnode = \"b\"").unwrap().roster;
    assert_eq!((found.nodes.len(), found.here.as_str(), found.is_shared()), (2, "b", true));
    assert!(!with(&plan).unwrap().roster.is_shared());
    for (text, cause) in [
        ("nodes = [\"a b\"]", "invalid node name"),
        ("nodes = [\"a\"]\n[resource.x]\nfence = [{ driver = \"reboot\" }]", "fences only this node"),
    ] {
        let error = roster(text).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

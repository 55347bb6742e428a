use super::*;
use crate::drivers::systemd::{Systemd, UnitName};

fn with(resource: &str) -> Result<Config, ConfigError> {
    load(&format!("[resource.db]\n{resource}\nlast-level-may-fail = true\n"))
}

const LEVEL: &str = "{ driver = \"systemd\", unit = \"db.target\", within = \"8s\" }";

#[test]
fn reads_units_of_systemd() {
    let config =
        with(&format!("start = {{ unit = \"db.target\", within = \"60s\" }}\nfence = [{LEVEL}]")).unwrap();
    let resource = &config.resources[&db()];
    let unit = UnitName::new("db.target").unwrap();
    let settings = Systemd { unit, kill_is_enough: Vec::new() };
    assert_eq!(levels(&resource.plan.levels), [(settings.clone(), Duration::from_secs(8))]);
    assert!(!resource.plan.certain());
    assert!(config.uses("systemd") && !config.uses("command"));
    assert_eq!(config.unusable_programs().len(), 0, "what asks systemd is the daemon's own program");
    let start = resource.start.as_ref().unwrap();
    assert_eq!(start.driver.settings(), Some(&settings));
}

#[test]
fn reads_the_units_for_which_a_kill_is_enough() {
    let listing = |name: &str| {
        let level = LEVEL.replace(" }", &format!(", kill-is-enough = [\"{name}\"] }}"));
        with(&format!("stop = {{ unit = \"db.target\", within = \"9s\" }}\nfence = [{level}]"))
    };
    let [target, unit] = ["db.target", "db.service"].map(|name| UnitName::new(name).unwrap());
    let resource = &listing("db.service").unwrap().resources[&db()];
    let stop = resource.stop.as_ref().unwrap().driver.with_levels(&mut resource.plan.drivers());
    assert_eq!(
        stop.settings(),
        Some(&Systemd { unit: target, kill_is_enough: vec![unit] }),
        "a hook follows its level"
    );
    assert!(listing("db").unwrap_err().to_string().contains("not the name of a unit"));
}

/// Without this rule, a receipt would claim that nothing runs while systemd runs the unit.
#[test]
fn started_unit_needs_a_systemd_level() {
    let start = "start = { unit = \"db.target\", within = \"60s\" }";
    let command = "{ driver = \"command\", command = [\"/bin/true\"], within = \"1s\" }";
    for good in [LEVEL, "{ driver = \"reboot\" }", &format!("{LEVEL}, {command}")] {
        with(&format!("{start}\nfence = [{good}]")).unwrap();
    }
    let other = LEVEL.replace("db.target", "web.target");
    for bad in
        [command, &other, &format!("{command}, {{ driver = \"reboot\" }}"), &format!("{command}, {LEVEL}")]
    {
        let error = with(&format!("{start}\nfence = [{bad}]")).unwrap_err();
        let [diagnostic] = error.diagnostics() else { panic!("{error}") };
        assert!(diagnostic.cause().contains("the first level of `fence` does not stop it"), "{error}");
        assert_eq!(diagnostic.line_column().unwrap().0, 2, "{error}");
    }
    let error = with(&format!("{start}\nfence = []\nunfenced = true")).unwrap_err().to_string();
    assert!(error.contains("the first level of `fence` does not stop it"), "{error}");
}

#[test]
fn invalid_unit_is_rejected() {
    for (resource, cause, hint) in [
        (
            "fence = [{ driver = \"systemd\", within = \"8s\" }]",
            "needs `unit` and `within`",
            "sitegate-ticket@",
        ),
        (
            "fence = [{ driver = \"systemd\", unit = \"db.target\" }]",
            "needs `unit` and `within`",
            "sitegate-ticket@",
        ),
        (
            "fence = [{ driver = \"systemd\", unit = \"multi-user.target\", within = \"8s\" }]",
            "is a system unit",
            "mydb.service",
        ),
        (
            "fence = [{ driver = \"reboot\", unit = \"db.target\" }]",
            "`unit` belongs to driver \"systemd\"",
            "remove",
        ),
        (
            "fence = [{ driver = \"reboot\" }]\nstop = { within = \"1s\" }",
            "none of `command`, `unit`",
            "unit =",
        ),
        (
            "fence = [{ driver = \"reboot\" }]\nstop = { command = [\"/x\"], unit = \"a.service\", within = \"1s\" }",
            "more than one of `command`, `unit`",
            "unit =",
        ),
        (
            "fence = [{ driver = \"reboot\" }]\nstop = { unit = \"mydb\", within = \"1s\" }",
            "not the name of a unit",
            "full unit name",
        ),
    ] {
        let error = with(resource).unwrap_err();
        let found = error.diagnostics().iter().any(|diagnostic| {
            diagnostic.cause().contains(cause) && diagnostic.advice().unwrap_or_default().contains(hint)
        });
        assert!(found, "{resource}\n\n{error}");
    }
}

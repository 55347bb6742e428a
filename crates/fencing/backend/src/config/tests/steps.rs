//! Resources with several steps, and the keys `user`, `adopt` and `dns`.

use super::*;
use crate::config::Hook;
use crate::drivers::dns::Dns;

const DNS: &str =
    "dns = 'DB.example.com.', address = '192.0.2.1', server = '192.0.2.53', key-file = 'k', within = '1s'";
const UNITS: &str = "{ driver = 'systemd', unit = 'b.service', within = '2s' }, { driver = 'systemd', unit = 'a.service', within = '3s' }";

fn subjects(hook: Option<&Hook>) -> Vec<String> {
    hook.unwrap().parts().iter().map(|part| part.driver.subject()).collect()
}

#[test]
fn steps_start_in_order_and_stop_in_reverse() {
    let step = |unit| {
        format!("start = {{ unit = '{unit}', within = '5s' }}\nstop = {{ unit = '{unit}', within = '5s' }}\n")
    };
    let a = step("a.service");
    let b = step("b.service");
    let then = "[[resource.db.then]]\n";
    let text = format!(
        "[resource.db]\nfence = [[{UNITS}], {{ driver = 'reboot' }}]\n{a}{then}start = {{ {DNS} }}\n{then}{b}{then}start = {{ {} }}",
        DNS.replace("DB", "app")
    );
    let config = load(&text).unwrap();
    let resource = &config.resources[&db()];
    assert_eq!(subjects(resource.start.as_deref()), ["a.service", "DNS name db.example.com", "b.service"]);
    assert_eq!(subjects(resource.stop.as_deref()), ["b.service", "a.service"]);
    assert_eq!(resource.start.as_ref().unwrap().within, Duration::from_secs(11));
    assert_eq!(
        resource.plan.levels.iter().map(Level::name).collect::<Vec<_>>(),
        ["systemd+systemd", "reboot"]
    );
    assert_eq!(config.fenced_within(&db()), Some(Duration::from_millis(500 + 5500 + 5500)));
    let names = resource.drivers().filter_map(|driver| driver.settings::<Dns>());
    let names: Vec<_> = names.map(|dns| (dns.name.as_str(), dns.server.as_str(), dns.ttl)).collect();
    assert_eq!(names, [("db.example.com", "192.0.2.53:53", 5), ("app.example.com", "192.0.2.53:53", 5)]);
}

#[test]
fn mistakes_are_named_with_their_fix() {
    let plan = "fence = [{ driver = 'reboot' }]\n";
    let hook = |name: &str, keys: &str| format!("{plan}{name} = {{ {keys} }}");
    let dns = |old: &str, new: &str| hook("start", &DNS.replace(old, new));
    let then = "[[resource.db.then]]\nstart = { unit = 'c.service', within = '1s' }\n";
    for (resource, cause, hint) in [
        (
            format!("fence = [[{UNITS}], {{ driver = 'reboot' }}]\n{then}"),
            "c.service is started, but",
            "is a list",
        ),
        (format!("fence = [[{UNITS}, {{ driver = 'reboot' }}]]"), "cannot share a level", "of its own"),
        (format!("fence = [[{UNITS}]]"), "driver \"systemd+systemd\", can fail", "reboot"),
        ("fence = [[], { driver = 'reboot' }]".to_owned(), "1 to 16 parts", "list the drivers"),
        (format!("{plan}[[resource.db.then]]"), "has no hooks", "add `start`"),
        (format!("{plan}{}", then.repeat(16)), "limited to 16 steps", "combine"),
        (format!("{plan}start = [{{ {DNS} }}]"), "must be a table", "[[resource.NAME.then]]"),
        (hook("stop", "command = ['/x'], adopt = '/p', within = '1s'"), "only `start`", "move"),
        (hook("stop", "command = ['/x'], user = '', within = '1s'"), "invalid user", "postgres"),
        (hook("stop", "unit = 'a.service', user = 'x', within = '1s'"), "unknown key `user`", "within"),
        (hook("stop", DNS), "no `stop` hook", "remove it"),
        ("fence = [{ driver = 'dns' }]".to_owned(), "cannot fence", "`start` hook"),
        (dns("DB.example.com.", "db"), "invalid DNS name", "full name"),
        (dns("'192.0.2.1'", "[]"), "1 to 16 IP addresses", "this site's address"),
        (dns("192.0.2.1'", "192.0.2.1/24'"), "invalid IP address", "this site's address"),
        (dns("192.0.2.53", "ns:x"), "invalid server", "primary"),
        (dns("key-file = 'k'", "ttl = '5s'"), "`key-file` is required", "tsig-keygen"),
        (dns("key-file", "ttl = '1500ms', key-file"), "whole seconds", "5s"),
        (dns("address", "adress"), "unknown key", "`address`"),
    ] {
        let error = load(&format!("[resource.db]\n{resource}")).unwrap_err();
        let printed = error.to_string();
        assert!(printed.contains(cause) && printed.contains(hint), "{resource}\n\n{error}");
    }
}

#[test]
fn an_unknown_user_is_found_before_a_hook_needs_it() {
    let text = "[resource.db]\nlast-level-may-fail = true\nstart = { command = ['/bin/true'], user = 'root', within = '1s' }\n\
                fence = [{ driver = 'command', command = ['/bin/true'], user = 'no such user', within = '1s' }]";
    let unusable = load(text).unwrap().unusable_programs();
    let [(_, error)] = &unusable[..] else { panic!("{unusable:?}") };
    assert!(error.to_string().contains("\"no such user\" does not exist"), "{error}");
}

#[test]
fn a_broken_hook_makes_a_site_unready_and_a_broken_level_does_not() {
    let why = |start: &str, level: &str| {
        let text = format!(
            "[resource.db]\nlast-level-may-fail = true\nstart = {{ command = ['{start}'], within = '1s' }}\n\
             fence = [{{ driver = 'command', command = ['{level}'], within = '1s' }}]"
        );
        load(&text).unwrap().resources.values().next().unwrap().why_unready()
    };
    assert!(why("/nonexistent", "/bin/true").unwrap().contains("/nonexistent"));
    assert_eq!(why("/bin/true", "/nonexistent"), None);
}

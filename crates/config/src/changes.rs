//! What differs between two configurations of a member, key by key.

use std::collections::BTreeSet;
use std::path::PathBuf;

use sitegate_host::reload::{Changes, list, period};

use super::formation::Formation;
use super::local::{Check, Hook, Local, LocalTicket, Notify, TlsFiles, Webhook};
use super::terms::{GrantedTwice, Terms};

/// Records the differences of `formation.toml`.
pub fn compare_formations(changes: &mut Changes, old: &Formation, new: &Formation) {
    let top = |field| ["", "", field];
    changes.compare(top("formation"), &old.name, &new.name, ToString::to_string);
    changes.compare(top("heartbeat"), &old.heartbeat, &new.heartbeat, period);
    changes.compare(top("max-clock-drift"), &old.max_clock_drift, &new.max_clock_drift, ToString::to_string);
    changes.compare(top("rtt-max"), &old.rtt_max, &new.rtt_max, period);
    changes.compare(top("recovery-wait"), &old.recovery_wait, &new.recovery_wait, period);
    changes.compare(top("trust-disk"), &old.trust_disk, &new.trust_disk, bool::to_string);
    for member in &new.members {
        let before = old.member(&member.name).map_or(&[][..], |before| &before.addresses);
        changes
            .compare(["member", member.name.as_str(), "address"], before, &member.addresses, |all| list(all));
    }
    let summary = |terms: &Terms| {
        format!("expire {}, acquire-after {}", period(&terms.expire), period(&terms.acquire_after))
    };
    for name in old.tickets.keys().chain(new.tickets.keys()).collect::<BTreeSet<_>>() {
        match (old.tickets.get(name), new.tickets.get(name)) {
            (Some(old), Some(new)) => compare_terms(changes, name.as_str(), old, new),
            (old, new) => {
                changes.add(
                    ["ticket", name.as_str(), ""],
                    old.map(|t| summary(t)),
                    new.map(|t| summary(t)),
                    None,
                );
            }
        }
    }
}

fn compare_terms(changes: &mut Changes, name: &str, old: &Terms, new: &Terms) {
    let key = |field| ["ticket", name, field];
    changes.compare(key("expire"), &old.expire, &new.expire, period);
    changes.compare(key("acquire-after"), &old.acquire_after, &new.acquire_after, period);
    changes.compare(key("takeover"), &old.takeover, &new.takeover, ToString::to_string);
    changes.compare(key("order"), &old.order, &new.order, |sites| list(sites));
    changes.compare(key("without-quorum"), &old.without_quorum, &new.without_quorum, ToString::to_string);
    changes.compare(key("failback"), &old.failback, &new.failback, bool::to_string);
    changes.compare(key("takeover-limit"), &old.takeover_limit, &new.takeover_limit, ToString::to_string);
    changes.compare(key("never"), &old.never, &new.never, |sites| list(sites));
    changes.compare(key("conditions"), &old.prerequisites, &new.prerequisites, |all| list(all));
    changes.compare(key("with"), &old.needs.with, &new.needs.with, |leader| list(leader));
    changes.compare(key("after"), &old.needs.after, &new.needs.after, |all| list(all));
    changes.compare(key("mode"), &old.manual, &new.manual, |manual| {
        match manual {
            None => "automatic",
            Some(GrantedTwice::Fence) => "manual, fence if granted twice",
            Some(GrantedTwice::Alarm) => "manual, alarm if granted twice",
        }
        .to_owned()
    });
}

/// Records the differences of `[tls]` in `member.toml`.
pub fn compare_tls(changes: &mut Changes, old: &TlsFiles, new: &TlsFiles) {
    let (key, path) = (|field| ["tls", "", field], |path: &PathBuf| path.display().to_string());
    changes.compare(key("ca"), &old.ca, &new.ca, path);
    changes.compare(key("cert"), &old.cert, &new.cert, path);
    changes.compare(key("key"), &old.key, &new.key, path);
    changes.compare(key("crl"), &old.crl, &new.crl, |crl| list(crl.iter().map(path)));
    changes.compare(key("strict-expiry"), &old.strict_expiry, &new.strict_expiry, bool::to_string);
}

/// Records the differences of the hooks in `member.toml`. Their arguments may hold passwords and are not shown.
pub fn compare_hooks(changes: &mut Changes, old: &Local, new: &Local) {
    let hook = |hook: &Hook| format!("{} within {}", hook.command[0], period(&hook.within));
    let check = |c: &Check| format!("{} every {} ({} failures)", hook(&c.hook), period(&c.every), c.failures);
    let before_acquire = |ticket: Option<&LocalTicket>| ticket.and_then(|t| t.before_acquire.clone());
    let checks = |ticket: Option<&LocalTicket>| ticket.map(|t| t.checks.clone()).unwrap_or_default();
    for name in old.tickets.keys().chain(new.tickets.keys()).collect::<BTreeSet<_>>() {
        let (old, new) = (old.tickets.get(name), new.tickets.get(name));
        let key = |field| ["ticket", name.as_str(), field];
        changes.compare(key("before-acquire"), &before_acquire(old), &before_acquire(new), |h| {
            list(h.iter().map(hook))
        });
        changes.compare(key("check"), &checks(old), &checks(new), |all| list(all.iter().map(check)));
        let [old, new] = [old, new].map(|ticket| ticket.map(|ticket| ticket.check_hold));
        changes.compare(key("check-hold"), &old, &new, |hold| {
            hold.as_ref().map_or("default".to_owned(), period)
        });
    }
}

/// Records the differences of `[notify]` in `member.toml`. Arguments, and the path of a URL, may be secret and are not shown.
pub fn compare_notify(changes: &mut Changes, old: &Notify, new: &Notify) {
    type File = fn(&Webhook) -> &Option<PathBuf>;
    let key = |field| ["notify", "", field];
    changes
        .compare(key("command"), &old.command, &new.command, |it| list(it.iter().map(|command| &command[0])));
    changes.compare(key("within"), &old.within, &new.within, period);
    let webhooks = [old, new].map(|notify| notify.webhook.as_ref());
    let [old, new] = webhooks.map(|webhook| webhook.map(|webhook| &webhook.target));
    changes.compare(key("webhook"), &old, &new, |target| list(target));
    let [old, new] = webhooks.map(|webhook| webhook.is_some_and(|webhook| webhook.allow_http));
    changes.compare(key("allow-http"), &old, &new, bool::to_string);
    let files: [(&str, File); 3] =
        [("ca", |it| &it.ca), ("token-file", |it| &it.token_file), ("headers-file", |it| &it.headers_file)];
    for (field, file) in files {
        let [old, new] = webhooks.map(|webhook| file(webhook?).as_ref());
        changes.compare(key(field), &old, &new, |path| list(path.map(|path| path.display())));
    }
}

//! The keys of `formation.toml` and `member.toml`.

use std::path::PathBuf;

use sitegate_host::key;
use sitegate_host::keys::Table;
use sitegate_host::keys::Trait::{Restart, Secret};
use sitegate_host::reload::{list, period};

use crate::formation::Formation;
use crate::local::{Check, Hook, Local, LocalTicket, Notify, TlsFiles, Webhook};
use crate::member::Member;
use crate::terms::{GrantedTwice, Terms};

/// The top of `formation.toml`.
pub const FORMATION: Table<Formation> = Table {
    name: "",
    keys: &[
        key!(
            "formation",
            "required",
            "The formation's name, which also appears in certificates.",
            [Restart],
            it => it.name
        ),
        key!("heartbeat", "`\"1s\"`",
            "Interval between heartbeats, 50ms to 1m. One heartbeat renews all of a site's tickets.",
            [], it => it.heartbeat => period),
        key!("rtt-max", "`\"250ms\"`",
            "Longest healthy round trip, 1ms to 10s. It paces retries and timeouts; safety does not depend on it.",
            [], it => it.rtt_max => period),
        key!("max-clock-drift", "`\"1000ppm\"`",
            "Largest error in any clock's rate, 1 to 100000 ppm. **Safety depends on it.**",
            [], it => it.max_clock_drift => ToString::to_string),
        key!("recovery-wait", "the longest (`expire` + `acquire-after`)·(1+[drift](#timing))",
            "How long a rebooted member waits for peers before it trusts its own store. The default is also the minimum; it \
            is `\"10s\"` with only manual tickets and `\"2m\"` with none.",
            [], it => it.recovery_wait => period),
        key!("trust-disk", "`true`",
            "If `false`, a rebooted member waits for its peers indefinitely.",
            [], it => it.trust_disk => ToString::to_string),
    ],
};

fn objective(ms: Option<u64>) -> String {
    ms.map_or("none".to_owned(), |ms| period(&std::time::Duration::from_millis(ms)))
}

/// `[[member]]`.
pub const MEMBER: Table<Member> = Table {
    name: "member",
    keys: &[
        key!("id", "required", "1 to 255. Tokens contain it, so never change or reuse it.", []),
        key!("name", "required", "The name in the member's certificate.", []),
        key!("role", "required", "`\"site\"` or `\"arbitrator\"`.", []),
        key!("address", "required", "A list of addresses, tried in order.", [], it => it.addresses => |all| list(all)),
    ],
};

/// `[ticket.NAME]` and `[ticket-defaults]` of `formation.toml`.
pub const TICKET: Table<Terms> = Table {
    name: "ticket",
    keys: &[
        key!("expire", "`\"1m\"`",
            "The lease: how long the holder keeps the ticket without quorum. Up to 24h.",
            [], it => it.expire => period),
        key!("acquire-after", "required",
            "How much longer other sites wait while the holder fences. Up to 24h.",
            [], it => it.acquire_after => period),
        key!("takeover", "`\"timed\"`",
            "`\"confirmed\"` waits for a receipt or `attest-dead`.",
            [], it => it.takeover => ToString::to_string),
        key!("without-quorum", "`\"stop\"`",
            "What a holder does without a quorum: `\"stop\"`, [`\"run-if-alone\"`](#running-alone), or `\"run\"`.",
            [], it => it.without_quorum => ToString::to_string),
        key!("order", "all sites by id",
            "Takeover order, after the site named in the last grant or move. Unlisted sites come last.",
            [], it => it.order => |all| list(all)),
        key!("failback", "`false`",
            "Move the ticket back when the preferred site can take it and its followers again, and the holder can prove its stop.",
            [], it => it.failback => ToString::to_string),
        key!("never", "none", "Sites that may not hold the ticket.", [], it => it.never => |all| list(all)),
        key!("only", "none",
            "In place of `never`: the one site that may hold the ticket, also after sites are added.",
            [], it => it.only => |all| list(all)),
        key!("prerequisites", "none",
            "[Conditions](#prerequisites) on attributes.",
            [], it => it.prerequisites => |all| list(all)),
        key!("max-lag", "none",
            "[Watch the replication](drbd.md#how-it-works): a standby whose copy is older than this takes over only when forced. \
            From 5s to 720h.",
            [], it => it.max_lag => |it| it.as_ref().map_or("none".to_owned(), period)),
        key!("rto", "none",
            "The group's [recovery time objective](audit.md#set-objectives). It changes no timer.",
            [], it => it.objectives.rto_ms => |it| objective(*it)),
        key!("rpo", "none",
            "The group's recovery point objective. `\"0s\"` allows no loss.",
            [], it => it.objectives.rpo_ms => |it| objective(*it)),
        key!("with", "none",
            "Hold this ticket only at the site that holds that one. See [Dependencies](dependencies.md). Not in \
            `[ticket-defaults]`.",
            [], it => it.needs.with => |all| list(all)),
        key!("critical", "`false`",
            "With `with`: if this ticket stays down, [move its group](dependencies.md#critical-followers) once.",
            [], it => it.needs.is_critical => ToString::to_string),
        key!("after", "none",
            "Start this ticket only once these have started, at any site. Not in `[ticket-defaults]`.",
            [], it => it.needs.after => |all| list(all)),
        key!("takeover-limit", "`3`",
            "How many failovers in a row the ticket may make. See [Repeated failovers](#repeated-failovers).",
            [], it => it.takeover_limit => ToString::to_string),
        key!("manual", "`false`",
            "Make it a [manual ticket](operations.md#run-without-an-arbitrator). Of the keys above, only `prerequisites` \
            applies.",
            [], it => it.manual.is_some() => ToString::to_string),
        key!("granted-twice", "`\"fence\"`",
            "If two sites hold a manual ticket, the earlier holder fences. `\"alarm\"` only warns.",
            [], it => it.manual == Some(GrantedTwice::Alarm) => |it| if *it { "alarm" } else { "fence" }.to_owned()),
    ],
};

/// The top of `member.toml`.
pub const LOCAL: Table<Local> = Table {
    name: "",
    keys: &[
        key!("name", "required", "This host's name in the formation.", [Restart], it => it.name),
        key!(
            "state-dir",
            "`\"/var/lib/sitegate\"`",
            "Store and journal. Must be on a durable disk.",
            [Restart],
            it => it.state_dir
        ),
        key!(
            "runtime-dir",
            "`\"/run/sitegate\"`",
            "Must survive a restart of the daemon, but not a reboot.",
            [Restart],
            it => it.runtime_dir
        ),
        key!("socket", "`sitegate.sock` in `runtime-dir`", "The local API.", [Restart], it => it.socket),
        key!(
            "socket-group",
            "the daemon's group",
            "At a site, a group whose users may run every command: a name in `/etc/group`, or a number in quotes. If it does \
            not exist, the daemon logs an error and starts anyway.",
            [Restart],
            it => it.socket_group
        ),
        key!(
            "booth-addresses",
            "as in booth.conf",
            "The addresses by which [booth's commands](from-booth.md#booths-commands) and `export booth` name the sites: `{ paris = \"10.0.0.21\" }`.",
            [],
            it => it.booth_addresses
        ),
        key!(
            "fence-socket",
            "`\"/run/sitegate-fenced/fenced.sock\"`",
            "The fence daemon's socket.",
            [Restart],
            it => it.fence_socket
        ),
        key!(
            "listen",
            "all addresses, on the port of the member's first `address`",
            "A list of `IP:port`. The host must have one of them; the others are served when they come up.",
            [Restart],
            it => it.listen
        ),
        key!(
            "health-listen",
            "none",
            "At a site, one or more `IP:port` for the [health check of load balancers](clients.md#health-check).",
            []
        ),
    ],
};

/// `[[attribute-writer]]`.
pub const ATTRIBUTE_WRITER: Table<()> = Table {
    name: "attribute-writer",
    keys: &[
        key!(
            "user",
            "required",
            "A name in `/etc/passwd`, or a number in quotes. A user that does not exist is a warning.",
            []
        ),
        key!("ticket", "required", "The ticket.", []),
    ],
};

/// `[tls]`.
pub const TLS: Table<TlsFiles> = Table {
    name: "tls",
    keys: &[
        key!("ca", "required",
            "The CA certificate, or two while you replace the CA.",
            [], it => it.ca => |it| paths([it])),
        key!("cert", "required", "This member's certificate.", [], it => it.cert => |it| paths([it])),
        key!("key", "required",
            "Its key. One that others can read or the group can write is refused.",
            [], it => it.key => |it| paths([it])),
        key!("crl", "none", "The revocation list. It must be signed by the CA.", [], it => it.crl => |it| paths(it)),
        key!("strict-expiry", "`false`",
            "Refuse members whose certificates have expired.",
            [], it => it.strict_expiry => ToString::to_string),
    ],
};

/// `[notify]`.
pub const NOTIFY: Table<Notify> = Table {
    name: "notify",
    keys: &[
        key!("command", "none",
            "The program that gets each event.",
            [Secret], it => it.command => |it| list(it.iter().map(|command| &command[0]))),
        key!("webhook", "none",
            "The URL to post each event to.",
            [Secret], it => it.webhook.as_ref().map(|it| &it.target) => |it| list(it)),
        key!(
            "webhook-file",
            "none",
            "A file with the URL, in place of `webhook`, for a URL that is a secret.",
            []
        ),
        key!("events", "`\"all\"`",
            "`\"incidents\"` sends [one message per incident](monitoring.md#one-message-per-incident), and one at its end.",
            [], it => it.events => ToString::to_string),
        key!("format", "`\"json\"`",
            "The [body](monitoring.md#the-webhook) for the webhook: `\"json\"`, `\"slack\"`, `\"teams\"` or `\"google-chat\"`.",
            [], it => it.webhook.as_ref().map(|it| it.format).unwrap_or_default() => ToString::to_string),
        key!("token-file", "none",
            "A file with a token, sent as `Authorization: Bearer TOKEN`.",
            [], it => file(it, |webhook| &webhook.token_file) => |it| paths(*it)),
        key!("headers-file", "none",
            "A file with one `Name: value` per line.",
            [], it => file(it, |webhook| &webhook.headers_file) => |it| paths(*it)),
        key!("ca", "the system's CAs",
            "A PEM file with the CAs to trust for the webhook.",
            [], it => file(it, |webhook| &webhook.ca) => |it| paths(*it)),
        key!("allow-http", "`false`",
            "Allows `http://` to other hosts. Loopback is always allowed.",
            [], it => it.webhook.as_ref().is_some_and(|it| it.allow_http) => ToString::to_string),
        key!("within", "`\"10s\"`", "Time limit for one attempt, up to 30s.", [], it => it.within => period),
    ],
};

/// `[ticket.NAME]` of `member.toml`, which may be missing.
pub const CHECKS: Table<Option<LocalTicket>> = Table {
    name: "ticket",
    keys: &[
        key!("before-acquire", "none",
            "Must exit with 0 before the site acquires the ticket. A [dry run](cli.md#dry-runs) runs it too, so it must not \
            change anything.",
            [Secret], it => it.as_ref().and_then(|it| it.before_acquire.as_ref()) => |it| list(it.map(hook))),
        key!("check", "none",
            "Health check, which runs once `start` has succeeded. The ticket is [starting](#slow-starts) until it first passes.",
            [Secret], it => it.as_ref().map_or(&[][..], |it| &it.checks) => |all| list(all.iter().map(check))),
        key!("in-sync", "none",
            "With `max-lag`, the holder runs this to ask [whether the standby is current](drbd.md#other-replication). It takes \
            neither `every` nor `failures`.",
            [Secret], it => it.as_ref().and_then(|it| it.in_sync.as_ref()) => |it| list(it.map(hook))),
        key!(
            "command",
            "required",
            "The program. For `before-acquire` it may be a directory, whose files run in name order until one fails; dot \
            files are skipped.",
            [Secret]
        ),
        key!("user", "the daemon's", "The user that the program runs as: a name, or an id in quotes.", []),
        key!("within", "`\"10s\"`; `\"5s\"` for `check`", "Time limit, up to 1h.", []),
        key!(
            "every",
            "none; `\"10s\"` for `check`",
            "Interval while the ticket is held, from `within` up to 1h.",
            []
        ),
        key!(
            "failures",
            "`3`",
            "Consecutive failures before the site hands the ticket over. If no site can take it, or the ticket is paused, the \
            resources restart here. With `every` in `before-acquire`, they stay stopped until that check passes or another \
            site can take the ticket.",
            []
        ),
        key!("check-hold", "`\"10m\"`",
            "A key of the ticket: how long the site then [holds back](#after-a-failed-start-or-check) at most. Up to 720h.",
            [], it => it.as_ref().map(|it| it.check_hold) => |it| it.as_ref().map_or("default".to_owned(), period)),
        key!("stop-delay", "none",
            "A key of the ticket: how long a planned stop [waits for load balancers](clients.md#planned-stops). Up to 10m.",
            [], it => it.as_ref().and_then(|it| it.stop_delay) => |it| it.as_ref().map_or("none".to_owned(), period)),
    ],
};

fn paths<'a>(paths: impl IntoIterator<Item = &'a PathBuf>) -> String {
    list(paths.into_iter().map(|path| path.display()))
}

fn file(notify: &Notify, of: fn(&Webhook) -> &Option<PathBuf>) -> Option<&PathBuf> {
    of(notify.webhook.as_ref()?).as_ref()
}

/// Describes a hook without its arguments, which may hold passwords.
fn hook(hook: &Hook) -> String {
    format!("{} within {}", hook.command[0], period(&hook.within))
}

fn check(check: &Check) -> String {
    format!("{} every {} ({} failures)", hook(&check.hook), period(&check.every), check.failures)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::terms::TermsEntry;

    #[test]
    fn every_key_of_a_ticket_has_a_row() {
        let error = toml::from_str::<TermsEntry>("unknown = 1").unwrap_err();
        let parsed: BTreeSet<_> = error.message().split('`').skip(3).step_by(2).collect();
        assert_eq!(parsed, TICKET.rows().iter().map(|row| row.name).collect());
    }
}

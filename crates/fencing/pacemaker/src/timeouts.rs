//! The slowest start in a cluster, by the timeouts in the CIB. Where the configuration is ambiguous, the longest one counts.

use std::time::Duration;

use jiff::{Span, SpanRelativeTo};
use roxmltree::Node;

use crate::index::{Index, children, is_true};
use crate::service::Chain;

/// The timeout of an operation that has none, or an invalid one.
const DEFAULT: Duration = Duration::from_secs(20);
/// The longest timeout, since Pacemaker keeps it in an `int` of milliseconds.
const LONGEST: Duration = Duration::from_millis(i32::MAX as u64);

/// The longest single start or promotion that exceeds the default. No stop begins while it runs. A fence device starts at once,
/// whatever its timeout.
pub(crate) fn slow_start(index: &Index<'_, '_>) -> Chain {
    let times =
        index.all("primitive").filter(|(_, it)| !index.is_fence_device(*it)).map(|(id, primitive)| {
            let promotion = index.is_promotable(primitive).then(|| timeout(index, primitive, "promote"));
            (timeout(index, primitive, "start").max(promotion.unwrap_or_default()), id)
        });
    times.filter(|(time, _)| *time > DEFAULT).max().map(|(time, id)| (time, id.to_owned()))
}

/// The timeout of a primitive's action. The precedence is that of `pcmk__unpack_action_meta`: the operation, its
/// meta attributes, then `op_defaults`. A primitive's operation replaces its template's.
fn timeout<'a, 'input>(index: &Index<'a, 'input>, primitive: Node<'a, 'input>, action: &str) -> Duration {
    let operations = |resource| -> Vec<Node<'a, 'input>> {
        let all = index.resolved(resource, "operations").flat_map(|all| children(all, "op"));
        all.filter(|op| op.attribute("name") == Some(action)).collect()
    };
    let mut configured = operations(primitive);
    if configured.is_empty() {
        configured.extend(index.template(primitive).into_iter().flat_map(operations));
    }
    let default = default_timeout(index, action);
    let of_operation = |op: Node<'a, 'input>| match op.attribute("timeout") {
        _ if !op.attribute("enabled").is_none_or(is_true) => default,
        Some(text) => duration(text),
        None => longest(index, op, action, default),
    };
    configured.into_iter().map(of_operation).max().unwrap_or(default)
}

fn default_timeout(index: &Index<'_, '_>, action: &str) -> Duration {
    children(index.configuration, "op_defaults")
        .next()
        .map_or(DEFAULT, |defaults| longest(index, defaults, action, DEFAULT))
}

/// The longest `timeout` among the meta attributes of `parent` that may apply to `action`. `fallback` counts
/// unless one applies for certain.
fn longest<'a, 'input>(
    index: &Index<'a, 'input>,
    parent: Node<'a, 'input>,
    action: &str,
    fallback: Duration,
) -> Duration {
    let mut longest = Duration::ZERO;
    let mut certain = false;
    for set in index.resolved(parent, "meta_attributes") {
        let applies = index.resolved(set, "rule").next().map_or(Some(true), |rule| applies(rule, action));
        for text in index.values(set, "timeout").filter(|_| applies != Some(false)) {
            longest = longest.max(duration(text));
            certain |= applies.is_some();
        }
    }
    if certain { longest } else { longest.max(fallback) }
}

/// Whether a rule holds for `action`. `None` if that depends on more than the action's name.
fn applies(rule: Node<'_, '_>, action: &str) -> Option<bool> {
    let holds = |node: Node<'_, '_>| {
        node.has_tag_name("op_expression").then(|| node.attribute("name") == Some(action))
    };
    let conditions: Vec<_> = rule.children().filter(Node::is_element).map(holds).collect();
    let decisive = rule.attribute("boolean-op") == Some("or");
    if conditions.contains(&Some(decisive)) {
        Some(decisive)
    } else {
        (!conditions.contains(&None)).then_some(!decisive)
    }
}

/// A timeout as `crm_get_msec` reads it: a whole number, and a unit of which only the beginning matters.
///
/// pcs also accepts ISO 8601, for which Pacemaker 2.1.5 and 3.0.0 use the default. The longer of the two
/// readings counts.
fn duration(text: &str) -> Duration {
    let text = text.trim().trim_start_matches('+').to_ascii_lowercase();
    if let Some(span) = text.starts_with('p').then(|| text.parse::<Span>().ok()).flatten() {
        // Only months and years fail here.
        let time = span.to_duration(SpanRelativeTo::days_are_24_hours());
        return time.map_or(LONGEST, |time| time.unsigned_abs().clamp(DEFAULT, LONGEST));
    }
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let unit = text.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.').trim_start();
    let micros = match unit.as_bytes() {
        _ if digits == 0 => 0,
        [b'u', b's', ..] => 1,
        [b'm', b's', ..] => 1_000,
        [] | [b's', ..] => 1_000_000,
        [b'm', ..] => 60_000_000,
        [b'h', ..] => 3_600_000_000,
        _ => 0,
    };
    match text[..digits].parse().unwrap_or(u64::MAX).saturating_mul(micros) {
        0 => DEFAULT,
        micros => Duration::from_micros(micros).min(LONGEST),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::configuration;

    /// The seconds for the slowest start.
    fn seconds(resources: &str, more: &str) -> u64 {
        let text = format!("<configuration><resources>{resources}</resources>{more}</configuration>");
        configuration(&text, slow_start).map_or(20, |(time, _)| time.as_secs())
    }

    const OPS: &str =
        "<operations id='ops'><op name='start' timeout='90'/><op name='promote' timeout='7'/></operations>";

    #[test]
    fn start_timeout_is_found_in_every_location() {
        let defaults = |rule| {
            format!(
                "<op_defaults><meta_attributes>{rule}<nvpair id='n' name='timeout' value='600'/></meta_attributes></op_defaults>"
            )
        };
        let bare = "<primitive id='x'/>";
        let all = defaults("");
        assert_eq!(seconds(bare, ""), 20);
        assert_eq!(seconds(bare, &all), 600);
        assert_eq!(seconds(bare, &defaults("<rule><op_expression name='monitor'/></rule>")), 20);
        assert_eq!(seconds(bare, &defaults("<rule><op_expression name='start'/></rule>")), 600);
        assert_eq!(seconds(bare, &defaults("<rule><rsc_expression class='ocf'/></rule>")), 600);
        assert_eq!(seconds(&format!("<primitive id='x'>{OPS}</primitive>"), &all), 90);
        assert_eq!(
            seconds(&format!("<template id='t'>{OPS}</template><primitive id='x' template='t'/>"), ""),
            90
        );
        assert_eq!(
            seconds(
                &format!(
                    "<primitive id='y'>{OPS}</primitive><primitive id='x'><operations id-ref='ops'/></primitive>"
                ),
                ""
            ),
            90
        );
        assert_eq!(seconds("<primitive id='x' class='stonith'/>", &all), 20);
        let meta = "<primitive id='x'><operations><op name='start'><meta_attributes><nvpair id-ref='v' name='timeout'/></meta_attributes></op></operations></primitive>";
        assert_eq!(seconds(meta, "<nvpair id='v' name='other' value='2min'/>"), 120);
    }

    #[test]
    fn reads_times_as_pacemaker_does() {
        let plain = [
            ("30", 30),
            ("4s", 4),
            ("2min", 120),
            ("1H", 3600),
            ("3000ms", 3),
            (" 2.5 minutes", 120),
            ("0", 20),
            ("soon", 20),
            ("5d", 20),
        ];
        let extreme = [
            ("PT10M", 600),
            ("P1D", 86_400),
            ("PT5S", 20),
            ("P1Y", 2_147_483),
            ("99999999999999999999h", 2_147_483),
        ];
        for (text, seconds) in plain.into_iter().chain(extreme) {
            assert_eq!(duration(text).as_secs(), seconds, "{text}");
        }
    }
}

//! How long Pacemaker may take to start or stop a resource, by the timeouts in the CIB. Where the configuration is
//! ambiguous, the longest one counts.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::{Span, SpanRelativeTo};
use roxmltree::Node;

use crate::constraints::Gated;
use crate::gates::GatedState;
use crate::index::{Index, children, is_true};

/// The timeout of an operation that has none, or an invalid one.
const DEFAULT: Duration = Duration::from_secs(20);
/// The longest timeout, since Pacemaker keeps it in an `int` of milliseconds.
const LONGEST: Duration = Duration::from_millis(i32::MAX as u64);

/// The stop time of each primitive or bundle, by its id. Each time includes the resources that have to stop
/// first.
#[derive(Debug)]
pub(crate) struct Timeouts {
    stop: BTreeMap<String, Duration>,
    demote: BTreeMap<String, Duration>,
    /// Includes the promotion, and the resources that have to start first.
    start: BTreeMap<String, Duration>,
    /// The longest single start or promotion that exceeds the default. No stop begins while it runs.
    pub(crate) slow_start: Option<(Duration, String)>,
}

impl Timeouts {
    pub(crate) fn new(index: &Index<'_, '_>) -> Self {
        let mut stop = BTreeMap::new();
        let mut demote = BTreeMap::new();
        let (mut start, mut slow_start) = (BTreeMap::new(), None);
        for (id, primitive) in index.all("primitive") {
            let of_role = |action| {
                if index.is_promotable(primitive) {
                    timeout(index, primitive, action)
                } else {
                    Duration::ZERO
                }
            };
            let (demotion, promotion, starting) =
                (of_role("demote"), of_role("promote"), timeout(index, primitive, "start"));
            start.insert(id, starting + promotion);
            slow_start =
                slow_start.max(Some((starting.max(promotion), id)).filter(|(time, _)| *time > DEFAULT));
            demote.insert(id, demotion);
            stop.insert(id, demotion + timeout(index, primitive, "stop"));
        }
        // A container has no operations of its own.
        stop.extend(index.all("bundle").map(|(id, _)| (id, default_timeout(index, "stop"))));
        let order = order(index);
        let reversed = Vec::from_iter(order.iter().map(|(first, then)| (*then, *first)));
        Self {
            stop: chained(&stop, &order),
            demote: chained(&demote, &order),
            start: chained(&start, &reversed),
            slow_start: slow_start.map(|(time, id)| (time, id.to_owned())),
        }
    }

    /// The resource that takes longest when the ticket is granted.
    pub(crate) fn slowest_start<'g>(&self, gated: &'g Gated) -> Option<(Duration, &'g str)> {
        gated.gates.primitives.keys().filter_map(|id| Some((*self.start.get(id)?, id.as_str()))).max()
    }

    /// The resource that takes longest when the ticket is lost.
    pub(crate) fn slowest<'g>(&self, Gated { gates, constraints }: &'g Gated) -> Option<(Duration, &'g str)> {
        let demotes = constraints.iter().all(|constraint| constraint.loss_policy == "demote");
        let bundles = gates.bundles.iter().map(|id| (id, &GatedState::Running));
        let times = gates.primitives.iter().chain(bundles).filter_map(|(id, gate)| {
            let times = if demotes && *gate == GatedState::Promoted { &self.demote } else { &self.stop };
            Some((*times.get(id)?, id.as_str()))
        });
        times.max()
    }
}

/// Pairs of resources of which the second has to stop before the first: by groups, bundles and order
/// constraints.
fn order<'a>(index: &Index<'a, '_>) -> Vec<(&'a str, &'a str)> {
    let members = |id: &'a str| -> Vec<&'a str> {
        let bundle = index.get("bundle", id).map(|_| id);
        index.primitives(id).iter().filter_map(|node| node.attribute("id")).chain(bundle).collect()
    };
    let mut sequences: Vec<Vec<Vec<&str>>> = Vec::new();
    for (id, group) in index.all("group") {
        if index.meta(group, "ordered").all(is_true) {
            sequences.push(members(id).into_iter().map(|id| vec![id]).collect());
        }
    }
    sequences.extend(index.all("bundle").map(|(id, _)| vec![vec![id], members(id)]));
    for constraint in
        index.constraints("rsc_order").filter(|node| node.attribute("symmetrical").is_none_or(is_true))
    {
        let mut steps: Vec<_> =
            ["first", "then"].iter().filter_map(|end| constraint.attribute(*end)).map(members).collect();
        for set in index.resolved(constraint, "resource_set") {
            let each = set.children().filter_map(|node| node.attribute("id")).map(members);
            if set.attribute("sequential").is_none_or(is_true) {
                steps.extend(each);
            } else {
                steps.push(each.flatten().collect());
            }
        }
        sequences.push(steps);
    }
    let mut pairs = Vec::new();
    for steps in sequences.iter().flat_map(|sequence| sequence.windows(2)) {
        pairs.extend(steps[0].iter().flat_map(|first| steps[1].iter().map(move |then| (*first, *then))));
    }
    pairs.retain(|(first, then)| first != then);
    pairs
}

/// Adds to each time the longest chain that has to stop first. A cycle, which Pacemaker cannot execute
/// either, adds nothing.
fn chained(own: &BTreeMap<&str, Duration>, order: &[(&str, &str)]) -> BTreeMap<String, Duration> {
    let mut waits_for = BTreeMap::<&str, usize>::new();
    let mut holds_up = BTreeMap::<&str, Vec<&str>>::new();
    for (first, then) in
        order.iter().filter(|(first, then)| own.contains_key(first) && own.contains_key(then))
    {
        *waits_for.entry(first).or_default() += 1;
        holds_up.entry(then).or_default().push(first);
    }
    let mut total = own.clone();
    let mut done: Vec<&str> = own.keys().copied().filter(|id| !waits_for.contains_key(id)).collect();
    while let Some(then) = done.pop() {
        for first in holds_up.remove(then).unwrap_or_default() {
            total.insert(first, total[first].max(own[first] + total[then]));
            let left = waits_for.entry(first).or_insert(1);
            *left -= 1;
            done.extend((*left == 0).then_some(first));
        }
    }
    total.into_iter().map(|(id, time)| (id.to_owned(), time)).collect()
}

/// The stop timeout of a primitive. The precedence is that of `pcmk__unpack_action_meta`: the operation, its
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
    use crate::constraints::gated;
    use crate::fixture::configuration;

    /// Seconds for ticket T, whose constraint names `x` and has the attributes `ticket`.
    fn seconds(resources: &str, ticket: &str, more: &str) -> u64 {
        let text = format!(
            "<configuration><resources>{resources}</resources><constraints><rsc_ticket ticket='T' rsc='x' {ticket}/></constraints>{more}</configuration>"
        );
        configuration(&text, |index| Timeouts::new(index).slowest(&gated(index)["T"]).unwrap().0.as_secs())
    }

    const OPS: &str =
        "<operations id='ops'><op name='stop' timeout='90'/><op name='demote' timeout='7'/></operations>";

    #[test]
    fn stop_timeout_is_found_in_every_location() {
        let defaults = |rule| {
            format!(
                "<op_defaults><meta_attributes>{rule}<nvpair id='n' name='timeout' value='600'/></meta_attributes></op_defaults>"
            )
        };
        let bare = "<primitive id='x'/>";
        let all = defaults("");
        assert_eq!(seconds(bare, "", ""), 20);
        assert_eq!(seconds(bare, "", &all), 600);
        assert_eq!(seconds(bare, "", &defaults("<rule><op_expression name='monitor'/></rule>")), 20);
        assert_eq!(seconds(bare, "", &defaults("<rule><op_expression name='stop'/></rule>")), 600);
        assert_eq!(seconds(bare, "", &defaults("<rule><rsc_expression class='ocf'/></rule>")), 600);
        assert_eq!(seconds(&format!("<primitive id='x'>{OPS}</primitive>"), "", &all), 90);
        assert_eq!(
            seconds(&format!("<template id='t'>{OPS}</template><primitive id='x' template='t'/>"), "", ""),
            90
        );
        assert_eq!(
            seconds(
                &format!(
                    "<primitive id='y'>{OPS}</primitive><primitive id='x'><operations id-ref='ops'/></primitive>"
                ),
                "",
                ""
            ),
            90
        );
        let meta = "<primitive id='x'><operations><op name='stop'><meta_attributes><nvpair id-ref='v' name='timeout'/></meta_attributes></op></operations></primitive>";
        assert_eq!(seconds(meta, "", "<nvpair id='v' name='other' value='2min'/>"), 120);
    }

    #[test]
    fn sequential_stop_timeouts_add_up() {
        let slow = format!("<primitive id='a'>{OPS}</primitive>");
        assert_eq!(seconds(&format!("<group id='x'>{slow}<primitive id='b'/></group>"), "", ""), 110);
        assert_eq!(
            seconds(&format!("<group id='g'><primitive id='b'/><primitive id='x'/>{slow}</group>"), "", ""),
            110
        );
        assert_eq!(seconds(&format!("<bundle id='x'><podman/>{slow}</bundle>"), "", ""), 110);
        let clone = format!(
            "<clone id='x'><meta_attributes><nvpair name='promotable' value='true'/></meta_attributes>{slow}</clone>"
        );
        assert_eq!(seconds(&clone, "", ""), 97);
        assert_eq!(seconds(&clone, "rsc-role='Promoted'", ""), 7);
        assert_eq!(seconds(&clone, "rsc-role='Promoted' loss-policy='stop'", ""), 97);
        let ordered = |orders: &str| {
            seconds(
                &format!("{slow}<primitive id='x'/>"),
                "",
                &format!("<constraints>{orders}</constraints>"),
            )
        };
        assert_eq!(ordered("<rsc_order first='x' then='a'/>"), 110);
        assert_eq!(
            ordered(
                "<rsc_order><resource_set><resource_ref id='x'/><resource_ref id='a'/></resource_set></rsc_order>"
            ),
            110
        );
        assert_eq!(ordered("<rsc_order first='a' then='x'/>"), 20);
        assert_eq!(ordered("<rsc_order first='a' then='x'/><rsc_order first='x' then='a'/>"), 20);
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

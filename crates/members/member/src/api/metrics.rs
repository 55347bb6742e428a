//! `GET /metrics`, in Prometheus's text format 0.0.4.
//!
//! Every scrape encodes a snapshot through a collector. A registry of live series would keep one for each
//! ticket between scrapes, and those of forgotten tickets for ever.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeGaugeValue, EncodeLabelSet, MetricEncoder, NoLabelSet, prometheus_text,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use sitegate_api::{
    FenceDaemon, MemberStatus, MetricsQuery, Problem, ProblemId, Severity, Standing, Status, Summary,
    TicketMetricsQuery, TicketStatus, Vote, Wanted,
};
use sitegate_assess::Transfers;

use super::error::ApiError;
use super::query::ApiQuery;
use super::selection::Selection;
use super::state::{Api, Observed};
use crate::state::metrics::{Counter, Metrics, RoundTripScale, Scale, Times, Traffic};
use crate::state::shared::Shared;
use crate::wire::Lane;

pub(super) async fn metrics(
    State(api): State<Arc<Api>>,
    ApiQuery(query): ApiQuery<MetricsQuery>,
) -> Result<impl IntoResponse, ApiError> {
    let observed = api.look().await?;
    let member = MemberSeries {
        status: api.status(&observed),
        expiries: expiries(&api),
        transfers: observed.snapshot.transfers,
        round_trips: api.peers.round_trips(),
        shared: Arc::clone(&api.shared),
    };
    let mut page = with_padded_bounds(&encode(member));
    if query.tickets != Some(false) {
        page += &encode(selected(&api, &Selection::default(), &observed));
    }
    Ok(([(CONTENT_TYPE, prometheus_text::CONTENT_TYPE)], page))
}

/// Renders only the series of individual tickets.
pub(super) async fn tickets(
    State(api): State<Arc<Api>>,
    ApiQuery(query): ApiQuery<TicketMetricsQuery>,
) -> Result<impl IntoResponse, ApiError> {
    let selection =
        Selection::parse(query.ticket.as_deref(), query.holder.as_deref(), None, &api.shared.names)?;
    let observed = api.look().await?;
    Ok(([(CONTENT_TYPE, prometheus_text::CONTENT_TYPE)], encode(selected(&api, &selection, &observed))))
}

fn selected(api: &Api, selection: &Selection, observed: &Observed) -> TicketSeries {
    let tickets = selection.page(&observed.snapshot, None, None).tickets;
    TicketSeries(tickets.into_iter().map(|(name, ticket)| api.ticket(name, ticket, observed)).collect())
}

/// The Unix time at which each member's certificate expires, as far as it is known.
fn expiries(api: &Api) -> Vec<(String, u64)> {
    let links = api.peers.states();
    let expiry = |id| {
        Some(
            api.certificate(id, links.get(&id))?
                .not_after
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default()
                .as_secs(),
        )
    };
    api.shared.names.all().filter_map(|(id, name)| Some((name.to_string(), expiry(id)?))).collect()
}

fn encode(collector: impl Collector) -> String {
    let mut registry = Registry::with_prefix("sitegate");
    let mut page = String::new();
    registry.register_collector(Box::new(collector));
    prometheus_text::encode(&mut page, &registry)
        .expect("a String takes any text, and every count fits an i64");
    page
}

/// Writes the bounds of buckets with six decimals, as every release has. To Prometheus 2, `le="0.05"` and
/// `le="0.050000"` are different series, and the encoder has no option for the format.
fn with_padded_bounds(page: &str) -> String {
    let padded = |line: &str| {
        let (name, rest) = line.split_once("_bucket{le=\"")?;
        let (bound, rest) = rest.split_once('"')?;
        let bound = bound.parse::<f64>().ok().filter(|bound| bound.is_finite())?;
        Some(format!("{name}_bucket{{le=\"{bound:.6}\"{rest}"))
    };
    page.split_inclusive('\n').map(|line| padded(line).unwrap_or_else(|| line.to_owned())).collect()
}

/// All series but those of single tickets.
#[derive(Debug)]
struct MemberSeries {
    status: Status,
    expiries: Vec<(String, u64)>,
    transfers: Transfers,
    round_trips: Vec<(String, Arc<Times<RoundTripScale>>)>,
    shared: Arc<Shared>,
}

impl Collector for MemberSeries {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut page = Page(encoder);
        page.member(&self.status)?;
        page.formation(&self.status)?;
        page.peers(&self.status)?;
        let expiries = self.expiries.iter().map(|(name, at)| ([("peer", name.as_str())], *at));
        page.family(
            "certificate_expiry_timestamp_seconds",
            "Unix time at which a member's certificate expires.",
            expiries,
        )?;
        page.problems(self.status.problems.as_deref().unwrap_or_default())?;
        page.summary(&self.status.summary)?;
        page.transfers(self.transfers)?;
        let drills = self.shared.events.passed_drills.borrow().clone();
        page.family(
            "last_passed_drill_timestamp_seconds",
            "Unix time of a ticket's last passed drill; absent before the first.",
            drills.iter().map(|(ticket, at)| ([("ticket", ticket.as_str())], *at)),
        )?;
        page.round_trips(&self.round_trips)?;
        page.counters(&self.shared.metrics)
    }
}

#[derive(Debug)]
struct TicketSeries(Vec<TicketStatus>);

impl Collector for TicketSeries {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        Page(encoder).tickets(&self.0)
    }
}

const NO_LABELS: [(&str, &str); 0] = [];

/// Writes families of series. Their names lack the prefix `sitegate_`.
struct Page<'e>(DescriptorEncoder<'e>);

impl Page<'_> {
    fn member(&mut self, status: &Status) -> fmt::Result {
        let labels = [
            ("member", status.member.as_str()),
            ("role", status.role.as_str()),
            ("formation", status.formation.as_str()),
            ("version", status.version.as_str()),
        ];
        self.family(
            "info",
            "Name, role, formation and version of this member, as labels.",
            [(labels, 1_u64)],
        )?;
        self.gauge("voting", "Whether this member votes.", u64::from(status.standing == Standing::Voting))?;
        self.gauge(
            "retired",
            "Whether this member was removed from the formation.",
            u64::from(status.standing == Standing::Retired),
        )?;
        self.gauge(
            "epoch",
            "Grows with each readmission and each step of a change of members.",
            status.epoch,
        )?;
        self.gauge("incarnation", "Number of times this member has started.", status.incarnation)?;
        self.gauge("warnings", "Current problems of any severity.", status.warnings.len())?;
        self.gauge("barred", "Whether this site has suspended renewals.", u64::from(status.bar.is_some()))?;
        if status.fence != FenceDaemon::None {
            self.gauge(
                "fence_up",
                "Whether the fence daemon answers.",
                u64::from(status.fence == FenceDaemon::Up),
            )?;
        }
        Ok(())
    }

    fn formation(&mut self, status: &Status) -> fmt::Result {
        self.gauge("voters", "Members whose votes count.", status.voters)?;
        self.gauge(
            "fault_tolerance",
            "Voters that may be lost without losing the quorum, when all are up.",
            status.survives,
        )?;
        self.gauge(
            "membership_changing",
            "Whether a change of the members is under way.",
            u64::from(status.change_waits_for.is_some()),
        )?;
        self.gauge(
            "config_version",
            "Version of the configuration in force; 0 if none was applied.",
            status.config_version,
        )?;
        self.gauge(
            "config_file_outdated",
            "Whether formation.toml differs from the configuration in force.",
            u64::from(status.config_file_outdated),
        )
    }

    fn peers(&mut self, status: &Status) -> fmt::Result {
        let mut family = |name, help, value: &dyn Fn(&MemberStatus) -> Option<i64>| {
            self.family(
                name,
                help,
                status.members.iter().filter_map(|peer| Some(([("peer", peer.name.as_str())], value(peer)?))),
            )
        };
        family("member_voter", "1 for a voter, 0 for a learner.", &|peer| {
            Some((peer.membership == Vote::Voter).into())
        })?;
        family("member_reachable", "Whether a member is reachable from this member.", &|peer| {
            Some(peer.reachable.into())
        })?;
        family("member_quarantined", "Whether a member is in quarantine.", &|peer| {
            Some(peer.quarantined.into())
        })?;
        family(
            "member_config_differs",
            "Whether a member's formation.toml differs from this member's.",
            &|peer| Some(status.config_differs.contains(&peer.name).into()),
        )?;
        family("certificate_days_left", "Whole days until a member's certificate expires.", &|peer| {
            peer.certificate_days_left
        })
    }

    /// Writes the problems' series. Every known ID has one, so that an alert can resolve and a graph has no
    /// gaps.
    fn problems(&mut self, problems: &[Problem]) -> fmt::Result {
        let known = ProblemId::KNOWN
            .iter()
            .flat_map(|id| Severity::KNOWN.iter().map(move |severity| ((*id, *severity), 0_u64)));
        let mut counts: BTreeMap<(&str, &str), u64> = known.collect();
        for problem in problems {
            *counts.entry((problem.id.as_str(), problem.severity.as_str())).or_default() += 1;
        }
        let counts =
            counts.into_iter().map(|((id, severity), count)| ([("id", id), ("severity", severity)], count));
        self.family("problem", "Current problems of one kind and severity.", counts)?;
        let current: BTreeSet<_> = problems
            .iter()
            .map(|problem| {
                [
                    ("id", problem.id.as_str()),
                    ("severity", problem.severity.as_str()),
                    ("member", problem.member.as_deref().unwrap_or_default()),
                    ("ticket", problem.ticket.as_deref().unwrap_or_default()),
                ]
            })
            .collect();
        let help = "1 for each current problem, with the member and ticket that it is about.";
        self.family("problem_info", help, current.into_iter().map(|labels| (labels, 1_u64)))
    }

    fn transfers(&mut self, transfers: Transfers) -> fmt::Result {
        let counters = [
            (
                "failovers_total",
                "Leased tickets that changed sites after a failure, as seen by this member.",
                transfers.failovers,
            ),
            (
                "moves_total",
                "Leased tickets that changed sites as planned, as seen by this member.",
                transfers.moves,
            ),
        ];
        counters.into_iter().try_for_each(|(name, help, count)| {
            self.counter_encoder(name, help)?.encode_counter::<NoLabelSet, u64, u64>(&count, None)
        })
    }

    fn round_trips(&mut self, peers: &[(String, Arc<Times<RoundTripScale>>)]) -> fmt::Result {
        let help = "Round trips of heartbeats and probes to another member.";
        let mut encoder =
            self.0.encode_descriptor("round_trip_seconds", help, None, MetricType::Histogram)?;
        peers.iter().try_for_each(|(peer, times)| {
            observe(&mut encoder.encode_family(&[("peer", peer.as_str())])?, times)
        })
    }

    fn summary(&mut self, summary: &Summary) -> fmt::Result {
        let held = summary.held.iter().map(|(site, count)| ([("site", site.as_str())], *count));
        self.family("tickets_held", "Tickets that a site holds, as far as this member knows.", held)?;
        self.gauge("tickets", "Tickets that this member knows.", summary.tickets)?;
        self.gauge(
            "tickets_armed",
            "Tickets that this site holds, with its fence daemon armed.",
            summary.armed,
        )?;
        self.gauge(
            "tickets_unserved",
            "Granted tickets that no site holds, not counting paused ones.",
            summary.unserved,
        )?;
        self.gauge("tickets_paused", "Tickets that are paused.", summary.paused)?;
        self.gauge(
            "tickets_fence_failing",
            "Tickets whose fencing fails at this site.",
            summary.fence_failing,
        )
    }

    fn tickets(&mut self, tickets: &[TicketStatus]) -> fmt::Result {
        let holders = tickets.iter().filter_map(|ticket| {
            Some(([("ticket", ticket.ticket.as_str()), ("site", ticket.holder.as_deref()?)], 1_u64))
        });
        self.family(
            "ticket_holder",
            "1 for the site that holds a ticket, as far as this member knows.",
            holders,
        )?;
        let remaining_ms = |ticket: &TicketStatus| ticket.local.as_ref()?.remaining_ms;
        let mut family = |name, help, value: fn(&TicketStatus) -> Option<u64>| {
            self.family(name, help, by_ticket(tickets, value))
        };
        family("ticket_token", "The current or last fencing token of a ticket.", |ticket| {
            Some(ticket.token)
        })?;
        family("ticket_wanted", "Whether a ticket is granted.", |ticket| {
            Some((ticket.wanted == Wanted::Managed).into())
        })?;
        let help = "The condition of a ticket and its followers: 0 healthy, 1 degraded, 2 down, 3 unknown.";
        family("ticket_condition", help, |ticket| {
            Some(match ticket.condition.as_ref()? {
                sitegate_api::Condition::Healthy => 0,
                sitegate_api::Condition::Degraded => 1,
                sitegate_api::Condition::Down => 2,
                _ => 3,
            })
        })?;
        family("ticket_paused", "Whether a ticket is paused.", |ticket| Some(ticket.paused.into()))?;
        family("ticket_takeovers", "Takeovers of a ticket since the last command.", |ticket| {
            Some(ticket.takeovers.into())
        })?;
        family("ticket_fence_failing", "Whether fencing a ticket fails at this site.", |ticket| {
            Some(ticket.local.as_ref()?.fence_failing.into())
        })?;
        let help = "Time until the fence daemon fences a ticket that is not renewed.";
        family("ticket_remaining_milliseconds", help, remaining_ms)?;
        let seconds =
            by_ticket(tickets, |ticket| Some(Duration::from_millis(remaining_ms(ticket)?).as_secs_f64()));
        self.family("ticket_remaining_seconds", help, seconds)
    }

    fn counters(&mut self, metrics: &Metrics) -> fmt::Result {
        let mut family = |name, help, counter: fn(&Traffic) -> &Counter| {
            let mut encoder = self.counter_encoder(name, help)?;
            Lane::ALL.into_iter().try_for_each(|lane| {
                count(&mut encoder.encode_family(&[("lane", lane.name())])?, counter(&metrics.lanes[lane]))
            })
        };
        family("messages_sent_total", "Messages queued for other members.", |lane| &lane.messages_sent)?;
        family("bytes_sent_total", "Bytes queued for other members.", |lane| &lane.bytes_sent)?;
        family("messages_dropped_total", "Messages dropped from a full queue.", |lane| &lane.dropped)?;
        family("messages_received_total", "Messages received from other members.", |lane| {
            &lane.messages_received
        })?;
        family("bytes_received_total", "Bytes received from other members.", |lane| &lane.bytes_received)?;
        family(
            "frames_refused_total",
            "Frames that were dropped because they violated the protocol.",
            |lane| &lane.refused,
        )?;
        self.histogram("commit_seconds", "Duration of commits to the store.", &metrics.commits)?;
        self.histogram(
            "fence_seconds",
            "Duration of fencing at this site, from its start to the receipt.",
            &metrics.fences,
        )?;
        self.counter(
            "reports_sent_total",
            "Reports of this member's state sent to other members.",
            &metrics.reports_sent,
        )?;
        self.counter(
            "notifications_sent_total",
            "Notifications that were delivered.",
            &metrics.notifications_sent,
        )?;
        self.counter(
            "notifications_lost_total",
            "Notifications that were given up, or dropped from a full queue.",
            &metrics.notifications_lost,
        )?;
        self.counter("drills_passed_total", "Drills of this site that passed.", &metrics.drills_passed)?;
        self.counter("drills_failed_total", "Drills of this site that failed.", &metrics.drills_failed)?;
        self.counter("events_total", "Events that the protocol has handled.", &metrics.events)?;
        self.counter(
            "connections_refused_total",
            "Incoming connections that were rejected.",
            &metrics.turned_away,
        )?;
        self.counter("requests_total", "Requests to this API.", &metrics.requests)?;
        self.counter("commands_total", "Commands received by this member.", &metrics.commands)?;
        self.counter(
            "journal_lost_total",
            "Journal entries dropped because the disk was too slow.",
            &metrics.journal_lost,
        )
    }

    /// A gauge without labels.
    fn gauge(&mut self, name: &str, help: &str, value: impl EncodeGaugeValue) -> fmt::Result {
        self.family(name, help, [(NO_LABELS, value)])
    }

    /// A gauge with a sample for each set of labels.
    fn family<L: EncodeLabelSet, V: EncodeGaugeValue>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (L, V)>,
    ) -> fmt::Result {
        let mut encoder = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
        samples
            .into_iter()
            .try_for_each(|(labels, value)| encoder.encode_family(&labels)?.encode_gauge(&value))
    }

    /// A counter without labels.
    fn counter(&mut self, name: &str, help: &str, counter: &Counter) -> fmt::Result {
        count(&mut self.counter_encoder(name, help)?, counter)
    }

    /// `name` ends in `_total`, so that a search for a metric finds it here. The encoder appends that suffix
    /// itself.
    fn counter_encoder<'s>(&'s mut self, name: &'s str, help: &str) -> Result<MetricEncoder<'s>, fmt::Error> {
        self.0.encode_descriptor(name.trim_end_matches("_total"), help, None, MetricType::Counter)
    }

    fn histogram(&mut self, name: &str, help: &str, times: &Times<impl Scale>) -> fmt::Result {
        observe(&mut self.0.encode_descriptor(name, help, None, MetricType::Histogram)?, times)
    }
}

fn observe(encoder: &mut MetricEncoder<'_>, times: &Times<impl Scale>) -> fmt::Result {
    let seconds = |us| Duration::from_micros(us).as_secs_f64();
    let buckets: Vec<_> = times.buckets().map(|(us, count)| (seconds(us), count.get())).collect();
    encoder.encode_histogram::<NoLabelSet>(seconds(times.sum_us.get()), times.count.get(), &buckets, None)
}

fn count(encoder: &mut MetricEncoder<'_>, counter: &Counter) -> fmt::Result {
    encoder.encode_counter::<NoLabelSet, u64, u64>(&counter.get(), None)
}

/// The samples of the tickets that have a `value`.
fn by_ticket<V>(
    tickets: &[TicketStatus],
    value: impl Fn(&TicketStatus) -> Option<V>,
) -> impl Iterator<Item = ([(&'static str, &str); 1], V)> {
    tickets.iter().filter_map(move |ticket| Some(([("ticket", ticket.ticket.as_str())], value(ticket)?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::example::ticket_status;

    #[derive(Debug)]
    struct Counters(Metrics);

    impl Collector for Counters {
        fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
            Page(encoder).counters(&self.0)
        }
    }

    fn assert_has(page: &str, lines: &[&str]) {
        for line in lines {
            assert!(page.lines().any(|have| have == *line), "{line} is not in\n{page}");
        }
    }

    #[test]
    fn counters_and_buckets_keep_their_names_and_labels() {
        let metrics = Metrics::default();
        metrics.lanes[Lane::Bulk].received(7);
        metrics.commits.took(Duration::from_micros(400));
        metrics.commits.took(Duration::from_secs(2));
        let page = with_padded_bounds(&encode(Counters(metrics)));
        assert_has(
            &page,
            &[
                "# TYPE sitegate_bytes_received_total counter",
                "sitegate_bytes_received_total{lane=\"bulk\"} 7",
                "sitegate_events_total 0",
                "# TYPE sitegate_commit_seconds histogram",
                "sitegate_commit_seconds_bucket{le=\"0.000250\"} 0",
                "sitegate_commit_seconds_bucket{le=\"0.000500\"} 1",
                "sitegate_commit_seconds_bucket{le=\"1.000000\"} 1",
                "sitegate_commit_seconds_bucket{le=\"+Inf\"} 2",
                "sitegate_commit_seconds_sum 2.0004",
                "sitegate_commit_seconds_count 2",
            ],
        );
        assert!(!page.contains("# EOF"), "that would make it OpenMetrics");
    }

    #[test]
    fn a_ticket_has_only_the_series_that_apply() {
        let mut held = TicketStatus { token: u64::MAX, ..ticket_status("db") };
        held.local.as_mut().unwrap().remaining_ms = Some(2500);
        let free = TicketStatus { holder: None, local: None, ..ticket_status("web/front") };
        let page = encode(TicketSeries(vec![held, free]));
        assert_has(
            &page,
            &[
                "sitegate_ticket_holder{ticket=\"db\",site=\"paris\"} 1",
                "sitegate_ticket_token{ticket=\"db\"} 18446744073709551615",
                "sitegate_ticket_remaining_milliseconds{ticket=\"db\"} 2500",
                "sitegate_ticket_remaining_seconds{ticket=\"db\"} 2.5",
            ],
        );
        assert_eq!(page.matches("web/front").count(), 4, "{page}");
    }
}

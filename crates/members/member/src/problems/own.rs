//! The symptoms that only this member can see: of its daemons, its host and its connections. Their texts name
//! the member, because the other members show them too.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, SystemTime};

use sitegate_api::{ProblemId, Role};
use sitegate_assess::{Folded, OwnProblem, Seen, Symptom, TicketSample, expiry, unix_seconds};
use sitegate_host::message::headline;
use sitegate_protocol::{ATTRIBUTE_REGISTERS_MAX, MemberId, REGISTERS_MAX, StandingView, Suspension, View};

use super::members::Sighting;
use crate::peers::{LinkState, Slowness};
use crate::tls::Principal;

/// How long a member may not vote: it bootstraps or recovers its state after most starts.
const STANDING_GRACE: Duration = Duration::from_secs(5);
/// How long a daemon may take to connect, or to follow a new configuration.
const DAEMON_GRACE: Duration = Duration::from_secs(2);
/// How long a slow link must be well until its problem ends.
const SLOW_LINGER: Duration = Duration::from_secs(3);
/// How long a silent connection is reported after it was replaced.
const STALL_SHOWN_FOR: Duration = Duration::from_secs(10);

/// The state of this member's process and host.
#[derive(Clone, Debug, Default)]
pub(crate) struct Host {
    /// Why this member does not vote.
    pub(crate) standing_detail: String,
    pub(crate) is_commit_stuck: bool,
    pub(crate) is_log_blocked: bool,
    pub(crate) notify_failure: Option<String>,
    /// The settings in member.toml that have no effect.
    pub(crate) unused: Vec<String>,
    /// The addresses in `listen` that no interface has.
    pub(crate) missing_addresses: Vec<SocketAddr>,
    /// Why addresses in `health-listen` cannot be bound.
    pub(crate) health_listen_failures: Vec<String>,
    /// When the first of the trusted CAs that are due expires.
    pub(crate) authority_expires: Option<SystemTime>,
    /// The certificates of this site's nodes that are due, each with its first expiry and the node that has
    /// it.
    pub(crate) node_certificates: BTreeMap<Principal, (SystemTime, IpAddr)>,
    /// The daemons that have refused their last reload, each with its error.
    pub(crate) reload_refusals: Vec<(&'static str, String)>,
    pub(crate) has_shared_key: bool,
    /// The names whose lookups fail or are slow, each with the reason.
    pub(crate) dns: Vec<(String, String)>,
    /// The site's findings about its other nodes.
    pub(crate) node_findings: Vec<OwnProblem>,
    /// How many connections were rejected since the start.
    pub(crate) rejected: u64,
    /// How often the connection to the fence daemon was lost since the start.
    pub(crate) fence_losses: u64,
}

/// The symptoms that the monitor finds only by comparing assessments.
#[derive(Clone, Debug, Default)]
pub(super) struct Lately {
    pub(super) has_crashed: bool,
    pub(super) has_lost_fence: bool,
    pub(super) is_flooded: bool,
    pub(super) disk_failure: Option<String>,
    pub(super) dns: Option<(String, String)>,
}

/// This member's state, from which its own symptoms are found.
pub(super) struct Own<'o> {
    pub(super) me: &'o Seen<'o>,
    pub(super) members: &'o [Seen<'o>],
    /// The sightings of the same members, in the same order.
    pub(super) sightings: &'o [Sighting],
    pub(super) view: &'o View,
    pub(super) host: &'o Host,
    pub(super) lately: &'o Lately,
    /// The tickets that may run here.
    pub(super) here: &'o TicketSample,
    /// The leased tickets that may run here.
    pub(super) leased: &'o TicketSample,
    /// The leased tickets that this site cannot renew without a quorum.
    pub(super) needs_quorum: &'o TicketSample,
    pub(super) now: SystemTime,
}

impl Own<'_> {
    pub(super) fn symptoms(&self) -> Vec<Symptom> {
        let mut symptoms: Vec<Symptom> = self.standing().into_iter().chain(self.fencing()).collect();
        symptoms.extend(self.renewals());
        symptoms.extend(self.process());
        symptoms.extend(self.configuration());
        symptoms.extend(of_findings(&self.host.node_findings, self.me.id));
        let members = self.members.iter().zip(self.sightings);
        for (other, Sighting { link, .. }) in members.filter(|(member, _)| member.id != self.me.id) {
            symptoms.extend(self.connections(other, link));
            symptoms.extend(self.path(other, link).into_iter().filter(|_| !other.is_absent()));
        }
        symptoms
    }

    fn symptom(&self, id: ProblemId, text: String) -> Symptom {
        Symptom::new(id, text).of_member(self.me.id)
    }

    /// The symptom of this member's standing. A quarantine is left to the formation's symptoms, because the
    /// other members see it for themselves.
    pub(super) fn standing(&self) -> Option<Symptom> {
        let grace = match self.view.standing {
            StandingView::Voting | StandingView::Quarantined => return None,
            StandingView::Retired => Duration::ZERO,
            StandingView::Bootstrapping { .. } | StandingView::Recovering | StandingView::Settling => {
                STANDING_GRACE
            }
        };
        let text = format!("{} does not vote: {}", self.me.name(), self.host.standing_detail);
        Some(self.symptom(ProblemId::MemberNotVoting, text).after(grace))
    }

    fn fencing(&self) -> Option<Symptom> {
        let is_down = !self.view.fence_up || self.view.suspension == Some(Suspension::Fence);
        (is_down && self.me.status.role == Role::Site)
            .then(|| fence_daemon_down(self.me, self.here).after(DAEMON_GRACE))
    }

    fn renewals(&self) -> Option<Symptom> {
        let lost =
            if self.view.suspension == Some(Suspension::Fence) { self.leased } else { self.needs_quorum };
        let why = match self.view.suspension.filter(|_| lost.count > 0)? {
            Suspension::Disk => "its disk does not commit in time",
            Suspension::Fence => "its fence daemon does not answer",
            Suspension::Unheard => "it has lost quorum",
        };
        let text = format!("{} has suspended renewals and will lose {lost}: {why}", self.me.name());
        Some(self.symptom(ProblemId::RenewalsSuspended, text).after(DAEMON_GRACE / 2))
    }

    fn process(&self) -> impl Iterator<Item = Symptom> {
        let me = self.me.name();
        let host = self.host;
        let lately = self.lately;
        let disk =
            lately.disk_failure.as_deref().or(host.is_commit_stuck.then_some("a commit hangs or has failed"));
        let restarted = match (lately.has_crashed, lately.has_lost_fence) {
            (true, _) => Some(format!("{me} has restarted after a crash, a kill or a power loss")),
            (_, true) => Some(format!("the fence daemon of {me} has restarted or reconnected")),
            _ => None,
        };
        let texts = [
            (ProblemId::DiskFails, disk.map(|why| format!("the disk under state-dir at {me} fails: {why}"))),
            (ProblemId::MemberRestarted, restarted),
            (
                ProblemId::SiteDeparted,
                (self.view.departing && !self.view.reviews.is_reset_due).then(|| {
                    format!(
                        "{me} has handed its tickets over and takes none: it is shutting down, its Pacemaker was stopped, or \
                         `sitegate site leave` was run; `sitegate site return` ends that"
                    )
                }),
            ),
            (
                ProblemId::LogBlocked,
                host.is_log_blocked.then(|| format!("the log of {me} is blocked, and lines will be lost; check journald")),
            ),
            (
                ProblemId::NotificationsFail,
                host.notify_failure.as_ref().map(|why| format!("{me} cannot deliver notifications: {why}")),
            ),
            (
                ProblemId::ConnectionFlood,
                lately.is_flooded.then(|| format!("{me} is rejecting a flood of connections to its port")),
            ),
            (ProblemId::DnsFails, lately.dns.as_ref().map(|(name, why)| format!("{me} cannot resolve {name}: {why}"))),
        ];
        texts.into_iter().filter_map(|(id, text)| Some(self.symptom(id, text?)))
    }

    fn configuration(&self) -> Vec<Symptom> {
        let me = self.me.name();
        let host = self.host;
        let mut unused = Folded::default();
        for text in &host.unused {
            unused.add(|| self.symptom(ProblemId::ConfigUnused, format!("{me}: {text}")).with_detail(text));
        }
        let mut symptoms: Vec<Symptom> = unused.into_symptoms().collect();
        symptoms.extend(host.missing_addresses.iter().map(|address| {
            let text = format!("{me} cannot be reached at {address}, which is in `listen`: no interface there has that address");
            self.symptom(ProblemId::ConfigUnused, text).with_detail(address.to_string())
        }));
        symptoms.extend(host.health_listen_failures.iter().map(|why| {
            let text = format!("load balancers see {me} as down: {why}; check `health-listen`");
            self.symptom(ProblemId::ConfigUnused, text).with_detail(why)
        }));
        symptoms.extend(host.authority_expires.map(|not_after| {
            let text = format!("the certificate of the CA {}; replace the CA", expiry(not_after, self.now));
            Symptom::new(ProblemId::CertificateExpiring, text).common(Some(unix_seconds(not_after)))
        }));
        symptoms.extend(host.node_certificates.iter().map(|(owner, (not_after, node))| {
            let kind = owner.kind();
            let text = format!(
                "the certificate of {owner} on the node {node} {}; run `sitegate pki renew pki/{kind}-{me}`",
                expiry(*not_after, self.now)
            );
            self.symptom(ProblemId::CertificateExpiring, text).with_detail(kind)
        }));
        symptoms.extend(host.reload_refusals.iter().map(|(daemon, error)| {
            // Further lines may quote the file.
            let cause = headline(error);
            let text = format!(
                "{daemon} at {me} has refused a reload, so no change of its files takes effect: {cause}; `sitegate reload` there shows \
                 whether it needs a restart or a correction"
            );
            self.symptom(ProblemId::ReloadRefused, text).with_detail(*daemon)
        }));
        if host.has_shared_key {
            let text = "whoever has booth's authfile can act as any member; issue certificates with `sitegate pki init`";
            symptoms.push(Symptom::new(ProblemId::SharedKey, text.into()).common(Some("authfile")));
        }
        // The warning begins at four fifths of the lower limit, so that there is time to act before a command
        // is refused.
        let many = ATTRIBUTE_REGISTERS_MAX / 5 * 4;
        if self.view.registers >= many {
            let text = format!(
                "{me} stores {many} or more registers: new attributes are refused from {ATTRIBUTE_REGISTERS_MAX}, and new tickets from \
                 {REGISTERS_MAX}; run `sitegate ticket forget` for tickets that are no longer configured"
            );
            symptoms.push(self.symptom(ProblemId::RegisterLimit, text));
        }
        symptoms
    }

    fn connections(&self, other: &Seen<'_>, link: &LinkState) -> Option<Symptom> {
        let me = self.me.name();
        let peer = other.name();
        let (text, grace) = if let Some(why) = &link.refused {
            // A new member is refused until the others have learnt of it.
            (format!("{peer} and {me} refuse each other: {why}"), DAEMON_GRACE)
        } else if link.is_one_way() {
            let text = format!(
                "{me} reaches {peer}, but {peer} does not reach it; check the `address` of {me} in formation.toml and the firewall, and \
                 look for another host with that name"
            );
            (text, Duration::ZERO)
        } else {
            let why = link.outdated()?;
            (
                format!(
                    "{me} reaches {peer} only over a connection from before the last reload; a new one fails: {why}"
                ),
                DAEMON_GRACE,
            )
        };
        Some(
            Symptom::new(ProblemId::LinkDown, text)
                .of_member(other.id)
                .with_detail("connection")
                .after(grace),
        )
    }

    fn path(&self, other: &Seen<'_>, link: &LinkState) -> Vec<Symptom> {
        let me = self.me.name();
        let peer = other.name();
        let mut symptoms = Vec::new();
        if let Some(slowness) = link.slowness {
            let how = match slowness {
                Slowness::Always => "exceed `rtt-max`: the link is slow or congested",
                Slowness::Often => "are often late: the link loses packets, or a host is overloaded",
            };
            let text = format!("round trips from {me} to {peer} {how}");
            symptoms.push(Symptom::new(ProblemId::LinkSlow, text).lingering(SLOW_LINGER));
        }
        if link.replaced_silent.is_some_and(|at| at.elapsed() < STALL_SHOWN_FOR) {
            let text = format!(
                "a connection from {me} to {peer} went silent and was replaced; look for a proxy or firewall that stalls"
            );
            symptoms.push(Symptom::new(ProblemId::LinkStalls, text));
        }
        if let Some(black_hole) = link.black_hole {
            symptoms
                .push(Symptom::new(ProblemId::MtuBlackHole, format!("{me}: {}", black_hole.warning(peer))));
        }
        if other.status.clock_off {
            let text =
                format!("the clock of {peer} drifts from the clock of {me} by more than `max-clock-drift`");
            symptoms.push(Symptom::new(ProblemId::ClockDiffers, text).with_detail("drift"));
        }
        symptoms.into_iter().map(|symptom| symptom.of_member(other.id)).collect()
    }
}

/// Critical if tickets may run `here` with nothing to fence them.
pub(super) fn fence_daemon_down(me: &Seen<'_>, here: &TicketSample) -> Symptom {
    let impact = match here.count {
        0 => "the site cannot take tickets".to_owned(),
        _ => format!("{here} may keep running there with nothing to fence it"),
    };
    let text = format!("sitegate-fenced does not answer at {}, so {impact}; start it", me.name());
    Symptom::new(ProblemId::FenceDaemonDown, text).of_member(me.id).critical_if(here.count > 0)
}

/// The findings of the site `me`, a few of each kind.
pub(super) fn of_findings(findings: &[OwnProblem], me: MemberId) -> Vec<Symptom> {
    let mut kinds: BTreeMap<&str, Folded> = BTreeMap::new();
    for OwnProblem { id, ticket, text, detail, handover_after_ms, .. } in findings {
        kinds.entry(id.as_str()).or_default().add(|| {
            let symptom = Symptom {
                ticket: ticket.clone(),
                handover_after_ms: *handover_after_ms,
                ..Symptom::new(id.clone(), text.clone()).of_member(me)
            };
            // A site can have several findings of one kind without a ticket, such as one for each node.
            let symptom = symptom.with_detail(if ticket.is_none() { text } else { detail });
            symptom.after(if *id == ProblemId::CannotAcquire { DAEMON_GRACE } else { Duration::ZERO })
        });
    }
    kinds.into_values().flat_map(Folded::into_symptoms).collect()
}

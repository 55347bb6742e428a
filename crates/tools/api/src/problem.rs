//! Problems: what needs an operator's attention.

use serde::{Deserialize, Serialize};

use crate::open_enum::open_enum;

/// Something that needs an operator's attention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Problem {
    /// The kind of problem.
    pub id: ProblemId,
    /// The problem's severity.
    pub severity: Severity,
    /// The ticket, if it is about one.
    pub ticket: Option<String>,
    /// The member, if it is about one.
    pub member: Option<String>,
    /// When the problem began.
    pub started_at: String,
    /// The problem, in one sentence.
    pub text: String,
    /// The page and section of the manual with the remedy.
    pub runbook: String,
    /// Identifies this occurrence. It is the same on all members that see it, and stays the same while the
    /// problem lasts.
    pub occurrence: String,
    /// For a service that is down: about when its site hands the ticket over, or else restarts the service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub handover_at: Option<String>,
    /// The `occurrence` of the problem from which this one follows. That problem has no cause itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caused_by: Option<String>,
}

/// What the current problems mean for the services. Each field is a clause for people.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Impact {
    /// The granted tickets that are not running; null if all are.
    pub outage: Option<String>,
    /// The data that a lost site's failover loses; null if that is not known, or there is no such site.
    pub loss: Option<String>,
    /// What sitegate does next, and when; null if nothing is due.
    pub next: Option<String>,
}

/// A difference between a standby and the holder, as the standby has just found it.
#[doc(hidden)]
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SiteDifference {
    /// The text of its problem.
    pub text: String,
    /// Whether the service would not start at the standby, or a part of it does not work there.
    pub prevents_move: bool,
}

/// `GET /v1/problems`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Problems {
    /// The member that answers.
    pub member: String,
    /// The formation's problems, the most urgent first.
    pub problems: Vec<Problem>,
}

open_enum! {
    /// How urgent a problem is.
    Severity {
        /// A service is down or about to stop, or may run at two sites.
        Critical = "critical",
        /// Services run, but redundancy is reduced or will be.
        Warning = "warning",
    }
}

open_enum! {
    /// The kinds of problems. Each has a section of that name in `docs/runbooks.md`.
    ProblemId {
        /// Several sites hold a manual ticket.
        GrantedTwice = "granted-twice",
        /// Every level of a fence plan fails, so the resources may still run.
        FencingFails = "fencing-fails",
        /// A service runs at a site that does not hold its ticket.
        RunsWithoutTicket = "runs-without-ticket",
        /// A site's fence daemon does not answer.
        FenceDaemonDown = "fence-daemon-down",
        /// This member reaches no quorum.
        QuorumLost = "quorum-lost",
        /// A site that holds tickets is unreachable.
        HolderUnreachable = "holder-unreachable",
        /// A granted ticket is not running anywhere.
        TicketNotRunning = "ticket-not-running",
        /// A takeover waits for a receipt or an attestation.
        TakeoverUnconfirmed = "takeover-unconfirmed",
        /// The gated service is down at the holder, or has failed to start.
        ServiceDown = "service-down",
        /// A ticket was paused after too many failovers.
        AutoPaused = "auto-paused",
        /// A site has suspended renewals.
        RenewalsSuspended = "renewals-suspended",
        /// No site could take a ticket over now.
        NoFailoverTarget = "no-failover-target",
        /// One more failover pauses a ticket.
        NearAutoPause = "near-auto-pause",
        /// One more failure costs the quorum.
        QuorumAtRisk = "quorum-at-risk",
        /// A member that holds no tickets is unreachable.
        MemberUnreachable = "member-unreachable",
        /// A member does not vote.
        MemberNotVoting = "member-not-voting",
        /// Two members do not reach each other, in one direction or both.
        LinkDown = "link-down",
        /// A site's configuration or fence daemon keeps it from acquiring tickets.
        CannotAcquire = "cannot-acquire",
        /// A node's deputy does not contact the site's active node.
        DeputySilent = "deputy-silent",
        /// A fence plan failed its last test.
        FenceTestFailed = "fence-test-failed",
        /// A member's configuration differs.
        ConfigDiffers = "config-differs",
        /// Members run different versions of sitegate.
        VersionDiffers = "version-differs",
        /// A member's clock drifts too much, or shows another time.
        ClockDiffers = "clock-differs",
        /// A certificate expires soon, or has expired.
        CertificateExpiring = "certificate-expiring",
        /// A member cannot deliver its notifications.
        NotificationsFail = "notifications-fail",
        /// A member's disk is full, hangs or returns errors.
        DiskFails = "disk-fails",
        /// A site's fence daemon cannot rely on the watchdog.
        WatchdogFails = "watchdog-fails",
        /// The `status` check of a service gives no answer at the holder.
        ServiceUnknown = "service-unknown",
        /// The holder cannot point a ticket's DNS name at itself.
        DnsUpdateFails = "dns-update-fails",
        /// A member has just restarted after a crash, or its fence daemon has.
        MemberRestarted = "member-restarted",
        /// A site has handed its tickets over, and takes none.
        SiteDeparted = "site-departed",
        /// Round trips between two members exceed `rtt-max`.
        LinkSlow = "link-slow",
        /// A connection between two members went silent and was replaced.
        LinkStalls = "link-stalls",
        /// The path between two members drops large packets.
        MtuBlackHole = "mtu-black-hole",
        /// A member cannot resolve the name of another.
        DnsFails = "dns-fails",
        /// A member rejects many connections.
        ConnectionFlood = "connection-flood",
        /// A daemon cannot write its log.
        LogBlocked = "log-blocked",
        /// A change of the members is waiting.
        MemberChangeWaiting = "member-change-waiting",
        /// A member's formation.toml differs from the configuration in force. Only members before 0.2.0 raise
        /// this, and it has no runbook.
        ConfigFileOutdated = "config-file-outdated",
        /// A member's member.toml has settings without effect.
        ConfigUnused = "config-unused",
        /// A member nears the limit of its store.
        RegisterLimit = "register-limit",
        /// The members authenticate with booth's shared key.
        SharedKey = "shared-key",
        /// The agent of a PostgreSQL server needs an operator.
        PostgresDegraded = "postgres-degraded",
        /// The agent that runs a recipe needs an operator.
        ReplicaDegraded = "replica-degraded",
        /// A node on a site's roll is silent, or the roll is lost: the site can give no receipt.
        RollIncomplete = "roll-incomplete",
        /// A site runs with a configuration that `sitegate check` calls an error.
        ConfigError = "config-error",
        /// The fence plan in force for a held ticket is an old one that can no longer run.
        PlanBroken = "plan-broken",
        /// A site cannot stop a ticket's service. It keeps the ticket, because no other site would take over
        /// after a reset.
        StopFails = "stop-fails",
        /// A daemon has refused its last reload, so its files are not in force.
        ReloadRefused = "reload-refused",
        /// A site has given a ticket up because its start has failed there.
        StartFailed = "start-failed",
        /// A container could outlive its fence, or start without its ticket.
        FenceUnproven = "fence-unproven",
        /// A crash of a gated unit could end in a reset of its host.
        CrashMayReset = "crash-may-reset",
        /// A standby differs from the holder in something on which a failover depends.
        SitesDiffer = "sites-differ",
        /// A group runs at one site without sitegate.
        HandedBack = "handed-back",
        /// Pacemaker does not manage a gated resource at the holder, as in `maintenance-mode`.
        ServiceUnmanaged = "service-unmanaged",
        /// At the holder, an administrator has made Pacemaker stop a resource of the service.
        ServiceDisabled = "service-disabled",
        /// A site's cluster has nodes or timeouts that its fence plan was not written for.
        PlanOutdated = "plan-outdated",
        /// A former primary has kept data that the new one may lack.
        DataKept = "data-kept",
        /// The forecast of a failover exceeds the ticket's `rto` or `rpo`.
        ObjectiveAtRisk = "objective-at-risk",
    }
}

impl ProblemId {
    /// Whether a member is unreachable. The kind changes when its last ticket has failed over.
    #[must_use]
    pub const fn is_absence(&self) -> bool {
        matches!(self, Self::HolderUnreachable | Self::MemberUnreachable)
    }

    /// Whether a server's agent has a problem.
    #[must_use]
    pub const fn is_degradation(&self) -> bool {
        matches!(self, Self::PostgresDegraded | Self::ReplicaDegraded)
    }

    /// Whether a granted ticket is not running.
    #[must_use]
    pub const fn is_outage(&self) -> bool {
        matches!(self, Self::TicketNotRunning | Self::ServiceDown | Self::TakeoverUnconfirmed)
    }

    /// The usual severity. Some critical problems are warnings while no service is affected.
    #[must_use]
    pub const fn severity(&self) -> Severity {
        match self {
            Self::GrantedTwice
            | Self::FencingFails
            | Self::RunsWithoutTicket
            | Self::FenceDaemonDown
            | Self::QuorumLost
            | Self::HolderUnreachable
            | Self::TicketNotRunning
            | Self::TakeoverUnconfirmed
            | Self::ServiceDown
            | Self::AutoPaused
            | Self::ConfigError
            | Self::PlanBroken
            | Self::StopFails
            | Self::RenewalsSuspended => Severity::Critical,
            _ => Severity::Warning,
        }
    }
}

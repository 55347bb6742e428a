//! Problems in a few words.

use crate::problem::{Problem, ProblemId};

impl Problem {
    /// The problem without its causes and advice, made from its fields. The whole text if those do not
    /// suffice.
    #[must_use]
    pub fn headline(&self) -> String {
        let fill = |words: &str| {
            let with = |words: &str, field, value: Option<&String>| {
                if words.contains(field) {
                    Some(words.replace(field, value?))
                } else {
                    Some(words.to_owned())
                }
            };
            with(&with(words, "{ticket}", self.ticket.as_ref())?, "{member}", self.member.as_ref())
        };
        words(&self.id).and_then(fill).unwrap_or_else(|| self.text.clone())
    }
}

const fn words(id: &ProblemId) -> Option<&'static str> {
    Some(match id {
        ProblemId::GrantedTwice => "split brain: {ticket} is granted twice",
        ProblemId::FencingFails => "fencing of {ticket} fails at {member}",
        ProblemId::RunsWithoutTicket => "{ticket} was found running at {member} without its ticket",
        ProblemId::FenceDaemonDown => "the fence daemon at {member} does not answer",
        ProblemId::QuorumLost => "{member} has lost quorum",
        ProblemId::HolderUnreachable => "{member} holds tickets, and is unreachable",
        ProblemId::TicketNotRunning => "{ticket} is not running",
        ProblemId::TakeoverUnconfirmed => "no site takes {ticket} over from {member}",
        ProblemId::ServiceDown => "{member} holds {ticket}, but its service is down",
        ProblemId::AutoPaused => "{ticket} was paused automatically",
        ProblemId::RenewalsSuspended => "{member} has suspended its renewals",
        ProblemId::NoFailoverTarget => "no site could take {ticket} over",
        ProblemId::NearAutoPause => "{ticket} has reached its takeover-limit",
        ProblemId::QuorumAtRisk => "one more loss would end the quorum",
        ProblemId::MemberUnreachable => "{member} is unreachable",
        ProblemId::MemberNotVoting => "{member} does not vote",
        ProblemId::LinkDown => "a link between two members is down",
        ProblemId::CannotAcquire => "{member} cannot take every ticket",
        ProblemId::DeputySilent => "a node of {member} is silent",
        ProblemId::FenceTestFailed => "the fence plan of {ticket} at {member} failed its last test",
        ProblemId::ConfigDiffers => "the members' configurations differ",
        ProblemId::VersionDiffers => "the members' versions differ",
        ProblemId::ClockDiffers => "the members' clocks differ",
        ProblemId::CertificateExpiring => "a certificate of {member} is due for renewal",
        ProblemId::NotificationsFail => "{member} cannot deliver notifications",
        ProblemId::DiskFails => "the disk of {member} fails",
        ProblemId::WatchdogFails => "{member} cannot use its watchdog",
        ProblemId::ServiceUnknown => "{member} cannot tell whether {ticket} is running",
        ProblemId::DnsUpdateFails => "clients may not find {ticket} at {member}",
        ProblemId::MemberRestarted => "a daemon at {member} has restarted",
        ProblemId::SiteDeparted => "{member} has handed its tickets over and takes none",
        ProblemId::LinkSlow | ProblemId::LinkStalls => "a link between two members is slow",
        ProblemId::MtuBlackHole => "a link between two members drops large packets",
        ProblemId::DnsFails => "{member} cannot resolve a name",
        ProblemId::ConnectionFlood => "{member} is flooded with connections",
        ProblemId::LogBlocked => "a log at {member} is blocked",
        ProblemId::MemberChangeWaiting => "a change of the members is waiting",
        ProblemId::ConfigFileOutdated => "formation.toml at {member} is outdated",
        ProblemId::ConfigUnused => "a part of the configuration at {member} has no effect",
        ProblemId::ReloadRefused => "a daemon at {member} has refused a reload",
        ProblemId::RegisterLimit => "the store is nearly full",
        ProblemId::SharedKey => "members share a key",
        ProblemId::ReplicaDegraded => "the replication of {ticket} is degraded",
        ProblemId::PostgresDegraded => "the PostgreSQL pair of {ticket} is degraded",
        ProblemId::RollIncomplete => "{member} cannot prove that its nodes have stopped a ticket",
        ProblemId::ConfigError => "the configuration of {member} has an error",
        ProblemId::StartFailed => "the last start of {ticket} at {member} has failed",
        ProblemId::FenceUnproven => "{ticket} could run at {member} without its ticket",
        ProblemId::HandedBack => {
            "{ticket} is handed back, and unprotected until `sitegate ticket adopt {ticket}`"
        }
        ProblemId::SitesDiffer => "{ticket} may not work at {member} after a failover",
        ProblemId::CrashMayReset => "a crash of {ticket} could reset {member}",
        ProblemId::ServiceUnmanaged => "{ticket} is in maintenance at {member}",
        ProblemId::ServiceDisabled => "{ticket} is stopped on purpose at {member}",
        ProblemId::PlanOutdated => "the fence plan of {ticket} no longer fits the cluster of {member}",
        ProblemId::DataKept => "{member} has kept data of {ticket} that the primary may lack",
        ProblemId::ObjectiveAtRisk => "a failover of {ticket} may miss its objectives",
        ProblemId::StopFails => "{member} cannot stop {ticket}",
        ProblemId::PlanBroken => "the fence plan of {ticket} at {member} can no longer run",
        ProblemId::Other(_) => return None,
    })
}

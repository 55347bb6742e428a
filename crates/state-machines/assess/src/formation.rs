//! The symptoms of the formation, which every member finds for itself: absent members, the quorum, cut links,
//! and members that differ.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use sitegate_api::{MemberStatus, ProblemId, Standing, Vote};
use sitegate_protocol::View;
use sitegate_types::words::length;

use crate::prospects::Prospects;
use crate::quorum::{Lack, Quorum, Voter};
use crate::seen::Seen;
use crate::survey::Survey;
use crate::symptom::Symptom;
use crate::words::timestamp;

/// How long members may differ: they restart, reload and join one after the other.
const CHANGE_GRACE: Duration = Duration::from_secs(5);
/// How long members may disagree on who is reachable: they notice a failure at different times, and reports
/// take a moment.
const LINK_GRACE: Duration = Duration::from_secs(3);
/// How far a clock may be off beyond `rtt-max`, in ms.
const CLOCK_OFF_MS_MAX: u64 = 5000;

/// The formation as this member sees it.
pub struct Formation<'f> {
    /// All members by number, this one included.
    pub members: &'f [Seen<'f>],
    /// This member.
    pub me: &'f Seen<'f>,
    /// This member's state.
    pub view: &'f View,
    /// The members' roles in failovers, and the configuration in force.
    pub prospects: &'f Prospects,
    /// The last pass over the tickets.
    pub survey: &'f Survey,
    /// The reason why a change of members is waiting.
    pub change_waits_for: Option<&'f str>,
    /// The newest version of the wire that this build speaks.
    pub wire_newest: u16,
    /// The time of day.
    pub now: SystemTime,
}

impl Formation<'_> {
    /// All symptoms of the formation.
    pub fn symptoms(&self) -> Vec<Symptom> {
        let mut symptoms = Vec::new();
        for member in self.members {
            symptoms.extend(self.absence(member));
            symptoms.extend(self.quarantine(member));
            symptoms.extend(self.certificate(member));
            let later = self.members.iter().filter(|other| other.id > member.id);
            symptoms.extend(later.filter_map(|other| self.cut(member, other)));
        }
        symptoms.extend(self.quorum().or_else(|| self.too_few_voters()));
        symptoms.extend(self.configurations());
        symptoms.extend(self.versions());
        symptoms.extend(self.clocks());
        symptoms.extend(self.change_waits_for.map(|what| {
            let text = format!("a change of the members is waiting: {what}");
            Symptom::new(ProblemId::MemberChangeWaiting, text)
                .common(Some(self.view.epoch.0))
                .after(CHANGE_GRACE)
        }));
        symptoms
    }

    fn present(&self) -> impl Iterator<Item = &Seen<'_>> + Clone {
        self.members.iter().filter(|member| !member.is_absent())
    }

    /// The symptom of an absent member. A joining member is left out: its host is often not set up yet, and
    /// the change of members reports that.
    fn absence(&self, member: &Seen<'_>) -> Option<Symptom> {
        let since_ms = member.absent_since_ms.filter(|_| member.status.membership != Vote::Joining)?;
        let name = member.name();
        let since = time_of_day(since_ms);
        let symptom = match self.survey.held.get(&member.id) {
            // It renews through the others, and the cut link is the problem.
            Some(_) if self.prospects.member(member.id)?.is_relayed => return None,
            Some(held) => Symptom::new(
                ProblemId::HolderUnreachable,
                format!("{name} holds {} and has been unreachable since {since}", held.tickets),
            ),
            None => Symptom::new(
                ProblemId::MemberUnreachable,
                format!("{name} has been unreachable since {since}"),
            ),
        };
        // After a blackout, no member knows the presence. The tokens are also shared, and change with each failover.
        let facts = member.presence.or(self.survey.held.get(&member.id).map(|held| held.digest));
        Some(Symptom { since_ms: Some(since_ms), ..symptom.of_member(member.id).common(facts) })
    }

    fn quarantine(&self, member: &Seen<'_>) -> Option<Symptom> {
        member.status.quarantined.then(|| {
            let text = format!(
                "{0} is in quarantine and does not vote: it has an unknown identity; if it was reinstalled, run \
                 `sitegate member readmit {0}` on another member",
                member.name()
            );
            Symptom::new(ProblemId::MemberNotVoting, text).of_member(member.id).common(member.presence)
        })
    }

    fn certificate(&self, member: &Seen<'_>) -> Option<Symptom> {
        let not_after = member.certificate_due?;
        let text = format!(
            "the certificate of {} {}; run `sitegate pki renew`",
            member.name(),
            expiry(not_after, self.now)
        );
        let symptom = Symptom::new(ProblemId::CertificateExpiring, text).of_member(member.id);
        Some(symptom.common(Some(unix_seconds(not_after))))
    }

    /// Two members that do not reach each other, although both are up.
    fn cut(&self, one: &Seen<'_>, other: &Seen<'_>) -> Option<Symptom> {
        let is_up = |member: &Seen<'_>| {
            member.is_reachable
                || self.members.iter().any(|observer| observer.reaches(member.id) == Some(true))
        };
        // A member that cannot commit sends no heartbeats, and its links are not at fault.
        let is_mute = |member: &Seen<'_>| member.readiness().is_some_and(|it| it.cannot_commit);
        let text = match (one.reaches(other.id), other.reaches(one.id)) {
            _ if !is_up(one) || !is_up(other) || is_mute(one) || is_mute(other) => return None,
            (Some(false), Some(true)) => format!("{} receives nothing from {}", one.name(), other.name()),
            (Some(true), Some(false)) => format!("{} receives nothing from {}", other.name(), one.name()),
            (Some(false), _) | (_, Some(false)) => {
                format!("{} and {} cannot reach each other", one.name(), other.name())
            }
            _ => return None,
        };
        let facts = one.presence.zip(other.presence).map(|(one, other)| format!("{one} {other}"));
        let symptom = Symptom::new(ProblemId::LinkDown, format!("{text}, although both are up"));
        Some(symptom.of_member(one.id).with_detail(other.id).common(facts).after(LINK_GRACE))
    }

    fn quorum(&self) -> Option<Symptom> {
        let is_bootstrapping = self.me.report.as_ref().is_some_and(|own| own.standing == Standing::Unborn);
        let voters = self.members.iter().map(|member| {
            let voter = member.voter();
            Voter {
                is_reachable: !member.is_absent(),
                standing: voter.standing.filter(|_| !is_bootstrapping),
                ..voter
            }
        });
        let quorum = Quorum::count(self.prospects.settings.majority(), voters);
        let Quorum { needed: majority, voters: all, missing } = &quorum;
        if missing.is_empty() || quorum.spare() > Some(0) {
            return None;
        }
        let clause = |(member, lack): &(&MemberStatus, Lack)| {
            format!(
                "{} {}",
                member.name,
                if *lack == Lack::Unreachable { "is unreachable" } else { "does not vote" }
            )
        };
        let why = missing.iter().map(clause).collect::<Vec<_>>().join(", ");
        // A member that restarts does not vote for a moment.
        let is_certain = missing.iter().all(|(_, lack)| *lack != Lack::NotVoting);
        let grace = if is_certain { Duration::ZERO } else { CHANGE_GRACE };
        if quorum.spare().is_none() {
            let text =
                format!("{} has lost quorum, which needs {majority} of {all} voters: {why}", self.me.name());
            let symptom = Symptom::new(ProblemId::QuorumLost, text).of_member(self.me.id);
            return Some(symptom.critical_if(!self.survey.is_manual_only).local().after(grace));
        }
        let text =
            format!("one more failure costs the quorum, which needs {majority} of {all} voters: {why}");
        let missing =
            self.members.iter().filter(|it| missing.iter().any(|(member, _)| member.id == it.id.get()));
        let facts: Option<String> = missing.map(|it| Some(format!("{} ", it.presence?))).collect();
        Some(Symptom::new(ProblemId::QuorumAtRisk, text).common(facts).after(grace))
    }

    /// A formation that was set up with fewer than three members has chosen to be without fault tolerance.
    fn too_few_voters(&self) -> Option<Symptom> {
        let membership = self.view.membership.as_ref().filter(|all| !all.retired.is_empty())?;
        let state = match membership.voters().len() {
            1 => "the formation has only one voter, and its state is lost with that member's disk",
            2 => "the formation has two voters, and loses its quorum if either fails",
            _ => return None,
        };
        let text = format!("{state}; run `sitegate member add` until it has three");
        Some(Symptom::new(ProblemId::QuorumAtRisk, text).common(Some(membership.retired.len())))
    }

    /// The members whose configuration is not the most common one.
    fn configurations(&self) -> impl Iterator<Item = Symptom> {
        let known = self.present().filter_map(|it| Some((it, it.status.config_digest.as_deref()?)));
        let share = |digest: &str| known.clone().filter(|(_, other)| *other == digest).count();
        let usual = known.clone().min_by_key(|(_, digest)| std::cmp::Reverse(share(digest)));
        known.filter_map(move |(member, digest)| {
            let (model, _) = usual.filter(|(_, usual)| *usual != digest)?;
            let text = format!(
                "formation.toml differs between {} and {}; run `sitegate config apply` with the right file",
                member.name(),
                model.name()
            );
            let facts = member.presence.zip(model.presence).map(|(one, other)| format!("{one} {other}"));
            Some(
                Symptom::new(ProblemId::ConfigDiffers, text)
                    .of_member(member.id)
                    .common(facts)
                    .after(CHANGE_GRACE),
            )
        })
    }

    fn versions(&self) -> Option<Symptom> {
        let version = |member: &Seen<'_>| {
            let status = member.status;
            let release = status.version.as_deref().unwrap_or("an older release");
            let wire = status.protocol_version?;
            Some(if wire < self.wire_newest {
                format!("{release} (protocol {wire})")
            } else {
                release.to_owned()
            })
        };
        let versions: Vec<(&str, String)> =
            self.present().filter_map(|it| Some((it.name(), version(it)?))).collect();
        let differ = versions.iter().any(|(_, version)| *version != versions[0].1);
        differ.then(|| {
            let list: Vec<String> =
                versions.iter().map(|(name, version)| format!("{name} {version}")).collect();
            let text = format!("members run different versions of sitegate: {}", list.join(", "));
            let lives: Vec<u64> = self.present().filter_map(|member| member.presence).collect();
            let facts = format!("{text} {lives:?}");
            Symptom::new(ProblemId::VersionDiffers, text).common(Some(facts)).after(CHANGE_GRACE)
        })
    }

    /// The members whose time of day is far from the median.
    fn clocks(&self) -> impl Iterator<Item = Symptom> {
        let ahead_ms = |member: &Seen<'_>| member.status.report.as_ref()?.clock_ahead_ms;
        let known = self.present().filter_map(move |member| Some((member, ahead_ms(member)?)));
        let mut sorted: Vec<i64> = known.clone().map(|(_, ms)| ms).collect();
        sorted.sort_unstable();
        let median = sorted.get(sorted.len() / 2).copied().unwrap_or_default();
        let limit_ms = CLOCK_OFF_MS_MAX + self.prospects.settings.timing.rtt_max.as_millis();
        known.filter(move |(_, ms)| ms.abs_diff(median) > limit_ms).map(move |(member, ms)| {
            // Rounded, so that noise seldom changes the text.
            let off = length((ms.abs_diff(median) + 500) / 1000 * 1000);
            let way = if ms > median { "ahead of" } else { "behind" };
            let text =
                format!("the clock of {} is {off} {way} the other members' clocks; check NTP", member.name());
            let symptom = Symptom::new(ProblemId::ClockDiffers, text).of_member(member.id);
            let facts = member.report.as_ref().map(|report| report.boot_began_ms);
            symptom.common(facts).after(LINK_GRACE)
        })
    }
}

/// When a certificate expires, as a predicate.
pub fn expiry(not_after: SystemTime, now: SystemTime) -> String {
    let day = jiff::Timestamp::try_from(not_after).unwrap_or(jiff::Timestamp::MAX).strftime("%Y-%m-%d");
    if not_after < now { format!("expired on {day}") } else { format!("expires on {day}") }
}

/// `time` in seconds since 1970.
pub fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

fn time_of_day(unix_ms: u64) -> String {
    timestamp(unix_ms).strftime("%H:%M:%S UTC").to_string()
}

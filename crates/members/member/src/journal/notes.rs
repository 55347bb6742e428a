//! Turns the protocol's notes into journal entries, with fields and a sentence.

use sitegate_host::clock::length;
use sitegate_journal::content::{
    Acquiring, Armed, Ballot, EpochDetail, GivingUp, Holders, Intent as IntentDetail, Life, Mode, Nothing,
    Offset, Parked, RecoveryPeers, Silence, TokenDetail, Until, Wanted as WantedDetail,
};
use sitegate_journal::{Content, Draft};
use sitegate_protocol::{GiveUp, Intent, MemberId, Note, Now, Span, StandbyMode, Suspension, TicketName};

use super::formation::{RETIRED, by, describe_membership, describe_revision};
use crate::state::settings::Names;

const YEAR: Span = Span::from_secs(365 * 86_400);

/// The entry for `note`, which was made at about `now`.
#[must_use]
pub fn describe(note: &Note, names: &Names, now: Now) -> Draft {
    let words = of_ticket(note, names, now).or_else(|| of_tenure(note)).or_else(|| of_member(note, names));
    Draft {
        ticket: ticket(note).map(ToString::to_string),
        member: member(note).map(|member| names.name(member)),
        // The fallback for a new kind of note that has no sentence yet.
        text: words.unwrap_or_else(|| format!("{note:?}")),
        content: content(note, names, now),
    }
}

/// The ticket that `note` is about.
pub(crate) const fn ticket(note: &Note) -> Option<&TicketName> {
    match note {
        Note::CheckFailed(ticket)
        | Note::Candidate(ticket, _)
        | Note::Acquired(ticket, _)
        | Note::Taken(ticket, _)
        | Note::GrantedTwice(ticket, ..)
        | Note::Held(ticket, ..)
        | Note::Resumed(ticket, _)
        | Note::Lost(ticket, _)
        | Note::Relinquishing(ticket, ..)
        | Note::Fenced(ticket, _)
        | Note::FenceFailing(ticket, _)
        | Note::Released(ticket, _)
        | Note::Intent(ticket, _)
        | Note::Flapping(ticket)
        | Note::StartFailed(ticket, _)
        | Note::Unhealthy(ticket, _)
        | Note::RestartsHere(ticket, _)
        | Note::DrillBegan(ticket, _)
        | Note::DrillCancelled(ticket, _)
        | Note::Parked(ticket, ..) => Some(ticket),
        _ => None,
    }
}

/// The other member that `note` is about.
pub(crate) const fn member(note: &Note) -> Option<MemberId> {
    match note {
        Note::UnknownIdentity(member)
        | Note::PeerRestarted(member, _)
        | Note::PeerRolledBack(member)
        | Note::ClockOff(member, _)
        | Note::Standby(member, _)
        | Note::Parked(_, member, _) => Some(*member),
        _ => None,
    }
}

/// The fields of the entry for `note`.
fn content(note: &Note, names: &Names, now: Now) -> Content {
    let nothing = Nothing {};
    match note {
        Note::Bootstrapped => Content::Bootstrapped(nothing),
        Note::Recovering => Content::Recovering(nothing),
        Note::Recovered => Content::Recovered(nothing),
        Note::TrustsDisk { answered, needed } => {
            Content::TrustsDisk(RecoveryPeers { answered: *answered, needed: *needed })
        }
        Note::Voting => Content::Voting(nothing),
        Note::Quarantined => Content::Quarantined(nothing),
        Note::EpochChanged(epoch) => Content::Epoch(EpochDetail { epoch: epoch.0 }),
        Note::UnknownIdentity(_) => Content::UnknownIdentity(nothing),
        Note::PeerRestarted(_, life) => Content::PeerStarted(Life { incarnation: *life }),
        Note::PeerRolledBack(_) => Content::PeerRolledBack(nothing),
        Note::RolledBack => Content::RolledBack(nothing),
        Note::ClockOff(_, ppm) => Content::ClockOff(Offset { ppm: *ppm }),
        Note::CheckFailed(_) => Content::CheckFailed(nothing),
        Note::Candidate(_, ballot) => Content::Candidate(Acquiring { ballot: Ballot(*ballot) }),
        Note::Acquired(_, token) | Note::Taken(_, token) => Content::Acquired(TokenDetail { token: *token }),
        Note::GrantedTwice(_, one, other) => {
            Content::GrantedTwice(Holders { holders: vec![names.name(*one), names.name(*other)] })
        }
        Note::Held(_, token, deadline) => Content::Held(Armed {
            token: *token,
            until: Some(Until::from(*deadline)),
            remaining_ms: deadline.remaining(now).as_millis(),
        }),
        Note::Resumed(_, token) => Content::Resumed(TokenDetail { token: *token }),
        Note::Lost(_, token) => Content::Lost(TokenDetail { token: *token }),
        Note::Relinquishing(_, token, why) => {
            let follows = *why == GiveUp::Follows;
            let before_reset = *why == GiveUp::Reset;
            let why = Some(match why {
                GiveUp::Follows => GiveUp::Vacate,
                GiveUp::Reset => GiveUp::Standby,
                other => *other,
            });
            Content::Relinquishing(GivingUp { token: *token, until: None, why, follows, before_reset })
        }
        Note::Fenced(_, token) => Content::Fenced(TokenDetail { token: *token }),
        Note::FenceFailing(_, token) => Content::FenceFailing(TokenDetail { token: *token }),
        Note::Released(_, token) => Content::Released(TokenDetail { token: *token }),
        Note::Intent(_, intent) => Content::Intent(intent_detail(intent, names)),
        Note::Standby(_, mode) => Content::Standby(Mode { standby: *mode }),
        Note::Flapping(_) => Content::Flapping(nothing),
        Note::StartFailed(_, token) => Content::StartFailed(TokenDetail { token: *token }),
        Note::Unhealthy(_, token) => Content::Unhealthy(TokenDetail { token: *token }),
        Note::RestartsHere(_, token) => Content::RestartsHere(TokenDetail { token: *token }),
        Note::DrillBegan(_, token) => Content::DrillBegan(TokenDetail { token: *token }),
        Note::DrillCancelled(_, token) => Content::DrillCancelled(TokenDetail { token: *token }),
        Note::RenewalsSuspended(suspension) => Content::RenewalsSuspended(Silence { bar: *suspension }),
        Note::Unbarred => Content::Unbarred(nothing),
        Note::Follows(..) => unreachable!("the loop passes it to the site instead"),
        Note::Membership(membership) => Content::Membership(describe_membership(membership).1),
        Note::Retired => Content::Retired(nothing),
        Note::Configured(revision) => Content::Configured(describe_revision(revision).1),
        Note::Parked(_, _, remaining) => Content::Parked(Parked { remaining_ms: remaining.as_millis() }),
    }
}

fn intent_detail(intent: &Intent, names: &Names) -> IntentDetail {
    let (wanted, preferred) = match intent.wanted.preferred() {
        Some(preferred) => (WantedDetail::Managed, preferred),
        None => (WantedDetail::Revoked, None),
    };
    IntentDetail {
        version: intent.version,
        wanted: Some(wanted),
        preferred: preferred.map(|site| names.name(site)),
        paused: intent.paused,
        vacate: intent.vacated(),
        attested: intent.attested,
        by: intent.author.who.clone(),
        via: intent.author.via.map(|via| names.name(via)),
        reason: intent.reason.clone(),
    }
}

/// The text of a note about acquiring a ticket, or about its desired state.
fn of_ticket(note: &Note, names: &Names, now: Now) -> Option<String> {
    Some(match note {
        Note::CheckFailed(ticket) => format!("the before-acquire check of {ticket} failed"),
        Note::Candidate(ticket, ballot) => format!("trying to acquire {ticket} (ballot {ballot})"),
        Note::Taken(ticket, token) => format!("acquired the manual ticket {ticket} (token {token})"),
        Note::GrantedTwice(ticket, one, other) => {
            format!("SPLIT BRAIN: {} and {} both hold {ticket}", names.name(*one), names.name(*other))
        }
        Note::Acquired(ticket, token) => {
            format!("acquired {ticket} (token {token})")
        }
        Note::Held(ticket, token, deadline) => {
            let left = deadline.remaining(now);
            // A manual ticket has no lease.
            let until = if left > YEAR {
                String::new()
            } else {
                format!(" with a lease of {}", length(left.as_millis()))
            };
            format!("holding {ticket} (token {token}); the fence daemon is armed{until}")
        }
        Note::Resumed(ticket, token) => {
            format!("still holding {ticket} (token {token}) after a restart")
        }
        Note::Intent(ticket, intent) => self::intent(ticket, intent, names),
        Note::Flapping(ticket) => {
            format!(
                "{ticket} has failed too often, so its next start is delayed; `sitegate resume {ticket}` starts it now"
            )
        }
        Note::Parked(ticket, candidate, remaining) => format!(
            "takeover of {ticket} by {} waits {} for the lease to expire",
            names.name(*candidate),
            length(remaining.as_millis())
        ),
        _ => return None,
    })
}

/// The text of a note about the end of a lease.
fn of_tenure(note: &Note) -> Option<String> {
    Some(match note {
        Note::Lost(ticket, token) => format!("lost {ticket} (token {token}): its lease could not be renewed"),
        Note::Relinquishing(ticket, token, why) => {
            let why = match why {
                GiveUp::Revoked => "it was revoked",
                GiveUp::Vacate => "it is being moved",
                GiveUp::Standby => "this site is on standby, shutting down or leaving",
                GiveUp::Reset => "another ticket did not stop, so this host is about to be reset",
                GiveUp::Unhealthy => "its service has failed here",
                GiveUp::Unconfigured => "it is no longer configured here",
                GiveUp::GrantedTwice => "it was also granted to another site",
                GiveUp::Unmet => "this site no longer meets a prerequisite",
                GiveUp::Follows => "the ticket that it is held with is stopping, or is not held here",
            };
            format!("releasing {ticket} (token {token}): {why}")
        }
        Note::Fenced(ticket, token) => format!("fenced {ticket} (token {token}); it no longer runs here"),
        Note::FenceFailing(ticket, token) => format!(
            "FENCING FAILS: {ticket} (token {token}) may still run here; the fence daemon keeps retrying"
        ),
        Note::DrillBegan(ticket, token) => {
            format!("drill: letting the lease of {ticket} end (token {token})")
        }
        Note::DrillCancelled(ticket, token) => format!("cancelled the drill of {ticket} (token {token})"),
        Note::Released(ticket, token) => format!("released {ticket} (token {token})"),
        Note::StartFailed(ticket, token) => format!("the start hook of {ticket} (token {token}) failed"),
        Note::Unhealthy(ticket, token) => {
            format!("the service of {ticket} (token {token}) failed too many checks")
        }
        Note::RestartsHere(ticket, token) => {
            format!("no other site can take {ticket}; restarting it here (token {token})")
        }
        _ => return None,
    })
}

/// The text of a note about this member or another.
fn of_member(note: &Note, names: &Names) -> Option<String> {
    let other = |id: &MemberId, what: &str| format!("{} {what}", names.name(*id));
    Some(match note {
        Note::Bootstrapped => "all members have connected; the formation is bootstrapped".into(),
        Note::Recovering => "stored state may be stale, as after a reboot; recovering state from peers before voting".into(),
        Note::Recovered => "recovered state from peers".into(),
        Note::TrustsDisk { answered, needed } => {
            format!("TRUSTING THE DISK: only {answered} of the {needed} required peers answered within recovery-wait")
        }
        Note::Voting => "this member is voting".into(),
        Note::Quarantined => "QUARANTINED: the other members know this member under another identity (reinstalled?); \
             run `sitegate member readmit` on another member"
            .into(),
        Note::EpochChanged(epoch) => {
            format!("the members' identities changed (epoch {})", epoch.0)
        }
        Note::RolledBack => {
            "ROLLED BACK: this member's stored state is stale (restored from a backup?); restarting to recover".into()
        }
        Note::UnknownIdentity(id) => other(id, "has an unknown identity (reinstalled?) and is quarantined"),
        Note::PeerRestarted(id, incarnation) => {
            other(id, &format!("started (incarnation {})", incarnation.0))
        }
        Note::PeerRolledBack(id) => other(id, "has stale state (restored from a backup?)"),
        Note::ClockOff(id, ppm) => other(id, &format!("has a clock that drifts by {ppm} ppm")),
        Note::Standby(id, mode) => other(id, standby(*mode)),
        Note::RenewalsSuspended(suspension) => format!("renewals suspended: {}", suspension_reason(*suspension)),
        Note::Unbarred => "renewals resumed".into(),
        Note::Membership(membership) => describe_membership(membership).0,
        Note::Retired => RETIRED.into(),
        Note::Configured(revision) => describe_revision(revision).0,
        _ => return None,
    })
}

const fn standby(mode: StandbyMode) -> &'static str {
    match mode {
        StandbyMode::Online => "is online and accepts tickets",
        StandbyMode::Keep => "is on standby: it keeps its tickets and accepts no others",
        StandbyMode::Vacate => "is on standby: it releases its tickets and accepts no others",
    }
}

/// Why renewals are suspended.
pub(crate) const fn suspension_reason(suspension: Suspension) -> &'static str {
    match suspension {
        Suspension::Disk => "the disk is too slow to finish a commit",
        Suspension::Fence => "the fence daemon is not responding",
        Suspension::Unheard => "quorum is lost",
    }
}

fn intent(ticket: &TicketName, intent: &Intent, names: &Names) -> String {
    let mut text = match intent.wanted.preferred() {
        None if let Some(state) = intent.handed_back() => {
            format!("desired state of {ticket}: handed back to {}", names.name(state.to))
        }
        None => format!("desired state of {ticket}: revoked"),
        Some(Some(site)) => {
            format!("desired state of {ticket}: granted, preferably to {}", names.name(site))
        }
        Some(None) => format!("desired state of {ticket}: granted"),
    };
    if intent.paused {
        text.push_str("; paused");
    }
    if intent.skips_stop() {
        text.push_str("; to be fenced without its stop hook");
    }
    if let Some(token) = intent.vacated() {
        text.push_str(&format!("; to be released up to token {token}"));
    }
    if let Some(token) = intent.attested {
        text.push_str(&format!("; attested dead up to token {token}"));
    }
    text + &by(&intent.author.who, &intent.reason)
}

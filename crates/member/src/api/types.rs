//! What the API says, as types: members by name, lengths of time in milliseconds, times of day in RFC 3339.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

mod commands;
mod formation;

pub use commands::{CommandRequest, Progress};
pub use formation::{
    ApplyRequest, CheckRequest, ConfigHistory, ConfigText, ConfigVersion, MembersRequest, Outcome, Verdict,
};

pub use sitegate_journal::History;

/// `GET /v1/status`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Status {
    /// Who answers.
    pub member: String,
    /// `site` or `arbitrator`.
    pub role: String,
    /// The formation's name.
    pub formation: String,
    /// The version of sitegate that answers.
    pub version: String,
    /// `voting`, `unborn`, `recovering`, `settling`, `quarantined` or `retired`.
    pub standing: String,
    /// The same in a sentence.
    pub standing_detail: String,
    /// The epoch of identities: 0, and one more with each readmission or step of a change of members.
    pub epoch: u64,
    /// How often this member has started.
    pub incarnation: u64,
    /// The first digits of the digest of its formation.toml.
    pub config_digest: String,
    /// The version of the configuration in force; 0 if none was ever applied.
    #[serde(default)]
    pub config_version: u64,
    /// Whether this member's formation.toml differs from the configuration in force.
    #[serde(default)]
    pub config_file_outdated: bool,
    /// How many members vote. 0 from an older member.
    #[serde(default)]
    pub voters: usize,
    /// How many voters may be lost without losing the quorum, when all are up.
    #[serde(default)]
    pub survives: usize,
    /// What a change of the members waits for; null if none is under way.
    #[serde(default)]
    pub change_waits_for: Option<String>,
    /// Members whose formation.toml differs.
    pub config_differs: Vec<String>,
    /// Whether the fence daemon answers: `up` or `down`; `none` on an arbitrator.
    pub fence: String,
    /// Why this site sends no heartbeats: `disk`, `fence` or `unheard`; null while it does.
    pub bar: Option<String>,
    /// What needs an operator's attention, a sentence each.
    pub warnings: Vec<String>,
    /// All members, by number.
    pub members: Vec<MemberStatus>,
    /// The nodes of this site's cluster; empty if it has but one.
    #[serde(default)]
    pub nodes: Vec<NodeStatus>,
    /// How many tickets stand how, whatever was asked for.
    pub summary: Summary,
    /// The tickets that were asked for, by name.
    pub tickets: Vec<TicketStatus>,
    /// The last of them, if there are more: to be given back as `after`.
    pub more: Option<String>,
}

/// All tickets, counted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// How many there are.
    pub tickets: usize,
    /// How many each site holds; sites that hold none are left out.
    pub held: BTreeMap<String, usize>,
    /// How many this site holds with its fence daemon armed. Those that resume, stop or are being fenced may run here, too. Older
    /// members do not say.
    #[serde(default)]
    pub armed: usize,
    /// How many nobody holds.
    pub free: usize,
    /// Of those, how many should be held.
    pub unserved: usize,
    /// For how many new tenures are held off.
    pub paused: usize,
    /// For how many fencing fails here.
    pub fence_failing: usize,
}

/// A line of `GET /v1/watch`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Changes {
    /// Where this leaves off: a later watch can begin here.
    pub position: String,
    /// Whether these are all tickets that were asked for, and not only those that have changed.
    pub whole: bool,
    /// As they stand now.
    pub tickets: Vec<TicketStatus>,
}

/// One member, as the one that answers sees it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// Its name.
    pub name: String,
    /// Its number in formation.toml.
    pub id: u8,
    /// `site` or `arbitrator`.
    pub role: String,
    /// Whether its votes count.
    #[serde(default)]
    pub membership: Vote,
    /// Whether it can be reached, as far as that is known here.
    pub reachable: bool,
    /// How long ago it was last heard; null if not since this process began, and for the one that answers.
    pub heard_ago_ms: Option<u64>,
    /// Whether it speaks with an identity that is not the formation's.
    pub quarantined: bool,
    /// Whether its clock drifts too much.
    pub clock_off: bool,
    /// The first digits of the digest of its formation.toml; null if not known.
    pub config_digest: Option<String>,
    /// Whole days until its certificate ends, negative once it has; null if not known.
    pub certificate_days_left: Option<i64>,
    /// `online`, `keep` or `vacate`; null for an arbitrator.
    pub standby: Option<String>,
    /// Why connecting to it fails; null if it does not.
    pub problem: Option<String>,
    /// The version of its program; null if not known, or if it speaks only version 1 of the members' protocol.
    #[serde(default)]
    pub version: Option<String>,
    /// The version of the members' protocol that it speaks with the one that answers; null if not known.
    #[serde(default)]
    pub protocol_version: Option<u16>,
}

/// Whether a member's votes count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Vote {
    /// They do.
    #[default]
    Voter,
    /// It is a learner, and votes once it has caught up.
    Joining,
    /// It is a learner, and is being removed.
    Leaving,
}

/// One node of a site's cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// Its name in the cluster.
    pub name: String,
    /// Whether `sitegated` runs there.
    pub seat: bool,
    /// Whether its fence daemon keeps the deadlines of this site's tickets.
    pub in_step: bool,
    /// Whether its deputy is missed.
    pub silent: bool,
    /// How long ago its deputy asked for them; null if it never has, and where `sitegated` runs.
    pub asked_ago_ms: Option<u64>,
}

/// One ticket, as the member that answers knows it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TicketStatus {
    /// Its name.
    pub ticket: String,
    /// Whether this member's formation.toml has it. Older members do not say.
    #[serde(default)]
    pub listed: bool,
    /// `managed`: somebody should hold it; `revoked`: nobody; `unset`: nobody has ever said; `manual`: that is up to people.
    pub wanted: String,
    /// The preferred site.
    pub preferred: Option<String>,
    /// Whether new tenures are held off.
    pub paused: bool,
    /// Counts the changes of the wish; 0 before the first.
    pub intent_version: u64,
    /// Who changed the wish last.
    pub intent_by: String,
    /// Why.
    pub intent_reason: String,
    /// Who holds it; the newest tenure if several do.
    pub holder: Option<String>,
    /// The last holder, if a recovery has removed it and no site has taken the ticket since. `holder` is null then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_holder: Option<String>,
    /// All that hold a manual ticket.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub holders: Vec<String>,
    /// The fencing token of the tenure that runs, or ran last; 0 before the first.
    pub token: u64,
    /// Why it is certain that nothing runs: `never`, `receipt`, `waited` or `attested`; null while it is held.
    pub proof: Option<String>,
    /// Takeovers after a loss, since the last command.
    pub takeovers: u32,
    /// `timed`, `confirmed`, or `manual`: nobody takes it over.
    pub takeover: String,
    /// E.
    pub expire_ms: u64,
    /// A.
    pub acquire_after_ms: u64,
    /// Whether the answering member knows that a majority has agreed on this holder (or on nobody).
    pub chosen: bool,
    /// How long this member guards somebody's lease yet; null if it guards none.
    pub guard_remaining_ms: Option<u64>,
    /// Candidates that wait here for the end of that guard.
    pub parked: Vec<String>,
    /// What this site does about it; null on an arbitrator.
    pub local: Option<LocalStatus>,
    /// The round of votes that this member runs about it.
    pub round: Option<RoundStatus>,
    /// What is said about it at which site.
    #[serde(default)]
    pub attributes: Vec<AttributeStatus>,
}

/// An attribute of a ticket at one site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttributeStatus {
    /// Where it is so.
    pub site: String,
    /// Its name.
    pub name: String,
    /// What it is.
    pub value: String,
    /// When it was set last, by the clock of the member that was told.
    pub set_at: String,
    /// How long ago that is.
    pub age_ms: u64,
}

/// What a site does about a ticket.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LocalStatus {
    /// `idle`, `resuming`, `arming`, `held`, `stopping`, `fencing` or `stopped`; of a manual ticket also `asking`.
    pub state: String,
    /// The token of its tenure.
    pub token: Option<u64>,
    /// Whether what the ticket gates has not started yet, or is ill.
    #[serde(default)]
    pub starting: bool,
    /// How long the fence daemon stays armed unless it is extended.
    pub remaining_ms: Option<u64>,
    /// Why this site would not take the ticket, in a sentence; null if it would.
    pub refusal: Option<String>,
    /// The check before acquiring: `none`, `unknown`, `running`, `passed` or `failed`.
    pub check: String,
    /// What it said, if it failed.
    #[serde(default)]
    pub check_failed: Option<String>,
    /// Whether all levels of the fence plan fail.
    pub fence_failing: bool,
    /// Whether the fence daemon has no plan for it beyond killing its processes.
    pub unfenced: bool,
}

/// A round of votes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RoundStatus {
    /// What for: `acquire`, `renew`, `resume`, `release`, `settle` or `wish`.
    pub aim: String,
    /// Its number and who made it, as in `7.2`.
    pub ballot: String,
    /// Whether it asks for votes already, or for promises yet.
    pub accepting: bool,
    /// Who has agreed.
    pub agreed: Vec<String>,
    /// Who guards whose lease against it.
    pub leased: Vec<LeasedStatus>,
}

/// A member that guards a lease against a round.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LeasedStatus {
    /// Who guards.
    pub by: String,
    /// Whose lease.
    pub holder: String,
    /// For how long yet, unless it is renewed.
    pub remaining_ms: u64,
}

/// `GET /v1/explain/TICKET`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Explanation {
    /// The ticket.
    pub ticket: String,
    /// How it stands, in one sentence.
    pub headline: String,
    /// Why, a sentence each.
    pub reasons: Vec<String>,
    /// What happens next.
    pub next: Vec<NextStep>,
    /// The same for programs.
    pub status: TicketStatus,
}

/// Something that is going to happen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextStep {
    /// What, in a sentence.
    pub what: String,
    /// In how long; null if that depends on something else.
    pub in_ms: Option<u64>,
}

/// `GET /v1/members`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Members {
    /// All members, by number.
    pub members: Vec<MemberStatus>,
    /// The removed members, by number.
    #[serde(default)]
    pub retired: Vec<RetiredMember>,
}

/// A member that was removed. Its id is never used again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiredMember {
    /// Its name, which a current member may have by now.
    pub name: String,
    /// Its number.
    pub id: u8,
    /// `site` or `arbitrator`.
    pub role: String,
}

/// `POST /v1/reload`, if it went well.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReloadAnswer {
    /// What has changed.
    #[serde(flatten)]
    pub reloaded: Reloaded,
    /// The warning that formation.toml differs from the configuration in force.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outdated: Option<String>,
}

/// What a reload has changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reloaded {
    /// What has changed, a phrase each; empty if nothing.
    pub changed: Vec<String>,
    /// The keys that changed, with their old and new values. Older members do not say.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<sitegate_host::reload::Change>,
}

/// Whatever went wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// What.
    pub error: String,
    /// What to do about it, if there is something to say.
    pub hint: Option<String>,
}

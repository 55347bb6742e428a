//! `[[member]]` of `formation.toml`: the voters.

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroU8;

use serde::Deserialize;
use sitegate_host::diagnostic::{Diagnostic, Diagnostics, List, Source, Spanned};
use sitegate_protocol::{MemberId, Profile};

use super::address::Address;
use super::names::MemberName;

/// The fewest members of a formation.
pub const MEMBERS_MIN: usize = 2;
/// The most members: with more, every commit waits for a larger majority and gains nothing.
pub const MEMBERS_MAX: usize = 15;

/// Where a text comes from, which decides what its member list has to satisfy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// A file that a formation may be bootstrapped from.
    File,
    /// A text for a running formation, which may have a single member after a recovery.
    Candidate,
    /// Members that the quorum has chosen. The daemon must follow them even if they are unwise.
    Stored,
}

/// One member of the formation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// The member's number, which is never reused for another member.
    pub id: NonZeroU8,
    /// The member's name, which its certificate carries too.
    pub name: MemberName,
    /// The member's role.
    pub role: Role,
    /// The member's addresses, at least one, in the order in which to try them.
    pub addresses: Vec<Address>,
}

impl Member {
    /// The member that a membership describes; `None` if its name or an address is invalid.
    pub(super) fn of(id: MemberId, profile: &Profile) -> Option<Self> {
        Some(Self {
            id: NonZeroU8::new(id.get())?,
            name: profile.name.parse().ok()?,
            role: profile.role.into(),
            addresses: profile.addresses.iter().map(|address| address.parse().ok()).collect::<Option<_>>()?,
        })
    }

    /// The member's number, as the protocol's type.
    pub fn member_id(&self) -> MemberId {
        MemberId::new(self.id.get()).expect("an id in the configuration is not 0")
    }

    /// The member's name, role and addresses, as the protocol stores them.
    pub fn profile(&self) -> Profile {
        let addresses = self.addresses.iter().map(ToString::to_string).collect();
        Profile { name: self.name.to_string(), role: self.role.into(), addresses }
    }
}

/// The role of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// Votes, and may hold tickets.
    Site,
    /// Votes, and never holds tickets.
    Arbitrator,
}

impl From<Role> for sitegate_protocol::Role {
    fn from(role: Role) -> Self {
        match role {
            Role::Site => Self::Site,
            Role::Arbitrator => Self::Arbitrator,
        }
    }
}

impl From<sitegate_protocol::Role> for Role {
    fn from(role: sitegate_protocol::Role) -> Self {
        match role {
            sitegate_protocol::Role::Site => Self::Site,
            sitegate_protocol::Role::Arbitrator => Self::Arbitrator,
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Site => "site",
            Self::Arbitrator => "arbitrator",
        })
    }
}

/// `[[member]]` as written.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct MemberEntry {
    id: Spanned<NonZeroU8>,
    name: Spanned<MemberName>,
    role: Role,
    address: List<Address>,
}

/// The members by ascending id, checked against each other.
pub(super) fn resolve_members(
    entries: &[MemberEntry],
    origin: Origin,
    source: &Source,
    diagnostics: &mut Diagnostics,
) -> Vec<Member> {
    let file = |cause: String| Diagnostic::of_file(source.file(), cause);
    if entries.is_empty() || (origin == Origin::File && entries.len() < MEMBERS_MIN) {
        let cause =
            format!("found {} [[member]], but a formation needs at least {MEMBERS_MIN}", entries.len());
        diagnostics
            .add(file(cause).hint("list every site and arbitrator; three members survive the loss of one"));
    }
    if entries.len() > MEMBERS_MAX {
        let cause = format!("found {} [[member]], but the limit is {MEMBERS_MAX}", entries.len());
        diagnostics
            .add(file(cause).hint("remove some members; five members already survive the loss of two"));
    }
    if origin != Origin::Stored
        && !entries.is_empty()
        && !entries.iter().any(|entry| entry.role == Role::Site)
    {
        let cause = "no member is a site, and only sites can hold tickets".to_owned();
        diagnostics.add(file(cause).hint("set `role = \"site\"` for the members that run resources"));
    }
    let mut members: Vec<Member> = Vec::new();
    let mut owners = BTreeMap::new();
    for entry in entries.iter().take(MEMBERS_MAX) {
        if origin != Origin::Stored {
            entry.clashes(&members, &mut owners, source).into_iter().for_each(|clash| diagnostics.add(clash));
        }
        members.push(entry.resolve(source, diagnostics));
    }
    members.sort_by_key(|member| member.id);
    members
}

impl MemberEntry {
    fn resolve(&self, source: &Source, diagnostics: &mut Diagnostics) -> Member {
        let addresses = self.address.get_ref();
        if addresses.is_empty() {
            let cause = format!("member `{}` has no address", self.name.get_ref());
            let hint = "add a host name or IP address at which the other members can reach this member";
            diagnostics.add(Diagnostic::at(source, self.address.span(), cause).hint(hint));
        }
        Member {
            id: *self.id.get_ref(),
            name: self.name.get_ref().clone(),
            role: self.role,
            addresses: addresses.iter().map(|address| address.get_ref().clone()).collect(),
        }
    }

    /// Reports the fields that this member shares with an earlier one, or has twice. `owners` has the
    /// addresses seen so far.
    fn clashes<'e>(
        &'e self,
        before: &[Member],
        owners: &mut BTreeMap<&'e Address, &'e MemberName>,
        source: &Source,
    ) -> Vec<Diagnostic> {
        let mut clashes = Vec::new();
        if let Some(other) = before.iter().find(|other| other.id == *self.id.get_ref()) {
            let cause = format!("id {} is already used by `{}`", other.id, other.name);
            let hint = "give each member a unique id, and never reuse the id of a removed member";
            clashes.push(Diagnostic::at(source, self.id.span(), cause).hint(hint));
        }
        let name = self.name.get_ref();
        if let Some(other) = before.iter().find(|other| other.name == *name) {
            let cause = format!("the name `{name}` is already used by the member with id {}", other.id);
            clashes
                .push(Diagnostic::at(source, self.name.span(), cause).hint("give each member a unique name"));
        }
        for address in self.address.get_ref() {
            if let Some(owner) = owners.insert(address.get_ref(), name) {
                let cause = format!("{} is already an address of `{owner}`", address.get_ref());
                let hint = "list each address once; members on one machine need different ports";
                clashes.push(Diagnostic::at(source, address.span(), cause).hint(hint));
            }
        }
        clashes
    }
}

//! `sitegate member add`, `remove` and `replace`.

use clap::{Args, ValueEnum};
use sitegate_api::{MembersChange, MembersRequest};
use sitegate_member::config::{Address, MemberName};

use super::command::{Change, HowArgs, WaitArgs};
use crate::terminal::failure::Failure;

/// `sitegate member add`.
#[derive(Debug, Args)]
pub(crate) struct AddArgs {
    /// Whether the new member may hold tickets, or only votes
    #[arg(long)]
    role: Role,
    #[command(flatten)]
    host: HostArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Role {
    Site,
    Arbitrator,
}

/// `sitegate member replace`, and the part of `add` that names the new host.
#[derive(Debug, Args)]
pub(crate) struct HostArgs {
    /// The address of the new host; repeat the option for several
    #[arg(long, value_name = "HOST[:PORT]", required = true)]
    address: Vec<Address>,
    #[command(flatten)]
    member: MemberArgs,
}

/// `sitegate member remove`, and what the other changes share with it.
#[derive(Debug, Args)]
pub(crate) struct MemberArgs {
    /// The member's name
    name: MemberName,
    /// Check the change and show its result, but change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    how: HowArgs,
}

pub(super) async fn add(args: &AddArgs) -> Result<(), Failure> {
    let role = match args.role {
        Role::Site => sitegate_api::Role::Site,
        Role::Arbitrator => sitegate_api::Role::Arbitrator,
    };
    let request = MembersRequest { role: Some(role), ..args.host.request(MembersChange::Add) };
    give(request, &args.host.member.how.wait).await
}

pub(super) async fn remove(args: &MemberArgs) -> Result<(), Failure> {
    give(args.request(MembersChange::Remove), &args.how.wait).await
}

pub(super) async fn replace(args: &HostArgs) -> Result<(), Failure> {
    give(args.request(MembersChange::Replace), &args.member.how.wait).await
}

async fn give(request: MembersRequest, wait: &WaitArgs) -> Result<(), Failure> {
    Change::Members(request).give(wait).await
}

impl HostArgs {
    fn request(&self, change: MembersChange) -> MembersRequest {
        let addresses = self.address.iter().map(ToString::to_string).collect();
        MembersRequest { addresses, ..self.member.request(change) }
    }
}

impl MemberArgs {
    fn request(&self, change: MembersChange) -> MembersRequest {
        MembersRequest {
            member: Some(self.name.to_string()),
            dry_run: self.dry_run,
            reason: self.how.reason.clone(),
            ..MembersRequest::new(change)
        }
    }
}

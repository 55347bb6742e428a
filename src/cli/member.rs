//! `sitegate member add`, `remove` and `replace`.

use clap::{Args, ValueEnum};
use sitegate_member::api::types::MembersRequest;
use sitegate_member::config::{Address, MemberName};

use super::command::{Change, HowArgs, WaitArgs};
use crate::terminal::failure::Failure;

/// The route of every change of the members.
pub(super) const PATH: &str = "/v1/members/change";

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
        Role::Site => "site",
        Role::Arbitrator => "arbitrator",
    };
    let request = MembersRequest { role: Some(role.to_owned()), ..args.host.request("add") };
    give(&request, &args.host.member.how.wait).await
}

pub(super) async fn remove(args: &MemberArgs) -> Result<(), Failure> {
    give(&args.request("remove"), &args.how.wait).await
}

pub(super) async fn replace(args: &HostArgs) -> Result<(), Failure> {
    give(&args.request("replace"), &args.member.how.wait).await
}

async fn give(request: &MembersRequest, wait: &WaitArgs) -> Result<(), Failure> {
    let summary = format!("{} {}", request.change, request.member.as_deref().unwrap_or_default());
    Change::new(PATH, request, summary)?.give(wait).await
}

impl HostArgs {
    fn request(&self, change: &str) -> MembersRequest {
        let addresses = self.address.iter().map(ToString::to_string).collect();
        MembersRequest { addresses, ..self.member.request(change) }
    }
}

impl MemberArgs {
    fn request(&self, change: &str) -> MembersRequest {
        MembersRequest {
            change: change.to_owned(),
            member: Some(self.name.to_string()),
            dry_run: self.dry_run,
            reason: self.how.reason.clone(),
            ..MembersRequest::default()
        }
    }
}

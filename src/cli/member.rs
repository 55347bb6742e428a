//! `sitegate member add`, `remove` and `replace`.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use sitegate_api::{MembersChange, MembersRequest, StatusQuery};
use sitegate_config::{Address, MemberName};
use sitegate_host::errln;
use tokio::sync::mpsc;

use super::command::{Change, HowArgs, NewHost, too_old};
use crate::api::client::client_of;
use crate::pki::SetupDirectory;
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
    /// Write the new host's bundle in this directory from `sitegate create` [default: the current directory, if it is one]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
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
    args.host.give(request).await
}

pub(super) async fn remove(args: &MemberArgs) -> Result<(), Failure> {
    Change::Members(args.request(MembersChange::Remove)).give(&args.how.wait).await
}

pub(super) async fn replace(args: &HostArgs) -> Result<(), Failure> {
    args.give(args.request(MembersChange::Replace)).await
}

impl HostArgs {
    /// The bundle is written while the command waits, because the new host needs it to join.
    async fn give(&self, request: MembersRequest) -> Result<(), Failure> {
        let (change, wait) = (Change::Members(request), &self.member.how.wait);
        let directory = self.directory().await?;
        if self.member.dry_run {
            return change.give(wait).await;
        }
        let (recorded, mut is_recorded) = mpsc::channel(1);
        let host = NewHost { recorded, has_bundle: directory.is_some() };
        let bundle = async {
            match (is_recorded.recv().await, &directory) {
                (None, _) => {}
                (Some(()), Some(directory)) => self.write_bundle(directory).await?,
                (Some(()), None) => errln!(
                    "hint: for a bundle that `sitegate join` installs, repeat this command in the directory from `sitegate create`, with --member"
                ),
            }
            Ok(())
        };
        tokio::try_join!(change.give_for_host(wait, host), bundle).map(drop)
    }

    /// Where the bundle goes. Only a directory that was asked for has to be usable.
    async fn directory(&self) -> Result<Option<SetupDirectory>, Failure> {
        let directory = SetupDirectory::new(self.dir.as_deref().unwrap_or(Path::new(".")));
        if self.dir.is_none() && !directory.is_in_use() {
            return Ok(None);
        }
        let status = client_of(self.member.how.wait.place.resolve()?).status(&StatusQuery::first(1)).await?;
        let usable = directory.host(&self.member.name).and(directory.authority(&status.formation.parse()?));
        match usable {
            Ok(_) => Ok(Some(directory)),
            Err(error) if self.dir.is_some() => Err(error.into()),
            Err(_) => {
                errln!("note: no bundle is written, because the CA of {} is not in pki/ca", status.formation);
                Ok(None)
            }
        }
    }

    async fn write_bundle(&self, directory: &SetupDirectory) -> Result<(), Failure> {
        let name = &self.member.name;
        let config = client_of(self.member.how.wait.place.resolve()?).config(None).await.map_err(too_old)?;
        if directory.update_formation(&config.text)? {
            errln!("saved the configuration in force as {}", directory.formation_file().display());
        }
        let bundles = directory.write_bundles(std::slice::from_ref(name)).inspect_err(|_| {
            errln!("{name} is added, but its bundle cannot be written; correct this, and run `sitegate bundle {name}`:");
        })?;
        for bundle in bundles {
            let path = bundle.path.display();
            errln!(
                "{path} holds a private key (mode 0600); copy it to {name}, and run `sitegate join {name}.bundle` there"
            );
        }
        Ok(())
    }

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

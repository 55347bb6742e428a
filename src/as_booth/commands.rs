//! booth's commands that change something: grants, revokes and attributes.

use std::fs::File;

use sitegate_api::{
    AttributeStatus, Command, CommandRequest, RefusalCode, Role, Status, TicketStatus, Wanted,
};
use sitegate_config::Configuration;
use sitegate_host::diagnostic::Period;

use super::args::{ChangeArgs, CommonArgs, Geostore, StoreArgs, StoreCommand};
use super::instance::Instance;
use super::length::{NAME_MAX, check_length};
use super::{code, hints, log, show};
use crate::cli::command::{WaitArgs, obtain};
use crate::cli::commit;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print;

/// The longest that any command waits.
const PATIENCE: Period = Period::from_secs(300);

/// The ticket and the site that a command line selects.
struct Target {
    instance: Instance,
    status: Status,
    ticket: TicketStatus,
    /// The name of the site after `-s`.
    site: Option<String>,
}

impl Target {
    async fn find(common: &CommonArgs, site: Option<&str>, ticket: Option<&str>) -> Result<Self, Failure> {
        site.map_or(Ok(()), |site| check_length(site, "site name", NAME_MAX))?;
        ticket.map_or(Ok(()), |ticket| check_length(ticket, "ticket name", NAME_MAX))?;
        let instance = Instance::for_command(common.conf.as_deref(), site)?;
        let (status, ticket) = show::ticket(&instance, ticket).await?;
        let site = match site {
            Some("other") => Some(other_site(&status)?),
            Some(site) => Some(instance.places().site(site)?),
            None => None,
        };
        Ok(Self { instance, status, ticket, site })
    }

    /// The site after `-s`, or else this one.
    fn site_or_own(&self) -> Result<String, Failure> {
        let own = (self.status.role == Role::Site).then(|| self.status.member.clone());
        self.site.clone().or(own).ok_or_else(|| {
            Failure::new(Exit::Usage, "an arbitrator holds no tickets").hint("name a site with -s")
        })
    }

    fn request(&self, command: Command, site: Option<String>) -> CommandRequest {
        CommandRequest {
            ticket: Some(self.ticket.ticket.clone()),
            site,
            reason: Some("requested with booth's command line".to_owned()),
            ..CommandRequest::new(command)
        }
    }

    async fn give(&self, request: &CommandRequest) -> Result<String, Failure> {
        let given = obtain(request.clone(), &WaitArgs::for_long(self.instance.place(), PATIENCE)).await;
        given.map_err(|failure| self.explain(failure, request))
    }

    fn explain(&self, failure: Failure, request: &CommandRequest) -> Failure {
        hints::of_command(failure, &self.instance, request, &self.ticket)
    }

    /// Whether this user can ask other sites. That takes this member's key, which the users of the socket's
    /// group cannot read.
    fn can_ask_other_sites(&self) -> bool {
        Configuration::load(&self.instance.directory)
            .is_ok_and(|loaded| File::open(loaded.local.tls.key).is_ok())
    }

    fn attributes(&self) -> Result<impl Iterator<Item = &AttributeStatus>, Failure> {
        let site = self.site_or_own()?;
        Ok(self.ticket.attributes.iter().filter(move |attribute| attribute.site == site))
    }

    /// Sets an attribute, or deletes it.
    async fn change(&self, attribute: String, value: Option<String>) -> Result<String, Failure> {
        let command = if value.is_some() { Command::SetAttribute } else { Command::DeleteAttribute };
        let request = self.request(command, Some(self.site_or_own()?));
        let request = CommandRequest { attribute: Some(attribute), value, ..request };
        match self.give(&request).await {
            Err(unset) if request.value.is_none() && unset.code == Some(RefusalCode::NoSuchAttribute) => {
                Ok(unset.text().to_owned())
            }
            given => given,
        }
    }
}

fn other_site(status: &Status) -> Result<String, Failure> {
    let mut others =
        status.members.iter().filter(|member| member.role == Role::Site && member.name != status.member);
    match (others.next(), others.next()) {
        (Some(other), None) => Ok(other.name.clone()),
        _ => Err(Failure::new(Exit::Usage, "`-s other` needs exactly one other site")
            .hint("give the site's address after -s")),
    }
}

impl ChangeArgs {
    async fn target(&self) -> Result<Target, Failure> {
        Target::find(&self.common, self.site.as_deref(), self.ticket.as_deref().or(self.last.as_deref()))
            .await
    }
}

/// `booth grant`.
pub(super) async fn grant(args: &ChangeArgs) -> Result<u8, Failure> {
    let target = args.target().await?;
    let site = target.site_or_own()?;
    let waits = args.wait_commit || site == target.status.member || target.can_ask_other_sites();
    // For a leased ticket, booth's `-F` skips the wait for a lost site to stop. Sitegate never skips that.
    let force = args.force && target.ticket.wanted == Wanted::Manual;
    let request = CommandRequest { force, ..target.request(Command::Grant, Some(site)) };
    let granted = async {
        let holds = target.give(&request).await?;
        if !waits {
            return Ok(format!("grant succeeded (CIB commit pending) {holds}"));
        }
        let place = target.instance.place();
        let started = commit::wait(request.ticket.as_slice(), &place, PATIENCE.get()).await;
        started.map_err(|failure| match failure.exit {
            // This failure's hint is about the other site, and names no flag.
            Exit::Unreachable if !target.can_ask_other_sites() => failure,
            _ => target.explain(failure, &request),
        })?;
        Ok(format!("grant succeeded! {holds}"))
    };
    log::info(&granted.await.inspect_err(|_: &Failure| log::info("grant failed!"))?);
    Ok(code::OK)
}

/// `booth revoke`.
pub(super) async fn revoke(args: &ChangeArgs) -> Result<u8, Failure> {
    if args.force || args.wait_commit {
        let option = if args.force { "-F" } else { "-C" };
        return Err(Failure::new(Exit::Usage, format!("{option} is only for `booth grant`"))
            .hint(format!("leave out {option}: a revoke always waits until the resources have stopped")));
    }
    let target = args.target().await?;
    let TicketStatus { holder, holders, .. } = &target.ticket;
    // `-s` only selects whom to ask, unless several sites hold a manual ticket.
    let only_at = target.site.clone().filter(|site| holders.len() > 1 && holders.contains(site));
    let holds = target
        .give(&target.request(Command::Revoke, only_at))
        .await
        .inspect_err(|_| log::info("revoke failed!"))?;
    log::info(&if holder.is_some() {
        format!("revoke succeeded! {holds}")
    } else {
        "ticket is not owned".to_owned()
    });
    Ok(code::OK)
}

impl Geostore {
    /// Runs the command.
    pub(super) async fn run(self) -> Result<u8, Failure> {
        match self.command {
            StoreCommand::Set { of, attribute, value } => {
                log::info(&of.target().await?.change(attribute, Some(value)).await?);
            }
            StoreCommand::Delete { of, attribute } => {
                log::info(&of.target().await?.change(attribute, None).await?);
            }
            StoreCommand::Get { of, attribute } => {
                let target = of.target().await?;
                let found = target.attributes()?.find(|found| found.name == attribute);
                let unset =
                    || Failure::new(Exit::Refused, format!("attribute \"{attribute}\" does not exist"));
                print(&format!("{}\n", found.ok_or_else(unset)?.value))?;
            }
            StoreCommand::List { of } => {
                let line = |AttributeStatus { name, value, age_ms, .. }: &AttributeStatus| {
                    format!("{name} {value} {}\n", log::at(-i64::try_from(*age_ms).unwrap_or(i64::MAX)))
                };
                let target = of.target().await?;
                print(&target.attributes()?.map(line).collect::<String>())?;
            }
        }
        Ok(code::OK)
    }
}

impl StoreArgs {
    async fn target(&self) -> Result<Target, Failure> {
        Target::find(&self.common, self.site.as_deref(), self.ticket.as_deref()).await
    }
}

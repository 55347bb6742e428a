//! The commands that an agent carries out: `reinit` and `restore`, and for PostgreSQL also `maintenance`, `reload` and `restart`.

use std::time::Duration;

use clap::{Args, ValueEnum};
use sitegate_api::postgres::{Database, InSync, Mode, Request, Server, ServerRole, outcome};
use sitegate_api::{
    AttributeWrite, AttributesQuery, Client, Command, CommandRequest, StatusQuery, TicketAttributes,
    WriteOutcome,
};
use sitegate_config::{MemberName, parse_ticket};
use sitegate_host::diagnostic::Period;
use sitegate_host::text::one_line;
use sitegate_protocol::TicketName;
use tokio::time::{Instant, sleep};

use crate::api::client::client_of;
use crate::api::place::PlaceArgs;
use crate::cli::command::WaitArgs;
use crate::cli::give::{self, GiveArgs};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print;
use sitegate_terminal::timeout::parse_timeout;

const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The options that all these commands take.
#[derive(Debug, Args)]
pub(crate) struct RequestArgs {
    /// The ticket
    #[arg(value_parser = parse_ticket)]
    ticket: TicketName,
    /// A reason to record in the history
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// How long to wait for each step; the agent completes the request even after that
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = parse_timeout)]
    timeout: Period,
    #[command(flatten)]
    place: PlaceArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Switch {
    On,
    Off,
}

/// `sitegate postgres maintenance`.
#[derive(Debug, Args)]
pub(crate) struct MaintenanceArgs {
    #[command(flatten)]
    request: RequestArgs,
    /// Whether it begins or ends
    switch: Switch,
    /// Only at this site
    #[arg(long, value_name = "SITE")]
    site: Option<MemberName>,
}

/// `sitegate postgres reinit`.
#[derive(Debug, Args)]
pub(crate) struct ReinitArgs {
    #[command(flatten)]
    request: RequestArgs,
    /// The site of the standby, whose data is replaced
    #[arg(long, value_name = "SITE")]
    site: MemberName,
}

/// The state of a pair when the command began.
struct Pair<'a> {
    args: &'a RequestArgs,
    client: Client,
    database: Database,
    attributes: TicketAttributes,
}

pub(crate) async fn maintenance(args: &MaintenanceArgs) -> Result<(), Failure> {
    let pair = Pair::find(&args.request).await?.of_postgres()?;
    let servers = match &args.site {
        Some(site) => vec![pair.server(site.as_str())?],
        None => pair.database.servers.iter().collect(),
    };
    let (request, state) = match args.switch {
        Switch::On => (Request::Maintenance, "in maintenance"),
        Switch::Off => (Request::Resume, "not in maintenance"),
    };
    let mut sent = Vec::new();
    for server in servers {
        // Any other request is left to finish.
        let is_needed = args.switch == Switch::On || pair.is_maintained(server);
        sent.push((server, if is_needed { Some(pair.send(server, &request).await?) } else { None }));
    }
    for (server, request) in sent {
        let note = match request {
            Some(_) if server.role.is_none() => ", once that site is reachable",
            Some(request) => pair.wait(server, &request).await.map(|()| "")?,
            None => "",
        };
        print(&format!("PostgreSQL at {} is {state}{note}\n", one_line(&server.site)))?;
    }
    Ok(())
}

pub(crate) async fn reinit(args: &ReinitArgs) -> Result<(), Failure> {
    let pair = Pair::find(&args.request).await?;
    let site = args.site.as_str();
    let standby = pair.server(site)?;
    if pair.primary()?.site == site {
        return Err(refused(format!("{site} is the primary")).hint("name the site of the standby"));
    }
    if pair.database.mode == Some(Mode::Strict)
        && standby.role == Some(ServerRole::Standby)
        && standby.problem.is_none()
    {
        return Err(refused(
            "in strict mode, no commit would succeed until the clone has finished".to_owned(),
        )
        .hint("set mode = \"sync\" at both sites meanwhile, and reload"));
    }
    pair.refuse_unless_attended(standby)?;
    print(&format!("Cloning the standby at {site}\n"))?;
    pair.ask(standby, &Request::Reinit).await?;
    print(&format!("{site} is cloned, and is a failover target again once it has caught up\n"))
}

pub(crate) async fn restore(args: &RequestArgs) -> Result<(), Failure> {
    let pair = Pair::find(args).await?;
    if pair.database.recipe.is_none() {
        return Err(refused(format!("{} gates PostgreSQL, whose kept data only you can merge", args.ticket))
            .hint("see \"Diverged data directories\" in the manual's page on PostgreSQL"));
    }
    let primary = pair.primary()?;
    pair.database.servers.iter().try_for_each(|server| pair.refuse_unless_attended(server))?;
    pair.ask(primary, &Request::Restore).await?;
    print(&format!(
        "{} has the missing files now, and none was overwritten. The kept directories stay until you delete them.\n",
        one_line(&primary.site)
    ))
}

pub(crate) async fn reload(args: &RequestArgs) -> Result<(), Failure> {
    let pair = Pair::find(args).await?.of_postgres()?;
    pair.database.servers.iter().try_for_each(|server| pair.refuse_unless_attended(server))?;
    for server in &pair.database.servers {
        pair.ask(server, &Request::Reload).await?;
        print(&format!("The server at {} has reloaded\n", one_line(&server.site)))?;
    }
    Ok(())
}

pub(crate) async fn restart(args: &RequestArgs) -> Result<(), Failure> {
    let pair = Pair::find(args).await?.of_postgres()?;
    let primary = pair.primary()?;
    pair.database.servers.iter().try_for_each(|server| pair.refuse_unless_attended(server))?;
    let is_ready =
        |server: &&Server| server.role == Some(ServerRole::Standby) && server.in_sync == Some(InSync::Yes);
    let standby = pair.database.servers.iter().find(is_ready).ok_or_else(|| {
        refused(format!("no standby is in sync: {}", pair.database.text))
            .hint("wait until one is, and repeat the command")
    })?;
    pair.ask(primary, &Request::Restart).await?;
    pair.ask(standby, &Request::Restart).await?;
    print(&format!("The standby at {} has restarted\n", one_line(&standby.site)))?;
    let request = CommandRequest {
        ticket: Some(args.ticket.to_string()),
        site: Some(standby.site.clone()),
        reason: args.reason.clone().or_else(|| Some("restart of PostgreSQL".to_owned())),
        ..CommandRequest::new(Command::Move)
    };
    give::run(request, &GiveArgs::until_started(), &WaitArgs::for_long(args.place.clone(), args.timeout))
        .await?;
    pair.await_standby(&primary.site).await
}

fn refused(text: String) -> Failure {
    Failure::new(Exit::Refused, text)
}

impl<'a> Pair<'a> {
    async fn find(args: &'a RequestArgs) -> Result<Self, Failure> {
        let client = client_of(args.place.resolve()?);
        let ticket = args.ticket.as_str();
        let attributes = client.attributes(ticket, &AttributesQuery { site: None }).await?;
        let status = client.status(&StatusQuery::matching(&[ticket.to_owned()])).await?;
        let database = status.databases.into_iter().find(|database| database.ticket == ticket);
        let none = || {
            refused(format!("{ticket} gates no replicated data"))
                .hint("`sitegate status` lists the databases")
        };
        let database = database.ok_or_else(none)?;
        if attributes.sites.iter().all(|at| at.value(database.names().role).is_none()) {
            return Err(refused(format!("sitegate only watches the replication of {ticket}"))
                .hint("repair it with the tools of the software that runs it"));
        }
        Ok(Self { args, client, database, attributes })
    }

    fn of_postgres(self) -> Result<Self, Failure> {
        if self.database.recipe.is_some() {
            return Err(refused(format!("{} gates no PostgreSQL", self.args.ticket)));
        }
        Ok(self)
    }

    fn server(&self, site: &str) -> Result<&Server, Failure> {
        let found = self.database.servers.iter().find(|server| server.site == site);
        found.ok_or_else(|| refused(format!("{site} has no server under {}", self.args.ticket)))
    }

    fn primary(&self) -> Result<&Server, Failure> {
        let found = self.database.servers.iter().find(|server| server.role == Some(ServerRole::Primary));
        found.ok_or_else(|| refused(format!("no primary runs: {}", self.database.text)))
    }

    fn is_maintained(&self, server: &Server) -> bool {
        self.attributes
            .at(&server.site)
            .and_then(|at| at.value(self.database.names().request))
            .map(Request::of)
            == Some(Request::Maintenance)
    }

    fn refuse_unless_attended(&self, server: &Server) -> Result<(), Failure> {
        if self.is_maintained(server) {
            let hint = format!("run `sitegate postgres maintenance {} off` first", self.args.ticket);
            return Err(refused(format!("{} is in maintenance", server.site)).hint(hint));
        }
        server.role.as_ref().map(drop).ok_or_else(|| refused(format!("{} is unreachable", server.site)))
    }

    /// Waits until the former primary at `site` has restarted and is in sync.
    async fn await_standby(&self, site: &str) -> Result<(), Failure> {
        let query = StatusQuery::matching(&[self.args.ticket.to_string()]);
        let began = Instant::now();
        while began.elapsed() < self.args.timeout.get() {
            let databases = self.client.status(&query).await?.databases;
            match databases.iter().flat_map(|it| &it.servers).find(|it| it.site == site) {
                Some(Server { role: Some(ServerRole::Standby), in_sync: Some(InSync::Yes), .. }) => {
                    return print(&format!(
                        "The server at {} has restarted, and is in sync\n",
                        one_line(site)
                    ));
                }
                Some(Server { role: Some(ServerRole::Stopped), problem: Some(why), .. }) => {
                    return Err(refused(format!("{site}: {why}")));
                }
                _ => sleep(LOOK_EVERY).await,
            }
        }
        Err(Failure::timed_out(self.args.timeout.get(), &format!("{site} is not in sync yet")))
    }

    async fn ask(&self, server: &Server, request: &Request) -> Result<(), Failure> {
        self.wait(server, &self.send(server, request).await?).await
    }

    /// Sends `request` to the agent as an attribute, and returns that attribute's value.
    async fn send(&self, server: &Server, request: &Request) -> Result<String, Failure> {
        let value = format!("{request} {}", jiff::Timestamp::now().as_millisecond());
        let write = AttributeWrite::set(
            self.args.ticket.as_str(),
            &server.site,
            self.database.names().request,
            &value,
        );
        let write = AttributeWrite { reason: self.args.reason.clone(), ..write };
        match self.client.write_attribute(&write).await? {
            WriteOutcome::Written { .. } => Ok(value),
            WriteOutcome::Refused { text, .. } => Err(refused(text)),
            WriteOutcome::Unknown { text } => Err(Failure::timed_out(write.timeout, &text)),
        }
    }

    async fn wait(&self, Server { site, .. }: &Server, request: &str) -> Result<(), Failure> {
        let ticket = self.args.ticket.as_str();
        let began = Instant::now();
        let names = self.database.names();
        while began.elapsed() < self.args.timeout.get() {
            let all = self.client.attributes(ticket, &AttributesQuery { site: Some(site.clone()) }).await?;
            let value = |name| all.at(site).and_then(|at| at.value(name));
            if let Some(result) = outcome(request, value(names.reply)) {
                return result.map_err(|why| refused(format!("{site}: {why}")));
            }
            if value(names.request) != Some(request) {
                return Err(refused(format!("another command has replaced the request to {site}")));
            }
            sleep(LOOK_EVERY).await;
        }
        Err(Failure::timed_out(self.args.timeout.get(), &format!("the agent at {site} has not finished"))
            .hint(format!("see `journalctl -u {}` there; `sitegate attr delete {ticket} {} --site {site}` withdraws the request", names.agent, names.request)))
    }
}

//! The command line: its arguments, and the implementation of each command.

use std::process::ExitCode;

use sitegate_api::{Command as Kind, CommandRequest};
use sitegate_config::MemberName;
use sitegate_host::errln;

use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

mod adopted;
#[cfg(test)]
mod advice;
mod args;
mod attest;
mod attr;
mod booth;
pub(crate) mod command;
pub(crate) mod commit;
mod completions;
mod config;
mod dashboard;
mod downtime;
mod drill;
mod fence;
mod give;
mod groups;
mod health;
mod history;
mod holds;
mod host;
mod init;
mod look;
mod member;
mod notify;
mod on_host;
mod pattern;
mod postgres;
mod recover;
mod reload;
mod replica;
mod report;
mod run;
mod site;
mod status;
mod text;
mod ticket;
mod tune;
mod verdict;
mod verify;

use args::{
    AttestArgs, Cli, Command, ControlCommand, MemberCommand, ReadmitArgs, SiteArgs, TicketArgs, TicketCommand,
};
use booth::{ExportCommand, ImportCommand};
use command::{HowArgs, WaitArgs, give};
use pattern::is_pattern;

/// Runs the program. `version` is for `--version`.
pub fn main(version: &'static str) -> ExitCode {
    let cli = match Cli::from_command_line(version) {
        Ok(cli) => cli,
        Err(code) => return code,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = runtime
        .map_err(|error| Failure::machine("start", &error))
        .and_then(|runtime| runtime.block_on(begin(&cli.command)));
    match result {
        Ok(code) => code,
        Err(failure) => {
            // If standard error is closed, the exit code still reports the failure.
            errln!("{}", failure.printed());
            failure.exit.into()
        }
    }
}

async fn begin(command: &Command) -> Result<ExitCode, Failure> {
    match command {
        Command::Run(args) => run::run(args).await,
        Command::Holds(args) => holds::run(args),
        Command::Health(args) => Ok(health::run(args).await),
        command => {
            let logins = sitegate_setup::ssh::args::Logins::read();
            let result = carry_out(command).await;
            if result.as_ref().is_err_and(|failure| matches!(failure.exit, Exit::Refused | Exit::Usage)) {
                logins.write();
            }
            result.map(|()| Exit::Done.into())
        }
    }
}

async fn carry_out(command: &Command) -> Result<(), Failure> {
    match command {
        Command::Run(_) | Command::Holds(_) | Command::Health(_) => {
            unreachable!("`begin` runs the commands with exit codes of their own")
        }
        Command::RunJoined(args) => run::join(args).await,
        Command::OnHost(command) => on_host::run(command).await,
        Command::Status(args) => status::run(args).await,
        Command::Explain(args) => look::explain(args).await,
        Command::Drill(args) => drill::run(args).await,
        Command::Tune(args) => tune::run(args).await,
        Command::History(args) => history::run(args).await,
        Command::Dashboard(args) => dashboard::run(args).await,
        Command::Report(args) => report::run(args).await,
        Command::Notify(command) => notify::run(command).await,
        Command::Ticket(TicketCommand::Add(args)) => ticket::add(args).await,
        Command::Ticket(TicketCommand::Remove(args)) => ticket::remove(args).await,
        Command::Ticket(TicketCommand::Set(args)) => ticket::set::run(args).await,
        Command::Ticket(TicketCommand::HandBack(args)) => ticket::adopt::hand_back(args).await,
        Command::Ticket(TicketCommand::Adopt(args)) => ticket::adopt::adopt(args).await,
        Command::Ticket(TicketCommand::EditSite(args)) => ticket::edit_site(args).await,
        Command::Ticket(TicketCommand::Forget(args)) => {
            let (request, wait) = about_ticket(Kind::Forget, args, None);
            give(request, wait).await
        }
        Command::Member(MemberCommand::List(args)) => look::members(args).await,
        Command::Member(MemberCommand::Readmit(args)) => give(readmit_request(args), &args.how.wait).await,
        Command::Member(MemberCommand::Add(args)) => member::add(args).await,
        Command::Member(MemberCommand::Remove(args)) => member::remove(args).await,
        Command::Member(MemberCommand::Replace(args)) => member::replace(args).await,
        Command::Config(command) => config::run(command).await,
        Command::Recover(args) => recover::run(args).await,
        Command::Attr(command) => attr::run(command).await,
        Command::Postgres(command) => postgres::run(command).await,
        Command::Replica(command) => replica::run(command).await,
        Command::Recipe(command) => sitegate_playground::run_recipe(command).await,
        Command::Fence(command) => fence::run(command).await,
        Command::Check(args) => host::check(args),
        Command::Reload(args) => reload::run(args).await,
        Command::Import(ImportCommand::Booth(args)) => booth::import_booth(args).await,
        Command::Export(ExportCommand::Booth(args)) => booth::export_booth(args),
        Command::Create(args) => adopted::create(args).await,
        Command::Bundle(args) => sitegate_setup::repack::run(args),
        Command::Join(args) => sitegate_setup::join::run(args).await,
        Command::Init(args) => init::run(args),
        Command::Site(command) => site::run(command).await,
        Command::Verify(args) => verify::run(args),
        Command::Simulate(args) => crate::simulate::run(args),
        Command::Pki(command) => sitegate_setup::rollout::certificates::run(command),
        Command::Playground(args) => sitegate_playground::run(args).await,
        Command::PlaygroundWriter(command) => sitegate_playground::run_writer(command),
        Command::Completions { shell } => completions::run(*shell),
        Command::Control(command) => control(command).await,
    }
}

async fn control(command: &ControlCommand) -> Result<(), Failure> {
    let (request, wait) = match command {
        ControlCommand::Grant(args) => {
            let (request, wait) = about_ticket(Kind::Grant, &args.ticket, Some(&args.site));
            return give::run(CommandRequest { force: args.force, ..request }, &args.give, wait).await;
        }
        ControlCommand::Move(args) => {
            let (request, wait) = about_ticket(Kind::Move, &args.ticket, Some(&args.to));
            return give::run(CommandRequest { force: args.force, ..request }, &args.give, wait).await;
        }
        ControlCommand::Revoke(args) => {
            let (request, wait) = about_ticket(Kind::Revoke, &args.ticket, args.site.as_ref());
            (CommandRequest { token: args.token, no_stop: args.no_stop, ..request }, wait)
        }
        ControlCommand::Pause(args) => {
            let (request, wait) = about_ticket(Kind::Pause, &args.ticket, None);
            (CommandRequest { unmanaged: args.unmanaged, ..request }, wait)
        }
        ControlCommand::Resume(args) => about_ticket(Kind::Resume, args, None),
        ControlCommand::Standby(args) => about_site(Kind::Standby, &args.site, args.keep),
        ControlCommand::Online(args) => about_site(Kind::Online, args, false),
        ControlCommand::AttestDead(args) => (attest_request(args)?, &args.wait),
    };
    give(request, wait).await
}

fn about_ticket<'a>(
    command: Kind,
    args: &'a TicketArgs,
    site: Option<&MemberName>,
) -> (CommandRequest, &'a WaitArgs) {
    let (ticket, tickets) = match &args.tickets[..] {
        [one] if !is_pattern(one) => (Some(one.clone()), Vec::new()),
        several => (None, several.to_vec()),
    };
    let site = site.map(ToString::to_string);
    (CommandRequest { ticket, tickets, site, ..request(command, &args.how) }, &args.how.wait)
}

fn about_site(command: Kind, args: &SiteArgs, keep: bool) -> (CommandRequest, &WaitArgs) {
    let site = Some(args.site.to_string());
    (CommandRequest { site, keep, ..request(command, &args.how) }, &args.how.wait)
}

fn readmit_request(args: &ReadmitArgs) -> CommandRequest {
    CommandRequest { member: Some(args.name.to_string()), ..request(Kind::Readmit, &args.how) }
}

fn request(command: Kind, how: &HowArgs) -> CommandRequest {
    CommandRequest { reason: how.reason.clone(), ..CommandRequest::new(command) }
}

fn attest_request(args: &AttestArgs) -> Result<CommandRequest, Failure> {
    let ticket = args.ticket.as_ref().map(ToString::to_string);
    attest::confirm(args.site.as_str(), ticket.as_deref(), args.yes_i_have_seen_it_dead)?;
    Ok(CommandRequest {
        ticket,
        site: Some(args.site.to_string()),
        reason: Some(args.reason.clone().map_or_else(attest::reason, Ok)?),
        token: args.token,
        ..CommandRequest::new(Kind::AttestDead)
    })
}

//! `sitegate drill`: a real failover on purpose, timed.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde::{Deserialize, Serialize};
use sitegate_api::{
    Client, Command, CommandRequest, DrillRequest, DrillStep, Forecast, HistoryQuery, LocalState, Overall,
    StartsQuery, Status, StatusQuery, Takeover, TicketStatus,
};
use sitegate_config::{Address, FORMATION_FILE, Formation, parse_ticket};
use sitegate_fence_client::status::{Found, TestedResource};
use sitegate_host::clock::length;
use sitegate_host::diagnostic::{Period, Source};
use sitegate_host::errln;
use sitegate_host::text::one_line;
use sitegate_protocol::TicketName;
use tokio::time::{Instant, sleep, timeout};

use super::command::{WaitArgs, obtain, too_old};
use super::fence;
use super::give::{self, GiveArgs};
use crate::api::client::client_of;
use crate::api::place::{Place, PlaceArgs, fence_socket};
use sitegate_setup::ssh::Reached;
use sitegate_terminal::ask::{Questions, is_interactive};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print;
use sitegate_terminal::progress::Waiting;
use sitegate_terminal::timeout::parse_timeout;

/// The polling interval, which limits the precision of the measured times.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// `sitegate drill`.
#[derive(Debug, Args)]
pub(crate) struct DrillArgs {
    /// The ticket; this site must hold it, unless you run the command on a workstation with ssh
    #[arg(value_parser = parse_ticket)]
    ticket: TicketName,
    /// Fail unless the service runs at the other site within this time
    #[arg(long, value_name = "TIME")]
    within: Option<Period>,
    /// Leave the ticket at the other site
    #[arg(long)]
    stay: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    /// How long to wait for the service's start, and for the move back
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = parse_timeout)]
    timeout: Period,
    /// The fence daemon's socket [default: as in /etc/sitegate/member.toml]
    #[arg(long, value_name = "PATH", help_heading = "Connection")]
    fenced_socket: Option<PathBuf>,
    #[command(flatten)]
    place: PlaceArgs,
}

/// A drill that has passed all checks.
struct Drill<'a> {
    args: &'a DrillArgs,
    client: Client,
    holder: String,
    /// The holder's addresses, if the drill has to run there over ssh.
    remote: Option<Vec<Address>>,
    token: u64,
    successor: String,
    /// How long the holder keeps running without a renewal.
    expire_ms: u64,
    /// The forecast of the failover, until the successor has the ticket.
    bound_ms: u64,
}

/// The times of a drill's events, in ms since the holder stopped renewing.
#[derive(Debug, Default)]
struct Times {
    stopped: Option<u64>,
    fenced: Option<u64>,
    acquired: Option<(u64, String)>,
    recovered: Option<u64>,
}

/// The arguments of a drill that a workstation has confirmed, and runs at the holder.
#[derive(Serialize, Deserialize)]
pub(super) struct Confirmed {
    ticket: String,
    within: Option<String>,
    stay: bool,
    timeout: String,
}

/// # Errors
/// The drill is refused, cancelled, or fails; or the move back does.
pub(super) async fn run(args: &DrillArgs) -> Result<(), Failure> {
    let drill = Drill::prepare(args).await?;
    if let Some(addresses) = &drill.remote {
        let mut reached = Reached::default();
        reached.reach(&args.place.ssh, &drill.holder.parse()?, addresses)?;
        let hosts = reached.ready()?;
        // The holder judges the plan itself before it begins.
        if let Ok(tested) = hosts[0].run("fence test --json", b"") {
            let all = tested.out.lines().filter_map(|line| serde_json::from_str::<TestedResource>(line).ok());
            all.filter(|it| it.name == args.ticket).for_each(|it| warn_of(&it));
        }
        drill.confirm()?;
        let confirmed = Confirmed {
            ticket: args.ticket.to_string(),
            within: args.within.map(|within| within.to_string()),
            stay: args.stay,
            timeout: args.timeout.to_string(),
        };
        let line = serde_json::to_string(&confirmed).expect("it has only strings") + "\n";
        return hosts[0]
            .stream("on-host drill", line.as_bytes())
            .map_err(|failure| Failure::new(failure.exit, failure.text()));
    }
    drill.confirm()?;
    carry_out(&drill, async { drop(tokio::signal::ctrl_c().await) }).await
}

/// The holder's part in a drill from a workstation. It is cancelled when `cancel` completes.
pub(super) async fn run_confirmed(
    confirmed: Confirmed,
    cancel: impl Future<Output = ()>,
) -> Result<(), Failure> {
    let args = DrillArgs {
        ticket: parse_ticket(&confirmed.ticket)?,
        within: confirmed.within.map(|within| within.parse()).transpose()?,
        stay: confirmed.stay,
        yes: true,
        timeout: confirmed.timeout.parse()?,
        fenced_socket: None,
        place: PlaceArgs::default(),
    };
    carry_out(&Drill::prepare(&args).await?, cancel).await
}

async fn carry_out(drill: &Drill<'_>, cancel: impl Future<Output = ()>) -> Result<(), Failure> {
    let args = drill.args;
    let mut times = Times::default();
    let watched = tokio::select! {
        watched = drill.watch(&mut times) => watched?,
        () = cancel => {
            drill.tell(DrillStep::Cancel).await?;
            return Err(Failure::new(Exit::Interrupted, "the drill is cancelled").hint("`sitegate status` shows where the ticket runs"));
        }
    };
    let faults: Vec<String> = drill.failed_fence().await?.into_iter().chain(watched).collect();
    let fault = (!faults.is_empty())
        .then(|| faults.join("; "))
        .or_else(|| times.lateness(drill.bound_ms, args.within));
    let text = times.result(fault.as_deref());
    drill
        .tell(DrillStep::Report {
            passed: fault.is_none(),
            recovered_ms: times.recovered,
            text: text.clone(),
        })
        .await?;
    print(&format!("{}\n", one_line(&text)))?;
    if let Some((_, site)) = &times.acquired {
        // Either move also takes the failover off the count for `takeover-limit`.
        drill.move_to(if args.stay && times.recovered.is_some() { site } else { &drill.holder }).await?;
    }
    fault.map_or(Ok(()), |_| Err(Failure::new(Exit::Failed, "the drill has failed")))
}

/// Prints the warnings of a plan's test, such as that the fence has a node shot.
fn warn_of(tested: &TestedResource) {
    for level in &tested.levels {
        if let Found::Ready { what } = &level.found {
            what.split(Found::WARNING).skip(1).for_each(|warning| errln!("warning: {}", one_line(warning)));
        }
    }
}

fn refusal(text: String, hint: &str) -> Failure {
    Failure::new(Exit::Refused, text + "; nothing was changed").hint(hint)
}

async fn status_of(client: &Client, ticket: &TicketName) -> Result<(Status, TicketStatus), Failure> {
    let mut status = client.status(&StatusQuery::matching(&[ticket.to_string()])).await?;
    let unknown =
        || refusal(format!("there is no ticket {ticket}"), "`sitegate status --all` lists the tickets");
    let ticket = status.tickets.pop().ok_or_else(unknown)?;
    Ok((status, ticket))
}

/// How long the holder runs on without a renewal. After a change, that shrinks to the configured `expire`, while the others
/// still wait for the whole lease.
fn runs_on_ms(lease_ms: u64, configured_ms: Option<u64>, remaining_ms: Option<u64>) -> u64 {
    configured_ms.map_or(lease_ms, |ms| ms.max(remaining_ms.unwrap_or(0)).min(lease_ms))
}

async fn configured_expire_ms(client: &Client, ticket: &TicketName) -> Option<u64> {
    let file = Source::new(FORMATION_FILE, client.config(None).await.ok()?.text);
    Formation::parse_candidate(&file).ok()?.tickets.get(ticket)?.expire.as_millis().try_into().ok()
}

impl<'a> Drill<'a> {
    async fn prepare(args: &'a DrillArgs) -> Result<Self, Failure> {
        let name = &args.ticket;
        let place = args.place.resolve()?;
        let is_remote = matches!(place, Place::Member(..));
        let client = client_of(place);
        let (status, ticket) = status_of(&client, name).await?;
        let explain = format!("see `sitegate explain {name}`");
        let (Some(holder), Some(forecast)) = (ticket.holder, ticket.forecast) else {
            return Err(refusal(format!("no site holds {name} under a lease"), &explain));
        };
        let listed =
            status.members.iter().filter(|member| member.name == holder).flat_map(|member| &member.addresses);
        let mut addresses: Vec<Address> = listed.filter_map(|address| address.parse().ok()).collect();
        addresses.retain(|address| args.place.ssh.may_log_in(&address.host.to_string()));
        let remote = (is_remote || holder != status.member).then_some(addresses);
        if remote.as_ref().is_some_and(Vec::is_empty) {
            return Err(refusal(
                format!("a drill tests the fence plan of {holder}"),
                "add --ssh, or run it as root at that site",
            ));
        }
        if let Some(leader) = ticket.with {
            return Err(refusal(format!("{name} fails over only with {leader}"), "drill that ticket"));
        }
        let problems = Overall::of(&status).problems;
        if let Some(problem) = problems.iter().find(|it| it.id != sitegate_api::ProblemId::SitesDiffer) {
            return Err(refusal(
                format!("the formation is not healthy: {}", problem.text),
                "see `sitegate status`",
            ));
        }
        let (Takeover::Timed, Forecast { successor: Some(successor), within_ms: Some(bound_ms), .. }) =
            (ticket.takeover, forecast)
        else {
            return Err(refusal(format!("no site would take over {name} by itself"), &explain));
        };
        if remote.is_none() {
            let socket = args.fenced_socket.clone().unwrap_or_else(fence_socket);
            let tested = fence::try_plans(&socket, Some(name)).await?;
            fence::judge(&tested)
                .map_err(|failure| refusal(failure.text().to_owned(), "see `sitegate fence test`"))?;
            tested.iter().for_each(warn_of);
        }
        // The deadline may come closer while a question waits for its answer.
        let remaining_ms =
            ticket.local.and_then(|it| it.remaining_ms).filter(|_| args.yes && remote.is_none());
        let expire_ms = runs_on_ms(ticket.expire_ms, configured_expire_ms(&client, name).await, remaining_ms);
        let drill =
            Self { args, client, holder, remote, token: ticket.token, successor, expire_ms, bound_ms };
        drill.try_move(&drill.successor).await?;
        // A member of an older release cannot compare on request.
        for difference in drill.client.compare(&drill.successor, &[name.as_str()]).await.unwrap_or_default() {
            errln!("warning: {}", one_line(&difference.text));
        }
        Ok(drill)
    }

    fn confirm(&self) -> Result<(), Failure> {
        let Self { args: DrillArgs { ticket, yes, .. }, holder, successor, .. } = self;
        let statement = format!(
            "This stops {ticket} for up to {}, plus its start at {successor}.\n\
             {holder} fences it as in a real failover: data that {successor} lacks then may be lost.",
            length(self.bound_ms.saturating_sub(self.expire_ms))
        );
        if *yes {
            errln!("{statement}");
            return Ok(());
        }
        if !is_interactive() {
            return Err(Failure::new(
                Exit::Usage,
                "a drill needs confirmation, but standard input is not a terminal",
            )
            .hint("add --yes"));
        }
        Questions { statement, questions: vec![("Type `yes` to continue: ".to_owned(), "yes".to_owned())] }
            .ask()
    }

    async fn tell(&self, step: DrillStep) -> Result<bool, Failure> {
        let request = DrillRequest { ticket: self.args.ticket.to_string(), token: self.token, step };
        Ok(self.client.drill(&request).await.map_err(too_old)?.drill)
    }

    /// Starts the drill, and follows it to its end. Returns its failure, if any.
    async fn watch(&self, times: &mut Times) -> Result<Option<String>, Failure> {
        let name = &self.args.ticket;
        let holder = &self.holder;
        let began = Instant::now();
        let mark = |what: String| {
            let elapsed = began.elapsed();
            print(&format!("{:5.1}s  {what}\n", elapsed.as_secs_f64()))
                .map(|()| u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX))
        };
        if !self.tell(DrillStep::Begin).await? {
            return Err(refusal(format!("{name} has changed since it was checked"), "repeat the command"));
        }
        mark(format!("{holder} stopped renewing {name}"))?;
        // The loop is bounded, because the holder ends the drill by a deadline.
        let site = loop {
            sleep(LOOK_EVERY).await;
            let (_, ticket) = status_of(&self.client, name).await?;
            let Some(local) = ticket.local else { continue };
            let is_same = ticket.token == self.token;
            if is_same && local.state == LocalState::Held && !local.drill {
                let text = format!(
                    "{holder} has cancelled the drill, and keeps {name}: a member was lost or is not ready, or a command came"
                );
                return Err(Failure::new(Exit::Refused, text).hint("see `sitegate history`"));
            }
            if times.stopped.is_none() && (!is_same || local.state != LocalState::Held) {
                times.stopped = Some(mark(format!("{holder} lost the lease"))?);
            }
            if times.fenced.is_none() && matches!(local.state, LocalState::Stopped | LocalState::Idle) {
                times.fenced = Some(mark(format!("{holder} fenced {name}"))?);
            }
            match ticket.holder {
                Some(_) if is_same && ticket.takeover == Takeover::Confirmed && !local.drill => {
                    return Ok(Some(format!(
                        "the drill is cancelled, and {holder} keeps {name} until it has stopped"
                    )));
                }
                Some(_) if is_same || !ticket.chosen => {}
                Some(site) if site != *holder => break site,
                Some(_) => return Ok(Some(format!("no site took over, so {holder} took {name} back"))),
                None => return Ok(Some(format!("{holder} released {name}"))),
            }
            if began.elapsed() > Duration::from_millis(self.bound_ms) + self.args.timeout.get() {
                return Ok(Some("no site took over".to_owned()));
            }
        };
        times.acquired = Some((mark(format!("{site} acquired {name}"))?, site.clone()));
        let query = StartsQuery { site: site.clone(), ticket: Some(name.to_string()) };
        if let Err(failure) = give::until_started(self.client.clone(), query, self.args.timeout.get()).await {
            return Ok(Some(failure.text().to_owned()));
        }
        times.recovered = Some(mark(format!("{name} runs at {site}"))?);
        Ok(None)
    }

    /// The first sign that the fence plan does not work.
    async fn failed_fence(&self) -> Result<Option<String>, Failure> {
        let name = &self.args.ticket;
        let query = HistoryQuery { ticket: Some(name.to_string()), limit: None };
        let entries = self.client.history(&query).await?.entries;
        let mut own = entries.into_iter().filter(|entry| entry.detail["token"] == self.token);
        Ok(own.find_map(|entry| match entry.kind.as_str() {
            "fence-level-failed" => Some(entry.text),
            "fencing" if entry.detail["stray"] == true => {
                Some(format!("the fence plan reported success, but `status` showed that {name} still ran"))
            }
            _ => None,
        }))
    }

    fn move_request(&self, site: &str) -> (CommandRequest, WaitArgs) {
        let ticket = Some(self.args.ticket.to_string());
        let site = Some(site.to_owned());
        let reason = Some("drill".to_owned());
        let request = CommandRequest { ticket, site, reason, ..CommandRequest::new(Command::Move) };
        (request, WaitArgs::for_long(self.args.place.clone(), self.args.timeout))
    }

    async fn try_move(&self, site: &str) -> Result<(), Failure> {
        let (request, mut wait) = self.move_request(site);
        wait.is_quiet = true;
        obtain(CommandRequest { dry_run: true, ..request }, &wait).await.map(drop)
    }

    /// Moves the ticket once `site` is ready for it: a database has to catch up first.
    async fn move_to(&self, site: &str) -> Result<(), Failure> {
        let mut shown = Waiting::new();
        let ready = async {
            while let Err(failure) = self.try_move(site).await {
                if failure.exit != Exit::Refused {
                    break;
                }
                shown.waits_for(failure.text());
                sleep(LOOK_EVERY * 10).await;
            }
        };
        // If the site is still not ready, the move reports why.
        let _ = timeout(self.args.timeout.get(), ready).await;
        drop(shown);
        let (request, wait) = self.move_request(site);
        give::run(request, &GiveArgs::until_started(), &wait).await
    }
}

impl Times {
    fn lateness(&self, bound_ms: u64, within: Option<Period>) -> Option<String> {
        let seen_within = 2 * LOOK_EVERY;
        let exceeds = |ms: u64, limit: Duration| Duration::from_millis(ms) > limit;
        if self
            .acquired
            .as_ref()
            .is_some_and(|(ms, _)| exceeds(*ms, Duration::from_millis(bound_ms) + seen_within))
        {
            return Some(format!("the takeover took longer than the forecast of {}", length(bound_ms)));
        }
        let within = within?.get();
        exceeds(self.recovered?, within).then(|| format!("the recovery took longer than {within:?}"))
    }

    fn result(&self, fault: Option<&str>) -> String {
        let measured = self.recovered.map(|ms| {
            let seconds = |ms| Duration::from_millis(ms).as_secs_f64();
            format!(
                "recovered in {:.1} s, down for {:.1} s",
                seconds(ms),
                seconds(ms - self.stopped.unwrap_or_default())
            )
        });
        let parts: Vec<&str> = fault.into_iter().chain(measured.as_deref()).collect();
        format!("{}: {}", if fault.is_none() { "PASSED" } else { "FAILED" }, parts.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortened_lease_stops_the_service_sooner() {
        assert_eq!(runs_on_ms(130, Some(10), Some(90)), 90);
        assert_eq!(runs_on_ms(130, Some(10), None), 10);
        assert_eq!(runs_on_ms(10, Some(130), Some(9)), 10);
    }

    #[test]
    fn a_late_takeover_or_start_fails() {
        let times = Times {
            stopped: Some(19_000),
            fenced: None,
            acquired: Some((28_200, "lyon".into())),
            recovered: Some(29_400),
        };
        assert_eq!(times.lateness(30_000, "30s".parse().ok()), None);
        assert_eq!(times.result(None), "PASSED: recovered in 29.4 s, down for 10.4 s");
        assert!(times.lateness(27_000, None).unwrap().contains("forecast"));
        let late = times.lateness(30_000, "29s".parse().ok());
        assert!(
            times
                .result(late.as_deref())
                .starts_with("FAILED: the recovery took longer than 29s; recovered in")
        );
    }
}

//! `sitegate drill`: a real failover on purpose, timed.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use serde::{Deserialize, Serialize};
use sitegate_api::recovery::{DrillOutcome, DrillRecord, WayBack};
use sitegate_api::{
    Client, Command, CommandRequest, DrillRequest, DrillStep, HistoryQuery, LocalState, Overall, ProblemId,
    StartsQuery, Status, StatusQuery, Takeover, TicketStatus,
};
use sitegate_config::{Address, FORMATION_FILE, Formation, Terms, parse_ticket};
use sitegate_fence_client::status::{Found, TestedResource};
use sitegate_host::clock::{length, unix_ms};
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
use sitegate_terminal::output::{print, print_json_line};
use sitegate_terminal::progress::Waiting;
use sitegate_terminal::timeout::parse_timeout;

mod result;

use result::{LOOK_EVERY, Times};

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
    /// Print only the drill's record, as JSON
    #[arg(long)]
    json: bool,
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
    /// The forecast of the failover, until the successor has the ticket. `None` if a failover needs a person: the drill is
    /// then an orderly switchover.
    bound_ms: Option<u64>,
}

/// The arguments of a drill that a workstation has confirmed, and runs at the holder.
#[derive(Serialize, Deserialize)]
pub(super) struct Confirmed {
    ticket: String,
    within: Option<String>,
    stay: bool,
    timeout: String,
    #[serde(default)]
    json: bool,
    /// The drill's first record, if the workstation has made it.
    begun: Option<DrillRecord>,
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
        let begun = drill.begin().await?;
        let confirmed = Confirmed {
            ticket: args.ticket.to_string(),
            within: args.within.map(|within| within.to_string()),
            stay: args.stay,
            timeout: args.timeout.to_string(),
            json: args.json,
            begun: Some(begun.clone()),
        };
        let line = serde_json::to_string(&confirmed).expect("it has nothing that JSON cannot hold") + "\n";
        let Err(failure) = hosts[0].stream("on-host drill", line.as_bytes()) else { return Ok(()) };
        // If the holder has recorded a result, that counts.
        drill.keep(cancelled(begun, &failure)).await;
        return Err(Failure::new(failure.exit, failure.text()));
    }
    drill.confirm()?;
    let begun = drill.begin().await?;
    carry_out(&drill, begun, async { drop(tokio::signal::ctrl_c().await) }).await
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
        json: confirmed.json,
        timeout: confirmed.timeout.parse()?,
        fenced_socket: None,
        place: PlaceArgs::default(),
    };
    let drill = Drill::prepare(&args).await?;
    let begun = match confirmed.begun {
        Some(begun) => DrillRecord { token: drill.token, ..begun },
        None => drill.begin().await?,
    };
    carry_out(&drill, begun, cancel).await
}

async fn carry_out(
    drill: &Drill<'_>,
    begun: DrillRecord,
    cancel: impl Future<Output = ()>,
) -> Result<(), Failure> {
    let args = drill.args;
    let mut times = Times::default();
    let watched = tokio::select! {
        watched = drill.watch(&mut times) => watched,
        () = cancel => drill.tell(DrillStep::Cancel).await.and_then(|_| {
            Err(Failure::new(Exit::Interrupted, "the drill is cancelled").hint("`sitegate status` shows where the ticket runs"))
        }),
    };
    let faults = match watched {
        Ok(fault) => drill.failed_fence().await.map(|fence| Vec::from_iter(fence.into_iter().chain(fault))),
        Err(failure) => Err(failure),
    };
    let record = match faults {
        Ok(faults) => drill.keep(times.judge(begun, faults, drill.bound_ms, args.within)).await,
        Err(failure) => {
            drill.end(cancelled(begun, &failure)).await?;
            return Err(failure);
        }
    };
    drill.say(&one_line(&record.text))?;
    let (way_back, moved) = match &times.acquired {
        None => (WayBack::NeverLeft, Ok(())),
        // Either move also takes the failover off the count for `takeover-limit`.
        Some((_, site)) if args.stay && times.recovered.is_some() => {
            (WayBack::Stayed, drill.move_to(site).await)
        }
        Some(_) => (WayBack::Returned, drill.move_to(&drill.holder).await),
    };
    let has_passed = record.outcome == DrillOutcome::Passed;
    drill
        .end(DrillRecord { way_back: Some(if moved.is_ok() { way_back } else { WayBack::Failed }), ..record })
        .await?;
    moved?;
    has_passed.then_some(()).ok_or_else(|| Failure::new(Exit::Failed, "the drill has failed"))
}

fn cancelled(begun: DrillRecord, why: &Failure) -> DrillRecord {
    DrillRecord { outcome: DrillOutcome::Cancelled, text: format!("CANCELLED: {}", why.text()), ..begun }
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

async fn configured_terms(client: &Client, ticket: &TicketName) -> Option<Arc<Terms>> {
    let file = Source::new(FORMATION_FILE, client.config(None).await.ok()?.text);
    Formation::parse_candidate(&file).ok()?.tickets.remove(ticket)
}

impl<'a> Drill<'a> {
    async fn prepare(args: &'a DrillArgs) -> Result<Self, Failure> {
        let name = &args.ticket;
        let place = args.place.resolve()?;
        let is_remote = matches!(place, Place::Member(..));
        let client = client_of(place);
        let (status, ticket) = status_of(&client, name).await?;
        let explain = format!("see `sitegate explain {name}`");
        let Some(holder) = ticket.holder else {
            return Err(refusal(format!("no site holds {name}"), &explain));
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
        if let Some(problem) =
            problems.iter().find(|it| !matches!(it.id, ProblemId::SitesDiffer | ProblemId::ObjectiveAtRisk))
        {
            return Err(refusal(
                format!("the formation is not healthy: {}", problem.text),
                "see `sitegate status`",
            ));
        }
        let terms = configured_terms(&client, name).await;
        let takeover = match (ticket.takeover, terms.as_deref()) {
            (Takeover::Timed, _) => ticket.forecast.and_then(|it| Some((it.successor?, Some(it.within_ms?)))),
            (_, Some(Terms { order, never, .. })) => order
                .iter()
                .find(|it| it.as_str() != holder && !never.contains(it))
                .map(|it| (it.to_string(), None)),
            (_, None) => None,
        };
        let Some((successor, bound_ms)) = takeover else {
            return Err(refusal(format!("no site would take over {name}"), &explain));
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
        let expire_ms = runs_on_ms(
            ticket.expire_ms,
            terms.and_then(|it| it.expire.as_millis().try_into().ok()),
            remaining_ms,
        );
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
        let statement = match self.bound_ms {
            Some(bound_ms) => format!(
                "This stops {ticket} for up to {}, plus its start at {successor}.\n\
                 {holder} fences it as in a real failover: data that {successor} lacks then may be lost.",
                length(bound_ms.saturating_sub(self.expire_ms))
            ),
            None => format!(
                "A failover of {ticket} needs a person, so this drill is an orderly switchover.\n\
                 {holder} stops and fences it, and {successor} starts it."
            ),
        };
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

    /// Makes the first record. The member adds the person, the objectives, and the loss that it expects.
    async fn begin(&self) -> Result<DrillRecord, Failure> {
        let record = DrillRecord {
            began_ms: unix_ms(),
            from: self.holder.clone(),
            is_switchover: self.bound_ms.is_none(),
            ticket: self.args.ticket.to_string(),
            to: self.successor.clone(),
            token: self.token,
            ..DrillRecord::default()
        };
        self.client.record_drill(&record).await.map_err(too_old)
    }

    /// A record that fails must not keep the ticket from its way back.
    async fn keep(&self, record: DrillRecord) -> DrillRecord {
        if let Err(error) = self.client.record_drill(&record).await {
            errln!("warning: cannot record the drill: {}", Failure::from(error).text());
        }
        record
    }

    async fn end(&self, record: DrillRecord) -> Result<(), Failure> {
        let record = self.keep(record).await;
        if self.args.json { print_json_line(&record) } else { Ok(()) }
    }

    fn say(&self, line: &str) -> Result<(), Failure> {
        if self.args.json { Ok(()) } else { print(&format!("{line}\n")) }
    }

    /// Prints a step, and returns its time in ms.
    fn mark(&self, began: Instant, what: &str) -> Result<u64, Failure> {
        let elapsed = began.elapsed();
        self.say(&format!("{:5.1}s  {what}", elapsed.as_secs_f64()))?;
        Ok(u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX))
    }

    /// Starts the drill, and follows it to its end. Returns its failure, if any.
    async fn watch(&self, times: &mut Times) -> Result<Option<String>, Failure> {
        let (name, began) = (&self.args.ticket, Instant::now());
        let handed_over = match self.bound_ms {
            Some(bound_ms) => self.lose_lease(began, bound_ms, times).await?,
            None => self.switch_over(began).await?,
        };
        let site = match handed_over {
            Ok(site) => site,
            Err(fault) => return Ok(Some(fault)),
        };
        times.acquired = Some((self.mark(began, &format!("{site} acquired {name}"))?, site.clone()));
        if let Err(failure) = self.await_start(&site).await {
            return Ok(Some(failure.text().to_owned()));
        }
        times.recovered = Some(self.mark(began, &format!("{name} runs at {site}"))?);
        Ok(None)
    }

    async fn await_start(&self, site: &str) -> Result<(), Failure> {
        let query = StartsQuery { site: site.to_owned(), ticket: Some(self.args.ticket.to_string()) };
        give::until_started(self.client.clone(), query, self.args.timeout.get()).await
    }

    /// The new holder, or the drill's failure.
    async fn switch_over(&self, began: Instant) -> Result<Result<String, String>, Failure> {
        self.mark(began, &format!("{} hands {} over", self.holder, self.args.ticket))?;
        let (request, wait) = self.move_request(&self.successor);
        Ok(obtain(request, &wait).await.map(|_| self.successor.clone()).map_err(|it| it.text().to_owned()))
    }

    /// The new holder, or the drill's failure.
    async fn lose_lease(
        &self,
        began: Instant,
        bound_ms: u64,
        times: &mut Times,
    ) -> Result<Result<String, String>, Failure> {
        let (name, holder) = (&self.args.ticket, &self.holder);
        let mark = |what: String| self.mark(began, &what);
        if !self.tell(DrillStep::Begin).await? {
            return Err(refusal(format!("{name} has changed since it was checked"), "repeat the command"));
        }
        mark(format!("{holder} stopped renewing {name}"))?;
        // The loop is bounded, because the holder ends the drill by a deadline.
        loop {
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
                    return Ok(Err(format!(
                        "the drill is cancelled, and {holder} keeps {name} until it has stopped"
                    )));
                }
                Some(_) if is_same || !ticket.chosen => {}
                Some(site) if site != *holder => return Ok(Ok(site)),
                Some(_) => return Ok(Err(format!("no site took over, so {holder} took {name} back"))),
                None => return Ok(Err(format!("{holder} released {name}"))),
            }
            if began.elapsed() > Duration::from_millis(bound_ms) + self.args.timeout.get() {
                return Ok(Err("no site took over".to_owned()));
            }
        }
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
        if self.args.json {
            obtain(request, &wait).await?;
            return self.await_start(site).await;
        }
        give::run(request, &GiveArgs::until_started(), &wait).await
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
}

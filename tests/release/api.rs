//! A program for `sitegate-api` of the last release. The release check compiles it against that release and
//! against this tree.
//!
//! It builds and matches the types with `..`, since they gain fields. Change this file only to add what a new
//! release has added.
#![allow(dead_code)]

use sitegate_api::*;

type Done = Result<(), BoxError>;

fn main() {
    // Applications move these futures between threads.
    let client = Client::unix("sitegate.sock").on_behalf_of(None).with_reply_limit(1 << 20).with_bundle(false);
    tokio::spawn(read(client.clone()));
    tokio::spawn(command(client));
    let _ = |config| Client::tls("paris.example.net:9929", config);
}

fn with_connector(connector: impl Connect) -> Client {
    Client::new(connector)
}

async fn read(client: Client) -> Done {
    let query = StatusQuery::matching(&["db".to_owned()]);
    for TicketStatus { ticket, holder, token, wanted, .. } in client.status(&query).await?.tickets {
        let _: (String, Option<String>, u64, &str) = (ticket, holder, token, wanted.as_str());
    }
    let _: Status = client.status_all_pages(&StatusQuery::default()).await?;
    let _: bool = client.status(&query).json().await?.is_object();
    let _: Option<Changes> = client.watch(&WatchQuery::default()).await?.next().await?;
    let _: Explanation = client.explain("db").await?;
    let _: History = client.history(&HistoryQuery::default()).await?;
    let _: Story = client.story(&StoryQuery::default()).await?;
    let _: Lines<EventLine> = client.events(&EventsQuery::default()).await?;
    let _: Lines<String> = client.account(&StoryQuery::default()).await?;
    let _: TicketAttributes = client.attributes("db", &AttributesQuery::default()).await?;
    let _: Members = client.members().await?;
    let _: ConfigText = client.config(Some(1)).await?;
    let _: ConfigHistory = client.config_history().await?;
    let _: String = client.metrics(&MetricsQuery::default()).await?;
    let _: String = client.ticket_metrics(&TicketMetricsQuery::default()).await?;
    let _ = (client.journal().await?, client.journal_of("lyon").await?);
    let _: bool = client.is_listening().await && client.health().await.is_err_and(|it| it.is_not_found());
    Ok(())
}

async fn command(client: Client) -> Done {
    let pause = CommandRequest { ticket: Some("db".into()), ..CommandRequest::new(Command::Pause) };
    let _: SiteVerdict = client.check_command(&pause).await?;
    let mut progress = client.command(&pause).await?;
    let _: Option<Progress> = progress.next().await?;
    progress.next_with_json().await?;
    let apply = ApplyRequest { text: Some(String::new()), replaces: Some(1), ..ApplyRequest::default() };
    let _: Lines<Progress> = client.apply_config(&apply).await?;
    let _: ReloadAnswer = client.reload().await?;
    let _: NotifyTest = client.notify_test().await?;
    Ok(())
}

async fn change(client: Client, write: AttributeWrite, members: MembersRequest, check: CheckRequest) -> Done {
    let _: WriteOutcome = client.write_attribute(&write).await?;
    let _: Lines<Progress> = client.change_members(&members).await?;
    let _: Verdict = client.check_config(&check).await?;
    Ok(())
}

async fn at_a_site(client: Client, drill: DrillRequest, starts: StartsQuery) -> Done {
    let _: sitegate_fence_client::status::Status = client.fence_status().await?;
    let _: sitegate_fence_client::status::Deadlines = client.fence_deadlines().await?;
    let _: FenceHistory = client.fence_history(&HistoryQuery::default()).await?;
    let _: DrillReply = client.drill(&drill).await?;
    let _: Starts = client.starts(&starts).await?;
    let _: Starts = client.group_starts(&starts).await?;
    let _: Lines<Progress> = client.catch_up(&CommandRequest::new(Command::Move)).await?;
    let _: sitegate_fence_client::facts::Report = client.facts("db").await?;
    let _: Departure = client.set_departing(true).await?;
    let _: SiteIdentity = client.site_identity().await?;
    let _: Option<String> = client.stand_down().await?;
    let _: Successor = client.name_successor(&Successor { node: None, fitter_than: 2 }).await?;
    client.fence_allowances().await?;
    client.reload_fence_daemon().await?;
    client.replace_fence_plans(&["db".to_owned()]).await?;
    client.allow_fence_plans().await?;
    client.reload_deputy().await?;
    client.site_committed("").await?;
    client.site_store("paris1").await?;
    Ok(())
}

//! `off`, `on` and `status` in terms of a node's ticket.

use std::time::Duration;

use sitegate_api::{Command, CommandRequest, FreeReason, Progress, RefusalCode, TicketStatus, Wanted};
use sitegate_host::diagnostic::Period;
use sitegate_host::errln;
use tokio::time::{sleep, timeout};

use super::args::Args;
use super::condemn::condemn;
use super::nodes::{Node, Nodes, passing, refusal};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

const TRY_AGAIN_AFTER: Duration = Duration::from_millis(500);
const GRANT_WITHIN: Duration = Duration::from_secs(10);
/// Added to the default timeout of two leases: one to overrule a dead winner, and the victim's own.
const MARGIN: Duration = Duration::from_secs(30);

/// The prefix of the reason that the agent records. It distinguishes the agent's revokes from an operator's.
const MARK: &str = "fence_sitegate at ";

/// The reason of an operator's revoke that is in force.
fn operators_reason(ticket: TicketStatus) -> Option<String> {
    let reason = ticket.intent_reason;
    (ticket.wanted == Wanted::Revoked && !reason.starts_with(MARK)).then_some(reason)
}

/// Whether `proof` shows that the node is fenced. A node that never held its ticket may still have been
/// started by hand.
fn is_proof(proof: Option<&FreeReason>) -> bool {
    matches!(proof, Some(FreeReason::Receipt | FreeReason::Waited | FreeReason::Attested))
}

fn unproven(node: &Node) -> Failure {
    let Node { name, ticket, .. } = node;
    let hint =
        format!("make sure that {name} is off or restarted, and run `sitegate grant {ticket} --site {name}`");
    refusal(format!("{name} has not run under {ticket}, so nothing proves that it has stopped"), &hint)
}

pub(super) async fn is_off(nodes: &Nodes, node: &Node) -> Result<bool, Failure> {
    let ticket = nodes.read(&node.ticket).await?;
    Ok(ticket.wanted == Wanted::Revoked && is_proof(ticket.proof.as_ref()))
}

/// Ends the current lease of `node`, and describes how it ended.
pub(super) async fn off(nodes: &Nodes, node: &Node, args: &Args) -> Result<String, Failure> {
    let limit = args.timeout.map_or(2 * node.lease + MARGIN, Period::get) + args.delay;
    let mut token = None;
    let mut obstacle = "the fence is under way".to_owned();
    let attempts = async {
        loop {
            match attempt(nodes, node, args.delay, &mut token).await {
                Err(failure) if failure.exit == Exit::Unreachable => {
                    if failure.text() != obstacle {
                        errln!("{}; retrying", failure.text());
                        failure.text().clone_into(&mut obstacle);
                    }
                    sleep(TRY_AGAIN_AFTER).await;
                }
                result => return result,
            }
        }
    };
    let result = timeout(limit, attempts).await;
    result.unwrap_or_else(|_elapsed| {
        Err(Failure::timed_out(limit, &obstacle).hint(format!("see `sitegate explain {}`", node.ticket)))
    })
}

/// One attempt to fence. `known` is the token that the first attempt found.
async fn attempt(
    nodes: &Nodes,
    node: &Node,
    delay: Duration,
    known: &mut Option<u64>,
) -> Result<String, Failure> {
    let token = if let Some(token) = *known {
        token
    } else {
        let token = *known.insert(nodes.read(&node.ticket).await?.token);
        if !delay.is_zero() {
            errln!("fencing token {token} of {} in {} s", node.ticket, delay.as_secs_f64());
            sleep(delay).await;
        }
        token
    };
    if token == 0 {
        return Err(unproven(node));
    }
    if node.name != nodes.me {
        condemn(nodes, node, token).await?;
    }
    let mut revoke =
        CommandRequest { token: Some(token), no_stop: true, ..request(nodes, node, Command::Revoke) };
    revoke.reason = operators_reason(nodes.read(&node.ticket).await?).or(revoke.reason);
    match follow(nodes, &revoke, |_| false).await? {
        Progress::Done { proof: Some(proof), .. } if is_proof(Some(&proof)) => {
            Ok(format!("is off (token {token}, proof: {proof})"))
        }
        Progress::Done { .. } => Err(unproven(node)),
        // A site acquires its ticket again only after its receipt.
        Progress::Refused { code: RefusalCode::StaleToken, .. } => {
            Ok(format!("has fenced itself (token {token}), and has started again since"))
        }
        Progress::Refused { code: RefusalCode::Manual, text, hint } => Err(refusal(text, &hint)),
        other => Err(passing(&text_of(other))),
    }
}

/// Undoes [`off`], but not an operator's revoke. It does not wait for the node to boot.
pub(super) async fn on(nodes: &Nodes, node: &Node) -> Result<(), Failure> {
    let Node { name, ticket, .. } = node;
    if operators_reason(nodes.read(ticket).await?).is_some() {
        let hint = format!("`sitegate grant {ticket} --site {name}` brings it back");
        return Err(refusal(format!("an operator has revoked {ticket}"), &hint));
    }
    let grant = CommandRequest { site: Some(node.name.clone()), ..request(nodes, node, Command::Grant) };
    let answer = timeout(GRANT_WITHIN, follow(nodes, &grant, |line| *line == Progress::Recorded)).await;
    match answer
        .map_err(|_elapsed| Failure::timed_out(GRANT_WITHIN, "no quorum has recorded the grant"))??
    {
        Progress::Recorded | Progress::Done { .. } => Ok(()),
        other => Err(refusal(text_of(other), &format!("see `sitegate explain {}`", node.ticket))),
    }
}

fn request(nodes: &Nodes, node: &Node, command: Command) -> CommandRequest {
    let reason = format!("{MARK}{}", nodes.me);
    CommandRequest { ticket: Some(node.ticket.clone()), reason: Some(reason), ..CommandRequest::new(command) }
}

/// Sends a command, and returns the last line of the reply, or the first that `is_enough`.
async fn follow(
    nodes: &Nodes,
    request: &CommandRequest,
    is_enough: fn(&Progress) -> bool,
) -> Result<Progress, Failure> {
    let mut lines = nodes.client.command(request).await.map_err(|error| passing(&error))?;
    while let Some(line) = lines.next().await.map_err(|error| passing(&error))? {
        if is_enough(&line)
            || matches!(line, Progress::Done { .. } | Progress::Refused { .. } | Progress::Timeout { .. })
        {
            return Ok(line);
        }
    }
    Err(passing(&"the member closed the connection"))
}

fn text_of(last: Progress) -> String {
    match last {
        Progress::Refused { text, .. } | Progress::Timeout { text } => text,
        _ => "the member's answer is not understood".to_owned(),
    }
}

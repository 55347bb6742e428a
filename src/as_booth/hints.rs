//! Hints that name booth's commands. The usual hints name flags that only `sitegate` has.

use sitegate_api::{Command, CommandRequest, RefusalCode, TicketStatus, Wanted};

use super::instance::Instance;
use sitegate_setup::environment::CONFIG_VARIABLE;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// Rewrites the hint of a failure to reach the member.
pub(super) fn of_connection(failure: Failure, instance: &Instance) -> Failure {
    let hint = match failure.exit {
        Exit::Forbidden => format!(
            "run this as root, or set socket-group in {}/member.toml to one of this user's groups (\"haclient\" for Hawk) and restart the daemon",
            instance.directory.display()
        ),
        Exit::Unreachable => {
            format!(
                "`booth status{}` shows whether the daemon runs here; any other member can answer instead",
                option(instance)
            )
        }
        _ => return failure,
    };
    failure.hint(hint)
}

/// Rewrites the hint of a command that was refused or did not finish.
pub(super) fn of_command(
    failure: Failure,
    instance: &Instance,
    request: &CommandRequest,
    ticket: &TicketStatus,
) -> Failure {
    let conf = option(instance);
    let name = &ticket.ticket;
    let site =
        request.site.as_deref().map_or_else(|| "SITE".to_owned(), |site| instance.places().address(site));
    let is_grant = request.command == Command::Grant;
    let force = format!(
        "once you are sure that no other site runs {name}, `booth grant{conf} -F -s {site} {name}` skips asking them"
    );
    let can_force = is_grant && ticket.wanted == Wanted::Manual && !request.force;
    let hint = match (&failure.code, failure.exit) {
        (Some(RefusalCode::HeldElsewhere), _) if can_force => {
            format!("revoke it first: `booth revoke{conf} {name}`; or, {force}")
        }
        (Some(RefusalCode::HeldElsewhere | RefusalCode::WentElsewhere), _) if is_grant => {
            format!("revoke it first: `booth revoke{conf} {name}`")
        }
        (Some(RefusalCode::Unreachable), _) if can_force => force,
        (Some(RefusalCode::Unreachable), _) if request.command == Command::Revoke => return failure,
        (Some(RefusalCode::Unreachable | RefusalCode::NotVoting), _) => {
            format!("`booth peers{conf}` shows which members answer; try again when they do")
        }
        (Some(RefusalCode::Unmet), _) => {
            format!("set the attribute: `geostore set{conf} -t {name} -s {site} ATTRIBUTE VALUE`")
        }
        (Some(RefusalCode::NoSuchAttribute), _) => {
            format!("`geostore list{conf} -t {name} -s {site}` shows what is set")
        }
        (Some(RefusalCode::NoSuchTicket), _) => format!("`booth list{conf}` shows the tickets"),
        (None, Exit::Unfinished | Exit::Interrupted) => {
            format!("`booth list{conf}` shows the outcome; repeat the command to keep waiting")
        }
        (None, Exit::Forbidden | Exit::Unreachable) => return of_connection(failure, instance),
        // The remedy is a command that booth lacks.
        _ => return for_sitegate(failure, instance),
    };
    failure.hint(hint)
}

/// Makes the `sitegate` commands in a hint select the same instance.
fn for_sitegate(failure: Failure, instance: &Instance) -> Failure {
    if !instance.is_named {
        return failure;
    }
    let command = format!("`{CONFIG_VARIABLE}={} sitegate ", instance.directory.display());
    Failure::rendered(failure.exit, failure.to_string().replace("`sitegate ", &command))
}

/// ` -c NAME`, unless the default selects the instance.
fn option(instance: &Instance) -> String {
    if !instance.is_named {
        return String::new();
    }
    let name = instance.file.strip_prefix("/etc/booth").unwrap_or(&instance.file).to_string_lossy();
    format!(" -c {}", name.strip_suffix(".conf").filter(|name| !name.contains(['/', '.'])).unwrap_or(&name))
}

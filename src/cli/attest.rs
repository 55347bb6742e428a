//! `sitegate attest-dead`: shows what the operator confirms, and asks twice.

use std::io;

use sitegate_terminal::ask::{Questions, answer, is_interactive};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The full statement that the operator confirms.
fn assertion(site: &str, ticket: Option<&str>) -> String {
    let what = match ticket {
        Some(ticket) => format!("the resources of {ticket}"),
        None => "the resources of all tickets".to_owned(),
    };
    format!(
        "You are about to confirm that {what} have stopped at {site}, and cannot start there\n\
         by themselves, for example because the machines are off or cut off from storage and network.\n\
         After `ticket hand-back`, a host that can reach no member starts its services at boot.\n\
         \n\
         Other sites then take over without waiting for {site} to fence.\n\
         If you are wrong, two sites run the same service (split brain), and data may be lost.\n\
         sitegate cannot check this. Your name and reason are recorded in the history.\n"
    )
}

/// Asks for confirmation, unless it was given `already`.
///
/// # Errors
/// The operator declines, or there is no terminal.
pub(crate) fn confirm(site: &str, ticket: Option<&str>, already: bool) -> Result<(), Failure> {
    if already {
        return Ok(());
    }
    if !is_interactive() {
        return Err(Failure::new(
            Exit::Usage,
            "attest-dead needs confirmation, but standard input is not a terminal",
        )
        .hint("read `sitegate attest-dead --help`, then add --reason TEXT --yes-i-have-seen-it-dead"));
    }
    questions(site, ticket).ask()
}

/// Asks for the reason that the command line lacks.
///
/// # Errors
/// The operator gives none.
pub(crate) fn reason() -> Result<String, Failure> {
    let reason =
        answer("How do you know? This is recorded: ", &mut io::stdin().lock(), &mut io::stderr().lock())?;
    if reason.is_empty() {
        return Err(Failure::new(Exit::Refused, "no reason given; nothing was changed"));
    }
    Ok(reason)
}

fn questions(site: &str, ticket: Option<&str>) -> Questions {
    let questions = vec![
        ("Have you checked that yourself? Type `yes`: ".to_owned(), "yes".to_owned()),
        ("Type the name of the dead site to continue: ".to_owned(), site.to_owned()),
    ];
    Questions { statement: assertion(site, ticket), questions }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(answers: &str) -> (Result<(), Failure>, String) {
        let mut printed = Vec::new();
        let result = questions("lyon", Some("db")).ask_on(&mut answers.as_bytes(), &mut printed);
        (result, String::from_utf8(printed).unwrap())
    }

    #[test]
    fn only_both_answers_let_it_through() {
        let (result, printed) = asked("yes\nlyon\n");
        assert_eq!(result, Ok(()));
        assert!(printed.contains("the resources of db have stopped at lyon"), "{printed}");
        for answers in ["", "y\nlyon\n", "yes\n", "yes\nparis\n", "yes\nyes\n"] {
            assert_eq!(asked(answers).0.unwrap_err().exit, Exit::Refused, "{answers:?}");
        }
    }
}

//! `sitegate verify`: checks the given journals, and shows the result.

use clap::Args;
use sitegate_config::parse_ticket;
use sitegate_host::diagnostic::Period;
use sitegate_protocol::TicketName;
use sitegate_verify::{Conclusion, SourceError, Verification, read, verify};

use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json};
use sitegate_terminal::style::Style;

mod render;

/// The default of `--clock-uncertainty`.
const UNCERTAINTY_DEFAULT: Period = Period::from_secs(sitegate_verify::UNCERTAINTY_DEFAULT.as_secs());

/// `sitegate verify`.
#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    /// The members' journals: directories or files, each as PATH or NAME=PATH
    #[arg(required = true, value_name = "JOURNAL")]
    journals: Vec<String>,
    /// Only this ticket
    #[arg(long, value_parser = parse_ticket)]
    ticket: Option<TicketName>,
    /// The largest error of a member's clock, used for entries that messages do not order; 0s ignores the
    /// clocks
    #[arg(long, value_name = "TIME", default_value_t = UNCERTAINTY_DEFAULT)]
    clock_uncertainty: Period,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

/// Reads and checks the journals, and prints the result.
///
/// # Errors
/// A journal is unusable, or shows a violation.
pub(crate) fn run(args: &VerifyArgs) -> Result<(), Failure> {
    let journals = read(&args.journals).map_err(|error| unusable(&error))?;
    let ticket = args.ticket.as_ref().map(TicketName::as_str);
    let found = verify(&journals, args.clock_uncertainty.get(), ticket);
    if args.json {
        print_json(&found)?;
    } else {
        print(&render::text(&found, Style::of_stdout()))?;
    }
    outcome(&found)
}

/// Maps the result to the exit code.
fn outcome(found: &Verification) -> Result<(), Failure> {
    if found.verdict == Conclusion::Violated {
        return Err(Failure::new(Exit::Violated, "the journals show a safety violation, see above")
            .hint("keep these journals and report a bug: this must never happen"));
    }
    if let Some(broken) = found.journals.iter().find(|about| about.chain == "broken") {
        let why = broken.why.as_deref().unwrap_or_default();
        return Err(Failure::new(
            Exit::Unusable,
            format!("the journal of {} cannot be used {why}", broken.member),
        )
        .hint(
            "fetch the journal from its member again; if it is still corrupt, it was edited or the disk is faulty",
        ));
    }
    Ok(())
}

fn unusable(error: &SourceError) -> Failure {
    let hint = match error {
        SourceError::Unreadable { .. } => return Failure::new(Exit::Failed, error.to_string()),
        SourceError::NoJournal(_) => "a member's journal is the directory `journal` in its state-dir",
        SourceError::TooLarge(_) => "split the journal into several files",
        SourceError::NotALine(..) | SourceError::LineTooLong(..) => {
            "pass a member's `journal` directory, or the output of /v1/journal or \
                 `sitegate history --json`"
        }
    };
    Failure::new(Exit::Unusable, error.to_string()).hint(hint)
}

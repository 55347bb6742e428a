//! `sitegate recover`: shows what the operator attests, asks twice, and lets the survivors continue.

use clap::Args;
use sitegate_api::{MembersChange, MembersRequest};
use sitegate_config::MemberName;

use super::command::{Change, WaitArgs};
use sitegate_terminal::ask::{Questions, is_interactive};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// `sitegate recover`.
#[derive(Debug, Args)]
// The wait for the leases may exceed the usual timeout, and restarts with each attempt.
#[command(mut_arg("timeout", |timeout| timeout.default_value("48h")))]
pub(crate) struct RecoverArgs {
    /// The members that are gone for good, separated by commas
    #[arg(long, value_name = "NAMES", value_delimiter = ',', required = true)]
    dead: Vec<MemberName>,
    /// Evidence that the members are gone; recorded in the history
    #[arg(long, value_name = "TEXT")]
    reason: String,
    /// Skip the confirmation prompts
    #[arg(long)]
    yes_they_are_gone_for_good: bool,
    /// Check whether the survivors could continue, but change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    wait: WaitArgs,
}

pub(super) async fn run(args: &RecoverArgs) -> Result<(), Failure> {
    let dead: Vec<String> = args.dead.iter().map(ToString::to_string).collect();
    let change = |dry_run| {
        let reason = Some(args.reason.clone());
        Change::Members(MembersRequest {
            dead: dead.clone(),
            dry_run,
            reason,
            ..MembersRequest::new(MembersChange::Recover)
        })
    };
    if !args.dry_run && !args.yes_they_are_gone_for_good {
        if !is_interactive() {
            return Err(Failure::new(
                Exit::Usage,
                "recover needs confirmation, but standard input is not a terminal",
            )
            .hint("read `sitegate recover --help`, then add --yes-they-are-gone-for-good"));
        }
        // The dry run comes first, so that the operator does not confirm a request that would be refused.
        change(true).rehearse(&args.wait).await?;
        questions(&dead).ask()?;
    }
    change(args.dry_run).give(&args.wait).await
}

fn questions(dead: &[String]) -> Questions {
    let statement = format!(
        "You are about to confirm that {} are gone for good:\n\
         \x20 - no gated resource runs there, and none can start there by itself;\n\
         \x20 - their daemons will never start again with their old state.\n\
         \n\
         sitegate cannot tell this from a network partition. Lost members that come back and reach only\n\
         each other form a quorum of the old formation and grant tickets too. Two sites then run the same\n\
         service (split brain), and data may be lost.\n\
         \n\
         The survivors wait out the longest lease and continue alone. Their state may be stale, so every\n\
         ticket with a lease is paused. This cannot be undone. Your name and your reason are recorded.\n",
        dead.join(", ")
    );
    let statement = if dead.len() == 1 { statement.replacen(" are gone", " is gone", 1) } else { statement };
    let names = dead.join(",");
    let questions = vec![
        ("Have you checked that yourself? Type `yes`: ".to_owned(), "yes".to_owned()),
        (format!("Type `{names}` to continue: "), names),
    ];
    Questions { statement, questions }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recover_needs_both_confirmations_and_names_the_risk() {
        let questions = questions(&["lyon".to_owned(), "tiebreak".to_owned()]);
        assert!(
            questions.statement.contains("lyon, tiebreak are gone")
                && questions.statement.contains("split brain")
        );
        let asked = |answers: &str| questions.ask_on(&mut answers.as_bytes(), &mut Vec::new());
        assert_eq!(asked("yes\nlyon,tiebreak\n"), Ok(()));
        for answers in ["", "yes\n", "yes\nlyon\n", "no\nlyon,tiebreak\n"] {
            assert_eq!(asked(answers).unwrap_err().exit, Exit::Refused, "{answers:?}");
        }
    }
}

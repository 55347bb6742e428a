//! `sitegate recipe test`: a recipe's primary and standby under real daemons, taken through failures while
//! clients write.

use std::collections::BTreeMap;
use std::path::Path;

use clap::{Args, Subcommand, ValueEnum};
use sitegate_backend::drivers::replica::{BuiltIn, Options, is_setting};
use sitegate_host::diagnostic::Period;
use sitegate_host::errln;
use sitegate_host::spawn::inspect;

use crate::interrupt::unless_interrupted;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json_line};

mod clients;
mod disk;
mod pair;
mod sandbox;
mod stories;

use pair::Pair;
use stories::Story;

const TEST: &str = "\
Two sites and an arbitrator run on this machine, each with a network of its own. A client at each site writes with the recipe's \
`test-write`, and after each story `test-list` shows which acknowledged writes were lost.

It needs root and iproute2. The recipe runs in namespaces in which /run and /var/lib are empty, and other file systems are read-only.

Examples:
  sitegate recipe test mariadb
  sitegate recipe test ./my-recipe --max-lag 10s --story holder-dies

Exit codes: 0 passed, 1 failed, 2 invalid arguments, 7 the test could not be set up.";

/// The lag limit with which the built-in recipes that cannot wait for their standby are tested.
const MAX_LAG: Period = Period::from_secs(8);

/// The commands of `sitegate recipe`.
#[derive(Debug, Subcommand)]
pub enum RecipeCommand {
    /// Count the writes that a recipe loses in moves and failures
    #[command(after_long_help = TEST)]
    Test(TestArgs),
}

/// `sitegate recipe test`.
#[derive(Debug, Args)]
pub struct TestArgs {
    /// `mariadb`, `files`, `snapshots`, or the path of your own recipe
    recipe: String,
    /// Test asynchronous mode with this lag limit
    #[arg(long, value_name = "TIME")]
    max_lag: Option<Period>,
    /// Pass a setting to the recipe
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_setting)]
    set: Vec<(String, String)>,
    /// Play only this story; may be repeated
    #[arg(long, value_name = "NAME")]
    story: Vec<Story>,
    /// Print one line of JSON per story
    #[arg(long)]
    json: bool,
    /// Keep the directory with the data and the logs
    #[arg(long)]
    keep: bool,
}

fn parse_setting(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) =
        text.split_once('=').filter(|(name, _)| is_setting(name)).ok_or("write it as in port=6379")?;
    Ok((name.to_owned(), value.to_owned()))
}

/// # Errors
/// The recipe fails a story, or the test cannot be set up.
pub async fn run(RecipeCommand::Test(args): &RecipeCommand) -> Result<(), Failure> {
    let options = args.options()?;
    if sandbox::is_inside() {
        unless_interrupted(play(options, args)).await
    } else {
        sandbox::run_again(args.keep).await
    }
}

impl TestArgs {
    fn options(&self) -> Result<Options, Failure> {
        let mut recipe = self.recipe.clone();
        if BuiltIn::named(&recipe).is_none() {
            let path = std::path::absolute(Path::new(&recipe)).unwrap_or_default();
            let hint = format!("name an executable file, or one of: {}", BuiltIn::names());
            inspect(&path).map_err(|error| Failure::new(Exit::Usage, error.to_string()).hint(hint))?;
            recipe = path.display().to_string();
        }
        let max_lag =
            self.max_lag.or(BuiltIn::named(&recipe).filter(|it| it.is_asynchronous).map(|_| MAX_LAG));
        Ok(Options {
            recipe,
            max_lag: max_lag.map(Period::get),
            standby_timeout: pair::STANDBY_TIMEOUT,
            settings: BTreeMap::from_iter(self.set.clone()),
        })
    }
}

async fn play(options: Options, args: &TestArgs) -> Result<(), Failure> {
    let stories = if args.story.is_empty() { Story::value_variants() } else { &args.story };
    let stories = Vec::from_iter(stories.iter().filter(|story| story.applies_to(&options)));
    errln!("setting up two sites with the recipe {}", options.recipe);
    let mut pair = Pair::set_up(options).await?;
    if !args.json {
        print(&format!("{:<24}{:>8}{:>6}{:>9}  RESULT\n", "STORY", "WRITES", "LOST", "PAUSE"))?;
    }
    let mut failed = 0;
    for story in &stories {
        let outcome = story.play(&mut pair).await;
        if args.json { print_json_line(&outcome) } else { print(&format!("{outcome}\n")) }?;
        failed += usize::from(outcome.why.is_some());
        if !outcome.is_whole {
            break;
        }
    }
    if failed > 0 {
        let text = format!("the recipe has failed {failed} of {} stories", stories.len());
        return Err(
            Failure::new(Exit::Refused, text).hint("repeat it with --keep, and read the agents' logs")
        );
    }
    Ok(())
}

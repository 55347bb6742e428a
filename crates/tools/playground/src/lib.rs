//! `sitegate playground`: a whole formation on this machine, for trying and checking sitegate.
//!
//! A `RootDirectory` holds all configuration, and a `Daemon` is a supervised process. A `Harness` combines
//! both with an `Observer` of the shared file. The module `scenario` runs failure scenarios on it, `live`
//! displays it, and `figures` measures it.

use clap::Args;
use clap::ValueEnum;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};

mod daemon;
mod directory;
mod figures;
mod harness;
mod interrupt;
mod live;
mod observer;
mod processes;
mod recipe;
mod results;
mod scenario;
mod timeline;
mod writer;
mod writers;
mod writes;

pub use recipe::{RecipeCommand, run as run_recipe};
pub use writer::{WriterCommand, run as run_writer};

use interrupt::unless_interrupted;
use scenario::{Scenario, perform};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use timeline::{Timeline, To};

/// `sitegate playground`.
#[derive(Debug, Args)]
pub struct PlaygroundArgs {
    /// Run and check this failure scenario, or `all`
    #[arg(long, value_name = "NAME", value_parser = scenarios(), hide_possible_values = true, group = "task")]
    scenario: Option<Scenarios>,
    /// Measure latencies, failover times, memory and traffic on this machine
    #[arg(long, group = "task")]
    figures: bool,
    /// Number of grants, moves and revokes for --figures; slower measurements run a third as often
    #[arg(long, value_name = "N", requires = "figures", default_value_t = figures::RUNS_DEFAULT)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    runs: u16,
    /// Print one line of JSON per scenario, or one with all figures; progress goes to standard error
    #[arg(long, requires = "task")]
    json: bool,
    /// Keep the directory with configuration, logs and the shared file
    #[arg(long)]
    keep: bool,
}

/// Which scenarios to play, in this order.
#[derive(Clone, Debug)]
struct Scenarios(Vec<Scenario>);

fn scenarios() -> impl TypedValueParser<Value = Scenarios> {
    let names = Scenario::value_variants().iter().filter_map(ValueEnum::to_possible_value);
    PossibleValuesParser::new(names.chain([PossibleValue::new("all")])).map(|name| {
        match Scenario::from_str(&name, false) {
            Ok(one) => Scenarios(vec![one]),
            Err(_) => Scenarios(Scenario::value_variants().to_vec()),
        }
    })
}

/// Runs the playground until its scenarios have finished, or until Ctrl-C.
///
/// # Errors
/// A scenario failed, or could not be run.
pub async fn run(args: &PlaygroundArgs) -> Result<(), Failure> {
    match &args.scenario {
        None if args.figures => {
            let measuring = figures::run(args.runs, args.json, args.keep, Timeline::new(To::Talk));
            unless_interrupted(measuring).await
        }
        None => live::run(args.keep).await,
        Some(scenarios) => unless_interrupted(play(&scenarios.0, args)).await,
    }
}

async fn play(scenarios: &[Scenario], args: &PlaygroundArgs) -> Result<(), Failure> {
    let to = if args.json { To::Talk } else { To::Data };
    let mut failed = Vec::new();
    for scenario in scenarios {
        let timeline = Timeline::new(to);
        timeline.say(&format!("{}\n", scenario.name()));
        let report = perform(*scenario, args.keep, timeline.clone()).await?;
        timeline.say(&format!("{report}\n"));
        if args.json {
            sitegate_terminal::output::print_json_line(&report)?;
        }
        if !report.ok {
            failed.push(scenario.name());
        }
    }
    match (&failed[..], scenarios.len()) {
        ([], _) => Ok(()),
        (_, 1) => Err(Failure::new(Exit::Refused, "the scenario failed; see the output above")),
        (_, n) => Err(Failure::new(
            Exit::Refused,
            format!("{} of {n} scenarios failed: {}", failed.len(), failed.join(", ")),
        )),
    }
}

//! `sitegate playground --figures`: measures the real programs on this machine. `docs/performance.md` has one
//! run.
//!
//! A slow machine gives larger figures, never an error. The run only checks that each step happens, and that
//! no two writers overlap.

use serde::Serialize;

use crate::directory::Hooks;
use crate::harness::{Harness, ScenarioError, ScenarioResult};
use crate::timeline::Timeline;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json_line};

mod commands;
mod distribution;
mod idle;
mod loss;
mod proc;
mod requests;
mod start;

use distribution::Figure;

/// The default number of samples for quick measurements.
pub(crate) const RUNS_DEFAULT: u16 = 30;

/// All measurements, as `--json` prints them. `docs/cli.md` lists the fields.
#[derive(Debug, Serialize)]
struct Figures {
    version: &'static str,
    /// Processors that this process may use.
    processors: usize,
    /// The load average of the last minute, before and after.
    load_before: f64,
    load_after: f64,
    figures: Vec<Figure>,
}

/// A group of measurements that runs in its own formation.
#[derive(Clone, Copy, Debug)]
enum Part {
    Commands,
    Loss,
    Start,
    Idle,
}

impl Part {
    const ALL: [Self; 4] = [Self::Commands, Self::Loss, Self::Start, Self::Idle];

    const fn title(self) -> &'static str {
        match self {
            Self::Commands => "memory, grants, moves and revokes",
            Self::Loss => "failovers",
            Self::Start => "starts",
            Self::Idle => "idle tickets",
        }
    }

    async fn measure(self, harness: &mut Harness, runs: u16) -> Result<Vec<Figure>, ScenarioError> {
        match self {
            Self::Commands => commands::measure(harness, runs).await,
            Self::Loss => loss::measure(harness, runs.div_ceil(3)).await,
            Self::Start => start::measure(harness, runs.div_ceil(3)).await,
            Self::Idle => idle::measure(harness).await,
        }
    }
}

/// Measures and prints everything.
///
/// # Errors
/// An expected event did not happen, or the formation could not be run.
pub(crate) async fn run(runs: u16, json: bool, keep: bool, timeline: Timeline) -> Result<(), Failure> {
    let load_before = proc::load()?;
    let mut figures = Vec::new();
    for part in Part::ALL {
        timeline.say(&format!("{}\n", part.title()));
        figures.extend(perform(part, runs, keep, timeline.clone()).await?);
    }
    let processors = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let load_after = proc::load()?;
    let version = env!("CARGO_PKG_VERSION");
    let all = Figures { version, processors, load_before, load_after, figures };
    if json { print_json_line(&all) } else { print(&all.table()) }
}

async fn perform(part: Part, runs: u16, keep: bool, timeline: Timeline) -> Result<Vec<Figure>, Failure> {
    let mut harness = Harness::new(Hooks::Plain, timeline)?;
    let measured = part.measure(&mut harness, runs).await;
    let report = harness.judge(part.title(), played(&measured));
    let cleared = harness.clear().await;
    if keep || !report.ok {
        let directory = harness.root.keep();
        harness.timeline.say(&format!("  kept: {}\n", directory.display()));
    }
    cleared.map_err(|error| Failure::machine("stop the playground's processes", &error))?;
    match (measured, report.why) {
        (Ok(figures), None) => Ok(figures),
        (_, why) => {
            Err(Failure::new(Exit::Refused, format!("{}: {}", part.title(), why.unwrap_or_default())))
        }
    }
}

fn played(measured: &Result<Vec<Figure>, ScenarioError>) -> ScenarioResult {
    measured.as_ref().map(|_| ()).map_err(Clone::clone)
}

impl Figures {
    fn table(&self) -> String {
        let wide = self.figures.iter().map(|figure| figure.what.chars().count()).max().unwrap_or(0);
        let mut text = format!(
            "sitegate {}, {} processors, load {:.2} before and {:.2} after\n\n{:wide$} {:>6} {:>10} {:>10} {:>10} {:>10}\n",
            self.version,
            self.processors,
            self.load_before,
            self.load_after,
            "",
            "n",
            "min",
            "median",
            "p90",
            "max"
        );
        for figure in &self.figures {
            text.push_str(&figure.row(wide));
        }
        text
    }
}

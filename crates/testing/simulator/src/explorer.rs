//! `sitegate-explorer`: visits all states of small worlds.

use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use clap::Parser;
use clap::builder::PossibleValuesParser;
use serde_json::{Value, json};
use sitegate_simulator::explore::deadman::{self, DeadmanWorld};
use sitegate_simulator::explore::{Case, Outcome, Size, World, planted, worlds};

const AFTER_HELP: &str = "\
A violation is printed with the steps that led to it. Exit code 0: no violation, and as many states as expected; \
1: otherwise; 2: bad usage.";

/// Visits every state of small worlds with the real protocol and the real deadman in them, and checks the
/// invariants in each.
#[derive(Parser)]
#[command(name = "sitegate-explorer", args_override_self = true, after_help = AFTER_HELP)]
struct Arguments {
    /// Only these worlds; by default all but those with a planted bug
    #[arg(value_name = "WORLD", hide_possible_values = true)]
    #[arg(value_parser = PossibleValuesParser::new(tasks().iter().map(|task| task.name)))]
    names: Vec<String>,
    /// Only the worlds that the tests explore too
    #[arg(long)]
    small: bool,
    /// Only the worlds of the deadman alone
    #[arg(long)]
    deadman: bool,
    /// Give up on a world with more states
    #[arg(long, value_name = "N")]
    states: Option<u64>,
    /// How many worlds at a time
    #[arg(long, value_name = "N", default_value_t = 1)]
    threads: usize,
    /// Print one object with the worlds, each with states, transitions, tenures, wall_seconds, complete and
    /// violation
    #[arg(long)]
    json: bool,
    /// List the worlds, and what is in them
    #[arg(long)]
    list: bool,
}

/// A world to explore, with its expected result.
struct Task {
    name: &'static str,
    about: &'static str,
    ticks: u16,
    /// Explores the world, up to the given number of states.
    explore: Box<dyn Fn(u64) -> Outcome + Send + Sync>,
    /// The expected states and transitions. `None` for a world with a planted bug.
    expected: Option<(u64, u64)>,
    size: Size,
    /// Whether the world contains only the deadman.
    deadman: bool,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if !arguments.list {
        return run(&arguments);
    }
    for Task { name, about, ticks, .. } in tasks() {
        println!("{name:<22} {about} ({ticks} ticks)");
    }
    ExitCode::SUCCESS
}

fn tasks() -> Vec<Task> {
    let sound = worlds().into_iter().map(|case| known(case, of_members));
    let of_the_deadman = deadman::worlds().into_iter().map(|case| known(case, of_deadman));
    let planted = planted().into_iter().map(|(world, _)| of_members(world));
    let in_the_deadman = deadman::planted().into_iter().map(|(world, _)| of_deadman(world));
    sound.chain(of_the_deadman).chain(planted).chain(in_the_deadman).collect()
}

fn known<W>(case: Case<W>, task: fn(W) -> Task) -> Task {
    let Case { world, size, states, transitions } = case;
    Task { expected: Some((states, transitions)), size, ..task(world) }
}

fn of_members(world: World) -> Task {
    let name = world.name;
    let about = world.about;
    let ticks = world.ticks;
    let explore = Box::new(move |states_max| world.explore(states_max));
    Task { name, about, ticks, explore, expected: None, size: Size::Small, deadman: false }
}

fn of_deadman(world: DeadmanWorld) -> Task {
    let name = world.name;
    let about = world.about;
    let ticks = world.ticks;
    let explore = Box::new(move |states_max| world.explore(states_max));
    Task { name, about, ticks, explore, expected: None, size: Size::Small, deadman: true }
}

fn run(arguments: &Arguments) -> ExitCode {
    let mut chosen = tasks();
    chosen.retain(|task| {
        let named = arguments.names.iter().any(|name| name == task.name);
        let sought = (!arguments.small || task.size == Size::Small) && (!arguments.deadman || task.deadman);
        let usual = task.expected.is_some() && sought;
        if arguments.names.is_empty() { usual } else { named }
    });
    let next = AtomicUsize::new(0);
    let told = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..arguments.threads.max(1) {
            scope.spawn(|| {
                while let Some(task) = chosen.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let began = Instant::now();
                    let outcome = (task.explore)(arguments.states.unwrap_or(u64::MAX));
                    let (well, value) = tell(arguments, task, &outcome, began.elapsed().as_secs_f64());
                    if let Ok(mut told) = told.lock() {
                        told.push((well, value));
                    }
                }
            });
        }
    });
    let told = told.into_inner().unwrap_or_default();
    if arguments.json {
        let worlds: Vec<&Value> = told.iter().map(|(_, value)| value).collect();
        println!("{}", json!({ "worlds": worlds }));
    }
    if told.iter().all(|(well, _)| *well) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints the outcome for one world. Returns whether it is as expected, and its JSON form.
fn tell(arguments: &Arguments, task: &Task, outcome: &Outcome, wall: f64) -> (bool, Value) {
    let Outcome { states, transitions, widest, tenures, complete, violation } = outcome;
    let name = task.name;
    let held = tenures.len();
    if !arguments.json {
        println!(
            "{name}: {states} states, {transitions} transitions, at most {widest} of one tick, {held} tenures, {wall:.1} s"
        );
    }
    if let Some(violation) = violation {
        eprintln!("violation of {} in {name}: {}", violation.invariant, violation.what);
        violation.steps.iter().for_each(|step| eprintln!("  {step}"));
    }
    let as_known = task.expected.is_none_or(|expected| *complete && expected == (*states, *transitions));
    if violation.is_none() && !as_known {
        eprintln!(
            "error: {name} should have {:?} states and transitions\nhint: after a wanted change of the protocol or the deadman, write what it has now into its worlds.rs in crates/testing/simulator/src/explore",
            task.expected.unwrap_or_default()
        );
    }
    let found =
        violation.as_ref().map(|v| json!({ "invariant": v.invariant, "what": v.what, "steps": v.steps }));
    let value = json!({
        "world": name, "states": states, "transitions": transitions, "widest": widest, "tenures": held,
        "wall_seconds": wall, "complete": complete, "violation": found,
    });
    (violation.is_none() && as_known, value)
}

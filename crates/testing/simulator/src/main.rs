//! `sitegate-simulator`: runs seeds of the simulator.

use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};
use serde_json::{Value, json};
use sitegate_simulator::{Coverage, Options, Results, run};

const AFTER_HELP: &str = "\
A failing run prints the one command that replays it. Exit code 0: no violation; 1: a violation, or too little was met; \
2: bad usage.";

/// Runs the sitegate protocol in a simulated world and checks its invariants.
#[derive(Parser)]
#[command(name = "sitegate-simulator", args_override_self = true, after_help = AFTER_HELP)]
struct Arguments {
    /// The first seed
    #[arg(long, value_name = "N", default_value_t = 0)]
    seed: u64,
    /// How many seeds to run
    #[arg(long, value_name = "N", default_value_t = 1)]
    runs: u64,
    /// Simulated seconds with faults, per run
    #[arg(long, value_name = "N", default_value_t = Options::of(0).seconds)]
    seconds: u64,
    /// 2 to 15 members; by default drawn from the seed
    #[arg(long, value_name = "N")]
    members: Option<usize>,
    /// How many tickets; by default drawn from the seed
    #[arg(long, value_name = "N")]
    tickets: Option<usize>,
    /// Inject no faults
    #[arg(long)]
    no_faults: bool,
    /// How many runs at a time; the results are the same
    #[arg(long, value_name = "N", default_value_t = 1)]
    threads: u64,
    /// Fail unless every fault, refusal and rare message was met N times in all
    #[arg(long, value_name = "N", default_value_t = 0)]
    least: u64,
    /// Print one object with events, events_per_second_per_core, simulated_seconds, wall_seconds, runs,
    /// tenures, losses, commands_done, messages, violations and coverage
    #[arg(long)]
    json: bool,
    /// Print every event; with one thread only
    #[arg(long)]
    trace: bool,
    /// List the bugs that can be planted
    #[cfg(sitegate_mutants)]
    #[arg(long)]
    mutants: bool,
}

impl Arguments {
    /// The options of the run with this number, counted from 0.
    const fn options(&self, number: u64) -> Options {
        let Self { members, tickets, seconds, .. } = *self;
        Options { seed: self.seed + number, members, tickets, seconds, faults: !self.no_faults }
    }
}

fn main() -> ExitCode {
    let mut arguments = Arguments::parse();
    arguments.threads = arguments.threads.max(1);
    #[cfg(sitegate_mutants)]
    if arguments.mutants {
        sitegate_simulator::mutants::list().for_each(|line| println!("{line}"));
        return ExitCode::SUCCESS;
    }
    if arguments.trace && arguments.threads > 1 {
        let why = "--trace takes one thread: traces of several runs would be mixed";
        Arguments::command().error(ErrorKind::ArgumentConflict, why).exit();
    }
    simulate(&arguments)
}

/// The totals of all runs.
#[derive(Default)]
struct Sum {
    runs: u64,
    events: u64,
    messages: u64,
    simulated_ns: u64,
    tenures: u64,
    losses: u64,
    commands_done: u64,
    violations: Vec<Value>,
    coverage: Coverage,
}

impl Sum {
    fn add(&mut self, report: Results) {
        self.runs += 1;
        self.events += report.events;
        self.messages += report.messages;
        self.simulated_ns += report.simulated_ns;
        self.tenures += report.tenures;
        self.losses += report.losses;
        self.commands_done += report.commands_done;
        self.coverage.add(&report.coverage);
        if let Some(violation) = report.violation {
            let at = seconds(violation.at_ns);
            eprintln!("violation of {} at {at:.6} s: {}", violation.invariant, violation.what);
            eprintln!("replay: {}", report.replay);
            self.violations.push(json!({
                "invariant": violation.invariant, "at_seconds": at, "what": violation.what, "replay": report.replay,
            }));
        }
    }
}

/// Runs the seeds, and stops at the first violation.
fn simulate(arguments: &Arguments) -> ExitCode {
    let began = Instant::now();
    let next = AtomicU64::new(0);
    let sum = Mutex::new(Sum::default());
    std::thread::scope(|scope| {
        for _ in 0..arguments.threads {
            scope.spawn(|| {
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= arguments.runs {
                        break;
                    }
                    let report = run(arguments.options(number), arguments.trace);
                    if report.violation.is_some() {
                        next.store(arguments.runs, Ordering::Relaxed);
                    }
                    if let Ok(mut sum) = sum.lock() {
                        sum.add(report);
                    }
                }
            });
        }
    });
    let sum = sum.into_inner().unwrap_or_default();
    let missing = if sum.violations.is_empty() { sum.coverage.missing(arguments.least) } else { Vec::new() };
    tell(arguments, &sum, began.elapsed().as_secs_f64());
    for missing in &missing {
        eprintln!("met less than {} times: {missing}", arguments.least);
    }
    if sum.violations.is_empty() && missing.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn tell(arguments: &Arguments, sum: &Sum, wall: f64) {
    let simulated = seconds(sum.simulated_ns);
    let per_core = as_f64(sum.events) / wall / as_f64(arguments.threads);
    let Sum { runs, events, tenures, losses, commands_done, violations, coverage, .. } = sum;
    if arguments.json {
        let mut met = serde_json::Map::new();
        for (kind, name, count) in coverage.iter() {
            met.entry(kind).or_insert_with(|| json!({}))[name] = json!(count);
        }
        let told = json!({
            "runs": runs, "events": events, "events_per_second_per_core": per_core, "simulated_seconds": simulated,
            "wall_seconds": wall, "tenures": tenures, "losses": losses, "commands_done": commands_done,
            "messages": sum.messages, "violations": violations, "coverage": met,
        });
        println!("{told}");
        return;
    }
    let found = if violations.is_empty() { "no violation" } else { "VIOLATED" };
    println!(
        "{runs} runs, {events} events ({per_core:.0} a second and thread), {simulated:.0} simulated seconds ({:.0} times real time), {tenures} tenures, {losses} leases lost, {commands_done} commands done, {found}",
        simulated / wall
    );
}

#[expect(clippy::cast_precision_loss, reason = "for people")]
fn as_f64(count: u64) -> f64 {
    count as f64
}

fn seconds(ns: u64) -> f64 {
    as_f64(ns) / 1e9
}

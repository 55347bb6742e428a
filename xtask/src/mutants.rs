//! `cargo xtask mutants`: plants one bug after the other and says what killed it (docs/dev/testing.md, "Mutants").

use std::cell::OnceCell;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Instant;

use super::cargo::{cargo, target_directory};

/// Names the bug to plant, as `crates/mutant` reads it.
const VARIABLE: &str = "SITEGATE_MUTANT";
/// How many seeds each may take, unless told otherwise.
const RUNS: u64 = 2000;
/// The tests that are scenes. Others count exactly what happens, which any change does.
const SCENES: Which = Which { kind: "scene", packages: &[SIMULATOR], names: &["regressions::"] };
/// Those that see what the simulator does not have: how a cluster of Pacemaker is judged, and what its nodes do.
const TESTS: Which = Which {
    kind: "test",
    packages: &["sitegate-fence", "sitegate-site"],
    names: &["pacemaker::", "part::", "deputy::"],
};
const SIMULATOR: &str = "sitegate-simulator";
/// How many states of one world: with a bug there may be more than without, and no end of them.
const STATES: &str = "200000";

struct Arguments {
    json: bool,
    runs: u64,
    names: Vec<String>,
}

/// Tests of libraries, by what their names contain.
struct Which {
    kind: &'static str,
    packages: &'static [&'static str],
    names: &'static [&'static str],
}

/// A planted bug.
struct Bug {
    name: String,
    is_simulated: bool,
}

/// The result of one.
struct Fate {
    name: String,
    /// What saw it: an invariant and how, or a scene.
    by: Option<String>,
    events: u64,
}

/// Builds the simulator with all bugs in it, in a target directory of its own, and plants each.
///
/// # Errors
/// If one survives, or the build fails, or the unplanted program finds a violation.
pub(super) fn run(arguments: Vec<String>) -> Result<(), String> {
    let arguments = parse(arguments)?;
    let programs = Programs::build()?;
    let all = programs.names()?;
    if let Some(unknown) = arguments.names.iter().find(|name| !all.iter().any(|bug| bug.name == **name)) {
        return Err(format!("there is no planted bug `{unknown}`; without a name all are planted"));
    }
    let is_chosen = |bug: &Bug| arguments.names.is_empty() || arguments.names.contains(&bug.name);
    let chosen: Vec<Bug> = all.into_iter().filter(is_chosen).collect();
    programs.check_healthy(arguments.runs / 10)?;
    let began = Instant::now();
    let mut survivors = Vec::new();
    for (place, bug) in chosen.iter().enumerate() {
        let name = &bug.name;
        eprintln!("{} of {}: {name}", place + 1, chosen.len());
        let fate = if bug.is_simulated {
            programs.fate(name, arguments.runs)?
        } else {
            Fate { name: name.clone(), by: programs.tests.failure(&programs.target, name)?, events: 0 }
        };
        tell(&fate, arguments.json);
        if fate.by.is_none() {
            survivors.push(name.as_str());
        }
    }
    let seconds = began.elapsed().as_secs();
    eprintln!("{} of {} killed in {seconds} s", chosen.len() - survivors.len(), chosen.len());
    if survivors.is_empty() { Ok(()) } else { Err(format!("not killed: {}", survivors.join(", "))) }
}

fn parse(words: Vec<String>) -> Result<Arguments, String> {
    let mut arguments = Arguments { json: false, runs: RUNS, names: Vec::new() };
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        match word.as_str() {
            "--json" => arguments.json = true,
            "--runs" => {
                let runs = words.next().and_then(|runs| runs.parse().ok());
                arguments.runs = runs.ok_or("--runs takes how many seeds each may take")?;
            }
            name if !name.starts_with('-') => arguments.names.push(word),
            _ => {
                return Err(format!(
                    "unknown option {word}: cargo xtask mutants [--json] [--runs N] [NAME…]"
                ));
            }
        }
    }
    Ok(arguments)
}

fn tell(fate: &Fate, json: bool) {
    let Fate { name, by, events } = fate;
    if json {
        let by = by.as_ref().map_or("null".to_owned(), |by| format!("\"{by}\""));
        println!(
            "{{\"mutant\":\"{name}\",\"killed\":{},\"by\":{by},\"events\":{events}}}",
            fate.by.is_some()
        );
    } else {
        println!("{name:32} {:36} {events}", by.as_deref().unwrap_or("SURVIVED"));
    }
}

/// The programs of tests, with all bugs compiled in and none planted. Built on first use: that takes as long as the simulator.
struct Tests {
    which: Which,
    built: OnceCell<Vec<PathBuf>>,
}

impl Tests {
    const fn new(which: Which) -> Self {
        Self { which, built: OnceCell::new() }
    }

    /// Where they are, once they have been seen to hold without a bug.
    fn programs(&self, target: &Path) -> Result<&[PathBuf], String> {
        if let Some(programs) = self.built.get() {
            return Ok(programs);
        }
        let arguments = ["test", "--lib", "--no-run", "--message-format", "json"];
        let tests = build(target, &arguments, self.which.packages)?;
        let text = String::from_utf8_lossy(&tests.stdout).into_owned();
        // The artifacts with an executable are the libraries' tests.
        let programs = text.lines().filter_map(|line| after(line, "\"executable\":\"")?.split('"').next());
        let programs: Vec<PathBuf> = programs.map(PathBuf::from).collect();
        if programs.len() != self.which.packages.len() {
            return Err("cargo did not say where the tests are".to_owned());
        }
        for program in &programs {
            if !output(Command::new(program).args(self.which.names))?.status.success() {
                let packages = self.which.packages.join(" -p ");
                return Err(format!("without any bug planted a test fails: cargo test -p {packages}"));
            }
        }
        Ok(self.built.get_or_init(|| programs))
    }

    /// Which of them sees the bug called `name`.
    fn failure(&self, target: &Path, name: &str) -> Result<Option<String>, String> {
        for program in self.programs(target)? {
            let played = output(Command::new(program).args(self.which.names).env(VARIABLE, name))?;
            let text = String::from_utf8_lossy(&played.stdout).into_owned();
            let failed =
                text.lines().find_map(|line| line.strip_prefix("test ")?.strip_suffix(" ... FAILED"));
            if let Some(test) = failed {
                return Ok(Some(format!("{} {}", self.which.kind, test.rsplit("::").next().unwrap_or(test))));
            }
        }
        Ok(None)
    }
}

/// The simulator and the tests, with all bugs compiled in and none planted.
struct Programs {
    target: PathBuf,
    seeds: PathBuf,
    worlds: PathBuf,
    scenes: Tests,
    tests: Tests,
}

impl Programs {
    fn build() -> Result<Self, String> {
        let target = target_directory()?.join("mutants");
        build(&target, &["build", "--bins"], &[SIMULATOR])?;
        let [seeds, worlds] =
            ["simulator", "explorer"].map(|name| target.join(format!("sim/sitegate-{name}")));
        Ok(Self { target, seeds, worlds, scenes: Tests::new(SCENES), tests: Tests::new(TESTS) })
    }

    fn names(&self) -> Result<Vec<Bug>, String> {
        let listed = output(Command::new(&self.seeds).arg("--mutants"))?;
        let text = String::from_utf8_lossy(&listed.stdout).into_owned();
        let bug = |line: &str| {
            let name = line.split('\t').next().unwrap_or(line).to_owned();
            Bug { name, is_simulated: line.ends_with("\tsimulated") }
        };
        Ok(text.lines().map(bug).collect())
    }

    /// What is killed without a bug in it proves nothing.
    fn check_healthy(&self, runs: u64) -> Result<(), String> {
        let seeds = self.sweep(None, runs)?;
        let worlds = output(Command::new(&self.worlds).args(["--small", "--deadman"]))?;
        if [&seeds, &worlds].iter().all(|healthy| healthy.status.success()) {
            return Ok(());
        }
        let told = [seeds.stderr, worlds.stderr].concat();
        Err(format!("without any bug planted there is a violation:\n{}", String::from_utf8_lossy(&told)))
    }

    /// Seeds first; what they do not see, the worlds of the deadman may, which take seconds, or a scene, or the explorer's other
    /// worlds.
    fn fate(&self, name: &str, runs: u64) -> Result<Fate, String> {
        let swept = self.sweep(Some(name), runs)?;
        let told = String::from_utf8_lossy(&swept.stdout).into_owned();
        let events =
            after(&told, "\"events\":").map_or("", |rest| rest.split([',', '}']).next().unwrap_or(""));
        let events = events.parse().unwrap_or(0);
        let stderr = String::from_utf8_lossy(&swept.stderr).into_owned();
        let violation = |line: &str| line.strip_prefix("violation of ").map(str::to_owned);
        let seen =
            stderr.lines().find_map(violation).and_then(|rest| rest.split(' ').next().map(str::to_owned));
        if let Some(invariant) = seen {
            return Ok(Fate { name: name.to_owned(), by: Some(format!("seeds, {invariant}")), events });
        }
        if let Some(by) = self.explored(name, &["--deadman"])? {
            return Ok(Fate { name: name.to_owned(), by: Some(by), events });
        }
        let scene = self.scenes.failure(&self.target, name)?;
        let by = match scene {
            Some(scene) => Some(scene),
            None => self.explored(name, &[])?,
        };
        Ok(Fate { name: name.to_owned(), by, events })
    }

    /// What the explorer finds in its small worlds, or in those that `which` leaves, and in which.
    fn explored(&self, name: &str, which: &[&str]) -> Result<Option<String>, String> {
        let mut command = Command::new(&self.worlds);
        command.args(["--small", "--states", STATES, "--threads", &threads().to_string()]);
        command.args(which);
        let explored = output(command.env(VARIABLE, name))?;
        let text = String::from_utf8_lossy(&explored.stderr).into_owned();
        let seen = after(&text, "violation of ").and_then(|rest| rest.split(':').next());
        Ok(seen.map(|seen| format!("explorer, {seen}")))
    }

    fn sweep(&self, mutant: Option<&str>, runs: u64) -> Result<Output, String> {
        let threads = std::thread::available_parallelism().map_or(1, usize::from);
        let mut command = Command::new(&self.seeds);
        command.args([
            "--seed",
            "0",
            "--json",
            "--runs",
            &runs.to_string(),
            "--threads",
            &threads.to_string(),
        ]);
        if let Some(mutant) = mutant {
            command.env(VARIABLE, mutant);
        }
        output(&mut command)
    }
}

/// Cargo's output, with all bugs in what it builds.
fn build(target: &Path, what: &[&str], packages: &[&str]) -> Result<Output, String> {
    let mut command = cargo();
    command.args(what).args(["--profile", "sim"]);
    command.args(packages.iter().flat_map(|package| ["--package", package]));
    command.arg("--target-dir").arg(target).env("RUSTFLAGS", "--cfg sitegate_mutants");
    let output = command.stderr(std::process::Stdio::inherit()).output();
    let output = output.map_err(|error| format!("cannot run cargo: {error}"))?;
    if output.status.success() { Ok(output) } else { Err("the build failed".to_owned()) }
}

fn threads() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

fn output(command: &mut Command) -> Result<Output, String> {
    command.output().map_err(|error| format!("cannot run {}: {error}", command.get_program().display()))
}

/// What follows `mark` in `text`.
fn after<'a>(text: &'a str, mark: &str) -> Option<&'a str> {
    text.split_once(mark).map(|(_, rest)| rest)
}

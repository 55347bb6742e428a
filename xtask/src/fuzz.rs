//! `cargo xtask fuzz`: builds the programs in `fuzz/` for libFuzzer, and runs them. It avoids cargo-fuzz,
//! which takes longer to build than all of them. The stable toolchain is enough, because code without
//! `unsafe` needs no sanitizer.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::num::{NonZeroU64, NonZeroUsize};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::available_parallelism;

use crate::cargo::{cargo, succeed, target_directory};
use crate::error::Error;

/// The largest input, in bytes: `INPUT_BYTES_MAX` of `sitegate-fuzz`.
const INPUT_BYTES_MAX: u64 = 4096;
/// An input that takes longer than this many seconds is a failure. Normal inputs take milliseconds.
const INPUT_SECONDS_MAX: u64 = 30;
/// A target that uses more memory than this, in MiB, has failed.
const MEMORY_MIB_MAX: u64 = 2048;
/// The most files that `--keep` adds to a corpus, since every `cargo test` replays it.
const KEPT_MAX: usize = 40;

#[derive(Debug, clap::Args)]
#[command(after_help = "See docs/dev/testing.md, \"Fuzzing\".")]
pub(crate) struct Arguments {
    /// Targets to fuzz [default: all]
    #[arg(value_name = "TARGET")]
    targets: Vec<String>,
    /// Fuzz each target for N seconds
    #[arg(long, value_name = "N", default_value = "60")]
    seconds: NonZeroU64,
    /// Fuzz N targets at a time [default: one for each processor]
    #[arg(long, value_name = "N")]
    jobs: Option<NonZeroUsize>,
    /// Make a separate, optimised build, which pays off after some minutes
    #[arg(long)]
    fast: bool,
    /// Add inputs that cover more code to fuzz/corpus, minimised
    #[arg(long)]
    keep: bool,
    /// Only rewrite the seeds in fuzz/corpus
    #[arg(long)]
    seeds: bool,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Error> {
    let place = Place::find()?;
    let known = place.targets()?;
    if let Some(name) = arguments.targets.iter().find(|name| !known.contains(name)) {
        return Err(Error::UnknownTarget { name: name.clone(), known });
    }
    if arguments.seeds {
        return write_seeds();
    }
    let targets = if arguments.targets.is_empty() { &known } else { &arguments.targets };
    let programs = build(&place, targets, arguments.fast)?;
    let runs: Vec<Run> = targets.iter().map(|name| Run::new(name, &programs, &place)).collect();
    let jobs = arguments.jobs.or_else(|| available_parallelism().ok()).map_or(1, usize::from);
    let outcome = run_all(&runs, jobs, arguments.seconds.get());
    if arguments.keep {
        runs.iter().try_for_each(|run| run.keep(&place))?;
    }
    outcome
}

/// The directories that fuzzing uses.
struct Place {
    /// The directory `fuzz` of the tree.
    fuzz: PathBuf,
    /// The directory for the targets' findings and logs.
    built: PathBuf,
}

impl Place {
    fn find() -> Result<Self, Error> {
        let fuzz = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fuzz");
        let fuzz = fuzz.canonicalize().map_err(Error::io("find", &fuzz))?;
        Ok(Self { fuzz, built: target_directory()?.join("fuzz") })
    }

    fn targets(&self) -> Result<Vec<String>, Error> {
        let directory = self.fuzz.join("fuzz_targets");
        let files = list(&directory)?;
        let names = files.iter().filter_map(|file| Some(file.file_stem()?.to_str()?.to_owned()));
        Ok(names.collect())
    }
}

/// The files of a directory, in order.
fn list(directory: &Path) -> Result<Vec<PathBuf>, Error> {
    let failed = &Error::io("read", directory);
    let entries: Result<Vec<_>, _> = fs::read_dir(directory).map_err(failed)?.collect();
    let mut files: Vec<PathBuf> = entries.map_err(failed)?.into_iter().map(|entry| entry.path()).collect();
    files.sort();
    Ok(files)
}

fn make(directory: &Path) -> Result<(), Error> {
    fs::create_dir_all(directory).map_err(Error::io("create", directory))
}

fn write_seeds() -> Result<(), Error> {
    let mut write = cargo();
    write.args(["test", "--quiet", "--package", "sitegate-fuzz", "--lib", "seeds_are_in_the_corpus"]);
    write.env("WRITE_SEEDS", "1");
    succeed(&mut write, "writing the seeds")
}

/// Builds the targets, and returns their directory. Unless `fast`, they share the tests' builds of all
/// dependencies. Both builds have the same checks enabled.
fn build(place: &Place, targets: &[String], fast: bool) -> Result<PathBuf, Error> {
    let mut build = cargo();
    build.args(["build", "--locked", "--package", "sitegate-fuzz", "--features", "libfuzzer"]);
    build.args(targets.iter().flat_map(|name| ["--bin", name]));
    build.env("RUSTC_WORKSPACE_WRAPPER", place.fuzz.join("instrumented-rustc"));
    if fast {
        build.arg("--release");
        build.env("CARGO_PROFILE_RELEASE_DEBUG_ASSERTIONS", "true");
        build.env("CARGO_PROFILE_RELEASE_OVERFLOW_CHECKS", "true");
    }
    succeed(&mut build, "the build (libfuzzer-sys needs a C++ compiler)")?;
    Ok(target_directory()?.join(if fast { "release" } else { "debug" }))
}

/// The fuzzing run of one target.
struct Run {
    name: String,
    program: PathBuf,
    corpus: PathBuf,
    /// The directory for inputs that add coverage. It is outside the source tree.
    found: PathBuf,
    /// The directory for failing inputs, as with cargo-fuzz.
    artifacts: PathBuf,
    log: PathBuf,
}

impl Run {
    fn new(name: &str, programs: &Path, place: &Place) -> Self {
        Self {
            name: name.to_owned(),
            program: programs.join(name),
            corpus: place.fuzz.join("corpus").join(name),
            found: place.built.join("found").join(name),
            artifacts: place.fuzz.join("artifacts").join(name),
            log: place.built.join(format!("{name}.log")),
        }
    }

    fn begin(&self, seconds: u64) -> Result<Child, Error> {
        make(&self.found)?;
        make(&self.artifacts)?;
        let failed = &Error::io("write", &self.log);
        let log = File::create(&self.log).map_err(failed)?;
        let mut program = Command::new(&self.program);
        program.arg(format!("-max_total_time={seconds}"));
        program.arg(format!("-max_len={INPUT_BYTES_MAX}"));
        program.arg(format!("-timeout={INPUT_SECONDS_MAX}"));
        program.arg(format!("-rss_limit_mb={MEMORY_MIB_MAX}"));
        program.args(["-fork=0", "-print_final_stats=1"]);
        program.arg(format!("-artifact_prefix={}/", self.artifacts.display()));
        program.args([&self.found, &self.corpus]);
        program.stdin(Stdio::null()).stdout(log.try_clone().map_err(failed)?).stderr(log);
        program.spawn().map_err(Error::io("run", &self.program))
    }

    /// Prints the results; true if nothing was found.
    fn end(&self, child: &mut Child) -> Result<bool, Error> {
        let status = child.wait().map_err(Error::io("wait for", &self.program))?;
        let log = fs::read(&self.log).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        if status.success() {
            println!("{:<14} {}", self.name, Figures::read(&log));
            return Ok(true);
        }
        for line in log.lines().rev().take(40).collect::<Vec<_>>().iter().rev() {
            println!("{line}");
        }
        println!(
            "{}: found something: {status}; all of it is in {}, and what led to it in {}. Put the file into {} and \
             `cargo test -p sitegate-fuzz` replays it",
            self.name,
            self.log.display(),
            self.artifacts.display(),
            self.corpus.display()
        );
        Ok(false)
    }

    /// Adds the inputs that extend coverage to the corpus in the source tree, smallest first.
    fn keep(&self, place: &Place) -> Result<(), Error> {
        let minimised = place.built.join("minimised").join(&self.name);
        if minimised.exists() {
            fs::remove_dir_all(&minimised).map_err(Error::io("remove", &minimised))?;
        }
        make(&minimised)?;
        let mut merge = Command::new(&self.program);
        merge.args(["-set_cover_merge=1", &format!("-max_len={INPUT_BYTES_MAX}")]).arg(&minimised);
        merge.args([&self.corpus, &self.found]).stdout(Stdio::null()).stderr(Stdio::null());
        succeed(&mut merge, "minimising")?;
        let mut files = list(&minimised)?;
        files.sort_by_key(|file| fs::metadata(file).map_or(u64::MAX, |file| file.len()));
        let all = files.len();
        files.truncate(KEPT_MAX);
        for file in &files {
            let to = self.corpus.join(file.file_name().unwrap_or_default());
            fs::copy(file, &to).map_err(Error::io("write", &to))?;
        }
        println!("{:<14} kept {} of {all}", self.name, files.len());
        Ok(())
    }
}

fn run_all(runs: &[Run], jobs: usize, seconds: u64) -> Result<(), Error> {
    println!("{} targets, {jobs} at a time, {seconds} s each", runs.len());
    let mut running = VecDeque::new();
    let mut found = Vec::new();
    let mut waiting = runs.iter();
    loop {
        let next = if running.len() < jobs { waiting.next() } else { None };
        if let Some(run) = next {
            running.push_back((run, run.begin(seconds)?));
            continue;
        }
        // All runs have the same length, so the oldest ends first.
        let Some((run, mut child)) = running.pop_front() else { break };
        if !run.end(&mut child)? {
            found.push(run.name.clone());
        }
    }
    if found.is_empty() { Ok(()) } else { Err(Error::FuzzFailures(found)) }
}

/// libFuzzer's final statistics.
struct Figures<'l> {
    executions: &'l str,
    covered: &'l str,
    features: &'l str,
    memory_mib: &'l str,
}

impl<'l> Figures<'l> {
    fn read(log: &'l str) -> Self {
        let after = |line: &'l str, word: &str| {
            line.split_once(word).and_then(|(_, rest)| rest.split_whitespace().next()).unwrap_or("?")
        };
        let done = log.lines().rev().find(|line| line.contains("DONE")).unwrap_or_default();
        let stat =
            |name: &str| log.lines().find(|line| line.contains(name)).map_or("?", |line| after(line, name));
        Self {
            executions: stat("stat::number_of_executed_units:"),
            covered: after(done, "cov:"),
            features: after(done, "ft:"),
            memory_mib: stat("stat::peak_rss_mb:"),
        }
    }
}

impl std::fmt::Display for Figures<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { executions, covered, features, memory_mib } = self;
        write!(
            f,
            "{executions:>10} executions, {covered:>6} edges, {features:>6} features, {memory_mib:>4} MiB"
        )
    }
}

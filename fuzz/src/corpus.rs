//! Replays every file of `fuzz/corpus` (docs/dev/testing.md, "Fuzzing").

use std::fs;
use std::panic::catch_unwind;
use std::path::{Path, PathBuf};

use crate::{INPUT_BYTES_MAX, TARGETS, Target};

/// The most files in a corpus, since every `cargo test` replays it.
const FILES_MAX: usize = 300;

fn directory(target: &Target) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target.name)
}

fn files(target: &Target) -> Vec<PathBuf> {
    let directory = directory(target);
    let listed = fs::read_dir(&directory).unwrap_or_else(|e| panic!("{}: {e}", directory.display()));
    let mut files: Vec<PathBuf> = listed.map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

fn replay(name: &str) {
    let target = TARGETS.iter().find(|target| target.name == name).unwrap();
    let files = files(target);
    assert!(!files.is_empty() && files.len() <= FILES_MAX, "{name} has {} files", files.len());
    for file in files {
        let input = fs::read(&file).unwrap();
        assert!(input.len() <= INPUT_BYTES_MAX, "{} is too long", file.display());
        assert!(catch_unwind(|| (target.run)(&input)).is_ok(), "{} fails", file.display());
    }
}

macro_rules! replays {
    ($($name:ident)*) => { $(
        #[test]
        fn $name() {
            replay(stringify!($name));
        }
    )* };
}

replays!(api booth caller configuration frame handshake journal lines members store);

#[test]
fn every_target_is_replayed_and_can_be_fuzzed() {
    let programs = Path::new(env!("CARGO_MANIFEST_DIR"));
    let manifest = fs::read_to_string(programs.join("Cargo.toml")).unwrap();
    let this = include_str!("corpus.rs");
    for target in TARGETS {
        let name = target.name;
        assert!(
            this.contains(&format!("{name} ")) || this.contains(&format!("{name})")),
            "{name} is not here"
        );
        assert!(manifest.contains(&format!("name = \"{name}\"")), "{name} is not in fuzz/Cargo.toml");
        assert!(programs.join(format!("fuzz_targets/{name}.rs")).is_file(), "{name} has no program");
    }
}

/// `cargo xtask fuzz --seeds` runs this test with `WRITE_SEEDS=1`, which writes the seeds first.
#[test]
fn seeds_are_in_the_corpus() {
    for target in TARGETS {
        for (name, bytes) in (target.seeds)() {
            let file = directory(&target).join(format!("seed-{name}"));
            if std::env::var_os("WRITE_SEEDS").is_some() {
                fs::create_dir_all(directory(&target)).unwrap();
                fs::write(&file, bytes).unwrap();
            }
            assert!(file.is_file(), "{} is missing: run `cargo xtask fuzz --seeds`", file.display());
        }
    }
}

//! Checks that the commands which messages advise can be run as printed.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Parser;
use clap::error::ErrorKind;

use super::args::Cli;

fn sources(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    entries
        .flat_map(|path| if path.is_dir() { sources(&path) } else { vec![path] })
        .filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
        .collect()
}

/// The command lines that `source` quotes in backticks, outside comments.
fn quoted(source: &str) -> impl Iterator<Item = &str> {
    let code = source.lines().filter(|line| !line.trim_start().starts_with("//"));
    code.flat_map(|line| line.split("`sitegate ").skip(1)).filter_map(|rest| Some(rest.split_once('`')?.0))
}

/// Why `command` does not parse, if it does not. A command without any value is only a mention, and may lack
/// arguments.
fn fault(command: &str) -> Option<String> {
    let is_placeholder = |word: &str| word.contains('{') || word.starts_with(char::is_uppercase);
    let words = command.split(' ').map(|word| match word.split_once('|') {
        _ if word == "COMMAND" => "status",
        _ if is_placeholder(word) => "db",
        Some((first, _)) => first,
        None => word,
    });
    let error = Cli::try_parse_from(["sitegate"].into_iter().chain(words)).err()?;
    let is_wrong = match error.kind() {
        ErrorKind::DisplayHelp => false,
        ErrorKind::UnknownArgument | ErrorKind::InvalidSubcommand => true,
        _ => command.split(' ').any(is_placeholder),
    };
    is_wrong.then(|| format!("{command}: {error}"))
}

#[test]
fn every_advised_command_parses() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let files = ["src", "crates"].into_iter().flat_map(|directory| sources(&root.join(directory)));
    let files = files.filter(|file| !file.ends_with(file!()));
    let texts: Vec<String> = files.map(|file| fs::read_to_string(file).unwrap()).collect();
    let commands: Vec<&str> = texts.iter().flat_map(|text| quoted(text)).collect();
    assert!(commands.contains(&"attest-dead {holder}"));
    let faults: Vec<String> = commands.into_iter().filter_map(fault).collect();
    assert!(faults.is_empty(), "{}", faults.concat());
    assert!(fault("move {ticket}").is_some() && fault("evict").is_some());
}

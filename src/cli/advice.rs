//! Checks that the commands which messages and the manual advise can be run as printed.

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

/// Why the parser refuses `words`, if it does. A command that is not whole is only a mention, and may lack
/// arguments.
fn refusal(words: &[&str], is_whole: bool) -> Option<String> {
    let error = Cli::try_parse_from(["sitegate"].iter().chain(words)).err()?;
    let is_wrong = match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => false,
        ErrorKind::UnknownArgument | ErrorKind::InvalidSubcommand => true,
        _ => is_whole,
    };
    is_wrong.then(|| format!("{}: {error}", words.join(" ")))
}

/// Why the `command` of a message does not parse. One with a value has to be whole.
fn fault(command: &str) -> Option<String> {
    let is_placeholder = |word: &str| word.contains('{') || word.starts_with(char::is_uppercase);
    let words = command.split(' ').map(|word| match word.split_once('|') {
        _ if word == "COMMAND" => "status",
        _ if is_placeholder(word) => "db",
        Some((first, _)) => first,
        None => word,
    });
    refusal(&Vec::from_iter(words), command.split(' ').any(is_placeholder))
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

/// The shell's operators that end a command.
const OPERATORS: [&str; 7] = ["&&", "||", ";", " | ", " >", " <", " #"];

/// A line of shell, and whether it is in a block. Running text may leave required arguments out.
type Line = (String, bool);

fn shell_lines(page: &str) -> Vec<Line> {
    let mut lines = Vec::new();
    for (number, part) in page.split("```").enumerate() {
        if number % 2 == 0 {
            lines.extend(part.split('`').skip(1).step_by(2).map(|span| (span.replace('\n', " "), false)));
        } else if let Some(script) = part.strip_prefix("sh\n") {
            lines.extend(script.lines().map(|line| (line.to_owned(), true)));
        } else if let Some(session) = part.strip_prefix("console\n") {
            let typed = |line: &str| {
                let (prompt, command) = line.split_once(' ')?;
                (["$", ">"].contains(&prompt) || prompt.ends_with('#')).then(|| (command.to_owned(), true))
            };
            lines.extend(session.replace("\\\n", "").lines().filter_map(typed));
        }
    }
    lines
}

/// The words of each `sitegate` command in `line`, with values in place of variables and placeholders.
fn commands(line: &str) -> Vec<Vec<String>> {
    let parts = OPERATORS.iter().fold(line.to_owned(), |line, operator| line.replace(operator, "\n"));
    let command = |part: &str| {
        // An operator may have cut a quoted command for ssh in two.
        let words = shell_words::split(part).or_else(|_| shell_words::split(&part.replace('\'', ""))).ok()?;
        let at = words.iter().position(|word| word == "sitegate" || word.ends_with("/dist/sitegate"))?;
        let runs_next = |word: &String| {
            ["do", "until", "sudo", "--"].contains(&word.as_str())
                || word.starts_with("root@")
                || word.contains('=')
        };
        words[..at]
            .last()
            .is_none_or(runs_next)
            .then(|| words[at..].iter().map(|word| filled(word)).collect())
    };
    parts.lines().filter_map(command).collect()
}

fn filled(word: &str) -> String {
    match word {
        "COMMAND" => "status",
        "TIME" => "30s",
        _ if word.starts_with('$') => "1",
        _ => word,
    }
    .to_owned()
}

/// Why the parser refuses the commands of `page`.
fn mistakes(page: &str) -> Vec<String> {
    let of_line = |(line, is_whole): Line| {
        let refused = move |words: Vec<String>| {
            refusal(&Vec::from_iter(words[1..].iter().map(String::as_str)), is_whole)
        };
        commands(&line).into_iter().filter_map(refused)
    };
    shell_lines(page).into_iter().flat_map(of_line).collect()
}

#[test]
fn parser_accepts_every_command_line_of_the_manual() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let files = ["", "docs", "docs/dev"]
        .into_iter()
        .flat_map(|directory| fs::read_dir(root.join(directory)).unwrap());
    let pages =
        files.map(|file| file.unwrap().path()).filter(|path| path.extension().is_some_and(|it| it == "md"));
    let (mut wrong, mut count) = (Vec::new(), 0);
    for path in pages {
        let page = fs::read_to_string(&path).unwrap();
        count += shell_lines(&page).iter().flat_map(|(line, _)| commands(line)).count();
        wrong.extend(mistakes(&page).into_iter().map(|mistake| format!("{}: {mistake}", path.display())));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(count > 300, "only {count} commands were found");
}

#[test]
fn wrong_command_lines_are_found() {
    for page in [
        "Run `sitegate site vouch --newest-disk DISK`.",
        "Run `sitegate move --nowhere`.",
        "```console\n$ sitegate check && sitegate grant \\\n    db\n```",
        "```console\n$ for host in a b; do\n>   ssh root@$host 'true && sitegate relaod' <file\n> done\n```",
    ] {
        assert_eq!(mistakes(page).len(), 1, "{page}");
    }
    assert_eq!(mistakes("Run `sitegate grant`, or `dpkg --purge sitegate other`."), [""; 0]);
}

//! Tests that the parser accepts every `sitegate` command line of the manual.

use std::fs;
use std::path::Path;

use clap::CommandFactory;
use clap::error::ErrorKind;

use super::args::Cli;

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
        let words = shlex::split(part).or_else(|| shlex::split(&part.replace('\'', "")))?;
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
    let mut program = Cli::command();
    let mut found = Vec::new();
    for (line, is_whole) in shell_lines(page) {
        for words in commands(&line) {
            let Err(error) = program.try_get_matches_from_mut(&words) else { continue };
            let is_incomplete = matches!(
                error.kind(),
                ErrorKind::MissingRequiredArgument
                    | ErrorKind::MissingSubcommand
                    | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
            );
            if error.use_stderr() && (is_whole || !is_incomplete) {
                found.push(format!(
                    "`{}`: {}",
                    words.join(" "),
                    error.to_string().lines().next().unwrap_or_default()
                ));
            }
        }
    }
    found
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

//! Recognizes commands that hand their work to a container engine (docs/containers.md).
//!
//! A container is no process of its unit or command. Only its engine can prove that it has stopped, and the engine
//! must not be able to start it without the ticket.

use std::fs::File;
use std::io::Read;

const ENGINES: [&str; 5] = ["docker", "docker-compose", "nerdctl", "podman", "podman-compose"];
/// The subcommands that start containers.
const STARTING: [&str; 5] = ["run", "start", "restart", "up", "play"];
/// Subcommands that start none, and whose arguments may look like those above.
const OTHERS: [&str; 12] =
    ["exec", "rm", "stop", "kill", "down", "pull", "build", "create", "logs", "inspect", "network", "volume"];
/// The long options of `run` that take no value.
const SWITCHES: &str = "--rm --rmi --init --privileged --detach --interactive --tty --read-only --replace --no-healthcheck --no-hosts \
                        --sig-proxy --publish-all --quiet --oom-kill-disable --env-host";
/// How much of a script is read.
const SCRIPT_BYTES_MAX: u64 = 64 * 1024;

/// What a unit or command does with a container engine. The later variants take precedence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Containers {
    /// It calls no engine.
    #[default]
    None,
    /// It calls one, but starts no container.
    NotStarted,
    /// Podman runs the container within the unit's control group, as under Quadlet.
    InGroup,
    /// It runs a named container in the foreground, which `ExecStopPost=` removes.
    Removed,
    /// Nothing proves that its containers have stopped.
    Unproven,
    /// The same, and they are a Compose project.
    UnprovenProject,
}

impl Containers {
    /// Judges the command lines that start a unit. `removals` are those that always run at its end, and have to
    /// succeed.
    pub(crate) fn of(starts: &[String], removals: &[String]) -> Self {
        let removals = Vec::from_iter(removals.iter().flat_map(|line| calls(line)));
        let scripts = starts.iter().flat_map(|line| line.split_whitespace().take(2)).filter_map(read_script);
        let lines = starts.iter().cloned().chain(scripts);
        lines.flat_map(|line| calls(&line)).map(|call| call.judge(&removals)).max().unwrap_or_default()
    }

    /// The warning for `subject`, if nothing proves that its containers have stopped.
    pub(crate) fn warning(self, subject: &str) -> Option<String> {
        let cure = match self {
            Self::UnprovenProject => "gate the project with --compose FILE instead",
            Self::Unproven => {
                "use --compose FILE, Podman's Quadlet, or a unit with `ExecStart=docker run --rm --name NAME …`, \
                 `ExecStopPost=docker rm -f NAME`, and no ExecStop= or `kill-is-enough`"
            }
            _ => return None,
        };
        Some(format!(
            "{subject} starts a container that can outlive its fence or return after a boot, and so run at two sites: {cure}"
        ))
    }
}

/// One call of an engine.
#[derive(Debug)]
struct Call {
    engine: String,
    is_compose: bool,
    subcommand: String,
    /// The options before the first operand, each with its value or an empty one.
    options: Vec<(String, String)>,
    operands: Vec<String>,
}

/// The calls in a command line or a shell script.
fn calls(text: &str) -> Vec<Call> {
    let text = text.replace("\\\n", " ").replace(['"', '\''], "");
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    let commands = lines.flat_map(|line| line.split([';', '&', '|', '(', ')', '`']));
    commands.filter_map(|command| Call::read(&Vec::from_iter(command.split_whitespace()))).collect()
}

fn read_script(path: &str) -> Option<String> {
    let is_file = path.starts_with('/') && std::fs::metadata(path).is_ok_and(|found| found.is_file());
    let mut file = is_file.then(|| File::open(path).ok())??;
    let mut magic = [0; 2];
    file.read_exact(&mut magic).ok()?;
    let mut bytes = magic.to_vec();
    (magic == *b"#!" || path.rsplit('.').next() == Some("sh"))
        .then(|| file.take(SCRIPT_BYTES_MAX).read_to_end(&mut bytes).ok())??;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

impl Call {
    fn read(words: &[&str]) -> Option<Self> {
        if words.first().is_some_and(|first| matches!(file_name(first), "echo" | "printf")) {
            return None;
        }
        let words = &words[words.iter().position(|word| ENGINES.contains(&file_name(word)))?..];
        let at = words.iter().position(|word| STARTING.contains(word) || OTHERS.contains(word))?;
        let mut rest = words[at + 1..].iter().map(|word| (*word).to_owned()).peekable();
        let mut options = Vec::new();
        while let Some(option) = rest.next_if(|word| word.starts_with('-')) {
            let is_switch = words[at] != "run"
                || SWITCHES.split_whitespace().any(|switch| switch == option)
                || option.chars().skip(1).all(|letter| "diqtPT".contains(letter));
            options.push(match option.split_once('=') {
                Some((name, value)) => (name.to_owned(), value.to_owned()),
                None if is_switch => (option, String::new()),
                None => (option, rest.next().unwrap_or_default()),
            });
        }
        // An unquoted value with a space looks like the image, so these count anywhere.
        let operands: Vec<String> = rest.collect();
        let late = operands
            .windows(2)
            .filter(|pair| pair[0] == "--name")
            .map(|pair| (pair[0].clone(), pair[1].clone()));
        options.extend(late);
        let joined = operands
            .iter()
            .filter_map(|word| word.split_once('='))
            .filter(|(name, _)| matches!(*name, "--name" | "--cgroups"));
        options.extend(joined.map(|(name, value)| (name.to_owned(), value.to_owned())));
        Some(Self {
            engine: file_name(words[0]).to_owned(),
            is_compose: words[..at].iter().any(|word| word.ends_with("compose")),
            subcommand: words[at].to_owned(),
            options,
            operands,
        })
    }

    fn value(&self, option: &str) -> Option<&str> {
        self.options.iter().find(|(name, _)| name == option).map(|(_, value)| value.as_str())
    }

    fn has(&self, short: char, long: &str) -> bool {
        let has_letter = |(name, value): &(String, String)| {
            value.is_empty() && !name.starts_with("--") && name.contains(short)
        };
        self.value(long).is_some_and(|value| value != "false") || self.options.iter().any(has_letter)
    }

    fn judge(&self, removals: &[Self]) -> Containers {
        let removes = |call: &Self| {
            call.subcommand == "rm"
                && call.has('f', "--force")
                && call.operands.iter().any(|name| Some(name.as_str()) == self.value("--name"))
        };
        let stays_down =
            self.subcommand == "run" && self.value("--restart").is_none_or(|policy| policy == "no");
        if !STARTING.contains(&self.subcommand.as_str()) {
            Containers::NotStarted
        } else if stays_down && self.engine == "podman" && self.value("--cgroups") == Some("split") {
            Containers::InGroup
        } else if stays_down && !self.has('d', "--detach") && removals.iter().any(removes) {
            Containers::Removed
        } else if self.is_compose && self.subcommand != "run" {
            Containers::UnprovenProject
        } else {
            Containers::Unproven
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(start: &str, removal: &str) -> Containers {
        Containers::of(&[start.to_owned()], &[removal.to_owned()])
    }

    #[test]
    fn only_the_tried_forms_prove_a_stop() {
        use Containers::{InGroup, NotStarted, Removed, Unproven, UnprovenProject};
        let remove = "/usr/bin/docker rm -f shop";
        for (start, removal, expected) in [
            ("/usr/bin/docker run --rm --name shop -v /a:/b app serve -d", remove, Removed),
            ("docker container run -e A=b c --name=shop app", "docker rm --force shop", Removed),
            ("nerdctl run -it --name shop app", "nerdctl rm -vf shop", Removed),
            ("docker compose run --rm --name shop job", remove, Removed),
            ("docker run --rm --name shop app", "", Unproven),
            ("docker run --rm --name other app", remove, Unproven),
            ("docker run --rm --name shop app", "docker rm shop", Unproven),
            ("docker run -dit --name shop app", remove, Unproven),
            ("docker run --restart always --name shop app", remove, Unproven),
            ("docker start -a shop", remove, Unproven),
            ("podman kube play shop.yaml", "", Unproven),
            (
                "podman run --name systemd-shop --replace --rm --cgroups=split --sdnotify=conmon -d app",
                "",
                InGroup,
            ),
            ("/usr/bin/docker compose -f /opt/run.yaml up -d", "docker compose down", UnprovenProject),
            ("/bin/sh -c 'cd /opt/shop && exec sudo -u shop docker-compose up'", "", UnprovenProject),
            ("podman network create --ignore shop", "", NotStarted),
            ("docker exec shop npm run build", "", NotStarted),
            ("systemctl start docker", "", Containers::None),
            ("/usr/bin/dockerd run", "", Containers::None),
        ] {
            assert_eq!(judged(start, removal), expected, "{start}");
        }
    }

    #[test]
    fn script_is_searched_without_its_comments_and_messages() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("start");
        for (text, expected) in [
            ("#!/bin/sh\n# docker run app\necho 'try docker run app'\nexec app\n", Containers::None),
            ("#!/bin/sh\ndocker compose \\\n  up -d\n", Containers::UnprovenProject),
        ] {
            std::fs::write(&path, text).unwrap();
            assert_eq!(judged(&format!("/bin/bash {}", path.display()), ""), expected, "{text}");
        }
    }
}

//! A long-lived shell, so that the frequent verbs of a built-in recipe need neither read its script again nor start its
//! clients (docs/recipes.md, "At rest").

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{ChildStdin, ChildStdout, Command};
use tokio::time::Instant;

use super::process::{Exit, Group, in_memory, tail};

/// How long a shell is used. Its clients end with it, and their successors read the option files again.
const LIFE: Duration = Duration::from_secs(60);
/// Reads a script of `$3` bytes, and then runs it for each verb that follows, with the output in the files `$1` and
/// `$2`. When the agent ends, the shell kills all processes that the verbs have left behind.
pub(super) const SERVE: &str = r#"eval "sitegate_verb() { $(head -c "$3")
}" || exit
SITEGATE_SHELL=$$
echo ready
while read -r verb; do
    (SECONDS=0; sitegate_verb "$verb") </dev/null >"$1" 2>"$2"
    echo $?
done
kill 0"#;

/// A running shell. Dropping it kills its process group.
#[derive(Debug)]
pub(super) struct Shell {
    _group: Group,
    verbs: ChildStdin,
    codes: Lines<BufReader<ChildStdout>>,
    outputs: [File; 2],
    began: Instant,
}

impl Shell {
    /// Starts `command`, which runs [`SERVE`], and gives it `script`.
    pub(super) async fn start(mut command: Command, script: &str) -> io::Result<Self> {
        let outputs = [in_memory()?, in_memory()?];
        command
            .args(outputs.iter().map(path_of))
            .arg(script.len().to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut group = Group::of(command.stderr(Stdio::null()).spawn()?);
        let pipes = group.child.stdin.take().zip(group.child.stdout.take());
        let (mut verbs, codes) = pipes.ok_or(io::ErrorKind::BrokenPipe)?;
        verbs.write_all(script.as_bytes()).await?;
        let mut codes = BufReader::new(codes).lines();
        // Wait for `ready`, or `head` might consume a verb too.
        codes.next_line().await?;
        Ok(Self { _group: group, verbs, codes, outputs, began: Instant::now() })
    }

    pub(super) fn is_old(&self) -> bool {
        self.began.elapsed() >= LIFE
    }

    /// Lets the recipe's clients log out with the verb `close`, since a server logs each client that is killed.
    pub(super) async fn close(mut self) {
        // A recipe without clients lacks the verb.
        let _ = self.run("close").await;
    }

    /// Runs a verb. After an error, or if the future is dropped, the shell must not be used again.
    pub(super) async fn run(&mut self, verb: &str) -> io::Result<Exit> {
        self.verbs.write_all(format!("{verb}\n").as_bytes()).await?;
        let code = self.codes.next_line().await?.and_then(|line| line.parse().ok());
        let code = code.ok_or_else(|| io::Error::other("its shell has ended"))?;
        let [output, complaint] = &self.outputs;
        Ok((Some(code), tail(output)?, tail(complaint)?))
    }
}

/// The path under which a child opens one of our files.
fn path_of(file: &File) -> String {
    format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_verb_has_its_own_output_and_exit_code() {
        let mut command = Command::new("/bin/bash");
        command.args(["-c", SERVE, "test"]).process_group(0);
        let script = "set -e; echo \"$1${left:-}\"; left=over; [ $1 != a-failure ] || { echo why >&2; false; }; echo end";
        let mut shell = Shell::start(command, script).await.unwrap();
        assert_eq!(shell.run("a-failure").await.unwrap(), (Some(1), "a-failure\n".into(), "why\n".into()));
        assert_eq!(shell.run("b").await.unwrap(), (Some(0), "b\nend\n".into(), String::new()));
    }
}

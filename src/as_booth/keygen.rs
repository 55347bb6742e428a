//! `booth-keygen`: writes a booth key, which some tools require. Sitegate's members authenticate with
//! certificates instead.

use std::ffi::OsString;
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use clap::{CommandFactory, Parser};
use ring::rand::{SecureRandom, SystemRandom};

use super::code;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print;

/// The same length as booth's keys.
const KEY_BYTES: usize = 64;

/// `booth-keygen`.
#[derive(Debug, Parser)]
#[command(
    name = "booth-keygen",
    about = "Generate a booth authentication key, which sitegate uses only with `authfile-is-enough`"
)]
struct Keygen {
    /// The file to create
    #[arg(default_value = "/etc/booth/authkey")]
    file: PathBuf,
}

/// The file to create; `None` if the help is requested. Any option requests the help, and further arguments
/// are ignored.
fn file(arguments: &[OsString]) -> Option<PathBuf> {
    let is_option = arguments.get(1).is_some_and(|word| word.as_encoded_bytes().starts_with(b"-"));
    Keygen::try_parse_from(arguments.iter().take(2)).ok().filter(|_| !is_option).map(|keygen| keygen.file)
}

pub(super) fn run(arguments: &[OsString]) -> Result<u8, Failure> {
    let Some(file) = &file(arguments) else {
        print(&Keygen::command().render_help().to_string())?;
        return Ok(code::OK);
    };
    let mut key = [0; KEY_BYTES];
    let filled = SystemRandom::new().fill(&mut key);
    filled.map_err(|_| Failure::new(Exit::Failed, "cannot get random numbers from the operating system"))?;
    let write = || OpenOptions::new().write(true).create_new(true).mode(0o400).open(file)?.write_all(&key);
    write().map_err(|error| Failure::machine(format!("write {}", file.display()), &error))?;
    Ok(code::OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_option_asks_for_help_and_further_words_are_ignored() {
        for (line, expected) in [
            ("", Some("/etc/booth/authkey")),
            ("key", Some("key")),
            ("key -h more", Some("key")),
            ("-h", None),
            ("-x key", None),
            ("-- key", None),
            ("-", None),
        ] {
            let words: Vec<OsString> =
                ["booth-keygen"].into_iter().chain(line.split_whitespace()).map(Into::into).collect();
            assert_eq!(file(&words), expected.map(PathBuf::from), "{line}");
        }
    }
}

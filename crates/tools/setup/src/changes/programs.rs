//! The host's programs that a set-up command runs.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use ring::rand::{SecureRandom, SystemRandom};

pub(crate) fn find(program: &str) -> Option<PathBuf> {
    let directories = ["/usr/bin", "/usr/sbin", "/usr/local/bin", "/bin", "/usr/libexec"];
    directories.iter().map(|it| Path::new(it).join(program)).find(|path| path.exists())
}

pub(crate) fn password() -> io::Result<String> {
    let mut bytes = [0; 16];
    SystemRandom::new().fill(&mut bytes).map_err(|_| io::Error::other("the system has no random numbers"))?;
    Ok(format!("{:032x}\n", u128::from_be_bytes(bytes)))
}

/// Fails unless all `programs` are installed. Each has the name of its package on Debian.
pub(crate) fn require(programs: &[(&str, &str)]) -> io::Result<()> {
    let missing = programs.iter().filter(|(program, _)| find(program).is_none());
    let missing =
        Vec::from_iter(missing.map(|(program, package)| format!("{program} (on Debian: {package})")));
    if missing.is_empty() { Ok(()) } else { Err(io::Error::other(format!("install {}", missing.join(", ")))) }
}

/// The output of a program that has to succeed.
pub(crate) fn output(command: &mut Command) -> io::Result<String> {
    let output = command.stdin(Stdio::null()).output()?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!(
            "{} failed: {}",
            command.get_program().to_string_lossy(),
            why.trim()
        )));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

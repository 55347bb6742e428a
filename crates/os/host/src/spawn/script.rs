//! Finds scripts that the kernel would refuse to execute (execve(2), "Interpreter scripts").

use std::fs::File;
use std::io::Read;
use std::path::Path;

use rustix::fs::{Access, access};

/// The `PATH` of a program whose daemon has none.
pub(super) const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The kernel reads no more of a script's first line.
const HEAD_BYTES: u64 = 256;

/// The mistake in a script's first line.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScriptError {
    /// The interpreter's name would end with a carriage return.
    #[error("it has Windows line ends (CRLF); convert it with `dos2unix`")]
    Crlf,
    /// The kernel looks for `#!` in the first two bytes.
    #[error("it begins with a byte order mark; save it as UTF-8 without one")]
    ByteOrderMark,
    /// Only a shell runs such a file.
    #[error("its first line names no interpreter; begin it with #!/bin/sh")]
    NoShebang,
    /// The interpreter is not installed.
    #[error("its interpreter {0:?} is missing; install it, or correct the first line")]
    MissingInterpreter(String),
}

/// Passes binary files, and those that cannot be read: the kernel may execute both.
pub(super) fn inspect(program: &Path) -> Result<(), ScriptError> {
    let mut head = Vec::new();
    if File::open(program).and_then(|file| file.take(HEAD_BYTES).read_to_end(&mut head)).is_err() {
        return Ok(());
    }
    judge(&head, |path| access(path, Access::EXEC_OK).is_ok())
}

fn judge(head: &[u8], is_executable: impl Fn(&Path) -> bool) -> Result<(), ScriptError> {
    if [&b"\xef\xbb\xbf"[..], b"\xff\xfe", b"\xfe\xff"].iter().any(|mark| head.starts_with(mark)) {
        return Err(ScriptError::ByteOrderMark);
    }
    let text = String::from_utf8_lossy(head);
    let Some(line) = text.split('\n').next().and_then(|line| line.strip_prefix("#!")) else {
        return if head.contains(&0) { Ok(()) } else { Err(ScriptError::NoShebang) };
    };
    // The daemon's PATH may be longer than the caller's, so `env` is only known to fail if the usual one has
    // nothing either.
    let search = format!("{}:{}", DEFAULT_PATH, std::env::var("PATH").unwrap_or_default());
    let is_on_path =
        |name: &str| search.split(':').any(|directory| is_executable(&Path::new(directory).join(name)));
    let missing = |name: &str| Err(ScriptError::MissingInterpreter(name.to_owned()));
    match Vec::from_iter(line.split([' ', '\t']).filter(|word| !word.is_empty()))[..] {
        [] => Err(ScriptError::NoShebang),
        // Perl and Python take a carriage return after their options, and a shell does not.
        [interpreter, ref options @ ..]
            if line.ends_with('\r') && (options.is_empty() || interpreter.ends_with("sh")) =>
        {
            Err(ScriptError::Crlf)
        }
        [interpreter, ..] if !is_executable(Path::new(interpreter)) => missing(interpreter),
        [env, name] if env.ends_with("/env") && name.ends_with('\r') => Err(ScriptError::Crlf),
        [env, name] if env.ends_with("/env") && !name.starts_with('-') && !is_on_path(name) => missing(name),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_script_that_the_kernel_would_refuse_is_refused() {
        let installed = ["/bin/sh", "/usr/bin/env", "/usr/bin/perl"];
        let judge =
            |head: &str| judge(head.as_bytes(), |path| installed.iter().any(|it| path == Path::new(it)));
        for good in [
            "#!/bin/sh\n",
            "#! /bin/sh -e\n",
            "#!/usr/bin/env perl",
            "#!/usr/bin/env -S x y\n",
            "#!/usr/bin/perl -w\r\n",
            "\x7fELF\0",
        ] {
            assert_eq!(judge(good), Ok(()), "{good:?}");
        }
        let missing = |name: &str| ScriptError::MissingInterpreter(name.to_owned());
        for (bad, why) in [
            ("#!/bin/sh\r\n", ScriptError::Crlf),
            ("#!/bin/sh -e\r\n", ScriptError::Crlf),
            ("#!/usr/bin/env perl\r\n", ScriptError::Crlf),
            ("\u{feff}#!/bin/sh\n", ScriptError::ByteOrderMark),
            ("exit 0\n", ScriptError::NoShebang),
            ("\n#!/bin/sh\n", ScriptError::NoShebang),
            ("#!/usr/bin/python2\n", missing("/usr/bin/python2")),
            ("#!/usr/bin/env python2\n", missing("python2")),
        ] {
            assert_eq!(judge(bad), Err(why), "{bad:?}");
        }
    }
}

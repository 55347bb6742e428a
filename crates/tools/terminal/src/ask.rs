//! Questions that the operator must answer before something dangerous is done.

use std::io::{self, BufRead, IsTerminal, Write};

use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};

use crate::exit::Exit;
use crate::failure::Failure;

/// Longer than the names of all members together.
const ANSWER_BYTES_MAX: u64 = 1024;

/// The longest line that a terminal delivers; see termios(3).
const LINE_BYTES_MAX: usize = 4096;

/// A statement, and questions with the one answer that confirms each.
#[derive(Debug)]
pub struct Questions {
    /// The statement that is printed before the questions.
    pub statement: String,
    /// Each question, with the answer that confirms it.
    pub questions: Vec<(String, String)>,
}

/// Whether there is a terminal to ask on.
pub fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks for a password, without echo.
///
/// # Errors
/// The terminal fails, or the user presses Ctrl-C.
pub fn secret(question: &str) -> Result<String, Failure> {
    let ask = || -> io::Result<Option<String>> {
        let stdin = io::stdin();
        let before = tcgetattr(&stdin)?;
        let interrupt = before.special_codes[SpecialCodeIndex::VINTR];
        // Ctrl-C ends the line instead of the process, which would leave the echo off.
        let mut quiet = before.clone();
        quiet.local_modes = (quiet.local_modes - LocalModes::ECHO - LocalModes::ISIG) | LocalModes::ICANON;
        quiet.special_codes[SpecialCodeIndex::VEOL] = interrupt;
        tcsetattr(&stdin, OptionalActions::Flush, &quiet)?;
        let mut line = [0; LINE_BYTES_MAX];
        let read = write!(io::stderr(), "{question}").and_then(|()| Ok(rustix::io::read(&stdin, &mut line)?));
        tcsetattr(&stdin, OptionalActions::Now, &before)?;
        writeln!(io::stderr())?;
        Ok(line[..read?].strip_suffix(b"\n").map(|typed| String::from_utf8_lossy(typed).into_owned()))
    };
    let answer = ask().map_err(|error| Failure::machine("ask", &error))?;
    answer.ok_or_else(|| Failure::new(Exit::Interrupted, "interrupted at the password prompt"))
}

/// Asks one question, and returns the trimmed line.
///
/// # Errors
/// The terminal fails.
pub fn answer(question: &str, from: &mut impl BufRead, to: &mut impl Write) -> Result<String, Failure> {
    let mut line = String::new();
    write!(to, "{question}")
        .and_then(|()| to.flush())
        .and_then(|()| io::Read::take(from, ANSWER_BYTES_MAX).read_line(&mut line))
        .map_err(|error| Failure::machine("ask", &error))?;
    Ok(line.trim().to_owned())
}

/// On a terminal, prints `statement` and asks for a `yes`. Elsewhere it does nothing.
///
/// # Errors
/// The user declines.
pub fn confirm(statement: &str) -> Result<(), Failure> {
    if !is_interactive() {
        return Ok(());
    }
    let questions = vec![("Type `yes` to continue: ".to_owned(), "yes".to_owned())];
    Questions { statement: statement.to_owned(), questions }.ask()
}

impl Questions {
    /// Asks on the terminal.
    ///
    /// # Errors
    /// An answer is not the expected one.
    pub fn ask(&self) -> Result<(), Failure> {
        self.ask_on(&mut io::stdin().lock(), &mut io::stderr().lock())
    }

    /// Like [`ask`](Self::ask), with these streams in place of the terminal.
    pub fn ask_on(&self, from: &mut impl BufRead, to: &mut impl Write) -> Result<(), Failure> {
        writeln!(to, "{}", self.statement).map_err(|error| Failure::machine("ask", &error))?;
        for (question, expected) in &self.questions {
            if answer(question, from, to)? != *expected {
                return Err(Failure::new(Exit::Refused, "not confirmed; nothing was changed"));
            }
        }
        Ok(())
    }
}

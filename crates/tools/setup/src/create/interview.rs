//! Asks for the arguments that the command line of `create` lacks.

use std::io::{BufRead, Read, Write};

use sitegate_config::{MEMBERS_MAX, MemberName, parse_ticket};
use sitegate_host::diagnostic::Rejected;
use sitegate_host::text::one_line;

use super::args::{CreateArgs, NewMember};
use crate::gate::tables::MEMBERS_FOR_FAILOVER;
use crate::workload::{KINDS, Workload};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The longest line that a terminal delivers (termios(3)).
const ANSWER_BYTES_MAX: u64 = 4096;

/// The arguments that `args` lack, as a user would write them.
pub(super) fn missing(args: &CreateArgs) -> Vec<String> {
    let flags = KINDS.map(|kind| format!("--{}", kind.flag)).join(", ");
    let needs = [
        (args.name.is_none(), "the formation's name".to_owned()),
        (args.sites.is_empty(), "--site".to_owned()),
        (args.sites.len() == 1 && args.arbitrators.is_empty(), "a second --site".to_owned()),
        (args.tickets.is_empty(), "--ticket".to_owned()),
        (args.workloads.0.len() < args.tickets.len().max(1), format!("what each ticket gates ({flags})")),
    ];
    needs.into_iter().filter(|(is_missing, _)| *is_missing).map(|(_, what)| what).collect()
}

/// Questions on a terminal. An invalid answer is explained, and asked for again.
pub(super) struct Interview<R, W> {
    pub(super) from: R,
    pub(super) to: W,
}

impl<R: BufRead, W: Write> Interview<R, W> {
    /// Asks for what is [`missing`], and for an arbitrator if there would be no automatic failover.
    pub(super) fn complete(&mut self, args: &mut CreateArgs) -> Result<(), Failure> {
        if args.name.is_none() {
            args.name = Some(self.ask("Name of the formation", str::parse)?);
        }
        let had_sites = !args.sites.is_empty();
        while args.sites.is_empty() || args.sites.len() == 1 && (!had_sites || args.arbitrators.is_empty()) {
            let name = self.ask(&format!("Name of site {}", args.sites.len() + 1), str::parse)?;
            args.sites.push(self.member(&name)?);
        }
        while !had_sites
            && args.sites.len() < MEMBERS_MAX
            && let Some(name) = self.ask("Name of another site (Enter for none)", optional)?
        {
            args.sites.push(self.member(&name)?);
        }
        if args.sites.len() + args.arbitrators.len() < MEMBERS_FOR_FAILOVER
            && args.arbitrators.is_empty()
            && let Some(name) =
                self.ask("Name of the arbitrator (Enter for none, and no automatic failover)", optional)?
        {
            args.arbitrators.push(self.member(&name)?);
        }
        if args.tickets.is_empty() {
            args.tickets.push(self.ask("Name of the ticket, such as db", parse_ticket)?);
        }
        for ticket in args.tickets.iter().skip(args.workloads.0.len()) {
            args.workloads.0.push(self.workload(ticket.as_str())?);
        }
        Ok(())
    }

    fn member(&mut self, name: &MemberName) -> Result<NewMember, Failure> {
        self.ask(&format!("Host name or IP address of {name}"), |answer| format!("{name}={answer}").parse())
    }

    fn workload(&mut self, ticket: &str) -> Result<Workload, Failure> {
        let menu: String =
            (1..).zip(KINDS).map(|(number, kind)| format!("  {number}  {}\n", kind.what)).collect();
        self.say(&format!("What does {ticket} gate?\n{menu}"))?;
        let kind = self.ask("Number", |answer| {
            let chosen =
                (1..).zip(KINDS).find(|(number, kind)| answer == number.to_string() || answer == kind.flag);
            let hint = format!("enter a number from 1 to {}", KINDS.len());
            chosen.map(|(_, kind)| kind).ok_or_else(|| Rejected::new("that is not in the list", hint))
        })?;
        let subject = self.ask(&format!("The {}", kind.value_name.to_lowercase()), kind.parse)?;
        Ok(Workload::new(kind, subject))
    }

    fn ask<T>(&mut self, question: &str, parse: impl Fn(&str) -> Result<T, Rejected>) -> Result<T, Failure> {
        loop {
            self.say(&format!("{question}: "))?;
            let mut answer = Vec::new();
            let read = self.from.by_ref().take(ANSWER_BYTES_MAX).read_until(b'\n', &mut answer);
            if read.map_err(|error| Failure::machine("ask", &error))? == 0 {
                self.say("\n")?;
                return Err(Failure::new(Exit::Refused, "no answer; nothing was written"));
            }
            match parse(String::from_utf8_lossy(&answer).trim()) {
                Ok(value) => return Ok(value),
                Err(rejected) => self.say(&format!("{}\n", one_line(&rejected.to_string())))?,
            }
        }
    }

    fn say(&mut self, text: &str) -> Result<(), Failure> {
        let written = self.to.write_all(text.as_bytes()).and_then(|()| self.to.flush());
        written.map_err(|error| Failure::machine("ask", &error))
    }
}

fn optional<T: std::str::FromStr<Err = Rejected>>(answer: &str) -> Result<Option<T>, Rejected> {
    (!answer.is_empty()).then(|| answer.parse()).transpose()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        args: CreateArgs,
    }

    /// Returns the completed arguments, and the questions that were asked.
    fn interview(line: &str, answers: &str) -> Result<(CreateArgs, String), Failure> {
        let mut args = Cli::parse_from(line.split(' ')).args;
        let mut asked = Vec::new();
        Interview { from: answers.as_bytes(), to: &mut asked }.complete(&mut args)?;
        assert_eq!(missing(&args), [""; 0]);
        Ok((args, String::from_utf8(asked).unwrap()))
    }

    #[test]
    fn everything_is_asked_for_and_a_wrong_answer_again() {
        let answers =
            "acme\nparis\np.test\nlyon\nhttp://l.test\nl.test\n\ntiebreak\nt.test\ndb\n99\n1\nmydb\n";
        let (args, asked) = interview("create", answers).unwrap();
        assert_eq!((args.sites.len(), args.arbitrators.len()), (2, 1));
        assert_eq!(args.workloads.0[0].subject, "mydb.service");
        assert!(asked.contains("is a URL") && asked.contains("not in the list"), "{asked}");
    }

    #[test]
    fn only_missing_arguments_are_asked_for() {
        let line = "create acme --site a=a.test --site b=b.test --arbitrator c=c.test --unit mydb";
        assert_eq!(interview(line, "db\n").unwrap().1, "Name of the ticket, such as db: ");
        assert_eq!(interview(&format!("{line} --ticket db"), "").unwrap().1, "");
        assert_eq!(interview(line, "").unwrap_err().exit, Exit::Refused);
    }
}

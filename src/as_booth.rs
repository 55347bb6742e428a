//! booth's command lines, for the people and tools that use them. This program is also installed as `booth`,
//! `geostore` and `booth-keygen` (docs/from-booth.md, "booth's commands").

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use clap::error::ErrorKind;

use sitegate_terminal::failure::Failure;

mod args;
mod code;
mod commands;
mod daemon;
mod hints;
mod instance;
mod keygen;
mod length;
mod log;
mod places;
mod show;

use args::{Booth, Boothd, Command, DaemonRole, Geostore};

/// One of booth's programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Program {
    Booth,
    Boothd,
    Geostore,
    Keygen,
}

impl Program {
    /// The booth program called `name`; `None` for `sitegate` or any other name.
    pub(crate) fn called(name: &Path) -> Option<Self> {
        match name.file_name()?.to_str()? {
            "booth" => Some(Self::Booth),
            "boothd" => Some(Self::Boothd),
            "geostore" => Some(Self::Geostore),
            "booth-keygen" => Some(Self::Keygen),
            _ => None,
        }
    }

    /// Runs the command line `arguments`, which starts with the program's name.
    pub(crate) fn run(self, arguments: Vec<OsString>) -> ExitCode {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let result = runtime
            .map_err(|error| Failure::machine("start", &error))
            .and_then(|runtime| runtime.block_on(self.carry_out(arguments)));
        let code = result.unwrap_or_else(|failure| {
            log::error(&failure);
            code::FAILED
        });
        code.into()
    }

    async fn carry_out(self, arguments: Vec<OsString>) -> Result<u8, Failure> {
        match self {
            Self::Booth | Self::Boothd if self.is_daemon(&arguments) => {
                match parse::<Boothd>(arguments.clone()) {
                    Ok(Boothd { role: DaemonRole::Daemon(args) }) => daemon::run(&args, &arguments).await,
                    Err(code) => Ok(code),
                }
            }
            // In booth, the client and the daemon are one program.
            Self::Booth | Self::Boothd => run_booth(arguments).await,
            Self::Geostore => match parse::<Geostore>(arguments) {
                Ok(geostore) => geostore.run().await,
                Err(code) => Ok(code),
            },
            Self::Keygen => keygen::run(&arguments),
        }
    }

    /// Whether the first argument selects the daemon. The program's name only decides which help is shown.
    fn is_daemon(self, arguments: &[OsString]) -> bool {
        match arguments.get(1).and_then(|word| word.to_str()) {
            Some("daemon" | "site" | "arbitrator" | "start") => true,
            Some(
                "client" | "list" | "peers" | "grant" | "revoke" | "status" | "version" | "--version" | "-V",
            ) => false,
            _ => self == Self::Boothd,
        }
    }
}

async fn run_booth(mut arguments: Vec<OsString>) -> Result<u8, Failure> {
    // `booth client COMMAND` is an older spelling of `booth COMMAND`.
    if arguments.get(1).is_some_and(|word| word == "client") {
        arguments.remove(1);
    }
    match parse::<Booth>(arguments) {
        Ok(Booth { command: Command::List(args) }) => show::list(&args).await,
        Ok(Booth { command: Command::Peers(args) }) => show::peers(&args).await,
        Ok(Booth { command: Command::Status(args) }) => show::status(&args).await,
        Ok(Booth { command: Command::Grant(args) }) => commands::grant(&args).await,
        Ok(Booth { command: Command::Revoke(args) }) => commands::revoke(&args).await,
        Ok(Booth { command: Command::Version }) => show::version(),
        Err(code) => Ok(code),
    }
}

/// Parses the arguments. After printing the help or an error, returns the exit code instead.
fn parse<P: clap::Parser>(arguments: Vec<OsString>) -> Result<P, u8> {
    P::try_parse_from(arguments).map_err(|error| {
        // If printing fails, the exit code still reports the error.
        let _ = error.print();
        match error.kind() {
            ErrorKind::DisplayHelp
            | ErrorKind::DisplayVersion
            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => code::OK,
            _ => code::FAILED,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn the_name_decides() {
        assert_eq!(Program::called(Path::new("/usr/sbin/booth")), Some(Program::Booth));
        assert_eq!(Program::called(Path::new("geostore")), Some(Program::Geostore));
        assert_eq!(Program::called(Path::new("/usr/bin/sitegate")), None);
    }

    #[test]
    fn the_lines_that_pcs_crmsh_and_hawk_run_are_understood() {
        for line in [
            "booth status",
            "booth status -c geo",
            "booth list -c geo",
            "booth list 2>/dev/null",
            "booth status -c geo -DD -l /run/geo.pid",
            "booth peers",
            "booth grant -s 10.0.0.1 apacheticket",
            "booth revoke -s 10.0.0.1 apacheticket",
            "booth grant -t T -s 10.0.0.1",
            "booth revoke -t T",
            "booth grant -w -s 10.0.0.1 T",
            "booth grant -C T",
            "booth grant -F -w",
        ] {
            assert!(parse::<Booth>(words(line)).is_ok(), "{line}");
        }
        for line in [
            "geostore set -t T -s other replica ok",
            "geostore get -s 10.0.0.1 replica",
            "geostore list",
            "geostore delete -t T a",
        ] {
            assert!(parse::<Geostore>(words(line)).is_ok(), "{line}");
        }
        assert_eq!(parse::<Booth>(words("booth conquer")).unwrap_err(), code::FAILED);
        assert_eq!(parse::<Booth>(words("booth")).unwrap_err(), code::OK);
    }
}

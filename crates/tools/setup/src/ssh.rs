//! Logs in to members' hosts through the user's own `ssh`.

use std::collections::{BTreeMap, BTreeSet};

use sitegate_config::{Address, MemberName};
use sitegate_host::errln;

use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

pub mod args;
pub mod away;
mod host;
mod login;
pub mod tunnel;

use args::SshArgs;
pub use host::Host;

/// The hosts that could be reached, and the failures of the members that have none.
#[derive(Default)]
pub struct Reached {
    /// The hosts at which the login has worked.
    pub hosts: Vec<Host>,
    /// Each failure, with its member.
    pub failures: Vec<(MemberName, Failure)>,
    /// Whether the logins are not announced.
    pub(crate) is_quiet: bool,
    /// The member of each destination that was tried.
    owners: BTreeMap<String, MemberName>,
}

impl Reached {
    /// Logs in at each of `addresses` that was not tried before, and is not away.
    ///
    /// # Errors
    /// The user has interrupted the command.
    pub fn reach(
        &mut self,
        args: &SshArgs,
        member: &MemberName,
        addresses: &[Address],
    ) -> Result<(), Failure> {
        let has_host = |hosts: &[Host]| hosts.iter().any(|host| host.member == *member);
        let mut missed = Vec::new();
        let present = addresses.iter().filter(|address| !args.away.addresses.contains(address));
        for destination in present.map(|address| address.host.to_string()) {
            let opened = match self.owners.insert(destination.clone(), member.clone()) {
                Some(owner) if owner == *member => continue,
                Some(owner) => Err(Failure::new(
                    Exit::Refused,
                    format!("{member}: {destination} is also the host of {owner}"),
                )),
                None => {
                    if !self.is_quiet {
                        errln!("{member}: connecting to {destination}");
                    }
                    Host::open(member.clone(), has_host(&self.hosts), args.login(&destination))
                }
            };
            match opened {
                Ok(host) => {
                    args.remember(&destination);
                    self.hosts.push(host);
                }
                Err(failure) if failure.exit == Exit::Interrupted => return Err(failure),
                Err(failure) => missed.push(failure),
            }
        }
        if has_host(&self.hosts) {
            missed.iter().for_each(|failure| errln!("warning: skipped {}", failure.text()));
        } else {
            self.failures.extend(missed.into_iter().map(|failure| (member.clone(), failure)));
        }
        Ok(())
    }

    /// Forgets the hosts that are `away`. The next host of their member acts for it.
    pub fn leave_out(&mut self, away: &away::Away) {
        self.hosts.retain(|host| !away.addresses.iter().any(|it| host.is_at(it)));
        let mut seen = BTreeSet::new();
        self.hosts.iter_mut().for_each(|host| host.is_further = !seen.insert(host.member.clone()));
    }

    /// Runs `step` on every host, and records its failures.
    pub fn on_each(&mut self, mut step: impl FnMut(&Host) -> Result<(), Failure>) {
        let failures = self.hosts.iter().filter_map(|host| Some((host.member.clone(), step(host).err()?)));
        self.failures.extend(failures);
    }

    /// Turns the failures so far into warnings, each followed by its `consequence`.
    pub fn tolerate(&mut self, consequence: &str) {
        for (_, failure) in self.failures.drain(..) {
            errln!("warning: {}; {consequence}", failure.text().replace('\n', "\n  "));
        }
    }

    /// The hosts, unless there was a failure.
    ///
    /// # Errors
    /// The error states `result`, and lists every failure.
    pub(crate) fn unless_failed(self, result: &str) -> Result<Vec<Host>, Failure> {
        if self.failures.is_empty() {
            return Ok(self.hosts);
        }
        let cause = |(_, failure): &(_, Failure)| format!("\n  {}", failure.text().replace('\n', "\n    "));
        let causes: String = self.failures.iter().map(cause).collect();
        Err(Failure::new(Exit::Refused, format!("{result}:{causes}"))
            .hint("correct this, and repeat the command"))
    }

    /// The hosts, if all have passed the checks that precede a change.
    ///
    /// # Errors
    /// The error lists every failure.
    pub fn ready(self) -> Result<Vec<Host>, Failure> {
        self.unless_failed("no host was changed")
    }
}

//! A keeper's task, encoded as its arguments.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;

use sitegate_fence_client::wire::{Name, Token};

/// One program to run and keep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invocation {
    /// The resource that the program runs for.
    pub resource: Name,
    /// The lease that must be valid when the program is started, if it needs one.
    pub lease: Option<Lease>,
    /// The control group that the program runs in.
    pub cgroup: Option<PathBuf>,
    /// Whether the processes that the program leaves running are kept, as for `start`. Otherwise they are
    /// killed.
    pub stay: bool,
    /// Whether the program keeps the daemon's priority and its protection from the OOM killer.
    pub is_urgent: bool,
    /// Whether the program gets the keeper's stdin. Otherwise its stdin is empty.
    pub input: bool,
    /// The user that the program runs as, unless that is the keeper's own: the account as JSON. Keepers of
    /// 0.2.0 have a name here.
    pub user: Option<String>,
    /// The program and its arguments; never empty.
    pub argv: Vec<OsString>,
}

/// The lease that a keeper checks before it starts a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The file with the leases.
    pub leases: PathBuf,
    /// The resource.
    pub resource: Name,
    /// The token that the resource must be armed with.
    pub token: Token,
}

impl Invocation {
    /// The invocation as arguments, without the subcommand.
    #[must_use]
    pub fn arguments(&self) -> Vec<OsString> {
        let mut arguments: Vec<OsString> = vec![self.resource.as_str().into()];
        if let Some(lease) = &self.lease {
            arguments.extend(["--token".into(), lease.token.to_string().into()]);
            arguments.extend(["--leases".into(), lease.leases.clone().into()]);
        }
        if let Some(cgroup) = &self.cgroup {
            arguments.extend(["--cgroup".into(), cgroup.clone().into()]);
        }
        if self.stay {
            arguments.push("--stay".into());
        }
        if self.is_urgent {
            arguments.push("--urgent".into());
        }
        if self.input {
            arguments.push("--input".into());
        }
        if let Some(user) = &self.user {
            arguments.extend(["--user".into(), user.into()]);
        }
        arguments.push("--".into());
        arguments.extend(self.argv.iter().cloned());
        arguments
    }

    /// Parses the result of [`arguments`](Self::arguments).
    #[must_use]
    pub fn from_arguments(mut arguments: impl Iterator<Item = OsString>) -> Option<Self> {
        let resource = Name::new(arguments.next()?.to_str()?).ok()?;
        let mut token = None;
        let mut leases = None;
        let mut cgroup = None;
        let mut stay = false;
        let mut input = false;
        let mut user = None;
        let mut is_urgent = false;
        loop {
            let argument = arguments.next()?;
            match argument.to_str()? {
                "--token" => token = Some(arguments.next()?.to_str()?.parse().ok()?),
                "--leases" => leases = Some(PathBuf::from(arguments.next()?)),
                "--cgroup" => cgroup = Some(PathBuf::from(arguments.next()?)),
                "--user" => user = Some(arguments.next()?.into_string().ok()?),
                "--stay" => stay = true,
                "--urgent" => is_urgent = true,
                "--input" => input = true,
                "--" => break,
                _ => return None,
            }
        }
        let lease = match (token, leases) {
            (Some(token), Some(leases)) => Some(Lease { leases, resource: resource.clone(), token }),
            (None, None) => None,
            // An incomplete lease is an error. It must not count as "no lease needed".
            _ => return None,
        };
        let argv: Vec<OsString> = arguments.collect();
        let begins = argv.first().is_some_and(|program| program.as_os_str() != OsStr::new(""));
        begins.then_some(Self { resource, lease, cgroup, stay, is_urgent, input, user, argv })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(arguments: &[&str]) -> Option<Invocation> {
        Invocation::from_arguments(arguments.iter().map(OsString::from))
    }

    #[test]
    fn comes_back_from_its_arguments() {
        let resource = Name::new("db").unwrap();
        let lease = Lease { leases: "/run/l".into(), resource: resource.clone(), token: Token(259) };
        for (lease, cgroup, stay, input) in
            [(Some(lease), Some("/cg".into()), true, false), (None, None, false, true)]
        {
            let argv = ["/bin/x", "--", "--stay"].map(OsString::from).to_vec();
            let user = stay.then(|| "--".to_owned());
            let invocation = Invocation {
                resource: resource.clone(),
                lease,
                cgroup,
                stay,
                is_urgent: input,
                input,
                user,
                argv,
            };
            assert_eq!(Invocation::from_arguments(invocation.arguments().into_iter()), Some(invocation));
        }
    }

    #[test]
    fn nothing_else_is_taken_for_one() {
        for arguments in [
            &[][..],
            &["db"],
            &["db", "--"],
            &["db", "--token", "1", "--", "/bin/x"],
            &["db", "--token", "x", "--leases", "/l", "--", "/bin/x"],
            &["a b", "--", "/bin/x"],
            &["db", "--colour", "--", "/bin/x"],
        ] {
            assert_eq!(parse(arguments), None, "{arguments:?}");
        }
    }
}

//! `sitegate pki`, and what `--ssh` adds to it.

use std::io;

use sitegate_config::Member;
use sitegate_host::errln;

use crate::pki::{HELM_UPGRADE, PkiCommand, Rollout};
use crate::ssh::bundles::{self, Purpose};
use crate::ssh::{self, Host};
use crate::terminal::exit::Exit;
use crate::terminal::failure::Failure;
use crate::terminal::output::Discarding;

pub(super) fn run(command: &PkiCommand) -> Result<(), Failure> {
    let run =
        || crate::pki::run(command, &mut Discarding::new(io::stdout()), &mut Discarding::new(io::stderr()));
    let Some(Rollout { ssh, directory, members }) = command.rollout() else { return Ok(run()?) };
    let formation = directory.formation()?;
    let is_renewal = matches!(command, PkiCommand::Renew(_));
    // A member whose own certificate is revoked is not to be trusted with anything.
    let concerned: Vec<&Member> =
        formation.members.iter().filter(|it| members.contains(&it.name) == is_renewal).collect();
    let with_hosts =
        concerned.iter().filter(|it| !directory.is_cluster(&it.name)).map(|it| (&it.name, &it.addresses[..]));
    let install = |host: &Host, purpose| host.install_bundle(&bundles::read(&directory, host)?, purpose);
    if is_renewal {
        let hosts = ssh::checked(ssh, with_hosts, |_| Ok(()))?;
        run()?;
        return hosts.iter().try_for_each(|host| install(host, Purpose::Renew));
    }
    // A revocation is urgent, so a host that is down does not hold up the others.
    run()?;
    for member in &concerned {
        if directory.write_revocation(&formation.name, &member.name)?.is_for_helm() {
            errln!("hint: for {}, {HELM_UPGRADE}", member.name);
        }
    }
    let (hosts, mut failures) = ssh::reach(ssh, with_hosts);
    failures.extend(hosts.iter().filter_map(|host| install(host, Purpose::Revoke).err()));
    ssh::together("these members still accept the certificate", &failures).map_err(|mut failure| {
        failure.exit = Exit::Unfinished;
        failure
    })
}

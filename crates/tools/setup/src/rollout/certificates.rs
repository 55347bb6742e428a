//! `sitegate pki`, including its `--ssh` rollout.

use std::io;

use sitegate_host::errln;

use crate::pki::{Authority, HELM_UPGRADE, PkiCommand, Rollout};
use crate::rollout::bundles::{self, Purpose};
use crate::rollout::follow::{Edits, record};
use crate::rollout::survey::Survey;
use crate::tentative::Tentative;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::Discarding;

/// Runs a `pki` command, and with `--ssh` brings its result to the hosts.
pub fn run(command: &PkiCommand) -> Result<(), Failure> {
    match command.rollout()? {
        None => run_here(command),
        Some(rollout) if matches!(command, PkiCommand::Renew(_)) => renew(command, &rollout),
        Some(rollout) => revoke(command, &rollout),
    }
}

fn run_here(command: &PkiCommand) -> Result<(), Failure> {
    Ok(crate::pki::run(command, &mut Discarding::new(io::stdout()), &mut Discarding::new(io::stderr()))?)
}

/// Logs in, and takes the hosts' revocations and edits. No configuration is sent, so a conflict does not
/// matter yet.
fn follow_hosts(rollout: &Rollout<'_>, are_concerned: bool) -> Result<Survey, Failure> {
    let mut survey = Survey::take(rollout.ssh, &rollout.directory, |name| {
        rollout.members.contains(name) == are_concerned
    })?;
    let unreached = std::mem::take(&mut survey.reached.failures);
    survey.follow(&rollout.directory, Edits::Merge);
    survey.reached.tolerate("the host keeps its file");
    survey.reached.failures = unreached;
    Ok(survey)
}

fn renew(command: &PkiCommand, rollout: &Rollout<'_>) -> Result<(), Failure> {
    let tentative = Tentative::default();
    let hosts = tentative.change(&rollout.directory, || follow_hosts(rollout, true))?.reached.ready()?;
    tentative.keep();
    run_here(command)?;
    hosts
        .iter()
        .try_for_each(|host| host.install_bundle(&bundles::read(&rollout.directory, host)?, Purpose::Renew))
}

/// Revokes, and installs the list on the hosts. A revocation is urgent, so a host that is down does not hold
/// up the others. A member whose own certificate is revoked is left out.
fn revoke(command: &PkiCommand, rollout: &Rollout<'_>) -> Result<(), Failure> {
    let directory = &rollout.directory;
    run_here(command)?;
    let formation = Authority::load(&directory.pki())?.formation().clone();
    let mut survey = follow_hosts(rollout, false)?;
    let mut reached = std::mem::take(&mut survey.reached);
    reached.on_each(|host| {
        directory.write_revocation(&formation, &host.member)?;
        host.install_bundle(&bundles::read(directory, host)?, Purpose::Revoke)?;
        if survey.installed(host).is_some() {
            return Ok(());
        }
        let limit =
            "its release refuses only the certificates of which this directory has a copy; upgrade it";
        if rollout.is_by_name_only {
            return Err(host.failure(Exit::Unfinished, limit));
        }
        errln!("warning: {}: {limit}", host.member);
        Ok(())
    });
    record(directory, &reached.hosts);
    let clusters = survey
        .members
        .into_iter()
        .filter(|it| directory.is_cluster(&it.name) && !rollout.members.contains(&it.name));
    for name in clusters.map(|member| member.name) {
        directory.write_revocation(&formation, &name)?;
        let failure = Failure::new(Exit::Unfinished, format!("{name}: {HELM_UPGRADE}"));
        reached.failures.push((name, failure));
    }
    reached.unless_failed("these members may still accept the certificate").map(drop).map_err(
        |mut failure| {
            failure.exit = Exit::Unfinished;
            failure
        },
    )
}

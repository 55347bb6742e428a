//! Installs bundles with `sitegate join` on their hosts.

use serde_json::Value;
use sitegate_config::{Member, MemberName};

use super::args::SshArgs;
use super::{Host, checked};
use crate::pki::SetupDirectory;
use crate::reset_risk::ResetRisk;
use crate::terminal::failure::Failure;

/// What a bundle is to change on its host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Set the host up, and start its daemons.
    Join,
    /// Replace its files too.
    Overwrite,
    /// Only its certificate.
    Renew,
    /// Only the revocation list, which then applies.
    Revoke,
}

impl Host {
    /// Returns whether `bundle` would change the host, and the risks of its new resources.
    ///
    /// # Errors
    /// `join` would refuse.
    pub(crate) fn try_bundle(
        &self,
        bundle: &[u8],
        purpose: Purpose,
    ) -> Result<(bool, Vec<ResetRisk>), Failure> {
        let out = self.run(self.words(purpose)[0], bundle)?.out;
        // A login script may have printed something before.
        let json = out.match_indices('{').find_map(|(at, _)| serde_json::from_str::<Value>(&out[at..]).ok());
        let is_changed = json.as_ref().is_none_or(|summary| summary["changed"] != false);
        self.tell(if is_changed { "ready" } else { "up to date" });
        let risks = json.and_then(|mut summary| serde_json::from_value(summary["reset_risks"].take()).ok());
        Ok((is_changed, risks.unwrap_or_default()))
    }

    /// # Errors
    /// `join` fails.
    pub(crate) fn install_bundle(&self, bundle: &[u8], purpose: Purpose) -> Result<(), Failure> {
        let said = self.run(self.words(purpose)[1], bundle)?;
        self.tell(&said.messages);
        self.tell(said.out.lines().last().unwrap_or_default());
        Ok(())
    }

    /// For the dry run, and in earnest. It has answered at the member's address, so it is the right host, also behind NAT. A member gets
    /// only one store.
    const fn words(&self, purpose: Purpose) -> [&'static str; 2] {
        macro_rules! join {
            ($options:literal) => {
                [
                    concat!("join - --any-host --dry-run --json ", $options),
                    concat!("join - --any-host ", $options),
                ]
            };
        }
        match (purpose, self.is_further) {
            (Purpose::Join, false) => join!("--no-wait"),
            (Purpose::Overwrite, false) => join!("--no-wait --overwrite"),
            (Purpose::Overwrite, true) => join!("--files-only --overwrite"),
            (Purpose::Join | Purpose::Renew, _) => join!("--files-only"),
            (Purpose::Revoke, _) => join!("--files-only --use-crl"),
        }
    }
}

/// Checks the hosts of `members`, or of all if there are none, and then installs their bundles. Returns whether one differed.
///
/// # Errors
/// A host is not ready, or fails.
pub(crate) fn install(
    args: &SshArgs,
    directory: &SetupDirectory,
    members: &[MemberName],
    purpose: Purpose,
    dry_run: bool,
) -> Result<bool, Failure> {
    let Rehearsal { hosts, is_changed, is_whole, .. } = rehearse(args, directory, members, purpose)?;
    if dry_run {
        return Ok(is_changed);
    }
    hosts.iter().try_for_each(|host| host.install_bundle(&read(directory, host)?, purpose))?;
    // Voting begins once all members have connected.
    for host in hosts.iter().filter(|host| purpose == Purpose::Join && !host.is_further && is_whole) {
        host.run("join - --timeout 1m", &read(directory, host)?)?;
        host.tell("votes");
    }
    Ok(is_changed)
}

/// What the hosts would make of their bundles.
pub(crate) struct Rehearsal {
    hosts: Vec<Host>,
    pub(crate) is_changed: bool,
    /// Whether the hosts are those of all members.
    is_whole: bool,
    pub(crate) risks: Vec<ResetRisk>,
}

/// Checks the hosts of `members`, or of all if there are none, and changes nothing.
///
/// # Errors
/// A host is not ready.
pub(crate) fn rehearse(
    args: &SshArgs,
    directory: &SetupDirectory,
    members: &[MemberName],
    purpose: Purpose,
) -> Result<Rehearsal, Failure> {
    let all = directory.formation()?.members;
    let is_chosen = |member: &&Member| members.is_empty() || members.contains(&member.name);
    let chosen: Vec<&Member> =
        all.iter().filter(is_chosen).filter(|member| !directory.is_cluster(&member.name)).collect();
    let (mut is_changed, mut risks) = (false, Vec::new());
    let check = |host: &Host| {
        let (differs, found) = host.try_bundle(&read(directory, host)?, purpose)?;
        is_changed |= differs;
        risks.extend(found);
        Ok(())
    };
    let hosts = checked(args, chosen.iter().map(|member| (&member.name, &member.addresses[..])), check)?;
    Ok(Rehearsal { hosts, is_changed, is_whole: chosen.len() == all.len(), risks })
}

/// The bundle of `host`.
pub(crate) fn read(directory: &SetupDirectory, host: &Host) -> Result<Vec<u8>, Failure> {
    let file = directory.bundle_file(&host.member);
    std::fs::read(&file).map_err(|error| Failure::machine(format!("read {}", file.display()), &error))
}

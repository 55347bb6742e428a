//! Sets up a member from booth's files alone, if `booth.toml` has `authfile-is-enough = true`.

use std::fs;
use std::path::Path;

use sitegate_booth::{Choices, import};
use sitegate_config::{Configuration, FORMATION_FILE, Formation, MEMBER_FILE};
use sitegate_host::causes::with_causes;
use sitegate_host::diagnostic::Source;
use sitegate_host::durable;
use sitegate_host::lock::LockError;
use sitegate_host::modes::{PUBLIC_DIRECTORY, ensure_directory};
use sitegate_member::daemon::init::{InitError, init};
use sitegate_member::store::{self, CreateError};
use sitegate_member::tls::Principal;
use sitegate_pacemaker::adoption::describe;

use super::own::Own;
use super::settings::Settings;
use crate::as_booth::log;
use sitegate_setup::pki::{Authority, Hosts, MEMBER_DAYS};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// Creates the member's files, unless they exist or `booth.toml` does not ask for it.
///
/// # Errors
/// booth's files are invalid, the site has several nodes, or writing fails.
pub(super) fn set_up(own: &Own, directory: &Path) -> Result<(), Failure> {
    let settings = Settings::read(directory)?;
    let Some(settings) = settings.filter(|settings| settings.authfile_is_enough) else { return Ok(()) };
    let has_store =
        Configuration::load(directory).is_ok_and(|it| it.local.state_dir.join(store::FILE).exists());
    if own.peer.is_site && !has_store && describe(&[]).is_ok_and(|cluster| cluster.nodes.len() > 1) {
        let text = format!(
            "this cluster has several nodes, and each would get an identity of its own; run `sitegate import booth {} --adopt` instead",
            own.file.display()
        );
        return Err(Failure::new(Exit::Refused, text));
    }
    if !directory.join(FORMATION_FILE).exists() {
        make_files(own, directory, &settings)?;
        log::info(&format!(
            "generated {} from {} and booth's key: anyone with that key can impersonate any member",
            directory.display(),
            own.file.display()
        ));
    }
    match init(&Configuration::load(directory)?) {
        Ok(done) => log::info(&done),
        // The member holds the lock if systemd or an upgrade has just restarted it.
        Err(InitError::Create(CreateError::Exists(_) | CreateError::Locked(LockError::Held { .. }))) => {}
        Err(error) => return Err(failed(&error)),
    }
    Ok(())
}

/// The directory for derived certificates, separate from those that an administrator has made.
const PKI: &str = "pki-by-authfile";

/// Writes the missing files, and keeps existing ones. formation.toml comes last, and marks the set-up as
/// complete.
fn make_files(own: &Own, directory: &Path, settings: &Settings) -> Result<(), Failure> {
    let source = sitegate_booth::read(&own.file)?;
    let choices = Choices { names: [].into(), stop_within: settings.stop_within };
    let imported = import(&source, &own.conf, &choices)?;
    let place = own.conf.peers.iter().position(|peer| *peer == own.peer).unwrap_or_default();
    let member = &imported.members[place];
    let formation = Formation::parse(&Source::new(FORMATION_FILE, imported.formation.clone()))?;
    let authfile = own.conf.authfile().ok_or_else(|| {
        Failure::new(Exit::Configuration, format!("{} names no authfile", own.file.display()))
            .hint("create a key with `booth-keygen`, and copy it to all hosts")
    })?;

    let pki = directory.join(PKI);
    if pki.exists() {
        // Left over from an interrupted set-up.
        fs::remove_dir_all(&pki).map_err(|error| failed(&error))?;
    }
    ensure_directory(&pki, PUBLIC_DIRECTORY).map_err(|error| failed(&error))?;
    let authority = Authority::of_authfile(&pki, &formation.name, Path::new(authfile))?;
    let listed = formation.members.iter().filter(|listed| listed.name == member.name);
    let hosts = Hosts::of(listed.flat_map(|listed| &listed.addresses));
    let pack = authority.make_pack(&pki, &Principal::Member(member.name.clone()), hosts, MEMBER_DAYS)?;
    let local = member.member.replace("\"pki/", &format!("\"{}/", pack.directory.display()));
    let fenced = member.fenced.as_ref().map(|text| ("fenced.toml", text));
    let files = fenced.into_iter().chain([(MEMBER_FILE, &local), (FORMATION_FILE, &imported.formation)]);
    for (path, text) in files.map(|(name, text)| (directory.join(name), text)) {
        if path.exists() {
            log::info(&format!("{} already exists and was left unchanged", path.display()));
        } else {
            durable::write(&path, text.as_bytes()).map_err(|error| failed(&error))?;
        }
    }
    Ok(())
}

fn failed(error: &dyn std::error::Error) -> Failure {
    Failure::new(Exit::Failed, with_causes(error))
}

#[cfg(test)]
mod tests {
    use sitegate_booth::Conf;
    use sitegate_host::diagnostic::Period;

    use super::*;

    #[test]
    fn existing_files_are_kept() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        fs::create_dir(path("pki")).unwrap();
        for (name, text) in
            [("pki/ca.key", "a key"), ("fenced.toml", "a plan"), ("authkey", "0123456789abcdef")]
        {
            fs::write(path(name), text).unwrap();
        }
        let conf = format!(
            "site = \"127.0.0.1\"\nsite = \"192.0.2.77\"\narbitrator = \"192.0.2.78\"\nticket = \"db\"\nauthfile = {}\n",
            path("authkey").display()
        );
        fs::write(path("booth.conf"), conf).unwrap();
        let conf = Conf::parse(&Source::read(&path("booth.conf")).unwrap()).unwrap();
        let own = Own {
            peer: conf.peers[0].clone(),
            conf,
            file: path("booth.conf"),
            directory: directory.path().into(),
        };

        let settings =
            Settings { follow: false, authfile_is_enough: true, stop_within: Period::from_secs(20) };
        make_files(&own, directory.path(), &settings).unwrap();

        assert_eq!(fs::read_to_string(path("pki/ca.key")).unwrap(), "a key");
        assert_eq!(fs::read_to_string(path("fenced.toml")).unwrap(), "a plan");
        Configuration::load(directory.path()).unwrap();
    }
}

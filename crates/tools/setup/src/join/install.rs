//! Decides where a bundle's files go on this host, and whether they may be installed.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use sitegate_backend::config::Config as FenceConfig;
use sitegate_config::{
    Committed, Effective, FENCED_FILE, FORMATION_FILE, Formation, Local, MEMBER_FILE, Member, Role, TlsFiles,
};
use sitegate_host::diagnostic::Rejected;
use sitegate_host::diagnostic::Source;
use sitegate_host::durable::{self, DurableError};
use sitegate_member::store;
use sitegate_member::tls::{Principal, Subject, subject_of, validity_of};

use super::args::JoinArgs;
use super::error::{failed, refused};
use super::write::Write;
use crate::bundle::{self, Bundle, Identity};
use crate::drafts;
use crate::fenced_file::{resources, withholding};
use crate::pki::with_list;
use sitegate_terminal::failure::Failure;

const START_OVER: &str = "to start over, see \"Uninstall\" in docs/install.md; for a second formation, add --config /etc/sitegate/instances/NAME";

/// The host's configuration once the bundle is installed. Planning it changes nothing.
pub(super) struct Installation {
    /// The formation in force, as a file.
    pub(super) formation_file: Source,
    pub(super) member_file: Source,
    pub(super) fenced_file: Option<Source>,
    pub(super) formation: Formation,
    pub(super) local: Local,
    pub(super) me: Member,
    /// Whether the host has the member's certificate already.
    pub(super) is_installed: bool,
    /// Files that differ from the bundle's, and stay.
    pub(super) kept: Vec<PathBuf>,
    writes: Vec<Write>,
}

/// Chooses between the host's configuration files and the bundle's.
struct Choice<'a> {
    directory: &'a Path,
    private: &'a BTreeSet<&'static str>,
    writes: Vec<Write>,
    kept: Vec<PathBuf>,
}

impl Installation {
    /// Compares `bundle` with what is on this host.
    ///
    /// # Errors
    /// The host belongs to another formation or member, or the resulting configuration is incomplete or
    /// invalid.
    pub(super) fn plan(bundle: &Bundle, args: &JoinArgs) -> Result<Self, Failure> {
        let directory = &*args.config;
        let overwrite = args.overwrite;
        refuse_foreign_files(bundle, directory)?;
        let mut choice = Choice { directory, private: &bundle.private, writes: Vec::new(), kept: Vec::new() };
        let missing = |name: &str| {
            refused(
                format!("neither the bundle nor {} has a {name}", directory.display()),
                "write the file first (docs/install.md), or make a complete bundle with `sitegate bundle`",
            )
        };
        let member_file = choice.choose(MEMBER_FILE, bundle.member_toml.as_ref(), overwrite)?;
        let mut member_file = member_file.ok_or_else(|| missing(MEMBER_FILE))?;
        if args.use_crl && bundle.crl.is_some() {
            let text = drafts::with_crl(&member_file)?;
            edit(&mut member_file, text, &mut choice.writes, &mut choice.kept);
        }
        let unchecked = Local::parse(&member_file, None)?;
        refuse_foreign_state(bundle, &unchecked)?;
        if bundle.identity.is_none() && !unchecked.tls.cert.exists() {
            let cause = "neither the bundle nor this host has the member's certificate";
            return Err(refused(
                cause,
                format!("run `sitegate pki renew pki/{}` for a complete bundle", bundle.member),
            ));
        }

        let committed = Committed::read(&unchecked.state_dir)?;
        let overwrite_formation = overwrite && is_in_force(bundle, directory, &committed);
        let file = choice.choose(FORMATION_FILE, bundle.formation_toml.as_ref(), overwrite_formation)?;
        let file = file.ok_or_else(|| missing(FORMATION_FILE))?;
        let effective = Effective::of(Ok(file.clone()), &committed)?;
        let me = effective.formation.member(&bundle.member).cloned().ok_or_else(|| {
            refused(format!("{} was removed from the formation", bundle.member), START_OVER)
        })?;
        let fenced_file = match me.role {
            Role::Arbitrator => None,
            Role::Site => {
                let file = choice.choose(FENCED_FILE, bundle.fenced_toml.as_ref(), overwrite)?;
                Some(file.ok_or_else(|| missing(FENCED_FILE))?)
            }
        };
        let local = effective.local(&member_file, fenced_file.as_ref(), &committed)?;
        let Choice { writes: configuration, mut kept, .. } = choice;
        // The CA goes first: it marks the host as this formation's.
        let mut writes = certificate_writes(bundle, &local.tls, &mut kept).map_err(failed)?;
        writes.extend(configuration);
        Ok(Self {
            formation_file: Source::new(file.file(), &*effective.text),
            member_file,
            fenced_file,
            formation: effective.formation,
            is_installed: local.tls.cert.exists(),
            local,
            me,
            kept,
            writes,
        })
    }

    /// Changes the fenced.toml that the host will have.
    ///
    /// # Errors
    /// The member is an arbitrator, or `change` fails.
    pub(super) fn edit_fenced(
        &mut self,
        change: impl Fn(&str) -> Result<String, Rejected>,
    ) -> Result<(), Failure> {
        let Some(file) = &mut self.fenced_file else {
            return Err(refused(
                "an arbitrator has no fenced.toml".to_owned(),
                "use the option at the sites",
            ));
        };
        let text =
            change(file.text()).map_err(|why| refused(why.cause(), why.advice().unwrap_or_default()))?;
        edit(file, text, &mut self.writes, &mut self.kept);
        Ok(())
    }

    /// Withholds all plans of a site that has never run, and returns them.
    pub(super) fn withhold(&mut self) -> Result<Option<FenceConfig>, Failure> {
        let is_new = !self.has_store();
        let Some(file) = self.fenced_file.as_mut().filter(|_| is_new) else { return Ok(None) };
        let text = withholding(file, true, |_| true)?.text().to_owned();
        edit(file, text, &mut self.writes, &mut self.kept);
        Ok(Some(resources(file, |_| true)?))
    }

    /// The files that [`write`](Self::write) creates or replaces.
    pub(super) fn written(&self) -> Vec<PathBuf> {
        self.writes.iter().map(|write| write.path.clone()).collect()
    }

    pub(super) fn changes_configuration(&self) -> bool {
        self.writes.iter().any(|write| write.path.extension().is_some_and(|extension| extension == "toml"))
    }

    pub(super) fn has_store(&self) -> bool {
        self.local.state_dir.join(store::FILE).exists()
    }

    pub(super) fn write(&self) -> Result<(), DurableError> {
        self.writes.iter().try_for_each(Write::carry_out)
    }
}

/// Gives `file` another `text` than the host's or the bundle's.
fn edit(file: &mut Source, text: String, writes: &mut Vec<Write>, kept: &mut Vec<PathBuf>) {
    let path = file.file().to_path_buf();
    match writes.iter_mut().find(|write| write.path == path) {
        Some(write) => write.text.clone_from(&text),
        None if text == file.text() => return,
        None => {
            kept.retain(|kept| *kept != path);
            writes.push(Write::over(file, text.clone()));
        }
    }
    *file = Source::new(path, text);
}

impl Choice<'_> {
    fn choose(
        &mut self,
        name: &str,
        offered: Option<&String>,
        overwrite: bool,
    ) -> Result<Option<Source>, Failure> {
        let path = self.directory.join(name);
        let present = path.symlink_metadata().is_ok().then(|| Source::read(&path)).transpose()?;
        let previous = present.as_ref().map(|file| file.text().to_owned());
        let is_private = self.private.contains(name);
        let is_exposed = is_private && path.metadata().is_ok_and(|found| !bundle::is_private(found.mode()));
        let differs = previous.as_ref() != offered;
        let Some(text) = offered.filter(|_| differs || is_exposed) else { return Ok(present) };
        if present.is_some() && differs && !overwrite {
            self.kept.push(path);
            return Ok(present);
        }
        self.writes.push(Write {
            path: path.clone(),
            text: text.clone(),
            previous: previous.filter(|_| differs),
            is_private,
        });
        Ok(Some(Source::new(path, text)))
    }
}

/// Whether the bundle's formation.toml may replace the host's: nothing is committed yet, or it is equivalent
/// to the committed one.
fn is_in_force(bundle: &Bundle, directory: &Path, committed: &Committed) -> bool {
    let is_same = || {
        let offered =
            Formation::parse_candidate(&Source::new(FORMATION_FILE, bundle.formation_toml.as_ref()?)).ok()?;
        Some(
            Effective::of(Source::read(&directory.join(FORMATION_FILE)), committed).ok()?.formation
                == offered,
        )
    };
    !committed.is_changed() || is_same() == Some(true)
}

/// Refuses if the host's files belong to another formation or member. Only the names are read, so that a file
/// with another mistake still protects its formation.
fn refuse_foreign_files(bundle: &Bundle, directory: &Path) -> Result<(), Failure> {
    let names = [
        (FORMATION_FILE, "formation", "formation", bundle.formation.as_str()),
        (MEMBER_FILE, "name", "member", bundle.member.as_str()),
    ];
    for (file, key, what, ours) in names {
        let path = directory.join(file);
        let table = Source::read(&path).ok().and_then(|file| file.text().parse::<toml::Table>().ok());
        let theirs = table.as_ref().and_then(|table| table.get(key)?.as_str());
        if let Some(theirs) = theirs.filter(|theirs| *theirs != ours) {
            let cause = format!(
                "this host belongs to {what} {theirs} according to {}, but the bundle is for {}",
                path.display(),
                bundle.owner()
            );
            return Err(refused(cause, START_OVER));
        }
    }
    let local = Source::read(&directory.join(MEMBER_FILE)).and_then(|file| Local::parse(&file, None));
    local.map_or(Ok(()), |local| refuse_foreign_state(bundle, &local))
}

/// Refuses if the host has another formation's CA or store. Two formations can share a name, but never a CA.
fn refuse_foreign_state(bundle: &Bundle, local: &Local) -> Result<(), Failure> {
    let ca = &local.tls.ca;
    let store = local.state_dir.join(store::FILE);
    let Some(trusted) = durable::read(ca).map_err(failed)? else {
        if !store.try_exists().map_err(DurableError::on("read", &store)).map_err(failed)? {
            return Ok(());
        }
        return Err(refused(
            format!("{} is left from an earlier formation: {} is missing", store.display(), ca.display()),
            format!(
                "if the store is this member's, restore ca.pem from the bundle, which is a tar.gz; {START_OVER}"
            ),
        ));
    };
    let trusted = certificates(&trusted);
    if !certificates(bundle.ca.as_bytes()).iter().any(|ours| trusted.contains(ours)) {
        let cause = format!(
            "the bundle is from another formation: its CA is not the one in {}, whatever its name",
            ca.display()
        );
        return Err(refused(cause, START_OVER));
    }
    let ours =
        Subject { formation: bundle.formation.clone(), principal: Principal::Member(bundle.member.clone()) };
    let subject = |pem: &[u8]| subject_of(certificates(pem).first()?).ok();
    match durable::read(&local.tls.cert).map_err(failed)?.and_then(|pem| subject(&pem)) {
        Some(theirs) if theirs != ours => Err(refused(
            format!("{} is the certificate of {theirs}, not of {}", local.tls.cert.display(), bundle.owner()),
            START_OVER,
        )),
        _ => Ok(()),
    }
}

/// The certificate files to write. An old bundle must not undo a renewal or a revocation, so it replaces no
/// later certificate, and only adds to the lists.
fn certificate_writes(
    bundle: &Bundle,
    tls: &TlsFiles,
    kept: &mut Vec<PathBuf>,
) -> Result<Vec<Write>, DurableError> {
    let mut files = Vec::new();
    files.extend((!tls.ca.exists()).then(|| (&tls.ca, bundle.ca.clone())));
    if let Some((path, offered)) = tls.crl.as_ref().zip(bundle.crl.as_ref()) {
        let present = durable::read(path)?.unwrap_or_default();
        files.extend(with_list(&String::from_utf8_lossy(&present), offered).map(|text| (path, text)));
    }
    let installed = durable::read(&tls.cert)?.and_then(|pem| issued_at(&pem));
    match &bundle.identity {
        Some(Identity { cert, .. }) if installed > issued_at(cert.as_bytes()) && tls.key.exists() => {
            kept.push(tls.cert.clone());
        }
        Some(Identity { cert, key }) => {
            for (path, text) in [(&tls.key, key), (&tls.cert, cert)] {
                if durable::read(path)?.as_deref() != Some(text.as_bytes()) {
                    files.push((path, text.clone()));
                }
            }
        }
        None => {}
    }
    Ok(files
        .into_iter()
        .map(|(path, text)| Write { path: path.clone(), text, previous: None, is_private: *path == tls.key })
        .collect())
}

fn certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem).flatten().collect()
}

fn issued_at(pem: &[u8]) -> Option<SystemTime> {
    Some(validity_of(certificates(pem).first()?).ok()?.not_before)
}

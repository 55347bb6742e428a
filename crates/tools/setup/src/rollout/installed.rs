//! The files that a host has, as `sitegate on-host show` reports them. Keys are never among them.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use serde::{Deserialize, Serialize};
use sitegate_api::ConfigText;
use sitegate_config::{Committed, Effective, FORMATION_FILE, Local, MEMBER_FILE, MemberName};
use sitegate_host::diagnostic::Source;
use sitegate_member::tls::{Principal, subject_of};

use crate::bundle::{CONFIGURATION_FILES, is_private};
use crate::pki::{FileTexts, SetupDirectory};
use crate::ssh::Host;
use sitegate_terminal::failure::Failure;

/// A host's configuration files and certificates.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Installed {
    /// The texts of the configuration files.
    pub files: FileTexts,
    /// The names of the files that other users cannot read.
    pub(super) private: BTreeSet<String>,
    /// The PEM files of `[tls]`; empty if they are missing.
    pub(super) ca: String,
    pub(super) cert: String,
    pub(super) crl: String,
    /// The configuration in force, once the quorum has committed a text or a member list.
    pub(super) committed: Option<ConfigText>,
    /// Orders the member lists: the number of recoveries, and the epoch.
    pub(super) rank: Option<(u32, u64)>,
}

impl Installed {
    /// Reads the host's configuration `directory`.
    ///
    /// # Errors
    /// A configuration file exists, and cannot be read.
    pub fn read(directory: &Path) -> Result<Self, Failure> {
        let mut installed = Self::default();
        for name in CONFIGURATION_FILES {
            let path = directory.join(name);
            let Ok(metadata) = path.metadata() else { continue };
            installed.files.insert(name.to_owned(), Source::read(&path)?.text().to_owned());
            installed.private.extend(is_private(metadata.mode()).then(|| name.to_owned()));
        }
        let local = Source::read(&directory.join(MEMBER_FILE)).and_then(|file| Local::parse(&file, None));
        let Ok(Local { tls, state_dir, .. }) = local else { return Ok(installed) };
        installed.ca = public_part(&tls.ca);
        installed.cert = public_part(&tls.cert);
        installed.crl = tls.crl.as_deref().map(public_part).unwrap_or_default();
        if let Some(committed) = Committed::read(&state_dir).ok().filter(Committed::is_changed) {
            let effective = Effective::of(Source::read(&directory.join(FORMATION_FILE)), &committed).ok();
            installed.committed =
                effective.map(|it| ConfigText { version: committed.version(), text: it.text.to_string() });
            installed.rank = committed.rank().map(|(recoveries, epoch)| (recoveries, epoch.0));
        }
        Ok(installed)
    }

    /// Fetches the files of `host`. `None` if its release is too old to report them.
    pub fn on(host: &Host) -> Result<Option<Self>, Failure> {
        host.ask("on-host show", &[])
    }

    /// Whether these are the files of another member, or of another formation than that of `directory`.
    /// `join` refuses such a host.
    pub(super) fn is_foreign(&self, member: &MemberName, directory: &SetupDirectory) -> bool {
        let Ok(cert) = CertificateDer::from_pem_slice(self.cert.as_bytes()) else { return false };
        let trusted = Vec::from_iter(CertificateDer::pem_slice_iter(self.ca.as_bytes()).flatten());
        !directory.has_ca_among(&trusted)
            || !subject_of(&cert).is_ok_and(|subject| subject.principal == Principal::Member(member.clone()))
    }
}

/// The certificates and revocation lists in a PEM file, without any key that it holds.
pub(crate) fn public_part(file: &Path) -> String {
    let text = String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned();
    let blocks = text
        .split("-----BEGIN ")
        .filter(|block| block.starts_with("CERTIFICATE") || block.starts_with("X509 CRL"));
    blocks.flat_map(|block| ["-----BEGIN ", block]).collect()
}

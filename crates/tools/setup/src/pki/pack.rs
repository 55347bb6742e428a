//! Certificate directories: the files that one member, operator or viewer needs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rcgen::KeyPair;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use sitegate_config::{FormationName, MemberName, PersonName, TlsFiles};
use sitegate_host::diagnostic::Diagnostic;
use sitegate_member::tls::{Credentials, Principal, Validity, subject_of, validity_of};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::authority::{Authority, DAY, Issued};
use super::days::{MEMBER_DAYS, PERSON_DAYS};
use super::error::PkiError;
use super::files::{self, Readers};
use super::hosts::Hosts;

/// A directory with `ca.pem`, `NAME.pem` and `NAME.key`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pack {
    /// The owner of the certificate.
    pub principal: Principal,
    /// The directory's path.
    pub directory: PathBuf,
    /// The hosts in the certificate.
    pub hosts: Hosts,
    /// When the certificate expires.
    pub not_after: SystemTime,
}

impl Pack {
    /// The files of the pack, in the form in which a daemon or client loads them.
    pub fn files(&self) -> TlsFiles {
        let [ca, cert, key] = paths(&self.directory, self.principal.name());
        TlsFiles { ca, cert, key, crl: None, strict_expiry: false }
    }
}

/// The certificates to issue for a new formation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FormationCertificates {
    /// The formation's name.
    pub formation: FormationName,
    /// The members' names.
    pub members: Vec<MemberName>,
    /// The hosts to put into each member's certificate.
    pub hosts: BTreeMap<MemberName, Hosts>,
    /// The operators, who may run commands remotely.
    pub operators: Vec<PersonName>,
    /// How long the members' certificates are valid.
    pub member_days: u32,
    /// How long the operators' certificates are valid.
    pub operator_days: u32,
}

impl FormationCertificates {
    /// Certificates with the default validities, and without hosts.
    pub fn new(formation: FormationName, members: Vec<MemberName>, operators: Vec<PersonName>) -> Self {
        Self {
            formation,
            members,
            hosts: BTreeMap::new(),
            operators,
            member_days: MEMBER_DAYS,
            operator_days: PERSON_DAYS,
        }
    }

    pub(super) fn hosts_of(&self, principal: &Principal) -> Hosts {
        match principal {
            Principal::Member(name) => self.hosts.get(name).cloned().unwrap_or_default(),
            Principal::Operator(_) | Principal::Viewer(_) | Principal::Deputy(_) => Hosts::default(),
        }
    }

    fn wanted(&self) -> Vec<(Principal, u32)> {
        let members = self.members.iter().map(|name| (Principal::Member(name.clone()), self.member_days));
        let operators =
            self.operators.iter().map(|name| (Principal::Operator(name.clone()), self.operator_days));
        members.chain(operators).collect()
    }

    /// The result of an earlier [`make`](Self::make) in `pki`, if it is complete and usable.
    pub(super) fn existing(&self, pki: &Path) -> Option<(Authority, Vec<Pack>)> {
        let authority = Authority::load(pki).ok().filter(|ca| *ca.formation() == self.formation)?;
        let packs =
            self.wanted().into_iter().map(|(principal, days)| authority.existing_pack(pki, &principal, days));
        let packs = packs.collect::<Option<_>>()?;
        Some((authority, packs))
    }

    /// Creates a CA in `pki/ca`, and a certificate directory beside it for each principal. None of these may
    /// exist yet.
    pub fn make(&self, pki: &Path) -> Result<(Authority, Vec<Pack>), PkiError> {
        let wanted = self.wanted();
        Authority::check_place(pki)?;
        for (principal, _) in &wanted {
            check_place(pki, principal)?;
        }
        let authority = Authority::create(pki, &self.formation)?;
        let packs = wanted
            .iter()
            .map(|(principal, days)| authority.make_pack(pki, principal, self.hosts_of(principal), *days));
        let packs = packs.collect::<Result<_, _>>()?;
        Ok((authority, packs))
    }
}

impl Authority {
    /// Issues a certificate, and creates its directory in `pki`, which must not exist yet.
    pub fn make_pack(
        &self,
        pki: &Path,
        principal: &Principal,
        hosts: Hosts,
        days: u32,
    ) -> Result<Pack, PkiError> {
        let directory = check_place(pki, principal)?;
        let issued = self.issue(principal, &hosts, self.next_beginning(principal)?, days, None)?;
        files::make_directory(&directory, Readers::All)?;
        self.write_pack(&directory, principal, &issued)?;
        Ok(Pack { principal: principal.clone(), directory, hosts, not_after: issued.not_after })
    }

    /// The pack of `principal` in `pki`, if this CA issued it for `days` and members would accept it.
    pub(super) fn existing_pack(&self, pki: &Path, principal: &Principal, days: u32) -> Option<Pack> {
        let directory = place_of(pki, principal);
        let [_, cert, key] = paths(&directory, principal.name());
        let ca = self.certificate_file();
        let crl = Some(self.revoked_file()).filter(|list| list.exists());
        let files = TlsFiles { ca, cert, key, crl, strict_expiry: true };
        let not_after = Credentials::load(&files).ok()?.reports().first()?.validity.not_after;
        let is_as_long = self.lifetime_in(&files.cert).is_none_or(|issued_for| issued_for == days);
        let (owner, hosts) = self.names_in(&files.cert).ok()?;
        (owner == *principal && is_as_long).then_some(Pack { principal: owner, directory, hosts, not_after })
    }

    /// For how many days the certificate in `file` was issued. `None` if it was cut short by the CA's expiry,
    /// or is unreadable.
    pub(super) fn lifetime_in(&self, file: &Path) -> Option<u32> {
        let Validity { not_before, not_after } =
            validity_of(&CertificateDer::from_pem_file(file).ok()?).ok()?;
        let days = not_after.duration_since(not_before).ok()?.as_secs() / DAY.as_secs();
        u32::try_from(days.max(1)).ok().filter(|_| not_after != self.validity().not_after)
    }

    /// Replaces the certificate of `principal` in `pack`, and its key unless `keep_key`. The replaced files
    /// are kept as `.old`.
    pub(super) fn renew_pack(
        &self,
        pack: &Path,
        principal: Principal,
        hosts: Hosts,
        days: u32,
        keep_key: bool,
    ) -> Result<Pack, PkiError> {
        let [_, cert, key] = paths(pack, principal.name());
        let kept_key = if keep_key { Some(read_pack_key(&key)?) } else { None };
        let issued = self.issue(&principal, &hosts, self.next_beginning(&principal)?, days, kept_key)?;
        files::keep_old(&cert, Readers::All)?;
        if !keep_key && key.exists() {
            files::keep_old(&key, Readers::Owner)?;
        }
        self.write_pack(pack, &principal, &issued)?;
        Ok(Pack { principal, directory: pack.to_owned(), hosts, not_after: issued.not_after })
    }

    fn write_pack(&self, directory: &Path, principal: &Principal, issued: &Issued) -> Result<(), PkiError> {
        let [ca, cert, key] = paths(directory, principal.name());
        files::write(&ca, self.certificate_pem(), Readers::All)?;
        if let Some(pem) = &issued.key_pem {
            files::write(&key, pem, Readers::Owner)?;
        }
        files::write(&cert, &issued.certificate_pem, Readers::All)
    }

    /// The owner and the hosts of the certificate in `file`, if it belongs to this CA's formation.
    pub(super) fn names_in(&self, file: &Path) -> Result<(Principal, Hosts), PkiError> {
        let text = files::read(file, "pass a certificate directory, or a certificate in PEM form")?;
        let certificate = CertificateDer::from_pem_slice(text.as_bytes()).map_err(|error| {
            Diagnostic::of_file(file, format!("no certificate in PEM form: {error}"))
                .hint("pass a certificate directory that `sitegate pki` created")
        })?;
        let subject = subject_of(&certificate).map_err(|error| error.of_file(file))?;
        if subject.formation != *self.formation() {
            let cause = format!(
                "this certificate is for {subject}, but the CA belongs to formation {}",
                self.formation()
            );
            return Err(Diagnostic::of_file(file, cause)
                .hint("pass the PKI directory of the certificate's formation as --pki")
                .into());
        }
        let hosts = X509Certificate::from_der(&certificate).map(|(_, parsed)| Hosts::in_certificate(&parsed));
        Ok((subject.principal, hosts.unwrap_or_default()))
    }
}

/// The certificate in the directory `pack`: the PEM file beside ca.pem.
pub(super) fn certificate_in(pack: &Path) -> Result<PathBuf, PkiError> {
    let not_a_pack = |cause: String| {
        Diagnostic::of_file(pack, cause)
            .hint("pass a certificate directory that `sitegate pki init` or `issue` created")
    };
    let entries = pack.read_dir().map_err(|error| not_a_pack(format!("cannot be read: {error}")))?;
    let files = entries.filter_map(|entry| entry.ok().map(|entry| entry.path()));
    let mut certificates = files.filter(|file| {
        file.extension().is_some_and(|extension| extension == "pem")
            && !matches!(file.file_name().and_then(|name| name.to_str()), Some("ca.pem" | "crl.pem"))
    });
    match (certificates.next(), certificates.next()) {
        (Some(certificate), None) => Ok(certificate),
        (None, _) => Err(not_a_pack("there is no certificate in this directory".to_owned()).into()),
        (Some(_), Some(_)) => {
            Err(not_a_pack("there are several certificates in this directory".to_owned()).into())
        }
    }
}

pub(super) fn place_of(pki: &Path, principal: &Principal) -> PathBuf {
    match principal {
        Principal::Member(name) => pki.join(name.as_str()),
        Principal::Operator(_) | Principal::Viewer(_) | Principal::Deputy(_) => {
            pki.join(format!("{}-{}", principal.kind(), principal.name()))
        }
    }
}

/// The path for a new certificate directory. Fails if it exists.
fn check_place(pki: &Path, principal: &Principal) -> Result<PathBuf, PkiError> {
    let directory = place_of(pki, principal);
    if matches!(principal, Principal::Member(name) if name.as_str() == "ca") {
        return Err(Diagnostic::of_file(
            &directory,
            "the files of a member named `ca` would replace the CA's directory",
        )
        .hint("choose another name for the member")
        .into());
    }
    files::must_be_free(
        &directory,
        "renew the certificate with `sitegate pki renew`, or use another directory",
    )?;
    Ok(directory)
}

pub(super) fn paths(directory: &Path, name: &str) -> [PathBuf; 3] {
    [directory.join("ca.pem"), directory.join(format!("{name}.pem")), directory.join(format!("{name}.key"))]
}

fn read_pack_key(file: &Path) -> Result<KeyPair, PkiError> {
    let text = files::read(file, "omit --keep-key to generate a new key")?;
    KeyPair::from_pem(&text).map_err(|error| {
        Diagnostic::of_file(file, format!("no usable private key in PEM form: {error}"))
            .hint("omit --keep-key to generate a new key")
            .into()
    })
}

pub(super) fn usual_days(principal: &Principal) -> u32 {
    match principal {
        Principal::Member(_) | Principal::Deputy(_) => MEMBER_DAYS,
        Principal::Operator(_) | Principal::Viewer(_) => PERSON_DAYS,
    }
}

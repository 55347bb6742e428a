//! A bundle: everything that one member's host needs, in one file.
//!
//! It is a tar.gz laid out like `/etc/sitegate`, so it can be read and unpacked without sitegate. gzip's
//! checksum detects damage.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, Permissions};
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;
use rustix::fs::{MemfdFlags, memfd_create};
use serde::Deserialize;
use sitegate_config::{
    FENCED_FILE, FORMATION_FILE, Formation, FormationName, Local, MEMBER_FILE, MemberName, TlsFiles,
};
use sitegate_host::diagnostic::{ConfigError, Diagnostic, FILE_BYTES_MAX, Source};
use sitegate_host::input::read_at_most;
use sitegate_host::modes::{PRIVATE_FILE, PUBLIC_FILE};
use sitegate_member::tls::Credentials;

const MANIFEST_FILE: &str = "bundle.toml";
const CA_FILE: &str = "pki/ca.pem";
const CRL_FILE: &str = "pki/crl.pem";
/// All configuration files of a host.
pub(crate) const CONFIGURATION_FILES: [&str; 3] = [FORMATION_FILE, MEMBER_FILE, FENCED_FILE];
/// The configuration files that are specific to one host, and may contain secrets.
pub(crate) const HOST_FILES: [&str; 2] = [MEMBER_FILE, FENCED_FILE];
/// The latest format. Unlike format 1, it allows a bundle without certificate and key, and is only written
/// for such a bundle.
const FORMAT: u32 = 2;
/// The size limit, packed or unpacked: three configuration files, and as much again for the certificates.
const BYTES_MAX: u64 = 4 * FILE_BYTES_MAX;
/// The first bytes of a gzip file (RFC 1952, section 2.3.1).
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// The time of every entry, so that the same files give the same bundle. GNU tar warns of 0.
const MTIME: u64 = 1_000_000_000;

/// The files for one member. Without configuration files, it only renews the certificate of a host that is
/// set up.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Bundle {
    /// The formation's name.
    pub(crate) formation: FormationName,
    /// The member's name.
    pub(crate) member: MemberName,
    /// The text of formation.toml.
    pub(crate) formation_toml: Option<String>,
    /// The text of member.toml.
    pub(crate) member_toml: Option<String>,
    /// The text of fenced.toml.
    pub(crate) fenced_toml: Option<String>,
    /// The configuration files that other users of the host must not read.
    pub(crate) private: BTreeSet<&'static str>,
    /// The CA's certificate, in PEM.
    pub(crate) ca: String,
    /// `None` if the key is only on the host, which then keeps its certificate.
    pub(crate) identity: Option<Identity>,
    /// The CA's revocation list, in PEM.
    pub(crate) crl: Option<String>,
}

/// A certificate and its private key, in PEM.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) cert: String,
    pub(crate) key: String,
}

/// Why a file is not a usable bundle.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BundleError {
    /// The file is not a bundle at all.
    #[error("not a sitegate bundle")]
    NotABundle,
    /// The bundle is truncated or altered.
    #[error("the bundle is damaged: {0}")]
    Damaged(String),
    /// A later release wrote the bundle, in this format.
    #[error("the bundle has format {0}, but this version of sitegate reads only formats up to {FORMAT}")]
    Later(u32),
    /// The bundle is intact, but its files are invalid or do not belong together.
    #[error("the bundle is unusable: {0}")]
    Unusable(String),
}

#[derive(Deserialize)]
struct Format {
    format: u32,
}

#[derive(Deserialize)]
struct Manifest {
    formation: FormationName,
    member: MemberName,
}

impl Bundle {
    /// Reads and verifies a bundle, from standard input if `path` is `-`, without writing anything.
    pub(crate) fn read(path: &Path) -> Result<Self, ConfigError> {
        const PASS: &str = "pass the file NAME.bundle that `sitegate create` wrote for this host";
        let bytes = if path == Path::new("-") { standard_input() } else { read_at_most(path, BYTES_MAX) };
        let bytes = bytes
            .map_err(|error| Diagnostic::of_file(path, format!("cannot be read: {error}")).hint(PASS))?;
        Self::from_bytes(&bytes).map_err(|error| {
            let hint = match error {
                BundleError::NotABundle => PASS,
                BundleError::Damaged(_) => "copy the file again, as binary data",
                BundleError::Later(_) => "upgrade sitegate on this host",
                BundleError::Unusable(_) => "write it again with `sitegate bundle`",
            };
            Diagnostic::of_file(path, error.to_string()).hint(hint).into()
        })
    }

    /// Unpacks and verifies a bundle.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Self, BundleError> {
        if !bytes.starts_with(&GZIP_MAGIC) {
            return Err(BundleError::NotABundle);
        }
        let archive = gunzip(bytes).map_err(|error| BundleError::Damaged(error.to_string()))?;
        let (mut files, private) = entries(&archive).map_err(|_| BundleError::NotABundle)?;
        let manifest = files.remove(MANIFEST_FILE).ok_or(BundleError::NotABundle)?;
        let Format { format } = toml::from_str(&manifest).map_err(|_| BundleError::NotABundle)?;
        if format > FORMAT {
            return Err(BundleError::Later(format));
        }
        let Manifest { formation, member } = toml::from_str(&manifest)
            .map_err(|error| BundleError::Unusable(format!("{MANIFEST_FILE}: {}", error.message())))?;
        let [cert, key] = certificate_files(&member);
        let has_identity = format == 1 || files.contains_key(&cert) || files.contains_key(&key);
        let mut required = |name: &str| {
            files.remove(name).ok_or_else(|| BundleError::Unusable(format!("{name} is missing")))
        };
        let bundle = Self {
            ca: required(CA_FILE)?,
            identity: if has_identity {
                Some(Identity { cert: required(&cert)?, key: required(&key)? })
            } else {
                None
            },
            crl: files.remove(CRL_FILE),
            formation_toml: files.remove(FORMATION_FILE),
            member_toml: files.remove(MEMBER_FILE),
            fenced_toml: files.remove(FENCED_FILE),
            private,
            formation,
            member,
        };
        bundle.verify().map(|()| bundle)
    }

    /// Packs the bundle. The same contents always give the same bytes.
    #[must_use]
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let format = if self.identity.is_some() { 1 } else { FORMAT };
        let manifest =
            format!("format = {format}\nformation = \"{}\"\nmember = \"{}\"\n", self.formation, self.member);
        let [_, key] = certificate_files(&self.member);
        let texts = [
            (MANIFEST_FILE, Some(&*manifest)),
            (FORMATION_FILE, self.formation_toml.as_deref()),
            (MEMBER_FILE, self.member_toml.as_deref()),
            (FENCED_FILE, self.fenced_toml.as_deref()),
        ];
        let files = texts.map(|(name, text)| (name.to_owned(), text)).into_iter().chain(self.pki_files());
        archive(files.filter_map(|(name, text)| {
            let is_private = name == key || self.private.contains(&*name);
            Some((name, text?, is_private))
        }))
    }

    /// The configuration files, by their names.
    pub(crate) fn configuration(&self) -> BTreeMap<String, String> {
        let texts = [&self.formation_toml, &self.member_toml, &self.fenced_toml];
        let named = CONFIGURATION_FILES.into_iter().zip(texts);
        named.filter_map(|(name, text)| Some((name.to_owned(), text.clone()?))).collect()
    }

    /// The certificates and the key, by their paths.
    pub(crate) fn pki_files(&self) -> [(String, Option<&str>); 4] {
        let [cert, key] = certificate_files(&self.member);
        [
            (CA_FILE.to_owned(), Some(&*self.ca)),
            (CRL_FILE.to_owned(), self.crl.as_deref()),
            (cert, self.identity.as_ref().map(|identity| &*identity.cert)),
            (key, self.identity.as_ref().map(|identity| &*identity.key)),
        ]
    }

    /// Checks that the key, the certificates and the configuration all belong to this member of this
    /// formation.
    pub(crate) fn verify(&self) -> Result<(), BundleError> {
        let unusable = BundleError::Unusable;
        let first_of = |error: ConfigError| {
            let first = &error.diagnostics()[0];
            unusable(format!("{}: {}", first.file().display(), first.cause()))
        };
        self.verify_certificate().map_err(unusable)?;
        let texts = [&self.formation_toml, &self.member_toml, &self.fenced_toml];
        if texts.into_iter().flatten().any(|text| text.len() as u64 > FILE_BYTES_MAX) {
            return Err(unusable(format!("a file is larger than {} MiB", FILE_BYTES_MAX >> 20)));
        }
        if let Some(text) = &self.formation_toml {
            let formation =
                Formation::parse_candidate(&Source::new(FORMATION_FILE, text)).map_err(first_of)?;
            if formation.name != self.formation || formation.member(&self.member).is_none() {
                return Err(unusable(format!("{FORMATION_FILE} does not list {}", self.owner())));
            }
        }
        if let Some(text) = &self.member_toml {
            let local = Local::parse(&Source::new(MEMBER_FILE, text), None).map_err(first_of)?;
            if local.name != self.member {
                return Err(unusable(format!("{MEMBER_FILE} is for {}, not {}", local.name, self.member)));
            }
        }
        Ok(())
    }

    /// Names the bundle's member and formation, for messages.
    pub(crate) fn owner(&self) -> String {
        format!("member {} of formation {}", self.member, self.formation)
    }

    /// Loads the certificate as a daemon would. Daemons read files, but the key must not reach a disk yet, so
    /// the files are in memory.
    fn verify_certificate(&self) -> Result<(), String> {
        let Some(Identity { cert, key }) = &self.identity else { return Ok(()) };
        let hold = |text: &str| {
            in_memory(text).map_err(|error| format!("cannot check the certificate on this host: {error}"))
        };
        let [(_ca, ca), (_cert, cert), (_key, key)] = [hold(&self.ca)?, hold(cert)?, hold(key)?];
        let files = TlsFiles { ca, cert, key, crl: None, strict_expiry: false };
        let loaded = Credentials::load(&files)
            .and_then(|credentials| credentials.expect_member(&files, &self.formation, &self.member));
        loaded.map_err(|error| {
            let first = &error.diagnostics()[0];
            let [cert, key] = certificate_files(&self.member);
            [(&files.key, key), (&files.cert, cert), (&files.ca, CA_FILE.to_owned())]
                .into_iter()
                .fold(format!("{}: {}", first.file().display(), first.cause()), |text, (path, name)| {
                    text.replace(&*path.to_string_lossy(), &name)
                })
        })
    }
}

/// A tar.gz of files, each with its name, its text and whether it is private.
pub(crate) fn archive<'t>(files: impl Iterator<Item = (String, &'t str, bool)>) -> Vec<u8> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for (name, text, is_private) in files {
        let mut header = tar::Header::new_ustar();
        header.set_size(text.len() as u64);
        header.set_mode(if is_private { PRIVATE_FILE } else { PUBLIC_FILE });
        header.set_mtime(MTIME);
        header.set_uid(0);
        header.set_gid(0);
        archive.append_data(&mut header, name, text.as_bytes()).expect("names are short and relative");
    }
    archive.into_inner().and_then(GzEncoder::finish).expect("writing to memory succeeds")
}

/// Reads standard input up to the size limit. A larger bundle then fails as damaged.
fn standard_input() -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    io::stdin().take(BYTES_MAX).read_to_end(&mut bytes).map(|_| bytes)
}

fn certificate_files(member: &MemberName) -> [String; 2] {
    ["pem", "key"].map(|extension| format!("pki/{member}.{extension}"))
}

/// Reads to the end of the stream, where the checksum is.
fn gunzip(mut bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut archive = Vec::new();
    if GzDecoder::new(&mut bytes).take(BYTES_MAX + 1).read_to_end(&mut archive)? as u64 > BYTES_MAX {
        return Err(io::Error::other(format!("it unpacks to more than {} MiB", BYTES_MAX >> 20)));
    }
    Ok(archive)
}

/// Whether a file of this mode is kept from other users.
pub(crate) const fn is_private(mode: u32) -> bool {
    mode & 0o004 == 0
}

/// The regular files of a tar archive, and which host files are private. Entry names are only looked up, and
/// never used as paths.
fn entries(archive: &[u8]) -> io::Result<(BTreeMap<String, String>, BTreeSet<&'static str>)> {
    let mut files = BTreeMap::new();
    let mut private = BTreeSet::new();
    for entry in tar::Archive::new(archive).entries()? {
        let entry = entry?;
        if entry.header().entry_type().is_file() {
            let name = String::from_utf8_lossy(&entry.path_bytes()).trim_start_matches("./").to_owned();
            if entry.header().mode().is_ok_and(is_private) {
                private.extend(HOST_FILES.into_iter().filter(|own| *own == name));
            }
            files.insert(name, io::read_to_string(entry)?.trim_start_matches('\u{feff}').to_owned());
        }
    }
    Ok((files, private))
}

/// A private file with `text`, and a path that is valid while the file is open.
fn in_memory(text: &str) -> io::Result<(File, PathBuf)> {
    let mut file = File::from(memfd_create("bundle", MemfdFlags::CLOEXEC)?);
    file.set_permissions(Permissions::from_mode(PRIVATE_FILE))?;
    file.write_all(text.as_bytes())?;
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    Ok((file, path.into()))
}

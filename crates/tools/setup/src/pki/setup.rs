//! The directory in which an operator keeps a formation, and the bundles that are made from it.
//!
//! ```text
//! formation.toml
//! hosts/NAME/member.toml, hosts/NAME/fenced.toml
//! hosts/NAME/nodes/fenced.toml, hosts/NAME/nodes/deputy.toml   only for a Kubernetes cluster
//! hosts/NAME/patroni/, with the same two, and patroni.conf     only for Patroni
//! pki/
//! .hosts/NAME.json                                             the files that the member's hosts had when last seen
//! NAME.bundle, or NAME.values.yaml for a cluster; NAME.patroni.tar.gz for the database hosts
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use sitegate_config::{
    Address, DEPUTY_FILE, FENCED_FILE, FORMATION_FILE, Formation, FormationName, Local, MEMBER_FILE, Member,
    MemberName,
};
use sitegate_host::diagnostic::{Diagnostic, Source};
use sitegate_host::errln;
use sitegate_member::tls::Principal;

use super::authority::Authority;
use super::days::MEMBER_DAYS;
use super::error::PkiError;
use super::files::{self, Readers};
use super::host_files::{HostFiles, NODES_DIRECTORY, PATRONI_DIRECTORY};
use super::hosts::Hosts;
use super::pack::{paths, place_of, usual_days};
use crate::bundle::{Bundle, HOST_FILES, Identity, archive, is_private};
use crate::drafts;

/// A copy of formation.toml as it was last seen in force.
const IN_FORCE_FILE: &str = ".in-force.toml";
const SEEN_DIRECTORY: &str = ".hosts";
/// The operator who gets a certificate when a formation is created.
const OPERATOR: &str = "admin";

/// A host's configuration files, by their names.
pub type FileTexts = BTreeMap<String, String>;

/// The directory that `sitegate create` writes.
#[derive(Clone, Debug)]
pub struct SetupDirectory(PathBuf);

/// A bundle in a [`SetupDirectory`].
#[derive(Debug)]
pub struct Written {
    pub(crate) member: MemberName,
    /// The file that was written.
    pub path: PathBuf,
    /// Whether the file was missing or different before.
    pub changed: bool,
}

impl Written {
    /// Whether the file holds Helm values instead of a bundle.
    pub fn is_for_helm(&self) -> bool {
        self.path.extension().is_some_and(|extension| extension == "yaml")
    }
}

/// A bundle that has passed its checks.
pub struct Rendered {
    member: MemberName,
    path: PathBuf,
    pub bytes: Vec<u8>,
    /// Whether the member's files were just drafted, and need corrections.
    pub is_doubtful: bool,
}

impl SetupDirectory {
    pub(crate) fn new(path: &Path) -> Self {
        // Messages name `paris.bundle`, not `./paris.bundle`.
        Self(path.strip_prefix(".").unwrap_or(path).to_owned())
    }

    /// The directory that contains `pki`.
    pub(crate) fn around(pki: &Path) -> Self {
        Self::new(&pki.file_name().and(pki.parent()).map_or_else(|| pki.join(".."), Path::to_owned))
    }

    /// Whether `create` or `bundle` has written here.
    pub(crate) fn is_in_use(&self) -> bool {
        self.0.join("hosts").is_dir() && self.pki().is_dir()
    }

    /// The path of the directory's formation.toml.
    pub fn formation_file(&self) -> PathBuf {
        self.0.join(FORMATION_FILE)
    }

    pub(crate) fn pki(&self) -> PathBuf {
        self.0.join("pki")
    }

    /// Whether `member` is a Kubernetes cluster.
    pub fn is_cluster(&self, member: &MemberName) -> bool {
        self.host(member).is_ok_and(|host| host.join(NODES_DIRECTORY).is_dir())
    }

    pub(crate) fn bundle_file(&self, member: &MemberName) -> PathBuf {
        self.0.join(format!("{member}.{}", if self.is_cluster(member) { "values.yaml" } else { "bundle" }))
    }

    pub(crate) fn path(&self) -> &Path {
        if self.0.is_empty() { Path::new(".") } else { &self.0 }
    }

    /// The entries that commands write. The user may keep anything else in the directory.
    pub(crate) fn own_entries(&self) -> impl Iterator<Item = PathBuf> {
        let is_own = |name: &str| {
            let name = name.trim_suffix(".old");
            [FORMATION_FILE, IN_FORCE_FILE, SEEN_DIRECTORY, "hosts", "pki"].contains(&name)
                || [".bundle", ".values.yaml", ".patroni.tar.gz"].iter().any(|ending| name.ends_with(ending))
        };
        let entries = std::fs::read_dir(self.path()).into_iter().flatten().flatten();
        entries.filter(move |it| is_own(&it.file_name().to_string_lossy())).map(|it| it.path())
    }

    /// The members and tickets of formation.toml.
    pub(crate) fn formation(&self) -> Result<Formation, PkiError> {
        Ok(Formation::parse_candidate(&Source::read(&self.formation_file())?)?)
    }

    /// The addresses that an earlier command has written here for `site`.
    pub(crate) fn addresses_of(&self, site: &MemberName) -> Option<Vec<Address>> {
        let formation = self.formation().ok().filter(|_| self.is_in_use())?;
        Some(formation.member(site)?.addresses.clone())
    }

    /// The formation as last seen in force, so that an edit of formation.toml does not keep commands from
    /// finding the members.
    pub(crate) fn last_in_force(&self) -> Option<Formation> {
        let copy =
            Source::read(&self.0.join(IN_FORCE_FILE)).and_then(|file| Formation::parse_candidate(&file));
        let mut formation = copy.ok().or_else(|| self.formation().ok())?;
        // Before the first apply, editing the file is the way to change addresses.
        let edited = self.formation().map(|it| it.members).unwrap_or_default();
        let further: Vec<_> =
            edited.into_iter().filter(|member| !formation.members.contains(member)).collect();
        formation.members.extend(further);
        Some(formation)
    }

    /// The directory with a member's own configuration files.
    pub fn host(&self, member: &MemberName) -> Result<PathBuf, PkiError> {
        let name = member.as_str();
        if ["ca", "crl", ".", ".."].contains(&name) || name == format!("operator-{OPERATOR}") {
            let cause = format!("the files of a member named `{member}` would replace other files");
            return Err(Diagnostic::of_file(self.pki(), cause)
                .hint("choose another name for the member")
                .into());
        }
        Ok(self.0.join("hosts").join(name))
    }

    /// Creates the CA unless it has issued certificates here before, and writes `files`. Returns whether the
    /// CA is new.
    pub(crate) fn create<'m>(
        &self,
        formation: &FormationName,
        mut members: impl Iterator<Item = &'m MemberName>,
        files: &[(PathBuf, String)],
    ) -> Result<bool, PkiError> {
        let pki = self.pki();
        let operator = Principal::Operator(OPERATOR.parse().expect("this is a name"));
        // A CA that was moved to offline storage must not be replaced.
        let is_new = !pki.join("ca").exists() && !members.any(|member| pki.join(member.as_str()).exists());
        if is_new {
            Authority::create(&pki, formation)?;
        }
        if is_new || !files.is_empty() {
            self.authority(formation)?;
            self.issue_if_missing(formation, &operator, Hosts::default())?;
        }
        files.iter().try_for_each(|(path, text)| write_with_parents(path, text))?;
        Ok(is_new)
    }

    /// Loads the CA, which must be that of `formation`.
    pub fn authority(&self, formation: &FormationName) -> Result<Authority, PkiError> {
        let authority = Authority::load(&self.pki())?;
        if authority.formation() != formation {
            let cause = format!("the CA belongs to formation {}, not to {formation}", authority.formation());
            return Err(Diagnostic::of_file(authority.directory(), cause)
                .hint("choose another directory with --dir")
                .into());
        }
        Ok(authority)
    }

    /// The path of the operator certificate that `create` issues.
    pub fn operator_certificate(&self) -> PathBuf {
        self.pki().join(format!("operator-{OPERATOR}/{OPERATOR}.pem"))
    }

    /// Whether the CA of this directory is one of `trusted`. The CA's own directory may be in offline
    /// storage.
    pub fn has_ca_among(&self, trusted: &[CertificateDer<'_>]) -> bool {
        let files = [self.pki().join("ca/ca.pem"), self.operator_certificate().with_file_name("ca.pem")];
        let mut own = files.iter().flat_map(CertificateDer::pem_file_iter).flatten().flatten();
        own.any(|certificate| trusted.contains(&certificate))
    }

    /// Replaces formation.toml with the text in force, and keeps a different one as `.old`. Returns whether
    /// it differed.
    pub fn update_formation(&self, text: &str) -> Result<bool, PkiError> {
        let path = self.formation_file();
        let present = Source::read(&path).ok();
        let differs = present.as_ref().is_none_or(|file| file.text() != text);
        if differs && present.is_some() {
            files::keep_old(&path, Readers::All)?;
        }
        if differs {
            files::write(&path, text, Readers::All)?;
        }
        files::write_if_different(&self.0.join(IN_FORCE_FILE), text.as_bytes(), Readers::All).map(|_| differs)
    }

    /// Whether formation.toml has changed since it was last seen in force.
    pub fn is_edited(&self) -> Option<bool> {
        let text = |path: PathBuf| Source::read(&path).ok().map(|file| file.text().to_owned());
        Some(text(self.0.join(IN_FORCE_FILE))? != text(self.formation_file())?)
    }

    /// Checks the files of `members`, or of all if there are none, and then writes their bundles. A new
    /// member gets a certificate, and the files of another member of its role.
    pub fn write_bundles(&self, members: &[MemberName]) -> Result<Vec<Written>, PkiError> {
        self.write_bundles_with(&Source::read(&self.formation_file())?, members)
    }

    /// Like [`write_bundles`](Self::write_bundles), with `source` as formation.toml.
    pub fn write_bundles_with(
        &self,
        source: &Source,
        members: &[MemberName],
    ) -> Result<Vec<Written>, PkiError> {
        let mut rendered = self.render_bundles(source, members)?;
        let formation = Formation::parse_candidate(source)?.name;
        for site in rendered.iter().map(|it| it.member.clone()).collect::<Vec<_>>() {
            rendered.extend(self.patroni_archive(&formation, site)?);
        }
        rendered.into_iter().map(|bundle| self.write(bundle)).collect()
    }

    fn write(&self, Rendered { member, path, bytes, .. }: Rendered) -> Result<Written, PkiError> {
        let earlier = self.packed(&member).filter(|_| !self.seen_file(&member).exists());
        let changed = files::write_if_different(&path, &bytes, Readers::Owner)?;
        // Until the member's hosts have been seen, its first bundle is the best guess at their files.
        if let Some(earlier) = earlier.filter(|_| changed) {
            self.write_seen(&member, &BTreeMap::from([(String::new(), earlier)]))?;
        }
        Ok(Written { member, path, changed })
    }

    /// The configuration files in the bundle that was last written for `member`.
    pub(crate) fn packed(&self, member: &MemberName) -> Option<FileTexts> {
        Some(Bundle::from_bytes(&std::fs::read(self.bundle_file(member)).ok()?).ok()?.configuration())
    }

    /// The files that the hosts of `member` had when they were last seen, by destination. The key `""` stands
    /// for any other host.
    pub(crate) fn seen(&self, member: &MemberName) -> BTreeMap<String, FileTexts> {
        let bytes = std::fs::read(self.seen_file(member)).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    pub(crate) fn write_seen(
        &self,
        member: &MemberName,
        seen: &BTreeMap<String, FileTexts>,
    ) -> Result<(), PkiError> {
        files::make_directory(&self.0.join(SEEN_DIRECTORY), Readers::Owner)?;
        let bytes = serde_json::to_vec(seen).expect("it has only strings");
        files::write_if_different(&self.seen_file(member), &bytes, Readers::Owner).map(drop)
    }

    fn seen_file(&self, member: &MemberName) -> PathBuf {
        self.0.join(SEEN_DIRECTORY).join(format!("{member}.json"))
    }

    /// Records the certificate that the host of `member` has, unless one is here. Otherwise a bundle would
    /// replace it with a new one.
    pub(crate) fn adopt_certificate(
        &self,
        member: &MemberName,
        ca: &str,
        cert: &str,
    ) -> Result<(), PkiError> {
        let pack = place_of(&self.pki(), &Principal::Member(member.clone()));
        if pack.exists() {
            return Ok(());
        }
        let [ca_file, cert_file, _] = paths(&pack, member.as_str());
        write_with_parents(&ca_file, ca).and_then(|()| write_with_parents(&cert_file, cert))
    }

    /// Renews an adopted certificate, because a new host needs the key too.
    pub fn ensure_key(&self, member: &MemberName) -> Result<(), PkiError> {
        let pack = place_of(&self.pki(), &Principal::Member(member.clone()));
        let [_, cert, key] = paths(&pack, member.as_str());
        if key.exists() || !cert.exists() {
            return Ok(());
        }
        let authority = Authority::load(&self.pki())?;
        let (principal, hosts) = authority.names_in(&cert)?;
        let days = authority.lifetime_in(&cert).unwrap_or(MEMBER_DAYS);
        authority.renew_pack(&pack, principal, hosts, days, false).map(drop)
    }

    /// Whether the nodes of `site` get their certificates from this directory, as Helm values or as an
    /// archive for Patroni.
    pub(super) fn has_nodes(&self, site: &MemberName) -> bool {
        self.is_cluster(site) || self.host(site).is_ok_and(|host| host.join(PATRONI_DIRECTORY).is_dir())
    }

    /// The archive of /etc/sitegate for the database hosts of `site`, if it has any. They query the holder
    /// with a viewer's certificate.
    fn patroni_archive(
        &self,
        formation: &FormationName,
        site: MemberName,
    ) -> Result<Option<Rendered>, PkiError> {
        let directory = self.host(&site)?.join(PATRONI_DIRECTORY);
        if !directory.is_dir() {
            return Ok(None);
        }
        let fenced = Source::read(&directory.join(FENCED_FILE))?;
        let deputy = Source::read(&directory.join(DEPUTY_FILE))?;
        sitegate_site::check_deputy_file(&deputy)?;
        sitegate_backend::config::parse(&fenced, &sitegate_backend::drivers::registry())?;
        let viewer = Principal::Viewer(site.as_str().parse().expect("a member's name is also a person's"));
        if !place_of(&self.pki(), &viewer).exists() {
            self.authority(formation)?.make_pack(&self.pki(), &viewer, Hosts::default(), MEMBER_DAYS)?;
        }
        let pack = |principal| {
            let pack = self.issue_if_missing(formation, &principal, Hosts::default())?;
            certificates(formation, &site, &pack, &self.pki())
        };
        let own = pack(Principal::Deputy(site.clone()))?;
        let viewer = pack(viewer)?;
        let viewer = viewer.pki_files().map(|(name, text)| (name.replacen("pki/", "viewer/", 1), text));
        let texts = [(FENCED_FILE, &fenced), (DEPUTY_FILE, &deputy)]
            .map(|(name, file)| (name.to_owned(), Some(file.text())));
        let files = texts.into_iter().chain(own.pki_files()).chain(viewer).filter_map(|(name, text)| {
            let is_key = Path::new(&name).extension().is_some_and(|extension| extension == "key");
            Some((name, text?, is_key))
        });
        let bytes = archive(files);
        let path = self.0.join(format!("{site}.patroni.tar.gz"));
        Ok(Some(Rendered { member: site, path, bytes, is_doubtful: false }))
    }

    /// Builds and checks the bundles, without writing them.
    pub fn render_bundles(&self, source: &Source, members: &[MemberName]) -> Result<Vec<Rendered>, PkiError> {
        let formation = Formation::parse_candidate(source)?;
        if let Some(unknown) = members.iter().find(|name| formation.member(name).is_none()) {
            let hint = "after `sitegate member add`, save the output of `sitegate config show` in this file";
            return Err(Diagnostic::of_file(source.file(), format!("lists no member named {unknown}"))
                .hint(hint)
                .into());
        }
        let mut hosts = Vec::new();
        for member in
            formation.members.iter().filter(|member| members.is_empty() || members.contains(&member.name))
        {
            let host = self.host_files(&formation, member)?;
            drafts::check(source, &host.member, host.fenced.as_ref())?;
            hosts.push((member, host));
        }
        let mut rendered = Vec::new();
        for (member, host) in hosts {
            let principal = Principal::Member(member.name.clone());
            let pack = self.issue_if_missing(&formation.name, &principal, Hosts::of(&member.addresses))?;
            let files = std::iter::once(&host.member).chain(&host.fenced).chain(&host.nodes);
            for file in files.filter(|file| !file.file().exists()) {
                write_with_parents(file.file(), file.text())?;
                if Local::parse(file, None).is_ok_and(|local| local.has_secret()) {
                    files::write(file.file(), file.text(), Readers::Owner)?;
                }
                errln!("note: created {}; check that it suits {}", file.file().display(), member.name);
            }
            host.doubts.iter().for_each(|doubt| errln!("warning: {doubt}"));
            let bundle = Bundle {
                formation_toml: Some(source.text().to_owned()),
                member_toml: Some(host.member.text().to_owned()),
                fenced_toml: host.fenced.map(|file| file.text().to_owned()),
                private: private_files(&self.host(&member.name)?),
                ..certificates(&formation.name, &member.name, &pack, &self.pki())?
            };
            rendered.push(Rendered { is_doubtful: !host.doubts.is_empty(), ..self.render(&bundle)? });
        }
        Ok(rendered)
    }

    /// Writes the bundle of `member` with the current revocation list, which its member.toml then uses.
    pub(crate) fn write_revocation(
        &self,
        formation: &FormationName,
        member: &MemberName,
    ) -> Result<Written, PkiError> {
        if let Ok(file) = Source::read(&self.host(member)?.join(MEMBER_FILE)) {
            let readers = if private_files(&self.host(member)?).contains(MEMBER_FILE) {
                Readers::Owner
            } else {
                Readers::All
            };
            files::write_if_different(file.file(), drafts::with_crl(&file)?.as_bytes(), readers)?;
        }
        let pack = place_of(&self.pki(), &Principal::Member(member.clone()));
        self.write_renewal(&self.authority(formation)?, member, &pack)
    }

    /// Writes the bundle for the renewed certificate in `pack`. It has the member's configuration too, if
    /// that is here and valid.
    pub(super) fn write_renewal(
        &self,
        authority: &Authority,
        member: &MemberName,
        pack: &Path,
    ) -> Result<Written, PkiError> {
        let renewal = certificates(authority.formation(), member, pack, authority.pki())?;
        let text = |path: PathBuf| Source::read(&path).ok().map(|file| file.text().to_owned());
        let host = self.host(member)?;
        let complete = Bundle {
            formation_toml: text(self.formation_file()),
            member_toml: text(host.join(MEMBER_FILE)),
            fenced_toml: text(host.join(FENCED_FILE)),
            private: private_files(&host),
            ..renewal.clone()
        };
        let is_complete = complete.member_toml.is_some() && complete.verify().is_ok();
        self.write(self.render(if is_complete { &complete } else { &renewal })?)
    }

    fn render(&self, bundle: &Bundle) -> Result<Rendered, PkiError> {
        let member = &bundle.member;
        let nodes = self.host(&bundle.member)?.join(NODES_DIRECTORY);
        let path = self.bundle_file(member);
        bundle.verify().map_err(|error| Diagnostic::of_file(&path, error.to_string()))?;
        let bytes =
            if nodes.is_dir() { self.values(bundle, &nodes)?.into_bytes() } else { bundle.to_bytes() };
        Ok(Rendered { member: member.clone(), path, bytes, is_doubtful: false })
    }

    fn values(&self, seat: &Bundle, nodes: &Path) -> Result<String, PkiError> {
        if seat.member_toml.is_none() {
            let invalid =
                Diagnostic::of_file(nodes.with_file_name(""), "the site's files are missing or invalid");
            return Err(invalid.hint("`sitegate bundle` names the mistake").into());
        }
        let fenced = Source::read(&nodes.join(FENCED_FILE))?;
        let deputy = Source::read(&nodes.join(DEPUTY_FILE))?;
        let pack = self.issue_if_missing(
            &seat.formation,
            &Principal::Deputy(seat.member.clone()),
            Hosts::default(),
        )?;
        let certificates = certificates(&seat.formation, &seat.member, &pack, &self.pki())?;
        Ok(super::values::text(seat, &certificates, &fenced, &deputy)?)
    }

    /// The directory with the certificate of `principal`.
    fn issue_if_missing(
        &self,
        formation: &FormationName,
        principal: &Principal,
        hosts: Hosts,
    ) -> Result<PathBuf, PkiError> {
        let pack = place_of(&self.pki(), principal);
        if !pack.exists() {
            self.authority(formation)?.make_pack(&self.pki(), principal, hosts, usual_days(principal))?;
        }
        Ok(pack)
    }

    /// The files of `member`. Those that it lacks are drafted under their future paths.
    fn host_files(&self, formation: &Formation, member: &Member) -> Result<HostFiles, PkiError> {
        let peers = formation.members.iter().filter(|peer| peer.role == member.role);
        let places =
            std::iter::once(member).chain(peers).map(|member| Ok((member, self.host(&member.name)?)));
        HostFiles::of(&places.collect::<Result<Vec<_>, PkiError>>()?)
    }
}

/// The files in a host's `directory` that other users cannot read.
fn private_files(directory: &Path) -> BTreeSet<&'static str> {
    let is_kept = |name: &&str| directory.join(name).metadata().is_ok_and(|found| is_private(found.mode()));
    HOST_FILES.into_iter().filter(is_kept).collect()
}

/// A bundle with the certificates in `pack`, and no configuration.
fn certificates(
    formation: &FormationName,
    member: &MemberName,
    pack: &Path,
    pki: &Path,
) -> Result<Bundle, PkiError> {
    let read =
        |path: &Path| files::read(path, "restore the file, or issue a certificate with `sitegate pki renew`");
    let [ca, cert, key] = paths(pack, member.as_str());
    // Only a member's key can be on its host alone.
    let is_member = pack.file_name() == Some(member.as_str().as_ref());
    let list = Authority::revoked_file_in(pki);
    Ok(Bundle {
        formation: formation.clone(),
        member: member.clone(),
        formation_toml: None,
        member_toml: None,
        fenced_toml: None,
        private: BTreeSet::new(),
        ca: read(&ca)?,
        identity: if key.exists() || !is_member {
            Some(Identity { cert: read(&cert)?, key: read(&key)? })
        } else {
            None
        },
        crl: list.exists().then(|| read(&list)).transpose()?,
    })
}

fn write_with_parents(path: &Path, text: &str) -> Result<(), PkiError> {
    files::make_directory(path.parent().unwrap_or(Path::new("")), Readers::All)?;
    files::write(path, text, Readers::All)
}

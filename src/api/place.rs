//! Which member a command talks to, and with which certificate.

use std::path::{Path, PathBuf};
use std::sync::Once;
use std::time::SystemTime;

use clap::Args;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use sitegate_api::ConfigText;
use sitegate_config::{Address, FENCE_SOCKET_DEFAULT, Local, MEMBER_FILE, MemberName, TlsFiles};
use sitegate_host::diagnostic::Source;
use sitegate_host::errln;
use sitegate_host::instance::default_path;
use sitegate_member::tls::{Credentials, validity_of};

use sitegate_setup::environment::{SOCKET_DEFAULT, directory, is_workstation, named_socket};
use sitegate_setup::own_directory::own_directory;
use sitegate_setup::pki::SetupDirectory;
use sitegate_setup::ssh::args::SshArgs;
use sitegate_setup::workstation;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// Options of every command that talks to a member.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Connection")]
pub(crate) struct PlaceArgs {
    /// The Unix socket of the member on this host [default: as in /etc/sitegate/member.toml] [env:
    /// SITEGATE_SOCKET]
    // clap's `env` is not used, because it would conflict with --member, which must win over the environment.
    #[arg(long, value_name = "PATH", conflicts_with = "member")]
    socket: Option<PathBuf>,
    /// Connect to this member over TLS, with an operator's or viewer's certificate [default on a workstation:
    /// any member]
    #[arg(long, value_name = "HOST[:PORT]")]
    member: Option<Address>,
    /// Your certificate, for --member [default: the one in ~/.config/sitegate] [env: SITEGATE_CERT]
    // The variable is documented by hand, because clap would give it a paragraph of its own.
    #[arg(long, value_name = "FILE", env = "SITEGATE_CERT", hide_env = true)]
    cert: Option<PathBuf>,
    /// Your private key [default: next to the certificate, with the extension .key] [env: SITEGATE_KEY]
    #[arg(long, value_name = "FILE", env = "SITEGATE_KEY", hide_env = true)]
    key: Option<PathBuf>,
    /// The certificate of the formation's CA [default: ca.pem next to your certificate] [env: SITEGATE_CA]
    #[arg(long, value_name = "FILE", env = "SITEGATE_CA", hide_env = true)]
    ca: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) ssh: SshArgs,
    /// The configuration directory of an instance that was chosen explicitly; the environment does not
    /// override it.
    #[arg(skip)]
    instance: Option<PathBuf>,
    /// The directory from `create` that the command line names.
    #[arg(skip)]
    pub(crate) setup: Option<PathBuf>,
    /// A remembered member that must not be asked.
    #[arg(skip)]
    pub(crate) avoided: Option<MemberName>,
}

/// Where a command connects.
#[derive(Debug)]
pub(crate) enum Place {
    /// A member's socket.
    Socket(PathBuf),
    /// This host's member: at its socket, or on another node of its site. The second path is its
    /// configuration directory.
    Here(PathBuf, PathBuf),
    /// The first member that answers at these addresses, with these credentials, through ssh if necessary.
    Member(Vec<Address>, Box<Credentials>, SshArgs),
}

impl PlaceArgs {
    /// Connects only to the socket at `path`.
    #[must_use]
    pub(crate) fn at_socket(path: PathBuf) -> Self {
        Self { socket: Some(path), ..Self::default() }
    }

    /// The member of this host whose configuration is in `directory`.
    #[must_use]
    pub(crate) fn of_instance(directory: PathBuf) -> Self {
        Self { instance: Some(directory), ..Self::default() }
    }

    /// The directory with the configuration of the member on this host.
    pub(crate) fn directory(&self) -> PathBuf {
        self.instance.clone().unwrap_or_else(directory)
    }

    /// Decides where to connect.
    ///
    /// # Errors
    /// With `--member`, if there is no usable certificate.
    pub(crate) fn resolve(&self) -> Result<Place, Failure> {
        if let Some(addresses) =
            self.member.clone().map(|address| vec![address]).or_else(|| self.remembered())
        {
            return Ok(Place::Member(addresses, Box::new(load(&self.tls_files()?)?), self.ssh.clone()));
        }
        let socket = self.socket.clone().or_else(|| named_socket().filter(|_| self.instance.is_none()));
        let directory = self.directory();
        Ok(socket.map_or_else(|| Place::Here(configured_socket(&directory), directory), Place::Socket))
    }

    /// Like [`resolve`](Self::resolve), for a command whose result depends on which member receives it.
    ///
    /// # Errors
    /// As [`resolve`](Self::resolve), or if any remembered member might answer.
    pub(crate) fn resolve_one(&self) -> Result<Place, Failure> {
        if self.member.is_none() && self.remembered().is_some() {
            return Err(Failure::new(
                Exit::Usage,
                "this command is about one member, and none runs on this host",
            )
            .hint("run it on that member's host, or name the member with --member"));
        }
        self.resolve()
    }

    /// The addresses of the remembered formation, unless an option or the environment selects a member.
    fn remembered(&self) -> Option<Vec<Address>> {
        if self.socket.is_some() || self.instance.is_some() || !is_workstation() {
            return None;
        }
        let members = workstation::formation(self.setup_directory().as_ref())?.members;
        let asked = members.into_iter().filter(|member| Some(&member.name) != self.avoided.as_ref());
        Some(asked.flat_map(|member| member.addresses).collect()).filter(|all: &Vec<_>| !all.is_empty())
    }

    fn setup_directory(&self) -> Option<SetupDirectory> {
        workstation::setup_directory(self.setup.as_deref())
    }

    /// The certificate files that this command presents to other members: the user's, or else those of this
    /// host's member.
    pub(crate) fn identity(&self) -> Option<TlsFiles> {
        let is_remote = self.member.is_some() || self.remembered().is_some();
        if is_remote { self.tls_files().ok() } else { configured(&self.directory()).map(|local| local.tls) }
    }

    /// The directory from `create`, if it is that of the formation that this command talks to.
    pub(crate) fn own_setup_directory(&self) -> Option<SetupDirectory> {
        let directory = self.setup_directory()?;
        let files = self.identity()?;
        trusts(&files.ca, &directory).then_some(directory)
    }

    /// Whether the formation that this command talks to is known to have another CA than `directory`. Two
    /// formations may share a name, and a named socket may lead to any of them.
    pub(crate) fn is_foreign(&self, directory: &SetupDirectory) -> bool {
        let is_known = self.member.is_some() || (self.socket.is_none() && named_socket().is_none());
        let files = self.identity().filter(|it| is_known && CertificateDer::from_pem_file(&it.ca).is_ok());
        files.is_some_and(|it| !trusts(&it.ca, directory))
    }

    /// Updates this machine's remembered formation from `config`.
    pub(crate) fn remember(&self, config: &ConfigText) {
        if let Some(directory) = self.own_setup_directory() {
            workstation::follow(&directory, config);
        } else if self.cert.is_none() && (self.member.is_some() || self.remembered().is_some()) {
            workstation::keep_copy(&config.text);
        }
    }

    /// Like [`resolve`](Self::resolve), but never picks another node. For commands about a host rather than
    /// its site.
    ///
    /// # Errors
    /// As [`resolve`](Self::resolve).
    pub(crate) fn resolve_here(&self) -> Result<Place, Failure> {
        Ok(match self.resolve_one()? {
            Place::Here(socket, _) => Place::Socket(socket),
            other => other,
        })
    }

    fn tls_files(&self) -> Result<TlsFiles, Failure> {
        let cert = match &self.cert {
            Some(cert) => cert.clone(),
            None => self.usual_certificate()?,
        };
        let key = self.key.clone().unwrap_or_else(|| cert.with_extension("key"));
        let ca = self.ca.clone().unwrap_or_else(|| cert.with_file_name("ca.pem"));
        // The member's certificate only has to come from the formation's CA. The members watch their own
        // expiry.
        Ok(TlsFiles { ca, cert, key, crl: None, strict_expiry: false })
    }

    /// The user's own certificate, unless there is none or the remembered formation has another CA.
    fn usual_certificate(&self) -> Result<PathBuf, Failure> {
        let own = own_directory().ok_or_else(|| {
            Failure::new(Exit::Usage, "--member needs a certificate, but HOME is not set")
                .hint("pass a certificate with --cert")
        });
        let own = own.and_then(|directory| find_certificate(&directory));
        let Some(directory) = self.setup_directory().filter(|it| it.operator_certificate().exists()) else {
            return own;
        };
        let is_right =
            |cert: &PathBuf| self.member.is_some() || trusts(&cert.with_file_name("ca.pem"), &directory);
        Ok(own.ok().filter(is_right).unwrap_or_else(|| directory.operator_certificate()))
    }
}

/// The socket of this host's member. Errors in the configuration are ignored, since commands must work while
/// it is being edited.
pub(crate) fn configured_socket(directory: &Path) -> PathBuf {
    configured(directory).map_or_else(|| default_path(SOCKET_DEFAULT, directory), |local| local.socket)
}

/// The socket of this host's fence daemon. Errors in the configuration are ignored.
pub(crate) fn fence_socket() -> PathBuf {
    let directory = directory();
    configured(&directory)
        .map_or_else(|| default_path(FENCE_SOCKET_DEFAULT, &directory), |local| local.fence_socket)
}

/// The directory with the socket of this host's deputy.
pub(crate) fn deputy_directory() -> PathBuf {
    let directory = directory();
    configured(&directory).map_or_else(
        || default_path(SOCKET_DEFAULT, &directory).with_file_name(""),
        |local| local.runtime_dir,
    )
}

fn configured(directory: &Path) -> Option<Local> {
    Source::read(&directory.join(MEMBER_FILE)).and_then(|file| Local::parse(&file, None)).ok()
}

/// Whether the file `ca` contains the CA of `directory`.
fn trusts(ca: &Path, directory: &SetupDirectory) -> bool {
    directory.has_ca_among(&Vec::from_iter(CertificateDer::pem_file_iter(ca).into_iter().flatten().flatten()))
}

/// Loads the credentials, and warns once if they expire soon: members only watch their own certificates.
fn load(files: &TlsFiles) -> Result<Credentials, Failure> {
    static WARNED: Once = Once::new();
    let credentials = Credentials::load(files)?;
    let now = SystemTime::now();
    let validity = CertificateDer::from_pem_file(&files.cert).ok().and_then(|cert| validity_of(&cert).ok());
    if let Some(days) = validity.filter(|it| it.is_due(now) && it.not_after > now).map(|it| it.days_left(now))
    {
        let file = files.cert.display();
        WARNED.call_once(|| {
            errln!("warning: {file} expires within {} days; renew it with `sitegate pki renew`", days + 1);
        });
    }
    Ok(credentials)
}

fn find_certificate(directory: &Path) -> Result<PathBuf, Failure> {
    let entries = directory.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    let mut found: Vec<PathBuf> = entries.filter(|file| is_certificate(file)).collect();
    match (found.pop(), found.pop()) {
        (Some(only), None) => Ok(only),
        (None, _) => Err(Failure::new(
            Exit::Configuration,
            format!("--member needs a certificate, and there is none in {}", directory.display()),
        )
        .hint(
            "issue one with `sitegate pki issue --operator NAME`, and copy its files to that directory or pass the certificate with --cert",
        )),
        (Some(_), Some(_)) => Err(Failure::new(
            Exit::Configuration,
            format!("there are several certificates in {}", directory.display()),
        )
        .hint("pass a certificate with --cert")),
    }
}

fn is_certificate(file: &Path) -> bool {
    let name = file.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    name.ends_with(".pem") && !matches!(name, "ca.pem" | "crl.pem")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_only_certificate_of_a_directory_is_ours() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        assert_eq!(find_certificate(directory.path()).unwrap_err().exit, Exit::Configuration);
        for name in ["ca.pem", "alice.pem", "alice.key", "crl.pem"] {
            std::fs::write(at(name), "").unwrap();
        }
        assert_eq!(find_certificate(directory.path()).unwrap(), at("alice.pem"));
        std::fs::write(at("bob.pem"), "").unwrap();
        assert!(find_certificate(directory.path()).unwrap_err().to_string().contains("--cert"));
    }

    #[test]
    fn key_and_ca_lie_beside_the_certificate() {
        let mut args = PlaceArgs::at_socket("/s".into());
        args.cert = Some("/pack/alice.pem".into());
        let files = args.tls_files().unwrap();
        assert_eq!((files.key, files.ca), ("/pack/alice.key".into(), "/pack/ca.pem".into()));
    }
}

//! Which member a command talks to, and with which certificate.

use std::path::{Path, PathBuf};

use clap::Args;
use sitegate_config::{Address, DIRECTORY_DEFAULT, FENCE_SOCKET_DEFAULT, Local, MEMBER_FILE, TlsFiles};
use sitegate_host::diagnostic::Source;
use sitegate_host::instance::default_path;
use sitegate_member::tls::Credentials;

use crate::terminal::exit::Exit;
use crate::terminal::failure::Failure;

/// Where the member's socket is unless its configuration says otherwise.
pub(crate) const SOCKET_DEFAULT: &str = "/run/sitegate/sitegate.sock";

/// The variable that names another socket.
pub(crate) const SOCKET_VARIABLE: &str = "SITEGATE_SOCKET";
/// The variable that names another directory with the member's configuration.
pub(crate) const CONFIG_VARIABLE: &str = "SITEGATE_CONFIG";

/// Options of every command that talks to a member.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Connection")]
pub(crate) struct PlaceArgs {
    /// The Unix socket of the member on this host [default: as in /etc/sitegate/member.toml] [env: SITEGATE_SOCKET]
    // Not clap's `env`: it would conflict with --member, which is to win over the environment.
    #[arg(long, value_name = "PATH", conflicts_with = "member")]
    socket: Option<PathBuf>,
    /// Connect to this member over TLS, with an operator's or viewer's certificate
    #[arg(long, value_name = "HOST[:PORT]")]
    member: Option<Address>,
    /// Your certificate, for --member [default: the one in ~/.config/sitegate] [env: SITEGATE_CERT]
    // Written by hand as above: clap would put the variable into a paragraph of its own.
    #[arg(long, value_name = "FILE", env = "SITEGATE_CERT", hide_env = true)]
    cert: Option<PathBuf>,
    /// Your private key [default: next to the certificate, with the extension .key] [env: SITEGATE_KEY]
    #[arg(long, value_name = "FILE", env = "SITEGATE_KEY", hide_env = true)]
    key: Option<PathBuf>,
    /// The certificate of the formation's CA [default: ca.pem next to your certificate] [env: SITEGATE_CA]
    #[arg(long, value_name = "FILE", env = "SITEGATE_CA", hide_env = true)]
    ca: Option<PathBuf>,
    /// The configuration directory of an instance that was chosen explicitly; the environment does not override it.
    #[arg(skip)]
    instance: Option<PathBuf>,
}

/// Where to connect.
#[derive(Debug)]
pub(crate) enum Place {
    /// To a member's socket.
    Socket(PathBuf),
    /// To the member of this host: at its socket, or, if it runs on another node of its site, there. The second is the directory with its
    /// configuration.
    Here(PathBuf, PathBuf),
    /// To any member, as the identity in the credentials.
    Member(Address, Box<Credentials>),
}

impl PlaceArgs {
    /// Only a socket; for programs that know where it is.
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

    /// Finds the place.
    ///
    /// # Errors
    /// With `--member`, if there is no usable certificate.
    pub(crate) fn resolve(&self) -> Result<Place, Failure> {
        if let Some(address) = &self.member {
            let files = self.tls_files()?;
            return Ok(Place::Member(address.clone(), Box::new(Credentials::load(&files)?)));
        }
        let named = || std::env::var_os(SOCKET_VARIABLE).filter(|path| !path.is_empty()).map(PathBuf::from);
        let socket = self.socket.clone().or_else(|| named().filter(|_| self.instance.is_none()));
        let directory = self.directory();
        Ok(socket.map_or_else(|| Place::Here(configured_socket(&directory), directory), Place::Socket))
    }

    /// The same for what concerns a host and not its site: never another node.
    ///
    /// # Errors
    /// As [`resolve`](Self::resolve).
    pub(crate) fn resolve_here(&self) -> Result<Place, Failure> {
        Ok(match self.resolve()? {
            Place::Here(socket, _) => Place::Socket(socket),
            other => other,
        })
    }

    fn tls_files(&self) -> Result<TlsFiles, Failure> {
        let cert = match &self.cert {
            Some(cert) => cert.clone(),
            None => find_certificate(&own_directory()?)?,
        };
        let key = self.key.clone().unwrap_or_else(|| cert.with_extension("key"));
        let ca = self.ca.clone().unwrap_or_else(|| cert.with_file_name("ca.pem"));
        // What the other side's certificate is worth is for this formation's CA to say; its age is the members' own worry.
        Ok(TlsFiles { ca, cert, key, crl: None, strict_expiry: false })
    }
}

/// The socket of this host's member, as far as its configuration can be read: a command must work while somebody edits it.
pub(crate) fn configured_socket(directory: &Path) -> PathBuf {
    configured(directory).map_or_else(|| default_path(SOCKET_DEFAULT, directory), |local| local.socket)
}

/// The socket of this host's fence daemon, likewise.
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

/// The directory with this host's configuration.
pub(crate) fn directory() -> PathBuf {
    std::env::var_os(CONFIG_VARIABLE).map_or_else(|| DIRECTORY_DEFAULT.into(), PathBuf::from)
}

fn configured(directory: &Path) -> Option<Local> {
    Source::read(&directory.join(MEMBER_FILE)).and_then(|file| Local::parse(&file, None)).ok()
}

/// Where a person keeps their certificate directory.
fn own_directory() -> Result<PathBuf, Failure> {
    let from =
        |variable: &str| std::env::var_os(variable).filter(|value| !value.is_empty()).map(PathBuf::from);
    let base = from("XDG_CONFIG_HOME").or_else(|| from("HOME").map(|home| home.join(".config")));
    let base = base.ok_or_else(|| {
        Failure::new(Exit::Usage, "--member needs a certificate, but HOME is not set")
            .hint("pass a certificate with --cert")
    })?;
    Ok(base.join("sitegate"))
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

//! `deputy.toml`, and the node's identity.

use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use sitegate_backend::cluster::host_name;
use sitegate_config::{Address, DEPUTY_FILE, FENCE_SOCKET_DEFAULT, TlsFiles};
use sitegate_fence_client::roll::Node;
use sitegate_host::causes::with_causes;
use sitegate_host::clock::boot_id;
use sitegate_host::diagnostic::{ConfigError, Diagnostic, List, Source};
use sitegate_host::durable::{self, DurableError};
use sitegate_host::modes::{self, PRIVATE_DIRECTORY};

/// The default state directory, in which the deputy's unit may write.
const STATE_DIR_DEFAULT: &str = "/var/lib/sitegate";
const IDENTITY_FILE: &str = "node-identity";
const NAME_FILE: &str = "node-name";
/// The longest DNS name, and so the longest name of a node in Kubernetes.
const NAME_BYTES_MAX: usize = 253;

#[derive(Debug)]
pub(super) struct NodeConfig {
    file: PathBuf,
    name: Option<String>,
    pub(super) state_dir: PathBuf,
    pub(super) seat: Vec<Address>,
    pub(super) fence_socket: PathBuf,
    pub(super) wanted_dir: Option<PathBuf>,
    pub(super) tls: TlsFiles,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Written {
    seat: List<Address>,
    node: Option<String>,
    state_dir: Option<PathBuf>,
    fence_socket: Option<PathBuf>,
    wanted_dir: Option<PathBuf>,
    tls: WrittenTls,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenTls {
    ca: PathBuf,
    cert: PathBuf,
    key: PathBuf,
    crl: Option<PathBuf>,
}

impl NodeConfig {
    pub(super) fn load(directory: &Path) -> Result<Self, ConfigError> {
        Self::parse(&Source::read(&directory.join(DEPUTY_FILE))?)
    }

    pub(super) fn parse(source: &Source) -> Result<Self, ConfigError> {
        let Written { seat, node, state_dir, fence_socket, wanted_dir, tls } = source.parse()?;
        let seat = seat.into_items();
        if seat.is_empty() {
            let empty = Diagnostic::of_file(source.file(), "`seat` lists no address");
            return Err(empty.hint("copy the site's addresses from formation.toml").into());
        }
        let path = |path: PathBuf| source.file().with_file_name("").join(path);
        Ok(Self {
            file: source.file().to_owned(),
            name: node,
            state_dir: path(state_dir.unwrap_or_else(|| STATE_DIR_DEFAULT.into())),
            seat,
            fence_socket: path(fence_socket.unwrap_or_else(|| FENCE_SOCKET_DEFAULT.into())),
            wanted_dir: wanted_dir.map(path),
            tls: TlsFiles {
                ca: path(tls.ca),
                cert: path(tls.cert),
                key: path(tls.key),
                crl: tls.crl.map(path),
                strict_expiry: false,
            },
        })
    }

    /// This node, with the identity that it gets at its first start.
    pub(super) fn node(&self, name: Option<String>) -> Result<Node, ConfigError> {
        let name = name.or_else(|| self.name.clone()).unwrap_or_else(|| self.host_name_of_this_boot());
        if !is_node_name(&name) {
            let invalid = Diagnostic::of_file(&self.file, format!("{name:?} cannot be the name of a node"));
            return Err(invalid.hint("set `node` to a host name").into());
        }
        let identity = self.identity().map_err(|error| {
            Diagnostic::of_file(&self.file, with_causes(&error)).hint("`state-dir` must be writable")
        })?;
        Ok(Node { name, identity })
    }

    /// The name that the host had when a deputy first ran in this boot: the roll knows what runs here under
    /// that name. After a boot, another name may as well be another host with a copy of the disk, which must
    /// not vouch for the first.
    fn host_name_of_this_boot(&self) -> String {
        let (path, Ok(boot)) = (self.state_dir.join(NAME_FILE), boot_id()) else { return host_name() };
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        if let Some(name) = text.trim_end().strip_prefix(&format!("{boot} ")) {
            return name.to_owned();
        }
        let name = host_name();
        if is_node_name(&name) && modes::ensure_directory(&self.state_dir, PRIVATE_DIRECTORY).is_ok() {
            // If this fails, only a later rename of the host is handled wrongly.
            let _ = durable::write(&path, format!("{boot} {name}\n").as_bytes());
        }
        name
    }

    fn identity(&self) -> Result<u32, DurableError> {
        let path = self.state_dir.join(IDENTITY_FILE);
        let stored =
            durable::read(&path)?.and_then(|bytes| String::from_utf8(bytes).ok()?.trim().parse().ok());
        if let Some(identity) = stored {
            return Ok(identity);
        }
        self.new_identity()
    }

    /// Replaces the stored identity.
    pub(super) fn new_identity(&self) -> Result<u32, DurableError> {
        let path = self.state_dir.join(IDENTITY_FILE);
        // The standard library seeds each `RandomState` from the kernel.
        let identity =
            u32::try_from(RandomState::new().hash_one(()) >> 32).expect("half of the bits are left");
        modes::ensure_directory(&self.state_dir, PRIVATE_DIRECTORY)
            .map_err(DurableError::on("create", &self.state_dir))?;
        durable::write(&path, format!("{identity}\n").as_bytes()).map(|()| identity)
    }
}

/// Checks a deputy.toml, but not the files that it names.
///
/// # Errors
/// What is wrong with it.
pub fn check_deputy_file(source: &Source) -> Result<(), ConfigError> {
    NodeConfig::parse(source).map(drop)
}

/// Names appear in logs and problems.
pub(crate) fn is_node_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_keeps_its_name_until_it_boots() {
        let dir = tempfile::tempdir().unwrap();
        let text = "seat = \"a\"\nstate-dir = \".\"\n[tls]\nca = \"a\"\ncert = \"b\"\nkey = \"c\"\n";
        let config = NodeConfig::parse(&Source::new(dir.path().join(DEPUTY_FILE), text)).unwrap();
        for (boot, name) in [(boot_id().unwrap(), "before".to_owned()), ("another".to_owned(), host_name())] {
            std::fs::write(dir.path().join(NAME_FILE), format!("{boot} before\n")).unwrap();
            assert_eq!(config.node(None).unwrap().name, name);
        }
    }
}

//! Where this host's member is, according to the environment and the default paths.

use std::path::{Path, PathBuf};

use sitegate_config::{DIRECTORY_DEFAULT, FENCED_FILE, MEMBER_FILE};

/// The member's socket, unless its configuration names another.
pub const SOCKET_DEFAULT: &str = "/run/sitegate/sitegate.sock";

/// The variable that names another socket.
pub const SOCKET_VARIABLE: &str = "SITEGATE_SOCKET";
/// The variable that names another directory with the member's configuration.
pub const CONFIG_VARIABLE: &str = "SITEGATE_CONFIG";

/// The directory with this host's configuration.
pub fn directory() -> PathBuf {
    std::env::var_os(CONFIG_VARIABLE).map_or_else(|| DIRECTORY_DEFAULT.into(), PathBuf::from)
}

/// The socket that the environment names, if any.
pub fn named_socket() -> Option<PathBuf> {
    std::env::var_os(SOCKET_VARIABLE).filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// Whether no member is set up on this machine, and the environment names none.
pub fn is_workstation() -> bool {
    let files =
        [MEMBER_FILE, FENCED_FILE, SOCKET_DEFAULT].map(|name| Path::new(DIRECTORY_DEFAULT).join(name));
    named_socket().is_none()
        && std::env::var_os(CONFIG_VARIABLE).is_none()
        && files.iter().all(|file| matches!(file.try_exists(), Ok(false)))
}

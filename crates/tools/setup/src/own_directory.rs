//! `~/.config/sitegate`.

use std::path::PathBuf;

/// The directory with a user's certificate, remembered formation and ssh logins.
pub fn own_directory() -> Option<PathBuf> {
    let from =
        |variable: &str| std::env::var_os(variable).filter(|value| !value.is_empty()).map(PathBuf::from);
    let base = from("XDG_CONFIG_HOME").or_else(|| from("HOME").map(|home| home.join(".config")));
    base.map(|base| base.join("sitegate"))
}

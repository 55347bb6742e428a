//! Named instances, with which one host is a member of several formations
//! (docs/operations.md, "Several formations on one host").

use std::path::{Path, PathBuf};

/// Each subdirectory holds the configuration of the instance of that name.
pub const DIRECTORY: &str = "/etc/sitegate/instances";

/// The name of the instance whose configuration is in `directory`, or `None` for any other directory.
#[must_use]
pub fn name(directory: &Path) -> Option<String> {
    let directory = std::path::absolute(directory.join(".")).ok()?;
    let name = directory.file_name()?.to_str()?;
    (directory.parent()? == Path::new(DIRECTORY)).then(|| name.to_owned())
}

/// The end of the units' names for the configuration in `directory`: `@NAME`, or nothing.
#[must_use]
pub fn unit_suffix(directory: &Path) -> String {
    name(directory).map(|name| format!("@{name}")).unwrap_or_default()
}

/// The default of a path, such as `/run/sitegate`, for the configuration in `directory`. A named instance
/// gets `/run/sitegate@NAME`, so that it never shares state or sockets with another instance by accident.
#[must_use]
pub fn default_path(default: &str, directory: &Path) -> PathBuf {
    let Some(name) = name(directory) else { return default.into() };
    let ours = default.find("/sitegate").map_or(0, |slash| slash + 1);
    let (head, tail) = default.split_at(default[ours..].find('/').map_or(default.len(), |end| ours + end));
    format!("{head}@{name}{tail}").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_named_instances_get_paths_of_their_own() {
        for (default, directory, expected) in [
            ("/var/lib/sitegate", "/etc/sitegate/instances/b", "/var/lib/sitegate@b"),
            ("/run/sitegate/sitegate.sock", "/etc/sitegate/instances/b/", "/run/sitegate@b/sitegate.sock"),
            ("/run/sitegate-fenced", "/etc/sitegate/instances/b/.", "/run/sitegate-fenced@b"),
            ("/run/sitegate", "/etc/sitegate", "/run/sitegate"),
            ("/run/sitegate", "/etc/sitegate/instances", "/run/sitegate"),
            ("/run/sitegate", "/srv/instances/b", "/run/sitegate"),
        ] {
            assert_eq!(default_path(default, Path::new(directory)), Path::new(expected), "{directory}");
        }
    }
}

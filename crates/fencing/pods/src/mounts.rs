//! The proof that a node has let go of its volumes. While a file system is mounted, the kernel writes to it
//! without any pod.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use sitegate_host::mounts::points_in;

use crate::error::Error;

const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Waits until the node has nothing mounted in `directories`.
pub(crate) fn await_unmounted(directories: &[PathBuf], until: Instant) -> Result<(), Error> {
    while let Some(left) = first_mounted(directories)? {
        if Instant::now() >= until {
            return Err(Error::Mounted(left));
        }
        std::thread::sleep(LOOK_EVERY);
    }
    Ok(())
}

/// One of the node's mount points in `directories`.
pub(crate) fn first_mounted(directories: &[PathBuf]) -> Result<Option<String>, Error> {
    if directories.is_empty() {
        return Ok(None);
    }
    let read = |file: &str| fs::read(file).map_err(Error::file("read", Path::new(file)));
    let nodes = read("/proc/1/mountinfo")?;
    if nodes == read("/proc/self/mountinfo")? {
        return Err(Error::NoHostProcesses);
    }
    Ok(first_in(&String::from_utf8_lossy(&nodes), directories))
}

fn first_in(mountinfo: &str, directories: &[PathBuf]) -> Option<String> {
    let point = points_in(mountinfo).find(|point| directories.iter().any(|it| point.starts_with(it)));
    point.map(|point| point.display().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mounts_in_the_directories_count() {
        let table = "1 0 8:1 / / rw - ext4 a rw\n2 1 8:2 / /csi/my\\040disk/globalmount rw - ext4 b rw\n";
        assert_eq!(first_in(table, &["/csi/my disk".into()]).unwrap(), "/csi/my disk/globalmount");
        assert_eq!(first_in(table, &["/csi/my".into()]), None);
    }
}

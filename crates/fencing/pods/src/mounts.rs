//! The proof that a node has let go of its volumes. While a file system is mounted, the kernel writes to it
//! without any pod.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use sitegate_backend::drivers::kubernetes::{Kubernetes, SHAREABLE_KINDS};
use sitegate_host::mounts::points_in;

use crate::error::Error;

const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Waits until the node has none of the mounts that `level` names.
pub(crate) fn await_unmounted(level: &Kubernetes, until: Instant) -> Result<(), Error> {
    while let Some(left) = first_mounted(level)? {
        if Instant::now() >= until {
            return Err(Error::Mounted(left));
        }
        std::thread::sleep(LOOK_EVERY);
    }
    Ok(())
}

/// One of the node's mount points that is in `unmounted`, or belongs to a shared driver.
pub(crate) fn first_mounted(level: &Kubernetes) -> Result<Option<String>, Error> {
    if level.unmounted.is_empty() && level.drivers.shared.is_empty() {
        return Ok(None);
    }
    let read = |file: &str| fs::read(file).map_err(Error::file("read", Path::new(file)));
    let nodes = read("/proc/1/mountinfo")?;
    if nodes == read("/proc/self/mountinfo")? {
        return Err(Error::NoHostProcesses);
    }
    Ok(first_in(&String::from_utf8_lossy(&nodes), level))
}

fn first_in(mountinfo: &str, level: &Kubernetes) -> Option<String> {
    let counts = |point: &PathBuf| {
        level.unmounted.iter().any(|it| point.starts_with(it))
            || level.drivers.shared.iter().any(|it| may_be_of(point, it))
    };
    points_in(mountinfo).find(counts).map(|point| point.display().to_string())
}

/// Whether kubelet may have mounted a volume of `driver` at `point`: staged for the node, or published for a pod.
fn may_be_of(point: &Path, driver: &str) -> bool {
    let has = |part: String| point.to_string_lossy().contains(&part);
    if let Some((_, plugin)) = SHAREABLE_KINDS.iter().find(|(kind, _)| *kind == driver) {
        return has(format!("/plugins/kubernetes.io/{plugin}/"))
            || has(format!("/volumes/kubernetes.io~{plugin}/"));
    }
    let is_published = point.ends_with("mount")
        && point.ancestors().nth(2).is_some_and(|it| it.ends_with("volumes/kubernetes.io~csi"));
    has(format!("/plugins/kubernetes.io/csi/{driver}/"))
        || is_published && csi_driver(point).is_none_or(|it| it == driver)
}

/// The driver of the volume that is published at `point`. Kubelet keeps the file for as long as the mount.
fn csi_driver(point: &Path) -> Option<String> {
    let data: serde_json::Value =
        serde_json::from_slice(&fs::read(point.with_file_name("vol_data.json")).ok()?).ok()?;
    Some(data["driverName"].as_str()?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(point: &str) -> String {
        format!("1 0 8:1 / / rw - ext4 a rw\n2 1 8:2 / {point} rw - ext4 b rw\n")
    }

    #[test]
    fn only_mounts_in_the_directories_count() {
        let level =
            |directory: &str| Kubernetes { unmounted: vec![directory.into()], ..Kubernetes::default() };
        let table = table("/csi/my\\040disk/globalmount");
        assert_eq!(first_in(&table, &level("/csi/my disk")).unwrap(), "/csi/my disk/globalmount");
        assert_eq!(first_in(&table, &level("/csi/my")), None);
    }

    #[test]
    fn a_shared_driver_counts_wherever_kubelet_mounts_it() {
        let kubelet = tempfile::tempdir().unwrap();
        let mut level = Kubernetes::default();
        level.drivers.shared = vec!["san.example.net".into(), "nfs".into()];
        for (volume, driver) in [("shared", "san.example.net"), ("own", "disk.example.net")] {
            let directory = kubelet.path().join("pods/1/volumes/kubernetes.io~csi").join(volume);
            fs::create_dir_all(&directory).unwrap();
            fs::write(directory.join("vol_data.json"), format!(r#"{{"driverName":"{driver}"}}"#)).unwrap();
        }
        for (point, counts) in [
            ("plugins/kubernetes.io/csi/san.example.net/ab/globalmount", true),
            ("plugins/kubernetes.io/csi/disk.example.net/ab/globalmount", false),
            ("pods/1/volumes/kubernetes.io~csi/shared/mount", true),
            ("pods/1/volumes/kubernetes.io~csi/own/mount", false),
            ("pods/1/volumes/kubernetes.io~csi/unknown/mount", true),
            ("pods/1/volumes/kubernetes.io~nfs/home", true),
            ("pods/1/volumes/kubernetes.io~local-volume/home", false),
        ] {
            let table = table(&kubelet.path().join(point).to_string_lossy());
            assert_eq!(first_in(&table, &level).is_some(), counts, "{point}");
        }
    }
}

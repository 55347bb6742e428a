//! Tells from the host's processes that no container runs, while Docker cannot be asked.

use std::{fs, io};

/// The programs that run containers, or are about to. The kernel cuts a name after 15 bytes.
const PROGRAMS: [&str; 4] = ["dockerd", "containerd-shim", "runc", "crun"];

/// Whether `error` comes from a Docker on this host that is gone, together with all of its containers.
pub(super) fn is_gone(error: &io::Error) -> bool {
    error.kind() != io::ErrorKind::TimedOut
        && error.to_string().contains("docker.sock")
        && nothing_runs().is_ok_and(|it| it)
}

fn nothing_runs() -> io::Result<bool> {
    // This fails if other processes are hidden.
    fs::read("/proc/1/mountinfo")?;
    for entry in fs::read_dir("/proc")? {
        let process = entry?.path();
        if !process.file_name().is_some_and(|it| it.as_encoded_bytes().iter().all(u8::is_ascii_digit)) {
            continue;
        }
        let read = |name| match fs::read(process.join(name)) {
            Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(error),
            // It has ended, or is a zombie.
            Err(_) => Ok(String::new()),
        };
        if is_dockers(&read("comm")?, &read("cgroup")?, &read("mountinfo")?) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// A container whose shim has died is still in its control group, and still has Docker's files for its network.
fn is_dockers(name: &str, cgroups: &str, mounts: &str) -> bool {
    let is_id = |text: &str| text.len() == 64 && text.bytes().all(|it| it.is_ascii_hexdigit());
    let has_id = |path: &str| path.split(['/', '-', '.', '\n']).any(is_id);
    let is_network_file = |line: &str| {
        let mut fields = line.split(' ').skip(3);
        fields.next().is_some_and(has_id)
            && fields.next().is_some_and(|it| ["/etc/hosts", "/etc/resolv.conf"].contains(&it))
    };
    PROGRAMS.iter().any(|it| name.starts_with(it)) || has_id(cgroups) || mounts.lines().any(is_network_file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_orphaned_container_is_found_without_docker() {
        let id = "ab".repeat(32);
        assert!(!is_dockers(
            "containerd\n",
            "0::/system.slice/containerd.service\n",
            "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n"
        ));
        assert!(is_dockers("containerd-shim\n", "", ""));
        assert!(is_dockers("postgres\n", &format!("0::/system.slice/docker-{id}.scope\n"), ""));
        assert!(is_dockers(
            "postgres\n",
            "0::/own\n",
            &format!("9 8 8:1 /var/lib/docker/containers/{id}/hosts /etc/hosts rw - ext4 a rw\n")
        ));
    }
}

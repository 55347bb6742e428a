//! Gives pods their ticket volumes, and forgets the pods that are gone. See [`sitegate_pods::volumes`] for
//! the files.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::symlink;
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use sitegate_fence_client::wire::{Name, Token};
use sitegate_host::durable;
use sitegate_host::modes::{PUBLIC_DIRECTORY, PUBLIC_FILE, create_directory, ensure_directory};
use sitegate_pods::groups::Groups;
use sitegate_pods::volumes::pod_of;
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::settings::Settings;
use crate::program::Fatal;

/// How long kubelet is kept waiting while the node enrols. After a refusal it waits ever longer before it
/// asks again.
const OPEN_WITHIN: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(20);

pub(super) struct Publisher {
    pub(super) settings: Settings,
    /// Kubelet's directory of pods.
    pub(super) pods_dir: PathBuf,
}

/// Kubelet's request for a volume.
pub(super) struct VolumeRequest<'a> {
    pub(super) ticket: &'a str,
    /// The pod's UID.
    pub(super) pod: &'a str,
    pub(super) namespace: &'a str,
    pub(super) is_read_only: bool,
    /// Where the volume is to be.
    pub(super) target: &'a Path,
}

impl Publisher {
    /// Links a pod to its ticket's volume. A pod belongs to one token, so if it has a link already, as after
    /// a reboot, only that token will do.
    ///
    /// Every refusal is `UNAVAILABLE`. After an error that it deems final, kubelet removes the link and its
    /// own record of the volume. The pod could then get a newer token, and a restarted kubelet would never
    /// finish deleting it.
    pub(super) async fn publish(&self, volume_request: &VolumeRequest<'_>) -> Result<(), Status> {
        self.link(volume_request).await.map_err(|error| Status::unavailable(error.to_string()))
    }

    async fn link(&self, volume_request: &VolumeRequest<'_>) -> Result<(), Fatal> {
        let ticket = self.admit(volume_request)?;
        let volumes = &self.settings.volumes;
        let marker = volumes.wanted().join(ticket.as_str()).join(volume_request.pod);
        ensure_directory(&volumes.wanted().join(ticket.as_str()), PUBLIC_DIRECTORY)?;
        if !marker.is_symlink() {
            symlink(volume_request.target.with_file_name(""), marker)?;
        }
        let until = Instant::now() + OPEN_WITHIN;
        let token = loop {
            match volumes.token(&ticket)? {
                Some(token) => break token,
                None if Instant::now() < until => sleep(LOOK_EVERY).await,
                None => {
                    return Err(
                        format!("this site does not hold {ticket}, or its seat is out of reach").into()
                    );
                }
            }
        };
        let volume = volumes.open_path(&ticket, token).join(volume_request.pod);
        let linked = fs::read_link(volume_request.target).ok();
        if linked.as_ref().is_some_and(|linked| *linked != volume) {
            return Err(format!("this pod belongs to an earlier token of {ticket}").into());
        }
        fill(&volume, &ticket, token)?;
        Ok(linked.map_or_else(|| symlink(&volume, volume_request.target), |_| Ok(()))?)
    }

    fn admit(&self, volume_request: &VolumeRequest<'_>) -> Result<Name, String> {
        let known = Name::new(volume_request.ticket)
            .ok()
            .and_then(|name| self.settings.namespaces.get_key_value(&name));
        let Some((ticket, namespaces)) = known else {
            return Err(format!("this node's fenced.toml has no ticket {:?}", volume_request.ticket));
        };
        if !namespaces.is_empty() && !namespaces.iter().any(|namespace| namespace == volume_request.namespace)
        {
            return Err(format!(
                "the namespace {:?} is not among the `namespaces` of {ticket}",
                volume_request.namespace
            ));
        }
        if !volume_request.is_read_only {
            return Err("the ticket volume needs `readOnly: true`".to_owned());
        }
        // The pod's control group is found by this UID.
        if self.pod_at(volume_request.target) != Some(volume_request.pod) {
            return Err("the path is not in the pod's directory; check `node.kubeletDir`".to_owned());
        }
        Ok(ticket.clone())
    }

    /// The UID of the pod in whose directory `target` lies.
    fn pod_at<'t>(&self, target: &'t Path) -> Option<&'t str> {
        let mut parts = target.strip_prefix(&self.pods_dir).ok()?.components();
        let pod = parts.next()?.as_os_str().to_str()?;
        let is_uid = pod.chars().all(|c| c.is_ascii_hexdigit() || c == '-');
        (is_uid && parts.all(|part| matches!(part, Component::Normal(_)))).then_some(pod)
    }

    /// Removes a pod's link. The volume stays until the pod's control group is gone.
    pub(super) fn unpublish(&self, target: &Path) -> Result<(), Status> {
        if self.pod_at(target).is_some() && target.is_symlink() {
            fs::remove_file(target)?;
        }
        Ok(())
    }

    /// Removes the markers and volumes of pods that are gone. A marker points at the directory that kubelet
    /// keeps for as long as the pod needs the volume.
    pub(super) fn sweep(&self) -> Result<(), Fatal> {
        let volumes = &self.settings.volumes;
        for ticket in fs::read_dir(volumes.wanted()).into_iter().flatten() {
            let ticket = ticket?.path();
            for marker in fs::read_dir(&ticket)? {
                let marker = marker?.path();
                (!marker.try_exists()?).then(|| fs::remove_file(marker)).transpose()?;
            }
            // Removing fails while a pod is left, which is intended.
            let _ = fs::remove_dir(ticket);
        }
        for ticket in volumes.tickets()? {
            for volume in volumes.of_pods(&ticket)? {
                // Without the pod's directory, kubelet creates no container any more.
                let pod = pod_of(&volume);
                if !self.pods_dir.join(&pod).try_exists()?
                    && !Groups::find(&self.settings.cgroup_dir)?.exists(&pod)?
                {
                    // If a fence has just moved the volume, the next sweep finds it.
                    let _ = fs::remove_dir_all(volume);
                }
            }
            volumes.tidy(&ticket)?;
        }
        Ok(())
    }
}

/// Creates a pod's volume, but never the lease's directory: if that is gone, the ticket has just been fenced.
fn fill(volume: &Path, ticket: &Name, token: Token) -> io::Result<()> {
    create_directory(volume, PUBLIC_DIRECTORY)
        .or_else(|error| if error.kind() == ErrorKind::AlreadyExists { Ok(()) } else { Err(error) })?;
    [("ticket", ticket.to_string()), ("token", token.to_string())].into_iter().try_for_each(
        |(name, value)| {
            durable::replace_with_mode(&volume.join(name), format!("{value}\n").as_bytes(), PUBLIC_FILE)
                .map_err(|error| error.source)
        },
    )
}

#[cfg(test)]
mod tests {
    use sitegate_pods::volumes::Volumes;

    use super::*;

    #[tokio::test]
    async fn a_pod_gets_the_volume_of_one_token_and_only_where_it_may() {
        let root = tempfile::tempdir().unwrap();
        let shop = Name::new("shop").unwrap();
        let volumes = Volumes(root.path().join("run"));
        let root = root.path();
        let namespaces = [(shop.clone(), vec!["web".to_owned()])].into();
        let settings = Settings {
            fence_socket: root.into(),
            volumes: volumes.clone(),
            cgroup_dir: root.into(),
            namespaces,
        };
        let publisher = Publisher { settings, pods_dir: root.join("pods") };
        let target = root.join("pods/a-1/ticket/mount");
        fs::create_dir_all(target.parent().unwrap()).unwrap();
        volumes.open(&shop, Token(7)).unwrap();
        let volume_request = || VolumeRequest {
            ticket: "shop",
            pod: "a-1",
            namespace: "web",
            is_read_only: true,
            target: &target,
        };
        for (wrong, cause) in [
            (VolumeRequest { ticket: "../shop", ..volume_request() }, "has no ticket"),
            (VolumeRequest { namespace: "other", ..volume_request() }, "`namespaces`"),
            (VolumeRequest { is_read_only: false, ..volume_request() }, "readOnly"),
            (VolumeRequest { pod: "b-2", ..volume_request() }, "pod's directory"),
            (
                VolumeRequest { target: &root.join("pods/a-1/../b-2/mount"), ..volume_request() },
                "pod's directory",
            ),
        ] {
            assert!(publisher.publish(&wrong).await.unwrap_err().message().contains(cause), "{cause}");
        }
        for _ in 0..2 {
            publisher.publish(&volume_request()).await.unwrap();
            assert_eq!(fs::read_to_string(target.join("token")).unwrap(), "7\n");
        }
        volumes.shut(&shop).unwrap();
        volumes.open(&shop, Token(8)).unwrap();
        let refusal = publisher.publish(&volume_request()).await.unwrap_err();
        assert!(refusal.message().contains("earlier token") && refusal.code() == tonic::Code::Unavailable);
        assert!(!target.exists());

        publisher.sweep().unwrap();
        assert!(volumes.wanted().join("shop").exists());
        publisher.unpublish(&target).unwrap();
        fs::remove_dir(target.parent().unwrap()).unwrap();
        publisher.sweep().unwrap();
        assert!(!volumes.wanted().join("shop").exists());
        assert_eq!(volumes.of_pods(&shop).unwrap().len(), 1, "its control group may still be there");
    }
}

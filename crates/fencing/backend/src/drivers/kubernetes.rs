//! The keys of the back end `kubernetes`, which the package `sitegate-pods` implements (docs/kubernetes.md).

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sitegate_host::diagnostic::{Rejected, Spanned};

use crate::{Descriptor, HookSyntax, Keys, Reported, Settings};

/// The domain of sitegate's labels, annotations and objects. `.internal` is reserved for private use.
pub const DOMAIN: &str = "sitegate.internal";
/// The pod's label that names its ticket, and its scheduling gate.
pub const TICKET_KEY: &str = "sitegate.internal/ticket";
/// The CSI driver of the ticket volume.
pub const CSI_DRIVER: &str = "ticket.sitegate.internal";
/// The resource in a node's fenced.toml under which `sitegate fence test` runs its pod. It is no ticket of
/// the formation.
pub const CANARY: &str = "sitegate-canary";
/// Where the ticket volumes are. The node pod mounts it under the same path.
pub const DIRECTORY_DEFAULT: &str = "/run/sitegate-node";
/// Where the node pod mounts the node's `/sys/fs/cgroup`.
const CGROUP_DIR_DEFAULT: &str = "/host/cgroup";
/// The longest value of a label, and the longest namespace.
const LABEL_BYTES_MAX: usize = 63;

/// The pods on this node that have a ticket's volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kubernetes {
    /// The namespaces whose pods may have the volume; empty for all.
    pub namespaces: Vec<String>,
    /// Where the ticket volumes are.
    pub directory: PathBuf,
    /// The node's `/sys/fs/cgroup`.
    pub cgroup_dir: PathBuf,
    /// The level succeeds only once the node has nothing mounted in these directories.
    pub unmounted: Vec<PathBuf>,
    /// The drivers that the pods' persistent volumes may have.
    pub drivers: VolumeDrivers,
}

/// The declared drivers of persistent volumes. Each is a CSI driver, a provisioner, or a kind of volume such as `nfs`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeDrivers {
    /// Those whose volumes no other site mounts.
    pub local: Vec<String>,
    /// Those whose volumes must be unmounted before the level succeeds.
    pub shared: Vec<String>,
}

/// The kinds of volume that can be shared without CSI, each with the name of kubelet's directories for it.
pub const SHAREABLE_KINDS: [(&str, &str); 6] = [
    ("local", "local-volume"),
    ("nfs", "nfs"),
    ("iscsi", "iscsi"),
    ("fc", "fc"),
    ("rbd", "rbd"),
    ("cephfs", "cephfs"),
];

impl Kubernetes {
    /// The drivers whose pods may start. A directory in `unmounted` declares the driver after which it is named.
    #[must_use]
    pub fn declared(&self) -> VolumeDrivers {
        let mut declared = self.drivers.clone();
        declared
            .local
            .extend(self.unmounted.iter().filter_map(|it| Some(it.file_name()?.to_str()?.to_owned())));
        declared
    }
}

impl Default for Kubernetes {
    fn default() -> Self {
        Self {
            namespaces: Vec::new(),
            directory: DIRECTORY_DEFAULT.into(),
            cgroup_dir: CGROUP_DIR_DEFAULT.into(),
            unmounted: Vec::new(),
            drivers: VolumeDrivers::default(),
        }
    }
}

impl Settings for Kubernetes {
    const DESCRIPTOR: Descriptor = Descriptor {
        hook: Some(HookSyntax { key: "kubernetes", example: "true" }),
        public_keys: "kubernetes namespaces directory cgroup-dir unmounted local-drivers shared-drivers",
        ..Descriptor::new(
            "kubernetes",
            &["namespaces", "directory", "cgroup-dir", "unmounted", "local-drivers", "shared-drivers"],
        )
    };

    fn level(keys: &mut Keys<'_>, within: Option<Duration>) -> Result<(Self, Duration), Reported> {
        let Some(within) = within else {
            let hint = format!("write {{ {} }}", Self::default().level_example());
            return Err(keys.refuse("driver \"kubernetes\" needs `within`", hint));
        };
        let mut level = Self::default();
        for written in keys.list::<String>("namespaces")?.map(Spanned::into_inner).unwrap_or_default() {
            level.namespaces.push(parse_namespace(written.get_ref()).map_err(|why| {
                keys.problem(written.span(), why.cause(), why.advice().unwrap_or_default())
            })?);
        }
        for written in keys.list::<PathBuf>("unmounted")?.map(Spanned::into_inner).unwrap_or_default() {
            if !written.get_ref().is_absolute() {
                return Err(keys.problem(
                    written.span(),
                    "the path is not absolute",
                    "write it as the node sees it",
                ));
            }
            level.unmounted.push(written.into_inner());
        }
        let mut names =
            |key| Ok::<_, Reported>(keys.list::<String>(key)?.map(Spanned::into_inner).unwrap_or_default());
        let (local, shared) = (names("local-drivers")?, names("shared-drivers")?);
        if let Some(both) = shared.iter().find(|it| local.iter().any(|other| other.get_ref() == it.get_ref()))
        {
            return Err(keys.problem(
                both.span(),
                "this driver is in `local-drivers` too",
                "if any of its volumes is shared, list it only here",
            ));
        }
        let [local, shared] =
            [local, shared].map(|names| names.into_iter().map(Spanned::into_inner).collect());
        level.drivers = VolumeDrivers { local, shared };
        level.directory = keys.path("directory")?.unwrap_or(level.directory);
        level.cgroup_dir = keys.path("cgroup-dir")?.unwrap_or(level.cgroup_dir);
        Ok((level, within))
    }

    fn hook(keys: &mut Keys<'_>) -> Result<Self, Reported> {
        keys.require_true("kubernetes").map(|()| Self::default())
    }

    fn subject(&self) -> String {
        "the ticket volume".to_owned()
    }

    fn level_example(&self) -> String {
        "driver = \"kubernetes\", namespaces = [\"default\"], within = \"5s\"".to_owned()
    }

    fn with_levels(&self, levels: &[&Self]) -> Self {
        levels.first().copied().unwrap_or(self).clone()
    }
}

/// Whether `ticket` can be the value of a label.
#[must_use]
pub fn is_label(ticket: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric();
    ticket.len() <= LABEL_BYTES_MAX
        && ticket.starts_with(is_plain)
        && ticket.ends_with(is_plain)
        && ticket.chars().all(|c| is_plain(c) || "-_.".contains(c))
}

/// Parses the name of a namespace.
///
/// # Errors
/// If Kubernetes would refuse the name.
pub fn parse_namespace(text: &str) -> Result<String, Rejected> {
    if is_label(text) && !text.contains(|c: char| c.is_ascii_uppercase() || "_.".contains(c)) {
        return Ok(text.to_owned());
    }
    Err(Rejected::new(
        format!("{text:?} is not the name of a namespace"),
        "use lower-case letters, digits and `-`",
    ))
}

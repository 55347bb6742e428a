//! A site's own file system, on which a power cut drops the writes that were not synced.

use std::path::{Path, PathBuf};

use tokio::process::Command;

use crate::harness::{ScenarioError, ScenarioResult};

/// In these scripts, `$0` is the site's directory and `$1` that of its agent's state. The logs stay outside, so that a power
/// cut leaves them whole.
const FORMAT: &str = r#"
mkdir "$0/agent-state"
for program in sitegated sitegate-fenced sitegate-replica; do ln -s "$0.$program.log" "$0/$program.log"; done
truncate -s 32G "$0.img"
mkfs.ext4 -q -J size=16 -E lazy_itable_init -d "$0" "$0.img"
"#;
const MOUNT: &str = r#"
mount -o loop,noinit_itable,errors=remount-ro "$0.img" "$0"
mount --bind "$0/agent-state" "$1"
"#;
/// An aborted file system writes nothing more. The site's client may still be using it for a moment.
const CUT: &str = r#"
mount -o remount,abort "$0"
umount --lazy "$1" "$0"
cp --sparse=always "$0.img" "$0.next"
mv "$0.next" "$0.img"
"#;

pub(super) struct Disk([PathBuf; 2]);

impl Disk {
    /// Moves the content of `home` to a new disk, which also gets the directory `state`.
    pub(super) async fn make(home: PathBuf, state: &Path) -> Result<Self, ScenarioError> {
        let disk = Self([home, state.to_owned()]);
        disk.run(&[FORMAT, MOUNT].concat()).await.map(|()| disk)
    }

    pub(super) async fn sync(&self) -> ScenarioResult {
        self.run(r#"sync --file-system "$0""#).await
    }

    /// Call it once the site's processes have ended.
    pub(super) async fn cut_power(&self) -> ScenarioResult {
        self.run(&[CUT, MOUNT].concat()).await
    }

    async fn run(&self, script: &str) -> ScenarioResult {
        let output = Command::new("sh").args(["-ec", script]).args(&self.0).output().await?;
        let complaint =
            || String::from_utf8_lossy(&output.stderr).lines().next().unwrap_or_default().to_owned();
        output.status.success().then_some(()).ok_or_else(|| ScenarioError(complaint()))
    }
}

//! A unit that goes on with a command's work at a host: without the workstation, and after a reboot.

use std::io;
use std::path::{Path, PathBuf};

use sitegate_fence::backends::systemd::drop_in::UNITS;
use sitegate_host::modes::PUBLIC_FILE;

use crate::changes::change::link;
use crate::changes::host_file::HostFile;
use crate::systemctl::systemctl;

pub(super) const TAKE_OVER: OwnUnit = OwnUnit("sitegate-take-over.service");
pub(super) const WATCH: OwnUnit = OwnUnit("sitegate-hand-back.service");

/// Such a unit, by its name.
#[derive(Clone, Copy)]
pub(crate) struct OwnUnit(pub(crate) &'static str);

impl OwnUnit {
    /// The unit's file, and the link that starts it at boot.
    fn files(self) -> [PathBuf; 2] {
        [self.0, &format!("multi-user.target.wants/{}", self.0)].map(|name| Path::new(UNITS).join(name))
    }

    /// The directory of the unit's drop-ins.
    pub(crate) fn drop_ins(self) -> PathBuf {
        Path::new(UNITS).join(format!("{}.d", self.0))
    }

    pub(crate) fn exists(self) -> bool {
        self.files()[0].exists()
    }

    /// Installs the unit, and runs `sitegate on-host ARGUMENTS` in it. `settings` are its type and its restarts.
    pub(crate) fn start(self, description: &str, arguments: &str, settings: &str) -> io::Result<()> {
        let [file, wanted] = self.files();
        let program = std::env::current_exe()?.display().to_string();
        // A server that it starts without a unit has to outlive it.
        let text = format!(
            "[Unit]\nDescription=Sitegate: {description}\nAfter=sitegated.service sitegate-fenced.service\nConditionPathExists={program}\n\n\
             [Service]\nExecStart={program} on-host {arguments}\n{settings}\nKillMode=process\n"
        );
        HostFile::of_root(&file).write(text.as_bytes(), PUBLIC_FILE)?;
        if !wanted.is_symlink() {
            link(&wanted, &file)?;
        }
        systemctl(&["daemon-reload"]).and_then(|_| systemctl(&["restart", self.0])).map(drop)
    }

    pub(crate) fn remove(self) -> io::Result<()> {
        self.files().into_iter().rev().try_for_each(|path| HostFile::of_root(path).remove())?;
        if self.drop_ins().exists() { std::fs::remove_dir_all(self.drop_ins()) } else { Ok(()) }
    }
}

"""Two btrfs volumes under the recipe `snapshots`, without any daemon of sitegate. socat stands in for ssh."""

import subprocess
from contextlib import ExitStack
from pathlib import Path

from lab import ROOT
from lab.rig.copied_files import DATA_SET, Site
from lab.rig.machine import until

PORT = 22


class Volume(Site):
    recipe = ROOT / "conf/recipes/snapshots"

    def __init__(self, home: Path, number: int, size: str) -> None:
        """The volume is mounted at `data`, which is the recipe's directory."""
        super().__init__(home)
        script = 'truncate -s "$1" "$0.img"; mkfs.btrfs -q "$0.img"; mount -o loop,noatime,flushoncommit "$0.img" "$0"'
        subprocess.run(["sh", "-ec", script, self.data, size], check=True, stdout=subprocess.DEVNULL)
        (self.data / ".sitegate-id").write_text(f"{DATA_SET}\n")
        (home / "run/serves").touch()
        self.subvolume, self.address = self.data / "data", f"127.0.0.{number}"
        self.variables["SITEGATE_PEER"] = f"127.0.0.{3 - number}"
        # What runs for each request of the other site.
        self.answer = home / "answer"
        self.answer.write_text(f"read -r request && SITEGATE_REQUEST=$request exec setsid -w '{self.recipe}' send")

    @classmethod
    def pair(cls, home: Path, size: str, stack: ExitStack) -> list["Volume"]:
        """An empty primary and a site without a copy, which last as long as `stack`."""
        volumes = [cls(home / f"site{number}", number, size) for number in (1, 2)]
        for volume in volumes:
            stack.callback(subprocess.check_call, ["umount", "--lazy", str(volume.data)])
            stack.callback(stack.enter_context(volume.serve()).kill)
        volumes[0].promote()
        return volumes

    def serve(self) -> subprocess.Popen[bytes]:
        line = ["socat", f"TCP-LISTEN:{PORT},bind={self.address},fork,reuseaddr", f"EXEC:bash {self.answer},nofork"]
        daemon = subprocess.Popen(line, env=self.variables, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        until("socat listens", lambda: bool(subprocess.check_output(["ss", "-Htln", "src", f"{self.address}:{PORT}"])), 30)
        return daemon

    def copy(self) -> None:
        self.run("fetch")
        self.run("copy")

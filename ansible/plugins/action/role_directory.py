"""Internal to the role: creates the CA's directory on the control node, so that the survey can find members that see it."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from ansible.plugins.action import ActionBase

from ..module_utils.cli import Json


class ActionModule(ActionBase):
    _requires_connection = False

    def run(self, tmp: None = None, task_vars: Any = None) -> Json:
        super().run(tmp, task_vars)
        directory = Path(self._task.args["path"])
        is_new = not directory.is_dir()
        if is_new and not self._task.check_mode:
            try:
                directory.mkdir(mode=0o700, parents=True)
                # Beside a playbook, the keys would be one `git add` away from a repository.
                (directory / ".gitignore").write_text("*\n")
            except OSError as error:
                return {"failed": True, "msg": f"Cannot create sitegate_directory on the control node: {error}"}
        return {"changed": is_new, "path": str(directory)}

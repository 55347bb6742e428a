"""Internal to the role: sends a host its member's bundle and the revocation list. Nothing else leaves the CA's directory."""

from __future__ import annotations

import base64
from pathlib import Path
from typing import Any

from ansible.plugins.action import ActionBase

from ..module_utils.cli import Json
from ..module_utils.host import text_of


class ActionModule(ActionBase):
    def run(self, tmp: None = None, task_vars: Any = None) -> Json:
        super().run(tmp, task_vars)
        arguments = dict(self._task.args)
        directory, member = Path(arguments.pop("directory")), arguments.pop("member")
        # The bundle is read here, not passed as a variable, so that no log or fact cache gets its key.
        if not self._task.check_mode:
            arguments["bundle"] = base64.b64encode((directory / f"{member}.bundle").read_bytes()).decode()
            arguments["crl"] = text_of(directory / "pki/ca/crl.pem")
        try:
            return self._execute_module(module_name="sitegate.geo.role_join", module_args=arguments, task_vars=task_vars)
        finally:
            self._remove_tmp_path(self._connection._shell.tmpdir)

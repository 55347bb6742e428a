"""The base of the role's steps that run on the control node."""

from __future__ import annotations

from typing import Any

from ansible.plugins.action import ActionBase

from ..module_utils.cli import Failure, Json
from .inventory import Inventory


class ControlAction(ActionBase):
    """Runs as the user who runs Ansible, whatever `become` says, and connects to no host. Its arguments are the role's variables."""

    _requires_connection = False

    def work(self, inventory: Inventory) -> Json:
        raise NotImplementedError

    def run(self, tmp: None = None, task_vars: Any = None) -> Json:
        super().run(tmp, task_vars)
        try:
            result = self.work(Inventory.read(self._task.args["options"], task_vars))
        except (Failure, OSError) as error:
            return {"failed": True, "msg": str(error)}
        if not self._task.diff:
            result.pop("diff", None)
        return {"changed": False, **result}

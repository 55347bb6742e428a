"""Internal to the role: writes the configuration, the certificates and the bundles on the control node."""

from __future__ import annotations

from ..module_utils.cli import Json
from ..plugin_utils.action import ControlAction
from ..plugin_utils.bundles import converge
from ..plugin_utils.inventory import Inventory


class ActionModule(ControlAction):
    def work(self, inventory: Inventory) -> Json:
        return converge(inventory, self._task.check_mode)

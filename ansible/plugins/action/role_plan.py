"""Internal to the role: decides its steps."""

from __future__ import annotations

from ..module_utils.cli import Json
from ..plugin_utils.action import ControlAction
from ..plugin_utils.inventory import Inventory
from ..plugin_utils.plan import plan


class ActionModule(ControlAction):
    def work(self, inventory: Inventory) -> Json:
        return plan(inventory)

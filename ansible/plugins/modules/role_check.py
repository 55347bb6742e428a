#!/usr/bin/python
from __future__ import annotations

DOCUMENTATION = r"""
module: role_check
short_description: Internal to the role; shows the warnings of C(sitegate check)
description:
  - Runs at the end, because the steps before it pass through states that deserve warnings only if they last. Changes nothing.
author: The sitegate contributors
"""

EXAMPLES = ""
RETURN = ""

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.cli import Json, Sitegate, run_module


def work(module: AnsibleModule) -> Json:
    checked = Sitegate(module).read("check")
    for warning in checked["warnings"]:
        module.warn(f"{checked['me']}: {warning}")
    return {"changed": False}


def main() -> None:
    run_module(work, {})


if __name__ == "__main__":
    main()

#!/usr/bin/python
from __future__ import annotations

DOCUMENTATION = r"""
module: config
short_description: Commit a formation.toml for all members
description:
  - Runs C(sitegate config apply) unless the text is already the committed one. Run it on any one member.
  - It refuses a text that removes a member or stops a held ticket. Check mode compares the texts and validates nothing.
author: The sitegate contributors
extends_documentation_fragment: [sitegate.geo.connection, sitegate.geo.connection.command]
options:
  content:
    description: The text of the new C(formation.toml).
    type: str
    required: true
  replaces:
    description: Fail unless this version is in force, so that another operator's change is not overwritten.
    type: int
"""

EXAMPLES = r"""
- name: Commit the configuration
  sitegate.geo.config:
    content: "{{ lookup('ansible.builtin.template', 'formation.toml.j2') }}"
  run_once: true
"""

RETURN = r"""
version:
  description: The version in force afterwards.
  returned: success
  type: int
"""

from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.cli import COMMAND, Json, Sitegate, run_module


def work(module: AnsibleModule) -> Json:
    sitegate, text, replaces = Sitegate(module), module.params["content"], module.params["replaces"]
    sitegate.status_with_quorum()
    before = sitegate.read("config show")
    # Version 0 is each host's own file, which the quorum has not committed.
    if before["version"] > 0 and before["text"] == text:
        return {"changed": False, "version": before["version"]}
    file = Path(module.tmpdir, "formation.toml")
    file.write_text(text, encoding="utf-8")
    sitegate.change("config apply", f"--replaces={before['version'] if replaces is None else replaces}", str(file))
    version = sitegate.read("config show")["version"]
    diff = {"before_header": f"version {before['version']}", "before": before["text"], "after": text}
    return {"changed": module.check_mode or version != before["version"], "version": version, "diff": diff}


def main() -> None:
    run_module(work, {**COMMAND, "content": {"type": "str", "required": True}, "replaces": {"type": "int"}})


if __name__ == "__main__":
    main()

#!/usr/bin/python
from __future__ import annotations

DOCUMENTATION = r"""
module: role_join
short_description: Internal to the role; installs a member's bundle
description:
  - Runs C(sitegate join), replaces files that differ, and reloads nothing. The bundle is deleted from the host afterwards.
author: The sitegate contributors
options:
  bundle:
    description: The bundle, in base64. Not needed in check mode.
    type: str
  crl:
    description: The revocation list, if there is one.
    type: str
  expected:
    description: For check mode, the texts that the bundle would install, by their paths below C(/etc/sitegate), without secrets.
    type: dict
    default: {}
  until:
    description: The last step.
    type: str
    choices: [files, started, voting]
    required: true
  any_host:
    description: Accept a host that has none of the member's addresses.
    type: bool
    default: false
  accept_reset:
    description: Accept a new unit whose crash could end in a reset of the host.
    type: bool
    default: false
  accept_split_brain:
    description: Accept a new container that could run at two sites.
    type: bool
    default: false
  timeout:
    description: Seconds to wait until the member votes.
    type: int
    default: 300
"""

EXAMPLES = ""
RETURN = ""

import base64
import json
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.cli import Json, Sitegate, failure, run_module
from ..module_utils.host import CONFIG, file_diff, masked, replace, text_of

FLAGS = {"files": ["--files-only"], "started": ["--no-wait"], "voting": []}
SWITCHES = ("any_host", "accept_reset", "accept_split_brain")
CRL = "pki/crl.pem"
IN_THE_ROLE = "\nIn the inventory, these are a ticket's kill_is_enough, sitegate_accept_reset and sitegate_accept_split_brain."
SHOWN = ("formation.toml", "member.toml", "fenced.toml", CRL)


def join(module: AnsibleModule) -> Json:
    options = module.params
    if options["crl"] and options["crl"] != text_of(CONFIG / CRL):
        (CONFIG / CRL).parent.mkdir(parents=True, exist_ok=True)
        replace(CONFIG / CRL, options["crl"], 0o644)
    # Ansible deletes this directory when the module ends.
    bundle = Path(module.tmpdir, "member.bundle")
    bundle.touch(0o600)
    bundle.write_bytes(base64.b64decode(options["bundle"]))
    flags = [*FLAGS[options["until"]], *(f"--{name.replace('_', '-')}" for name in SWITCHES if options[name])]
    flags += [f"--timeout={options['timeout']}s"] if options["until"] == "voting" else []
    code, output, errors = Sitegate(module).attempt("join", "--json", "--overwrite", "--no-reload", *flags, str(bundle))
    if code != 0:
        raise failure("sitegate join", code, (errors or output) + (IN_THE_ROLE if "--accept-" in errors else ""))
    return json.loads(output)


def work(module: AnsibleModule) -> Json:
    before = {name: masked(text_of(CONFIG / name)) for name in (*SHOWN, *module.params["expected"])}
    if module.check_mode:
        joined, after = {}, {**before, **module.params["expected"]}
    else:
        joined = join(module)
        after = {name: masked(text_of(CONFIG / name)) for name in before}
    diff = [file_diff(CONFIG / name, before[name], after[name]) for name in before if before[name] != after[name]]
    return {"changed": bool(diff or joined.get("changed")), "written": joined.get("written", []), "diff": diff}


def main() -> None:
    options = {
        "bundle": {"type": "str", "no_log": True},
        "crl": {"type": "str"},
        "expected": {"type": "dict", "default": {}},
        "until": {"type": "str", "choices": list(FLAGS), "required": True},
        "any_host": {"type": "bool", "default": False},
        "accept_reset": {"type": "bool", "default": False},
        "accept_split_brain": {"type": "bool", "default": False},
        "timeout": {"type": "int", "default": 300},
    }
    run_module(work, options)


if __name__ == "__main__":
    main()
